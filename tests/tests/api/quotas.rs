//! A gateway enforces the quotas of buckets and tokens: requests and bytes in a second, and live readers.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use ursula_tests::{Events, PATIENCE, Response, Server, Stopwatch, eventually, run};

use crate::api::browser::{browse, chromium};

const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const LIVE: &str = "?offset=now&live=sse";

/// Creates a bucket with a quota and a stream. Returns the path of the stream once the gateway knows the quota.
fn limited(server: &Server, bucket: &str, quota: (&str, &str)) -> String {
    assert_eq!(server.request("PUT", &format!("/{bucket}"), &[quota], "").status, 201);
    let stream = format!("/{bucket}/events");
    assert_eq!(server.request("PUT", &stream, &[TEXT], "").status, 201);
    eventually("the gateway to know the quota", || {
        server.request("HEAD", &stream, &[], "").header("ratelimit").map(drop)
    });
    stream
}

#[track_caller]
fn assert_refused(response: &Response, quota: &str) {
    assert_eq!(response.status, 429, "{}", response.text());
    assert!(response.has_code("quota_exceeded") && response.text().contains(quota), "{}", response.text());
    let seconds = response.header("retry-after").and_then(|seconds| seconds.parse::<u64>().ok());
    assert!(seconds >= Some(1), "{:?}", response.head);
    let limit = response.header("ratelimit").unwrap_or_default();
    assert!(limit.contains(";a=0"), "{limit}");
}

#[test]
#[ignore = "slow"]
fn a_bucket_at_its_quota_does_not_affect_another_one() {
    const PER_SECOND: u64 = 20;
    let server = Server::dev();
    let stream = limited(&server, "busy", ("Bucket-Max-Requests-Per-Second", &PER_SECOND.to_string()));
    assert_eq!(server.request("PUT", "/calm", &[], "").status, 201);
    assert_eq!(server.request("PUT", "/calm/events", &[TEXT], "").status, 201);

    let (accepted, refused) = (AtomicU64::new(0), AtomicU64::new(0));
    let is_enough = || accepted.load(Ordering::SeqCst) >= 3 * PER_SECOND && refused.load(Ordering::SeqCst) >= 20;
    let watch = Stopwatch::start();
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                let mut http = server.connect();
                while !is_enough() && watch.elapsed() < PATIENCE {
                    let response = http.request("POST", &stream, &[TEXT], "x");
                    if response.status == 204 {
                        accepted.fetch_add(1, Ordering::SeqCst);
                    } else {
                        assert_refused(&response, "the bucket busy is at its quota of 20 requests per second");
                        refused.fetch_add(1, Ordering::SeqCst);
                    }
                }
            });
        }
        let mut http = server.connect();
        for _ in 0..200 {
            let response = http.request("POST", "/calm/events", &[TEXT], "x");
            assert_eq!((response.status, response.header("ratelimit")), (204, None));
        }
    });
    // A whole second of the quota is available at the start.
    let most = PER_SECOND as f64 * (watch.elapsed().as_secs_f64() + 1.0);
    let accepted = accepted.into_inner();
    assert!(is_between(3 * PER_SECOND, accepted, most), "{accepted} of at most {most}");
    let stored = eventually("a read within the quota", || {
        let response = server.request("GET", &stream, &[], "");
        (response.status == 200).then_some(response.body.len() as u64)
    });
    assert_eq!(stored, accepted, "a refused append is not stored");
    assert!(server.gateway_metrics().value("ursula_gateway_quota_exceeded_total") >= 20.0);
}

fn is_between(least: u64, number: u64, most: f64) -> bool {
    least <= number && number as f64 <= most
}

#[test]
fn a_large_body_is_accepted_and_delays_the_next_one() {
    let server = Server::dev();
    // An upload of this size uses the quota of more time than a test has.
    let large = vec![b'x'; 1 << 20];
    for (bucket, is_chunked) in [("whole", false), ("chunked", true)] {
        let stream = limited(&server, bucket, ("Bucket-Max-Bytes-Per-Second", "1000"));
        let mut http = server.connect();
        let stored = if is_chunked {
            http.send(format!(
                "POST {stream} HTTP/1.1\r\nHost: localhost\r\nContent-Type: text/plain\r\nTransfer-Encoding: chunked\r\n\r\n"
            ));
            http.send([format!("{:x}\r\n", large.len()).as_bytes(), &large, b"\r\n0\r\n\r\n"].concat());
            http.response(false)
        } else {
            http.request("POST", &stream, &[TEXT], &large)
        };
        assert_eq!(stored.status, 204, "{}", stored.text());
        assert_refused(&http.request("POST", &stream, &[TEXT], "y"), "1000 bytes per second");
        // Requests without a body need nothing of this quota.
        assert_eq!(http.request("GET", &stream, &[], "").body.len(), large.len());
    }
}

/// A server that verifies tokens, and a function that creates them. Each token may do everything in the default bucket.
fn with_tokens() -> (tempfile::TempDir, Server, impl Fn(&[&str]) -> String) {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name).to_str().expect("a path of text").to_owned();
    let token = |args: &[&str]| {
        let output = run("ursula", &[&["token"], args].concat(), &[]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    };
    token(&["key", &path("key")]);
    let server = Server::dev_with(&["--token-keys", &path("key.json")]);
    let key = path("key.pem");
    (folder, server, move |flags| {
        let create = ["create", "--key", &key, "--allow", "create,append,read"];
        format!("Bearer {}", token(&[&create, flags].concat()))
    })
}

#[test]
fn tokens_of_one_subject_share_a_quota() {
    let (_folder, server, create) = with_tokens();
    let token = |subject: &[&str]| create(&[&["--max-bytes-per-second", "1000"], subject].concat());
    let append =
        |token: &str, body: &[u8]| server.request("POST", "/v1/stream/shared", &[TEXT, ("Authorization", token)], body);
    let (first, second) = (token(&["--subject", "alice"]), token(&["--subject", "alice", "--expires-in", "2h"]));
    assert_eq!(server.request("PUT", "/v1/stream/shared", &[TEXT, ("Authorization", &first)], "").status, 201);
    // This uses the quota of more time than a test has.
    assert_eq!(append(&first, &vec![b'x'; 1 << 20]).status, 204);
    for token in [&first, &second] {
        assert_refused(&append(token, b"x"), "the token is at its quota of 1000 bytes per second");
    }
    for other in [&["--subject", "bob"][..], &[], &["--expires-in", "3h"]] {
        assert_eq!(append(&token(other), &vec![b'x'; 1 << 20]).status, 204, "{other:?}");
    }
}

#[test]
fn a_refused_upload_is_not_read_whole() {
    let server = Server::dev();
    let stream = limited(&server, "full", ("Bucket-Max-Bytes-Per-Second", "1"));
    let mut http = server.connect();
    // This uses the quota of more time than a test has.
    assert_eq!(http.request("POST", &stream, &[TEXT], vec![b'x'; 1 << 20]).status, 204);
    assert_refused(&http.request("POST", &stream, &[TEXT], "small"), "1 bytes per second");
    // The connection is used again after a small body. It ends after a large one, which need not be sent.
    http.send(format!(
        "POST {stream} HTTP/1.1\r\nHost: localhost\r\nContent-Type: text/plain\r\nContent-Length: 9000000\r\n\r\n"
    ));
    let refusal = http.response(false);
    assert_refused(&refusal, "1 bytes per second");
    assert_eq!(refusal.header("connection"), Some("close"));

    let changed = server.request("PATCH", "/full", &[("Bucket-Max-Bytes-Per-Second", "none")], "");
    assert_eq!(changed.status, 200, "{}", changed.text());
    eventually("the changed quota", || (server.request("POST", &stream, &[TEXT], "x").status == 204).then_some(()));
}

#[test]
fn live_readers_have_places() {
    let server = Server::dev();
    let stream = limited(&server, "live", ("Bucket-Max-Readers", "1"));
    let first = Events::open(&server, &stream, "-1");
    let second = server.request("GET", &format!("{stream}{LIVE}"), &[], "");
    assert_refused(&second, "the bucket live is at its quota of 1 live readers");
    assert_refused(&server.request("GET", &format!("{stream}?offset=now&live=long-poll"), &[], ""), "1 live readers");
    assert_refused(&server.request("GET", "/live?live=sse", &[], ""), "1 live readers");
    assert_eq!(server.request("GET", &stream, &[], "").status, 200);
    // An `EventSource` would give up after another status. It connects again instead.
    let browser = server.request("GET", &format!("{stream}{LIVE}"), &[("Accept", "text/event-stream")], "");
    assert_eq!((browser.status, browser.header("content-type")), (200, Some("text/event-stream")));
    assert!(browser.text().starts_with("retry:") && !browser.text().contains("\n\n"), "{}", browser.text());
    drop(first);
    eventually("the place of the first reader", || {
        let mut http = server.connect();
        http.send_request("GET", &format!("{stream}{LIVE}"), &[], "");
        let head = http.try_head(false).expect("a response");
        (head.status == 200).then_some(())
    });
}

/// Opens a second event stream when the first has its place, and gives that place up when the second was refused.
const PAGE: &str = r#"<!doctype html><script>
const open = () => new EventSource("/shown/events?offset=-1&live=sse")
const tell = (text) => fetch("/v1/stream/seen", { method: "POST", headers: { "Content-Type": "text/plain" }, body: text })
const first = open()
first.addEventListener("data", () => {
  const second = open()
  second.addEventListener("data", (event) => tell(` then ${event.data}`))
  second.addEventListener("error", () => {
    if (first.readyState !== EventSource.CLOSED) tell("refused")
    first.close()
  })
}, { once: true })
</script>"#;

#[test]
#[ignore = "needs a browser"]
fn a_page_gets_its_place_when_another_reader_leaves() {
    let Some(chromium) = chromium() else {
        println!("left out: there is no Chromium on PATH");
        return;
    };
    let server = Server::dev();
    let stream = limited(&server, "shown", ("Bucket-Max-Readers", "1"));
    assert_eq!(server.request("POST", &stream, &[TEXT], "an event").status, 204);
    let html = ("Content-Type", "text/html");
    assert_eq!(server.request("PUT", "/v1/stream/page", &[html], PAGE).status, 201);
    assert_eq!(server.request("PUT", "/v1/stream/seen", &[TEXT], "").status, 201);
    let (_profile, browser) = browse(&chromium, &[], &format!("{}/v1/stream/page", server.base_url));
    eventually("the second event stream", || {
        assert!(browser.try_wait().is_none(), "{}", browser.output());
        (server.request("GET", "/v1/stream/seen", &[], "").text() == "refused then an event").then_some(())
    });
    browser.kill();
}

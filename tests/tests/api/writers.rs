//! Simple writers lose no acknowledged record, and receive every rejection.

use tempfile::TempDir;
use ursula_tests::{Http, Server};

const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const PATH: &str = "/v1/stream/written";
/// The number of producers that a stream remembers itself; its group remembers the others.
const PRODUCERS: usize = 4096;

/// One concurrent append of each of these producers.
fn produce(http: &mut Http, producers: std::ops::Range<usize>) {
    for first in producers.clone().step_by(256) {
        let some = first..producers.end.min(first + 256);
        let mut requests = String::new();
        for producer in some.clone() {
            let head =
                format!("POST {PATH} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: text/plain\r\nContent-Length: 1\r\n");
            requests += &format!("{head}Producer-Id: tab-{producer}\r\nProducer-Epoch: 0\r\nProducer-Seq: 0\r\n\r\n.");
        }
        http.send(requests);
        for producer in some {
            let answer = http.response(false);
            assert_eq!(answer.status, 200, "tab {producer}: {}", answer.text());
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_stream_accepts_any_number_of_producers() {
    let server = Server::dev();
    let mut http = server.connect();
    assert_eq!(http.request("PUT", PATH, &[TEXT], "").status, 201);
    produce(&mut http, 0..PRODUCERS + 600);
    let send = |epoch, seq| {
        let producer = [TEXT, ("Producer-Id", "tab-0"), ("Producer-Epoch", epoch), ("Producer-Seq", seq)];
        server.request("POST", PATH, &producer, ".")
    };
    assert_eq!(send("0", "0").status, 204, "it is known to have been there");
    assert_eq!(send("0", "1").status, 200);
}

#[test]
fn a_client_that_sends_before_reading_receives_the_rejection() {
    let server = Server::dev();
    assert_eq!(server.request("PUT", PATH, &[TEXT], "").status, 201);
    let body = vec![b'x'; 50 << 20];
    for _ in 0..3 {
        let refused = server.request("POST", PATH, &[TEXT], &body);
        assert!(refused.status == 413 && refused.has_code("body_too_large"), "{}", refused.text());
    }
    assert_eq!(server.request("GET", PATH, &[], "").text(), "");
}

#[test]
fn a_compressed_body_is_stored_decompressed() {
    const LINE: &[u8] =
        b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x02\x03\xcb\xc9OW\xc8\xc9\xccK\xe5\x02\x00G\x11\xd2\xbc\x09\x00\x00\x00";
    let server = Server::dev_on_disk(&[]);
    let mut http = server.connect();
    let gzip = [TEXT, ("Content-Encoding", "gzip")];
    let made = http.request("PUT", PATH, &gzip, LINE);
    assert_eq!(made.status, 201);
    assert!(made.header("stream-next-offset").is_some_and(|offset| offset.ends_with("0000_0000000000000009")));
    assert_eq!(http.request("POST", PATH, &gzip, LINE).status, 204);
    assert_eq!(http.request("GET", PATH, &[], "").text(), "log line\nlog line\n");
    // A digest describes the bytes on the wire. One of the original bytes is accepted too.
    let snapshot = format!("{PATH}/snapshot/0000000000000000_0000000000000009");
    for digest in [
        "sha-256=:GjhEXWRoze3+zhQXLrsQXutNDIr83nVU95nYg8eNYKc=:",
        "sha-256=:jnIuNK8nG6Ymvb32GOvxOG6q0nsHO2Qh0ym/X/yiJjc=:",
    ] {
        let headers = [gzip[0], gzip[1], ("Repr-Digest", digest)];
        let published = http.request("PUT", &snapshot, &headers, LINE);
        assert!([200, 201].contains(&published.status), "{}", published.text());
    }
    assert_eq!(http.request("GET", &snapshot, &[], "").text(), "log line\n");
}

#[test]
fn configured_origins_may_send_credentials() {
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("ursula.toml");
    std::fs::write(&file, "[gateway]\nallowed_origins = ['https://app.example']\n").expect("a file");
    let server = Server::dev_with(&["--config", file.to_str().expect("a path of text")]);
    let ask = |origin| {
        let answer = server.request("GET", PATH, &[("Origin", origin)], "");
        let value = |name| answer.header(name).map(str::to_owned);
        (value("access-control-allow-origin"), value("access-control-allow-credentials"))
    };
    assert_eq!(ask("https://app.example"), (Some("https://app.example".into()), Some("true".into())));
    assert_eq!(ask("https://other.example"), (None, None));

    let long = "x".repeat(1_000_000);
    for (path, header) in [(format!("{PATH}?{long}"), ""), (PATH.to_owned(), &long)] {
        for (origin, allowed) in [("https://app.example", Some("https://app.example")), ("https://other.example", None)]
        {
            let mut http = server.connect();
            http.request("GET", PATH, &[("Origin", "https://earlier.example")], "");
            let refusal = http.request("GET", &path, &[("Origin", origin), ("Long", header)], "");
            assert_eq!((refusal.status, refusal.header("access-control-allow-origin")), (431, allowed));
        }
    }
    for (method, name) in [("PATCH", "allow"), ("POST", "accept-encoding")] {
        let refusal =
            server.request(method, PATH, &[("Content-Encoding", if method == "POST" { "lzma" } else { "gzip" })], "");
        let exposed = refusal.header("access-control-expose-headers").expect("a list");
        assert!(refusal.header(name).is_some() && exposed.split(", ").any(|one| one == name), "{refusal:?}");
    }
}

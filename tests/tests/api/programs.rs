//! A client of the first release: its requests, and everything that it checks in responses. Never change a line here;
//! add lines for new features.

use ursula_tests::{Events, Http, Response, Server, run, without_checks};

type Headers<'a> = &'a [(&'a str, &'a str)];

const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const JSON: (&str, &str) = ("Content-Type", "application/json");
const EVENTS: &str = "/v1/stream/events";

/// Checks the status and headers; the value `-` means that the header is absent.
#[track_caller]
fn check(response: Response, status: u16, headers: Headers) -> Response {
    assert_eq!(response.status, status, "{:?} {}", response.head, response.text());
    for (name, value) in headers {
        assert_eq!(
            without_checks(response.header(name).unwrap_or("-")),
            without_checks(value),
            "{name} of {:?}",
            response.head
        );
    }
    response
}

fn at(bytes: u64) -> String {
    format!("{:016}_{bytes:016}", 0)
}

fn next(response: &Response) -> String {
    response.header("stream-next-offset").expect("an offset").to_owned()
}

#[test]
fn creates_appends_and_reads() {
    let server = Server::dev_on_disk(&[]);
    let http = &mut server.connect();
    let path = "/v1/stream/app/log";
    let url = format!("{}{path}", server.base_url);
    let created = [("location", &*url), ("content-type", "text/plain"), ("stream-next-offset", &*at(4))];
    check(http.request("PUT", path, &[TEXT], "one,"), 201, &created);
    check(http.request("PUT", path, &[TEXT], "ignored"), 200, &[("location", "-"), ("stream-next-offset", &at(4))]);
    let exists = check(http.request("PUT", path, &[JSON], ""), 409, &[("stream-next-offset", &at(4))]);
    assert!(exists.has_code("stream_exists"));
    check(http.request("POST", path, &[TEXT], "two,"), 204, &[("stream-next-offset", &at(8)), ("stream-closed", "-")]);
    assert!(check(http.request("POST", path, &[JSON], "3"), 409, &[]).has_code("content_type_mismatch"));
    assert!(check(http.request("POST", path, &[TEXT], ""), 400, &[]).has_code("empty_body"));

    // Each way to make an append conditional.
    check(http.request("POST", path, &[TEXT, ("Stream-Seq", "a")], "3,"), 204, &[]);
    assert!(
        check(http.request("POST", path, &[TEXT, ("Stream-Seq", "a")], "3,"), 409, &[]).has_code("stream_seq_conflict")
    );
    check(http.request("POST", path, &[TEXT, ("Stream-Expected-Offset", &at(10))], "4,"), 204, &[]);
    let late = http.request("POST", path, &[TEXT, ("Stream-Expected-Offset", &at(10))], "4,");
    assert!(check(late, 409, &[("stream-next-offset", &at(12))]).has_code("offset_mismatch"));
    let tag = format!("\"{}\"", at(10));
    check(http.request("POST", path, &[TEXT, ("If-Match", &tag)], "4,"), 412, &[("stream-next-offset", &at(12))]);

    let whole = [("content-type", "text/plain"), ("stream-next-offset", &*at(12)), ("stream-up-to-date", "true")];
    let page = check(http.request("GET", &format!("{path}?offset=-1"), &[], ""), 200, &whole);
    assert_eq!(page.text(), "one,two,3,4,");
    let etag = page.header("etag").expect("a tag");
    check(http.request("GET", &format!("{path}?offset=-1"), &[("If-None-Match", etag)], ""), 304, &[]);
    assert_eq!(check(http.request("GET", &format!("{path}?offset={}", at(8)), &[], ""), 200, &whole).text(), "3,4,");
    assert_eq!(check(http.request("GET", &format!("{path}?offset=now"), &[], ""), 200, &whole).text(), "");
    let described = [("stream-next-offset", &*at(12)), ("stream-ttl", "-"), ("etag", etag)];
    check(http.request("HEAD", path, &[], ""), 200, &described);
    check(http.request("HEAD", path, &[("If-None-Match", etag)], ""), 304, &described);

    check(http.request("POST", path, &[("Stream-Closed", "true")], ""), 204, &[("stream-closed", "true")]);
    check(http.request("HEAD", path, &[("If-None-Match", etag)], ""), 200, &[("stream-closed", "true")]);
    let closed = [("stream-closed", "true"), ("stream-next-offset", &*at(12))];
    assert!(check(http.request("POST", path, &[TEXT], "more"), 409, &closed).has_code("stream_closed"));
    check(http.request("DELETE", path, &[], ""), 204, &[]);
    assert!(check(http.request("GET", path, &[], ""), 404, &[]).has_code("stream_not_found"));
}

/// Appends a message with this sequence number.
#[track_caller]
fn produce(http: &mut Http, epoch: &str, seq: &str, status: u16, headers: Headers) -> Response {
    let producer = [JSON, ("Producer-Id", "p"), ("Producer-Epoch", epoch), ("Producer-Seq", seq)];
    check(http.request("POST", EVENTS, &producer, format!("[{{\"n\": {seq}}}]")), status, headers)
}

#[test]
fn produces_messages_and_follows_them() {
    let server = Server::dev();
    let http = &mut server.connect();
    let path = EVENTS;
    check(http.request("PUT", path, &[JSON], ""), 201, &[]);
    produce(http, "1", "0", 200, &[("producer-epoch", "1"), ("producer-seq", "0")]);
    produce(http, "1", "1", 200, &[("producer-seq", "1")]);
    produce(http, "1", "0", 204, &[("producer-seq", "1")]);
    produce(http, "1", "3", 409, &[("producer-expected-seq", "2"), ("producer-received-seq", "3")]);
    produce(http, "0", "0", 403, &[("producer-epoch", "1")]);
    assert!(produce(http, "2", "1", 400, &[]).has_code("producer_epoch_start"));
    let page = check(http.request("GET", path, &[], ""), 200, &[("content-type", "application/json")]);
    assert_eq!(page.text(), r#"[{"n":0},{"n":1}]"#);
    let tail = next(&page);

    let poll = format!("{path}?offset={tail}&live=long-poll");
    check(http.request("GET", &poll, &[], ""), 204, &[("stream-next-offset", &tail), ("stream-up-to-date", "true")]);
    http.send_request("GET", &poll, &[], "");
    produce(&mut server.connect(), "1", "2", 200, &[]);
    assert_eq!(check(http.response(false), 200, &[]).text(), r#"[{"n":2}]"#);

    let mut events = Events::open(&server, path, &tail);
    let mut event = || events.next_event().map(|event| (event.kind, event.data.trim_start().to_owned()));
    assert_eq!(event(), Some(("data".into(), r#"[{"n":2}]"#.into())));
    let control = event().expect("where to go on");
    assert!(control.0 == "control" && control.1.contains(r#""upToDate":true"#), "{control:?}");
    check(http.request("POST", path, &[JSON, ("Stream-Closed", "true")], "3"), 204, &[("stream-closed", "true")]);
    assert_eq!(event(), Some(("data".into(), "[3]".into())));
    let control = event().expect("the end");
    assert!(control.0 == "control" && control.1.contains(r#""streamClosed":true"#), "{control:?}");
}

#[test]
fn keeps_buckets_forks_and_snapshots() {
    let server = Server::dev_on_disk(&[]);
    let http = &mut server.connect();
    assert_eq!(check(http.request("PUT", "/app", &[], ""), 201, &[]).text(), r#"{"bucket":"app","ack":"quorum"}"#);
    check(http.request("PUT", "/app", &[], ""), 200, &[]);
    check(http.request("PUT", "/app/doc", &[TEXT, ("Stream-TTL", "3600")], "1+2="), 201, &[]);
    check(http.request("POST", "/app/doc", &[TEXT], "3+4="), 204, &[]);
    check(http.request("HEAD", "/app/doc", &[], ""), 200, &[("stream-ttl", "3600")]);

    let from = [("Stream-Forked-From", "/app/doc"), ("Stream-Fork-Offset", &*at(4)), ("Stream-Fork-Sub-Offset", "2")];
    check(
        http.request("PUT", "/app/fork", &from, ""),
        201,
        &[("content-type", "text/plain"), ("stream-next-offset", &at(6))],
    );
    check(http.request("POST", "/app/fork", &[TEXT], "5"), 204, &[]);
    assert_eq!(http.request("GET", "/app/fork", &[], "").text(), "1+2=3+5");

    let snapshot = format!("/app/doc/snapshot/{}", at(4));
    check(http.request("PUT", &snapshot, &[TEXT, ("If-None-Match", "*")], "3"), 201, &[]);
    let newest = check(http.request("GET", "/app/doc/snapshot", &[], ""), 200, &[("stream-snapshot-offset", &at(4))]);
    assert_eq!((newest.text().as_str(), newest.header("content-type")), ("3", Some("text/plain")));
    let all = check(http.request("GET", "/app/doc/bootstrap", &[], ""), 200, &[]);
    assert!(
        all.header("content-type").is_some_and(|kind| kind.starts_with("multipart/mixed"))
            && all.text().contains("3+4=")
    );
    check(http.request("DELETE", &snapshot, &[], ""), 204, &[]);

    let names = r#"{"bucket":"app","streams":[{"name":"doc"}],"next":"doc"}"#;
    assert_eq!(check(http.request("GET", "/app?list&limit=1", &[], ""), 200, &[]).text(), names);
    let names = r#"{"bucket":"app","streams":[{"name":"fork"}]}"#;
    for last in ["/app?list&after=doc", "/app?list&after=doc&limit=1"] {
        assert_eq!(check(http.request("GET", last, &[], ""), 200, &[]).text(), names);
    }
    check(
        http.request("DELETE", &format!("/app/doc?before={}", at(4)), &[], ""),
        204,
        &[("stream-earliest-offset", &at(4))],
    );
    assert!(
        check(http.request("GET", &format!("/app/doc?offset={}", at(0)), &[], ""), 410, &[]).has_code("offset_gone")
    );
    let held = check(http.request("DELETE", "/app", &[], ""), 409, &[("cache-control", "no-store")]);
    let body = r#"{"error":{"code":"bucket_not_empty","message":"the bucket is not empty: delete its streams first, and erase the deleted ones that it keeps","retry":"no"}}"#;
    assert_eq!(held.text(), body);
    check(
        http.request("OPTIONS", "/app/doc", &[("Origin", "http://localhost:5173")], ""),
        204,
        &[("access-control-allow-origin", "http://localhost:5173")],
    );
}

#[test]
fn ignores_the_variables_of_kubernetes_services() {
    let links = [
        ("SERVICE_HOST", "127.0.0.9"),
        ("SERVICE_PORT", "4437"),
        ("SERVICE_PORT_HTTP", "4437"),
        ("PORT", "tcp://127.0.0.9:4437"),
        ("PORT_4437_TCP", "tcp://127.0.0.9:4437"),
        ("PORT_4437_TCP_PORT", "4437"),
    ];
    for (command, service) in
        [("gateway", "URSULA_GATEWAY"), ("gateway", "URSULA_GATEWAY_METRICS"), ("storage-node", "URSULA_NODE_0")]
    {
        let links = links.map(|(name, value)| (format!("{service}_{name}"), value));
        let mut env: Vec<(&str, &str)> = links.iter().map(|(name, value)| (name.as_str(), *value)).collect();
        env.push(("URSULA_NODE_IN_MEMORY", "true"));

        for command in [command, "dev"] {
            let output = run("ursula", &[command, "--check"], &env);
            assert!(output.status.success(), "{service}: {}", String::from_utf8_lossy(&output.stderr));
        }
    }
    let mistake = run("ursula", &["gateway", "--check"], &[("URSULA_GATEWAY_METRICS_PORT", "9000")]);
    assert!(String::from_utf8_lossy(&mistake.stderr).contains("there is no such key"));
}

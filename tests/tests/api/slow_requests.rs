//! A request tells where its time has gone: in a header if it asks, and in the log and in `top` if it was slow.

use ursula_tests::{Server, eventually};

#[test]
fn only_a_request_that_asks_gets_its_timing() {
    let server = Server::dev();
    assert_eq!(server.request("PUT", "/default/chat", &[], "x").header("server-timing"), None);

    let read = server.request("GET", "/default/chat", &[("Want-Server-Timing", "true")], "");
    let phases = read.header("server-timing").expect("the header").split(", ");
    let names = Vec::from_iter(phases.map(|phase| phase.split_once(";dur=").expect("a duration").0));
    assert_eq!(names, ["gateway", "nodes", "total"]);
}

#[test]
#[ignore = "slow"]
fn a_slow_upload_is_explained_and_a_long_poll_is_not() {
    let server = Server::dev_with(&["--long-poll-timeout-ms", "1500"]);
    server.request("PUT", "/default/chat", &[], "");

    let mut writer = server.connect();
    writer.send("POST /default/chat HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/octet-stream\r\n");
    writer.send("X-Request-Id: a\" b=c\r\nContent-Length: 2\r\n\r\nx");
    assert_eq!(server.request("GET", "/default/chat?offset=now&live=long-poll", &[], "").status, 204);
    writer.send("y");
    assert_eq!(writer.response(false).status, 204);

    let (slow, all) = eventually("the report", || {
        let all = server.request("GET", "/v1/top", &[], "").json()["slow"].take();
        let append = all.as_array()?.iter().find(|slow| slow["operation"] == "append")?.clone();
        Some((append, all))
    });
    assert!(slow["stream"] == "chat" && slow["received_bytes"] == 2, "{slow}");
    assert!(slow["phases_ms"]["upload"].as_u64() > Some(1000), "{slow}");
    assert!(!all.to_string().contains("long_poll"), "{all}");

    let log = server.gateway().output();
    let line = log.lines().find(|line| line.contains("was slow") && line.contains("\"append\"")).expect("a line");
    assert!(line.contains(r#"stream="chat""#) && line.contains(r#"request_id="a\" b=c""#), "{line}");
}

//! Reads that begin at a time: `at` with every kind of read, forks, restarts and `ursula stream`.

use std::time::{SystemTime, UNIX_EPOCH};

use tempfile::TempDir;
use ursula_tests::{Events, Response, Server, eventually, run};

const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const JSON: (&str, &str) = ("Content-Type", "application/json");
const FUTURE: &str = "2126-01-01T00:00:00Z";

#[expect(clippy::disallowed_methods, reason = "compared with the commit times of a server on this machine")]
fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as u64
}

/// A moment after everything that was acknowledged, and before everything that follows.
fn moment() -> u64 {
    // The clock of a server may be a few milliseconds behind the system clock after a jump, so a margin is needed.
    let (begun, margin) = (now_ms(), 20);
    while now_ms() < begun + 2 * margin {
        std::hint::spin_loop();
    }
    begun + margin
}

fn put(server: &Server, path: &str, headers: &[(&str, &str)], body: &str) {
    let response = server.request("PUT", path, headers, body);
    assert_eq!(response.status, 201, "{path}: {}", response.text());
}

fn post(server: &Server, path: &str, kind: (&str, &str), body: &str) {
    assert_eq!(server.request("POST", path, &[kind], body).status, 204, "{path}");
}

fn get(server: &Server, path: &str, at: impl std::fmt::Display) -> Response {
    let response = server.request("GET", &format!("{path}?at={at}"), &[], "");
    assert_eq!(response.status, 200, "{at}: {}", response.text());
    response
}

#[test]
fn reads_begin_with_the_first_record_of_a_time() {
    let server = Server::tiers();
    let path = "/v1/stream/events";
    put(&server, path, &[JSON], "[1]");
    let mut moments = vec![moment()];
    for body in ["[2,3]", "[4]"] {
        post(&server, path, JSON, body);
        moments.push(moment());
    }
    for (time, expected) in [(0, "[1,2,3,4]"), (moments[0], "[2,3,4]"), (moments[1], "[4]"), (moments[2], "[]")] {
        let response = get(&server, path, time);
        assert_eq!(
            (response.text().as_str(), response.header("stream-up-to-date")),
            (expected, Some("true")),
            "{time}"
        );
        assert_eq!(response.header("cache-control"), Some("no-cache"));
    }
    // The same with a page, and with events.
    let page = server.request("GET", &format!("{path}?at={}&limit=1", moments[0]), &[], "");
    assert_eq!(page.text(), "[2]");
    let mut events = Events::open_url(&server, &format!("{path}?at={}&live=sse", moments[1]));
    assert_eq!(events.next_event().expect("an event").data, "[4]");
    let polled = server.request("GET", &format!("{path}?at={}&live=long-poll", moments[1]), &[], "");
    assert_eq!((polled.status, polled.text().as_str()), (200, "[4]"));
}

/// A time in the future means the tail, and live reads wait there.
#[test]
fn a_time_in_the_future_is_the_tail() {
    let server = Server::dev_with(&["--long-poll-timeout-ms", "60000"]);
    let path = "/v1/stream/later";
    put(&server, path, &[TEXT], "before");
    let response = get(&server, path, FUTURE);
    assert_eq!((response.text().as_str(), response.header("stream-up-to-date")), ("", Some("true")));
    let mut events = Events::open_url(&server, &format!("{path}?at={FUTURE}&live=sse"));
    assert_eq!(events.next_event().expect("an event").kind, "control");
    let mut poll = server.connect();
    poll.send_request("GET", &format!("{path}?at={FUTURE}&live=long-poll"), &[], "");
    // A poll that arrives after the append would wait behind it.
    let readers = || server.gateway_metrics().value("ursula_gateway_tail_readers");
    eventually("both live reads to wait", || (readers() == 2.0).then_some(()));
    post(&server, path, TEXT, "after");
    assert_eq!(events.next_event().expect("an event").data, "after");
    let polled = poll.try_response(false).expect("a response");
    assert_eq!((polled.status, polled.text().as_str()), (200, "after"));
    // A closed stream ends there.
    assert_eq!(server.request("POST", path, &[("Stream-Closed", "true")], "").status, 204);
    assert_eq!(get(&server, path, FUTURE).header("stream-closed"), Some("true"));
    let polled = server.request("GET", &format!("{path}?at={FUTURE}&live=long-poll"), &[], "");
    assert_eq!((polled.status, polled.header("stream-closed")), (204, Some("true")));
}

#[test]
fn forks_find_inherited_records_in_their_source() {
    let server = Server::dev();
    put(&server, "/v1/stream/source", &[TEXT], "a");
    let first = moment();
    post(&server, "/v1/stream/source", TEXT, "b");
    let second = moment();
    put(&server, "/v1/stream/fork", &[("Stream-Forked-From", "/v1/stream/source")], "");
    put(&server, "/v1/stream/top", &[("Stream-Forked-From", "/v1/stream/fork")], "");
    post(&server, "/v1/stream/source", TEXT, "of the source");
    assert_eq!(get(&server, "/v1/stream/fork", second).text(), "", "nothing was inherited since then");
    post(&server, "/v1/stream/fork", TEXT, "c");
    let third = moment();
    post(&server, "/v1/stream/fork", TEXT, "d");
    post(&server, "/v1/stream/top", TEXT, "e");
    for (time, fork, top) in [(0, "abcd", "abe"), (first, "bcd", "be"), (second, "cd", "e"), (third, "d", "e")] {
        assert_eq!(get(&server, "/v1/stream/fork", time).text(), fork, "{time}");
        assert_eq!(get(&server, "/v1/stream/top", time).text(), top, "{time}");
    }
    assert_eq!(server.request("DELETE", "/v1/stream/source", &[], "").status, 204);
    assert_eq!(get(&server, "/v1/stream/top", first).text(), "be", "forks keep what they need");
}

#[test]
fn a_trimmed_stream_begins_later() {
    let server = Server::dev();
    let path = "/v1/stream/trimmed";
    put(&server, path, &[TEXT], "gone");
    post(&server, path, TEXT, "kept");
    let offset = server.request("HEAD", path, &[], "").header("stream-next-offset").expect("an offset").to_owned();
    post(&server, path, TEXT, "new");
    assert_eq!(server.request("DELETE", &format!("{path}?before={offset}"), &[], "").status, 204);
    assert_eq!(get(&server, path, 0).text(), "new");
}

#[test]
#[ignore = "slow"]
fn times_survive_a_restart() {
    let dir = TempDir::new().expect("a directory");
    let flags = ["--data-dir", dir.path().to_str().expect("a path of text")];
    let (path, mut moments, mut expected) = ("/v1/stream/kept", Vec::new(), String::new());
    for life in 0..3 {
        let server = Server::dev_with(&flags);
        if life == 0 {
            put(&server, path, &[TEXT], "");
        }
        for number in 0..3 {
            let record = format!("{life}.{number};");
            post(&server, path, TEXT, &record);
            expected += &record;
            moments.push((moment(), expected.len()));
        }
        for (time, length) in &moments {
            assert_eq!(get(&server, path, time).text(), expected[*length..]);
        }
        server.gateway().kill();
    }
}

/// A restart writes the body of a fork to the log again, in a later segment than the entries of its next records.
#[test]
#[ignore = "slow"]
fn a_fork_with_a_body_is_read_from_the_log_after_a_restart() {
    let dir = TempDir::new().expect("a directory");
    let [data, config] = ["data", "config.toml"].map(|name| dir.path().join(name).display().to_string());
    std::fs::write(&config, "[node]\ncores = 1\nsegment_bytes = 25165824\n").expect("a file");
    let flags = ["--config", &config, "--data-dir", &data, "--store", "none", "--hot-bytes", "16384"];
    let (server, path) = (Server::dev_with(&flags), "/v1/stream/fork");
    put(&server, "/v1/stream/source", &[TEXT], "a");
    put(&server, path, &[TEXT, ("Stream-Forked-From", "/v1/stream/source")], "b");
    let append_and_fill_the_segment = |server: &Server, record: &str| {
        post(server, path, TEXT, record);
        (0..2).for_each(|_| post(server, "/v1/stream/source", TEXT, &"x".repeat(14_000_000)));
    };
    append_and_fill_the_segment(&server, "c");
    server.gateway().kill();
    let server = Server::dev_with(&flags);
    append_and_fill_the_segment(&server, "d");
    let unindexed = || server.node_metrics().value("ursula_node_log_unindexed_records");
    eventually("an index of each full segment", || (unindexed() <= 1.0).then_some(()));
    assert_eq!(server.request("GET", path, &[], "").text(), "abcd");
    assert_eq!(get(&server, path, 1).text(), "abcd");
}

#[test]
fn the_command_line_reads_from_a_time() {
    let server = Server::dev();
    put(&server, "/v1/stream/log", &[TEXT], "old\n");
    let time = moment().to_string();
    post(&server, "/v1/stream/log", TEXT, "new\n");
    let read = |at: &str| {
        let output = run("ursula", &["stream", "read", "log", "--at", at], &[("URSULA_URL", &*server.base_url)]);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (output.status.code(), text(&output.stdout), text(&output.stderr))
    };
    let (code, out, err) = read(&time);
    assert_eq!((code, out.as_str()), (Some(0), "new\n"), "{err}");
    assert!(err.contains("next offset 0"), "{err}");
    assert_eq!(read("1970-01-01T01:00:00+01:00").1, "old\nnew\n");
    assert_eq!(read(FUTURE).1, "");
    let (code, out, err) = read("yesterday");
    assert!(code == Some(1) && out.is_empty() && err.contains("2030-01-31T12:00:00Z"), "{code:?} {err}");
}

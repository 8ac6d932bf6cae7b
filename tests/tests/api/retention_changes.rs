//! The lifetime and the retention of existing streams can change, and nothing goes before that is confirmed.

use serde_json::{Value, json};
use ursula_tests::{Response, Server, eventually, run};

const JSON: (&str, &str) = ("Content-Type", "application/json");

fn ask(server: &Server, method: &str, query: &str) -> Response {
    server.request(method, &format!("/default/__ds/retention?{query}"), &[], "")
}

fn header(server: &Server, stream: &str, name: &str) -> Option<String> {
    server.request("HEAD", &format!("/default/{stream}"), &[], "").header(name).map(str::to_owned)
}

fn read(server: &Server, stream: &str) -> Value {
    server.request("GET", &format!("/default/{stream}"), &[], "").json()
}

/// A stream with ten records of two bytes.
fn fill(server: &Server, stream: &str) {
    server.request("PUT", &format!("/default/{stream}"), &[JSON], "");
    for digit in 0..10 {
        server.request("POST", &format!("/default/{stream}"), &[JSON], digit.to_string());
    }
}

#[test]
fn a_stricter_limit_removes_what_its_preview_shows_once_it_is_confirmed() {
    let server = Server::dev_on_disk(&[]);
    for stream in ["runs/1", "runs/2", "runs0"] {
        fill(&server, stream);
    }
    server.request("PUT", "/default/copy", &[("Stream-Forked-From", "/default/runs/1")], "");

    let query = "prefix=runs/&max-bytes=6";
    let lost = json!({ "name": "runs/1", "stricter": true, "expires": false, "removed_bytes": 14 });
    assert_eq!(ask(&server, "GET", &format!("{query}&limit=1")).json(), json!({ "streams": [lost], "next": "runs/1" }));
    assert!(ask(&server, "POST", query).has_code("confirmation_required"));
    assert_eq!(header(&server, "runs/1", "stream-retention-max-bytes"), None);

    assert_eq!(ask(&server, "POST", &format!("{query}&confirm=true")).json(), json!({ "streams": 2 }));
    assert_eq!(ask(&server, "POST", query).json(), json!({ "streams": 0 }));
    server.request("POST", "/default/runs/2", &[JSON], "0");
    assert_eq!([read(&server, "runs/1"), read(&server, "runs/2")], [json!([7, 8, 9]), json!([8, 9, 0])]);
    assert_eq!([read(&server, "runs0")[0].take(), read(&server, "copy")[0].take()], [0, 0]);

    assert_eq!(ask(&server, "POST", "stream=runs/1&max-bytes=none").json(), json!({ "streams": 1 }));
    server.request("POST", "/default/runs/1", &[JSON], "0");
    assert_eq!(read(&server, "runs/1"), json!([7, 8, 9, 0]));
}

#[test]
#[ignore = "slow"]
fn a_new_age_counts_from_the_commit_time_of_each_record() {
    let server = Server::dev_on_disk(&[]);
    fill(&server, "meter");
    let removed = || ask(&server, "GET", "stream=meter&max-age=3").json()["streams"][0]["removed_bytes"].take();
    eventually("old records", || (removed() == 20).then_some(()));

    server.request("POST", "/default/meter", &[JSON], "1");
    assert_eq!(removed(), 20);
    ask(&server, "POST", "stream=meter&max-age=3&confirm=true").json();
    assert_eq!(read(&server, "meter"), json!([1]));
    eventually("the end of the new record", || (read(&server, "meter") == json!([])).then_some(()));
}

#[test]
fn the_state_of_a_fold_keeps_what_a_new_limit_trims() {
    let server = Server::dev();
    server.request("PUT", "/default/__ds/folds/count?prefix=", &[], "count");
    fill(&server, "meter");
    ask(&server, "POST", "all=true&max-bytes=2&confirm=true").json();

    assert_eq!(read(&server, "meter"), json!([9]));
    assert_eq!(read(&server, "meter/state"), 10);
}

#[test]
#[ignore = "slow"]
fn a_new_lifetime_spares_connected_readers_and_dead_letters_and_counts_missed_work() {
    let server = Server::dev();
    let mail = "/default/__ds/subscriptions/mail";
    let dead_letter = json!({ "stream": "jobs/dead" });
    let config =
        json!({ "type": "pull-wake", "pattern": "jobs/*", "wake_stream": "wakes", "dead_letter": dead_letter });
    for stream in ["wakes", "jobs/dead", "jobs/watched"] {
        server.request("PUT", &format!("/default/{stream}"), &[JSON], "");
    }
    server.request("PUT", mail, &[JSON], config.to_string()).json();
    fill(&server, "jobs/1");

    let mut reader = server.connect();
    reader.send_request("GET", "/default/jobs/watched?offset=now&live=sse", &[], "");
    reader.try_head(false).expect("a head");
    eventually("the tail", || (server.gateway_metrics().value("ursula_gateway_tail_upstreams") > 0.0).then_some(()));

    assert!(ask(&server, "POST", "stream=jobs/dead&ttl=5&confirm=true").text().contains("dead letters"));
    assert_eq!(ask(&server, "POST", "prefix=jobs/&ttl=5&confirm=true").json(), json!({ "streams": 2 }));
    eventually("missed work", || (server.request("GET", mail, &[], "").json()["missed"]["count"] == 1).then_some(()));
    assert_eq!(header(&server, "jobs/watched", "stream-ttl").as_deref(), Some("5"));
    assert_eq!(header(&server, "jobs/dead", "stream-ttl"), None);
}

#[test]
#[ignore = "slow"]
fn work_that_waited_before_a_change_counts_as_missed() {
    let server = Server::dev();
    let mail = "/default/__ds/subscriptions/mail";
    let config = json!({ "type": "pull-wake", "pattern": "jobs/*", "wake_stream": "wakes", "from": "start" });
    for stream in ["wakes", "jobs/expired", "jobs/trimmed"] {
        fill(&server, stream);
    }
    server.request("PUT", mail, &[JSON], config.to_string()).json();

    let described = || server.request("GET", mail, &[], "").json();
    eventually("the end of all reviews", || (described()["backlog"]["age_seconds"].as_u64() > Some(3)).then_some(()));

    ask(&server, "POST", "stream=jobs/expired&ttl=5&confirm=true").json();
    eventually("the expiry", || (described()["missed"]["count"] == 1).then_some(()));
    ask(&server, "POST", "stream=jobs/trimmed&max-bytes=4&confirm=true").json();
    eventually("the trim", || (described()["missed"]["count"] == 2).then_some(()));
}

#[test]
fn unclear_requests_change_nothing() {
    let server = Server::dev();
    fill(&server, "runs/1");

    for query in [
        "all=true",
        "ttl=1",
        "prefix=&ttl=1",
        "prefix=runs&ttl=1",
        "all=true&stream=runs/1&ttl=1",
        "all=true&ttl=0",
        "all=true&ttl=30d",
        "all=true&ttl=1&expires-at=2099-01-01T00:00:00Z",
        "all=true&expires-at=2001-01-01T00:00:00Z",
        "all=true&ttl=1&dry_run=true",
        "all=true&ttl=1&where=/user=ada",
    ] {
        assert!(ask(&server, "POST", &format!("{query}&confirm=true")).has_code("invalid_query"), "{query}");
    }
    let with_body = server.request("POST", "/default/__ds/retention?all=true&ttl=1&confirm=true", &[], "dry_run");
    assert!(with_body.has_code("invalid_header"));
    assert!(ask(&server, "POST", "stream=missing&ttl=1").has_code("stream_not_found"));
    assert!(server.request("POST", "/missing/__ds/retention?all=true&ttl=1", &[], "").has_code("bucket_not_found"));
    assert_eq!(header(&server, "runs/1", "stream-ttl"), None);
}

#[test]
fn the_command_shows_what_would_go_and_needs_a_yes() {
    let server = Server::dev();
    fill(&server, "runs/1");
    let command = |flags: &[&str]| {
        let arguments = [&["stream", "retention", "--prefix", "runs/"], flags].concat();
        let output = run("ursula", &arguments, &[("URSULA_URL", &server.base_url)]);
        (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    };

    let (succeeded, text) = command(&["--max-bytes", "4"]);
    assert!(!succeeded && text.contains("16 B  runs/1") && text.contains("--yes"), "{text}");
    assert_eq!(read(&server, "runs/1")[0], 0);

    assert_eq!(command(&["--max-bytes", "4", "--yes"]), (true, "changed 1 stream\n".to_owned()));
    assert_eq!(command(&["--max-bytes", "1MiB"]), (true, "changed 1 stream\n".to_owned()));
    assert_eq!(read(&server, "runs/1"), json!([8, 9]));
}

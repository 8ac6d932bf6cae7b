//! The backlog of a subscription, in its description and in the metrics.

use serde_json::{Value, json};
use ursula_tests::{Server, eventually};

const JSON: (&str, &str) = ("Content-Type", "application/json");
const MAIL: &str = "/default/__ds/subscriptions/mail";

fn subscribed() -> Server {
    let server = Server::dev();
    let config = json!({ "type": "pull-wake", "pattern": "jobs/*", "wake_stream": "wakes", "lease_ttl_ms": 600_000 });
    server.request("PUT", "/default/wakes", &[JSON], "");
    server.request("PUT", MAIL, &[JSON], config.to_string()).json();
    server
}

fn backlog(server: &Server) -> Value {
    server.request("GET", &format!("{MAIL}?pending_only=true"), &[], "").json()["backlog"].take()
}

fn create_jobs(server: &Server, numbers: std::ops::Range<usize>) {
    let line = |number| json!({ "stream": format!("jobs/{number}"), "create": {}, "data": 1 }).to_string() + "\n";
    let lines: String = numbers.map(line).collect();

    let response = server.request("POST", "/default/__ds/append", &[("Content-Type", "application/x-ndjson")], lines);
    assert!(response.status == 200 && !response.text().contains("error"), "{}", response.text());
}

#[test]
#[ignore = "slow"]
fn counts_work_until_it_is_acknowledged() {
    let server = subscribed();
    assert_eq!(backlog(&server), json!({ "streams": 0, "age_seconds": 0 }));
    create_jobs(&server, 0..3);

    // Further events do not make the first ones younger.
    eventually("old work", || {
        create_jobs(&server, 0..3);
        (backlog(&server)["age_seconds"].as_u64() >= Some(2)).then_some(())
    });
    let series = r#"ursula_gateway_subscription_backlog_streams{bucket="default",subscription="mail"}"#;
    let has_line = |line: &str| server.gateway_metrics().text().contains(line);
    eventually("the series", || has_line(&format!("{series} 3\n")).then_some(()));

    eventually("the end of the work", || {
        let claim = server.request("POST", &format!("{MAIL}/claim"), &[JSON], r#"{"worker":"w"}"#).json();
        assert_eq!(backlog(&server)["streams"], 3, "leased work counts");

        let ack = |stream: &Value| json!({ "stream": stream["path"], "offset": stream["tail_offset"] });
        let acks = Vec::from_iter(claim["streams"].as_array().expect("streams").iter().map(ack));
        let body =
            json!({ "wake_id": claim["wake_id"], "generation": claim["generation"], "acks": acks, "done": true });
        let token = format!("Bearer {}", claim["token"].as_str().expect("a token"));
        server.request("POST", &format!("{MAIL}/ack"), &[JSON, ("Authorization", &token)], body.to_string()).json();
        (backlog(&server)["streams"] == 0).then_some(())
    });
    eventually("no backlog", || has_line(&format!("{series} 0\n")).then_some(()));

    server.request("DELETE", MAIL, &[], "");
    eventually("the end of the series", || (!has_line(series)).then_some(()));
}

#[test]
fn a_deleted_stream_leaves_the_backlog_during_its_pause() {
    let server = subscribed();
    create_jobs(&server, 0..2);

    let claim = eventually("a lease", || {
        let response = server.request("POST", &format!("{MAIL}/claim"), &[JSON], r#"{"worker":"w"}"#);
        (response.status == 200).then(|| response.json())
    });
    let failed = json!([{ "stream": "jobs/0", "retry_after_ms": 600_000 }]);
    let body = json!({ "wake_id": claim["wake_id"], "generation": claim["generation"], "acks": [], "failed": failed, "done": true });
    let token = format!("Bearer {}", claim["token"].as_str().expect("a token"));
    server.request("POST", &format!("{MAIL}/ack"), &[JSON, ("Authorization", &token)], body.to_string()).json();
    assert_eq!(backlog(&server)["streams"], 2);

    server.request("DELETE", "/default/jobs/0", &[], "");
    eventually("the smaller backlog", || (backlog(&server)["streams"] == 1).then_some(()));
}

#[test]
#[ignore = "slow"]
fn estimates_more_streams_than_a_gateway_has_in_memory() {
    let server = subscribed();
    for thousand in 0..34 {
        create_jobs(&server, thousand * 1000..(thousand + 1) * 1000);
    }

    let backlog = eventually("the estimate", || {
        let backlog = backlog(&server);
        backlog["streams"].as_u64().is_some_and(|streams| streams.abs_diff(34_000) < 1700).then_some(backlog)
    });
    assert_eq!(backlog["is_estimate"], true);
}

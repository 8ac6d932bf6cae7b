//! Subscriptions that are refused because they would lose work.

use serde_json::{Value, json};
use ursula_tests::{Server, eventually, run};

use super::{JSON, ROOT, Subscription, put};

fn settings(pattern: &str, from: &str) -> Value {
    json!({ "type": "pull-wake", "wake_stream": "wakes", "pattern": pattern, "from": from })
}

fn put_expiring(server: &Server, name: &str) {
    assert_eq!(server.request("PUT", &format!("{ROOT}/{name}"), &[JSON, ("Stream-TTL", "600")], "").status, 201);
}

#[test]
fn earlier_events_need_a_choice_of_the_start() {
    let server = Server::dev();
    put(&server, "wakes", "");
    put(&server, "mail/a", "[1]");
    let mut mail = Subscription::at(&server, "mail");

    let refused = mail.ask("PUT", "", &settings("mail/*", "ask"));
    assert!(refused.status == 409 && refused.has_code("START_REQUIRED"), "{}", refused.text());
    assert_eq!(server.request("GET", &mail.path, &[], "").status, 404);

    assert_eq!(mail.ask("PUT", "", &settings("mail/*", "now")).status, 201);
    assert_eq!(mail.ask("PUT", "", &settings("mail/*", "ask")).status, 200);
    assert_eq!(mail.ask("PATCH", "", &json!({ "from": "ask" })).status, 200);
    assert!(mail.ask("PUT", "", &settings("other/*", "ask")).has_code("SUBSCRIPTION_ALREADY_EXISTS"));
    assert_eq!(mail.claim(), Err("NO_PENDING_WORK".to_owned()));
}

#[test]
fn streams_without_events_need_no_choice() {
    let server = Server::dev();
    put(&server, "wakes", "");
    put(&server, "mail/empty", "");
    put(&server, "other/a", "[1]");
    let mut mail = Subscription::at(&server, "mail");

    assert_eq!(mail.ask("PUT", "", &settings("mail/*", "ask")).status, 201);
    assert_eq!(mail.shown()["from"], "start");

    put(&server, "mail/a", "[1]");
    assert_eq!(mail.ask("PUT", "", &settings("mail/*", "ask")).status, 200);
    assert!(mail.claim().is_ok());
}

#[test]
fn a_dead_letter_stream_that_expires_is_refused() {
    let server = Server::dev();
    put_expiring(&server, "dead");
    let mut mail = Subscription::create(&server, "mail", json!({ "pattern": "mail/*" }));

    let mut body = settings("mail/*", "now");
    body["dead_letter"] = json!({ "stream": "dead" });
    let created = Subscription::at(&server, "other").ask("PUT", "", &body);
    let changed = mail.ask("PATCH", "", &json!({ "dead_letter": { "stream": "dead" } }));

    for refused in [created, changed] {
        assert!(refused.status == 400 && refused.text().contains("Stream-TTL: none"), "{}", refused.text());
    }
}

#[test]
fn an_event_stays_while_its_dead_letter_would_expire() {
    let server = Server::dev();
    let dead_letter = json!({ "stream": "dead", "max_attempts": 1 });
    let links = json!({ "pattern": "mail/*", "leases": "stream", "dead_letter": dead_letter });
    let mut mail = Subscription::create(&server, "mail", links);
    put_expiring(&server, "dead");

    put(&server, "mail/a", "[1]");
    let claims = mail.claim_streams(1);
    mail.end_leases(&claims, Some(0));

    let failure = eventually("the failure", || mail.shown()["failure"].as_str().map(str::to_owned));
    assert!(failure.contains("dead expires"), "{failure}");
    assert_eq!(server.request("GET", &format!("{ROOT}/dead"), &[], "").text(), "[]");
}

#[test]
fn the_command_asks_for_the_start_and_creates_streams_that_stay() {
    let server = Server::dev();
    assert_eq!(server.request("PUT", "/runs", &[("Bucket-Default-TTL", "600")], "").status, 201);
    assert_eq!(server.request("PUT", "/runs/jobs/1", &[JSON], "[1]").status, 201);
    let create = |more: &str| {
        let words = "subscription create jobs --bucket runs --pattern jobs/* --wake-stream wakes --dead-letter dead";
        let words = Vec::from_iter(words.split(' ').chain(more.split_whitespace()));
        run("ursula", &words, &[("URSULA_URL", &server.base_url)])
    };

    let refused = create("");
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(refused.status.code() == Some(1) && said.contains("--from start"), "{said}");
    assert_eq!(["--from start", ""].map(|more| create(more).status.code()), [Some(0); 2]);

    for name in ["wakes", "dead"] {
        let stream = server.request("HEAD", &format!("/runs/{name}"), &[], "");
        assert_eq!((stream.status, stream.header("stream-ttl")), (200, None), "{name}");
    }
}

#[test]
fn the_command_fails_to_delete_a_missing_subscription() {
    let server = Server::dev();
    Subscription::create(&server, "mail", json!({ "pattern": "mail/*" }));

    let delete = |id| run("ursula", &["subscription", "delete", id], &[("URSULA_URL", &server.base_url)]).status.code();
    assert_eq!(["mial", "mail"].map(delete), [Some(1), Some(0)]);
}

//! The requests of a worker, in their order. `tests/tests/clients/rust.rs` and the shared
//! scenarios have the tests against real servers.

mod reasons;
mod renewals;

use std::time::Duration;

use serde_json::{Value, json};

use self::renewals::reports;
use crate::scripted::{Scripted, error, records, response};
use crate::{Error, Event, SubscriptionOptions};

const ACTIONS: &str = "/default/__ds/subscriptions/mail";

/// A claim of the stream `a` from offset 1 on. The lease is so long that it is not renewed.
fn claim(tail: u32) -> String {
    renewals::claim(tail, 1, renewals::LONG_MS)
}

fn acknowledged(next_wake: bool) -> String {
    response(200, &[], &json!({ "leases": [{}], "next_wake": next_wake }).to_string())
}

fn refused(code: &str) -> String {
    response(
        200,
        &[],
        &json!({ "leases": [{ "error": { "code": code, "message": "" } }], "next_wake": false }).to_string(),
    )
}

/// The requests without the claims, as path and body.
fn requests(server: &Scripted) -> Vec<String> {
    server.requests().iter().map(|line| line.replace(ACTIONS, "")).collect()
}

fn bodies(server: &Scripted) -> Vec<Value> {
    server.bodies().iter().map(|body| serde_json::from_str(body).expect("JSON")).collect()
}

/// Works until nothing is left, and returns the messages. The handler fails at `bad`.
async fn work(server: &Scripted, bad: Option<u32>) -> (Vec<u32>, Result<(), Error>) {
    let mut seen = Vec::new();
    let handle = |event: Event| {
        let message = event.json::<u32>().expect("a number");
        seen.push(message);
        async move { if Some(message) == bad { Err(Error::invalid("the handler failed")) } else { Ok(()) } }
    };
    let worked = server.client.subscription("mail").worker("me").until_idle().work(handle).await;
    (seen, worked)
}

#[tokio::test]
async fn messages_are_acknowledged_when_they_are_done() {
    let server = Scripted::start([claim(3), records(1, &["1", "2"]), acknowledged(false)]).await;
    let (seen, worked) = work(&server, None).await;
    assert!(worked.is_ok(), "{worked:?}");
    assert_eq!(seen, [1, 2]);
    assert_eq!(requests(&server), ["POST /claim", "GET a?offset=1&format=records", "POST /renew"]);
    let acks = json!([{ "stream": "a", "offset": "3" }]);
    let done = json!({ "leases": [{ "token": "t", "wake_id": "w", "generation": 7, "acks": acks, "done": true }] });
    assert_eq!(bodies(&server), [json!({ "worker": "me", "pending_only": true }), done]);
}

#[tokio::test]
async fn a_failed_message_is_given_back() {
    let server = Scripted::start([claim(4), records(1, &["1", "2", "3"]), acknowledged(false)]).await;
    let (seen, worked) = work(&server, Some(2)).await;
    assert_eq!(worked.expect_err("the error of the handler").message(), "the handler failed");
    assert_eq!(seen, [1, 2]);

    let report = &reports(&server)[0];
    assert_eq!(report["acks"], json!([{ "stream": "a", "offset": "2" }]));
    assert_eq!(report["failed"][0]["stream"], "a");
}

#[tokio::test]
async fn a_worker_without_lease_claims_again() {
    let script = [claim(2), records(1, &["1"]), refused("FENCED"), error(409, "ALREADY_CLAIMED")];
    let server = Scripted::start(script).await;
    let (seen, worked) = work(&server, None).await;
    assert!(worked.is_ok(), "{worked:?}");
    assert_eq!(seen, [1]);
    assert_eq!(requests(&server)[2..], ["POST /renew", "POST /claim"]);
}

#[tokio::test]
async fn a_replaced_stream_does_not_undo_the_work_on_the_others() {
    let link =
        |path| json!({ "path": path, "acked_offset": "1", "tail_offset": "2", "has_pending": true, "attempt": 1 });
    let streams = [link("a"), link("b")];
    let both = json!({ "wake_id": "w", "generation": 7, "token": "t", "streams": streams, "lease_ttl_ms": 600_000 });
    let invalid = || refused("INVALID_OFFSET");
    let work_on_both = [response(200, &[], &both.to_string()), records(1, &["1"]), records(1, &["2"])];
    let ending = [invalid(), invalid(), acknowledged(false), acknowledged(true), error(409, "NO_PENDING_WORK")];
    let server = Scripted::start(work_on_both.into_iter().chain(ending)).await;
    assert!(work(&server, None).await.1.is_ok());
    assert_eq!(requests(&server)[3..], ["POST /renew", "POST /renew", "POST /renew", "POST /renew", "POST /claim"]);
    assert_eq!(reports(&server)[2]["acks"], json!([{ "stream": "b", "offset": "2" }]));
}

#[tokio::test]
async fn deleted_and_trimmed_streams_do_not_stop_a_worker() {
    let script = [claim(2), error(404, "stream_not_found"), acknowledged(true), error(409, "NO_PENDING_WORK")];
    let server = Scripted::start(script).await;
    assert!(work(&server, None).await.1.is_ok());
    assert_eq!(reports(&server)[0]["acks"], json!([]));

    let body = r#"{"error":{"code":"offset_gone","message":"a message","retry":"no"}}"#;
    let gone = response(410, &["stream-earliest-offset: 3"], body);
    let script = [claim(4), gone, records(3, &["3"]), acknowledged(false)];
    let server = Scripted::start(script).await;
    assert_eq!(work(&server, None).await.0, [3]);
    assert_eq!(reports(&server)[0]["acks"][0]["offset"], "4");
}

#[tokio::test]
async fn create_with_update_patches_the_named_settings_and_repeats_the_fixed_ones() {
    let echo = json!({ "id": "mail", "lease_ttl_ms": 5000, "status": "active" });
    let refusal = || [error(409, "stream_exists"), error(409, "SUBSCRIPTION_ALREADY_EXISTS")];
    let script = refusal().into_iter().chain(refusal()).chain([response(200, &[], &echo.to_string())]);
    let server = Scripted::start(script).await;
    let mail = server.client.subscription("mail");
    let options = SubscriptionOptions::default().pattern("*").lease_ttl(Duration::from_secs(5)).authorization(None);

    let refused = mail.create(&options).await.expect_err("other settings");
    assert_eq!(refused.code(), Some("SUBSCRIPTION_ALREADY_EXISTS"));
    assert!(refused.message().contains("update(true)"), "{refused}");

    mail.create(&options.update(true)).await.expect("it is changed");
    let patch = json!({
        "lease_ttl_ms": 5000, "webhook": null,
        "type": "pull-wake", "pattern": "*", "streams": null, "wake_stream": "wakes",
    });
    assert_eq!(requests(&server).last().map(String::as_str), Some("PATCH "));
    assert_eq!(bodies(&server).last(), Some(&patch));
}

#[tokio::test]
async fn a_program_that_chooses_no_start_lets_the_server_ask() {
    let server = Scripted::start([error(409, "stream_exists"), error(409, "START_REQUIRED")]).await;
    let options = SubscriptionOptions::default().pattern("*");

    let refused = server.client.subscription("mail").create(&options).await.expect_err("there are events");
    assert!(refused.message().contains("`from_start(true)`"), "{refused}");
    assert_eq!(bodies(&server)[0]["from"], "ask");
}

#[tokio::test]
async fn missed_work_is_counted_and_cleared() {
    let echo = json!({ "id": "mail", "lease_ttl_ms": 5000, "status": "active" });
    let failed = json!({ "id": "mail", "lease_ttl_ms": 5000, "status": "failed", "missed": { "count": 3 } });
    let server = Scripted::start([failed, echo].map(|info| response(200, &[], &info.to_string()))).await;
    let mail = server.client.subscription("mail");

    assert_eq!(mail.info().await.expect("it exists").missed, 3);
    let cleared = mail.update(&SubscriptionOptions::default().clear_missed(true)).await.expect("it is changed");
    assert_eq!((cleared.missed, bodies(&server)), (0, vec![json!({ "missed": null })]));
}

#[tokio::test]
async fn other_refusals_end_the_worker() {
    let server = Scripted::start([error(404, "SUBSCRIPTION_NOT_FOUND")]).await;
    let refused = work(&server, None).await.1.expect_err("no subscription");
    assert_eq!(refused.code(), Some("SUBSCRIPTION_NOT_FOUND"));
}

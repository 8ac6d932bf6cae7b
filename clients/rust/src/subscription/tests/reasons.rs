//! The reasons of failures in reports and descriptions.

use super::renewals::{LONG_MS, claim, renewed, reports};
use super::*;
use crate::SubscriptionInfo;

/// The responses that give a worker one event.
fn job() -> [String; 2] {
    [claim(2, 1, LONG_MS), records(1, &["1"])]
}

fn failures(server: &Scripted) -> Vec<Value> {
    reports(server).iter().map(|report| report["failed"][0].clone()).collect()
}

#[tokio::test]
async fn the_reason_is_the_beginning_of_the_error() {
    let server = Scripted::start(job().into_iter().chain([renewed()])).await;
    let handle = async |_| Err(Error::invalid("é".repeat(300)));

    server.client.subscription("mail").retry().until_idle().run(handle).await.expect("it goes on");

    assert_eq!(failures(&server), [json!({ "stream": "a", "reason": "é".repeat(256) })]);
}

#[tokio::test]
async fn a_pause_has_its_reason() {
    let server = Scripted::start(job().into_iter().chain([renewed()])).await;
    let handle = async |event: Event| Err(event.retry_with_reason(Duration::from_secs(5), "rate limit"));

    server.client.subscription("mail").until_idle().run(handle).await.expect("a pause is no error");

    assert_eq!(failures(&server), [json!({ "stream": "a", "retry_after_ms": 5000, "reason": "rate limit" })]);
}

#[test]
fn a_description_has_reasons_and_dead_letters() {
    let mut description = json!({ "id": "mail", "lease_ttl_ms": 5000, "status": "active" });
    let parse = |description: &Value| serde_json::from_value::<SubscriptionInfo>(description.clone()).expect("valid");
    assert_eq!(parse(&description).dead_letters, None);

    description["streams"] = json!([{ "path": "a", "acked_offset": "1", "attempts": 2, "reason": "refused" }]);
    description["retry_reason"] = "refused".into();
    description["dead_letters"] = json!({ "count": 17, "last": { "stream": "b" } });
    let info = parse(&description);

    assert_eq!(info.streams[0].reason.as_deref(), Some("refused"));
    assert_eq!(info.retry_reason.as_deref(), Some("refused"));
    let dead = info.dead_letters.expect("a count");
    assert_eq!((dead.count, dead.is_partial), (17, false));
    assert_eq!(dead.last.map(|last| (last.stream, last.reason)), Some(("b".to_owned(), None)));
}

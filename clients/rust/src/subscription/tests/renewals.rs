//! The reports of a worker, and what its handlers can do.

use std::future::{pending, ready};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::rc::Rc;

use super::*;
use crate::scripted::{soon, then_silent};
use crate::work::api::Api;
use crate::work::claimer::Claimer;

/// A claim of the stream `a` from offset 1 on.
pub(super) fn claim(tail: u32, attempt: u32, lease_ttl_ms: u32) -> String {
    let link = json!({
        "path": "a", "acked_offset": "1", "tail_offset": tail.to_string(), "has_pending": true,
        "attempt": attempt, "producer_id": "p",
    });
    let claim = json!({
        "wake_id": "w", "generation": 7, "token": "t", "streams": [link], "lease_ttl_ms": lease_ttl_ms,
    });
    response(200, &[], &claim.to_string())
}

/// A lease that needs no renewal.
pub(super) const LONG_MS: u32 = 600_000;

pub(super) fn renewed() -> String {
    response(200, &[], r#"{"leases":[{"token":"fresh"}],"next_wake":false}"#)
}

pub(super) fn reports(server: &Scripted) -> Vec<Value> {
    bodies(server).iter().filter_map(|body| body["leases"].get(0).cloned()).collect()
}

#[tokio::test]
async fn a_retry_acknowledges_each_event_with_the_latest_token() {
    let server = Scripted::start([claim(3, 2, LONG_MS), records(1, &["1", "2", "3"]), renewed(), renewed()]).await;
    let mut seen = Vec::new();
    let handle = async |event: Event| {
        seen.push((event.attempt()?, reports(&server).len()));
        Ok::<_, Error>(())
    };
    server.client.subscription("mail").until_idle().run(handle).await.expect("it is done");
    assert_eq!(seen, [(2, 0), (1, 1)]);
    assert_eq!(reports(&server)[1]["token"], "fresh");
}

#[tokio::test]
async fn a_pause_survives_the_conversion_of_its_error() {
    #[derive(Debug)]
    struct Opaque;
    impl From<Error> for Opaque {
        fn from(_: Error) -> Opaque {
            Opaque
        }
    }
    let server = Scripted::start([claim(2, 1, LONG_MS), records(1, &["1"]), renewed()]).await;
    let handle = async |event: Event| Err(Opaque::from(event.retry_after(Duration::from_secs(5))));
    server.client.subscription("mail").until_idle().run(handle).await.expect("a pause is no error");
    assert_eq!(reports(&server)[0]["failed"], json!([{ "stream": "a", "retry_after_ms": 5000 }]));
}

#[tokio::test]
async fn a_handler_that_is_always_ready_does_not_starve_renewals() {
    let server = Scripted::start([claim(2, 1, 3000), records(1, &["1"]), renewed(), renewed()]).await;
    let handle = async |_| {
        while reports(&server).is_empty() {
            tokio::task::coop::consume_budget().await;
        }
        Ok::<_, Error>(())
    };
    server.client.subscription("mail").until_idle().run(handle).await.expect("it is done");
    assert_eq!(reports(&server)[0].get("done"), None);
}

#[tokio::test]
async fn an_event_that_outlives_its_worker_writes_nothing() {
    let server = Scripted::start([claim(2, 1, LONG_MS), records(1, &["1"])]).await;
    let (sender, mut events) = tokio::sync::mpsc::channel(1);
    let mail = server.client.subscription("mail").retry();
    let handle = move |event| {
        sender.try_send(event).expect("room");
        pending::<Result<(), Error>>()
    };
    let worker = tokio::spawn(async move { mail.work(handle).await });
    let event: Event = events.recv().await.expect("an event");
    assert!(!event.is_lost());
    worker.abort();
    event.lost().await;
    let refused = event.writer("out").expect("a writer").append(&1).await.expect_err("no lease");
    assert_eq!(refused.code(), Some("lease_lost"));
}

#[test]
fn handlers_need_not_be_send_and_events_keep_their_auto_traits() {
    fn check<T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe>() {}
    check::<Event>();
    let mail = crate::Client::new("http://127.0.0.1:1").expect("a client").subscription("mail");
    let local = Rc::new(());
    drop(mail.work(|_| {
        drop(local.clone());
        ready(Ok::<_, Box<dyn std::error::Error>>(()))
    }));
}

#[tokio::test]
async fn a_renewal_on_a_silent_connection_gets_a_copy() {
    let answer = response(200, &[], r#"{"leases":[],"next_wake":false}"#);
    let server = Scripted::start([claim(1, 1, LONG_MS), then_silent(""), answer]).await;
    let api = Api::new(&server.client, "mail".into(), "worker".into());
    api.claim(1).await.expect("a lease");
    soon(api.renew(&[])).await.expect("the answer to the copy");
}

#[tokio::test]
async fn evidence_moves_a_wait() {
    let answer = response(200, &[], r#"{"leases":[],"next_wake":false}"#);
    let has_work = response(200, &[], r#"{"has_work":true}"#);
    let server = Scripted::start([then_silent(""), then_silent(""), answer, has_work]).await;
    let api = Api::new(&server.client, "mail".into(), "worker".into());
    let renewal = async {
        while server.requests().is_empty() {
            tokio::task::yield_now().await;
        }
        api.renew(&[]).await.expect("the answer to the copy");
    };
    let (waited, ()) = tokio::join!(soon(api.wait()), renewal);
    assert!(waited.expect("the second wait"));
}

#[tokio::test]
async fn a_busy_worker_leaves_a_silent_wait_and_a_silent_claim() {
    let answer = response(200, &[], r#"{"leases":[],"next_wake":false}"#);
    let job = || claim(2, 1, LONG_MS);
    let server = Scripted::start([job(), then_silent(""), then_silent(""), answer, job()]).await;
    let api = Api::new(&server.client, "mail".into(), "worker".into());
    let mut claimer = Claimer::new(&api, false);
    for _ in 0..2 {
        let (claims, _) = soon(claimer.next(1)).await.expect("a lease");
        assert_eq!(claims.len(), 1);
    }
    assert_eq!(requests(&server), ["POST /claim", "POST /wait", "POST /claim", "POST /renew", "POST /claim"]);
    assert!(claimer.is_claiming(), "the silent claim stays open");
}

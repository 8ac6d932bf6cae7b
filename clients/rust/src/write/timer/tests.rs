//! The requests of timers, their retries, and their refusals.

use std::time::{Duration, SystemTime};

use super::*;
use crate::WriterOptions;
use crate::scripted::{Scripted, error, response, soon};
use crate::transport::time;

fn busy(code: &str) -> String {
    response(503, &[], &format!(r#"{{"error":{{"code":"{code}","message":"wait","retry":"later"}}}}"#))
}

#[test]
fn times_are_rounded_up() {
    for step in 0..3000 {
        let exact = SystemTime::UNIX_EPOCH + Duration::from_millis(1 + step * 1_987_654_321);
        let text = time::format(exact - Duration::from_nanos(999_999)).expect("a time");
        assert_eq!(time::parse(&text), Some(exact), "{text}");
    }
    let body = Timer::after(Duration::from_nanos(1)).data(&()).body().expect("a body");
    assert_eq!(body, r#"{"after_ms":1,"data":null}"#);
    let far = Timer::at(SystemTime::UNIX_EPOCH + Duration::from_secs(1 << 40));
    assert_eq!(far.body().expect_err("too late").code(), Some("invalid_timer"));
}

#[tokio::test]
async fn a_retry_has_the_same_key_and_the_next_call_another() {
    let server = Scripted::start([String::new(), response(200, &[], ""), response(201, &[], "")]).await;
    for _ in 0..2 {
        server.client.stream("a").set_timer("x&y", Timer::after(Duration::ZERO)).await.expect("it is set");
    }
    let requests = server.requests();
    assert!(requests[0].starts_with("PUT /default/__ds/timers/a?id=x%26y&key="), "{requests:?}");
    assert_eq!(requests[0], requests[1]);
    assert_ne!(requests[1], requests[2]);
}

#[tokio::test]
async fn a_writer_stores_nothing_if_it_gets_no_timer() {
    for (answer, code) in [(error(403, "forbidden"), "forbidden"), (response(200, &[], "ok"), "foreign_response")] {
        let server = Scripted::start([answer]).await;
        let options = WriterOptions::default().abandon_after(Duration::from_secs(30));
        let writer = server.client.stream("a").writer_with(options);
        let failure = soon(writer.finish_with(&1)).await.expect_err("no timer");
        assert_eq!(failure.code(), Some(code));
        assert!(!failure.may_be_applied());
        assert_eq!(server.requests().len(), 1);
    }
}

#[tokio::test]
async fn renewals_continue_after_any_failure() {
    let server = Scripted::start([response(201, &[], ""), busy("unavailable"), error(401, "unauthorized")]).await;
    let options = WriterOptions::default().abandon_after(Duration::from_millis(150));
    let _writer = server.client.stream("a").writer_with(options);
    soon(async {
        while server.requests().len() < 6 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    assert_eq!(server.requests()[5], "POST /default/__ds/timers/a?id=alive");
}

//! Request ids and the rate limit of the log.

use std::time::Duration;

use http::Request;
use tokio::time::{Instant, sleep};
use ursula_common::Error;
use ursula_protocol::{Context, Refusal};

use super::{FailureLog, LINES_MAX, RequestInfo};
use crate::http::origin::TrustedProxies;

fn note(failures: &FailureLog, id: Option<&str>, error: Option<Error>) -> Option<String> {
    let request =
        id.into_iter().fold(Request::get("/b/s"), |request, id| request.header("x-request-id", id.as_bytes()));
    let (head, ()) = request.body(()).expect("a request").into_parts();
    let asked = RequestInfo::new(&TrustedProxies::default(), None, &head);
    let refusal = error.map(|error| Refusal::of_append(error, Context { repeatable: true, ..Context::default() }));
    failures.note(&asked, Instant::now(), refusal.as_ref()).map(|id| id.to_str().expect("ASCII").to_owned())
}

#[tokio::test(start_paused = true)]
async fn returns_request_ids_and_creates_them_for_failures() {
    let failures = FailureLog::default();
    assert_eq!(note(&failures, Some("a b"), None).as_deref(), Some("a b"));
    assert_eq!(note(&failures, Some("mine"), Some(Error::Unavailable)).as_deref(), Some("mine"));
    assert_eq!(note(&failures, None, Some(Error::StreamNotFound)), None);
    assert!(note(&failures, None, Some(Error::OutcomeUnknown)).is_some(), "an append with an unknown outcome");
    for strange in ["", &"x".repeat(129), "ü"] {
        assert_eq!(note(&failures, Some(strange), None), None, "{strange}");
        let own = note(&failures, Some(strange), Some(Error::Unavailable)).expect("an id");
        assert!(own.len() == 32 && own.bytes().all(|byte| byte.is_ascii_hexdigit()), "{own}");
    }
    assert_ne!(note(&failures, None, Some(Error::Unavailable)), note(&failures, None, Some(Error::Unavailable)));
}

#[tokio::test(start_paused = true)]
async fn limits_the_rate_of_log_lines() {
    let failures = FailureLog::default();
    let lines = |failures: &FailureLog| (0..100).filter_map(|_| failures.line()).collect::<Vec<_>>();
    assert_eq!(lines(&failures), [0; LINES_MAX as usize]);
    sleep(Duration::from_secs(1)).await;
    let next = lines(&failures);
    assert_eq!(
        (next[0], next.len()),
        (100 - u64::from(LINES_MAX), LINES_MAX as usize),
        "the first line has the number of lines left out"
    );
    assert!(next[1..].iter().all(|left_out| *left_out == 0));
}

//! Results of token functions, as the cases say that all clients share, and functions that hang.

use std::convert::Infallible;
use std::future::{pending, ready};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use base64::Engine;
use futures_util::FutureExt;

use super::{Instant, Tokens, URL_SAFE_NO_PAD, refresh_delay};
use crate::scripted::{Scripted, error, response, vectors};
use crate::{Client, ErrorKind, Position};

#[tokio::test]
async fn only_a_token_is_sent_and_kept() {
    for case in vectors("tokens")["cases"].as_array().expect("cases") {
        let server = Scripted::start([response(204, &[], "")]).await;
        let (first, was_called) = (case["returned"].as_str().expect("text").to_owned(), AtomicBool::new(false));
        let fetch = move || {
            let token = if was_called.swap(true, Ordering::Relaxed) { "second".to_owned() } else { first.clone() };
            ready(Ok::<_, Infallible>(token))
        };
        let client = Client::builder(server.client.url()).token_from(fetch).build().expect("a client");
        client.stream("a").delete().await.expect("an answer");
        assert_eq!(server.tokens(), [case["sent"].as_str().unwrap_or("second")], "{case}");
    }
}

#[tokio::test]
async fn a_function_that_hangs_is_given_up() {
    let server = Scripted::start([]).await;
    let builder = Client::builder(server.client.url()).patience(Duration::ZERO);
    let client = builder.token_from(pending::<Result<String, Infallible>>).build().expect("a client");
    let failed = client.stream("a").append(&1).await.expect_err("no token");
    assert_eq!((failed.code(), failed.may_be_applied()), (Some("token_unavailable"), false));
    assert!(failed.message().contains("did not return within 1 s"), "{failed}");
}

#[test]
fn a_fixed_token_that_cannot_be_sent_is_refused_at_once() {
    for token in ["<html>\n502", "Zo\u{eb}"] {
        let refused = Client::builder("http://127.0.0.1:1").token(token).build().expect_err("no token");
        assert_eq!(refused.kind(), ErrorKind::Invalid);
    }
}

#[tokio::test]
async fn a_reader_that_is_not_polled_blocks_no_other_request() {
    let server = Scripted::start([error(404, "stream_not_found"), response(204, &[], "")]).await;
    let fetch = || async {
        tokio::task::yield_now().await;
        Ok::<_, Infallible>("a".to_owned())
    };
    let builder = Client::builder(&format!("{}/shop", server.client.url())).patience(Duration::ZERO);
    let stream = builder.token_from(fetch).build().expect("a client").stream("a");
    let mut events = stream.follow(Position::Start);
    assert!(events.next().now_or_never().is_none());
    assert!(stream.delete().await.expect("an answer"));
}

#[test]
fn a_jwt_is_refreshed_early_unless_it_looks_expired() {
    let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1000);
    let cases = [
        ("1030", Some(20)),
        ("4600", Some(3540)),
        ("1000.1", Some(1)),
        ("999", None),
        ("-1", None),
        ("1e300", None),
        ("null", None),
    ];
    for (expiry, seconds) in cases {
        let payload = URL_SAFE_NO_PAD.encode(format!(r#"{{"exp":{expiry}}}"#));
        assert_eq!(refresh_delay(&format!("a.{payload}.b"), now), seconds.map(Duration::from_secs), "{expiry}");
    }
    assert_eq!(refresh_delay("opaque", now), None);
}

#[tokio::test]
async fn a_refresh_that_fails_or_hangs_keeps_the_old_token() {
    let cases = [
        (Tokens::renewed(|| ready(Ok::<_, Infallible>("new".to_owned()))), "new"),
        (Tokens::renewed(|| ready(Err("away"))), "old"),
        (Tokens::renewed(pending::<Result<String, Infallible>>), "old"),
    ];
    for (tokens, expected) in cases {
        let Tokens::Renewed(function) = &tokens else { panic!("no function") };
        function.cache().token = Some("old".to_owned());
        function.cache().refresh_at = Some(Instant::now());
        assert_eq!(tokens.get(None, Duration::MAX).await, Ok(Some(expected.to_owned())));
    }
}

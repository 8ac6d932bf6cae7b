//! Retries, as the cases say that all clients share.

use std::convert::Infallible;
use std::future::ready;

use http::{HeaderMap, HeaderName, StatusCode};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::persist::RESPONSE_TIMEOUT;
use super::retry::{Next, backoff};
use super::*;
use crate::scripted::{Scripted, described, error, response, soon, then_silent, vectors};
use crate::{Client, Offset, Position, Settings};

fn failure(failure: &Value) -> AttemptError {
    match failure.as_str() {
        Some("lost") => return AttemptError::Lost(String::new()),
        Some("unreachable") => return AttemptError::Unreachable(String::new()),
        _ => {}
    }
    let mut headers = HeaderMap::new();
    for (name, value) in failure["headers"].as_object().expect("headers") {
        let name: HeaderName = name.parse().expect("a name");
        headers.insert(name, value.as_str().expect("text").parse().expect("a value"));
    }
    let body = failure["body"].as_str().map_or_else(|| failure["body"].to_string(), str::to_owned);
    let status = failure["status"].as_u64().and_then(|status| u16::try_from(status).ok()).expect("a status");
    let status = StatusCode::from_u16(status).expect("a status");
    AttemptError::Refused(Box::new(Refusal::parse(status, headers, body.as_bytes())))
}

fn transport() -> Transport {
    let tls = tls::TlsFiles::default().config(false).expect("no certificates");
    let options = Options { tls, tokens: Tokens::None, patience: Duration::MAX, first_patience: None };
    Transport::new(Address { url: "http://127.0.0.1:1".to_owned(), bucket: None }, options)
}

#[test]
fn retries_only_if_that_is_safe() {
    let transport = transport();
    let vectors = vectors("retries");
    let cases = vectors["cases"].as_array().expect("cases");
    assert!(!cases.is_empty());
    for case in cases {
        let name = &case["name"];
        let repeat = if case["repeatable"] == true { Repeat::Idempotent } else { Repeat::Never };
        let error = failure(&case["failure"]);
        let next = error.next(repeat, case["renewable"] == true);
        match case["then"].as_str().expect("text") {
            "retry" => {
                let wait = Duration::from_millis(case["wait_ms"].as_u64().unwrap_or(0));
                assert_eq!(next, Next::Retry(wait), "{name}");
            }
            "renew" => assert_eq!(next, Next::Renew, "{name}"),
            "fail" => {
                assert_eq!(next, Next::Fail, "{name}");
                let uncertain = error.may_be_applied();
                let error = transport.error(error, uncertain);
                assert_eq!(error.may_be_applied(), case["applied"] == "may", "{name}");
            }
            then => panic!("{then}"),
        }
    }
}

#[test]
fn a_proxy_without_a_gateway_is_no_wrong_url() {
    for status in [StatusCode::BAD_GATEWAY, StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT] {
        let error = Error::foreign(status);
        assert!(error.message().ends_with("a proxy has reached none"), "{error}");
    }
    assert!(Error::foreign(StatusCode::NOT_FOUND).message().ends_with("check the URL"));
}

#[test]
fn the_backoff_grows_up_to_a_limit() {
    for case in vectors("retries")["backoff"].as_array().expect("cases") {
        let number = |name: &str| case[name].as_u64().expect("a number");
        let retries = u32::try_from(number("retries")).expect("it is small");
        let limits = Duration::from_millis(number("min_ms"))..=Duration::from_millis(number("max_ms"));
        for random in [0.0, 0.3, 0.999] {
            assert!(limits.contains(&backoff(retries, random)), "{case}");
        }
    }
}

#[test]
fn a_server_that_never_responded_may_be_a_wrong_address() {
    let transport = transport();
    assert_eq!(transport.patience(true), FIRST_PATIENCE);
    assert_eq!(transport.patience(false), Duration::MAX);
    assert_eq!(transport.following().patience(true), Duration::MAX);

    transport.shared.has_responded.store(true, Ordering::Relaxed);
    assert_eq!(transport.patience(true), Duration::MAX);
}

#[tokio::test]
async fn a_refusal_after_a_lost_response_may_hide_a_stored_append() {
    let cases = [(409, "stream_closed", true), (403, "forbidden", true), (412, "offset_mismatch", false)];
    for (status, code, may_be_applied) in cases {
        let server = Scripted::start([String::new(), error(status, code)]).await;
        let refused = server.client.stream("a").append(&1).await.expect_err("a refusal");
        assert_eq!((refused.code(), refused.may_be_applied()), (Some(code), may_be_applied));
    }
}

#[tokio::test]
async fn a_refusal_may_hide_the_stored_copy_of_a_proxy() {
    for case in vectors("retries")["appends"].as_array().expect("cases") {
        let errors: Vec<(u16, String, String)> = serde_json::from_value(case["errors"].clone()).expect("errors");
        let responses = errors.iter().map(|(status, code, retry)| {
            let body = json!({"error": {"code": code, "message": "m", "retry": retry}});
            response(*status, &[], &body.to_string())
        });
        let server = Scripted::start(responses).await;
        let builder = Client::builder(server.client.url()).patience(Duration::ZERO);
        let client = builder.token_from(|| ready(Ok::<_, Infallible>("token".to_owned()))).build().expect("a client");
        let refused = client.stream("a").append(&1).await.expect_err("a refusal");
        assert_eq!(refused.code(), errors.last().map(|(_, code, _)| code.as_str()), "{case}");
        assert_eq!(refused.may_be_applied(), case["applied"] == "may", "{case}");
        assert!(!refused.had_unknown_outcome(), "{case}");
    }
}

#[tokio::test]
async fn a_repeated_conditional_append_returns_no_offset_of_a_new_stream() {
    let headers = ["content-type: application/x-ndjson", "stream-next-offset: 2_2", "stream-up-to-date: true"];
    let page = response(200, &headers, "{\"offset\":\"2_0\",\"next\":\"2_2\",\"data\":1}\n");
    for (tail, expected) in [("2_4", Offset::from("2_2")), ("3_4", Offset::start())] {
        let repeated = response(204, &[&format!("stream-next-offset: {tail}")], "");
        let server = Scripted::start([repeated, page.clone()]).await;
        let end = server.client.stream("a").append_if_match(&1, Position::Start).await.expect("it is stored");
        assert_eq!(end, expected);
    }
}

#[tokio::test]
async fn an_error_response_that_breaks_off_is_requested_again() {
    let whole = error(404, "stream_not_found");
    let server = Scripted::start([whole[..whole.len() - 10].to_owned(), whole]).await;
    assert!(!server.client.stream("a").delete().await.expect("it is missing"));
}

async fn perform(client: &Client, name: &str, operation: &str) -> Result<(), Error> {
    let stream = client.stream(name);
    match operation {
        "append" => stream.append(&1).await.map(drop),
        "create" => stream.create(&Settings::default()).await.map(drop),
        "info" => stream.info().await.map(drop),
        "read" => stream.read(Position::Start).next().await.transpose().map(drop),
        "follow" => stream.follow(Position::Start).next().await.transpose().map(drop),
        "follow_now" => stream.follow(Position::Now).next().await.transpose().map(drop),
        "trim" => stream.trim(&Offset::start()).await.map(drop),
        "delete" => stream.delete().await.map(drop),
        "snapshot" => stream.snapshot().await.map(drop),
        "list" => client.list("").await.map(drop),
        operation => panic!("{operation}"),
    }
}

#[tokio::test]
async fn foreign_and_malformed_responses_are_errors() {
    for case in vectors("responses")["cases"].as_array().expect("cases") {
        let name = if case["code"] == "stream_not_found" { "run/8/state" } else { "a" };
        for operation in case["operations"].as_array().expect("a list") {
            // Further requests get another error.
            let server = Scripted::start(vec![described(&case["response"]); 4]).await;
            let failed = perform(&server.client, name, operation.as_str().expect("text")).await;
            assert_eq!(failed.expect_err("an error").code(), case["code"].as_str(), "{operation} of {}", case["name"]);
        }
    }
}

#[tokio::test]
async fn a_server_that_accepts_everything_is_no_gateway() {
    for operation in ["delete", "trim", "follow_now"] {
        let server = Scripted::start([response(200, &["content-type: application/json"], "{}")]).await;
        let failed = perform(&server.client, "a", operation).await.expect_err("an error");
        assert_eq!(failed.kind(), ErrorKind::Foreign, "{operation}");
    }
}

#[tokio::test]
async fn an_error_is_debugged_without_headers() {
    let body = r#"{"error":{"code":"forbidden","message":"no","retry":"no"}}"#;
    let server = Scripted::start([response(403, &["x-header: 1"], body)]).await;
    let refused = server.client.stream("a").close().await.expect_err("a refusal");
    assert_eq!(format!("{refused:?}"), "Refused: no (forbidden)");
}

#[test]
fn quick_retries_precede_the_backoff_after_a_broken_connection() {
    let refused = |status| AttemptError::Refused(Box::new(Refusal::parse(status, HeaderMap::new(), b"")));
    let cases = [
        (AttemptError::Lost(String::new()), 3),
        (refused(StatusCode::BAD_GATEWAY), 12),
        (refused(StatusCode::TOO_MANY_REQUESTS), 0),
    ];
    for (error, quick) in cases {
        let mut retries = Retries::default();
        for expected in (0..quick).map(|_| 50).chain([75, 150]) {
            assert_eq!(retries.pause(error.quick_retries(), 0.5).as_millis(), expected, "{error:?}");
        }
        assert_eq!(quick_retries(&transport().error(error, false)), quick);
    }
}

#[tokio::test]
async fn a_refusal_of_a_copy_may_hide_a_stored_append() {
    let stored = response(200, &["stream-next-offset: 1"], "");
    let server = Scripted::start([stored, then_silent(""), error(409, "stream_closed")]).await;
    let stream = server.client.stream("a");
    stream.append(&1).await.expect("it is stored");
    assert!(soon(stream.append(&2)).await.expect_err("a refusal").may_be_applied());
    assert_eq!(server.bodies(), ["[1]", "[2]", "[2]"]);
}

#[tokio::test]
async fn an_append_creates_its_stream_despite_a_silent_connection() {
    let stored = response(201, &["stream-next-offset: 1"], "");
    let server = Scripted::start([error(404, "stream_not_found"), then_silent(""), stored.clone(), stored]).await;
    soon(server.client.stream("a").append(&1)).await.expect("it is stored");
    assert_eq!(server.requests(), ["POST a", "PUT a", "PUT a", "POST a"]);
}

#[tokio::test]
async fn no_request_uses_a_connection_again_after_502_or_503() {
    for status in [502, 503] {
        let kept_alive = then_silent(&format!("HTTP/1.1 {status} Status\r\ncontent-length: 0\r\n\r\n"));
        let server = Scripted::start([kept_alive, response(204, &[], ""), response(204, &[], "")]).await;
        for _ in 0..2 {
            soon(server.client.stream("a").delete()).await.expect("it is deleted");
        }
    }
}

#[tokio::test]
async fn a_read_gets_more_time_after_a_timeout() {
    let server = Scripted::start([then_silent(""), then_silent("")]).await;
    let client = crate::Client::builder(server.client.url()).patience(RESPONSE_TIMEOUT).build().expect("a client");
    let request = Request::new(Method::GET, "/v1/stream/a".to_owned(), Repeat::Read);
    let pass_time = async {
        for attempt in 1..=2 {
            while server.requests().len() < attempt as usize {
                sleep(Duration::from_millis(5)).await;
            }
            tokio::time::pause();
            sleep(RESPONSE_TIMEOUT * attempt).await;
            tokio::time::resume();
        }
        std::future::pending().await
    };
    let sent = tokio::select! {
        sent = client.send(&request) => sent,
        never = pass_time => never,
    };
    assert!(sent.expect_err("a timeout").message().contains("no response within 120 s"));
}

//! Messages that a writer refuses before it sends anything, and what it reports.

use http::{HeaderMap, HeaderValue, StatusCode};

use super::liveness::Refusals;
use super::*;
use crate::scripted::{Scripted, response};
use crate::transport::error::Refusal;
use crate::write::message::{LEVELS_MAX, levels};
use crate::{APPEND_BYTES_MAX, Client};

fn writer(options: WriterOptions) -> Writer {
    Client::new("http://127.0.0.1:1").expect("a client").stream("a").writer_with(options)
}

#[tokio::test]
async fn a_message_that_cannot_be_stored_is_refused_alone() {
    let writer = writer(WriterOptions::default());
    let too_large = writer.append(&"x".repeat(APPEND_BYTES_MAX)).await.expect_err("too large");
    assert!(too_large.to_string().contains("at most 16 MiB"), "{too_large}");
    let mut deep = serde_json::Value::Null;
    for _ in 0..LEVELS_MAX {
        deep = serde_json::json!([deep]);
    }
    assert_eq!(levels(deep.to_string().as_bytes()), LEVELS_MAX);
    let too_deep = writer.append(&serde_json::json!([deep])).await.expect_err("too deep");
    assert!(too_deep.to_string().contains("126 levels"), "{too_deep}");
    assert!(writer.append_bytes("").await.is_err(), "an empty message");
    assert_eq!(writer.flush().await.expect("nothing was appended"), Progress::default());
}

#[tokio::test]
async fn only_json_streams_have_messages() {
    let writer = writer(WriterOptions::default().content_type("text/plain"));
    assert!(writer.append(&1).await.expect_err("text").to_string().contains("append_bytes"));
}

#[test]
fn brackets_in_strings_are_no_levels() {
    assert_eq!(levels(br#"{"a[[\"[":["\\",{}]}"#), 3);
    assert_eq!(levels(b"12"), 0);
}

#[tokio::test]
async fn a_name_that_cannot_be_sent_is_named() {
    for name in ["Zo\u{eb}", "", "a\nb", &"x".repeat(257)] {
        let refused = writer(WriterOptions::default().name(name)).append(&1).await.expect_err("no name");
        assert!(refused.message().contains("cannot be the name of a writer"), "{refused}");
    }
}

#[test]
fn a_writer_without_a_runtime_is_an_error() {
    let writer = writer(WriterOptions::default());
    let appended = futures_util::FutureExt::now_or_never(writer.append(&1)).expect("an answer");
    assert!(appended.expect_err("no runtime").message().contains("needs a runtime"));
}

#[test]
fn refused_renewals_cause_one_warning_and_an_outage_none() {
    let mut refusals = Refusals::default();
    let statuses = [[StatusCode::SERVICE_UNAVAILABLE; 4], [StatusCode::UNAUTHORIZED; 4]].concat();
    let note = |status: StatusCode| refusals.note("a", &Error::foreign(status)).is_some();
    let warned: Vec<bool> = statuses.into_iter().map(note).collect();
    assert_eq!(warned, [false, false, false, false, false, false, true, false]);
}

#[test]
fn a_fenced_writer_is_not_advised_to_raise_its_epoch() {
    let mut headers = HeaderMap::new();
    headers.insert("producer-epoch", HeaderValue::from(2));
    let body = br#"{"error":{"code":"producer_epoch_stale","message":"raise Producer-Epoch","retry":"no"}}"#;
    let refusal = Error::refused(Refusal::parse(StatusCode::FORBIDDEN, headers, body));
    let fenced = tail_if_stored(refusal, 1, 0).expect_err("it is fenced");
    assert_eq!(fenced.message(), "another writer has taken over, so this one must stop (producer_epoch_stale)");
    assert!(fenced.may_be_applied());
}

#[tokio::test]
async fn a_mismatch_of_types_names_the_option() {
    let message = "the stream has the type text/plain: send this Content-Type";
    let body = format!(r#"{{"error":{{"code":"content_type_mismatch","message":"{message}","retry":"no"}}}}"#);
    let server = Scripted::start([response(409, &[], &body)]).await;

    let error = server.client.stream("a").append(&1).await.expect_err("another type");
    assert_eq!(error.message(), "the stream has the type text/plain (content_type_mismatch)");
    assert!(error.to_string().contains("`WriterOptions::content_type`"), "{error}");
}

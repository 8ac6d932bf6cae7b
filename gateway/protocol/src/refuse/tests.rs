//! Errors as responses.

use std::vec;

use ursula_common::{ContentType, Offset};

use super::*;
use crate::headers::CROSS_ORIGIN_RESOURCE_POLICY;

const AT: &str = "0000000000000000_0000000000000042";

/// The status, the error code, and the headers that other errors do not have, ordered by name.
fn summary(response: &Response<Bytes>) -> (u16, String, Vec<(String, String)>) {
    let body: serde_json::Value = serde_json::from_slice(response.body()).expect("JSON");
    let common = response::new(status::OK, ());
    let own = response.headers().iter().filter(|(name, _)| !common.headers().contains_key(*name));
    let mut own: Vec<_> = own.map(|(n, v)| (n.to_string(), v.to_str().expect("ASCII").to_owned())).collect();
    own.retain(|(name, _)| name != "content-type" && name != "cache-control");
    own.sort();
    (response.status().as_u16(), body["error"]["code"].as_str().expect("a code").to_owned(), own)
}

#[test]
fn errors_have_one_json_format() {
    let response = error(&Error::StreamNotFound, Context::default());
    let body = r#"{"error":{"code":"stream_not_found","message":"the stream does not exist: create it with PUT","retry":"no"}}"#;
    assert_eq!(response.body(), body);
    let headers = response.headers();
    assert_eq!(headers[CONTENT_TYPE], "application/json");
    assert_eq!(headers[CACHE_CONTROL], "no-store");
    assert_eq!(headers["x-content-type-options"], "nosniff");
    assert_eq!(headers[CROSS_ORIGIN_RESOURCE_POLICY], "cross-origin");
    assert_eq!(headers["access-control-allow-origin"], "*");
}

#[test]
fn escapes_text_of_clients() {
    let expected = ContentType::parse("text/plain; x=\"\\\"");
    let body = error(&Error::ContentTypeMismatch { expected }, Context::default()).into_body();
    let body: serde_json::Value = serde_json::from_slice(&body).expect("JSON");
    assert!(body["error"]["message"].as_str().expect("a text").contains("x=\"\\\""));
}

#[test]
fn errors_have_headers_with_their_details() {
    let tail = Offset(42);
    type Row = (Error, u16, &'static str, &'static [(&'static str, &'static str)]);
    let table: [Row; 18] = [
        (
            Error::StreamClosed { tail: tail.into(), producer: None },
            409,
            "stream_closed",
            &[("stream-closed", "true"), ("stream-next-offset", AT)],
        ),
        // Clients interpret a conflict with `Stream-Closed` as the response to an append.
        (Error::StreamExists { tail: tail.into(), closed: true }, 409, "stream_exists", &[("stream-next-offset", AT)]),
        (Error::StreamSeqConflict { tail: tail.into() }, 409, "stream_seq_conflict", &[("stream-next-offset", AT)]),
        (Error::OffsetMismatch { tail: tail.into() }, 409, "offset_mismatch", &[("stream-next-offset", AT)]),
        (
            Error::OffsetGone { earliest: tail.into(), snapshot: None },
            410,
            "offset_gone",
            &[("stream-earliest-offset", AT)],
        ),
        (
            Error::OffsetGone { earliest: Offset(7).into(), snapshot: Some(tail.into()) },
            410,
            "offset_gone",
            &[("stream-earliest-offset", "0000000000000000_0000000000000007"), ("stream-snapshot-offset", AT)],
        ),
        (Error::StaleEpoch { current: 7 }, 403, "producer_epoch_stale", &[("producer-epoch", "7")]),
        (
            Error::ProducerGap { expected: 3, received: 5 },
            409,
            "producer_gap",
            &[("producer-expected-seq", "3"), ("producer-received-seq", "5")],
        ),
        (Error::SnapshotStale { newest: tail.into() }, 409, "snapshot_stale", &[("stream-snapshot-offset", AT)]),
        (Error::SnapshotMismatch { current: None }, 412, "snapshot_mismatch", &[]),
        (
            Error::SnapshotMismatch { current: Some([7; 32]) },
            412,
            "snapshot_mismatch",
            &[("etag", "\"0707070707070707070707070707070707070707070707070707070707070707\"")],
        ),
        (Error::MemoryFull, 503, "memory_full", &[("retry-after", "1")]),
        (Error::DiskFull, 503, "disk_full", &[("retry-after", "1")]),
        (Error::TooManyProducers, 429, "too_many_producers", &[("retry-after", "1")]),
        (Error::ByteQuotaExceeded, 429, "quota_exceeded", &[("retry-after", "60")]),
        (Error::OutcomeUnknown, 504, "outcome_unknown", &[]),
        (Error::StreamGone, 410, "stream_gone", &[]),
        (Error::Malformed, 502, "malformed_message", &[]),
    ];
    for (failure, status, code, headers) in table {
        let headers = headers.iter().map(|(n, v)| ((*n).to_owned(), (*v).to_owned())).collect();
        assert_eq!(summary(&error(&failure, Context::default())), (status, code.to_owned(), headers));
    }
}

#[test]
fn an_unsupported_method_lists_the_supported_ones() {
    let refused = rejection(&ProtocolError::Method { allow: "GET, PUT" });
    let allow = vec![("allow".to_owned(), "GET, PUT".to_owned())];
    assert_eq!(summary(&refused), (405, "method_not_allowed".to_owned(), allow));
}

/// An `EventSource` sees no headers.
#[test]
fn the_body_says_where_to_continue() {
    let detail = |error: Error| -> serde_json::Value {
        let refused = crate::error(&error, Context::default());
        serde_json::from_slice::<serde_json::Value>(refused.body()).expect("JSON")["error"].clone()
    };
    let gone = detail(Error::OffsetGone { earliest: Offset(7).into(), snapshot: Some(Offset(42).into()) });
    assert_eq!(
        (&gone["earliest_offset"], &gone["snapshot_offset"]),
        (&"0000000000000000_0000000000000007".into(), &AT.into())
    );
    assert!(gone["message"].as_str().is_some_and(|text| text.ends_with(&format!("the snapshot at {AT}"))), "{gone}");
    let gone = detail(Error::OffsetGone { earliest: Offset(7).into(), snapshot: None });
    assert_eq!(gone.get("snapshot_offset"), None);
    assert_eq!(detail(Error::StreamGone).as_object().map(|fields| fields.len()), Some(3), "code, message and retry");
}

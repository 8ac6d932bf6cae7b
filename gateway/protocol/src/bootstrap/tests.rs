//! The JSON form has the same content as the multipart form, wherever its bytes are divided.

use std::vec;

use serde_json::{Value, json};
use ursula_common::verb::{Lifetime, ReadFrom, Retention};
use ursula_common::{GroupId, Lineage, Offset, StreamId, StreamKey};

use super::*;
use crate::{Format, Request};

fn info(content_type: &str) -> SnapshotInfo {
    let content_type = ContentType::parse(content_type);
    SnapshotInfo { at: Offset(4), upload: 1, content_type, bytes: 5, digest: [7; 32] }
}

/// The body with a snapshot and a stream, whose content arrives in pieces of this size.
fn body(snapshot: Option<(&str, bool, &[u8])>, stream: (&str, &[u8]), piece: usize) -> Value {
    let mut writer = Bootstrap::new(BootstrapForm::Json, 0);
    let mut body = Vec::new();
    if let Some((content_type, is_json, content)) = snapshot {
        body.extend(writer.snapshot(&info(content_type), &Lineage::default(), is_json));
        body.extend(written(&mut writer, content, piece));
    }
    body.extend(writer.stream(&head_of_stream(stream.0)));
    body.extend(written(&mut writer, stream.1, piece));
    body.extend(writer.end());
    serde_json::from_slice(&body).unwrap_or_else(|error| panic!("{error}: {}", String::from_utf8_lossy(&body)))
}

/// The end of a closed stream.
fn head_of_stream(content_type: &str) -> PageHead {
    PageHead {
        group: GroupId(1),
        stream: StreamId(2),
        content_type: ContentType::parse(content_type),
        format: Format::Content,
        has_raw_bytes: false,
        from: ReadFrom::Start,
        start: Offset(4),
        next: Offset(42),
        up_to_date: true,
        closed: true,
        earliest: Offset(0),
        lifetime: Lifetime::Forever,
        retention: Retention::default(),
        is_continued: false,
        cursor: None,
        lineage: Lineage::default(),
    }
}

fn written(writer: &mut Bootstrap, content: &[u8], piece: usize) -> Vec<u8> {
    let mut sent = Vec::new();
    for piece in content.chunks(piece) {
        let mut piece = Bytes::copy_from_slice(piece);
        while !piece.is_empty() {
            sent.extend(writer.content(&mut piece));
        }
    }
    sent
}

#[test]
fn each_type_has_its_form() {
    const AT: &str = "0000000000000000_0000000000000004";
    let latin = "text/plain; charset=iso-8859-1";
    let table: [(&str, bool, &[u8], Value); 6] = [
        ("application/json", true, b"{\"sum\": 3}", json!({ "data": { "sum": 3 } })),
        ("application/json", true, b"\"\xff\"", json!({ "data": "\u{fffd}" })),
        ("application/json", false, b"{oops", json!({ "base64": "e29vcHM=" })),
        ("text/plain", false, "\"ä\"\n\u{1f600}\\".as_bytes(), json!({ "data": "\"ä\"\n\u{1f600}\\" })),
        (latin, false, b"\xe4", json!({ "data": "ä" })),
        ("image/png", false, b"\x89PNG\r\n", json!({ "base64": "iVBORw0K" })),
    ];
    for (content_type, is_json, content, expected) in table {
        for piece in 1..=content.len() {
            let whole = body(Some((content_type, is_json, content)), ("application/json", b"[1,2]"), piece);
            let mut snapshot = expected.clone();
            snapshot["offset"] = AT.into();
            snapshot["content_type"] = content_type.into();
            let next = "0000000000000000_0000000000000042";
            let stream = json!({ "content_type": "application/json", "next": next, "closed": true, "data": [1, 2] });
            assert_eq!(whole, json!({ "snapshot": snapshot, "stream": stream }), "{content_type}, {piece}");
        }
        if !content_type.ends_with("json") {
            let whole = body(None, (content_type, content), 2);
            assert_eq!((&whole["snapshot"], &whole["stream"]["data"]), (&Value::Null, &expected["data"]));
            assert_eq!(whole["stream"]["base64"], expected["base64"]);
        }
    }
}

#[test]
fn converts_a_part_of_a_long_piece_at_a_time() {
    let long = vec![b'x'; 3 * CHUNK_BYTES + 1];
    let mut writer = Bootstrap::new(BootstrapForm::Json, 0);
    writer.snapshot(&info("image/png"), &Lineage::default(), false);
    let mut rest = Bytes::from(long.clone());
    assert_eq!(writer.content(&mut rest).len(), CHUNK_BYTES / 3 * 4);
    assert_eq!(rest.len(), long.len() - CHUNK_BYTES);
    let whole = body(Some(("image/png", false, &long)), ("text/plain", &long), long.len());
    assert_eq!(whole["snapshot"]["base64"], STANDARD.encode(&long));
    assert_eq!(whole["stream"]["data"].as_str().map(str::len), Some(long.len()));
}

#[test]
fn the_response_of_each_form() {
    let content_type = |form| Bootstrap::new(form, 7).response().headers()[CONTENT_TYPE].clone();
    assert_eq!(content_type(BootstrapForm::Json), "application/json");
    assert!(content_type(BootstrapForm::Multipart).as_bytes().starts_with(b"multipart/mixed; boundary="));
    let needs_check = |form, content_type| Bootstrap::new(form, 7).needs_check(&info(content_type));
    assert!(needs_check(BootstrapForm::Json, "application/json"));
    assert!(!needs_check(BootstrapForm::Json, "text/plain"));
    assert!(!needs_check(BootstrapForm::Multipart, "application/json"));
}

#[test]
fn parses_the_requested_form() {
    let ask = |query: &str| {
        let uri = format!("/logs/a/bootstrap{query}").parse().expect("a path");
        crate::parse(&http::Method::GET, &uri, &http::HeaderMap::new())
    };
    let key = StreamKey::parse("logs", "a").expect("a name");
    assert_eq!(ask("?x=y"), Ok(Request::Bootstrap(key.clone(), BootstrapForm::Multipart)));
    assert_eq!(ask("?format=json"), Ok(Request::Bootstrap(key, BootstrapForm::Json)));
    for (query, wrong) in [("?format=xml", "format"), ("?before=x", "before"), ("?at=1", "at")] {
        assert!(matches!(ask(query), Err(ProtocolError::InvalidQuery { name, .. }) if name == wrong), "{query}");
    }
}

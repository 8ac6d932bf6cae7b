//! Lines and heads of requests that append to many streams.

use bytes::Bytes;
use http::{Method, Uri};
use ursula_common::verb::Op;

use super::*;
use crate::Request;

fn head(target: &str, headers: &[(&'static str, &'static str)]) -> Result<MultiAppendParts, ProtocolError> {
    let headers = headers.iter().map(|(name, value)| (name.parse().expect("a name"), HeaderValue::from_static(value)));
    match crate::parse(&Method::POST, &target.parse::<Uri>().expect("a target"), &headers.collect())? {
        Request::MultiAppend(parts) => Ok(parts),
        other => panic!("{other:?}"),
    }
}

fn lines(body: impl AsRef<[u8]>) -> Result<Vec<NumberedLine>, ProtocolError> {
    head("/shop/__ds/append", &[]).expect("a head").lines(body.as_ref())
}

fn line(text: &str) -> Result<Line, ProtocolError> {
    lines(text).expect("a body").remove(0).1
}

fn op(line: Line) -> Op {
    line.append.into_op(line.data).op
}

#[test]
fn a_line_is_the_op_of_the_plain_append_with_its_headers() {
    let offset = "0000000000000000_0000000000000004";
    let text = format!(
        r#"{{"stream":"a b/ü","data":[1, {{"b": 2}}],"producer":{{"id":"p","epoch":3,"seq":17}},"close":true,"if_match":"{offset}","stream_seq":"s"}}"#
    );
    let headers = [
        ("content-type", "application/json"),
        ("producer-id", "p"),
        ("producer-epoch", "3"),
        ("producer-seq", "17"),
        ("stream-closed", "true"),
        ("if-match", &format!("\"{offset}\"")),
        ("stream-seq", "s"),
    ];
    let headers = headers.iter().map(|(name, value)| (name.parse().expect("a name"), value.parse().expect("a value")));
    let plain = crate::parse(&Method::POST, &Uri::from_static("/shop/a%20b/%C3%BC"), &headers.collect());
    let Ok(Request::Append(plain)) = plain else { panic!("{plain:?}") };
    let stored = plain.store(Bytes::from_static(br#"[1, {"b": 2}]"#)).expect("JSON");
    assert_eq!(op(line(&text).expect("a line")), plain.into_op(stored).op);
}

#[test]
fn null_is_a_message_and_a_close_needs_none() {
    assert_eq!(op(line(r#"{"stream":"a","data":null}"#).expect("a line")).body_bytes(), "null,".len());
    assert_eq!(op(line(r#"{"stream":"a","close":true}"#).expect("a line")).body_bytes(), 0);
}

#[test]
fn an_invalid_line_names_its_cause() {
    for (text, code, cause) in [
        ("{", "invalid_json", "EOF"),
        (r#"["a",1]"#, "invalid_line", "an object"),
        ("7", "invalid_line", "an object"),
        (r#"{"data":1}"#, "invalid_line", "stream"),
        (r#"{"stream":"a"}"#, "invalid_line", "base64, or close"),
        (r#"{"stream":"a","data":1,"base64":"AA=="}"#, "invalid_line", "both"),
        (r#"{"stream":"a","base64":"A"}"#, "invalid_line", "base64"),
        (r#"{"stream":"a","base64":""}"#, "empty_body", ""),
        (r#"{"stream":"a","content_type":"text/plain","data":1}"#, "invalid_line", "a string"),
        (r#"{"stream":"a","content_type":"text/plain","data":"\ud83d"}"#, "invalid_line", "whole characters"),
        (r#"{"stream":"a","content_type":"text/plain; charset=latin1","data":"ü"}"#, "invalid_line", "base64"),
        (r#"{"stream":"a","content_type":"text","data":"x"}"#, "missing_content_type", ""),
        (r#"{"stream":"a","content_type":"application/json","base64":"ew=="}"#, "invalid_json", "EOF"),
        (r#"{"stream":"a","data":1,"closed":true}"#, "invalid_line", "closed"),
        (r#"{"stream":"a","data":1,"data":2}"#, "invalid_line", "duplicate"),
        (r#"{"stream":"a","data":1,"producer":{"id":"p"}}"#, "invalid_line", "epoch"),
        (r#"{"stream":"a","data":1,"producer":{"id":"","epoch":0,"seq":0}}"#, "invalid_header", "producer-id"),
        (r#"{"stream":"a","data":1,"if_match":"now"}"#, "invalid_header", "an offset"),
        (r#"{"stream":"a","data":1,"create":{"tll":1}}"#, "invalid_line", "tll"),
        (r#"{"stream":"a","data":1,"create":{"ttl":-1}}"#, "invalid_header", "stream-ttl"),
        (r#"{"stream":"a","data":1,"create":{"fold":"a\nb"}}"#, "invalid_header", "stream-fold"),
        (r#"{"stream":"a/../b","data":1}"#, "invalid_name", ""),
        (r#"{"stream":"__ds/append","data":1}"#, "invalid_name", ""),
        (r#"{"stream":"a/snapshot","data":1}"#, "invalid_name", ""),
    ] {
        let error = line(text).expect_err(text);
        assert!(
            error.code() == code && error.to_string().to_lowercase().contains(&cause.to_lowercase()),
            "{text}: {error:?}"
        );
    }
    assert_eq!(line(r#"{"stream":"a","data":[]}"#).err(), Some(ProtocolError::EmptyArray));
}

#[test]
fn a_line_has_text_or_bytes_of_any_type() {
    for (members, content_type, body) in [
        (r#""base64":"/wA=""#, "application/octet-stream", &b"\xff\0"[..]),
        (r#""content_type":"audio/ogg","base64":"/wA=""#, "audio/ogg", b"\xff\0"),
        (r#""content_type":"text/plain","data":"ü\n""#, "text/plain", "ü\n".as_bytes()),
        (r#""content_type":"application/json","base64":"WzEsIDJd""#, "application/json", b"1,2,"),
    ] {
        let Op::Append(append) = op(line(&format!(r#"{{"stream":"a",{members}}}"#)).expect(members)) else { panic!() };
        assert_eq!((append.content_type, &append.body[..]), (Some(ContentType::parse(content_type)), body));
    }
}

#[test]
fn the_lines_of_a_stream_are_a_sequence_that_ends_at_an_invalid_one() {
    let body = [
        r#"{"stream":"b","data":1}"#,
        r#"{"stream":"a","data":1}"#,
        r#"{"stream":"\u0061","data":2}"#,
        r#"{"stream":"a","date":3}"#,
        r#"{"stream":"a","data":4}"#,
        r#"{"stream":"b","data":2"#,
        r#"{"stream":"b","data":3}"#,
        r#"{"stream":"c","data":1}"#,
    ];
    let sequences = |query: &str| -> Vec<_> {
        let head = head(&format!("/shop/__ds/append{query}"), &[]).expect("a head");
        let lines = head.lines(body.join("\n").as_bytes()).expect("a body");
        lines.into_iter().map(|(_, line)| line.map(|line| line.sequence).map_err(|error| error.code())).collect()
    };
    let (invalid, broken, later) = (Err("invalid_line"), Err("invalid_json"), Err("earlier_line_failed"));

    assert_eq!(sequences(""), [Ok(None), Ok(Some(1)), Ok(Some(1)), invalid, later, broken, later, Ok(None)]);
    assert_eq!(
        sequences("?order=lines"),
        [Ok(Some(0)), Ok(Some(0)), Ok(Some(0)), invalid, later, broken, later, later]
    );
}

#[test]
fn only_a_line_that_a_new_stream_accepts_creates_it() {
    let creates = |more: &str| line(&format!(r#"{{"stream":"a","data":1,"create":{{}},{more}}}"#)).expect(more).create;
    assert!(creates(r#""producer":{"id":"p","epoch":4,"seq":0}"#).is_some());
    assert!(creates(r#""producer":{"id":"p","epoch":4,"seq":1}"#).is_none());
    assert!(creates(r#""if_match":"0000000000000000_0000000000000000""#).is_some());
    assert!(creates(r#""if_match":"0000000000000000_0000000000000002""#).is_none());
}

#[test]
fn encodings_and_line_ends_do_not_matter() {
    let clean = "{\"stream\":\"ü\",\"data\":\"\u{2028}\"}\n\n{\"stream\":\"b\",\"data\":2}\n";
    let ops = |body: &[u8]| -> Vec<_> {
        lines(body).expect("a body").into_iter().map(|(number, line)| (number, op(line.expect("a line")))).collect()
    };
    let expected = ops(clean.as_bytes());
    assert_eq!(expected.iter().map(|(number, _)| *number).collect::<Vec<_>>(), [1, 3]);
    let marked = format!("\u{feff}{clean}");
    let wide = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
    let texts = [clean.replace('\n', "\r\n"), clean.replace('\n', "\r"), clean.trim_end().to_owned(), marked.clone()];
    for body in texts.map(String::into_bytes).into_iter().chain([wide(u16::to_le_bytes), wide(u16::to_be_bytes)]) {
        assert_eq!(ops(&body), expected, "{body:?}");
    }
}

#[test]
fn limits_refuse_a_line_or_the_request() {
    let many = |count: usize| (0..count).map(|n| format!("{{\"stream\":\"{n}\",\"data\":1}}\n")).collect::<String>();
    assert_eq!(lines(many(LINES_MAX)).map(|lines| lines.len()), Ok(LINES_MAX));
    assert_eq!(lines(many(LINES_MAX + 1)).err(), Some(ProtocolError::TooManyLines));
    assert_eq!(lines(" \n\n").err(), Some(ProtocolError::NoLines));
    let of_length = |bytes: usize| line(&format!(r#"{{"stream":"a","data":"{}"}}"#, "x".repeat(bytes - 24)));
    assert!(of_length(LINE_BYTES_MAX).is_ok());
    assert_eq!(of_length(LINE_BYTES_MAX + 1).err(), Some(ProtocolError::LineTooLarge));
}

#[test]
fn the_head_has_a_time_limit_and_nothing_that_belongs_to_a_line() {
    assert_eq!(
        head("/v1/stream/__ds/append?wait=20", &[]).map(|parts| parts.wait),
        Ok(Some(Duration::from_millis(20)))
    );
    for query in ["wait=0", "wait=60001", "wait=soon"] {
        assert!(head(&format!("/shop/__ds/append?{query}"), &[]).is_err(), "{query}");
    }
    for header in [("producer-id", "p"), ("stream-closed", "true"), ("if-match", "*")] {
        assert_eq!(head("/shop/__ds/append", &[header]).map_err(|error| error.code()), Err("invalid_header"));
    }
}

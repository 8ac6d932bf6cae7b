//! Requests in both encodings, their stored form, and the attributes of their streams.

use http::{HeaderValue, Method, Uri};
use opentelemetry_proto::tonic::common::v1::any_value::Value as Any;
use opentelemetry_proto::tonic::common::v1::{AnyValue, ArrayValue, KeyValue, KeyValueList};
use opentelemetry_proto::tonic::logs::v1::{LogRecord, LogsData, ResourceLogs, ScopeLogs};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, Status, TracesData};
use proptest::prelude::*;
use prost::Message;
use serde_json::{Value, json};
use ursula_common::Attributes;
use ursula_common::verb::Op;

use super::json::FromJson;
use super::*;
use crate::Request;

const TRACE: &str = "0102030405060708090a0b0c0d0e0f10";
const PROTOBUF: &str = "application/x-protobuf";

fn parts(path: &str, content_type: &'static str) -> Result<OtlpParts, ProtocolError> {
    let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(content_type))]);
    let uri: Uri = format!("/shop/__ds/otlp/{path}").parse().unwrap();
    let Request::Otlp(parts) = crate::parse(&Method::POST, &uri, &headers)? else { panic!("{path}") };
    Ok(parts)
}

fn of_protobuf(body: &[u8]) -> Result<Batch, ProtocolError> {
    parts("v1/traces", PROTOBUF)?.batch(body, &mut |_| true)
}

fn of_json(body: impl AsRef<[u8]>) -> Result<Batch, ProtocolError> {
    parts("v1/traces", "application/json; charset=utf-8")?.batch(body.as_ref(), &mut |_| true)
}

/// Each append, as the name of its stream and its stored bytes.
fn appends(batch: Batch) -> Vec<(String, String)> {
    let lines = batch.traces.into_iter().flat_map(|trace| trace.lines);
    let text = |line: crate::multi_append::Line| String::from_utf8(line.data.into_bytes().into()).unwrap();
    lines.map(|(line, _)| (line.append.key.name.as_str().to_owned(), text(line))).collect()
}

fn pair(key: &str, value: Any) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }), ..KeyValue::default() }
}

fn text(key: &str, value: &str) -> KeyValue {
    pair(key, Any::StringValue(value.to_owned()))
}

fn span(attributes: Vec<KeyValue>) -> Span {
    Span { trace_id: (1..=16).collect(), span_id: vec![7; 8], attributes, ..Span::default() }
}

fn request(resource: Vec<KeyValue>, spans: Vec<Span>) -> Vec<u8> {
    let resource = Some(Resource { attributes: resource, ..Resource::default() });
    let scope_spans = vec![ScopeSpans { spans, ..ScopeSpans::default() }];
    TracesData { resource_spans: vec![ResourceSpans { resource, scope_spans, ..ResourceSpans::default() }] }
        .encode_to_vec()
}

fn in_json(spans: &[Value]) -> String {
    json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": spans }] }] }).to_string()
}

fn with_value(value: Value) -> Value {
    json!({ "traceId": TRACE, "spanId": "0707070707070707", "attributes": [{ "key": "a", "value": value }] })
}

#[test]
fn the_path_has_the_prefix_and_the_signal() {
    let prefix = |path| {
        parts(path, PROTOBUF).map(|parts| (parts.destination.prefix, parts.signal)).map_err(|error| error.code())
    };
    assert_eq!(prefix("v1/traces"), Ok(("traces/".to_owned(), Signal::Traces)));
    assert_eq!(prefix("/v1/metrics"), Ok(("traces/".to_owned(), Signal::Metrics)));
    assert_eq!(prefix("users/%C3%A4//v1/logs"), Ok(("users/ä/".to_owned(), Signal::Logs)));
    for path in ["", "v1", "v1/profiles", "av1/traces", "v1/traces/"] {
        assert_eq!(prefix(path), Err("not_found"), "{path}");
    }
    for path in ["__ds/v1/traces", "a/../v1/traces", "a/snapshot/v1/traces", "v1/traces?limit=1"] {
        assert!(prefix(path).is_err(), "{path}");
    }
    assert_eq!(parts("v1/traces", "application/grpc"), Err(ProtocolError::OtlpContentType));
}

#[test]
fn both_encodings_store_every_field_with_all_its_digits() {
    let attributes = json!([{ "key": "k", "value": { "stringValue": "v" } }]);
    let values = json!([
        { "intValue": "9223372036854775807" }, { "intValue": -1 }, { "doubleValue": 0.1 }, { "doubleValue": "-Infinity" },
        { "boolValue": false }, { "bytesValue": "_w" }, {}, { "arrayValue": {} }, { "kvlistValue": { "values": attributes } },
    ]);
    let span = json!({
        "traceId": TRACE.to_uppercase(), "spanId": "0707070707070707", "parentSpanId": "0808080808080808", "traceState": "a=b",
        "flags": 257, "name": "chat \"m\"\n", "kind": "SPAN_KIND_CLIENT", "unknown": [1], "status": { "code": 2, "message": "no" },
        "startTimeUnixNano": "18446744073708051615", "endTimeUnixNano": u64::MAX,
        "attributes": [{ "key": "all", "value": { "arrayValue": { "values": values } } }], "droppedAttributesCount": 1,
        "events": [{ "name": "e", "timeUnixNano": "5", "attributes": attributes, "droppedAttributesCount": 2 }], "droppedEventsCount": 3,
        "links": [{ "traceId": TRACE, "spanId": "0909090909090909", "traceState": "c=d", "flags": 1, "attributes": null }],
        "droppedLinksCount": 4,
    });
    let resource = json!({ "attributes": attributes, "droppedAttributesCount": 5, "entityRefs": [{ "type": "t", "idKeys": ["k"] }] });
    let scope = json!({ "name": "s", "version": "1", "attributes": attributes });
    let stored = [
        r#"{"type":"span","name":"chat \"m\"\n","trace_id":"0102030405060708090a0b0c0d0e0f10","span_id":"0707070707070707","#,
        r#""parent_span_id":"0808080808080808","kind":"client","start_time_unix_nano":18446744073708051615,"#,
        r#""end_time_unix_nano":18446744073709551615,"duration_ms":1.5,"status":{"code":"error","message":"no"},"#,
        r#""attributes":{"all":[9223372036854775807,-1,0.1,"-Infinity",false,"/w==",null,[],{"k":"v"}]},"dropped_attributes_count":1,"#,
        r#""events":[{"name":"e","time_unix_nano":5,"attributes":{"k":"v"},"dropped_attributes_count":2}],"dropped_events_count":3,"#,
        r#""links":[{"trace_id":"0102030405060708090a0b0c0d0e0f10","span_id":"0909090909090909","trace_state":"c=d","flags":1}],"#,
        r#""dropped_links_count":4,"trace_state":"a=b","flags":257,"resource":{"k":"v"},"resource_schema_url":"outer","#,
        r#""resource_dropped_attributes_count":5,"resource_entity_refs":[{"type":"t","id_keys":["k"]}],"#,
        r#""scope":{"name":"s","version":"1","schema_url":"inner","attributes":{"k":"v"}}},"#,
    ];
    let expected = [(format!("traces/{TRACE}"), stored.concat())];
    let inner = json!({ "scope": scope, "spans": [span], "schemaUrl": "inner" });
    let body = json!({ "resourceSpans": [{ "resource": resource, "scopeSpans": [inner], "schemaUrl": "outer" }] });
    assert_eq!(appends(of_json(format!("\u{feff}{body:#}\r\n")).unwrap()), expected);

    let (scope, spans) = (Option::from_json(scope).unwrap(), vec![Span::from_json(span).unwrap()]);
    let (resource, scope_spans) =
        (Option::from_json(resource).unwrap(), vec![ScopeSpans { scope, spans, schema_url: "inner".into() }]);
    let body = TracesData { resource_spans: vec![ResourceSpans { resource, scope_spans, schema_url: "outer".into() }] }
        .encode_to_vec();
    assert_eq!(appends(of_protobuf(&body).unwrap()), expected);
    for length in 1..body.len() {
        assert_eq!(of_protobuf(&body[..length]).unwrap_err().code(), "invalid_otlp", "cut off at {length}");
    }
}

#[test]
fn a_bad_span_is_rejected_with_its_reason_and_the_others_are_stored() {
    let nested = |levels| {
        let wrap = |inner, _| pair("a", Any::KvlistValue(KeyValueList { values: vec![inner] }));
        span(vec![(0..levels).fold(text("a", "b"), wrap)])
    };
    let many = Any::ArrayValue(ArrayValue { values: vec![AnyValue::default(); 100_000] });
    let mut damaged = request(vec![], vec![span(vec![text("a", "???")]), nested(24)]);
    damaged.iter_mut().filter(|byte| **byte == b'?').for_each(|byte| *byte = 0xff);
    let protobuf = |bad| of_protobuf(&request(vec![], vec![bad, nested(24)]));
    let deep =
        |levels| (0..levels).fold(json!({}), |inner, _| json!({ "kvlistValue": { "values": [{ "value": inner }] } }));
    let json = |bad| of_json(in_json(&[bad, with_value(deep(24))]));
    for (batch, reason) in [
        (protobuf(Span { trace_id: vec![0; 16], ..span(vec![]) }), "it needs a trace id"),
        (protobuf(Span { span_id: vec![], ..span(vec![]) }), "it needs a span id"),
        (protobuf(nested(25)), "deeper than 24 levels"),
        (protobuf(nested(60)), "failed to decode"),
        (protobuf(span(vec![pair("a", many)])), "more than 100000"),
        (protobuf(span(vec![text("a", &"\0".repeat(3 << 20))])), "more than 16 MiB"),
        (of_protobuf(&damaged), "not UTF-8"),
        (json(json!({})), "it needs a trace id"),
        (json(json!({ "traceId": "AQIDBAUGBwgJCgsMDQ4PEA==" })), "traceId: must be hexadecimal"),
        (json(with_value(json!({ "intValue": "many" }))), "attributes: value: intValue: must be a number"),
        (json(with_value(deep(25))), "deeper than 24 levels"),
        (json(with_value(deep(60))), "recursion limit"),
        (json(with_value(json!({ "arrayValue": { "values": vec![json!({}); 200_001] } }))), "more than 100000"),
    ] {
        let Batch { traces, rejected, .. } = batch.unwrap();
        assert_eq!((traces[0].lines[0].1, rejected.count), (1, 1), "{reason}");
        let message = rejected.into_error().to_string();
        assert!(message.contains(reason), "{message}");
    }
}

#[test]
fn json_with_half_a_character_is_stored() {
    let body = in_json(&[with_value(json!({ "stringValue": "@" }))]);
    let (before, after) = body.split_once('@').unwrap();
    let body = [before.as_bytes(), br"\ud83d\ude00 \ud83d \ude00 \\ud83d ", b"\xff", after.as_bytes()].concat();
    assert!(appends(of_json(body).unwrap())[0].1.contains("\"😀 \u{fffd} \u{fffd} \\\\ud83d \u{fffd}\""));
}

#[test]
fn a_body_that_is_no_request_or_expands_too_much_is_refused() {
    let wrong = [
        "",
        "[]",
        "<html>",
        r#"{"resourceLogs":[]}"#,
        r#"{"resourceSpans":{}}"#,
        r#"{"resourceSpans":[1]}"#,
        r#"{"resourceSpans":["#,
    ];
    for body in wrong {
        assert_eq!(of_json(body).unwrap_err().code(), "invalid_otlp", "{body}");
    }
    for body in [&b"{\"resourceSpans\":[]}"[..], b"<html></html>", b"\x08\x01", b"hello"] {
        assert_eq!(of_protobuf(body).unwrap_err().code(), "invalid_otlp", "{body:?}");
    }
    assert!(of_json("{}").unwrap().traces.is_empty() && of_protobuf(b"").unwrap().traces.is_empty());
    let large = || vec![text("a", &"x".repeat(1 << 20))];
    let traces = (1..=10_001_u128).map(|id| Span { trace_id: id.to_be_bytes().into(), ..span(vec![]) });
    for body in [
        request(large(), vec![span(vec![]); 256]),
        request(vec![], vec![Span::default(); 100_001]),
        request(vec![], traces.collect()),
    ] {
        assert_eq!(of_protobuf(&body).unwrap_err(), ProtocolError::OtlpTooLarge);
    }
    let lines =
        &of_protobuf(&request(vec![text("a", &"x".repeat(64 << 10))], vec![span(vec![]); 20])).unwrap().traces[0].lines;
    assert_eq!(
        lines.iter().map(|(line, count)| (line.create.is_some(), *count)).collect::<Vec<_>>(),
        [(true, 15), (false, 5)]
    );
}

#[test]
fn a_log_record_without_a_trace_goes_to_its_conversation_or_its_day() {
    let log = |attributes| LogRecord {
        observed_time_unix_nano: 1_700_000_000_000_000_001,
        attributes,
        ..LogRecord::default()
    };
    let body = Some(AnyValue { value: Some(Any::StringValue("hi".into())) });
    let log_records = vec![
        LogRecord { trace_id: (1..=16).collect(), severity_number: 9, body, ..log(vec![]) },
        log(vec![]),
        log(vec![text("session.id", "../ä/snapshot")]),
        log(vec![text("session.id", &"/".repeat(5000))]),
    ];
    let resource = Some(Resource { attributes: vec![text("service.name", "shop")], ..Resource::default() });
    let scope_logs = vec![ScopeLogs { log_records, ..ScopeLogs::default() }];
    let body = LogsData { resource_logs: vec![ResourceLogs { resource, scope_logs, ..ResourceLogs::default() }] };
    let stored = appends(parts("a/v1/logs", PROTOBUF).unwrap().batch(&body.encode_to_vec(), &mut |_| true).unwrap());
    let long = format!("logs/conversation-{}", "~2F".repeat(100));
    let names = [TRACE, "logs/conversation-~2E~2E~2F~C3~A4~2Fsnapshot", &long, "logs/shop-2023-11-14"];
    assert_eq!(stored.iter().map(|(name, _)| &name[2..]).collect::<Vec<_>>(), names);
    let rest = r#""observed_time_unix_nano":1700000000000000001,"severity_number":9,"body":"hi","resource":{"service.name":"shop"}"#;
    assert_eq!(stored[0].1, format!(r#"{{"type":"log","trace_id":"{TRACE}",{rest},"scope":{{}}}},"#));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// The model: the outermost span that has arrived decides, however the spans are divided, ordered and repeated.
    #[test]
    fn the_attributes_do_not_depend_on_the_requests(
        requests in prop::collection::vec(prop::collection::vec(0..3_usize, 1..4), 1..5),
        failures: [bool; 3],
    ) {
        let names = ["inner", "server", "root"];
        let span_of = |rank: usize| Span {
            name: names[rank].to_owned(),
            span_id: vec![rank as u8 + 1; 8],
            parent_span_id: if rank == 2 { vec![] } else { vec![rank as u8 + 2; 8] },
            flags: if rank == 1 { 0x300 } else { 0x100 },
            start_time_unix_nano: 1,
            end_time_unix_nano: 1 + rank as u64 * 1_000_000,
            status: failures[rank].then(|| Status { code: 2, message: names[rank].to_owned() }),
            ..span(if rank == 0 { vec![text("gen_ai.conversation.id", "c"), text("gen_ai.request.model", "m")] } else { vec![] })
        };
        let mut attributes = None::<Attributes>;
        let mut whole = Outline::default();
        for ranks in &requests {
            let body = request(vec![text("service.name", "shop")], ranks.iter().copied().map(span_of).collect());
            let Trace { mut lines, labels } = of_protobuf(&body).unwrap().traces.remove(0);
            let Op::Create(create) = lines.remove(0).0.create.unwrap().into_op(body::StoredBody::EMPTY) else { panic!() };
            let present = attributes.or(create.attributes).unwrap();
            whole.merge(&labels.sent);
            attributes = Some(match labels.patch(&whole, &present) {
                Some(Op::PatchAttributes(change)) => present.patched(&change.patch).unwrap(),
                _ => present,
            });
        }
        let top = *requests.iter().flatten().max().unwrap();
        let mut expected = json!({ "service": "shop", "title": names[top], "status": "running" });
        if top > 0 {
            (expected["status"], expected["duration_ms"]) = (if failures[top] { "failed" } else { "done" }.into(), top.into());
        }
        if top > 0 && failures[top] {
            expected["error"] = names[top].into();
        }
        if requests.iter().flatten().any(|rank| *rank == 0) {
            (expected["conversation"], expected["model"]) = ("c".into(), "m".into());
        } else {
            expected["gen_ai"] = false.into();
        }
        prop_assert_eq!(serde_json::from_str::<Value>(attributes.unwrap().as_str()).unwrap(), expected);
    }
}

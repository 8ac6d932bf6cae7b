//! The bodies of OTLP.

use http::{HeaderMap, HeaderValue, Method, header};
use serde_json::value::RawValue;
use ursula_common::verb::Op;
use ursula_common::{Attributes, json};
use ursula_protocol::{self as protocol, Request};

use crate::Target;

/// Spans and log records, in protobuf and in JSON.
pub(crate) const BODIES: Target = Target {
    name: "otlp",
    parse: bodies,
    examples: &[
        // A span with a resource, a nested attribute, an event and a status.
        b"\x0a\x52\x0a\x0a\x0a\x08\x0a\x01k\x12\x03\x0a\x01v\x12\x44\x0a\x03\x0a\x01s\x12\x3d\x0a\x100123456789abcdef\x12\x0801234567\
          \x2a\x01n\x4a\x13\x0a\x01a\x12\x0e\x2a\x0c\x0a\x02\x18\x01\x0a\x06\x32\x04\x0a\x02\x12\x00\x5a\x03\x12\x01e\x7a\x02\x18\x02",
        // A log record with a body and a session.
        b"\x0a\x20\x12\x1e\x12\x1c\x10\x09\x2a\x04\x0a\x02hi\x32\x12\x0a\x0asession.id\x12\x04\x0a\x02a/",
        br#"{"resourceSpans":[{"resource":{"attributes":[{"key":"service.name","value":{"stringValue":"\ud83d"}}]},"scopeSpans":[{"spans":
            [{"traceId":"0102030405060708090a0b0c0d0e0f10","spanId":"0707070707070707","kind":2,"endTimeUnixNano":"18","links":[{}],
            "status":{"code":2},"attributes":[{"key":"a","value":{"arrayValue":{"values":[{"bytesValue":"_w"},{"doubleValue":"NaN"}]}}}]}]}]}]}"#,
        br#"{"resourceSpans":[{"scopeSpans":[{"spans":[{"traceId":"0102030405060708090a0b0c0d0e0f10",
            "spanId":"0707070707070707","parentSpanId":"0707070707070706","attributes":[
            {"key":"gen_ai.operation.name","value":{"stringValue":"chat"}},
            {"key":"gen_ai.usage.input_tokens","value":{"intValue":7}},
            {"key":"gen_ai.input.messages","value":{"stringValue":"[{\"role\":\"user\",\"parts\":[\"a\"]}]"}}]}]}]}]}"#,
        br#"{"resourceLogs":[{"scopeLogs":[{"scope":null,"logRecords":[{"timeUnixNano":1e18,"body":{"kvlistValue":{"values":[{}]}}}]}]}]}"#,
    ],
};

/// Whatever is stored is valid JSON, in streams of clients below the prefix.
fn bodies(input: &[u8]) -> bool {
    protocol::otlp::Outline::default().add_stored(input);
    let mut has_stored = false;
    for signal in ["traces", "logs"] {
        for content_type in ["application/x-protobuf", "application/json"] {
            let headers = HeaderMap::from_iter([(header::CONTENT_TYPE, HeaderValue::from_static(content_type))]);
            let uri = format!("/shop/__ds/otlp/a/v1/{signal}").parse().expect("a path");
            let Ok(Request::Otlp(parts)) = protocol::parse(&Method::POST, &uri, &headers) else { panic!("OTLP") };
            for trace in parts.batch(input, &mut |_| true).into_iter().flat_map(|batch| batch.traces) {
                let name = &trace.labels.key.name;
                assert!(name.kind().is_visible() && name.as_str().starts_with("a/"), "{}", trace.labels.key);
                if let Some(Op::PatchAttributes(change)) =
                    trace.labels.patch(&trace.labels.sent, &Attributes::default())
                {
                    Attributes::default().patched(&change.patch).expect("the attributes fit");
                }
                for (line, count) in trace.lines {
                    let Op::Append(append) = line.append.into_op(line.data).op else { panic!("an append") };
                    let valid =
                        json::messages(&append.body).map(|one| serde_json::from_slice::<&RawValue>(one).expect("JSON"));
                    assert_eq!(valid.count() as u64, count);
                    has_stored = true;
                }
            }
        }
    }
    has_stored
}

//! Reads the message types from OTLP's JSON. Their own reader refuses what real exporters send: `null`, an empty list without its
//! member, and numbers that are not finite.

use std::borrow::Cow;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use encoding_rs::UTF_8;
use opentelemetry_proto::tonic::common::v1::any_value::Value as Any;
use opentelemetry_proto::tonic::common::v1::{
    AnyValue, ArrayValue, EntityRef, InstrumentationScope, KeyValue, KeyValueList,
};
use opentelemetry_proto::tonic::logs::v1::{LogRecord, SeverityNumber};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::span::{Event, Link, SpanKind};
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{Span, Status};
use serde_json::{Map, Value};

/// The text of a body, with U+FFFD for bytes that are not UTF-8 and for half a surrogate pair. JavaScript sends one when it cuts an
/// attribute within a character.
pub(super) fn repaired(body: &[u8]) -> Cow<'_, str> {
    let (mut text, mut at) = (UTF_8.decode(body).0, 0);
    let unit = |text: &str, at: usize| u16::from_str_radix(text.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
    while let Some(found) = text.as_bytes().get(at..).and_then(|rest| memchr::memchr(b'\\', rest)) {
        at += found;
        match unit(&text, at) {
            Some(0xd800..0xdc00) if matches!(unit(&text, at + 6), Some(0xdc00..0xe000)) => at += 6,
            Some(0xd800..0xe000) => text.to_mut().replace_range(at..at + 6, "\\ufffd"),
            _ => {}
        }
        at += 2;
    }
    text
}

/// A missing member and `null` are the default. The error names the member.
pub(super) trait FromJson: Sized {
    fn from_json(value: Value) -> Result<Self, String>;
}

struct Members(Map<String, Value>);

impl Members {
    fn of(value: Value) -> Result<Members, String> {
        match value {
            Value::Object(members) => Ok(Members(members)),
            Value::Null => Ok(Members(Map::new())),
            _ => Err("must be an object".to_owned()),
        }
    }

    fn get<T: FromJson>(&mut self, name: &str) -> Result<T, String> {
        T::from_json(self.0.remove(name).unwrap_or_default()).map_err(|problem| format!("{name}: {problem}"))
    }

    fn id(&mut self, name: &str) -> Result<Vec<u8>, String> {
        let text: String = self.get(name)?;
        let digit = |byte: u8| char::from(byte).to_digit(16).map(|digit| digit as u8);
        let bytes = text.as_bytes().chunks(2).map(|pair| Some(digit(pair[0])? << 4 | digit(*pair.get(1)?)?));
        bytes.collect::<Option<_>>().ok_or_else(|| format!("{name}: must be hexadecimal"))
    }

    /// OTLP asks for the number, and the usual JSON of protobuf has the name.
    fn variant<E: Into<i32>>(&mut self, name: &str, named: fn(&str) -> Option<E>) -> Result<i32, String> {
        let by_name = self.0.get(name).and_then(Value::as_str).and_then(named);
        by_name.map_or_else(|| self.get(name), |variant| Ok(variant.into()))
    }
}

fn number<T: FromStr + Default>(value: Value) -> Result<T, String> {
    let parsed = match value {
        Value::Null => return Ok(T::default()),
        Value::String(text) => text.parse(),
        Value::Number(number) if number.is_f64() => number.as_f64().unwrap_or_default().to_string().parse(),
        other => other.to_string().parse(),
    };
    parsed.map_err(|_| "must be a number within its range".to_owned())
}

macro_rules! from_json {
    ($($type:ty)|+: |$value:ident| $body:expr) => {$(
        impl FromJson for $type {
            fn from_json($value: Value) -> Result<Self, String> {
                $body
            }
        }
    )+};
}

from_json!(u32 | u64 | i32 | i64 | f64: |value| number(value));
from_json!(bool: |value| value.as_bool().ok_or_else(|| "must be true or false".to_owned()));
from_json!(String: |value| match value {
    Value::String(text) => Ok(text),
    Value::Null => Ok(String::new()),
    _ => Err("must be a string".to_owned()),
});

impl<T: FromJson> FromJson for Option<T> {
    fn from_json(value: Value) -> Result<Self, String> {
        (!value.is_null()).then(|| T::from_json(value)).transpose()
    }
}

impl<T: FromJson> FromJson for Vec<T> {
    fn from_json(value: Value) -> Result<Self, String> {
        match value {
            Value::Array(elements) => elements.into_iter().map(T::from_json).collect(),
            Value::Null => Ok(Vec::new()),
            _ => Err("must be an array".to_owned()),
        }
    }
}

/// A message, with the method that reads each of its fields.
macro_rules! message {
    ($type:ident { $($field:ident: $read:ident($($argument:expr),+)),+ $(,)? }) => {
        from_json!($type: |value| {
            let mut members = Members::of(value)?;
            Ok($type { $($field: members.$read($($argument),+)?),+ })
        });
    };
}

message!(Span {
    trace_id: id("traceId"),
    span_id: id("spanId"),
    trace_state: get("traceState"),
    parent_span_id: id("parentSpanId"),
    flags: get("flags"),
    name: get("name"),
    kind: variant("kind", SpanKind::from_str_name),
    start_time_unix_nano: get("startTimeUnixNano"),
    end_time_unix_nano: get("endTimeUnixNano"),
    attributes: get("attributes"),
    dropped_attributes_count: get("droppedAttributesCount"),
    events: get("events"),
    dropped_events_count: get("droppedEventsCount"),
    links: get("links"),
    dropped_links_count: get("droppedLinksCount"),
    status: get("status"),
});
message!(Status { message: get("message"), code: variant("code", StatusCode::from_str_name) });
message!(Event {
    time_unix_nano: get("timeUnixNano"),
    name: get("name"),
    attributes: get("attributes"),
    dropped_attributes_count: get("droppedAttributesCount"),
});
message!(Link {
    trace_id: id("traceId"),
    span_id: id("spanId"),
    trace_state: get("traceState"),
    attributes: get("attributes"),
    dropped_attributes_count: get("droppedAttributesCount"),
    flags: get("flags"),
});
message!(LogRecord {
    time_unix_nano: get("timeUnixNano"),
    observed_time_unix_nano: get("observedTimeUnixNano"),
    severity_number: variant("severityNumber", SeverityNumber::from_str_name),
    severity_text: get("severityText"),
    body: get("body"),
    attributes: get("attributes"),
    dropped_attributes_count: get("droppedAttributesCount"),
    flags: get("flags"),
    trace_id: id("traceId"),
    span_id: id("spanId"),
    event_name: get("eventName"),
});
message!(Resource {
    attributes: get("attributes"),
    dropped_attributes_count: get("droppedAttributesCount"),
    entity_refs: get("entityRefs"),
});
message!(EntityRef {
    schema_url: get("schemaUrl"),
    r#type: get("type"),
    id_keys: get("idKeys"),
    description_keys: get("descriptionKeys")
});
message!(InstrumentationScope {
    name: get("name"),
    version: get("version"),
    attributes: get("attributes"),
    dropped_attributes_count: get("droppedAttributesCount"),
});
message!(KeyValue { key: get("key"), value: get("value"), key_strindex: get("keyStrindex") });
message!(ArrayValue { values: get("values") });
message!(KeyValueList { values: get("values") });

impl FromJson for AnyValue {
    fn from_json(value: Value) -> Result<Self, String> {
        let mut any = None;
        for (name, value) in Members::of(value)?.0.into_iter().filter(|(_, value)| !value.is_null()) {
            let read = match name.as_str() {
                "stringValue" => String::from_json(value).map(Any::StringValue),
                "boolValue" => bool::from_json(value).map(Any::BoolValue),
                // JavaScript calls every whole number an integer.
                "intValue" => number(value.clone()).map(Any::IntValue).or_else(|_| number(value).map(Any::DoubleValue)),
                "doubleValue" => number(value).map(Any::DoubleValue),
                "arrayValue" => ArrayValue::from_json(value).map(Any::ArrayValue),
                "kvlistValue" => KeyValueList::from_json(value).map(Any::KvlistValue),
                "bytesValue" => String::from_json(value).and_then(|text| base64(&text)).map(Any::BytesValue),
                _ => continue,
            };
            any = Some(read.map_err(|problem| format!("{name}: {problem}"))?);
        }
        Ok(AnyValue { value: any })
    }
}

/// Protobuf permits both alphabets, with and without padding.
fn base64(text: &str) -> Result<Vec<u8>, String> {
    let standard = text.trim_end_matches('=').replace('-', "+").replace('_', "/");
    STANDARD_NO_PAD.decode(standard).map_err(|_| "must be base64".to_owned())
}

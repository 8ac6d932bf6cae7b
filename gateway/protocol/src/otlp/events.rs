//! The stored form of spans and log records: JSON with hexadecimal ids, and with attributes as objects. A field with its default value
//! is left out, as in protobuf.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue};
use opentelemetry_proto::tonic::logs::v1::LogRecord;
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::Span;
use serde::Serialize;

/// The deepest nesting of an attribute. The decoders of both encodings reach it.
const DEPTH_MAX: usize = 24;
const KINDS: [&str; 6] = ["", "internal", "server", "client", "producer", "consumer"];
const STATUSES: [&str; 3] = ["", "ok", "error"];

/// A span or a log record.
pub(super) enum Record {
    Span(Span),
    Log(LogRecord),
}

/// A record, with what sent it.
pub(super) struct Item<'a> {
    pub(super) record: &'a Record,
    pub(super) resource: &'a Resource,
    /// The members for the resource and the scope, which each event repeats.
    pub(super) origin: [&'a [u8]; 2],
}

/// Appends the event of an item, with the comma of a stored message.
pub(super) fn write(item: &Item<'_>, out: &mut Vec<u8>) -> Result<(), String> {
    let mut json = Json::new(out);
    json.nested(*b"{}", |json| {
        match item.record {
            Record::Span(span) => json.span(span),
            Record::Log(log) => json.log(log),
        }
        item.origin.iter().for_each(|members| json.out.extend_from_slice(members));
    });
    json.finish()
}

/// The members for a resource.
pub(super) fn resource(resource: &Resource, schema_url: &str) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    let mut json = Json::new(&mut out);
    json.name("resource").object(&resource.attributes, 0);
    json.member("resource_schema_url", &schema_url);
    json.member("resource_dropped_attributes_count", &resource.dropped_attributes_count);
    json.list("resource_entity_refs", &resource.entity_refs, |json, entity| {
        json.member("type", &entity.r#type);
        json.member("id_keys", &entity.id_keys);
        json.member("description_keys", &entity.description_keys);
        json.member("schema_url", &entity.schema_url);
    });
    json.finish().map(|()| out)
}

/// The member for a scope.
pub(super) fn scope(scope: &InstrumentationScope, schema_url: &str) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    let mut json = Json::new(&mut out);
    json.name("scope").nested(*b"{}", |json| {
        json.member("name", &scope.name);
        json.member("version", &scope.version);
        json.member("schema_url", &schema_url);
        json.attributes(&scope.attributes, scope.dropped_attributes_count);
    });
    json.finish().map(|()| out)
}

pub(super) fn hex(id: &[u8]) -> String {
    id.iter().flat_map(|byte| [byte >> 4, byte & 15]).filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

/// To a microsecond; 0 without a start.
fn duration_ms(span: &Span) -> f64 {
    let end = if span.start_time_unix_nano == 0 { 0 } else { span.end_time_unix_nano };
    (end.saturating_sub(span.start_time_unix_nano) / 1000) as f64 / 1000.0
}

/// Writes each value with a comma after it.
struct Json<'a> {
    out: &'a mut Vec<u8>,
    is_too_deep: bool,
}

impl<'a> Json<'a> {
    fn new(out: &'a mut Vec<u8>) -> Self {
        Json { out, is_too_deep: false }
    }

    fn finish(self) -> Result<(), String> {
        if self.is_too_deep { Err(format!("an attribute is nested deeper than {DEPTH_MAX} levels")) } else { Ok(()) }
    }

    fn span(&mut self, span: &Span) {
        self.member("type", &"span");
        self.name("name").plain(&span.name);
        self.member("trace_id", &hex(&span.trace_id));
        self.member("span_id", &hex(&span.span_id));
        self.member("parent_span_id", &hex(&span.parent_span_id));
        self.variant("kind", span.kind, &KINDS);
        self.name("start_time_unix_nano").plain(&span.start_time_unix_nano);
        self.name("end_time_unix_nano").plain(&span.end_time_unix_nano);
        self.name("duration_ms").plain(&duration_ms(span));
        if let Some(status) = span.status.as_ref().filter(|status| status.code != 0 || !status.message.is_empty()) {
            self.name("status").nested(*b"{}", |json| {
                json.variant("code", status.code, &STATUSES);
                json.member("message", &status.message);
            });
        }
        self.attributes(&span.attributes, span.dropped_attributes_count);
        self.list("events", &span.events, |json, event| {
            json.member("name", &event.name);
            json.member("time_unix_nano", &event.time_unix_nano);
            json.attributes(&event.attributes, event.dropped_attributes_count);
        });
        self.member("dropped_events_count", &span.dropped_events_count);
        self.list("links", &span.links, |json, link| {
            json.member("trace_id", &hex(&link.trace_id));
            json.member("span_id", &hex(&link.span_id));
            json.member("trace_state", &link.trace_state);
            json.member("flags", &link.flags);
            json.attributes(&link.attributes, link.dropped_attributes_count);
        });
        self.member("dropped_links_count", &span.dropped_links_count);
        self.member("trace_state", &span.trace_state);
        self.member("flags", &span.flags);
    }

    fn log(&mut self, log: &LogRecord) {
        self.member("type", &"log");
        self.member("event_name", &log.event_name);
        self.member("trace_id", &hex(&log.trace_id));
        self.member("span_id", &hex(&log.span_id));
        self.member("time_unix_nano", &log.time_unix_nano);
        self.member("observed_time_unix_nano", &log.observed_time_unix_nano);
        self.member("severity_number", &log.severity_number);
        self.member("severity_text", &log.severity_text);
        if log.body.is_some() {
            self.name("body").any(log.body.as_ref(), 0);
        }
        self.attributes(&log.attributes, log.dropped_attributes_count);
        self.member("flags", &log.flags);
    }

    fn attributes(&mut self, attributes: &[KeyValue], dropped: u32) {
        if !attributes.is_empty() {
            self.name("attributes").object(attributes, 0);
        }
        self.member("dropped_attributes_count", &dropped);
    }

    /// A key that was sent twice is stored twice.
    fn object(&mut self, pairs: &[KeyValue], depth: usize) {
        self.nested(*b"{}", |json| pairs.iter().for_each(|pair| json.name(&pair.key).any(pair.value.as_ref(), depth)));
    }

    fn any(&mut self, value: Option<&AnyValue>, depth: usize) {
        match value.and_then(|any| any.value.as_ref()) {
            Some(Value::ArrayValue(_) | Value::KvlistValue(_)) if depth == DEPTH_MAX => self.is_too_deep = true,
            Some(Value::ArrayValue(array)) => {
                self.nested(*b"[]", |json| array.values.iter().for_each(|value| json.any(Some(value), depth + 1)));
            }
            Some(Value::KvlistValue(list)) => self.object(&list.values, depth + 1),
            Some(Value::StringValue(text)) => self.plain(text),
            Some(Value::BoolValue(truth)) => self.plain(truth),
            Some(Value::IntValue(number)) => self.plain(number),
            Some(Value::DoubleValue(number)) if number.is_finite() => self.plain(number),
            Some(Value::DoubleValue(number)) => self.plain(&number.to_string().replace("inf", "Infinity")),
            Some(Value::BytesValue(bytes)) => self.plain(&STANDARD.encode(bytes)),
            // An index means something only in profiles.
            None | Some(Value::StringValueStrindex(_)) => self.plain(&()),
        }
    }

    /// The name of a known variant, and the number of any other.
    fn variant(&mut self, name: &str, number: i32, names: &[&str]) {
        match usize::try_from(number).ok().and_then(|index| names.get(index)) {
            Some(known) => self.member(name, known),
            None => self.member(name, &number),
        }
    }

    fn list<T>(&mut self, name: &str, elements: &[T], write: impl Fn(&mut Self, &T)) {
        if !elements.is_empty() {
            let each = |json: &mut Self| elements.iter().for_each(|one| json.nested(*b"{}", |json| write(json, one)));
            self.name(name).nested(*b"[]", each);
        }
    }

    fn nested(&mut self, [opening, closing]: [u8; 2], write: impl FnOnce(&mut Self)) {
        self.out.push(opening);
        write(self);
        self.out.pop_if(|last| *last == b',');
        self.out.extend([closing, b',']);
    }

    fn member<T: Serialize + Default + PartialEq>(&mut self, name: &str, value: &T) {
        if *value != T::default() {
            self.name(name).plain(value);
        }
    }

    fn name(&mut self, name: &str) -> &mut Self {
        self.plain(name);
        self.out.pop();
        self.out.push(b':');
        self
    }

    fn plain<T: Serialize + ?Sized>(&mut self, value: &T) {
        serde_json::to_writer(&mut *self.out, value).expect("texts and numbers are always valid in JSON");
        self.out.push(b',');
    }
}

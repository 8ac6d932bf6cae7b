//! Divides a request into its spans or log records, and decodes one at a time. So a damaged one does not take the others with it, and
//! only one is in memory in its decoded form, which can be fifty times as large.

use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use serde_json::value::RawValue;
use ursula_common::json::{Scanner, member, outside_strings};

use super::events::{self, Item, Record};
use super::json::{self, FromJson};
use crate::ProtocolError;
use crate::path::Signal;

/// Attributes, events, links and the values in them, of one span, log record, resource or scope.
const VALUES_MAX: usize = 100_000;
/// Protobuf's decoder refuses deeper messages.
const DEPTH_MAX: usize = 100;

/// The encoding of a request and of its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// `application/x-protobuf`.
    Protobuf,
    /// `application/json`.
    Json,
}

/// Gets each item, or the reason why it cannot be read.
type Sink<'a> = dyn FnMut(Result<Item<'_>, &str>) -> Result<(), ProtocolError> + 'a;

/// A field, by its number and by its name in JSON.
type Field = (u32, &'static str);

const SCHEMA_URL: Field = (3, "schemaUrl");

pub(super) fn request(
    signal: Signal,
    encoding: Encoding,
    body: &[u8],
    sink: &mut Sink<'_>,
) -> Result<(), ProtocolError> {
    let [resources, scopes, records] = match signal {
        Signal::Traces => ["resourceSpans", "scopeSpans", "spans"],
        Signal::Logs => ["resourceLogs", "scopeLogs", "logRecords"],
        Signal::Metrics => return Ok(()),
    };
    let text = (encoding == Encoding::Json).then(|| json::repaired(body));
    let request = match &text {
        Some(text) => checked(text, resources)?,
        None => Encoded::Protobuf(body),
    };
    request.each((1, resources), &mut |outer| {
        let url = outer.text(SCHEMA_URL)?;
        let resource = outer.one((1, "resource"))?.decode::<Resource>(Shape::Resource);
        let resource = resource.and_then(|resource| Ok((events::resource(&resource, &url)?, resource)));
        let resource = resource.map_err(|reason| format!("its resource: {reason}"));
        outer.each((2, scopes), &mut |inner| {
            let url = inner.text(SCHEMA_URL)?;
            let scope = inner.one((1, "scope"))?.decode::<InstrumentationScope>(Shape::Attributes(3));
            let scope =
                scope.and_then(|scope| events::scope(&scope, &url)).map_err(|reason| format!("its scope: {reason}"));
            inner.each((2, records), &mut |encoded| {
                let record = match signal {
                    Signal::Traces => encoded.decode(Shape::Span).map(Record::Span),
                    _ => encoded.decode(Shape::Log).map(Record::Log),
                };
                match (&resource, &scope, &record) {
                    (Ok((members, resource)), Ok(scope), Ok(record)) => {
                        sink(Ok(Item { record, resource, origin: [members, scope] }))
                    }
                    (Err(reason), ..) | (_, Err(reason), _) | (.., Err(reason)) => sink(Err(reason)),
                }
            })
        })
    })
}

/// OTLP ignores unknown members, but a request with only such members is a mistake: most likely another signal.
fn checked<'a>(text: &'a str, name: &str) -> Result<Encoded<'a>, ProtocolError> {
    let value: &RawValue = serde_json::from_str(text).map_err(|error| invalid(format!("it is not JSON: {error}")))?;
    let (text, is_object) = (value.get(), value.get().starts_with('{'));
    match is_object && (Scanner::new(text).name().is_none() || member(text, name).is_some()) {
        true => Ok(Encoded::Json(text)),
        false => Err(invalid(format!("it must be an object with {name}"))),
    }
}

/// A message that is not decoded yet. JSON is valid.
#[derive(Clone, Copy)]
enum Encoded<'a> {
    Protobuf(&'a [u8]),
    Json(&'a str),
}

type Visit<'v, 'a> = dyn FnMut(Encoded<'a>) -> Result<(), ProtocolError> + 'v;

impl<'a> Encoded<'a> {
    /// Visits the messages of a repeated field.
    fn each(self, (number, name): Field, visit: &mut Visit<'_, 'a>) -> Result<(), ProtocolError> {
        match self {
            Encoded::Protobuf(mut rest) => {
                while let Some((found, value)) = field(&mut rest).map_err(invalid)? {
                    match value {
                        Some(value) if found == number => visit(Encoded::Protobuf(value))?,
                        None if found == number => return Err(invalid(format!("{name} has another type"))),
                        _ => {}
                    }
                }
            }
            Encoded::Json(text) => {
                let mut list = Scanner::new(member(text, name).filter(|list| *list != "null").unwrap_or("[]"));
                let wrong = || invalid(format!("{name} must be an array of objects"));
                (list.peek() == Some(b'[')).then_some(()).ok_or_else(wrong)?;
                while list.has_element() {
                    visit(Encoded::Json(Some(list.value()).filter(|value| value.starts_with('{')).ok_or_else(wrong)?))?;
                }
            }
        }
        Ok(())
    }

    /// The value of a field, which is empty if it is missing.
    fn one(self, field: Field) -> Result<Encoded<'a>, ProtocolError> {
        let Encoded::Json(text) = self else {
            let mut last = Encoded::Protobuf(&[]);
            self.each(field, &mut |value| Ok(_ = std::mem::replace(&mut last, value)))?;
            return Ok(last);
        };
        Ok(Encoded::Json(member(text, field.1).unwrap_or("null")))
    }

    fn text(self, field: Field) -> Result<String, ProtocolError> {
        Ok(match self.one(field)? {
            Encoded::Protobuf(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            Encoded::Json(text) => serde_json::from_str(text).unwrap_or_default(),
        })
    }

    fn decode<M: Message + Default + FromJson>(self, shape: Shape) -> Result<M, String> {
        let too_many = || format!("it has more than {VALUES_MAX} attributes, events, links and values");
        match self {
            // Each message has at least two bytes, so most need no count.
            Encoded::Protobuf(bytes) if bytes.len() > 2 * VALUES_MAX && shape.count(bytes, 0) > VALUES_MAX => {
                Err(too_many())
            }
            Encoded::Protobuf(bytes) => M::decode(bytes).map_err(|error| error.to_string()),
            // An attribute has a comma before it, and one within.
            Encoded::Json(text) if text.len() > 4 * VALUES_MAX && commas(text) > 2 * VALUES_MAX => Err(too_many()),
            Encoded::Json(text) => M::from_json(serde_json::from_str(text).map_err(|error| error.to_string())?),
        }
    }
}

fn commas(text: &str) -> usize {
    outside_strings(text.as_bytes(), 0).filter(|(_, byte)| *byte == b',').count()
}

/// The number of a field, and its bytes if it has a length.
type Found<'a> = (u32, Option<&'a [u8]>);

/// Passes the next field of a message in protobuf.
fn field<'a>(rest: &mut &'a [u8]) -> Result<Option<Found<'a>>, String> {
    if rest.is_empty() {
        return Ok(None);
    }
    let (number, kind) = decode_key(rest).map_err(|error| error.to_string())?;
    if kind != WireType::LengthDelimited {
        skip_field(kind, number, rest, DecodeContext::default()).map_err(|error| error.to_string())?;
        return Ok(Some((number, None)));
    }
    let length = decode_varint(rest).ok().and_then(|length| usize::try_from(length).ok());
    let value = length.and_then(|length| rest.split_off(..length)).ok_or("it is cut off, or it is not protobuf")?;
    Ok(Some((number, Some(value))))
}

/// Where a message has other messages.
#[derive(Clone, Copy)]
enum Shape {
    Span,
    Log,
    Resource,
    /// Only attributes, in the field with this number.
    Attributes(u32),
    Attribute,
    Value,
    Array,
    /// The keys of an entity, which are lists of texts.
    Entity,
    Plain,
}

impl Shape {
    /// The elements of all lists in a message. The decoder refuses what this cannot read.
    fn count(self, mut rest: &[u8], depth: usize) -> usize {
        let mut count = 0;
        while let Ok(Some((number, value))) = field(&mut rest) {
            let (inner, is_element) = match (self, number) {
                (Shape::Span, 9) | (Shape::Log, 6) | (Shape::Resource, 1) => (Shape::Attribute, true),
                (Shape::Attributes(own), _) if own == number => (Shape::Attribute, true),
                (Shape::Span, 11) => (Shape::Attributes(3), true),
                (Shape::Span, 13) => (Shape::Attributes(4), true),
                (Shape::Resource, 3) => (Shape::Entity, true),
                (Shape::Entity, 3 | 4) => (Shape::Plain, true),
                (Shape::Array, 1) => (Shape::Value, true),
                (Shape::Log, 5) | (Shape::Attribute, 2) => (Shape::Value, false),
                (Shape::Value, 5) => (Shape::Array, false),
                (Shape::Value, 6) => (Shape::Attributes(1), false),
                _ => continue,
            };
            let value = value.filter(|_| depth <= DEPTH_MAX).unwrap_or_default();
            count += usize::from(is_element) + inner.count(value, depth + 1);
        }
        count
    }
}

fn invalid(problem: String) -> ProtocolError {
    ProtocolError::InvalidOtlp(problem)
}

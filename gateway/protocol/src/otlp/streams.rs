//! Sorts the events of a request into their streams.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value as Any;
use opentelemetry_proto::tonic::logs::v1::LogRecord;
use opentelemetry_proto::tonic::trace::v1::Span;
use serde_json::{Map, Value};
use time::OffsetDateTime;
use ursula_common::limits::APPEND_BYTES_MAX;
use ursula_common::verb::{Op, PatchAttributes};
use ursula_common::{AttributePatch, Attributes, ContentType, StreamKey};

use super::abandon;
use super::events::{self, Item, Record};
use super::facts::CONVERSATION;
use super::outline::Outline;
use super::response::Rejected;
use super::texts::LABEL_CHARS_MAX;
use crate::body::StoredBody;
use crate::multi_append::Line;
use crate::{AppendParts, CreateParts, ProtocolError, path};

/// The body of a request after decompression, as OTLP recommends.
pub const BODY_BYTES_MAX: usize = 64 << 20;
/// The events of one request. Each repeats its resource, so they can be much larger than its body.
const STORED_BYTES_MAX: usize = 4 * BODY_BYTES_MAX;
/// The events of a trace are divided into appends of this size, so that other appends can pass between them.
const APPEND_BYTES: usize = 1 << 20;
/// Spans or log records in one request.
const RECORDS_MAX: u64 = 100_000;
/// Streams of one request. The collector's batches have 8,192 spans.
const STREAMS_MAX: usize = 10_000;

/// Where the events of a request go.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Destination {
    /// The settings of new streams, with a name that one can have.
    pub(super) template: CreateParts,
    pub(super) prefix: String,
    /// The attributes in the header. Spans do not change them.
    pub(super) fixed: Arc<Map<String, Value>>,
}

/// A request in its stored form.
#[derive(Debug)]
pub struct Batch {
    /// One for each stream.
    pub traces: Vec<Trace>,
    /// What cannot be stored.
    pub rejected: Rejected,
    /// The size of all events.
    pub bytes: usize,
}

/// What a request has for one stream.
#[derive(Debug)]
pub struct Trace {
    /// Its appends in their order, each with the number of its events. The first one creates the stream.
    pub lines: Vec<(Line, u64)>,
    /// For a stream that exists already.
    pub labels: Labels,
}

/// What the events of a request say about their stream.
#[derive(Debug)]
pub struct Labels {
    /// The stream.
    pub key: StreamKey,
    /// The outline of these events.
    pub sent: Outline,
    /// Otherwise the stream has only log records.
    pub is_trace: bool,
    fixed: Arc<Map<String, Value>>,
}

impl Labels {
    /// The change for a stream with this outline and these attributes, if it needs one.
    pub fn patch(&self, whole: &Outline, present: &Attributes) -> Option<Op> {
        let found = serde_json::from_str(present.as_str()).unwrap_or_default();
        let patch = self.changes(whole, &found)?;
        Some(Op::PatchAttributes(PatchAttributes { key: self.key.clone(), patch, expected_tag: Some(present.tag()) }))
    }

    /// Whether a stream with these attributes needs the [timer](Labels::abandon_timer).
    pub fn may_be_abandoned(&self, present: &Attributes) -> bool {
        let is_fixed = self.fixed.contains_key("status") || self.fixed.contains_key("error");
        !is_fixed && abandon::is_running_agent(present)
    }

    /// Sets the timer that fails the run after this time without an event.
    pub fn abandon_timer(&self, idle_ms: u64) -> Op {
        abandon::set_timer(self.key.clone(), idle_ms)
    }

    /// The attributes of a new stream, with those of the header.
    fn first(&self, given: Option<&Attributes>) -> Option<Attributes> {
        let patch = self.changes(&self.sent, &Map::new());
        let both = patch.and_then(|patch| given.cloned().unwrap_or_default().patched(&patch).ok());
        both.or_else(|| given.cloned())
    }

    fn changes(&self, whole: &Outline, present: &Map<String, Value>) -> Option<AttributePatch> {
        let mut changes = whole.changes(&self.sent, present);
        changes.retain(|key, _| !self.fixed.contains_key(key));
        if changes.is_empty() {
            return None;
        }
        AttributePatch::parse(&serde_json::to_vec(&changes).ok()?).ok()
    }
}

fn text_in(attributes: &[KeyValue], names: &[&str]) -> Option<String> {
    names.iter().find_map(|name| {
        match attributes.iter().find(|pair| pair.key == *name)?.value.as_ref()?.value.as_ref()? {
            Any::StringValue(text) if !text.is_empty() => Some(text.chars().take(LABEL_CHARS_MAX + 1).collect()),
            Any::IntValue(number) => Some(number.to_string()),
            _ => None,
        }
    })
}

/// The name of the stream of an item, after the prefix.
fn name_of(item: &Item<'_>) -> Result<String, &'static str> {
    let is_id = |id: &[u8], length| id.len() == length && id.iter().any(|byte| *byte != 0);
    match item.record {
        Record::Span(span) if !is_id(&span.trace_id, 16) => Err("it needs a trace id of 16 bytes that are not all 0"),
        Record::Span(span) if !is_id(&span.span_id, 8) => Err("it needs a span id of 8 bytes that are not all 0"),
        Record::Span(Span { trace_id, .. }) => Ok(events::hex(trace_id)),
        Record::Log(log) if is_id(&log.trace_id, 16) => Ok(events::hex(&log.trace_id)),
        Record::Log(log) => Ok(name_without_trace(log, &item.resource.attributes)),
    }
}

/// A stream for each conversation can be erased with it. A stream for each day does not grow for ever.
fn name_without_trace(log: &LogRecord, resource: &[KeyValue]) -> String {
    let segment = |text: String| -> String {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
        text.bytes()
            .map(|byte| if is_plain(byte.into()) { char::from(byte).into() } else { format!("~{byte:02X}") })
            .take(100)
            .collect()
    };
    if let Some(conversation) = text_in(&log.attributes, &CONVERSATION).or_else(|| text_in(resource, &CONVERSATION)) {
        return format!("logs/conversation-{}", segment(conversation));
    }
    let nanos = if log.time_unix_nano == 0 { log.observed_time_unix_nano } else { log.time_unix_nano };
    let time = OffsetDateTime::from_unix_timestamp_nanos(nanos.into()).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    format!(
        "logs/{}-{}",
        segment(text_in(resource, &["service.name"]).unwrap_or_else(|| "unknown".to_owned())),
        time.date()
    )
}

/// The appends to a stream, with the number of their events.
type Appends = Vec<(Vec<u8>, u64)>;

/// The items of a request so far.
pub(super) struct Collected<'a> {
    destination: &'a Destination,
    streams: BTreeMap<String, (Appends, Labels)>,
    event: Vec<u8>,
    rejected: Rejected,
    records: u64,
    bytes: usize,
}

impl<'a> Collected<'a> {
    pub(super) fn new(destination: &'a Destination) -> Self {
        Collected {
            destination,
            streams: BTreeMap::new(),
            event: Vec::new(),
            rejected: Rejected::default(),
            records: 0,
            bytes: 0,
        }
    }

    pub(super) fn add(&mut self, item: Result<Item<'_>, &str>) -> Result<(), ProtocolError> {
        self.records += 1;
        match item.map(|item| self.store(&item)) {
            Ok(Ok(())) => {}
            Ok(Err(reason)) => self.rejected.add(1, &reason),
            Err(reason) => self.rejected.add(1, reason),
        }
        let is_within =
            self.bytes <= STORED_BYTES_MAX && self.records <= RECORDS_MAX && self.streams.len() <= STREAMS_MAX;
        if is_within { Ok(()) } else { Err(ProtocolError::OtlpTooLarge) }
    }

    /// The size of the events so far.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    fn store(&mut self, item: &Item<'_>) -> Result<(), String> {
        let name = name_of(item)?;
        self.event.clear();
        let written = events::write(item, &mut self.event);
        // A rejected event has cost time, too.
        self.bytes += self.event.len();
        written?;
        let (appends, labels) = match self.streams.entry(name) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let Destination { template, prefix, fixed } = self.destination;
                let key = path::stream_key(&template.key.bucket, &format!("{prefix}{}", new.key()))
                    .map_err(|error| error.to_string())?;
                let is_trace = !new.key().starts_with("logs/");
                new.insert((Vec::new(), Labels { key, sent: Outline::default(), is_trace, fixed: fixed.clone() }))
            }
        };
        // The largest span is often that of the agent, which knows whether the run has failed.
        labels.sent.add(&self.event);
        if self.event.len() > APPEND_BYTES_MAX {
            return Err("it has more than 16 MiB as JSON: set OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT".to_owned());
        }
        match appends.last_mut().filter(|(bytes, _)| bytes.len() + self.event.len() <= APPEND_BYTES) {
            Some((bytes, count)) => {
                bytes.extend_from_slice(&self.event);
                *count += 1;
            }
            None => appends.push((self.event.clone(), 1)),
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Batch {
        let json = ContentType::parse("application/json");
        let trace = |(appends, labels): (Appends, Labels)| {
            let first = labels.first(self.destination.template.attributes());
            let mut create = Some(Box::new(self.destination.template.clone().with_attributes(first)));
            create.iter_mut().for_each(|create| create.key = labels.key.clone());
            let line = |(bytes, count): (Vec<u8>, u64)| {
                let append = AppendParts::plain(labels.key.clone(), Some(json.clone()));
                (
                    Line {
                        append,
                        data: StoredBody::of_messages(bytes),
                        create: create.take(),
                        envelope_bytes: 0,
                        sequence: None,
                    },
                    count,
                )
            };
            Trace { lines: appends.into_iter().map(line).collect(), labels }
        };
        let traces = self.streams.into_values().filter(|(appends, _)| !appends.is_empty()).map(trace).collect();
        Batch { traces, rejected: self.rejected, bytes: self.bytes }
    }
}

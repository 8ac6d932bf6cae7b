//! Sorts the events of a request into their streams, and finds the attributes of these streams.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value as Any;
use opentelemetry_proto::tonic::logs::v1::LogRecord;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{Span, SpanFlags};
use serde_json::{Map, Value};
use time::OffsetDateTime;
use ursula_common::limits::APPEND_BYTES_MAX;
use ursula_common::verb::{Op, PatchAttributes};
use ursula_common::{AttributePatch, Attributes, ContentType, StreamKey};

use super::events::{self, Item, Record};
use super::response::Rejected;
use crate::body::StoredBody;
use crate::multi_append::Line;
use crate::{AppendParts, CreateParts, ProtocolError, attributes, path};

/// The events of one request. Each repeats its resource, so they can be much larger than its body.
const STORED_BYTES_MAX: usize = 4 * APPEND_BYTES_MAX;
/// Spans or log records in one request.
const RECORDS_MAX: u64 = 100_000;
/// Streams of one request. The collector's batches have 8,192 spans.
const STREAMS_MAX: usize = 10_000;
/// A longer attribute of a stream is cut. All of them fit into the attributes, also as escapes.
const LABEL_CHARS_MAX: usize = 100;
/// The attributes that name a conversation, and those that name a model, the best first.
const CONVERSATION: [&str; 3] = ["gen_ai.conversation.id", "session.id", "langsmith.metadata.thread_id"];
const MODEL: [&str; 3] = ["gen_ai.response.model", "gen_ai.request.model", "llm.model_name"];

/// Where the events of a request go.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Destination {
    /// The settings of new streams, with a name that one can have.
    pub(super) template: CreateParts,
    pub(super) prefix: String,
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

/// What some events say about their stream.
#[derive(Debug)]
pub struct Labels {
    /// The stream.
    pub key: StreamKey,
    known: Map<String, Value>,
    top: Rank,
}

/// How well a span describes its trace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// There are only log records.
    None,
    Inner,
    /// Its parent is in another process, which may never send its spans here.
    Outermost,
    Root,
}

impl Labels {
    /// The change for a stream with these attributes, if it needs one. A better span replaces what a worse one has said; otherwise only
    /// missing attributes are added, so the order of requests does not matter.
    pub fn patch(&self, present: &Attributes) -> Option<Op> {
        let found: Map<String, Value> = serde_json::from_str(present.as_str()).unwrap_or_default();
        let is_running = found.get("status").is_none_or(|status| status == "running");
        let replaces = self.top == Rank::Root || (self.top == Rank::Outermost && is_running);
        let is_news = |key: &String, value: &Value| match found.get(key) {
            Some(old) => replaces && old != value,
            None => !value.is_null() && (replaces || key != "error"),
        };
        let changes = self.known.iter().filter(|(key, value)| is_news(key, value));
        let changes: BTreeMap<_, _> = changes.collect();
        let patch = AttributePatch::parse(&serde_json::to_vec(&changes).ok().filter(|_| !changes.is_empty())?).ok()?;
        Some(Op::PatchAttributes(PatchAttributes { key: self.key.clone(), patch, expected_tag: Some(present.tag()) }))
    }

    fn note(&mut self, item: &Item<'_>) {
        let (own, rank) = match item.record {
            Record::Span(span) => (&span.attributes, rank_of(span)),
            Record::Log(log) => (&log.attributes, Rank::None),
        };
        let is_better = rank > self.top;
        let resource = &item.resource.attributes;
        for (key, names) in [("service", &["service.name"][..]), ("conversation", &CONVERSATION), ("model", &MODEL)] {
            if (is_better || !self.known.contains_key(key))
                && let Some(text) =
                    text_in(own, names).filter(|_| key != "service").or_else(|| text_in(resource, names))
            {
                self.known.insert(key.to_owned(), cut(&text));
            }
        }
        if let (Record::Span(span), true) = (item.record, is_better) {
            self.top = rank;
            self.known.extend(outcome(span, rank).into_iter().map(|(key, value)| (key.to_owned(), value)));
        }
    }
}

fn rank_of(span: &Span) -> Rank {
    let remote = SpanFlags::ContextHasIsRemoteMask as u32 | SpanFlags::ContextIsRemoteMask as u32;
    match span.parent_span_id.iter().all(|byte| *byte == 0) {
        true => Rank::Root,
        false if span.flags & remote == remote => Rank::Outermost,
        false => Rank::Inner,
    }
}

fn outcome(span: &Span, rank: Rank) -> Vec<(&'static str, Value)> {
    let title = ("title", cut(&span.name));
    if rank == Rank::Inner {
        return vec![title, ("status", "running".into())];
    }
    let failure = span.status.as_ref().filter(|status| status.code == StatusCode::Error as i32);
    let error = failure.map(|status| match status.message.as_str() {
        "" => {
            span.events.iter().find_map(|event| text_in(&event.attributes, &["exception.message"])).unwrap_or_default()
        }
        message => message.to_owned(),
    });
    vec![
        title,
        ("status", if failure.is_some() { "failed" } else { "done" }.into()),
        ("error", error.filter(|error| !error.is_empty()).map_or(Value::Null, |error| cut(&error))),
        ("duration_ms", (events::duration_ms(span).round() as u64).into()),
    ]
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

fn cut(text: &str) -> Value {
    text.chars().take(LABEL_CHARS_MAX).collect::<String>().into()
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

    fn store(&mut self, item: &Item<'_>) -> Result<(), String> {
        let name = name_of(item)?;
        self.event.clear();
        let written = events::write(item, &mut self.event);
        // A rejected event has cost time, too.
        self.bytes += self.event.len();
        written?;
        if self.event.len() > APPEND_BYTES_MAX {
            return Err("it has more than 16 MiB as JSON".to_owned());
        }
        let (appends, labels) = match self.streams.entry(name) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let Destination { template, prefix } = self.destination;
                let key = path::stream_key(&template.key.bucket, &format!("{prefix}{}", new.key()))
                    .map_err(|error| error.to_string())?;
                new.insert((Vec::new(), Labels { key, known: Map::new(), top: Rank::None }))
            }
        };
        labels.note(item);
        match appends.last_mut().filter(|(bytes, _)| bytes.len() + self.event.len() <= APPEND_BYTES_MAX) {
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
            let first = serde_json::to_vec(&labels.known).ok().and_then(|json| attributes::first(&json).ok()?);
            let mut create = Some(Box::new(self.destination.template.clone().with_attributes(first)));
            create.iter_mut().for_each(|create| create.key = labels.key.clone());
            let line = |(bytes, count): (Vec<u8>, u64)| {
                let append = AppendParts::plain(labels.key.clone(), Some(json.clone()));
                (Line { append, data: StoredBody::of_messages(bytes), create: create.take(), envelope_bytes: 0 }, count)
            };
            Trace { lines: appends.into_iter().map(line).collect(), labels }
        };
        Batch { traces: self.streams.into_values().map(trace).collect(), rejected: self.rejected, bytes: self.bytes }
    }
}

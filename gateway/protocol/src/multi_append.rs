//! POST to `__ds/append`: each line of the body is an append to another stream, and gets a line in the response.
//!
//! A line has the rules and the errors of the headers that it stands for.

mod results;

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use encoding_rs::Encoding;
use http::{HeaderMap, HeaderValue};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use ursula_common::limits::{LINE_BYTES_MAX, LINES_MAX};
use ursula_common::{BucketName, ClientOffset, ContentType, Offset, StreamName};

use crate::append::{checked_producer, checked_stream_seq};
use crate::body::StoredBody;
use crate::headers::{self, CONTENT_TYPE, IF_MATCH, PRODUCER_ID, STREAM_CLOSED, STREAM_EXPECTED_OFFSET, STREAM_SEQ};
use crate::response::JSON;
use crate::{AppendParts, CreateParts, ProtocolError, attributes, path, query};
pub use results::{Outcome, Results};

/// The longest `wait`.
const WAIT_MS_MAX: u64 = 60_000;
/// What a line may have besides its data without paying for it: the longest name and producer, and the names of the members.
const ENVELOPE_BYTES_MAX: usize = 2048;
/// Characters of a line that an error quotes.
const SHOWN_MAX: usize = 300;

/// The head of the request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MultiAppendParts {
    /// The bucket of all streams.
    pub bucket: BucketName,
    /// After this time the response has the results that there are.
    pub wait: Option<Duration>,
}

/// A valid line.
#[derive(Debug)]
pub struct Line {
    /// The append, without its data.
    pub append: AppendParts,
    /// Its data.
    pub data: StoredBody,
    /// What must be created first.
    pub create: Option<Box<CreateParts>>,
    /// The bytes that a plain append has in its head, where no quota counts them.
    pub envelope_bytes: usize,
}

/// A line or the reason for its refusal, with its number from 1.
pub type NumberedLine = (usize, Result<Line, ProtocolError>);

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct Members<'a> {
    #[serde(borrow)]
    stream: Cow<'a, str>,
    #[serde(borrow, default, deserialize_with = "also_null")]
    data: Option<&'a RawValue>,
    #[serde(borrow)]
    producer: Option<ProducerMembers<'a>>,
    close: Option<bool>,
    if_match: Option<String>,
    stream_seq: Option<String>,
    #[serde(borrow)]
    create: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with id, epoch and seq")]
struct ProducerMembers<'a> {
    #[serde(borrow)]
    id: Cow<'a, str>,
    epoch: u64,
    seq: u64,
}

/// The members of `create` that stand for a header.
#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "snake_case")]
enum Setting {
    Attributes,
    ExpiresAt,
    Fold,
    RetentionMaxAge,
    RetentionMaxBytes,
    RetentionMaxSnapshots,
    RetentionSnapshot,
    Ttl,
}

/// `null` is a message.
fn also_null<'de, D: Deserializer<'de>>(from: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}

impl MultiAppendParts {
    pub(crate) fn parse(bucket: BucketName, text: Option<&str>, headers: &HeaderMap) -> Result<Self, ProtocolError> {
        headers::check_length(headers)?;
        let in_lines = [PRODUCER_ID, STREAM_CLOSED, STREAM_SEQ, STREAM_EXPECTED_OFFSET, IF_MATCH];
        if let Some(name) = in_lines.into_iter().find(|name| headers.contains_key(name)) {
            return Err(headers::invalid(name, "is not supported here: each line has its own member for it"));
        }
        let wait = query::text(text, "wait")?.map(|ms| {
            let ms = headers::digits(&ms).filter(|ms| (1..=WAIT_MS_MAX).contains(ms));
            ms.map(Duration::from_millis).ok_or(query::invalid("wait", "must be milliseconds, from 1 to 60000"))
        });
        Ok(MultiAppendParts { bucket, wait: wait.transpose()? })
    }

    /// Parses the lines that are not blank. The body may have a byte order mark of UTF-8 or UTF-16, and any line ends.
    ///
    /// # Errors
    /// If the body has no line, or too many.
    pub fn lines(&self, body: &[u8]) -> Result<Vec<NumberedLine>, ProtocolError> {
        let body = in_utf8(body)?;
        let texts: Vec<&[u8]> = split(&body).take(LINES_MAX + 1).collect();
        if texts.len() > LINES_MAX {
            return Err(ProtocolError::TooManyLines);
        }
        let (json, mut named) = (ContentType::parse("application/json"), HashSet::with_capacity(texts.len()));

        // Lines are large, so their vector must not grow.
        let mut lines = Vec::with_capacity(texts.len());
        for (number, text) in (1..).zip(texts).filter(|(_, text)| !text.trim_ascii().is_empty()) {
            lines.push((number, self.line(text, &json, &mut named)));
        }
        if lines.is_empty() { Err(ProtocolError::NoLines) } else { Ok(lines) }
    }

    fn line(&self, text: &[u8], json: &ContentType, named: &mut HashSet<StreamName>) -> Result<Line, ProtocolError> {
        if text.len() > LINE_BYTES_MAX {
            return Err(ProtocolError::LineTooLarge);
        }
        let text = str::from_utf8(text).map_err(|_| ProtocolError::InvalidJson("it is not UTF-8".to_owned()))?;
        // The library would also take a list of the values.
        if text.trim_ascii_start().starts_with('[') {
            return Err(invalid("it must be an object"));
        }
        let members: Members<'_> = serde_json::from_str(text).map_err(unparsed)?;
        let key = path::stream_key(&self.bucket, &members.stream)?;
        // A group can hold an op back and accept the next one, so two lines would have no order.
        if !named.insert(key.name.clone()) {
            return Err(invalid("an earlier line has the same stream: put all its messages into one array"));
        }
        let producer = members.producer.map(|it| checked_producer(it.id.trim_ascii(), Some(it.epoch), Some(it.seq)));
        let offset = |text: String| {
            text.parse().map_err(|_| headers::invalid(IF_MATCH, "must be an offset that this stream returned"))
        };
        let expected_offset: Option<ClientOffset> = members.if_match.map(offset).transpose()?;
        let append = AppendParts {
            key,
            content_type: Some(json.clone()),
            close: members.close.unwrap_or_default(),
            producer: producer.transpose()?,
            stream_seq: members.stream_seq.map(|text| checked_stream_seq(text.trim_ascii())).transpose()?,
            expected_offset,
            if_match: true,
        };
        let data = match members.data.map(|data| StoredBody::of_json(data.get())).transpose()? {
            Some(data) if data.is_empty() => return Err(ProtocolError::EmptyArray),
            Some(data) => data,
            None if append.close => StoredBody::EMPTY,
            None => return Err(invalid("it needs data, or close")),
        };
        // A stream that is new would refuse the others, and stay empty.
        let can_be_first = append.producer.as_ref().is_none_or(|producer| producer.seq == 0)
            && expected_offset.is_none_or(|offset| offset == ClientOffset::from(Offset::ZERO));
        let create = members.create.map(|settings| creation(&append, settings)).transpose()?;
        let envelope_bytes = (text.len() + 1 - members.data.map_or(0, |data| data.get().len())).min(ENVELOPE_BYTES_MAX);
        Ok(Line { append, data, create: create.filter(|_| can_be_first), envelope_bytes })
    }
}

fn creation(append: &AppendParts, settings: &RawValue) -> Result<Box<CreateParts>, ProtocolError> {
    let settings: BTreeMap<Setting, &RawValue> = serde_json::from_str(settings.get())
        .map_err(|error| invalid(&format!("create must be an object with settings, or an empty one: {error}")))?;
    let (mut sent, mut first_attributes) = (HeaderMap::from_iter([(CONTENT_TYPE, JSON)]), None);
    for (setting, value) in settings.into_iter().filter(|(_, value)| value.get() != "null") {
        let name = match setting {
            Setting::Attributes => {
                first_attributes = attributes::first(value.get().as_bytes())?;
                continue;
            }
            Setting::RetentionSnapshot if value.get() == "false" => continue,
            Setting::ExpiresAt => headers::STREAM_EXPIRES_AT,
            Setting::Fold => headers::STREAM_FOLD,
            Setting::RetentionMaxAge => headers::STREAM_RETENTION_MAX_AGE,
            Setting::RetentionMaxBytes => headers::STREAM_RETENTION_MAX_BYTES,
            Setting::RetentionMaxSnapshots => headers::STREAM_RETENTION_MAX_SNAPSHOTS,
            Setting::RetentionSnapshot => headers::STREAM_RETENTION_SNAPSHOT,
            Setting::Ttl => headers::STREAM_TTL,
        };
        let text = serde_json::from_str::<String>(value.get()).unwrap_or_else(|_| value.get().to_owned());
        let value =
            HeaderValue::try_from(text).map_err(|_| headers::invalid(name.clone(), "must be plain ASCII text"))?;
        sent.insert(name, value);
    }
    Ok(Box::new(CreateParts::parse(append.key.clone(), &sent)?.with_attributes(first_attributes)))
}

fn in_utf8(body: &[u8]) -> Result<Cow<'_, [u8]>, ProtocolError> {
    match Encoding::for_bom(body) {
        None => Ok(body.into()),
        Some((encoding, mark)) if encoding == encoding_rs::UTF_8 => Ok(body[mark..].into()),
        Some((encoding, mark)) => {
            let text = encoding.decode_without_bom_handling_and_without_replacement(&body[mark..]);
            let text = text.ok_or_else(|| ProtocolError::InvalidJson("it is damaged UTF-16".to_owned()))?;
            Ok(text.into_owned().into_bytes().into())
        }
    }
}

/// The lines without their ends, which are LF, CRLF or CR.
fn split(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        rest.first()?;
        let (line, end) = rest.split_at(memchr::memchr2(b'\n', b'\r', rest).unwrap_or(rest.len()));
        rest = end.strip_prefix(b"\r\n").or(end.get(1..)).unwrap_or_default();
        Some(line)
    })
}

fn unparsed(error: serde_json::Error) -> ProtocolError {
    if error.is_data() { invalid(&error.to_string()) } else { ProtocolError::InvalidJson(error.to_string()) }
}

fn invalid(problem: &str) -> ProtocolError {
    ProtocolError::InvalidLine(problem.chars().take(SHOWN_MAX).collect())
}

#[cfg(test)]
mod tests;

//! POST to `__ds/append`: each line of the body is an append, and gets a line in the response.
//!
//! A line has the rules and the errors of the headers that it stands for.

mod results;

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use encoding_rs::Encoding;
use http::{HeaderMap, HeaderValue};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use ursula_common::limits::{LINE_BYTES_MAX, LINES_MAX};
use ursula_common::{BucketName, ClientOffset, ContentType, Offset, StreamKey, StreamName};

use crate::append::{checked_producer, checked_stream_seq};
use crate::body::{self, StoredBody};
use crate::headers::{self, CONTENT_TYPE, IF_MATCH, PRODUCER_ID, STREAM_CLOSED, STREAM_EXPECTED_OFFSET, STREAM_SEQ};
use crate::{AppendParts, CreateParts, ProtocolError, attributes, path, query, response};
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
    /// Whether all lines are one sequence, and not only those of each stream.
    pub is_ordered: bool,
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
    /// Lines with the same sequence must be applied in order. A line that depends on no other has none.
    pub sequence: Option<usize>,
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
    base64: Option<String>,
    content_type: Option<String>,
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
        let is_ordered = match query::text(text, "order")?.as_deref() {
            None => false,
            Some("lines") => true,
            Some(_) => return Err(query::invalid("order", "must be lines, or omitted")),
        };

        Ok(MultiAppendParts { bucket, wait: wait.transpose()?, is_ordered })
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
        let json = ContentType::parse("application/json");
        let mut sequences = Sequences(HashMap::with_capacity(texts.len()));

        // Lines are large, so their vector must not grow.
        let mut lines = Vec::with_capacity(texts.len());
        for (number, text) in (1..).zip(texts).filter(|(_, text)| !text.trim_ascii().is_empty()) {
            let mut name = None;
            let line = self.line(text, &json, &mut name);
            lines.push((number, line));

            match (self.is_ordered, name) {
                (true, _) => sequences.add_last(None, &mut lines),
                (false, Some(name)) => sequences.add_last(Some(name), &mut lines),
                (false, None) => {}
            }
        }
        if lines.is_empty() { Err(ProtocolError::NoLines) } else { Ok(lines) }
    }

    /// Sets `name` as soon as it is known, so that an invalid line belongs to its stream, too.
    fn line(&self, text: &[u8], json: &ContentType, name: &mut Option<StreamName>) -> Result<Line, ProtocolError> {
        if text.len() > LINE_BYTES_MAX {
            *name = name_in(text);
            return Err(ProtocolError::LineTooLarge);
        }

        let members = members(text).inspect_err(|_| *name = name_in(text))?;
        let key = path::stream_key(&self.bucket, &members.stream)?;
        *name = Some(key.name.clone());

        let append = members.append(key, json)?;
        let data = members.body(&append)?;

        // A stream that is new would refuse the others, and stay empty.
        let can_be_first = append.producer.as_ref().is_none_or(|producer| producer.seq == 0)
            && append.expected_offset.is_none_or(|offset| offset == ClientOffset::from(Offset::ZERO));
        let create = members.create.map(|settings| creation(&append, settings)).transpose()?;

        let envelope_bytes = (text.len() + 1 - members.content_bytes()).min(ENVELOPE_BYTES_MAX);
        Ok(Line { append, data, create: create.filter(|_| can_be_first), envelope_bytes, sequence: None })
    }
}

/// The index of the last line so far of each stream, or of all streams together.
struct Sequences(HashMap<Option<StreamName>, usize>);

impl Sequences {
    /// Joins the last line to the one before it in its sequence. After an invalid line, it is refused.
    fn add_last(&mut self, name: Option<StreamName>, lines: &mut [NumberedLine]) {
        let index = lines.len() - 1;
        let Some(before) = self.0.insert(name, index) else { return };

        let sequence = lines[before].1.as_mut().ok().map(|line| *line.sequence.get_or_insert(before));
        match (&mut lines[index].1, sequence) {
            (Ok(line), Some(_)) => line.sequence = sequence,
            (line @ Ok(_), None) => *line = Err(ProtocolError::EarlierLineFailed),
            (Err(_), _) => {}
        }
    }
}

fn members(text: &[u8]) -> Result<Members<'_>, ProtocolError> {
    let text = str::from_utf8(text).map_err(|_| ProtocolError::InvalidJson("it is not UTF-8".to_owned()))?;
    // The library would also take a list of the values.
    if text.trim_ascii_start().starts_with('[') {
        return Err(invalid("it must be an object"));
    }

    serde_json::from_str(text).map_err(unparsed)
}

/// The stream of a line whose other members are not valid.
fn name_in(text: &[u8]) -> Option<StreamName> {
    #[derive(Deserialize)]
    struct Named {
        stream: String,
    }

    StreamName::parse(&serde_json::from_slice::<Named>(text).ok()?.stream).ok()
}

impl Members<'_> {
    fn append(&self, key: StreamKey, json: &ContentType) -> Result<AppendParts, ProtocolError> {
        let content_type = match (&self.content_type, &self.base64) {
            (Some(text), _) => body::checked_type(text)?.ok_or(ProtocolError::MissingContentType)?,
            (None, Some(_)) => ContentType::parse("application/octet-stream"),
            (None, None) => json.clone(),
        };
        let producer = |it: &ProducerMembers<'_>| checked_producer(it.id.trim_ascii(), Some(it.epoch), Some(it.seq));
        let offset = |text: &str| {
            text.parse().map_err(|_| headers::invalid(IF_MATCH, "must be an offset that this stream returned"))
        };

        Ok(AppendParts {
            key,
            content_type: Some(content_type),
            close: self.close.unwrap_or_default(),
            expected_offset: self.if_match.as_deref().map(offset).transpose()?,
            producer: self.producer.as_ref().map(producer).transpose()?,
            stream_seq: self.stream_seq.as_ref().map(|text| checked_stream_seq(text.trim_ascii())).transpose()?,
            if_match: true,
        })
    }

    fn body(&self, append: &AppendParts) -> Result<StoredBody, ProtocolError> {
        let is_json = self.content_type.is_none() || append.content_type.as_ref().is_some_and(ContentType::is_json);

        let bytes: Bytes = match (self.data, &self.base64) {
            (Some(data), None) if is_json => {
                let messages = StoredBody::of_json(data.get())?;
                return if messages.is_empty() { Err(ProtocolError::EmptyArray) } else { Ok(messages) };
            }
            (Some(data), None) => {
                let text = serde_json::from_str::<String>(data.get());
                text.map_err(|_| invalid("with this content_type, data must be a string of whole characters"))?.into()
            }
            (None, Some(text)) => STANDARD.decode(text).map_err(|error| invalid(&format!("base64: {error}")))?.into(),
            (Some(_), Some(_)) => return Err(invalid("it has both data and base64")),
            (None, None) if append.close => Bytes::new(),
            (None, None) => return Err(invalid("it needs data or base64, or close")),
        };
        append.store(bytes)
    }

    fn content_bytes(&self) -> usize {
        self.data.map_or(0, |data| data.get().len()) + self.base64.as_ref().map_or(0, String::len)
    }
}

fn creation(append: &AppendParts, settings: &RawValue) -> Result<Box<CreateParts>, ProtocolError> {
    let settings: BTreeMap<Setting, &RawValue> = serde_json::from_str(settings.get())
        .map_err(|error| invalid(&format!("create must be an object with settings, or an empty one: {error}")))?;
    let mut sent =
        HeaderMap::from_iter(append.content_type.iter().map(|it| (CONTENT_TYPE, response::content_type(it))));
    let mut first_attributes = None;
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

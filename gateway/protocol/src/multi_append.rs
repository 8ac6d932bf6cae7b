//! POST to `__ds/append`: each line of the body is an append, and gets a line in the response.
//!
//! A line has the rules and the errors of the headers that it stands for.

mod members;
mod results;

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use bytes::BytesMut;
use encoding_rs::Encoding;
use foldhash::fast::RandomState;
use http::{HeaderMap, HeaderValue};
use serde::Deserialize;
use serde_json::value::RawValue;
use ursula_common::limits::{LINE_BYTES_MAX, LINES_MAX};
use ursula_common::{BucketName, ClientOffset, ContentType, Offset, StreamName};

use crate::body::StoredBody;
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
        let last_lines = HashMap::with_capacity_and_hasher(texts.len(), RandomState::default());
        let mut sequences = Sequences { last_lines, last_unnamed: 0 };
        let mut buffer = BytesMut::with_capacity(body.len());

        // Lines are large, so their vector must not grow.
        let mut lines = Vec::with_capacity(texts.len());
        for (number, text) in (1..).zip(texts).filter(|(_, text)| !text.trim_ascii().is_empty()) {
            let mut name = None;
            let line = self.line(text, &json, &mut buffer, &mut name);
            lines.push((number, line));

            match (self.is_ordered, name) {
                (true, _) => sequences.add_last(None, &mut lines),
                (false, Some(name)) => sequences.add_last(Some(name), &mut lines),
                (false, None) => sequences.last_unnamed = lines.len() - 1,
            }
        }
        if lines.is_empty() { Err(ProtocolError::NoLines) } else { Ok(lines) }
    }

    /// Sets `name` as soon as it is known, so that an invalid line belongs to its stream, too.
    fn line(
        &self,
        text: &[u8],
        json: &ContentType,
        buffer: &mut BytesMut,
        name: &mut Option<StreamName>,
    ) -> Result<Line, ProtocolError> {
        if text.len() > LINE_BYTES_MAX {
            *name = members::name_in(text);
            return Err(ProtocolError::LineTooLarge);
        }

        let mut members = members::parse(text, buffer).inspect_err(|_| *name = members::name_in(text))?;
        let key = path::stream_key(&self.bucket, &members.stream)?;
        *name = Some(key.name.clone());

        let append = members.append(key, json)?;
        let envelope_bytes = (text.len() + 1 - members.content_bytes()).min(ENVELOPE_BYTES_MAX);
        let data = members.take_body(&append)?;

        // A stream that is new would refuse the others, and stay empty.
        let can_be_first = append.producer.as_ref().is_none_or(|producer| producer.seq == 0)
            && append.expected_offset.is_none_or(|offset| offset == ClientOffset::from(Offset::ZERO));
        let create = members.create.map(|settings| creation(&append, settings)).transpose()?;

        Ok(Line { append, data, create: create.filter(|_| can_be_first), envelope_bytes, sequence: None })
    }
}

/// The sequences of the lines so far, by their indexes.
struct Sequences {
    /// The last line of each stream, or of all streams together.
    last_lines: HashMap<Option<StreamName>, usize, RandomState>,
    /// The last line whose stream is not known. It may belong to any sequence around it.
    last_unnamed: usize,
}

impl Sequences {
    /// Joins the last line to the one before it in its sequence. After an invalid line, it is refused.
    fn add_last(&mut self, name: Option<StreamName>, lines: &mut [NumberedLine]) {
        let index = lines.len() - 1;
        let Some(before) = self.last_lines.insert(name, index) else { return };

        let valid = lines[before].1.as_mut().ok().filter(|_| before >= self.last_unnamed);
        let sequence = valid.map(|line| *line.sequence.get_or_insert(before));
        match (&mut lines[index].1, sequence) {
            (Ok(line), Some(_)) => line.sequence = sequence,
            (line @ Ok(_), None) => *line = Err(ProtocolError::EarlierLineFailed),
            (Err(_), _) => {}
        }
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

fn invalid(problem: &str) -> ProtocolError {
    ProtocolError::InvalidLine(problem.chars().take(SHOWN_MAX).collect())
}

#[cfg(test)]
mod tests;

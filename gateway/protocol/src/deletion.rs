//! Deletions: trims, the list of the streams that a bucket keeps, their return, and erasures.

use bytes::Bytes;
use http::Response;
use serde::Serialize;
use ursula_common::limits::STREAM_NAME_BYTES_MAX;
use ursula_common::selection::Part;
use ursula_common::verb::StreamInfo;
use ursula_common::{BucketName, Error, Millis, Offset, StreamId, StreamKey, StreamName};

use crate::fold_name::plain_type;
use crate::headers::{self, STREAM_EARLIEST_OFFSET};
pub use crate::path::{DeletionRoute, ErasureId};
use crate::query::{self, list_limit};
use crate::refuse::Refusal;
use crate::response::{self, offset};
use crate::{ProtocolError, at, path, status};

/// The most forks that a refusal names.
pub const NAMED_FORKS_MAX: usize = 100;

/// A page of the deleted streams of a bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedParts {
    /// The bucket.
    pub bucket: BucketName,
    /// Only names with this prefix.
    pub prefix: String,
    /// The stored name of the last stream of the page before.
    pub after: Option<StreamName>,
    /// The most streams to return.
    pub limit: u32,
}

impl DeletedParts {
    pub(crate) fn parse(bucket: BucketName, text: Option<&str>) -> Result<DeletedParts, ProtocolError> {
        let cursor = |after: String| {
            let kept =
                after.split_once(':').and_then(|(id, name)| Some(StreamName::parse(name).ok()?.kept(stream_id(id)?)));
            kept.ok_or(ProtocolError::InvalidQuery { name: "after", problem: "must be the `next` of the page before" })
        };
        let (prefix, after) = (prefix(text)?.unwrap_or_default(), query::text(text, "after")?.map(cursor).transpose()?);
        Ok(DeletedParts { bucket, prefix, after, limit: list_limit(text)? })
    }
}

/// Brings a deleted stream back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UndeleteParts {
    /// The name that the stream had.
    pub key: StreamKey,
    /// Which of the deleted streams of that name; without it, the one that was deleted last.
    pub id: Option<StreamId>,
    /// The name that it gets.
    pub target: StreamKey,
}

pub(crate) fn undelete(bucket: &BucketName, name: &str, text: Option<&str>) -> Result<UndeleteParts, ProtocolError> {
    let key = path::stream_key(bucket, name)?;
    let wrong = ProtocolError::InvalidQuery { name: "id", problem: "must be the id in the list of deleted streams" };
    let id = query::single(text, "id")?.map(|id| stream_id(&id).ok_or(wrong)).transpose()?;
    let target = stream_in(bucket, text, "as")?.unwrap_or_else(|| key.clone());
    Ok(UndeleteParts { key, id, target })
}

/// Removes streams for good.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EraseParts {
    /// The bucket.
    pub bucket: BucketName,
    /// The names of the streams.
    pub part: Part,
    /// Whether their forks are erased, too.
    pub with_forks: bool,
}

impl EraseParts {
    pub(crate) fn parse(bucket: BucketName, text: Option<&str>) -> Result<EraseParts, ProtocolError> {
        let wrong = |name, problem| Err(ProtocolError::InvalidQuery { name, problem });
        let part = match (stream_in(&bucket, text, "stream")?, prefix(text)?, query::flag(text, "all")?) {
            (Some(key), None, false) => Part::name(key.name.as_str()),
            // A variable that is not set must not erase a bucket.
            (None, Some(prefix), false) if prefix.is_empty() => {
                return wrong("prefix", "must not be empty: all=true erases all streams of the bucket");
            }
            (None, Some(prefix), false) => Part::prefix(prefix),
            (None, None, true) => Part::prefix(""),
            _ => return wrong("stream", "or prefix or all=true must say what to erase, and only one of them"),
        };
        Ok(EraseParts { bucket, part, with_forks: query::flag(text, "forks")? })
    }
}

/// The stream that a parameter names.
fn stream_in(bucket: &BucketName, text: Option<&str>, name: &'static str) -> Result<Option<StreamKey>, ProtocolError> {
    match query::single(text, name)? {
        Some(value) if value.is_empty() => Err(ProtocolError::InvalidQuery { name, problem: "must not be empty" }),
        value => value.map(|value| path::stream_key(bucket, &value)).transpose(),
    }
}

fn prefix(text: Option<&str>) -> Result<Option<String>, ProtocolError> {
    match query::single(text, "prefix")? {
        Some(prefix) if prefix.len() > STREAM_NAME_BYTES_MAX || prefix.contains(char::is_control) => {
            Err(ProtocolError::InvalidQuery {
                name: "prefix",
                problem: "must be at most 1024 bytes without control characters",
            })
        }
        prefix => Ok(prefix),
    }
}

fn stream_id(text: &str) -> Option<StreamId> {
    headers::canonical_digits(text).map(StreamId)
}

/// A deleted stream that its bucket keeps.
#[derive(Debug, Clone)]
pub struct DeletedStream {
    /// Its stored name.
    pub name: StreamName,
    /// Its metadata.
    pub info: StreamInfo,
    /// When it was deleted.
    pub deleted_at: Millis,
    /// When it ends.
    pub kept_until: Millis,
}

#[derive(Serialize)]
struct DeletedList<'a> {
    bucket: &'a str,
    streams: Vec<DeletedEntry<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

#[derive(Serialize)]
struct DeletedEntry<'a> {
    name: &'a str,
    /// Text, because JavaScript would round the number.
    id: String,
    content_type: &'a str,
    bytes: u64,
    deleted_at: String,
    kept_until: String,
}

/// A page of deleted streams. `has_more` says that others may follow.
pub fn deleted(bucket: &BucketName, streams: &[DeletedStream], has_more: bool) -> Response<Bytes> {
    let entries = streams.iter().map(|DeletedStream { name, info, deleted_at, kept_until }| DeletedEntry {
        name: name.owner(),
        id: info.id.0.to_string(),
        content_type: plain_type(&info.content_type),
        bytes: info.tail.0 - info.earliest.0,
        deleted_at: at::in_seconds(*deleted_at),
        kept_until: at::in_seconds(*kept_until),
    });
    let next = streams.last().filter(|_| has_more).map(|last| format!("{}:{}", last.info.id.0, last.name.owner()));
    response::json(status::OK, &DeletedList { bucket: bucket.as_str(), streams: entries.collect(), next })
}

#[derive(Serialize)]
struct Erasure {
    id: String,
    status: &'static str,
    requested_at: String,
    deadline: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    streams: Option<u64>,
}

/// The state of an erasure. The response to its request has the number of `erased` streams, too.
pub fn erasure(id: ErasureId, deadline: Millis, is_done: bool, erased: Option<u64>) -> Response<Bytes> {
    let body = Erasure {
        id: id.to_string(),
        status: if is_done { "done" } else { "pending" },
        requested_at: at::in_seconds(id.number),
        deadline: at::in_seconds(deadline),
        streams: erased,
    };
    let mut response = response::json(if erased.is_some() { status::ACCEPTED } else { status::OK }, &body);
    response.extensions_mut().insert(id);
    response
}

/// The refusal of an erasure because of forks. `forks` are those that the client may know.
pub fn has_forks(forks: &[StreamKey]) -> Refusal {
    let names: Vec<String> = forks.iter().take(NAMED_FORKS_MAX).map(ToString::to_string).collect();
    let message = match &names[..] {
        [] => Error::HasForks.to_string(),
        [first, others @ ..] => {
            let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
            format!("forks inherit the content ({first}{more}): nothing was erased; erase them too with forks=true")
        }
    };
    Refusal::from(Error::HasForks).with_message(message).with_forks(names)
}

/// The beginning of the stream was removed.
pub fn trimmed(earliest: Offset) -> Response<Bytes> {
    let mut response = response::new(status::NO_CONTENT, Bytes::new());
    response.headers_mut().insert(STREAM_EARLIEST_OFFSET, offset(earliest));
    response
}

#[cfg(test)]
mod tests;

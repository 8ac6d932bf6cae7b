//! Deletions: trims, the list of the streams that a bucket keeps, and their return.

use bytes::Bytes;
use http::Response;
use serde::Serialize;
use ursula_common::limits::STREAM_NAME_BYTES_MAX;
use ursula_common::verb::StreamInfo;
use ursula_common::{BucketName, ClientOffset, Millis, StreamId, StreamKey, StreamName};

use crate::fold_name::plain_type;
use crate::headers::{self, STREAM_EARLIEST_OFFSET};
pub use crate::path::DeletionRoute;
use crate::query::{self, list_limit};
use crate::response::{self, offset};
use crate::{ProtocolError, at, path, status};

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
            let kept = after
                .split_once(':')
                .and_then(|(id, name)| Some(StreamName::parse(name).ok()?.soft_deleted(stream_id(id)?)));
            kept.ok_or(ProtocolError::InvalidQuery { name: "after", problem: "must be the `next` of the page before" })
        };
        let (prefix, after) =
            (prefix(text, "prefix")?.unwrap_or_default(), query::text(text, "after")?.map(cursor).transpose()?);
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

/// The stream that a parameter names.
pub(crate) fn stream_in(
    bucket: &BucketName,
    text: Option<&str>,
    name: &'static str,
) -> Result<Option<StreamKey>, ProtocolError> {
    match query::single(text, name)? {
        Some(value) if value.is_empty() => Err(ProtocolError::InvalidQuery { name, problem: "must not be empty" }),
        value => value.map(|value| path::stream_key(bucket, &value)).transpose(),
    }
}

pub(crate) fn prefix(text: Option<&str>, name: &'static str) -> Result<Option<String>, ProtocolError> {
    match query::single(text, name)? {
        Some(prefix) if prefix.len() > STREAM_NAME_BYTES_MAX || prefix.contains(char::is_control) => {
            Err(ProtocolError::InvalidQuery { name, problem: "must be at most 1024 bytes without control characters" })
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

/// The beginning of the stream was removed.
pub fn trimmed(earliest: ClientOffset) -> Response<Bytes> {
    let mut response = response::new(status::NO_CONTENT, Bytes::new());
    response.headers_mut().insert(STREAM_EARLIEST_OFFSET, offset(earliest));
    response
}

#[cfg(test)]
mod tests;

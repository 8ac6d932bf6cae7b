//! Changes of the lifetime and the retention of existing streams, and their previews.

use bytes::Bytes;
use http::Response;
use serde::Serialize;
use ursula_common::limits::{RETENTION_BYTES_MAX, TTL_SECONDS_MAX};
use ursula_common::selection::Part;
use ursula_common::verb::{Lifetime, RetentionChange};
use ursula_common::{BucketName, Millis};

use crate::create::point_in_time;
use crate::deletion::{prefix, stream_in};
use crate::query::{self, invalid, list_limit};
use crate::{ProtocolError, fold, headers, response, status};

const SECONDS: &str = "must be a whole number of seconds from 1 to 100 years, or none";

/// Changes a page of streams, or asks what that would do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetentionParts {
    /// The bucket.
    pub bucket: BucketName,
    /// The names of the streams.
    pub part: Part,
    /// The change.
    pub change: RetentionChange,
    /// Whether it may be stricter than what a stream has.
    pub is_confirmed: bool,
    /// Whether it may trim events whose effect on a state cannot be saved first.
    pub may_lose_state: bool,
    /// Only names after this one.
    pub after: Option<String>,
    /// The most streams to look at.
    pub limit: u32,
}

impl RetentionParts {
    pub(crate) fn parse(bucket: BucketName, text: Option<&str>) -> Result<RetentionParts, ProtocolError> {
        let bytes = "must be a whole number of bytes from 1 to 2^53 - 1, or none";
        let change = RetentionChange {
            lifetime: lifetime(text)?,
            max_age: limit(text, "max-age", TTL_SECONDS_MAX, SECONDS)?,
            max_bytes: limit(text, "max-bytes", RETENTION_BYTES_MAX, bytes)?,
        };
        if change == RetentionChange::default() {
            return Err(invalid("ttl", "or expires-at, max-age or max-bytes must say what to change"));
        }

        Ok(RetentionParts {
            part: part(&bucket, text)?,
            bucket,
            change,
            is_confirmed: query::flag(text, "confirm")?,
            may_lose_state: fold::may_lose_state(text)?,
            after: query::single(text, "after")?,
            limit: list_limit(text)?,
        })
    }

    /// Refuses an end that has passed.
    ///
    /// # Errors
    /// [`ProtocolError::InvalidQuery`].
    pub fn check_time(&self, now: Millis) -> Result<(), ProtocolError> {
        match self.change.lifetime {
            Lifetime::ExpiresAt { at, .. } if at <= now => Err(invalid("expires-at", "must be in the future")),
            _ => Ok(()),
        }
    }
}

/// A variable that is not set must not select the bucket, and `user/1` must not select `user/10`.
fn part(bucket: &BucketName, text: Option<&str>) -> Result<Part, ProtocolError> {
    let is_open_ended = query::flag(text, "open-ended")?;

    match (stream_in(bucket, text, "stream")?, prefix(text, "prefix")?, query::flag(text, "all")?) {
        (Some(key), None, false) => Ok(Part::name(key.name.as_str())),
        (None, None, true) => Ok(Part::prefix("")),
        (None, Some(prefix), false) if prefix.is_empty() => {
            Err(invalid("prefix", "must not be empty: all=true changes all streams of the bucket"))
        }
        (None, Some(prefix), false) if prefix.ends_with('/') || is_open_ended => Ok(Part::prefix(prefix)),
        (None, Some(_), false) => Err(invalid(
            "prefix",
            "does not end with /, so it also selects longer names, as user/1 selects user/10: end it with /, or add \
             open-ended=true to change those, too",
        )),
        _ => Err(invalid("stream", "or prefix or all=true must say what to change, and only one of them")),
    }
}

fn lifetime(text: Option<&str>) -> Result<Lifetime, ProtocolError> {
    let ttl = limit(text, "ttl", TTL_SECONDS_MAX, SECONDS)?;
    let end = query::single(text, "expires-at")?.map(|time| (time != "none").then_some(time));
    let is_named = ttl.is_some() || end.is_some();

    match (ttl.flatten(), end.flatten()) {
        (None, None) => Ok(if is_named { Lifetime::NoDefault } else { Lifetime::Forever }),
        (Some(_), Some(_)) => Err(invalid("ttl", "cannot be combined with expires-at: send one of them")),
        (Some(seconds), None) => Ok(Lifetime::Ttl(seconds)),
        (None, Some(time)) => {
            let problem = "must be an RFC 3339 date and time with a zone, like 2030-01-31T12:00:00Z, or none";
            let at = point_in_time(&time).ok_or(invalid("expires-at", problem))?;
            Ok(Lifetime::ExpiresAt { text: time.into(), at })
        }
    }
}

/// The new value of a limit, if the request names it.
fn limit(
    text: Option<&str>,
    name: &'static str,
    most: u64,
    problem: &'static str,
) -> Result<Option<Option<u64>>, ProtocolError> {
    let parse = |value: String| match headers::canonical_digits(&value) {
        Some(limit) if (1..=most).contains(&limit) => Ok(Some(limit)),
        None if value == "none" => Ok(None),
        Some(_) | None => Err(invalid(name, problem)),
    };
    query::single(text, name)?.map(parse).transpose()
}

/// Refuses a body, which may be meant to change less.
pub fn with_body() -> ProtocolError {
    headers::invalid(headers::CONTENT_LENGTH, "must be 0: only the query says what to change, and GET is the dry run")
}

/// A stream that a request would change.
#[derive(Debug, Clone, Serialize)]
pub struct Previewed {
    /// Its name.
    pub name: String,
    /// Whether anything of it can go sooner than before, so that the change needs a confirmation.
    pub stricter: bool,
    /// Whether it would expire within a minute.
    pub expires: bool,
    /// The bytes that readers would lose, by that or by a trim.
    pub removed_bytes: u64,
}

#[derive(Serialize)]
struct Page<T> {
    streams: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// A page of a preview.
pub fn preview(streams: &[Previewed], next: Option<String>) -> Response<Bytes> {
    response::json(status::OK, &Page { streams, next })
}

/// The number of streams that a request has changed.
pub fn changed(streams: usize, next: Option<String>) -> Response<Bytes> {
    response::json(status::OK, &Page { streams, next })
}

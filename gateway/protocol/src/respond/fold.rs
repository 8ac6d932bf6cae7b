//! Responses about folds and the states that they compute.

use bytes::Bytes;
use http::{HeaderValue, Response};
use serde::Serialize;
use ursula_common::verb::StreamInfo;
use ursula_common::{ContentType, Offset};

use super::caching::NO_CACHE;
use super::{NO_STORE, TRUE, beginning, content_type, json, position, response};
use crate::fold::{FoldEntry, FoldTable};
use crate::headers::{
    CACHE_CONTROL, CONTENT_TYPE, ETAG, STREAM_FOLD, STREAM_FOLD_ERROR, STREAM_FOLD_VERSION, STREAM_UP_TO_DATE,
};
use crate::{IfNoneMatch, status};

/// The state of a stream, without its bytes.
#[derive(Debug, Clone)]
pub struct StateHead<'a> {
    /// The stream at that moment.
    pub info: &'a StreamInfo,
    /// The state covers the stream up to this offset.
    pub at: Offset,
    /// The type of the state.
    pub content_type: &'a ContentType,
    /// The name of the fold.
    pub fold: &'a str,
    /// The version of the fold that computed the state, if it is known.
    pub version: Option<&'a str>,
    /// Why the state ends before the requested position.
    pub problem: Option<&'a str>,
    /// Changes with the version of the fold.
    pub digest: &'a str,
}

impl StateHead<'_> {
    /// Whether the state covers the whole stream.
    pub fn is_up_to_date(&self) -> bool {
        self.at >= self.info.tail
    }

    /// Whether the state covers the whole stream, and the stream is closed.
    pub fn is_final(&self) -> bool {
        self.info.closed && self.is_up_to_date()
    }

    /// Incarnation, position and fold determine the bytes. The rest determines the other headers.
    fn etag(&self) -> HeaderValue {
        let closed = if self.is_final() { ":c" } else { "" };
        let problem = if self.problem.is_some() { ":e" } else { "" };
        let text = format!("\"{:x}:{}:{}{closed}{problem}\"", self.info.id.0, self.at.0, self.digest);
        HeaderValue::try_from(text).expect("digits, letters and colons are valid in a header")
    }
}

/// The head of a response with a state, and whether the client needs the bytes.
pub fn state(head: &StateHead<'_>, if_none_match: &IfNoneMatch) -> Response<bool> {
    let tag = head.etag();
    let known = if_none_match.matched(&tag);
    let mut response = response(if known.is_some() { status::NOT_MODIFIED } else { status::OK }, known.is_none());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, content_type(head.content_type));
    headers.insert(CACHE_CONTROL, NO_CACHE);
    position(headers, head.at, head.is_final());
    beginning(headers, head.info.earliest);
    if head.is_up_to_date() {
        headers.insert(STREAM_UP_TO_DATE, TRUE);
    }
    let texts =
        [(STREAM_FOLD, Some(head.fold)), (STREAM_FOLD_VERSION, head.version), (STREAM_FOLD_ERROR, head.problem)];
    headers.extend(texts.into_iter().filter_map(|(name, text)| Some((name, visible(text?)))));
    headers.insert(ETAG, known.unwrap_or(tag));
    response
}

/// Text in a header. Characters that are not allowed there become `?`.
fn visible(text: &str) -> HeaderValue {
    let text: String = text.chars().map(|c| if matches!(c, ' '..='~') { c } else { '?' }).collect();
    HeaderValue::try_from(text).expect("visible ASCII is valid in a header")
}

#[derive(Serialize)]
struct Folds<'a> {
    folds: Vec<Fold<'a>>,
}

#[derive(Serialize)]
struct Fold<'a> {
    name: &'a str,
    prefix: Option<&'a str>,
    version: &'a str,
}

impl<'a> From<&'a FoldEntry> for Fold<'a> {
    fn from(entry: &'a FoldEntry) -> Fold<'a> {
        Fold { name: &entry.name, prefix: entry.prefix.as_deref(), version: &entry.version }
    }
}

/// A fold of a bucket.
pub fn fold(entry: &FoldEntry, is_new: bool) -> Response<Bytes> {
    uncached(json(status::created(is_new), &Fold::from(entry)))
}

/// All folds of a bucket.
pub fn folds(table: &FoldTable) -> Response<Bytes> {
    uncached(json(status::OK, &Folds { folds: table.folds.iter().map(Fold::from).collect() }))
}

fn uncached(mut response: Response<Bytes>) -> Response<Bytes> {
    response.headers_mut().insert(CACHE_CONTROL, NO_STORE);
    response
}

#[cfg(test)]
mod tests;

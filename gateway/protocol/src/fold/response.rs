//! Responses about folds and the states that they compute.

use std::borrow::Cow;

use bytes::Bytes;
use http::{HeaderValue, Response};
use serde::Serialize;
use ursula_common::verb::StreamInfo;
use ursula_common::{ClientOffset, ContentType, Offset};

use crate::fold::{FoldEntry, FoldTable, StateId};
use crate::headers::{
    CACHE_CONTROL, CONTENT_TYPE, ETAG, STREAM_FOLD, STREAM_FOLD_ERROR, STREAM_FOLD_SKIPPED, STREAM_FOLD_START,
    STREAM_FOLD_VERSION, STREAM_UP_TO_DATE,
};
use crate::response::{self, NO_CACHE, NO_STORE, TRUE, beginning, content_type, json, offset, position};
use crate::{IfNoneMatch, ProtocolError, status};

/// The state of a stream, without its bytes.
#[derive(Debug, Clone)]
pub struct StateHead<'a> {
    /// The stream at that moment.
    pub info: &'a StreamInfo,
    /// The state covers the stream up to this offset.
    pub at: Offset,
    /// Where the state begins, if that is not the first byte of the stream.
    pub start: Option<Offset>,
    /// Events that the fold refused and skipped.
    pub skipped: u64,
    /// The type of the state.
    pub content_type: &'a ContentType,
    /// The name of the fold.
    pub fold: &'a str,
    /// The version of the fold that computed the state, if it is known.
    pub version: Option<&'a str>,
    /// Why the state ends before the requested position.
    pub problem: Option<&'a str>,
    /// Changes with the bytes of the state, with the version that computed them, and with what they lack. Has 63 bits.
    pub tag: u64,
}

impl StateHead<'_> {
    /// The end of the state as clients get it.
    pub(crate) fn offset(&self) -> ClientOffset {
        self.info.show(self.at)
    }

    /// The same for the start of an incomplete state.
    pub(crate) fn start_offset(&self) -> Option<ClientOffset> {
        self.start.map(|start| self.info.show(start))
    }

    /// Whether the state reaches the tail.
    pub fn is_up_to_date(&self) -> bool {
        self.at >= self.info.tail
    }

    /// Whether the state reaches the tail, and the stream is closed.
    pub fn is_final(&self) -> bool {
        self.info.closed && self.is_up_to_date()
    }

    /// Checks that a client may get this state.
    ///
    /// # Errors
    /// [`ProtocolError::StateIncomplete`] if it lacks events, unless the client accepts that.
    pub fn check_complete(&self, accepts_partial: bool) -> Result<(), ProtocolError> {
        let reason = match self.problem {
            _ if accepts_partial => None,
            Some(problem) => Some(format!("the fold stopped at {}: {problem}", self.offset())),
            None => self.error().map(Cow::into_owned),
        };
        reason.map_or(Ok(()), |reason| Err(ProtocolError::StateIncomplete(reason)))
    }

    /// Why the state is not that of the whole stream up to the requested position.
    pub(crate) fn error(&self) -> Option<Cow<'_, str>> {
        let incomplete = |start| {
            format!("incomplete: the events before {start} were trimmed, and no saved state up to here has them")
        };
        self.problem.map(Cow::from).or_else(|| self.start_offset().map(incomplete).map(Cow::from))
    }

    /// Identifies the state with everything that a reader is told about it.
    pub fn id(&self) -> StateId {
        StateId { at: self.offset(), tag: Some(self.tag << 1 | u64::from(self.problem.is_some())) }
    }

    /// Whether a client with this id needs no event. An offset alone does not show that the client knows of an error.
    pub fn is_known_as(&self, seen: StateId) -> bool {
        seen == self.id() || seen == StateId { at: self.offset(), tag: None } && self.error().is_none()
    }

    fn etag(&self) -> HeaderValue {
        let closed = if self.is_final() { ":c" } else { "" };
        let text = format!("\"{:x}:{}{closed}\"", self.info.id.0, self.id());
        HeaderValue::try_from(text).expect("digits, letters and punctuation are valid in a header")
    }
}

/// The head of a response with a state, and whether the client needs the bytes.
pub fn state(head: &StateHead<'_>, if_none_match: &IfNoneMatch) -> Response<bool> {
    let tag = head.etag();
    let known = if_none_match.matched(&tag);
    let mut response = response::new(if known.is_some() { status::NOT_MODIFIED } else { status::OK }, known.is_none());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, content_type(head.content_type));
    headers.insert(CACHE_CONTROL, NO_CACHE);
    position(headers, head.offset(), head.is_final());
    beginning(headers, head.info.show(head.info.earliest));
    if head.is_up_to_date() {
        headers.insert(STREAM_UP_TO_DATE, TRUE);
    }
    headers.extend(head.start_offset().map(|start| (STREAM_FOLD_START, offset(start))));
    headers.extend((head.skipped > 0).then(|| (STREAM_FOLD_SKIPPED, head.skipped.into())));
    let error = head.error();
    let texts =
        [(STREAM_FOLD, Some(head.fold)), (STREAM_FOLD_VERSION, head.version), (STREAM_FOLD_ERROR, error.as_deref())];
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
    #[serde(rename = "skipRefused", skip_serializing_if = "std::ops::Not::not")]
    skip_refused: bool,
}

impl<'a> From<&'a FoldEntry> for Fold<'a> {
    fn from(entry: &'a FoldEntry) -> Fold<'a> {
        let FoldEntry { name, prefix, version, skip_refused, module: _ } = entry;
        Fold { name, prefix: prefix.as_deref(), version, skip_refused: *skip_refused }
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

//! POST: append to a stream, close it, or both.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, Response, StatusCode};
use ursula_common::limits::{PRODUCER_ID_BYTES_MAX, PRODUCER_NUMBER_MAX, STREAM_SEQ_BYTES_MAX};
use ursula_common::verb::{Append, Appended, Op, Producer};
use ursula_common::{Check, ClientOffset, ContentType, StreamKey};

use crate::body::{self, StoredBody};
use crate::headers::{
    self, IF_MATCH, ORIGIN, PRODUCER_EPOCH, PRODUCER_ID, PRODUCER_SEQ, STREAM_EXPECTED_OFFSET, STREAM_SEQ,
};
use crate::response::{self, position};
use crate::{Context, ProtocolError, status};

/// The head of an append request.
#[derive(Debug, Clone, PartialEq)]
pub struct AppendParts {
    /// The stream.
    pub key: StreamKey,
    /// The type of the body.
    pub content_type: Option<ContentType>,
    pub(crate) close: bool,
    pub(crate) producer: Option<Producer>,
    pub(crate) stream_seq: Option<Arc<str>>,
    pub(crate) expected_offset: Option<ClientOffset>,
    pub(crate) if_match: bool,
}

/// An append, and the context for its response.
#[derive(Debug, Clone, PartialEq)]
pub struct AppendOp {
    /// The verb.
    pub op: Op,
    /// The context for its response.
    pub context: Context,
}

/// An append that is stored.
#[derive(Debug, Clone, Copy)]
pub struct Stored {
    /// The stream afterwards.
    pub reply: Appended,
    /// The context for its response.
    pub context: Context,
}

impl Stored {
    /// Its HTTP status.
    pub fn status(&self) -> StatusCode {
        status::appended(&self.reply, self.context)
    }
}

impl AppendParts {
    /// Whether the append closes the stream.
    pub fn closes(&self) -> bool {
        self.close
    }

    /// Its producer.
    pub fn producer(&self) -> Option<&Producer> {
        self.producer.as_ref()
    }

    /// Whether this is the next append of the same producer. The stream then refuses it until it has the other.
    pub fn continues(&self, other: &AppendParts) -> bool {
        let (Some(own), Some(before)) = (&self.producer, &other.producer) else { return false };

        self.key == other.key && own.id == before.id && (own.epoch, own.seq) == (before.epoch, before.seq + 1)
    }

    /// An append without a producer or a condition.
    pub(crate) fn plain(key: StreamKey, content_type: Option<ContentType>) -> Self {
        AppendParts {
            key,
            content_type,
            close: false,
            producer: None,
            stream_seq: None,
            expected_offset: None,
            if_match: false,
        }
    }

    /// Parses headers that are all [common](headers::are_common).
    pub(crate) fn parse_common(key: StreamKey, headers: &HeaderMap) -> Result<Self, ProtocolError> {
        headers::check_length(headers)?;
        Ok(AppendParts::plain(key, body::content_type(headers)?))
    }

    /// Parses the headers, those of producers first, like the reference server.
    pub(crate) fn parse(key: StreamKey, headers: &HeaderMap) -> Result<Self, ProtocolError> {
        let producer = producer(headers)?;
        headers::check_length(headers)?;
        let (expected_offset, if_match) = expected_offset(headers)?;
        Ok(AppendParts {
            key,
            content_type: body::content_type(headers)?,
            close: headers::closed(headers)?,
            producer,
            stream_seq: headers::single(headers, STREAM_SEQ)?.map(checked_stream_seq).transpose()?,
            expected_offset,
            if_match,
        })
    }

    /// Checks the body and converts it to its stored form.
    ///
    /// # Errors
    /// [`ProtocolError::EmptyBody`], [`ProtocolError::MissingContentType`], [`ProtocolError::BodyTooLarge`], and rejections that
    /// [yield](ProtocolError::yields_to_stream_state) to the state of the stream.
    pub fn store(&self, body: Bytes) -> Result<StoredBody, ProtocolError> {
        if body.is_empty() {
            return if self.close { Ok(StoredBody::EMPTY) } else { Err(ProtocolError::EmptyBody) };
        }
        let content_type = self.content_type.as_ref().ok_or(ProtocolError::MissingContentType)?;
        let stored = StoredBody::new(content_type, body)?;
        if stored.is_empty() { Err(ProtocolError::EmptyArray) } else { Ok(stored) }
    }

    /// Makes the verb from the result of [`AppendParts::store`].
    #[inline]
    pub fn into_op(self, body: StoredBody) -> AppendOp {
        let close_only = body.is_empty();
        // With any of these, a repeated append is a duplicate or a conflict.
        let guarded =
            self.close || self.producer.is_some() || self.stream_seq.is_some() || self.expected_offset.is_some();
        let context = Context { if_match: self.if_match, close_only, repeatable: !guarded };
        let op = Op::Append(Append {
            key: self.key,
            content_type: if close_only { None } else { self.content_type },
            body: body.into_bytes(),
            close: self.close,
            producer: self.producer,
            stream_seq: self.stream_seq,
            expected_offset: self.expected_offset.map(|offset| offset.at),
            expected_check: self.expected_offset.map_or(Check::NONE, |offset| offset.check),
        });
        AppendOp { op, context }
    }
}

fn producer(headers: &HeaderMap) -> Result<Option<Producer>, ProtocolError> {
    let id = headers::single(headers, PRODUCER_ID)?;
    let epoch = headers::single(headers, PRODUCER_EPOCH)?;
    let seq = headers::single(headers, PRODUCER_SEQ)?;
    let (id, epoch, seq) = match (id, epoch, seq) {
        (None, None, None) => return Ok(None),
        (Some(id), Some(epoch), Some(seq)) => (id, epoch, seq),
        _ => {
            return Err(headers::invalid(PRODUCER_ID, "needs Producer-Epoch and Producer-Seq: send all three or none"));
        }
    };
    checked_producer(id, headers::digits(epoch), headers::digits(seq)).map(Some)
}

/// A number is `None` if it could not be parsed.
pub(crate) fn checked_producer(id: &str, epoch: Option<u64>, seq: Option<u64>) -> Result<Producer, ProtocolError> {
    check_text(PRODUCER_ID, id, PRODUCER_ID_BYTES_MAX)?;
    let number = |name: HeaderName, number: Option<u64>| {
        let number = number.filter(|number| *number <= PRODUCER_NUMBER_MAX);
        number.ok_or_else(|| headers::invalid(name, "must be a whole number from 0 to 2^53 - 1"))
    };
    Ok(Producer { id: id.into(), epoch: number(PRODUCER_EPOCH, epoch)?, seq: number(PRODUCER_SEQ, seq)? })
}

pub(crate) fn checked_stream_seq(text: &str) -> Result<Arc<str>, ProtocolError> {
    check_text(STREAM_SEQ, text, STREAM_SEQ_BYTES_MAX).map(|()| text.into())
}

fn check_text(name: HeaderName, text: &str, bytes_max: usize) -> Result<(), ProtocolError> {
    match text {
        "" => Err(headers::invalid(name, "must not be empty")),
        _ if text.len() > bytes_max => Err(headers::invalid(name, "is longer than 256 bytes")),
        _ if text.bytes().all(|byte| matches!(byte, b'\t' | b' '..=b'~')) => Ok(()),
        _ => Err(headers::invalid(name, "must be plain ASCII text")),
    }
}

/// The offset, and whether it was sent as `If-Match`.
fn expected_offset(headers: &HeaderMap) -> Result<(Option<ClientOffset>, bool), ProtocolError> {
    let problem = "must be an offset that this stream returned";
    let if_match = headers::single(headers, IF_MATCH)?;
    let expected = headers::single(headers, STREAM_EXPECTED_OFFSET)?;
    match (if_match, expected) {
        (None, None) => Ok((None, false)),
        (Some(_), Some(_)) => Err(headers::invalid(STREAM_EXPECTED_OFFSET, "cannot be combined with If-Match")),
        (None, Some(text)) => {
            let offset = text.parse().map_err(|_| headers::invalid(STREAM_EXPECTED_OFFSET, problem))?;
            Ok((Some(offset), false))
        }
        (Some(text), None) => {
            let quoted = text.strip_prefix('"').and_then(|text| text.strip_suffix('"'));
            let offset = quoted.and_then(|text| text.parse().ok());
            let problem = "must be an offset that this stream returned, in double quotes";
            Ok((Some(offset.ok_or_else(|| headers::invalid(IF_MATCH, problem))?), true))
        }
    }
}

/// The append is stored.
pub fn appended(reply: &Appended, context: Context, request: &HeaderMap) -> Response<Bytes> {
    // A browser sends `Origin` with each POST. No cache stores this response, so it needs no `Vary`.
    let new = if request.contains_key(ORIGIN) { response::new } else { response::short };
    let mut response = new(status::appended(reply, context), Bytes::new());
    let headers = response.headers_mut();
    position(headers, reply.end(), reply.closed);
    if let Some((epoch, seq)) = reply.producer {
        headers.insert(PRODUCER_EPOCH, epoch.into());
        headers.insert(PRODUCER_SEQ, seq.into());
    }
    response
}

#[cfg(test)]
mod tests;

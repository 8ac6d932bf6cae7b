//! Request bodies and their stored form: JSON messages as `m1,m2,`, everything else unchanged.
//!
//! The text of a message is kept, with its numbers, duplicate keys and order of keys. Only white space between tokens
//! is removed, so that a message is one line.

use bytes::{Bytes, BytesMut};
use http::HeaderMap;
use serde_json::value::RawValue;
use ursula_common::ContentType;
use ursula_common::json::Copier;
use ursula_common::limits::{APPEND_BYTES_MAX, CONTENT_TYPE_BYTES_MAX, JSON_DEPTH_MAX};

use crate::ProtocolError;
use crate::headers::{self, CONTENT_TYPE};

/// A validated body in its stored form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredBody(Bytes);

impl StoredBody {
    /// No content.
    pub const EMPTY: StoredBody = StoredBody(Bytes::new());

    pub(crate) fn new(content_type: &ContentType, body: Bytes) -> Result<Self, ProtocolError> {
        let stored = if content_type.is_json() { flatten(&body)? } else { body };
        if stored.len() > APPEND_BYTES_MAX { Err(ProtocolError::BodyTooLarge) } else { Ok(StoredBody(stored)) }
    }

    /// The messages in JSON that is far below the limit of an append.
    pub(crate) fn of_json(text: &str) -> Result<Self, ProtocolError> {
        flatten(text.as_bytes()).map(StoredBody)
    }

    /// The same for the next value of a text. Many bodies share the `buffer`.
    pub(crate) fn of_next(json: &mut Copier<'_>, buffer: &mut BytesMut) -> Option<Self> {
        buffer.clear();
        json.messages(buffer)?;
        Some(StoredBody(buffer.split().freeze()))
    }

    /// Messages that the server has written in their stored form, within the limits.
    pub(crate) fn of_messages(stored: Vec<u8>) -> Self {
        StoredBody(stored.into())
    }

    /// Its length in bytes.
    pub fn size(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn into_bytes(self) -> Bytes {
        self.0
    }
}

/// The `Content-Type` of a request; `None` if it is missing or invalid.
pub(crate) fn content_type(headers: &HeaderMap) -> Result<Option<ContentType>, ProtocolError> {
    headers::single(headers, CONTENT_TYPE)?.map_or(Ok(None), checked_type)
}

/// A content type; `None` if it is invalid.
pub(crate) fn checked_type(text: &str) -> Result<Option<ContentType>, ProtocolError> {
    if text.len() > CONTENT_TYPE_BYTES_MAX {
        return Err(headers::invalid(CONTENT_TYPE, "is longer than 256 bytes"));
    }
    let parsed = ContentType::parse(text);
    Ok((parsed.as_str() == text.trim()).then_some(parsed))
}

/// Converts one message, or an array of messages.
fn flatten(body: &[u8]) -> Result<Bytes, ProtocolError> {
    let (mut json, mut stored) = (Copier::new(body), BytesMut::with_capacity(body.len() + 1));
    if json.messages(&mut stored).is_some() && json.is_at_end() && simdutf8::basic::from_utf8(body).is_ok() {
        return Ok(stored.freeze());
    }

    Err(ProtocolError::InvalidJson(match serde_json::from_slice::<&RawValue>(body) {
        Ok(_) => format!("nested deeper than {JSON_DEPTH_MAX} levels"),
        Err(error) => error.to_string(),
    }))
}

/// The response body for stored bytes that begin and end between messages. The pieces are shared, not copied.
pub(crate) fn sent(content_type: &ContentType, stored: &[Bytes]) -> Vec<Bytes> {
    if !content_type.is_json() {
        return stored.to_vec();
    }
    let mut array = Vec::with_capacity(2 + stored.len());
    array.push(Bytes::from_static(b"["));
    array.extend(stored.iter().filter(|piece| !piece.is_empty()).cloned());
    if let Some(last) = array.last_mut().filter(|last| last.ends_with(b",")) {
        last.truncate(last.len() - 1);
    }
    array.push(Bytes::from_static(b"]"));
    array
}

#[cfg(test)]
mod tests;

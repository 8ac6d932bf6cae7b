//! Request bodies and their stored form: JSON messages as `m1,m2,`, everything else unchanged.
//!
//! The text of a message is kept, with its numbers, duplicate keys and order of keys. Only white space between tokens
//! is removed, so that a message is one line.

use bytes::Bytes;
use http::HeaderMap;
use serde_json::value::RawValue;
use ursula_common::ContentType;
use ursula_common::limits::{APPEND_BYTES_MAX, CONTENT_TYPE_BYTES_MAX};

use crate::headers::CONTENT_TYPE;
use crate::{ProtocolError, headers};

/// The deepest nesting of arrays and objects in a message. Common parsers accept 127 levels, and a page adds one around
/// all messages.
pub const JSON_DEPTH_MAX: usize = 126;

/// A validated body in its stored form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredBody(Bytes);

impl StoredBody {
    pub(crate) const EMPTY: StoredBody = StoredBody(Bytes::new());

    pub(crate) fn new(content_type: &ContentType, body: Bytes) -> Result<Self, ProtocolError> {
        let stored = if content_type.is_json() { flatten(&body)? } else { body };
        if stored.len() > APPEND_BYTES_MAX { Err(ProtocolError::BodyTooLarge) } else { Ok(StoredBody(stored)) }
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
    let Some(text) = headers::single(headers, CONTENT_TYPE)? else { return Ok(None) };
    if text.len() > CONTENT_TYPE_BYTES_MAX {
        return Err(headers::invalid(CONTENT_TYPE, "is longer than 256 bytes"));
    }
    let parsed = ContentType::parse(text);
    Ok((parsed.as_str() == text.trim()).then_some(parsed))
}

/// Converts one message, or an array of messages.
fn flatten(body: &[u8]) -> Result<Bytes, ProtocolError> {
    let value: &RawValue =
        serde_json::from_slice(body).map_err(|error| ProtocolError::InvalidJson(error.to_string()))?;
    let text = value.get();
    let inner = text.strip_prefix('[').and_then(|text| text.strip_suffix(']'));
    let mut stored = Vec::with_capacity(text.len() + 1);
    compact(inner.unwrap_or(text).as_bytes(), &mut stored)?;
    if !stored.is_empty() {
        stored.push(b',');
    }
    Ok(stored.into())
}

/// Copies valid JSON without white space between tokens.
fn compact(text: &[u8], stored: &mut Vec<u8>) -> Result<(), ProtocolError> {
    let mut depth = 0usize;
    let mut copied = 0;
    let mut at = 0;
    while at < text.len() {
        match text[at] {
            b'"' => at = end_of_string(text, at),
            b' ' | b'\t' | b'\n' | b'\r' => {
                stored.extend_from_slice(&text[copied..at]);
                copied = at + 1;
            }
            b'[' | b'{' => {
                depth += 1;
                if depth > JSON_DEPTH_MAX {
                    return Err(ProtocolError::InvalidJson(format!("nested deeper than {JSON_DEPTH_MAX} levels")));
                }
            }
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        at += 1;
    }
    stored.extend_from_slice(&text[copied..]);
    Ok(())
}

/// The position of the quote that ends the string which starts at `start`.
fn end_of_string(text: &[u8], start: usize) -> usize {
    let mut at = start + 1;
    while at < text.len() && text[at] != b'"' {
        at += if text[at] == b'\\' { 2 } else { 1 };
    }
    at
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

//! ETags of pages and snapshots, and the `If-None-Match` of requests.

use std::fmt::Write;

use http::{HeaderMap, HeaderValue};
use ursula_common::{GroupId, Offset, StreamId};

use crate::Format;
use crate::headers::IF_NONE_MATCH;

/// The tag for a range of bytes in an incarnation of a stream. It also depends on whether the range ends a closed
/// stream, and on the form of the response.
pub(crate) fn etag(
    group: GroupId,
    stream: StreamId,
    start: Offset,
    next: Offset,
    closed: bool,
    format: Format,
) -> HeaderValue {
    let closed = if closed { ":c" } else { "" };
    // Weak, because another node may know other times of the same records.
    let (weak, form) = match format {
        Format::Content => ("", ""),
        Format::Records => ("W/", ":r"),
    };
    let text = format!("{weak}\"{:x}.{:x}:{}:{}{closed}{form}\"", group.0, stream.0, start.0, next.0);
    HeaderValue::try_from(text).expect("digits, colons and quotes are valid in a header")
}

/// The tag of a snapshot: its SHA-256.
pub(crate) fn of_digest(digest: &[u8; 32]) -> HeaderValue {
    let mut text = String::with_capacity(2 + 2 * digest.len());
    text.push('"');
    digest.iter().for_each(|byte| write!(text, "{byte:02x}").expect("a string takes all"));
    text.push('"');
    HeaderValue::try_from(text).expect("digits and quotes are valid in a header")
}

/// The SHA-256 in the tag of a snapshot.
pub(crate) fn to_digest(tag: &str) -> Option<[u8; 32]> {
    let hex = tag.strip_prefix('"')?.strip_suffix('"')?.as_bytes();
    let mut digest = [0; 32];
    if hex.len() != 2 * digest.len() {
        return None;
    }
    let digit = |byte: u8| (!byte.is_ascii_uppercase()).then(|| char::from(byte).to_digit(16))?;
    for (byte, pair) in digest.iter_mut().zip(hex.as_chunks::<2>().0) {
        *byte = u8::try_from(digit(pair[0])? << 4 | digit(pair[1])?).ok()?;
    }
    Some(digest)
}

/// The `If-None-Match` headers of a request; empty if there are none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct IfNoneMatch(Vec<HeaderValue>);

impl IfNoneMatch {
    pub(crate) fn from_headers(headers: &HeaderMap) -> Self {
        IfNoneMatch(headers.get_all(IF_NONE_MATCH).iter().cloned().collect())
    }

    /// Whether the request has none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a tag matches `etag`, which must have no comma. Weak tags match strong ones.
    pub(crate) fn matches(&self, etag: &HeaderValue) -> bool {
        self.matched(etag).is_some()
    }

    /// The matching tag as the client sent it: a weak one if the response was compressed.
    pub(crate) fn matched(&self, etag: &HeaderValue) -> Option<HeaderValue> {
        let tags = self.0.iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
        tags.map(<[u8]>::trim_ascii).find_map(|tag| match tag {
            b"*" => Some(etag.clone()),
            tag => HeaderValue::from_bytes(tag).ok().filter(|_| opaque(tag) == opaque(etag.as_bytes())),
        })
    }
}

/// A tag without the mark of weak tags.
fn opaque(tag: &[u8]) -> &[u8] {
    tag.strip_prefix(b"W/").unwrap_or(tag)
}

#[cfg(test)]
mod tests;

//! Content types: kept verbatim, compared by media type only.

use std::fmt;
use std::sync::Arc;

/// The type of most appends, which is therefore recognised without parsing.
const JSON: &str = "application/json";

/// The content type of a stream, verbatim as the client sent it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ContentType(Arc<str>);

impl ContentType {
    /// The type of a stream that was created without a valid one.
    pub const DEFAULT: &'static str = "application/octet-stream";

    /// Parses the value of a header. A value without `type/subtype` becomes [`ContentType::DEFAULT`], as in the
    /// reference server.
    pub fn parse(text: &str) -> ContentType {
        if text == JSON {
            return ContentType(text.into());
        }

        let text = text.trim();
        let word = |part: &str| !part.is_empty() && part.bytes().all(is_token);
        let valid = media_type(text).split_once('/').is_some_and(|(kind, sub)| word(kind) && word(sub));
        ContentType(if valid { text.into() } else { Self::DEFAULT.into() })
    }

    /// The text, verbatim.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether both have the same media type, ignoring case and parameters.
    pub fn same_media_type(&self, other: &ContentType) -> bool {
        self == other || media_type(&self.0).eq_ignore_ascii_case(media_type(&other.0))
    }

    /// Whether a stream of this type stores JSON messages.
    pub fn is_json(&self) -> bool {
        &*self.0 == JSON || media_type(&self.0).eq_ignore_ascii_case(JSON)
    }

    /// Whether SSE sends a stream of this type as text (`text/*` and JSON), not as base64.
    pub fn is_text(&self) -> bool {
        self.is_json() || media_type(&self.0).get(..5).is_some_and(|kind| kind.eq_ignore_ascii_case("text/"))
    }
}

impl Default for ContentType {
    fn default() -> Self {
        ContentType(Self::DEFAULT.into())
    }
}

impl fmt::Display for ContentType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Whether a byte may be part of a token: `tchar` of RFC 9110.
fn is_token(byte: u8) -> bool {
    byte.is_ascii_alphanumeric()
        || matches!(byte, b'!' | b'#'..=b'\'' | b'*' | b'+' | b'-' | b'.' | b'^'..=b'`' | b'|' | b'~')
}

fn media_type(text: &str) -> &str {
    // For a text as short as this, the general search of `str` takes longer.
    text[..text.bytes().position(|byte| byte == b';').unwrap_or(text.len())].trim()
}

#[cfg(test)]
mod tests;

//! Parses the `Content-Encoding` of requests. The gateway decodes the bodies.

use http::HeaderMap;

use crate::ProtocolError;
use crate::headers::CONTENT_ENCODING;

/// The most codings that can be applied to one body.
const CODINGS_MAX: usize = 4;
/// Characters of an unsupported value that the error quotes.
const SHOWN_MAX: usize = 64;

/// A compression format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coding {
    /// RFC 1952.
    Gzip,
    /// RFC 1950. Some clients omit its header and checksum.
    Deflate,
    /// RFC 8878.
    Zstd,
    /// RFC 7932.
    Brotli,
}

/// The codings of a body, in the order in which they were applied; empty for most bodies.
///
/// # Errors
/// [`ProtocolError::UnsupportedEncoding`].
pub fn codings(headers: &HeaderMap) -> Result<Vec<Coding>, ProtocolError> {
    let mut codings = Vec::new();
    for value in headers.get_all(CONTENT_ENCODING) {
        let shown = || String::from_utf8_lossy(value.as_bytes()).chars().take(SHOWN_MAX).collect();
        let refuse = || ProtocolError::UnsupportedEncoding(shown());
        for name in value.to_str().map_err(|_| refuse())?.split(',') {
            codings.push(match name.trim().to_ascii_lowercase().as_str() {
                "" | "identity" => continue,
                "gzip" | "x-gzip" => Coding::Gzip,
                "deflate" => Coding::Deflate,
                "zstd" => Coding::Zstd,
                "br" => Coding::Brotli,
                _ => return Err(refuse()),
            });
            if codings.len() > CODINGS_MAX {
                return Err(refuse());
            }
        }
    }
    Ok(codings)
}

#[cfg(test)]
mod tests;

//! Why a body cannot be decompressed.

use std::error::Error;
use std::fmt;

/// Why a body cannot be decompressed.
#[derive(Debug)]
pub(in crate::http::handlers) enum DecodeError {
    /// The bytes are no valid data in this `Content-Encoding`.
    Damaged(String),
    /// A decoder has got far more bytes than the content needs.
    Wasteful,
    /// There is no memory for the decoder.
    Overloaded,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DecodeError::Damaged(encoding) => write!(f, "the body is not valid {encoding}"),
            DecodeError::Wasteful => f.write_str("the body is far larger than its content"),
            DecodeError::Overloaded => f.write_str("no memory for the decoder"),
        }
    }
}

impl Error for DecodeError {}

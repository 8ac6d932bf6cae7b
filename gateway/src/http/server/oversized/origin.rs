//! Finds `Origin` in a request head that is too large to be parsed. A web page can read a refusal only if that names its origin.

use http::header::ORIGIN;
use http::{HeaderMap, HeaderValue};

/// Browsers send no longer URLs.
const SEARCHED_BYTES_MAX: usize = 4 << 20;
/// Longer lines are no origin: a host has at most 253 bytes.
const LINE_BYTES_MAX: usize = 512;
/// The search begins only after this many bytes. Most requests are answered before.
const DEFERRED_BYTES_MAX: usize = 2048;

/// A search in the bytes of one request, as they arrive.
#[derive(Debug, Default)]
pub(super) struct OriginSearch {
    /// The first bytes, until the search begins.
    deferred: Vec<u8>,
    /// The beginning of the current line.
    line: Vec<u8>,
    searched: usize,
    has_ended: bool,
    origin: Option<HeaderValue>,
}

impl OriginSearch {
    /// Whether more bytes change nothing.
    pub(super) fn is_over(&self) -> bool {
        self.origin.is_some() || self.has_ended || self.searched >= SEARCHED_BYTES_MAX
    }

    /// Takes the next bytes.
    pub(super) fn read(&mut self, bytes: &[u8]) {
        if self.searched == 0 && self.deferred.len() + bytes.len() <= DEFERRED_BYTES_MAX {
            return self.deferred.extend_from_slice(bytes);
        }

        let deferred = std::mem::take(&mut self.deferred);
        self.search(&deferred);
        self.search(bytes);
    }

    fn search(&mut self, bytes: &[u8]) {
        let mut pieces = bytes.split_inclusive(|byte| *byte == b'\n');
        while !self.is_over()
            && let Some(piece) = pieces.next()
        {
            self.searched += piece.len();
            self.line.extend_from_slice(&piece[..piece.len().min(LINE_BYTES_MAX - self.line.len())]);
            if self.line.ends_with(b"\n") {
                self.has_ended = self.line.trim_ascii().is_empty();
                let header = self.line.split_at_checked("origin:".len());
                let value = header.filter(|(name, _)| name.eq_ignore_ascii_case(b"origin:"));
                self.origin = value.and_then(|(_, value)| HeaderValue::from_bytes(value.trim_ascii()).ok());
            }
            if piece.ends_with(b"\n") {
                self.line.clear();
            }
        }
    }

    /// The header, if it was found.
    pub(super) fn headers(self) -> HeaderMap {
        self.origin.map(|origin| (ORIGIN, origin)).into_iter().collect()
    }
}

//! Responses that a gateway sends page by page, up to the tail.
//!
//! A GET without `limit` returns everything, because `curl`, browsers and the official clients take a 200 for the whole stream.

use std::vec;

use bytes::Bytes;
use ursula_common::ContentType;

use crate::body;

/// The position of a page in its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Part {
    /// Whether the page is the first.
    pub is_first: bool,
    /// Whether the page is the last.
    pub is_last: bool,
}

/// The bytes to send for a page, which begins and ends between messages. All pages of a JSON response form one array.
pub fn part(content_type: &ContentType, stored: Vec<Bytes>, part: Part) -> Vec<Bytes> {
    if !content_type.is_json() {
        return stored;
    }
    let mut sent = match part.is_last {
        true => body::sent(content_type, &stored),
        false => [vec![Bytes::from_static(b"[")], stored].concat(),
    };
    if !part.is_first {
        sent.remove(0);
    }
    sent
}

/// The length of the response body for `stored` bytes.
pub fn response_bytes(content_type: &ContentType, stored: u64) -> u64 {
    match (content_type.is_json(), stored) {
        (false, _) => stored,
        (true, 0) => 2,
        // Two brackets, and no comma after the last message.
        (true, _) => stored + 1,
    }
}

#[cfg(test)]
mod tests;

//! `Range` on a closed stream that is not JSON, which is a file to its clients. Any other read ignores the header, as RFC 9110
//! permits: an open stream has no length, and a part of a JSON array is not JSON.

use std::ops::Range;

use http::{HeaderMap, HeaderValue, Response};
use http_range::{HttpRange, HttpRangeParseError, ParseOptions};
use ursula_common::verb::{ReadFrom, StreamInfo};

use super::{Live, ReadParts};
use crate::headers::{ETAG, IF_RANGE, RANGE};
use crate::{Format, ProtocolError, response, status};

/// The headers `Range` and `If-Range` of a read.
#[derive(Debug, Clone, Copy)]
pub struct WantedRange<'a> {
    range: &'a HeaderValue,
    if_range: Option<&'a HeaderValue>,
}

impl<'a> WantedRange<'a> {
    /// `None` unless the request has a `Range`, and reads the whole content.
    pub fn of(parts: &ReadParts, headers: &'a HeaderMap) -> Option<WantedRange<'a>> {
        let range = headers.get(RANGE)?;
        let ReadParts {
            from: ReadFrom::Start,
            live: Live::No,
            format: Format::Content,
            last: None,
            until: None,
            limit: None,
            ..
        } = parts
        else {
            return None;
        };

        parts.filter.is_empty().then(|| WantedRange { range, if_range: headers.get(IF_RANGE) })
    }

    /// The bytes to send, counted from the beginning of the content. `None` if the client gets everything.
    ///
    /// # Errors
    /// [`ProtocolError::RangeNotSatisfiable`].
    pub fn within(self, info: &StreamInfo) -> Result<Option<Range<u64>>, ProtocolError> {
        if !info.closed || info.content_type.is_json() {
            return Ok(None);
        }

        let bytes = info.tail.0 - info.earliest.0;
        match ParseOptions::strict().parse_bytes(self.range.as_bytes(), bytes).as_deref() {
            Ok(&[HttpRange { start, length }]) if length > 0 => Ok(Some(start..start + length)),
            // With a condition, the range may be of another stream.
            Err(HttpRangeParseError::NoOverlap) if self.if_range.is_none() => {
                Err(ProtocolError::RangeNotSatisfiable { bytes })
            }
            Ok(_) | Err(_) => Ok(None),
        }
    }

    /// Turns the head of a response with all `bytes` into that of a part. `None` if the client has other content.
    pub fn respond<B>(self, mut whole: Response<B>, part: &Range<u64>, bytes: u64) -> Option<Response<B>> {
        if self.if_range.is_some_and(|tag| Some(tag) != whole.headers().get(ETAG)) {
            return None;
        }

        if whole.status() == status::OK {
            *whole.status_mut() = status::PARTIAL_CONTENT;
            response::add_content_range(whole.headers_mut(), &format!("{}-{}", part.start, part.end - 1), bytes);
        }
        Some(whole)
    }
}

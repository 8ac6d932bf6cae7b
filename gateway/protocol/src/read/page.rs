//! Responses with one page of a stream.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response};
use ursula_common::verb::{Lifetime, ReadFrom, Retention};
use ursula_common::{ClientOffset, ContentType, GroupId, Lineage, Millis, Offset, StreamId};

use crate::headers::{
    ACCEPT_ENCODING, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_TYPE, ETAG, STREAM_CURSOR, STREAM_UP_TO_DATE, VARY,
};
use crate::response::{self, NDJSON, NO_CACHE, NO_STORE, RAW_RECORDS, TRUE, beginning, content_type, position};
use crate::{Format, IfNoneMatch, body, etag, status};

/// How long caches may serve a deleted stream.
const SECONDS_MAX: u64 = 60;

/// A page of a stream, without its bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PageHead {
    /// The group of the stream.
    pub group: GroupId,
    /// The incarnation of the stream.
    pub stream: StreamId,
    /// The checks of its offsets.
    pub lineage: Lineage,
    /// The type of the stream.
    pub content_type: ContentType,
    /// The form of the response.
    pub format: Format,
    /// Whether records have their bytes after their lines.
    pub has_raw_bytes: bool,
    /// Where the request begins.
    pub from: ReadFrom,
    /// The offset of the first byte.
    pub start: Offset,
    /// The offset after the last byte.
    pub next: Offset,
    /// Whether the page reaches the tail.
    pub up_to_date: bool,
    /// Whether the page reaches the end of a closed stream.
    pub closed: bool,
    /// The earliest retained offset.
    pub earliest: Offset,
    /// The lifetime of the stream.
    pub lifetime: Lifetime,
    /// The retention of the stream.
    pub retention: Retention,
    /// Whether the client will request the next page, whatever is appended.
    pub is_continued: bool,
    /// The cursor, for a long poll.
    pub cursor: Option<u64>,
}

/// A page of a stream, or 304 if the client has it. `stored` begins and ends between messages.
pub fn page(head: &PageHead, if_none_match: &IfNoneMatch, now: Millis, stored: &[Bytes]) -> Response<Vec<Bytes>> {
    let sent = |is_wanted| if is_wanted { body::sent(&head.content_type, stored) } else { Vec::new() };
    page_head(head, if_none_match, now).map(sent)
}

/// The head of a page, and whether the client needs the bytes.
pub fn page_head(head: &PageHead, if_none_match: &IfNoneMatch, now: Millis) -> Response<bool> {
    // A response to `offset=now` depends on the time of the request, so it has no tag.
    let PageHead { group, stream, start, next, closed, format, .. } = *head;
    let tag = (head.from != ReadFrom::Now).then(|| etag::etag(group, stream, start, next, closed, format));
    let known = tag.as_ref().and_then(|tag| if_none_match.matched(tag));
    let mut response = response::new(if known.is_some() { status::NOT_MODIFIED } else { status::OK }, known.is_none());
    let headers = response.headers_mut();
    place(headers, head);
    headers.insert(CACHE_CONTROL, cache_control(head, now));
    headers.insert(VARY, HeaderValue::from_name(ACCEPT_ENCODING));
    if is_whole_file(head) {
        headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    }
    if let Some(cursor) = head.cursor {
        headers.insert(STREAM_CURSOR, cursor.into());
    }
    if let Some(tag) = known.or(tag) {
        headers.insert(ETAG, tag);
    }
    response
}

/// Whether a response has all of a stream that takes a `Range`.
fn is_whole_file(head: &PageHead) -> bool {
    let is_plain = head.from == ReadFrom::Start && head.format == Format::Content && head.cursor.is_none();
    head.closed && is_plain && !head.content_type.is_json()
}

/// A long poll without data: its time is over, or the stream was closed.
pub fn no_new_data(tail: ClientOffset, cursor: u64, closed: bool) -> Response<Bytes> {
    let mut response = response::new(status::NO_CONTENT, Bytes::new());
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, NO_STORE);
    headers.insert(STREAM_UP_TO_DATE, TRUE);
    headers.insert(STREAM_CURSOR, cursor.into());
    position(headers, tail, closed);
    response
}

/// The type and the position of a page.
pub(crate) fn place(headers: &mut HeaderMap, head: &PageHead) {
    let content_type = match head.format {
        Format::Content => content_type(&head.content_type),
        Format::Records if head.has_raw_bytes => RAW_RECORDS,
        Format::Records => NDJSON,
    };
    headers.insert(CONTENT_TYPE, content_type);
    position(headers, head.lineage.show(head.next), head.closed);
    beginning(headers, head.lineage.show(head.earliest));
    if head.up_to_date {
        headers.insert(STREAM_UP_TO_DATE, TRUE);
    }
}

/// A cache may reuse a page only while the same request has the same response, and no longer than the stream lives.
fn cache_control(head: &PageHead, now: Millis) -> HeaderValue {
    match (head.from, seconds(head, now)) {
        // The response depends on the time of the request.
        (ReadFrom::Now, _) => NO_STORE,
        (_, 0) => NO_CACHE,
        (_, seconds) => {
            let text = format!("public, max-age={seconds}");
            HeaderValue::try_from(text).expect("letters and digits are valid in a header")
        }
    }
}

fn seconds(head: &PageHead, now: Millis) -> u64 {
    // Offset 0 exists in every stream of this name; all other offsets belong to one incarnation.
    let is_of_one_stream = matches!(head.from, ReadFrom::At(offset) if offset != Offset::ZERO);
    let is_final = head.is_continued || head.closed;
    let is_trimmed = Retention { max_snapshots: None, ..head.retention } != Retention::default();
    if !is_of_one_stream || !is_final || is_trimmed {
        return 0;
    }
    let left = match &head.lifetime {
        Lifetime::Forever | Lifetime::NoDefault => SECONDS_MAX,
        // Reads renew the time to live, but reads from a cache do not.
        Lifetime::Ttl(seconds) => seconds / 2,
        Lifetime::ExpiresAt { at, .. } => at.0.saturating_sub(now.0) / 1000,
    };
    left.min(SECONDS_MAX)
}

#[cfg(test)]
mod tests;

//! Responses to reads with `last` or a filter.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response};
use ursula_common::verb::StreamInfo;
use ursula_common::{Lineage, Offset};

use crate::content::DataKind;
use crate::headers::{
    CACHE_CONTROL, CONTENT_TYPE, STREAM_CURSOR, STREAM_HAS_MORE, STREAM_START_OFFSET, STREAM_UP_TO_DATE,
};
use crate::records::{self, Item};
use crate::response::{self, NDJSON, NO_STORE, TRUE, beginning, content_type, expose, offset, position};
use crate::{Format, status};

/// The part of a stream that a scan has covered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Coverage {
    /// Its start.
    pub start: Offset,
    /// Its end.
    pub next: Offset,
    /// Whether the scan has stopped before the end of what was requested, in its direction.
    pub has_more: bool,
}

impl Coverage {
    /// Adds its start, and whether there is more.
    pub fn add_to(&self, headers: &mut HeaderMap, lineage: &Lineage) {
        headers.insert(STREAM_START_OFFSET, offset(lineage.show(self.start)));
        has_more(headers, self.has_more);
    }
}

/// Says whether another request may find more.
pub fn has_more(headers: &mut HeaderMap, has_more: bool) {
    headers.insert(STREAM_HAS_MORE, if has_more { TRUE } else { HeaderValue::from_static("false") });
    expose(headers, "stream-has-more, stream-start-offset, stream-next-page");
}

/// Shows that an event stream applies its parameters; see [`Request::chooses_events`](crate::Request::chooses_events).
pub fn confirm_choice<B>(response: &mut Response<B>) {
    if response.status() == status::OK && !response.headers().contains_key(STREAM_HAS_MORE) {
        has_more(response.headers_mut(), false);
    }
}

/// The head of the response. `cursor` is for a long poll.
pub fn scanned(info: &StreamInfo, format: Format, coverage: Coverage, cursor: Option<u64>) -> Response<()> {
    let mut response = response::new(status::OK, ());
    let (headers, up_to_date) = (response.headers_mut(), coverage.next >= info.tail);
    headers.insert(CONTENT_TYPE, if format == Format::Records { NDJSON } else { content_type(&info.content_type) });
    position(headers, info.show(coverage.next), up_to_date && info.closed);
    beginning(headers, info.show(info.earliest));
    headers.extend(up_to_date.then_some((STREAM_UP_TO_DATE, TRUE)));
    headers.insert(CACHE_CONTROL, NO_STORE);
    headers.extend(cursor.map(|cursor| (STREAM_CURSOR, cursor.into())));
    coverage.add_to(headers, &info.lineage);
    response
}

/// The pieces of its body. Each is made when it is needed, because lines can be six times as long as their data.
pub fn scanned_body(kind: DataKind, format: Format, items: Vec<Item>) -> impl Iterator<Item = Bytes> {
    let is_array = kind == DataKind::Json && format == Format::Content;
    let punctuation = move |text: &'static [u8]| is_array.then_some(Bytes::from_static(text));
    let pieces = items.into_iter().enumerate().flat_map(move |(number, item)| match format {
        Format::Content => [punctuation(b",").filter(|_| number > 0), Some(item.data)],
        Format::Records => [None, Some((records::object(kind, item, None) + "\n").into())],
    });
    punctuation(b"[").into_iter().chain(pieces.flatten()).chain(punctuation(b"]"))
}

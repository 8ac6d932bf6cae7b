//! Pages that begin at a message, or end after a number of messages or records.

use std::ops::Range;

use bytes::Bytes;
use ursula_common::budget::Reservation;
use ursula_common::limits::PAGE_BYTES_MAX;
use ursula_common::verb::ReadFrom;
use ursula_common::{Error, Offset, StreamKey, json, pieces};
use ursula_protocol::Format;

use super::{Extent, Page, PageReader, assemble};

/// The expected size of a message or record.
const ITEM_BYTES: u64 = 256;
/// The least that a limited read requests, since most items are smaller.
const BYTES_MIN: usize = 32 << 10;
/// The most records of a limited page, which lists all of them.
const RECORDS_MAX: u64 = 100_000;

impl PageReader {
    /// Reads `limit` messages, records or bytes; see [`ReadParts::limit`](ursula_protocol::ReadParts::limit). The page has
    /// less at the tail, or when it is full.
    pub(super) async fn read_limited(
        &self,
        key: &StreamKey,
        from: ReadFrom,
        touch: bool,
        extent: Extent,
        limit: u64,
        reserved: Reservation,
    ) -> Result<Page, Error> {
        let limit = if extent.format == Format::Records { limit.min(RECORDS_MAX) } else { limit };
        let range_max = Extent::of(extent.format).bytes_max;
        let sized = |bytes_max: usize| Extent { bytes_max: bytes_max.min(range_max), ..extent };
        let first = sized(bytes_of(limit, ITEM_BYTES).min(extent.bytes_max));
        let mut page = assemble(&self.cluster, key, from, touch, first, reserved).await?;
        if extent.format == Format::Content && !page.info.content_type().is_json() {
            page.used = page.bytes() as u64;
            return Ok(page);
        }
        page.used = page.keep(limit);
        let is_open = |page: &Page| page.next < page.tail_at_least() && extent.until != Some(page.next);
        while page.used < limit && is_open(&page) && page.bytes() < extent.bytes_max {
            let average = page.bytes() as u64 / page.used.max(1) + 1;
            let rest = sized(bytes_of(limit - page.used, average).min(extent.bytes_max - page.bytes()));
            // The memory for all is reserved.
            let reserved = self.reservation(&key.bucket);
            let more = assemble(&self.cluster, key, ReadFrom::At(page.next), false, rest, reserved).await;
            // If it failed, the next page reports the error.
            let Ok(mut more) = more else { break };
            if more.info.id() != page.info.id() || more.start != page.next || more.next == more.start {
                break;
            }
            page.used += more.keep(limit - page.used);
            page.append(more);
        }
        Ok(page)
    }
}

/// The size of a read for `items` of this average size.
fn bytes_of(items: u64, average: u64) -> usize {
    let bytes = usize::try_from(items.saturating_mul(average)).unwrap_or(PAGE_BYTES_MAX);
    bytes.clamp(BYTES_MIN, PAGE_BYTES_MAX)
}

impl Page {
    /// Removes the messages before the one that contains `at`. Records of other streams stay whole.
    pub(super) fn skip_messages(&mut self, at: Offset) {
        if at <= self.start || self.pieces.is_empty() || !self.info.content_type().is_json() {
            return;
        }
        let stored = pieces::join(&self.pieces);
        let inside = usize::try_from(at.0 - self.start.0).unwrap_or(usize::MAX);
        let begin = json::message_ends(&stored).take_while(|end| *end <= inside && *end < stored.len()).last();
        let begin = begin.unwrap_or(0);
        self.pieces = vec![part(&stored, begin..stored.len())];
        self.start = Offset(self.start.0 + begin as u64);
    }

    /// Removes what follows the first `limit` messages or records. Returns how many there are now.
    fn keep(&mut self, limit: u64) -> u64 {
        if self.pieces.is_empty() {
            return 0;
        }
        let stored = pieces::join(&self.pieces);
        let (bytes, kept) = if self.info.content_type().is_json() {
            json::message_ends(&stored).zip(1..=limit).last().unwrap_or((stored.len(), 1))
        } else {
            self.records.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
            let end = self.records.last().map_or(self.next, |record| record.end.min(self.next));
            ((end.0 - self.start.0) as usize, self.records.len() as u64)
        };
        self.pieces = vec![part(&stored, 0..bytes)];
        self.next = Offset(self.start.0 + bytes as u64);
        kept
    }

    /// Adds the page after this one.
    pub(super) fn append(&mut self, more: Page) {
        self.next = more.next;
        self.pieces.extend(more.pieces);
        self.records.extend(more.records);
        let earliest = self.info.earliest_at_least();
        self.info = more.info;
        self.info.keep_trim(earliest);
    }
}

/// A part of stored bytes. A small part is copied, so that the others can be freed.
fn part(stored: &Bytes, range: Range<usize>) -> Bytes {
    if range.len() < stored.len() / 2 { Bytes::copy_from_slice(&stored[range]) } else { stored.slice(range) }
}

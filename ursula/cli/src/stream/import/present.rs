//! Compares the records of an export with the content of a stream that exists, page by page. Changes nothing.

use bytes::{Buf, Bytes};
use http::Method;
use ursula_client::request::{Repeat, Request, encoded};
use ursula_client::{Client, ContentKind, Info, Offset, Stream};
use ursula_common::limits::PAGE_BYTES_MAX;

use crate::failure::Failure;
use crate::stream::archive::{beginning, position};
use crate::stream::copy::{changed, conflict};

pub(super) const TRIMMED: &str = "its content was trimmed, and cannot be compared";

/// The content that a stream had when the import looked at it. Positions count stored bytes.
pub(super) struct Present {
    is_json: bool,
    /// The positions of the first and of the next record of the export.
    start: u64,
    at: u64,
    earliest: u64,
    tail: u64,
    /// Stored bytes that were not compared yet, and the offset after them.
    page: Bytes,
    next: Offset,
}

impl Present {
    /// `start` is the position of the first record of the export. A stream that ends before it has none of the records.
    pub(super) fn new(info: &Info, start: u64) -> Result<Present, Failure> {
        let earliest = beginning(info.earliest_offset.as_ref()).map_err(Failure::refused)?;
        let tail = position(&info.tail.to_string()).map_err(Failure::refused)?.max(start);
        let is_json = info.settings.content_type.as_deref().map(ContentKind::of) == Some(ContentKind::Json);
        let next = info.earliest_offset.clone().unwrap_or_else(Offset::start);
        Ok(Present { is_json, start, at: start, earliest, tail, page: Bytes::new(), next })
    }

    /// The position where the stream begins.
    pub(super) fn earliest(&self) -> u64 {
        self.earliest
    }

    /// Whether the stream has the next record of the export. False at the end of the stream.
    pub(super) async fn has(&mut self, client: &Client, stream: &Stream, stored: &[u8]) -> Result<bool, Failure> {
        if self.at == self.tail {
            return Ok(false);
        }
        let trimmed = usize::try_from(self.earliest.saturating_sub(self.at)).unwrap_or(usize::MAX);
        let mut rest = stored.get(trimmed..).unwrap_or_default();
        self.at += stored.len() as u64;
        while !rest.is_empty() && self.at <= self.tail {
            if self.page.is_empty() {
                self.read(client, stream).await?;
            }
            let length = rest.len().min(self.page.len());
            if rest[..length] != self.page[..length] {
                break;
            }
            rest = &rest[length..];
            self.page.advance(length);
        }
        if rest.is_empty() { Ok(true) } else { Err(conflict("it has other content")) }
    }

    /// Checks the stream after the last record of the export. An open stream may have grown since an earlier import.
    pub(super) fn check_end(&self, is_closed: bool) -> Result<(), Failure> {
        match self.at < self.tail {
            true if self.at > 0 && self.at <= self.earliest && self.start < self.earliest => Err(conflict(TRIMMED)),
            true if is_closed => Err(conflict("it has more content than the closed stream of the export")),
            _ => Ok(()),
        }
    }

    async fn read(&mut self, client: &Client, stream: &Stream) -> Result<(), Failure> {
        let path = format!("{}?offset={}&limit={PAGE_BYTES_MAX}", stream.path(), encoded(&self.next.to_string()));
        let response = client.send(&Request::new(Method::GET, path, Repeat::Read)).await.map_err(changed)?;
        self.next = response.next_offset()?;
        self.page = match &*response.body {
            [b'[', messages @ .., b']'] if self.is_json && !messages.is_empty() => [messages, b","].concat().into(),
            [_, ..] if !self.is_json => response.body,
            _ => return Err(Failure::refused("the server returned no content before the tail of the stream")),
        };
        Ok(())
    }
}

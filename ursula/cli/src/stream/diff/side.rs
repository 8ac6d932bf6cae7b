//! One of the two sequences that are compared, of which a limited part is in memory.

use std::collections::VecDeque;

use bytes::Bytes;
use serde_json::Value;
use ursula_client::{EventData, Events, Offset, Stream};
use xxhash_rust::xxh3::xxh3_128;

use super::align::{Key, Window};
use super::fields::{self, Ignored};
use super::named;
use crate::failure::Failure;

/// A side reads no further ahead than this.
const BUFFERED_BYTES_MAX: usize = 64 << 20;

/// An event, or a line of a document.
pub(super) struct Item {
    /// Its place in the side, from 1.
    pub(super) number: u64,
    /// A line has none.
    pub(super) offset: Option<Offset>,
    pub(super) bytes: Bytes,
    is_json: bool,
}

#[derive(Default)]
pub(super) struct Side {
    /// `None` after the last event.
    source: Option<(Stream, Events)>,
    items: VecDeque<Item>,
    bytes: usize,
    count: u64,
}

impl Item {
    pub(super) fn json(&self) -> Option<&str> {
        str::from_utf8(&self.bytes).ok().filter(|_| self.is_json)
    }

    fn content(&self, ignored: &Ignored) -> u128 {
        self.json().map_or_else(|| xxh3_128(&self.bytes), |json| fields::fingerprint(json, ignored))
    }
}

impl Side {
    pub(super) fn of_events(stream: &Stream, events: Events) -> Side {
        Side { source: Some((stream.clone(), events)), ..Side::default() }
    }

    /// A side of JSON values.
    pub(super) fn of_lines(lines: Vec<String>) -> Side {
        let mut side = Side::default();
        for line in lines {
            side.push(line.into(), true, None);
        }

        side
    }

    /// Reads until this many items are in memory, or the side has ended, or its memory is full.
    pub(super) async fn fill(&mut self, wanted: usize) -> Result<(), Failure> {
        while self.items.len() < wanted
            && self.bytes < BUFFERED_BYTES_MAX
            && let Some((stream, events)) = &mut self.source
        {
            let event = events.next().await.transpose().map_err(|error| named(stream, error.into()))?;

            match event.map(|event| (event.data, event.offset)) {
                Some((EventData::Json(json), offset)) => self.push(json, true, Some(offset)),
                Some((EventData::Binary(bytes), offset)) => match str::from_utf8(&bytes) {
                    // Such as NDJSON, which people can read.
                    Ok(text) => self.push(Value::from(text).to_string().into(), true, Some(offset)),
                    Err(_) => self.push(bytes, false, Some(offset)),
                },
                Some(_) => return Err(named(stream, Failure::refused("it was trimmed while it was read"))),
                None => self.source = None,
            }
        }

        Ok(())
    }

    fn push(&mut self, bytes: Bytes, is_json: bool, offset: Option<Offset>) {
        self.count += 1;
        self.bytes += bytes.len();
        self.items.push_back(Item { number: self.count, offset, bytes, is_json });
    }

    /// Removes the next item, which must be in memory.
    pub(super) fn take(&mut self) -> Item {
        let item = self.items.pop_front().expect("steps are made of items in memory");
        self.bytes -= item.bytes.len();

        item
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// The JSON in memory.
    pub(super) fn messages(&self) -> impl Iterator<Item = &str> {
        self.items.iter().filter_map(Item::json)
    }

    /// The keys of the next items in memory, up to a number.
    pub(super) fn window(&self, size: usize, ignored: &Ignored) -> Window {
        let key = |item: &Item| Key { content: item.content(ignored), shape: item.json().map_or(0, fields::shape) };
        let keys = self.items.iter().take(size).map(key).collect();

        Window { keys, is_last: self.source.is_none() && self.items.len() <= size }
    }

    /// Removes the equal items with which both sides begin, and returns their number.
    pub(super) fn skip_equal(left: &mut Side, right: &mut Side, ignored: &Ignored) -> u64 {
        let mut equal = 0;

        while let (Some(one), Some(other)) = (left.items.front(), right.items.front())
            && (one.bytes == other.bytes || one.content(ignored) == other.content(ignored))
        {
            left.take();
            right.take();
            equal += 1;
        }

        equal
    }
}

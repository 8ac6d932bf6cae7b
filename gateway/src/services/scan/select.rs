//! Selects the matches in a page that fit into a response. Pure.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use ursula_common::Offset;
use ursula_common::limits::PAGE_BYTES_MAX;
use ursula_protocol::Filter;
use ursula_protocol::records::{Item, Items};
use ursula_protocol::sse::DataKind;

use crate::cluster::pages::Span;

/// In which order a span is scanned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Forward,
    Backward,
}

impl Direction {
    /// Where a scan of the span begins.
    pub(crate) fn first(self, span: &Span) -> Offset {
        if self == Direction::Forward { span.start } else { span.end }
    }

    /// Removes the part of the span that is scanned.
    pub(crate) fn advance(self, span: &mut Span, position: Offset) {
        *(if self == Direction::Forward { &mut span.start } else { &mut span.end }) = position;
    }

    /// Where a scan continues that has just taken this item.
    pub(crate) fn after(self, item: &Item) -> Offset {
        if self == Direction::Forward { item.next } else { item.offset }
    }
}

/// What a response can still take.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Room {
    pub(crate) count: u64,
    /// The memory of the items so far. The first one may exceed the limit.
    used: usize,
}

impl Room {
    pub(crate) fn of_response(count: u64) -> Room {
        Room { count, used: 0 }
    }

    /// Room for at most `count` of them.
    pub(crate) fn at_most(self, count: u64) -> Room {
        Room { count: self.count.min(count), ..self }
    }

    pub(crate) fn is_full(self) -> bool {
        self.count == 0 || self.used >= PAGE_BYTES_MAX
    }

    pub(crate) fn fits(self, item: &Item) -> bool {
        self.count > 0 && (self.used == 0 || self.used + memory_bytes(item) <= PAGE_BYTES_MAX)
    }

    /// Counts an item that fits, and returns its memory.
    pub(crate) fn take(&mut self, item: &Item) -> usize {
        (self.count, self.used) = (self.count - 1, self.used + memory_bytes(item));
        memory_bytes(item)
    }
}

/// The question for one page.
pub(super) struct Selector {
    pub(super) kind: DataKind,
    pub(super) filter: Filter,
    pub(super) direction: Direction,
    pub(super) room: Room,
    /// The part of the page that counts. An item that begins before it and ends in it belongs to it.
    pub(super) range: Range<Offset>,
}

/// The matches in the direction of the scan, and where it continues.
pub(super) struct Selected {
    pub(super) items: Vec<Item>,
    pub(super) position: Offset,
}

impl Selector {
    pub(super) fn select(&self, items: Items) -> Selected {
        let items = self.filter.may_match(self.kind, items.stored()).then_some(items).into_iter().flatten();
        let matches = items.filter(|item| item.next > self.range.start && self.filter.matches(self.kind, &item.data));
        let Range { start, end } = self.range;
        match self.direction {
            Direction::Forward => self.take(matches, start, Some(end)),
            Direction::Backward => {
                let (last, is_all) = self.last(matches);
                self.take(last.into_iter().rev(), end, is_all.then_some(start))
            }
        }
    }

    /// Takes matches while they fit. `end` is where the scan continues if all do.
    fn take(&self, matches: impl Iterator<Item = Item>, start: Offset, end: Option<Offset>) -> Selected {
        let (mut room, mut selected) = (self.room, Selected { items: Vec::new(), position: start });
        for item in matches {
            if !room.fits(&item) {
                return selected;
            }
            room.take(&item);
            selected.position = self.direction.after(&item);
            // A copy, so that a small match does not keep its page in memory.
            selected.items.push(Item { data: Bytes::copy_from_slice(&item.data), ..item });
            if room.is_full() {
                return selected;
            }
        }
        Selected { position: end.unwrap_or(selected.position), ..selected }
    }

    /// At least as many of the last matches as can fit, and whether these are all. One record can have millions.
    fn last(&self, matches: impl Iterator<Item = Item>) -> (VecDeque<Item>, bool) {
        let most = self.room.count.min((PAGE_BYTES_MAX / size_of::<Item>()) as u64) as usize;
        let (mut last, mut is_all) = (VecDeque::new(), true);
        for item in matches {
            last.push_back(item);
            if last.len() > most {
                last.pop_front();
                is_all = false;
            }
        }
        (last, is_all)
    }
}

fn memory_bytes(item: &Item) -> usize {
    item.data.len() + size_of::<Item>()
}

//! Selects the matches in a page that fit into a response, in [slices](ursula_common::work).

use std::ops::Range;

use bytes::Bytes;
use tokio::time::Instant;
use ursula_common::Offset;
use ursula_common::limits::PAGE_BYTES_MAX;
use ursula_common::work::{Meter, SLICE};
use ursula_protocol::records::{Item, Items};
use ursula_protocol::sse::DataKind;
use ursula_protocol::{Filter, Joined};

use crate::cluster::pages::Span;

/// A scan backwards divides a page into blocks of this size, and reverses one at a time: a record can have millions of messages.
const BLOCK_BYTES: usize = 16 << 10;
/// The work between two looks at the limits, and so the least progress of a request.
const CHECK_WORK: usize = 32 * SLICE;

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
        if self == Direction::Forward { item.next.at } else { item.offset.at }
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
    /// The scan stops after the message that reaches this work, or this time.
    pub(super) work_max: usize,
    pub(super) deadline: Instant,
}

/// The matches in the direction of the scan, and where it continues.
pub(super) struct Selected {
    pub(super) items: Vec<Item>,
    pub(super) position: Offset,
    pub(super) work: usize,
}

impl Selector {
    /// `joined` has the messages before the page, if the filter joins those of the page.
    pub(super) async fn select(&self, mut items: Items, mut joined: Option<Joined>) -> Selected {
        let (Range { start, end }, mut meter) = (self.range.clone(), Meter::default());
        if let Some(joined) = &mut joined {
            joined.extend(items.clone(), &mut meter).await;
        }
        let joined = joined.as_ref().filter(|joined| joined.has_text());
        // A page can begin far before the range, with the start of a record.
        let mut blocks = Vec::new();
        while !items.is_done() && (self.direction == Direction::Backward || items.position() < start) {
            let block = items.split_to(BLOCK_BYTES);
            meter.spend(block.stored().len()).await;
            blocks.extend((items.position() > start).then_some(block));
        }
        blocks.push(items);
        let is_in_range = move |item: &Item| item.next.at > start;
        let items = blocks.into_iter();
        match self.direction {
            Direction::Forward => self.take(items, |block| block.filter(is_in_range), start..end, joined, meter).await,
            Direction::Backward => {
                let reversed = |block: Items| block.filter(is_in_range).collect::<Vec<_>>().into_iter().rev();
                self.take(items.rev(), reversed, end..start, joined, meter).await
            }
        }
    }

    /// Takes matches while they fit and the limits allow. `way` leads from where the scan begins to where it continues after all items.
    async fn take<I: Iterator<Item = Item>>(
        &self,
        blocks: impl Iterator<Item = Items>,
        items_of: impl Fn(Items) -> I,
        way: Range<Offset>,
        joined: Option<&Joined>,
        mut meter: Meter,
    ) -> Selected {
        let (mut room, mut items, mut position) = (self.room, Vec::new(), way.start);
        let (before, mut checked) = (meter.used(), meter.used());
        'scan: {
            for block in blocks {
                if joined.is_none() && !self.filter.may_match(self.kind, block.stored(), &mut meter).await {
                    continue;
                }
                for mut item in items_of(block) {
                    let after = self.direction.after(&item);
                    let is_match = match joined {
                        Some(joined) => joined.matches(&mut item, &mut meter).await,
                        None => self.filter.matches(self.kind, &item.data, &mut meter).await,
                    };
                    if is_match {
                        if !room.fits(&item) {
                            break 'scan;
                        }
                        room.take(&item);
                        position = after;
                        // A copy, so that a small match does not keep its page in memory.
                        items.push(Item { data: Bytes::copy_from_slice(&item.data), ..item });
                        if room.is_full() {
                            break 'scan;
                        }
                    }
                    if meter.used() - checked >= CHECK_WORK {
                        checked = meter.used();
                        if checked - before >= self.work_max || Instant::now() >= self.deadline {
                            position = after.max(self.range.start);
                            break 'scan;
                        }
                    }
                }
            }
            position = way.end;
        }
        Selected { items, position, work: meter.used() }
    }
}

pub(super) fn memory_bytes(item: &Item) -> usize {
    item.data.len() + item.joined.as_deref().map_or(0, str::len) + size_of::<Item>()
}

#[cfg(test)]
mod tests;

//! [`Ranges`]: sets of clocks, and [`Deletes`]: which insertions of a document are deleted.

use std::cmp::Reverse;

use super::wire::{Invalid, NUMBER_MAX, Reader, put_number};
use crate::cached::CachedMap;

/// A set of clocks, as the starts and ends of ranges that neither overlap nor touch.
#[derive(Debug, Default)]
pub(super) struct Ranges(CachedMap<u64, u64>);

impl Ranges {
    /// Adds the clocks from `start` to before `end`.
    pub(super) fn add(&mut self, mut start: u64, mut end: u64) {
        if start == end {
            return;
        }
        // The usual case: a client continues.
        if let Some((last, _)) = self.0.last_key_value().filter(|(_, last_end)| **last_end == start) {
            return self.0.insert(*last, end);
        }
        // Each range is removed once, so adding many is not slow.
        while let Some((known, known_end)) = self.0.range(..=end).next_back().map(|(start, end)| (*start, *end)) {
            if known_end < start {
                break;
            }
            self.0.remove(&known);
            start = start.min(known);
            end = end.max(known_end);
        }
        self.0.insert(start, end);
    }

    /// The starts and ends of the ranges.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, u64)> {
        self.0.iter().map(|(start, end)| (*start, *end))
    }

    /// How many gaps there are between the ranges.
    pub(super) fn gaps(&self) -> usize {
        self.0.len().saturating_sub(1)
    }

    /// The length of the gap between two ranges that ends at this clock.
    pub(super) fn gap_before(&self, clock: u64) -> Option<u64> {
        let (_, end) = self.0.range(..clock).next_back()?;
        (*end < clock).then(|| clock - end)
    }

    /// Where the clocks from `start` to before `end` begin or stop being in the set, and whether `start` is in it.
    pub(super) fn changes(&self, start: u64, end: u64) -> (Vec<u64>, bool) {
        let before = self.0.range(..=start).next_back().filter(|(_, known_end)| **known_end > start);
        let mut changes: Vec<u64> = before.map(|(_, known_end)| *known_end).into_iter().collect();
        if start < end {
            changes.extend(self.0.range(start + 1..end).flat_map(|(start, end)| [*start, *end]));
        }
        while changes.pop_if(|change| *change >= end).is_some() {}
        (changes, before.is_some())
    }
}

/// The deleted insertions of each client, in the order in which Yjs writes them.
#[derive(Debug, Default)]
pub(super) struct Deletes(CachedMap<Reverse<u64>, Ranges>);

impl Deletes {
    /// Reads the deletions of an update: client, start and end.
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Vec<(u64, u64, u64)>, Invalid> {
        let mut deletes = Vec::new();
        for _ in 0..reader.number()? {
            let client = reader.number()?;
            for _ in 0..reader.number()? {
                let (start, len) = (reader.number()?, reader.number()?);
                let end = Some(start + len).filter(|end| *end <= NUMBER_MAX).ok_or(Invalid)?;
                if len > 0 {
                    deletes.push((client, start, end));
                }
            }
        }
        Ok(deletes)
    }

    pub(super) fn write(&mut self, out: &mut Vec<u8>) {
        put_number(self.0.len() as u64, out);
        self.0.write(out, |Reverse(client), ranges, out| {
            put_number(*client, out);
            put_number(ranges.0.len() as u64, out);
            ranges.0.write(out, |start, end, out| {
                put_number(*start, out);
                put_number(*end - start, out);
            });
        });
    }

    pub(super) fn add(&mut self, client: u64, start: u64, end: u64) {
        self.0.get_or_default(Reverse(client)).add(start, end);
    }

    /// An estimate of the memory.
    pub(super) fn memory(&self) -> usize {
        self.0.values().map(|ranges| 300 + 32 * ranges.0.len()).sum()
    }

    /// The deleted insertions of a client.
    pub(super) fn of(&self, client: u64) -> Option<&Ranges> {
        self.0.get(&Reverse(client))
    }
}

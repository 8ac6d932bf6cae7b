//! [`Ranges`]: sets of clocks, and [`Deletes`]: which insertions of a document are deleted.

use std::collections::BTreeMap;

use super::wire::{Invalid, NUMBER_MAX, Reader, put_number};

/// A set of clocks, as the starts and ends of ranges that neither overlap nor touch.
#[derive(Debug, Default)]
pub(super) struct Ranges(BTreeMap<u64, u64>);

impl Ranges {
    /// Adds the clocks from `start` to before `end`.
    pub(super) fn add(&mut self, mut start: u64, mut end: u64) {
        if start == end {
            return;
        }
        // The usual case: a client continues.
        if let Some(mut last) = self.0.last_entry().filter(|last| *last.get() == start) {
            *last.get_mut() = end;
            return;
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

/// The deleted insertions of each client.
#[derive(Debug, Default)]
pub(super) struct Deletes(BTreeMap<u64, Ranges>);

impl Deletes {
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Deletes, Invalid> {
        let mut deletes = Deletes::default();
        for _ in 0..reader.number()? {
            let client = reader.number()?;
            for _ in 0..reader.number()? {
                let (start, len) = (reader.number()?, reader.number()?);
                let end = Some(start + len).filter(|end| *end <= NUMBER_MAX).ok_or(Invalid)?;
                if len > 0 {
                    deletes.0.entry(client).or_default().add(start, end);
                }
            }
        }
        Ok(deletes)
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        put_number(self.0.len() as u64, out);
        for (client, ranges) in self.0.iter().rev() {
            put_number(*client, out);
            put_number(ranges.0.len() as u64, out);
            for (start, end) in &ranges.0 {
                put_number(*start, out);
                put_number(end - start, out);
            }
        }
    }

    pub(super) fn add_all(&mut self, other: Deletes) {
        for (client, ranges) in other.0 {
            let known = self.0.entry(client).or_default();
            ranges.0.into_iter().for_each(|(start, end)| known.add(start, end));
        }
    }

    /// The deleted insertions of a client.
    pub(super) fn of(&self, client: u64) -> Option<&Ranges> {
        self.0.get(&client)
    }
}

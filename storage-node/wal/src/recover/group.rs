//! The replay of one group: its entries, with holes where some are missing. Does no I/O.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{Damage, RecoveredGroup, Slice};
use crate::metadata::{GroupMetadata, Metadata};
use crate::record::{Kind, Location};
use crate::segment::SegmentId;
use crate::state::GroupLog;

/// A missing entry. No segment has the id 0.
const HOLE: Location = Location { segment: SegmentId(0), at: 0, len: 0 };

#[derive(Debug, Default)]
pub(super) struct Group {
    pub(super) since: SegmentId,
    first: u64,
    entries: VecDeque<Location>,
    /// Entries with damaged payloads.
    bad: Vec<(u64, Damage)>,
    metadata: GroupMetadata,
    /// Metadata whose latest payload is damaged.
    bad_metadata: Vec<(Kind, Damage)>,
    pub(super) slices: Vec<Slice>,
    /// Lost records that may have belonged to this group.
    lost: Option<Damage>,
    pub(super) forgotten: bool,
}

impl Group {
    pub(super) fn forgotten() -> Group {
        Group { forgotten: true, ..Group::default() }
    }

    fn next(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    pub(super) fn lose(&mut self, damage: Damage) {
        self.lost = self.lost.max(Some(damage));
    }

    pub(super) fn entry(&mut self, index: u64, place: Location, bad: bool, damage: Damage) {
        self.forgotten = false;
        if index < self.first {
            return;
        }
        if self.next() == 0 && self.metadata.purged.is_none() {
            self.first = index;
        }
        if index < self.next() {
            // A truncation before this entry is missing.
            self.lose(damage);
            self.truncate(index);
        } else if index > self.next() {
            // Entries or a purge before this entry are missing, possibly many.
            self.lose(damage);
            self.entries.clear();
            self.bad.clear();
            self.first = index;
        }
        self.entries.push_back(place);
        if bad {
            self.bad.push((index, damage));
        }
    }

    /// Discards the entries from `next` on.
    pub(super) fn truncate(&mut self, next: u64) {
        let keep = next.saturating_sub(self.first);
        if keep < self.entries.len() as u64 {
            self.entries.truncate(keep as usize);
        }
        let purged = self.metadata.purged.as_ref().map_or(0, |(index, _)| index + 1);
        if self.entries.is_empty() {
            self.first = self.first.min(next.max(purged));
        }
        self.bad.retain(|(index, _)| *index < next);
    }

    pub(super) fn put(&mut self, kind: Kind, index: u64, payload: Option<&[u8]>, damage: Damage) {
        self.forgotten = false;
        self.bad_metadata.retain(|(bad, _)| *bad != kind);
        if payload.is_none() {
            self.bad_metadata.push((kind, damage));
        }
        let metadata = match kind {
            Kind::Vote => Metadata::Vote,
            Kind::Committed => Metadata::Committed,
            _ => Metadata::Purged { index },
        };
        self.metadata.put(metadata, payload.unwrap_or_default());
        if kind == Kind::Purged {
            self.purge(index + 1);
        }
    }

    /// Discards the entries before `first`.
    fn purge(&mut self, first: u64) {
        let gone = first.saturating_sub(self.first).min(self.entries.len() as u64);
        self.entries.drain(..gone as usize);
        self.first = self.first.max(first);
        self.bad.retain(|(index, _)| *index >= first);
    }

    /// Applies the state record of a segment.
    pub(super) fn state(&mut self, log: GroupLog) {
        let GroupLog { since, first, next, last, metadata } = log;
        self.forgotten = false;
        if since > self.since {
            *self = Group { since, lost: self.lost, ..Group::default() };
        }
        self.metadata = metadata;
        self.bad_metadata.clear();
        self.truncate(next);
        if self.entries.is_empty() || self.first > first {
            self.entries.clear();
            self.first = first;
        }
        self.purge(first);
        self.entries.resize((next - first) as usize, HOLE);
        if let Some(entry) = self.entries.back_mut()
            && last.0 != HOLE.segment
            && (entry.segment, entry.at) != last
        {
            *entry = HOLE;
        }
        // Lost records do not matter if all live entries come after them.
        let after = |lost: Damage| self.entries.iter().all(|entry| (entry.segment, entry.at) > (lost.segment, lost.at));
        if self.lost.is_some_and(after) {
            self.lost = None;
        }
    }

    /// What the next writer of the group must know.
    pub(super) fn log(&self) -> GroupLog {
        let last = self.entries.back().map(|last| (last.segment, last.at)).unwrap_or_default();
        GroupLog { since: self.since, first: self.first, next: self.next(), last, metadata: self.metadata.clone() }
    }

    /// `lost_anywhere` explains missing entries: it may have taken all that an earlier process wrote of the group.
    ///
    /// # Errors
    /// The index of an entry that is missing without any damage that explains it.
    pub(super) fn finish(self, lost_anywhere: Option<Damage>) -> Result<RecoveredGroup, u64> {
        let bad = self.bad.first().map(|(_, damage)| *damage);
        let bad_value = self.bad_metadata.first().map(|(_, damage)| *damage);
        let damage = self.lost.or(bad).or(bad_value);
        let indexed = (self.first..).zip(self.entries);
        let hole = indexed.clone().find(|(_, entry)| *entry == HOLE).map(|(index, _)| index);
        let damage = damage.or(hole.and(lost_anywhere));
        if let (Some(index), None) = (hole, damage) {
            return Err(index);
        }
        let GroupMetadata { vote, committed, purged } = self.metadata;
        Ok(RecoveredGroup {
            vote: vote.map(Bytes::from),
            committed: committed.map(Bytes::from),
            purged: purged.map(|(index, payload)| (index, Bytes::from(payload))),
            entries: indexed.take_while(|(_, entry)| *entry != HOLE).collect(),
            slices: self.slices,
            damage,
        })
    }
}

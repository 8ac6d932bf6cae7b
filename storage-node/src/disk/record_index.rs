//! Record index of the log on disk: finds the bytes of streams that have left memory.
//!
//! Memory holds the position of every record only for segments that are still being filled. A full segment has an
//! index file. Then a table has one reference for each stream, to the newest index row. Each row refers to the
//! previous one, so a lookup of older bytes follows these references.

mod chains;
mod find;
mod find_time;
mod group;
mod indexing;
mod migrate;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::{Rc, Weak};

use bytes::Bytes;
use tokio::sync::Mutex;
use ursula_common::record::end_of;
use ursula_common::{GroupId, Millis, Offset, Record, StreamId};
use ursula_stream_core::StreamRange;
use ursula_wal::{Extent, SegmentId};

use crate::disk::journal::Journal;
use crate::disk::tables::Merged;
pub(crate) use chains::{Chain, Chains, Spans};
use find::Found;
pub(crate) use find_time::TimeHit;
pub(crate) use group::{ChainTables, GroupIndex, IndexedStream, StoredIndex};
pub(crate) use migrate::{recover_times, stamp};

/// The most streams of one [`RecordIndex::read_many`].
pub(crate) const READ_STREAMS_MAX: usize = 1024;

/// The record index of one core. Cheap to clone.
#[derive(Clone)]
pub(crate) struct RecordIndex(Rc<Inner>);

struct Inner {
    journal: Journal,
    groups: RefCell<BTreeMap<GroupId, GroupIndex>>,
    /// See [`RecordIndex::restored`].
    restored: RefCell<BTreeMap<GroupId, u64>>,
    /// Held while chains are changed outside of the core.
    editing: Mutex<()>,
    /// See [`RecordIndex::staging`].
    staging: RefCell<Vec<Weak<Inner>>>,
    /// See [`RecordIndex::hold`].
    holds: RefCell<Vec<Weak<GroupId>>>,
}

/// Prevents the release of a group's bytes while it exists.
pub(crate) struct Hold(#[expect(dead_code, reason = "it is there, or it is not")] Rc<GroupId>);

/// A log entry that is being applied, and its position in the log.
#[derive(Debug)]
pub(crate) struct LoggedEntry {
    /// Its index in the log of the group.
    pub(crate) index: u64,
    pub(crate) segment: SegmentId,
    /// Position of `bytes` in the segment.
    pub(crate) at: u32,
    pub(crate) bytes: Bytes,
}

impl RecordIndex {
    pub(crate) fn new(journal: Journal) -> RecordIndex {
        let (groups, restored, editing, staging, holds) = Default::default();
        RecordIndex(Rc::new(Inner { journal, groups, restored, editing, staging, holds }))
    }

    /// An empty index for the bytes of a snapshot that is still arriving. While it exists, [`RecordIndex::oldest`] of
    /// this index includes its segments.
    pub(crate) fn staging(&self) -> RecordIndex {
        let staged = RecordIndex::new(self.0.journal.clone());
        let mut staging = self.0.staging.borrow_mut();
        staging.retain(|staged| staged.strong_count() > 0);
        staging.push(Rc::downgrade(&staged.0));
        drop(staging);
        staged
    }

    /// The log that contains the bytes.
    pub(crate) fn journal(&self) -> &Journal {
        &self.0.journal
    }

    /// Records the position of a stream's next record. The record is normally part of the entry. If it arrived with
    /// an earlier entry, it is written to the log again.
    ///
    /// Lookups need the records of a stream in the order of their segments. A copy goes to the newest segment, which can be later
    /// than the entries that are applied next, above all after a restart. Then their records are copied, too.
    pub(crate) fn add(&self, group: GroupId, stream: StreamId, offset: Offset, record: &Record, entry: &LoggedEntry) {
        let Record { time, data } = record;
        let inside = (data.as_ptr() as usize).checked_sub(entry.bytes.as_ptr() as usize);
        let mut groups = self.0.groups.borrow_mut();
        let index = groups.entry(group).or_default();

        let is_in_order = !index.may_have_records_after(stream, entry.segment);
        let Some(inside) = inside.filter(|inside| is_in_order && inside + data.len() <= entry.bytes.len()) else {
            drop(groups);
            return self.copy(group, stream, offset, std::slice::from_ref(record));
        };

        let at = entry.at + inside as u32;
        let extent = Extent { offset: offset.0, at, len: data.len() as u32, crc: crc32c::crc32c(data), time: *time };
        index.add(stream, entry.segment, extent);
    }

    /// Appends records of a stream to the log and indexes them.
    pub(crate) fn copy(&self, group: GroupId, stream: StreamId, start: Offset, records: &[Record]) {
        let bytes: Vec<Bytes> = records.iter().map(|record| record.data.clone()).collect();
        let copy = self.0.journal.slice(group, stream, start, &ursula_common::pieces::join(&bytes));
        let (mut offset, mut at) = (start.0, copy.at);
        for Record { time, data } in records {
            let extent = Extent { offset, at, len: data.len() as u32, crc: crc32c::crc32c(data), time: *time };
            self.0.groups.borrow_mut().entry(group).or_default().add(stream, copy.segment, extent);
            (offset, at) = (extent.end(), at + extent.len);
        }
    }

    /// Removes a stream. Its segments are needed until [`RecordIndex::drop_removed`].
    pub(crate) fn remove(&self, group: GroupId, stream: StreamId) {
        self.0.groups.borrow_mut().entry(group).and_modify(|index| index.remove(stream));
    }

    /// The oldest segment that each group still needs.
    pub(crate) fn oldest(&self) -> BTreeMap<GroupId, SegmentId> {
        let staging: Vec<Rc<Inner>> = self.0.staging.borrow().iter().filter_map(Weak::upgrade).collect();
        let mut all = BTreeMap::new();
        for inner in staging.iter().chain([&self.0]) {
            for (group, segment) in
                inner.groups.borrow().iter().filter_map(|(group, index)| Some((*group, index.oldest()?)))
            {
                let oldest = all.entry(group).or_insert(segment);
                *oldest = segment.min(*oldest);
            }
        }
        all
    }

    /// Prevents [`RecordIndex::release`] for a group while the hold exists, because a checkpoint that refers to its bytes
    /// is being read.
    pub(crate) fn hold(&self, group: GroupId) -> Hold {
        let hold = Rc::new(group);
        let mut holds = self.0.holds.borrow_mut();
        holds.retain(|hold| hold.strong_count() > 0);
        holds.push(Rc::downgrade(&hold));
        Hold(hold)
    }

    /// Removes the bytes of a group up to a segment from the index, because they are offloaded. Returns `false` if a
    /// hold prevents it.
    pub(crate) fn release(&self, group: GroupId, upto: SegmentId) -> bool {
        let is_held = self.is_held(group);
        if !is_held {
            self.0.groups.borrow_mut().entry(group).and_modify(|index| index.chains.release(upto));
        }
        !is_held
    }

    /// Whether a checkpoint of the group is being read; see [`RecordIndex::hold`].
    pub(crate) fn is_held(&self, group: GroupId) -> bool {
        self.0.holds.borrow().iter().filter_map(Weak::upgrade).any(|held| *held == group)
    }

    /// Whether index files have all records in the segments before this one, and no snapshot is arriving.
    pub(crate) fn is_indexed_before(&self, segment: SegmentId) -> bool {
        let is_staging = self.0.staging.borrow().iter().any(|staged| staged.strong_count() > 0);
        !is_staging && self.first_unindexed().is_none_or(|first| first >= segment)
    }

    fn first_unindexed(&self) -> Option<SegmentId> {
        self.0.groups.borrow().values().filter_map(|index| index.unindexed.keys().next()).min().copied()
    }

    /// How often [`RecordIndex::restore`] replaced the index of a group.
    pub(crate) fn restored(&self, group: GroupId) -> u64 {
        self.0.restored.borrow().get(&group).copied().unwrap_or_default()
    }

    /// Groups with records in a segment that has no index file yet.
    pub(crate) fn unindexed_groups(&self, segment: SegmentId) -> BTreeSet<GroupId> {
        self.0
            .groups
            .borrow()
            .iter()
            .filter(|(_, index)| index.unindexed.contains_key(&segment))
            .map(|(group, _)| *group)
            .collect()
    }

    /// Number of records whose position is in memory.
    pub(crate) fn unindexed_records(&self) -> usize {
        self.0.groups.borrow().values().flat_map(|index| index.unindexed.values()).map(|records| records.records).sum()
    }

    /// A copy of the index of a group.
    pub(crate) fn places(&self, group: GroupId) -> GroupIndex {
        self.0.groups.borrow().get(&group).cloned().unwrap_or_default()
    }

    /// The chains of a group, if it has an index.
    pub(crate) fn chains(&self, group: GroupId) -> Option<Chains> {
        self.0.groups.borrow().get(&group).map(|index| index.chains.clone())
    }

    /// Takes the result of [`Chains::next_merge`], unless the index was replaced since.
    pub(crate) fn merged(&self, group: GroupId, merged: &Merged) {
        let mut groups = self.0.groups.borrow_mut();
        let Some(Chains { tables, .. }) = groups.get_mut(&group).map(|index| &mut index.chains) else { return };
        *tables = tables.merged(merged).unwrap_or_else(|| tables.clone());
    }

    /// Replaces the index of a group by that of a checkpoint or snapshot, or removes it. Positions in removed segments belong to streams
    /// that have ended.
    pub(crate) fn restore(&self, group: GroupId, places: Option<GroupIndex>) {
        *self.0.restored.borrow_mut().entry(group).or_default() += 1;
        let mut groups = self.0.groups.borrow_mut();
        groups.remove(&group);
        if let Some(mut places) = places {
            places.keep_segments(&self.0.journal.dir().segments().into_iter().map(|(id, _)| id).collect());
            groups.insert(group, places);
        }
    }

    /// Reads whole records of a stream, beginning with the one that contains `from`, up to the first that ends at or
    /// after `bytes_max` more bytes or at `until`. Returns none if the log does not have the bytes.
    ///
    /// # Errors
    /// If the log cannot be read, or is damaged.
    pub(crate) async fn read(
        &self,
        group: GroupId,
        stream: StreamId,
        from: Offset,
        until: Offset,
        bytes_max: usize,
    ) -> io::Result<Found> {
        let range = StreamRange { stream, start: from, end: until };
        Ok(self.read_many(group, &[range], bytes_max).await?.pop().unwrap_or_default())
    }

    /// The same for several streams at once. Ends with the stream that reaches `bytes_max` in total, or that has more bytes than were
    /// read. Ascending ids are fastest.
    ///
    /// # Errors
    /// If the log cannot be read, or is damaged.
    pub(crate) async fn read_many(
        &self,
        group: GroupId,
        ranges: &[StreamRange],
        bytes_max: usize,
    ) -> io::Result<Vec<Found>> {
        let (journal, mut plans, mut left) = (&self.0.journal, Vec::new(), bytes_max.max(1));
        let mut chains = {
            let groups = self.0.groups.borrow();
            let Some(index) = groups.get(&group) else { return Ok(ranges.iter().map(|_| Found::default()).collect()) };
            for StreamRange { stream, start, end } in ranges.iter().take(READ_STREAMS_MAX) {
                plans.push((index.plan(journal.dir().clone(), group, *stream, *start), *end, left));
                left = left.saturating_sub(end.0.saturating_sub(start.0) as usize);
                if left == 0 {
                    break;
                }
            }
            index.chains.reader()
        };
        if let Some(last) = plans.iter().filter_map(|(plan, ..)| plan.last()).max_by_key(|last| (last.segment, last.at))
        {
            journal.wait_readable(last).await?;
        }
        let read = move || {
            let mut all = Vec::with_capacity(plans.len());
            for (plan, end, bytes_max) in plans {
                let found = plan.read(&mut chains, end, bytes_max)?;
                let has_more = !found.records.is_empty() && end_of(found.start, &found.records) < end;
                all.push(found);
                if has_more {
                    break;
                }
            }
            Ok(all)
        };
        journal.blocking_read(group, read).await
    }

    /// Finds the first record of a stream at or after a commit time, among those from `from` on. `None` if the log has none of
    /// them.
    ///
    /// # Errors
    /// If the log cannot be read, or is damaged.
    pub(crate) async fn find_time(
        &self,
        group: GroupId,
        stream: StreamId,
        from: Offset,
        time: Millis,
    ) -> io::Result<Option<TimeHit>> {
        let journal = &self.0.journal;
        let plan = |index: &GroupIndex| {
            (index.plan_time(journal.dir().clone(), group, stream, from, time), index.chains.reader())
        };
        let Some((plan, mut chains)) = self.0.groups.borrow().get(&group).map(plan) else { return Ok(None) };
        match plan.in_memory() {
            Some(hit) => Ok(Some(hit)),
            None => journal.blocking_read(group, move || plan.find(&mut chains)).await,
        }
    }
}

#[cfg(test)]
mod tests;

//! Record index of the log on disk: finds the bytes of streams that have left memory.
//!
//! Memory holds the position of every record only for segments that are still being filled. A full segment has an
//! index file. Then memory keeps one reference for each stream, to the newest index row. Each row refers to the
//! previous one, so a lookup of older bytes follows these references.

mod find;
mod find_time;
mod table;
mod times;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::{Rc, Weak};

use bytes::Bytes;
use ursula_common::{GroupId, Millis, Offset, Record, StreamId};
use ursula_wal::{Extent, SegmentId};

use crate::journal::Journal;
use find::Found;
pub(crate) use find_time::TimeHit;
use table::Table;
pub(crate) use table::{GroupIndex, IndexedStream};
pub(crate) use times::{recover_times, stamp};

/// The record index of one core. Cheap to clone.
#[derive(Clone)]
pub(crate) struct RecordIndex(Rc<Inner>);

struct Inner {
    journal: Journal,
    table: RefCell<Table>,
    indexing: Cell<bool>,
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
        let (table, indexing, staging, holds) = Default::default();
        RecordIndex(Rc::new(Inner { journal, table, indexing, staging, holds }))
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
        let is_in_order = !self.0.table.borrow().has_records_after(group, stream, entry.segment);
        let Some(inside) = inside.filter(|inside| is_in_order && inside + data.len() <= entry.bytes.len()) else {
            return self.copy(group, stream, offset, std::slice::from_ref(record));
        };
        let at = entry.at + inside as u32;
        let extent = Extent { offset: offset.0, at, len: data.len() as u32, crc: crc32c::crc32c(data), time: *time };
        self.0.table.borrow_mut().add(group, stream, entry.segment, extent);
    }

    /// Appends records of a stream to the log and indexes them.
    pub(crate) fn copy(&self, group: GroupId, stream: StreamId, start: Offset, records: &[Record]) {
        let bytes: Vec<Bytes> = records.iter().map(|record| record.data.clone()).collect();
        let copy = self.0.journal.slice(group, stream, start, &ursula_common::pieces::join(&bytes));
        let (mut offset, mut at) = (start.0, copy.at);
        for Record { time, data } in records {
            let extent = Extent { offset, at, len: data.len() as u32, crc: crc32c::crc32c(data), time: *time };
            self.0.table.borrow_mut().add(group, stream, copy.segment, extent);
            (offset, at) = (extent.end(), at + extent.len);
        }
    }

    /// Removes a stream.
    pub(crate) fn remove(&self, group: GroupId, stream: StreamId) {
        self.0.table.borrow_mut().remove(group, stream);
    }

    /// The oldest segment that each group still needs.
    pub(crate) fn oldest(&self) -> BTreeMap<GroupId, SegmentId> {
        let staging: Vec<Rc<Inner>> = self.0.staging.borrow().iter().filter_map(Weak::upgrade).collect();
        let mut all = BTreeMap::new();
        for inner in staging.iter().chain([&self.0]) {
            for (group, segment) in inner.table.borrow().oldest() {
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
            self.0.table.borrow_mut().release(group, upto);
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
        !is_staging && self.0.table.borrow().first_unindexed().is_none_or(|first| first >= segment)
    }

    /// How often [`RecordIndex::restore`] replaced the index of a group.
    pub(crate) fn restored(&self, group: GroupId) -> u64 {
        self.0.table.borrow().restored(group)
    }

    /// Groups with records in a segment that has no index file yet.
    pub(crate) fn unindexed_groups(&self, segment: SegmentId) -> BTreeSet<GroupId> {
        self.0.table.borrow().unindexed_groups(segment)
    }

    /// Number of records whose position is in memory.
    pub(crate) fn unindexed_records(&self) -> usize {
        self.0.table.borrow().unindexed_records()
    }

    /// The index of a group, for a checkpoint.
    pub(crate) fn places(&self, group: GroupId) -> GroupIndex {
        self.0.table.borrow().of_group(group)
    }

    /// Replaces the index of a group by that of a checkpoint or snapshot.
    pub(crate) fn restore(&self, group: GroupId, places: GroupIndex) {
        let there: BTreeSet<SegmentId> = self.0.journal.dir().segments().into_iter().map(|(id, _)| id).collect();
        self.0.table.borrow_mut().restore(group, places, |segment| there.contains(&segment));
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
        let journal = &self.0.journal;
        let plan = self.0.table.borrow().plan(journal.dir().clone(), group, stream, from);
        if let Some(last) = plan.last() {
            journal.wait_readable(last).await?;
        }
        journal.blocking_read(group, move || plan.read(until, bytes_max)).await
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
        let plan = self.0.table.borrow().plan_time(journal.dir().clone(), group, stream, from, time);
        match plan.in_memory() {
            Some(hit) => Ok(Some(hit)),
            None => journal.blocking_read(group, move || plan.find()).await,
        }
    }

    /// Writes the index file of the oldest segment without one, if `is_settled` says that all its entries are
    /// applied. Returns whether there was one.
    ///
    /// # Errors
    /// If the index cannot be written.
    pub(crate) async fn index_oldest(&self, is_settled: impl Fn(SegmentId) -> bool) -> io::Result<bool> {
        let Some((segment, rows)) = self.0.table.borrow().unindexed(is_settled) else { return Ok(false) };
        if rows.is_empty() {
            self.0.table.borrow_mut().indexed(segment, std::iter::empty());
            return Ok(true);
        }
        if self.0.indexing.replace(true) {
            return Ok(false);
        }
        let (journal, dir) = (&self.0.journal, self.0.journal.dir().clone());
        let written = journal.blocking(move || dir.write_index(segment, &rows).map(|refs| (rows, refs))).await;
        self.0.indexing.set(false);
        let (rows, refs) = written?;
        self.0.table.borrow_mut().indexed(segment, rows.into_iter().zip(refs));
        Ok(true)
    }
}

#[cfg(test)]
mod tests;

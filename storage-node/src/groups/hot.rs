//! The hot buffer: the newest bytes of the streams of a core, in memory.
//!
//! Knows stream ids and offsets, but neither names nor consensus. Single-threaded: each core has one [`HotBuffer`],
//! and its groups share the budget.

mod chunk;

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use foldhash::fast::FixedState;
use ursula_common::{GroupId, Millis, Offset, Record, RecordEnd, StreamId};

use crate::disk::record_index::TimeHit;
use chunk::Chunk;

/// Memory of a [`StreamLog`] without chunks, in a hash map that may be half empty.
const STREAM_OVERHEAD_BYTES: usize = 128;

/// Entries of removed chunks that may stay in the eviction order, beyond the number of live chunks.
const STALE_CHUNKS_MAX: usize = 1024;

/// The newest bytes of all streams of a core, within a budget.
#[derive(Debug)]
pub(crate) struct HotBuffer {
    streams: HashMap<(GroupId, StreamId), StreamLog, FixedState>,
    used_bytes: usize,
    /// Bytes of admitted ops that are not applied yet.
    reserved_bytes: usize,
    budget_bytes: usize,
    evictable: Option<Evictable>,
}

/// Eviction order of the chunks, oldest first. Exists if the log on disk has the bytes too.
#[derive(Debug, Default)]
struct Evictable {
    chunks: VecDeque<(GroupId, StreamId, u64)>,
    /// Number of `chunks` that still exist.
    live: usize,
}

/// A range of stored bytes. Ends at a record boundary, or where the caller limited it.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Range {
    /// The bytes in order. Complete chunks are shared, not copied.
    pub(crate) pieces: Vec<Bytes>,
    /// The offset after the last byte.
    pub(crate) next: Offset,
    /// The records that end in the range, or only the last one: see [`Ends`].
    pub(crate) ends: Vec<RecordEnd>,
}

/// Which records of a [`Range`] are listed. A record that the caller cuts off ends there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ends {
    All,
    Last,
}

impl HotBuffer {
    /// An empty buffer without eviction: beyond the budget, reservations fail.
    pub(crate) fn new(budget_bytes: usize) -> HotBuffer {
        HotBuffer { streams: HashMap::default(), used_bytes: 0, reserved_bytes: 0, budget_bytes, evictable: None }
    }

    /// An empty buffer that evicts the oldest bytes beyond the budget; they can be read from disk.
    pub(crate) fn evicting(budget_bytes: usize) -> HotBuffer {
        HotBuffer { evictable: Some(Evictable::default()), ..HotBuffer::new(budget_bytes) }
    }

    /// Used memory and budget, in bytes.
    pub(crate) fn usage(&self) -> (usize, usize) {
        (self.used_bytes, self.budget_bytes)
    }

    /// Reserves memory for an op; returns `false` if there is no room and nothing can be evicted.
    /// [`HotBuffer::release`] frees it after the op
    /// was applied or has failed.
    pub(crate) fn reserve(&mut self, bytes: usize) -> bool {
        let room = self.budget_bytes.saturating_sub(self.used_bytes);
        let fits = self.evictable.is_some() || self.reserved_bytes + bytes <= room;
        if fits {
            self.reserved_bytes += bytes;
        }
        fits
    }

    /// Frees memory from [`HotBuffer::reserve`].
    pub(crate) fn release(&mut self, bytes: usize) {
        self.reserved_bytes -= bytes;
    }

    /// Appends a record at the end of a stream.
    ///
    /// # Panics
    /// If `at` is not the end of the stream: stored bytes must have no gap.
    pub(crate) fn append(&mut self, group: GroupId, stream: StreamId, at: Offset, time: Millis, record: &[u8]) {
        let log = self.streams.entry((group, stream)).or_insert_with(|| {
            self.used_bytes += STREAM_OVERHEAD_BYTES;
            StreamLog { start: at.0, end: at.0, chunks: VecDeque::new() }
        });
        assert_eq!(log.end, at.0, "invariant: stored bytes of a stream have no gap");
        let chunks = log.chunks.len();
        self.used_bytes += log.append(time, record);
        if let Some(evictable) = self.evictable.as_mut().filter(|_| log.chunks.len() > chunks) {
            evictable.chunks.push_back((group, stream, at.0));
            evictable.live += 1;
        }
    }

    /// Removes a stream.
    pub(crate) fn remove(&mut self, group: GroupId, stream: StreamId) {
        let Some(log) = self.streams.remove(&(group, stream)) else { return };
        self.used_bytes -= log.memory_bytes() + STREAM_OVERHEAD_BYTES;
        self.forget(log.chunks.len());
    }

    /// Frees chunks that end at or before an offset.
    pub(crate) fn trim(&mut self, group: GroupId, stream: StreamId, to: Offset) {
        let Some(log) = self.streams.get_mut(&(group, stream)) else { return };
        let gone = log.chunk_of(to.0);
        if gone == 0 {
            return;
        }
        if gone == log.chunks.len() {
            return self.remove(group, stream);
        }
        let before = log.memory_bytes();
        log.chunks.drain(..gone);
        log.start = log.chunks.front().map_or(log.end, Chunk::start);
        self.used_bytes -= before - log.memory_bytes();
        self.forget(gone);
    }

    /// Updates the eviction order after chunks were removed out of order.
    fn forget(&mut self, chunks: usize) {
        let Some(evictable) = &mut self.evictable else { return };
        evictable.live -= chunks;
        if evictable.chunks.len() > 2 * evictable.live + STALE_CHUNKS_MAX {
            let streams = &self.streams;
            let is_live = |(group, stream, start): &(GroupId, StreamId, u64)| {
                streams.get(&(*group, *stream)).is_some_and(|log| log.start <= *start && *start < log.end)
            };
            evictable.chunks.retain(is_live);
        }
    }

    /// Removes all streams of a group.
    pub(crate) fn remove_group(&mut self, group: GroupId) {
        let streams: Vec<StreamId> = self.streams.keys().filter(|key| key.0 == group).map(|key| key.1).collect();
        streams.into_iter().for_each(|stream| self.remove(group, stream));
    }

    /// Frees the oldest chunks until the budget is kept, if the log has the bytes too.
    pub(crate) fn evict(&mut self) {
        let Some(evictable) = &mut self.evictable else { return };
        while self.used_bytes > self.budget_bytes {
            let Some((group, stream, start)) = evictable.chunks.pop_front() else { return };
            let Some(log) = self.streams.get_mut(&(group, stream)).filter(|log| log.start == start) else { continue };
            let Some(chunk) = log.chunks.pop_front() else { continue };
            evictable.live -= 1;
            self.used_bytes -= chunk.memory_bytes();
            log.start = chunk.end();
            if log.chunks.is_empty() {
                self.used_bytes -= log.memory_bytes() + STREAM_OVERHEAD_BYTES;
                self.streams.remove(&(group, stream));
            }
        }
    }

    /// The bytes from `from` to the first record boundary at or after `bytes_max` more, but not past `until`. Empty
    /// if the buffer does not have them. `ends` chooses the records to list.
    pub(crate) fn read(
        &self,
        group: GroupId,
        stream: StreamId,
        from: Offset,
        until: Option<Offset>,
        bytes_max: usize,
        ends: Ends,
    ) -> Range {
        let nothing = Range { next: from, ..Range::default() };
        let Some(log) = self.streams.get(&(group, stream)) else { return nothing };
        let end = until.map_or(log.end, |until| until.0.min(log.end));
        if from.0 < log.start || from.0 >= end {
            return nothing;
        }
        let wanted = from.0.saturating_add(bytes_max as u64);
        let next = if wanted >= end { end } else { log.boundary_at_or_after(wanted).min(end) };
        Range { pieces: log.slices(from.0, next), next: Offset(next), ends: log.ends(from.0, next, ends) }
    }

    /// All bytes from `from` on, without a copy. `None` if the buffer does not have the first.
    pub(crate) fn since(&self, group: GroupId, stream: StreamId, from: Offset) -> Option<impl Iterator<Item = &[u8]>> {
        let log = self.streams.get(&(group, stream)).filter(|log| (log.start..log.end).contains(&from.0))?;
        let chunks = log.chunks.range(log.chunk_of(from.0)..);

        Some(chunks.map(move |chunk| &chunk.bytes()[from.0.saturating_sub(chunk.start()) as usize..]))
    }

    /// Whole records from `from` to the first that ends at or after `until`. Empty if the buffer does not have the
    /// first.
    pub(crate) fn records(&self, group: GroupId, stream: StreamId, from: Offset, until: Offset) -> Vec<Record> {
        let log = self.streams.get(&(group, stream)).filter(|log| (log.start..log.end).contains(&from.0));
        let Some(log) = log else { return Vec::new() };
        let next = log.boundary_at_or_after(until.0.min(log.end));
        let covering = log.chunks.range(log.chunk_of(from.0)..).take_while(|chunk| chunk.start() < next);
        covering.flat_map(|chunk| chunk.records(from.0, next)).collect()
    }

    /// Finds the first record at or after a commit time. `None` if the buffer has no record of the stream.
    pub(crate) fn find_time(&self, group: GroupId, stream: StreamId, time: Millis) -> Option<TimeHit> {
        let log = self.streams.get(&(group, stream))?;
        let chunk = log.chunks.partition_point(|chunk| chunk.last_time() < time);
        let at = log.chunks.get(chunk).map(|chunk| Offset(chunk.first_at(time)));
        Some(TimeHit { start: Offset(log.start), at })
    }

    /// Start and end of the record that contains `at`.
    pub(crate) fn record_at(&self, group: GroupId, stream: StreamId, at: Offset) -> Option<(Offset, Offset)> {
        let log = self.streams.get(&(group, stream))?;
        (at.0 >= log.start && at.0 < log.end)
            .then(|| (Offset(log.boundary_at_or_before(at.0)), Offset(log.boundary_at_or_after(at.0 + 1))))
    }
}

/// The bytes `[start, end)` of a stream.
#[derive(Debug)]
struct StreamLog {
    start: u64,
    end: u64,
    chunks: VecDeque<Chunk>,
}

impl StreamLog {
    fn memory_bytes(&self) -> usize {
        let chunks: usize = self.chunks.iter().map(Chunk::memory_bytes).sum();
        chunks + self.chunks.capacity() * size_of::<Chunk>()
    }

    /// Appends a record; returns the growth of memory.
    fn append(&mut self, time: Millis, record: &[u8]) -> usize {
        let mut grown = 0;
        let open = self.chunks.back_mut().filter(|last| last.has_room(record.len(), time));
        match open {
            Some(last) => grown += last.push(record, time),
            None => {
                if let Some(last) = self.chunks.back_mut() {
                    last.seal();
                }
                let previous = self.chunks.back().map_or(0, Chunk::capacity);
                let mut chunk = Chunk::after(previous, self.end, record.len(), time);
                chunk.push(record, time);
                grown += chunk.memory_bytes();
                let places = self.chunks.capacity();
                self.chunks.push_back(chunk);
                grown += (self.chunks.capacity() - places) * size_of::<Chunk>();
            }
        }
        self.end += record.len() as u64;
        grown
    }

    /// Index of the chunk that contains the byte at `at`.
    fn chunk_of(&self, at: u64) -> usize {
        // Live readers want the last chunk, and a search would miss the CPU's cache at each step.
        if self.chunks.back().is_some_and(|last| last.start() <= at && at < last.end()) {
            return self.chunks.len() - 1;
        }
        self.chunks.partition_point(|chunk| chunk.end() <= at)
    }

    fn boundary_at_or_after(&self, at: u64) -> u64 {
        self.chunks.get(self.chunk_of(at)).map_or(self.end, |chunk| chunk.boundary_at_or_after(at))
    }

    fn boundary_at_or_before(&self, at: u64) -> u64 {
        self.chunks.get(self.chunk_of(at)).map_or(self.end, |chunk| chunk.boundary_at_or_before(at))
    }

    fn slices(&self, from: u64, to: u64) -> Vec<Bytes> {
        let first = self.chunk_of(from);
        let covering = self.chunks.range(first..).take_while(|chunk| chunk.start() < to);
        covering.map(|chunk| chunk.slice(from, to)).collect()
    }

    /// The records that end in `(from, to]`. `to` ends the record that contains it.
    fn ends(&self, from: u64, to: u64, ends: Ends) -> Vec<RecordEnd> {
        let first = match ends {
            Ends::All => from,
            Ends::Last => to.saturating_sub(1),
        };
        let covering = self.chunks.range(self.chunk_of(first)..).take_while(|chunk| chunk.start() < to);
        covering.flat_map(|chunk| chunk.ends(first, to)).collect()
    }
}

#[cfg(test)]
mod tests;

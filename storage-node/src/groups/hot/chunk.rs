//! A chunk of a stream in memory: contiguous records, where each ends, and when it was committed.
//!
//! An open chunk is written; a sealed chunk is shared without copying.

use bytes::{Bytes, BytesMut};
use ursula_common::{Millis, Offset, Record, RecordEnd};

/// Smallest first chunk of a stream. Each further chunk is twice as large as the last.
const CHUNK_BYTES_MIN: usize = 256;
/// Largest chunk, unless a single record is larger.
const CHUNK_BYTES_MAX: usize = 64 << 10;
/// Memory of a chunk beside its bytes and record ends: shared-ownership data and its place in the eviction order.
const CHUNK_OVERHEAD_BYTES: usize = 96;
/// Allocator overhead as a fraction of the bytes. Chunks of this size share pages and are freed in another order than
/// allocated, so pages are never full. Measured: resident memory was 1.25 times the requested memory.
const CHUNK_SLACK_PART: usize = 4;

#[derive(Debug)]
pub(super) struct Chunk {
    start: u64,
    data: Data,
    /// Allocated bytes, also after sealing.
    capacity: usize,
    /// The commit time of the first record.
    time: Millis,
    record_ends: Vec<RelativeEnd>,
}

/// The end of a record, and its commit time, both relative to the chunk.
#[derive(Debug, Clone, Copy)]
struct RelativeEnd {
    end: u32,
    after_ms: u32,
}

#[derive(Debug)]
enum Data {
    Open(BytesMut),
    Sealed(Bytes),
}

impl Chunk {
    /// An empty chunk at `start` with room for a record of `record_len`; the previous chunk had `previous` bytes.
    pub(super) fn after(previous: usize, start: u64, record_len: usize, time: Millis) -> Chunk {
        let capacity = (previous * 2).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX).max(record_len);
        Chunk { start, data: Data::Open(BytesMut::with_capacity(capacity)), capacity, time, record_ends: Vec::new() }
    }

    pub(super) fn start(&self) -> u64 {
        self.start
    }

    pub(super) fn end(&self) -> u64 {
        self.start + self.bytes().len() as u64
    }

    /// Whether a record fits. A chunk holds the records of at most 49 days.
    pub(super) fn has_room(&self, len: usize, time: Millis) -> bool {
        let is_near = time.0.saturating_sub(self.time.0) <= u32::MAX.into();
        is_near && matches!(&self.data, Data::Open(data) if self.capacity - data.len() >= len)
    }

    pub(super) fn capacity(&self) -> usize {
        self.capacity
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let slack = if self.capacity <= CHUNK_BYTES_MAX { self.capacity / CHUNK_SLACK_PART } else { 0 };
        self.capacity + slack + self.record_ends.capacity() * size_of::<RelativeEnd>() + CHUNK_OVERHEAD_BYTES
    }

    /// Adds a record that fits; returns the growth of memory.
    pub(super) fn push(&mut self, record: &[u8], time: Millis) -> usize {
        let before = self.memory_bytes();
        let Data::Open(data) = &mut self.data else { unreachable!("invariant: only open chunks grow") };
        data.extend_from_slice(record);
        let end = u32::try_from(data.len()).expect("invariant: a chunk is shorter than 4 GiB");
        // Times never decrease within a group.
        let after_ms = time.0.saturating_sub(self.time.0) as u32;
        self.record_ends.push(RelativeEnd { end, after_ms });
        self.memory_bytes() - before
    }

    /// Seals the chunk, so that reads share the bytes. The unused rest stays allocated; it is smaller than a record
    /// and already counted.
    pub(super) fn seal(&mut self) {
        if let Data::Open(data) = &mut self.data {
            self.data = Data::Sealed(data.split().freeze());
        }
    }

    pub(super) fn boundary_at_or_after(&self, at: u64) -> u64 {
        let index = self.record_ends.partition_point(|record_end| self.end_of(record_end) < at);
        if at <= self.start {
            self.start
        } else {
            self.record_ends.get(index).map_or(self.end(), |record_end| self.end_of(record_end))
        }
    }

    pub(super) fn boundary_at_or_before(&self, at: u64) -> u64 {
        let index = self.record_ends.partition_point(|record_end| self.end_of(record_end) <= at);
        index.checked_sub(1).map_or(self.start, |last| self.end_of(&self.record_ends[last]))
    }

    /// The part of `[from, to)` in this chunk: shared if sealed, else copied.
    pub(super) fn slice(&self, from: u64, to: u64) -> Bytes {
        let first = from.saturating_sub(self.start) as usize;
        let last = (to.min(self.end()) - self.start) as usize;
        match &self.data {
            Data::Open(data) => Bytes::copy_from_slice(&data[first..last]),
            Data::Sealed(data) => data.slice(first..last),
        }
    }

    /// The records from `from` to `to`; both are record boundaries.
    pub(super) fn records(&self, from: u64, to: u64) -> impl Iterator<Item = Record> {
        let mut rest = self.slice(from, to);
        let mut at = from.max(self.start);
        let first = self.record_ends.partition_point(|record_end| self.end_of(record_end) <= at);
        let record_ends = self.record_ends[first..].iter().take_while(move |record_end| self.end_of(record_end) <= to);
        record_ends.map(move |record_end| {
            let data = rest.split_to((self.end_of(record_end) - at) as usize);
            at = self.end_of(record_end);
            Record { time: self.time_of(record_end), data }
        })
    }

    /// The records that end after `from`, up to the one that contains the byte before `to` and ends there at the latest.
    pub(super) fn ends(&self, from: u64, to: u64) -> impl Iterator<Item = RecordEnd> {
        let first = self.record_ends.partition_point(|record_end| self.end_of(record_end) <= from);
        let last = self.record_ends.partition_point(|record_end| self.end_of(record_end) < to);
        let record_ends = self.record_ends[first..self.record_ends.len().min(last + 1)].iter();
        record_ends.map(move |record_end| RecordEnd {
            end: Offset(self.end_of(record_end).min(to)),
            time: self.time_of(record_end),
        })
    }

    /// The commit time of the last record.
    pub(super) fn last_time(&self) -> Millis {
        self.record_ends.last().map_or(self.time, |record_end| self.time_of(record_end))
    }

    /// The start of the first record at or after a commit time, or the end.
    pub(super) fn first_at(&self, time: Millis) -> u64 {
        let earlier = self.record_ends.partition_point(|record_end| self.time_of(record_end) < time);
        earlier.checked_sub(1).map_or(self.start, |last| self.end_of(&self.record_ends[last]))
    }

    pub(super) fn bytes(&self) -> &[u8] {
        match &self.data {
            Data::Open(data) => data,
            Data::Sealed(data) => data,
        }
    }

    fn end_of(&self, record_end: &RelativeEnd) -> u64 {
        self.start + u64::from(record_end.end)
    }

    fn time_of(&self, record_end: &RelativeEnd) -> Millis {
        Millis(self.time.0 + u64::from(record_end.after_ms))
    }
}

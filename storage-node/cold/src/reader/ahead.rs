//! Read-ahead for sequential readers: the next blocks are cached before they are requested, and stay there until
//! then. Must not read ahead for random access, and must not use all GETs or the whole cache.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use ursula_common::{GroupId, Offset, StreamId};

use super::blocks::GET_BYTES;
use super::trail::Step;
use super::{ReadError, Reader, ReaderOptions, Wanted};

/// The most remembered reads, and for how long each is remembered.
const READERS_MAX: usize = 4096;
pub(super) const READER_IDLE: Duration = Duration::from_secs(10);
/// The number of consecutive reads that make a sequential reader.
const HITS: u32 = 2;
/// Objects that a task reads concurrently.
const STEPS_AT_ONCE: usize = 2;
/// Objects that it opens concurrently before that.
const LOOKS_AT_ONCE: usize = 4;
/// Read-ahead stays in the cache until its reader has passed, so all readers together get a third of the cache. With
/// lengths of small records and allocator overhead it uses two and a half times as much.
const CACHE_SHARE: usize = 3;
/// The unit of space in the cache.
const PERMIT_BYTES: u64 = 1 << 10;

/// A reader that may be sequential.
#[derive(Debug)]
struct SequentialReader {
    /// The number of reads that began where the previous one ended.
    hits: u32,
    /// The end of the read-ahead.
    ahead: Offset,
    /// The end of the last read. Blocks before it need not stay cached.
    at: Arc<AtomicU64>,
    /// Reserved space for the blocks between `at` and `ahead`.
    room: Option<OwnedSemaphorePermit>,
    read: Instant,
}

type ReadPosition = (GroupId, StreamId, Offset);

/// Recent reads, by the offset at which a sequential reader continues.
#[derive(Debug, Default)]
struct SequentialReaders {
    count: u64,
    /// By offset, with their sequence numbers.
    readers: BTreeMap<ReadPosition, (u64, SequentialReader)>,
    /// By sequence number: the oldest first.
    places: BTreeMap<u64, ReadPosition>,
}

#[derive(Debug)]
pub(super) struct Ahead {
    bytes: u64,
    /// One permit for each concurrent GET of the read-ahead.
    permits: Arc<Semaphore>,
    gets_max: u64,
    room: Arc<Semaphore>,
    room_max: usize,
    readers: Mutex<SequentialReaders>,
}

/// A planned read-ahead.
#[derive(Debug)]
pub(super) struct Task {
    pub(super) wanted: Wanted,
    /// The position of the reader, while it is remembered.
    reader: Weak<AtomicU64>,
    _permit: OwnedSemaphorePermit,
}

impl SequentialReader {
    fn new(end: Offset) -> SequentialReader {
        SequentialReader { hits: 0, ahead: end, at: Arc::default(), room: None, read: Instant::now() }
    }

    /// Records that the reader reached `end`, and releases space before it.
    fn advance(&mut self, end: Offset) {
        self.ahead = self.ahead.max(end);
        self.at.store(end.0, Ordering::Relaxed);
        let kept = permits(self.ahead.0 - end.0) as usize;
        if let Some(room) = &mut self.room {
            drop(room.split(room.num_permits().saturating_sub(kept)));
        }
    }
}

impl SequentialReaders {
    fn take(&mut self, place: &ReadPosition) -> Option<SequentialReader> {
        let (number, reader_state) = self.readers.remove(place)?;
        self.places.remove(&number);
        Some(reader_state)
    }

    /// Remembers a read, and forgets idle and excess ones.
    fn put(&mut self, place: ReadPosition, reader_state: SequentialReader) {
        let now = reader_state.read;
        drop(self.take(&place));
        self.places.insert(self.count, place);
        self.readers.insert(place, (self.count, reader_state));
        self.count += 1;
        while let Some(oldest) = self.places.values().next().copied() {
            let is_idle =
                self.readers.get(&oldest).is_some_and(|(_, reader_state)| now - reader_state.read >= READER_IDLE);
            if !is_idle && self.readers.len() <= READERS_MAX {
                break;
            }
            drop(self.take(&oldest));
        }
    }
}

fn permits(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(PERMIT_BYTES)).unwrap_or(u32::MAX)
}

impl Ahead {
    pub(super) fn new(options: &ReaderOptions) -> Ahead {
        let gets_max = (options.gets_max / 2).clamp(1, u32::MAX as usize >> 3);
        let room_max = options.cache_bytes / CACHE_SHARE / PERMIT_BYTES as usize;
        Ahead {
            bytes: (options.ahead_bytes as u64).min(room_max as u64 * PERMIT_BYTES),
            permits: Arc::new(Semaphore::new(gets_max)),
            gets_max: gets_max as u64,
            room: Arc::new(Semaphore::new(room_max)),
            room_max,
            readers: Mutex::default(),
        }
    }

    /// The reserved space for unused read-ahead.
    pub(super) fn reserved_bytes(&self) -> u64 {
        (self.room_max - self.room.available_permits()) as u64 * PERMIT_BYTES
    }

    /// Records a read that ended at `end`. Returns the next read-ahead, if it is due.
    pub(super) fn note(&self, wanted: &Wanted, end: Offset) -> Option<Task> {
        let mut readers = self.readers.lock();
        let before = readers.take(&(wanted.group, wanted.stream, wanted.from));
        let advance = |reader_state: SequentialReader| SequentialReader {
            hits: reader_state.hits.saturating_add(1),
            read: Instant::now(),
            ..reader_state
        };
        let mut reader_state = before.map_or_else(|| SequentialReader::new(end), advance);
        reader_state.advance(end);
        let task = self.plan(wanted, end, &mut reader_state);
        if end < wanted.until {
            readers.put((wanted.group, wanted.stream, end), reader_state);
        }
        task
    }

    /// Plans the next read-ahead, if there is space for it.
    fn plan(&self, wanted: &Wanted, end: Offset, reader_state: &mut SequentialReader) -> Option<Task> {
        let goal = Offset(end.0.saturating_add(self.bytes)).min(wanted.until);
        let more = goal.0.saturating_sub(reader_state.ahead.0);
        // Fetches a quarter of the window at a time, or the rest, instead of a little for each record. The blocks
        // before it last until it has arrived.
        let is_due = more >= self.bytes.div_ceil(4).max(1) || goal == wanted.until;
        if reader_state.hits < HITS || !is_due || more == 0 {
            return None;
        }
        let gets = more.div_ceil(GET_BYTES).max(STEPS_AT_ONCE as u64).min(self.gets_max);
        let permit = self.permits.clone().try_acquire_many_owned(gets as u32).ok()?;
        let kept = reader_state.room.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let needed = (permits(goal.0 - end.0) as usize).saturating_sub(kept);
        let room = self.room.clone().try_acquire_many_owned(needed as u32).ok()?;
        match &mut reader_state.room {
            Some(kept) => kept.merge(room),
            none => *none = Some(room),
        }
        let wanted = Wanted { from: reader_state.ahead, until: goal, ..wanted.clone() };
        reader_state.ahead = goal;
        Some(Task { wanted, reader: Arc::downgrade(&reader_state.at), _permit: permit })
    }
}

impl Reader {
    /// Starts a read-ahead after a read that ended at `end`, if the reader is sequential.
    pub(super) fn read_ahead(&self, wanted: &Wanted, end: Offset) {
        let Some(task) = self.0.ahead.note(wanted, end) else { return };
        let reader = self.clone();
        // The reader gets the same error when it arrives there.
        tokio::spawn(async move { drop(reader.fetch_ahead(&task).await) });
    }

    /// Fetches a range into the cache.
    async fn fetch_ahead(&self, Task { wanted, reader, .. }: &Task) -> Result<(), ReadError> {
        // One page of objects at most: the small blocks of a sparse stream need far more room than their bytes.
        let steps = self.0.find(wanted, wanted.from..wanted.until, LOOKS_AT_ONCE).await?;
        let take = |step: Step| async move {
            let range = step.row.start.max(wanted.from)..wanted.until;
            self.0.blocks_ahead(wanted, &step, range, reader).await
        };
        stream::iter(steps).map(Ok).try_for_each_concurrent(STEPS_AT_ONCE, take).await?;
        Ok(())
    }
}

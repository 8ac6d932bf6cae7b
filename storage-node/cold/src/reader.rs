//! Reads records of streams from packs. Must not decide which packs count, and must not use parts with a wrong
//! checksum or of another cluster.
//!
//! A read finds the objects with its range (`trail.rs`), fetches adjacent blocks with one GET (`blocks.rs`), and caches
//! them (`cache.rs`). Sequential readers get read-ahead (`ahead.rs`), and readers of neighbouring streams share GETs
//! (`regions.rs`). Buckets share the store fairly (`gate.rs`). `times.rs` finds records by their commit time.

mod ahead;
mod blocks;
mod cache;
mod gate;
mod regions;
mod times;
mod trail;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use futures_util::stream::{self, StreamExt as _};
use ursula_common::packs::Catalogue;
use ursula_common::record::end_of;
use ursula_common::{BucketName, ClusterId, GroupId, Offset, Record, StreamId};

use crate::store::{Store, StoreError};
use ahead::Ahead;
use blocks::Fetched;
use cache::Cache;
use gate::SharedStore;
use regions::Regions;
use trail::Step;

pub use gate::Counters;

/// The most packs for one read: a stream with few bytes in each pack is read in small pages.
const PACKS_MAX: usize = 256;
/// The concurrency limit of a read, in objects. Further GETs would queue, and delay other readers of the bucket.
const OBJECTS_AT_ONCE: usize = 32;
/// How often a damaged part is fetched again, because it may have been damaged in transit. Readers skip what is reported.
const REFETCHES_MAX: usize = 3;

/// Limits of a reader.
#[derive(Debug, Clone, Copy)]
pub struct ReaderOptions {
    /// The size of the cache.
    pub cache_bytes: usize,
    /// The most GETs in flight; each bucket can use half of them.
    pub gets_max: usize,
    /// The read-ahead of a sequential reader; much smaller than the cache.
    pub ahead_bytes: usize,
}

/// Reads packs. Cheap to clone; all clones share the cache.
#[derive(Debug, Clone)]
pub struct Reader(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    cluster: ClusterId,
    store: SharedStore,
    cache: Cache,
    regions: Option<Regions>,
    ahead: Ahead,
}

/// A read of one stream.
#[derive(Debug, Clone)]
pub struct Wanted {
    /// The bucket of the stream, which its GETs count for.
    pub bucket: BucketName,
    /// The group of the stream.
    pub group: GroupId,
    /// The packs of the group.
    pub packs: Arc<Catalogue>,
    /// The stream.
    pub stream: StreamId,
    /// The newest pack with bytes of the stream.
    pub newest: u64,
    /// The first offset.
    pub from: Offset,
    /// The end; at most the end of the bytes in the newest pack.
    pub until: Offset,
    /// The most bytes to return, except for the last record.
    pub bytes_max: usize,
}

/// The result of a read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Found {
    /// The offset of the first record.
    pub start: Offset,
    /// Consecutive whole records.
    pub records: Vec<Record>,
}

/// A failed read.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct ReadError {
    /// The error of the store, or the damage.
    pub error: StoreError,
    /// If the error is permanent, the next readable offset, if known.
    pub until: Option<Offset>,
}

impl ReadError {
    fn resuming_at(error: StoreError, until: Option<Offset>) -> ReadError {
        let until = until.filter(|_| is_permanent(&error));
        ReadError { error, until }
    }
}

fn is_permanent(error: &StoreError) -> bool {
    matches!(error, StoreError::NotFound(_) | StoreError::Damaged { .. } | StoreError::Lost(_))
}

impl From<StoreError> for ReadError {
    fn from(error: StoreError) -> ReadError {
        ReadError { error, until: None }
    }
}

/// The current use of the limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    /// The size of the cache.
    pub cache_bytes: u64,
    /// The limit of the cache.
    pub cache_bytes_max: u64,
    /// Bytes of read-ahead that no reader has used yet, cached or in flight.
    pub ahead_bytes: u64,
    /// GETs in flight.
    pub gets: usize,
    /// GETs that wait for a permit.
    pub gets_waiting: usize,
}

impl Reader {
    /// A reader of the packs of a cluster.
    pub fn new(store: Arc<dyn Store>, cluster: ClusterId, options: ReaderOptions) -> Reader {
        let regions = Regions::within(options.cache_bytes);
        let cache_bytes = options.cache_bytes - regions.as_ref().map_or(0, Regions::bytes_max) as usize;
        let options = ReaderOptions { cache_bytes, ..options };
        Reader(Arc::new(Inner {
            cluster,
            store: SharedStore::new(store, options.gets_max),
            cache: Cache::new(cache_bytes),
            regions,
            ahead: Ahead::new(&options),
        }))
    }

    /// Returns consecutive whole records, beginning with the one at `from`, up to the first that ends at or after
    /// `bytes_max` more bytes, or at `until`. Can end earlier, between records; empty only if there is nothing to
    /// read. Needs a tokio runtime for the read-ahead.
    ///
    /// # Errors
    /// If the first bytes cannot be fetched or are damaged, or packs are inconsistent.
    pub async fn read(&self, wanted: Wanted) -> Result<Found, ReadError> {
        let goal = wanted.until.min(Offset(wanted.from.0.saturating_add(wanted.bytes_max.max(1) as u64)));
        let mut found = Found { start: wanted.from, records: Vec::new() };
        if wanted.from >= goal {
            return Ok(found);
        }
        let steps = self.0.find(&wanted, wanted.from..goal, OBJECTS_AT_ONCE).await?;
        let takes = stream::iter(0..steps.len()).map(|index| self.0.take(&wanted, &steps[index], goal));
        let mut takes = takes.buffered(OBJECTS_AT_ONCE);
        let mut failure = None;
        while failure.is_none()
            && let Some((page, result)) = takes.next().await
        {
            if found.records.is_empty() {
                found.start = page.start.unwrap_or(wanted.from);
            }
            found.records.extend(page.records);
            failure = result.err();
        }
        // Unfinished reads hold permits at the store.
        drop(takes);
        // After some records, the next read reports the error.
        if let Some(error) = failure.filter(|_| found.records.is_empty()) {
            return Err(self.0.explain(&wanted, &steps[0], error).await);
        }
        self.read_ahead(&wanted, end_of(found.start, &found.records));
        Ok(found)
    }

    /// Its current use.
    pub fn usage(&self) -> Usage {
        let (mut cache_bytes, mut cache_bytes_max) = self.0.cache.bytes();
        if let Some(regions) = &self.0.regions {
            cache_bytes += regions.bytes();
            cache_bytes_max += regions.bytes_max();
        }
        let (gets, gets_waiting) = self.0.store.count();
        Usage { cache_bytes, cache_bytes_max, ahead_bytes: self.0.ahead.reserved_bytes(), gets, gets_waiting }
    }

    /// Drops all cached blocks.
    pub fn clear_cache(&self) {
        self.0.cache.clear();
        if let Some(regions) = &self.0.regions {
            regions.clear();
        }
    }

    /// Its counters.
    pub fn counters(&self) -> &Counters {
        self.0.store.counters()
    }
}

/// The records of one object.
struct Page {
    /// The offset of the first record.
    start: Option<Offset>,
    /// The offset at which the next record begins; for the first record, an offset inside it.
    end: Offset,
    records: Vec<Record>,
}

impl Inner {
    /// The wanted records of an object, up to the first that ends at or after `goal`, or up to an error.
    async fn take(&self, wanted: &Wanted, step: &Step, goal: Offset) -> (Page, Result<(), StoreError>) {
        let start = Some(step.row.start).filter(|start| *start > wanted.from);
        let mut page = Page { start, end: start.unwrap_or(wanted.from), records: Vec::new() };
        let result = self.fill(wanted, step, goal, &mut page).await;
        (page, result)
    }

    /// The error for the first block of a read. After damage a reader can go on at the next block.
    async fn explain(&self, wanted: &Wanted, step: &Step, error: StoreError) -> ReadError {
        if !is_permanent(&error) {
            return error.into();
        }
        let until = self.block_after(wanted, step, wanted.from).await.unwrap_or(step.row.end);
        ReadError::resuming_at(error, Some(until))
    }

    async fn fill(&self, wanted: &Wanted, step: &Step, goal: Offset, page: &mut Page) -> Result<(), StoreError> {
        while page.end < goal.min(step.row.end) {
            for Fetched { block, bytes, end } in self.blocks(wanted, step, page.end..goal).await? {
                let fits = block.decode(&bytes).is_some_and(|records| page.add(block.start, end, goal, records));
                if !fits {
                    return Err(step.damaged(wanted, &format!("its block at {} does not fit there", block.start)));
                }
            }
        }
        Ok(())
    }
}

impl Page {
    /// Adds records of a block up to `goal`. Returns whether they have the expected offsets and make progress.
    fn add(&mut self, start: Offset, end: Option<Offset>, goal: Offset, records: Vec<Record>) -> bool {
        let fits = match self.start {
            Some(_) => start == self.end,
            None => start <= self.end,
        };
        let last = start.checked_add(end_of(Offset::ZERO, &records).0);
        if !fits || last.is_none() || end.is_some_and(|end| last != Some(end)) {
            return false;
        }
        let (from, mut at) = (self.end, start);
        for record in records {
            let start = at;
            at.0 += record.data.len() as u64;
            if at > from && start < goal {
                self.start.get_or_insert(start);
                self.end = at;
                self.records.push(record);
            }
        }
        self.end > from
    }
}

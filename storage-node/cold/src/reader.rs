//! Reads records of streams from packs. Must not decide which packs count, and must not use parts with a wrong
//! checksum or of another cluster.
//!
//! A read finds the pack with an offset (`trail.rs`), fetches adjacent blocks with one GET (`blocks.rs`), and caches
//! them (`cache.rs`). Sequential readers get read-ahead (`ahead.rs`). Buckets share the store fairly (`gate.rs`,
//! `share.rs`). `times.rs` finds records by their commit time.

mod ahead;
mod blocks;
mod cache;
mod gate;
mod share;
mod times;
mod trail;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use ursula_common::packs::Catalogue;
use ursula_common::record::end_of;
use ursula_common::{BucketName, ClusterId, GroupId, Offset, Record, StreamId};

use crate::store::{Store, StoreError};
use ahead::Ahead;
use blocks::Fetched;
use cache::Cache;
use gate::SharedStore;
use trail::Step;

pub use gate::Counters;

/// The most packs for one read: a stream with few bytes in each pack is read in small pages.
const PACKS_MAX: usize = 16;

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
    /// GETs that wait for their turn.
    pub gets_waiting: usize,
}

impl Reader {
    /// A reader of the packs of a cluster.
    pub fn new(store: Arc<dyn Store>, cluster: ClusterId, options: ReaderOptions) -> Reader {
        Reader(Arc::new(Inner {
            cluster,
            store: SharedStore::new(store, options.gets_max),
            cache: Cache::new(options.cache_bytes),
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
        let mut page = Page { start: None, end: wanted.from, records: Vec::new() };
        for _ in 0..PACKS_MAX {
            if page.end >= goal {
                break;
            }
            match self.0.take(&wanted, goal, &mut page).await {
                Ok(()) => {}
                Err(error) if page.records.is_empty() => {
                    let for_good = matches!(error, StoreError::NotFound(_) | StoreError::Damaged { .. });
                    let until = if for_good { self.0.resumes(&wanted, wanted.from).await } else { None };
                    return Err(ReadError { error, until });
                }
                // The next read reports the error.
                Err(_) => break,
            }
        }
        self.read_ahead(&wanted, page.end);
        Ok(Found { start: page.start.unwrap_or(wanted.from), records: page.records })
    }

    /// Its current use.
    pub fn usage(&self) -> Usage {
        let (cache_bytes, cache_bytes_max) = self.0.cache.bytes();
        let (gets, gets_waiting) = self.0.store.count();
        Usage { cache_bytes, cache_bytes_max, ahead_bytes: self.0.ahead.reserved_bytes(), gets, gets_waiting }
    }

    /// Drops all cached blocks.
    pub fn clear_cache(&self) {
        self.0.cache.clear();
    }

    /// Its counters.
    pub fn counters(&self) -> &Counters {
        self.0.store.counters()
    }
}

/// The result under construction.
struct Page {
    /// The offset of the first record.
    start: Option<Offset>,
    /// The offset at which the next record begins; for the first record, an offset inside it.
    end: Offset,
    records: Vec<Record>,
}

impl Inner {
    /// Adds records from the pack with the next one, up to the first that ends at or after `goal`.
    async fn take(&self, wanted: &Wanted, goal: Offset, page: &mut Page) -> Result<(), StoreError> {
        let step = self.find(wanted, page.end).await?;
        self.take_of(wanted, &step, goal, page).await
    }

    /// Adds records from a known pack.
    async fn take_of(&self, wanted: &Wanted, step: &Step, goal: Offset, page: &mut Page) -> Result<(), StoreError> {
        while page.end < goal.min(step.row.end) {
            for Fetched { block, bytes, end } in self.blocks(wanted, step, page.end..goal).await? {
                let fits = block.split(&bytes).is_some_and(|records| page.add(block.start, end, goal, records));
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

//! The cache of fetched parts of packs, limited in bytes. Contains verified parts only. Concurrent misses of a part
//! cause one fetch; a failed fetch leaves no entry.
//!
//! Objects never change, so no entry is ever stale; unused entries are evicted.
//!
//! It has no tier on disk. The log already keeps recent history there, a second copy would compete with its syncs, and requests
//! to the store are cheaper than disks.

use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use quick_cache::sync::{Cache as Weighed, GuardResult, PlaceholderGuard};
use quick_cache::{Lifecycle, OptionsBuilder, Weighter};
use ursula_common::packs::PackRef;
use ursula_common::{GroupId, Offset, StreamId};

use super::gate::StorePermit;
use super::trail::Step;
use super::{Counters, Inner, REFETCHES_MAX, Wanted};
use crate::pack::{Block, Pack, PackId, Row};
use crate::store::StoreError;

/// The overhead of an entry.
const ENTRY_BYTES: u64 = 200;
/// The estimated size of an entry, for the tables of the cache.
const ITEM_BYTES: usize = 32 << 10;
/// The smallest size of a shard: room for many blocks.
const SHARD_BYTES_MIN: usize = 16 << 20;
const SHARDS_MAX: usize = 16;
/// The share of entries that were requested more than once. The rest is for read-ahead and new entries.
const HOT_SHARE: f64 = 0.5;

/// A part of a pack, or the known packs of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Key {
    Pack(PackId),
    /// A page of rows.
    Rows(PackId, usize),
    /// A page of places of blocks.
    Places(PackId, usize),
    /// A block, by its position.
    Block(PackId, u64),
    Trail(GroupId, StreamId),
}

#[derive(Debug, Clone)]
pub(super) enum Item {
    Pack(Pack),
    Rows(Arc<[Row]>),
    Places(Arc<[Block]>),
    /// Pinned, if it was read ahead.
    Block(Bytes, Option<Pin>),
    Trail(Arc<[Step]>),
}

/// Pins a block of read-ahead until its reader has passed: the cache cannot know that the block will be requested.
#[derive(Debug, Clone)]
pub(super) struct Pin {
    /// The position of the reader, while it is remembered.
    pub(super) reader: Weak<AtomicU64>,
    /// The start of the block.
    pub(super) start: Offset,
}

impl Pin {
    fn is_on(&self) -> bool {
        self.reader.upgrade().is_some_and(|at| at.load(Ordering::Relaxed) <= self.start.0)
    }
}

#[derive(Debug, Clone)]
pub(super) struct Pinning;

impl Lifecycle<Key, Item> for Pinning {
    type RequestState = ();

    fn is_pinned(&self, _key: &Key, item: &Item) -> bool {
        matches!(item, Item::Block(_, Some(pin)) if pin.is_on())
    }
}

#[derive(Debug, Clone)]
pub(super) struct Weights;

impl Weighter<Key, Item> for Weights {
    fn weight(&self, _key: &Key, item: &Item) -> u64 {
        let bytes = match item {
            Item::Pack(pack) => pack.weight(),
            Item::Rows(rows) => size_of_val(&**rows) + references_bytes(rows.iter()),
            Item::Places(places) => size_of_val(&**places),
            Item::Block(bytes, _) => allocated_bytes(bytes.len()),
            Item::Trail(steps) => size_of_val(&**steps) + references_bytes(steps.iter().map(|step| &step.row)),
        };
        bytes as u64 + ENTRY_BYTES
    }
}

fn references_bytes<'a>(rows: impl Iterator<Item = &'a Row>) -> usize {
    rows.map(|row| row.references.encoded().len()).sum()
}

/// The memory that the allocator uses for a size: it has four size classes between powers of two.
fn allocated_bytes(bytes: usize) -> usize {
    bytes.next_multiple_of((bytes.next_power_of_two() / 8).max(1))
}

/// A fixed hash: keys come from packs, not from clients, and every simulated run of a seed must be the same.
pub(super) type Hasher = BuildHasherDefault<DefaultHasher>;
/// The exclusive right to fetch a part for all waiting readers.
pub(super) type FetchGuard<'a> = PlaceholderGuard<'a, Key, Item, Weights, Hasher, Pinning>;

pub(super) struct Cache(Weighed<Key, Item, Weights, Hasher, Pinning>);

impl std::fmt::Debug for Cache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of {} bytes", self.0.weight(), self.0.capacity())
    }
}

impl Cache {
    pub(super) fn new(bytes: usize) -> Cache {
        let options = OptionsBuilder::new()
            .weight_capacity(bytes as u64)
            .estimated_items_capacity(bytes / ITEM_BYTES + 1)
            .shards((bytes / SHARD_BYTES_MIN).clamp(1, SHARDS_MAX))
            .hot_allocation(HOT_SHARE)
            .build()
            .expect("invariant: both sizes are set");
        Cache(Weighed::with_options(options, Weights, Hasher::default(), Pinning))
    }

    pub(super) fn clear(&self) {
        self.0.clear();
    }

    /// Its size and its limit.
    pub(super) fn bytes(&self) -> (u64, u64) {
        (self.0.weight(), self.0.capacity())
    }

    /// The known packs of a stream.
    pub(super) fn trail(&self, group: GroupId, stream: StreamId) -> Option<Arc<[Step]>> {
        match self.0.get(&Key::Trail(group, stream))? {
            Item::Trail(steps) => Some(steps),
            _ => None,
        }
    }

    pub(super) fn put_trail(&self, group: GroupId, stream: StreamId, steps: Vec<Step>) {
        self.0.insert(Key::Trail(group, stream), Item::Trail(steps.into()));
    }

    pub(super) fn has_block(&self, pack: PackId, at: u64) -> bool {
        self.0.contains_key(&Key::Block(pack, at))
    }

    /// A block, or the right to fetch it if no other reader has that.
    pub(super) async fn block(&self, pack: PackId, at: u64) -> Result<Bytes, FetchGuard<'_>> {
        match self.0.get_value_or_guard_async(&Key::Block(pack, at)).await {
            Ok(item) => Ok(block(item)),
            Err(guard) => Err(guard),
        }
    }

    /// The right to fetch a missing block, unless another reader has it. Never waits.
    pub(super) fn guard(&self, pack: PackId, at: u64) -> Option<FetchGuard<'_>> {
        match self.0.get_value_or_guard(&Key::Block(pack, at), Some(Duration::ZERO)) {
            GuardResult::Guard(guard) => Some(guard),
            GuardResult::Value(_) | GuardResult::Timeout => None,
        }
    }
}

fn block(item: Item) -> Bytes {
    match item {
        Item::Block(bytes, _) => bytes,
        _ => unreachable!("invariant: the key of a block has a block"),
    }
}

impl Inner {
    /// Opens a pack.
    pub(super) async fn pack(&self, wanted: &Wanted, object: &PackRef) -> Result<Pack, StoreError> {
        let id = PackId::of(wanted.group, object);
        let open = |store: StorePermit| async move {
            let pack = Pack::open_sized(&store, id, object.bytes).await?;
            let cluster = pack.head().cluster;
            match cluster == self.cluster {
                true => Ok(Item::Pack(pack)),
                false => Err(pack.damaged(&format!("it says that it belongs to cluster {cluster}"))),
            }
        };
        match self.part(wanted, Key::Pack(id), open).await? {
            Item::Pack(pack) => Ok(pack),
            _ => unreachable!("invariant: the key of a pack has a pack"),
        }
    }

    /// The row of the stream in a pack.
    pub(super) async fn row(&self, wanted: &Wanted, pack: &Pack) -> Result<Option<Row>, StoreError> {
        let Some(page) = pack.page_of(wanted.stream) else { return Ok(None) };
        let fetch = |store: StorePermit| async move { Ok(Item::Rows(pack.rows(&store, page).await?.into())) };
        match self.part(wanted, Key::Rows(pack.head().id, page), fetch).await? {
            Item::Rows(rows) => Ok(Row::of(&rows, wanted.stream)),
            _ => unreachable!("invariant: the key of rows has rows"),
        }
    }

    /// The blocks of a row in one of its pages of places.
    pub(super) async fn places(
        &self,
        wanted: &Wanted,
        pack: &Pack,
        row: &Row,
        page: usize,
    ) -> Result<Vec<Block>, StoreError> {
        if let Some(block) = row.only_block() {
            return Ok(vec![block]);
        }
        let fetch = |store: StorePermit| async move { Ok(Item::Places(pack.places(&store, page).await?.into())) };
        match self.part(wanted, Key::Places(pack.head().id, page), fetch).await? {
            Item::Places(places) => Ok(row.own(page, &places).to_vec()),
            _ => unreachable!("invariant: the key of places has places"),
        }
    }

    /// Returns a cached part, or fetches it. A damaged part is fetched again, because it may have been damaged in
    /// transit.
    ///
    /// Streams of several buckets share these parts. So a reader takes the right to fetch only when it may use the
    /// store; otherwise readers of another bucket would wait in its queue.
    async fn part<F>(&self, wanted: &Wanted, key: Key, fetch: impl Fn(StorePermit) -> F) -> Result<Item, StoreError>
    where
        F: Future<Output = Result<Item, StoreError>>,
    {
        let hit = |item| {
            Counters::add(&self.counters().hits, 1);
            Ok(item)
        };
        if let Ok(item) = self.cache.0.get_value_or_guard_async(&key).await {
            return hit(item);
        }
        let mut store = self.store.enter(&wanted.bucket).await;
        let guard = match self.cache.0.get_value_or_guard(&key, Some(Duration::ZERO)) {
            GuardResult::Value(item) => return hit(item),
            GuardResult::Guard(guard) => guard,
            GuardResult::Timeout => {
                drop(store);
                if let Ok(item) = self.cache.0.get_value_or_guard_async(&key).await {
                    return hit(item);
                }
                // The other reader has failed. This one now keeps its place at the store while it waits: a dropped right
                // goes to the next waiting reader, so readers without a place would pass it around for ever.
                store = self.store.enter(&wanted.bucket).await;
                match self.cache.0.get_value_or_guard_async(&key).await {
                    Ok(item) => return hit(item),
                    Err(guard) => guard,
                }
            }
        };
        let item = self.fetch_with_retry(&store, fetch).await?;
        drop(guard.insert(item.clone()));
        Ok(item)
    }

    async fn fetch_with_retry<F>(
        &self,
        store: &StorePermit,
        fetch: impl Fn(StorePermit) -> F,
    ) -> Result<Item, StoreError>
    where
        F: Future<Output = Result<Item, StoreError>>,
    {
        Counters::add(&self.counters().misses, 1);
        for _ in 0..REFETCHES_MAX {
            match fetch(store.clone()).await {
                Err(StoreError::Damaged { .. }) => Counters::add(&self.counters().damaged, 1),
                answer => return answer,
            }
        }
        fetch(store.clone()).await
    }

    pub(super) fn counters(&self) -> &Counters {
        self.store.counters()
    }
}

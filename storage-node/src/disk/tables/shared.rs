//! What the tables of all groups of a node share: the cache of their filters and indexes, the permits of
//! merges, the room for them on disk, and metrics.

use std::collections::BTreeMap;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use metrics::{Counter, Gauge};
use parking_lot::Mutex;
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};
use tokio::sync::{Semaphore, SemaphorePermit};
use ursula_common::GroupId;
use ursula_common::metrics::Registry;
use ursula_wal::LogDir;

use crate::platform::Sizes;
use crate::runtime::Runtime;

/// The cache of blocks gets this part of the budget. So do the changed streams, and each of the two generations of cached ones.
const PARTS: usize = 4;
/// Merges of a node that run at the same time. A large one takes long, and must not keep new tables from being merged.
const SMALL_MERGES_MAX: usize = 2;
const LARGE_MERGES_MAX: usize = 1;
/// This part of the size of all tables stays free for tombstones.
const TOMBSTONE_ROOM_PART: u64 = 8;
/// Memory of an entry of the cache beside its bytes.
const BLOCK_OVERHEAD_BYTES: u64 = 96;

/// A table, and the position of a block in it.
type Key = (u64, u64);

ursula_common::metrics! {
    /// The series about tables of streams.
    pub(crate) struct TableMetrics(registry: &Registry) [] {
        pub(super) reads: Counter = "ursula_node_table_reads_total", "Blocks read from files of tables";
        pub(super) written_bytes: Counter = "ursula_node_table_written_bytes_total", "Bytes written to files of tables";
        pub(crate) failures: Counter = "ursula_node_table_failures_total",
            "Reads, merges and checkpoints of tables that failed";
        pub(crate) scrubbed_bytes: Counter = "ursula_node_table_scrubbed_bytes_total", "Bytes of tables that the scrub verified";
        block_cache_bytes: Gauge = "ursula_node_table_block_cache_bytes",
            "Memory used by cached filters and indexes of tables; limit a quarter of table_cache_bytes";
    }
}

/// The shared parts.
pub(crate) struct SharedTables {
    pub(crate) runtime: Runtime,
    pub(crate) sizes: Sizes,
    /// See [`State::with_tables`](ursula_stream_core::State::with_tables).
    pub(crate) group_budget_bytes: usize,
    /// The hasher has no random key, so that a simulation can be repeated.
    blocks: Cache<Key, Bytes, Weights, BuildHasherDefault<DefaultHasher>>,
    next_table: AtomicU64,
    /// Held while the folder of all tables is created, so that no group uses it before it is durable.
    pub(super) creating_folder: Mutex<()>,
    small_merges: Semaphore,
    large_merges: Semaphore,
    disk_usage: Mutex<BTreeMap<GroupId, DiskUsage>>,
    pub(crate) metrics: Option<TableMetrics>,
}

/// The size of the files of a replica's tables.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct DiskUsage {
    pub(super) live_bytes: u64,
    /// Of files that are being written, or wait for their deletion.
    pub(super) transient_bytes: u64,
}

#[derive(Clone)]
struct Weights;

impl Weighter<Key, Bytes> for Weights {
    fn weight(&self, _: &Key, block: &Bytes) -> u64 {
        block.len() as u64 + BLOCK_OVERHEAD_BYTES
    }
}

impl SharedTables {
    /// `cache_bytes` is the budget of all groups together.
    pub(crate) fn new(
        runtime: Runtime,
        sizes: Sizes,
        cache_bytes: usize,
        groups: u32,
        registry: Option<&Registry>,
    ) -> SharedTables {
        let part = cache_bytes / PARTS;
        let mut options = OptionsBuilder::new();
        options.shards(4).weight_capacity(part as u64).estimated_items_capacity(part / sizes.block_bytes + 1);
        let options = options.build().expect("invariant: both capacities are set");
        SharedTables {
            runtime,
            sizes,
            group_budget_bytes: (part / groups.max(1) as usize).max(sizes.changed_bytes_min),
            blocks: Cache::with_options(options, Weights, BuildHasherDefault::default(), DefaultLifecycle::default()),
            next_table: AtomicU64::new(0),
            creating_folder: Mutex::default(),
            small_merges: Semaphore::new(SMALL_MERGES_MAX),
            large_merges: Semaphore::new(LARGE_MERGES_MAX),
            disk_usage: Mutex::default(),
            metrics: registry.map(TableMetrics::register),
        }
    }

    /// Tables and merges of this size count as large.
    pub(crate) fn large_bytes(&self) -> u64 {
        64 * self.sizes.section_bytes as u64
    }

    /// Waits until a merge of this size may run. On a full disk, small ones do not compete for the same room.
    pub(crate) async fn merge_permit(&self, bytes: u64, is_disk_full: bool) -> Option<SemaphorePermit<'_>> {
        if bytes >= self.large_bytes() {
            return self.large_merges.acquire().await.ok();
        }
        let permits = if is_disk_full { SMALL_MERGES_MAX } else { 1 };
        self.small_merges.acquire_many(permits as u32).await.ok()
    }

    pub(super) fn set_disk_usage(&self, group: GroupId, usage: DiskUsage) {
        self.disk_usage.lock().insert(group, usage);
    }

    /// Lets the log keep the room free that deletions need before they free any: for their tombstones, and for the
    /// result of the largest merge.
    pub(crate) fn reserve_room(&self, log: &LogDir) {
        let groups = self.disk_usage.lock();
        let live = groups.values().map(|usage| usage.live_bytes);
        let bytes = live.clone().max().unwrap_or_default() + live.sum::<u64>() / TOMBSTONE_ROOM_PART;
        log.reserve_for_upkeep(bytes, groups.values().map(|usage| usage.transient_bytes).sum());
    }

    /// Adds to one of the metrics.
    pub(crate) fn count(&self, counter: fn(&TableMetrics) -> &Counter, amount: u64) {
        self.metrics.iter().for_each(|metrics| counter(metrics).increment(amount));
    }

    pub(crate) fn set_gauges(&self) {
        self.metrics.iter().for_each(|metrics| metrics.block_cache_bytes.set(self.blocks.weight() as f64));
    }

    /// A number for a table in the cache.
    pub(super) fn new_id(&self) -> u64 {
        self.next_table.fetch_add(1, Ordering::Relaxed)
    }

    pub(super) fn cached(&self, key: Key) -> Option<Bytes> {
        self.blocks.get(&key)
    }

    pub(super) fn cache(&self, key: Key, block: Bytes) {
        self.blocks.insert(key, block);
    }

    pub(super) fn uncache(&self, key: Key) {
        self.blocks.remove(&key);
    }
}

/// For tables that belong to no node.
impl Default for SharedTables {
    fn default() -> SharedTables {
        SharedTables::new(Runtime::default(), Sizes::default(), 64 << 20, 1, None)
    }
}

//! Joins the reads of neighbouring streams. A search or an export reads thousands of short streams, which lie side by
//! side in their objects. When several streams are read from one region of an object, one GET fetches all of it.
//!
//! Regions have a cache of their own, so that such work does not evict the blocks of other readers. They are not
//! verified: a reader checks each block that it takes, and fetches it alone after any failure.

use std::collections::VecDeque;

use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, UnitWeighter};
use ursula_common::{BucketName, StreamId};

use super::cache::Hasher;
use super::{Counters, Inner, Wanted};
use crate::pack::{Block, Pack, PackId};

/// The size of a region. Its transfer takes less time than a round trip to the store.
const REGION_BYTES: u64 = 512 << 10;
/// Regions get this part of the cache of a node, if that is enough for [`REGIONS_MIN`].
const CACHE_PART: u64 = 8;
const REGIONS_MIN: u64 = 2;
/// A region is fetched if this many other streams were read from it among the last [`RECENT_MAX`].
const NEIGHBOURS_MIN: usize = 2;
const RECENT_MAX: usize = 128;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Region {
    /// Buckets share none, because a reader would wait in the queue of another bucket.
    bucket: BucketName,
    pack: PackId,
    start: u64,
}

#[derive(Debug)]
pub(super) struct Regions {
    cache: Cache<Region, Bytes, UnitWeighter, Hasher>,
    /// The last reads that no cache could serve, the oldest first.
    recent: Mutex<VecDeque<(Region, StreamId)>>,
}

impl Regions {
    /// Regions within the cache of a node; `None` if that is too small.
    pub(super) fn within(cache_bytes: usize) -> Option<Regions> {
        let count = cache_bytes as u64 / CACHE_PART / REGION_BYTES;
        if count < REGIONS_MIN {
            return None;
        }
        let options = OptionsBuilder::new()
            .weight_capacity(count)
            .estimated_items_capacity(count as usize)
            .shards(1)
            .hot_allocation(0.5)
            .build()
            .expect("invariant: both sizes are set");
        let cache = Cache::with_options(options, UnitWeighter, Hasher::default(), DefaultLifecycle::default());
        Some(Regions { cache, recent: Mutex::default() })
    }

    pub(super) fn clear(&self) {
        self.cache.clear();
    }

    pub(super) fn bytes(&self) -> u64 {
        self.cache.weight() * REGION_BYTES
    }

    pub(super) fn bytes_max(&self) -> u64 {
        self.cache.capacity() * REGION_BYTES
    }

    /// Notes a read, and returns whether its region is worth fetching.
    fn note(&self, region: &Region, stream: StreamId) -> bool {
        let mut recent = self.recent.lock();
        recent.retain(|(known, other)| *other != stream || known != region);
        let neighbours = recent.iter().filter(|(known, _)| known == region).count();
        if recent.len() == RECENT_MAX {
            recent.pop_front();
        }
        recent.push_back((region.clone(), stream));
        neighbours >= NEIGHBOURS_MIN
    }
}

impl Inner {
    /// The verified bytes of some blocks from their region; `None` if they should be read alone.
    pub(super) async fn blocks_of_region(&self, wanted: &Wanted, pack: &Pack, blocks: &[Block]) -> Option<Vec<Bytes>> {
        let regions = self.regions.as_ref()?;
        let first = blocks.first()?.range().start;
        let start = first - first % REGION_BYTES;
        if blocks.last()?.range().end > start + REGION_BYTES || self.cache.has_block(pack.head().id, first) {
            return None;
        }
        let region = Region { bucket: wanted.bucket.clone(), pack: pack.head().id, start };
        if !regions.cache.contains_key(&region) && !regions.note(&region, wanted.stream) {
            return None;
        }
        let content = self.region(regions, &region, pack).await;
        let take = |block: &Block| {
            let range = block.range();
            let bytes = content.get(range.start.checked_sub(start)? as usize..(range.end - start) as usize)?;
            // A copy, because records must not keep the memory of the region.
            block.is(bytes).then(|| Bytes::copy_from_slice(bytes))
        };
        let taken: Option<Vec<Bytes>> = blocks.iter().map(take).collect();
        if taken.is_none() {
            regions.cache.remove(&region);
        }
        taken
    }

    /// The content of a region. It is empty after a failure, so that waiting readers do not try one after the other.
    async fn region(&self, regions: &Regions, region: &Region, pack: &Pack) -> Bytes {
        let guard = match regions.cache.get_value_or_guard_async(region).await {
            Ok(content) => {
                Counters::add(&self.counters().hits, 1);
                return content;
            }
            Err(guard) => guard,
        };
        Counters::add(&self.counters().misses, 1);
        let store = self.store.enter(&region.bucket).await;
        let end = pack.blocks_end().min(region.start + REGION_BYTES);
        let content = pack.get(&store, region.start..end).await.unwrap_or_default();
        drop(guard.insert(content.clone()));
        content
    }
}

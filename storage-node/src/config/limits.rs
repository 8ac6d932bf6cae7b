//! The defaults and budgets that follow the limits of the process, and the settings that can exceed those limits.

use ursula_common::resources::Resources;

use super::{CACHE_BYTES_MIN, NodeConfig};

/// The least memory for each core: its hot buffer, its queue and the buffers of its log.
const CORE_BYTES_MIN: usize = 128 << 20;
/// The most memory for the bodies of the queued ops of a core.
const CORE_QUEUE_BYTES_MAX: usize = 256 << 20;
const ERASURE_OBJECTS_MAX: u64 = 8;

pub(super) fn usable_cores() -> usize {
    let resources = Resources::of_process();
    let within_memory = resources.tier_memory_bytes() / CORE_BYTES_MIN;
    resources.threads().min(within_memory).max(1)
}

/// Each core has a log, and at least two groups share its syncs. A power of two has no factor in common with three nodes, so
/// the groups of a core have different leaders when they spread.
pub(super) fn cores_of_member(usable: usize, groups: u32) -> usize {
    let most = usable.min(groups as usize / 2).max(1);
    1 << most.ilog2()
}

pub(super) fn table_cache_bytes() -> usize {
    Resources::of_process().memory_part(8).min(256 << 20)
}

/// A limit says that the memory is meant for this process, so the cache grows with it.
pub(super) fn cache_bytes() -> usize {
    let resources = Resources::of_process();
    let bytes = match resources.memory_limit_bytes {
        Some(_) => resources.tier_memory_bytes() / 8,
        None => resources.memory_part(8).min(256 << 20),
    };
    bytes.max(CACHE_BYTES_MIN)
}

pub(super) fn store_object_bytes() -> u64 {
    Resources::of_process().memory_part(32).clamp(8 << 20, 64 << 20) as u64
}

impl NodeConfig {
    /// The settings that allow memory, with the bytes that each allows.
    pub fn memory_budgets(&self) -> Vec<(&'static str, usize)> {
        let mut budgets = vec![("hot_bytes", self.hot_bytes()), ("table_cache_bytes", self.table_cache_bytes)];
        if self.has_store() {
            budgets.extend([
                ("cache_bytes", self.cache_bytes),
                ("offload_memory_bytes", self.offload_memory_bytes),
                ("store_object_bytes", 2 * self.store_object_bytes as usize * self.erasure_objects() as usize),
            ]);
        }
        budgets
    }

    /// The objects that erasures rewrite at a time. Each is in memory twice.
    pub(crate) fn erasure_objects(&self) -> u32 {
        let fitting = Resources::of_process().tier_memory_bytes() as u64 / 32 / self.store_object_bytes.max(1);
        fitting.clamp(1, ERASURE_OBJECTS_MAX) as u32
    }

    /// Memory for the bodies of the queued ops of one core.
    pub(crate) fn queue_bytes(&self) -> usize {
        (Resources::of_process().tier_memory_bytes() / 8 / self.cores()).min(CORE_QUEUE_BYTES_MAX)
    }

    /// Memory for the tables of all groups, on a node without a data directory.
    pub(crate) fn tables_in_memory_bytes(&self) -> usize {
        Resources::of_process().tier_memory_bytes() / 8
    }

    /// Memory for what reads fetch from the log and from packs, until it is sent. A read reserves for the largest
    /// record, so most of this is rarely used.
    pub(crate) fn read_bytes(&self) -> usize {
        Resources::of_process().memory_part(4)
    }
}

#[cfg(test)]
mod tests;

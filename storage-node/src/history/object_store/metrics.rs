//! The metrics of the object store and the cache of packs.

use std::sync::atomic::{AtomicU64, Ordering};

use metrics::{Counter, Gauge, Histogram};
use ursula_cold::reader::Reader;
use ursula_cold::retry::{Health, RetryingStore};
use ursula_common::metrics::Registry;

use super::timed::Latencies;

ursula_common::metrics! {
    /// The series about the store and its cache.
    pub(crate) struct ObjectStoreMetrics(registry: &Registry) [] {
        pub(crate) packs: Counter = "ursula_node_packs_total", "Packs committed";
        pub(crate) pack_bytes: Histogram = "ursula_node_pack_bytes", "Size of a pack";
        pub(crate) merged: Counter = "ursula_node_store_merged_total", "Objects replaced by compaction";
        pub(crate) deleted: Counter = "ursula_node_store_deleted_total", "Replaced objects deleted from the store";
        pub(crate) orphans: Counter = "ursula_node_store_orphans_total", "Orphaned objects deleted from the store";
        pub(crate) repaired: Counter = "ursula_node_store_repaired_total",
            "Missing or damaged objects that were stored again";
        pub(crate) scrubbed_bytes: Counter = "ursula_node_store_scrubbed_bytes_total",
            "Bytes of objects that the scrub verified";
        pack_memory_bytes: Gauge = "ursula_node_pack_memory_bytes",
            "Memory reserved for packs on their way to the store; limit offload_memory_bytes";
        gets: Counter = "ursula_node_pack_gets_total", "Reads of packs from the store";
        got_bytes: Counter = "ursula_node_store_fetched_bytes_total", "Bytes of packs read from the store";
        damaged: Counter = "ursula_node_pack_damaged_total", "Parts of packs with a wrong checksum";
        cache_hits: Counter = "ursula_node_pack_cache_hits_total", "Parts of packs found in the cache";
        cache_misses: Counter = "ursula_node_pack_cache_misses_total", "Parts of packs not found in the cache";
        cache_bytes: Gauge = "ursula_node_pack_cache_bytes",
            "Memory used by the cache of packs; limit ursula_node_pack_cache_budget_bytes";
        cache_budget_bytes: Gauge = "ursula_node_pack_cache_budget_bytes",
            "Memory limit of the cache of packs (cache_bytes)";
        ahead_bytes: Gauge = "ursula_node_readahead_bytes",
            "Part of the cache that was read ahead and not used yet; limit a third of cache_bytes";
        gets_under_way: Gauge = "ursula_node_pack_gets", "Reads of packs in flight; limit store_reads_max";
        gets_waiting: Gauge = "ursula_node_pack_gets_waiting",
            "Reads of packs that are queued because of store_reads_max";
        failing: Gauge = "ursula_node_store_failing", "1 while requests to the object store fail";
        errors: Counter = "ursula_node_store_errors_total", "Failed requests to the object store";
        sent_bytes: Counter = "ursula_node_store_sent_bytes_total", "Bytes written to the object store";
    }
    with {
        pub(crate) latencies: Latencies = Latencies::new(registry);
        calls: [Counter; 5] = ["put", "get", "head", "list", "delete"].map(|op| requests(registry, op));
    }
}

impl ObjectStoreMetrics {
    pub(super) fn report(
        &self,
        store: &RetryingStore,
        reader: Option<&Reader>,
        is_failing: bool,
        pack_memory_bytes: usize,
    ) {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        self.pack_memory_bytes.set(pack_memory_bytes as f64);
        let is_failing = is_failing || *store.health().borrow() != Health::Healthy;
        self.failing.set(if is_failing { 1.0 } else { 0.0 });
        let counters = store.counters();
        let all = [&counters.puts, &counters.gets, &counters.sizes, &counters.lists, &counters.deletes];
        self.calls.iter().zip(all).for_each(|(metric, calls)| metric.absolute(read(&calls.tries)));
        self.errors.absolute(all.iter().map(|calls| read(&calls.errors)).sum());
        self.sent_bytes.absolute(read(&counters.puts.bytes));
        let Some(reader) = reader else { return };
        let (usage, counters) = (reader.usage(), reader.counters());
        self.cache_bytes.set(usage.cache_bytes as f64);
        self.cache_budget_bytes.set(usage.cache_bytes_max as f64);
        self.ahead_bytes.set(usage.ahead_bytes as f64);
        self.gets_under_way.set(usage.gets as f64);
        self.gets_waiting.set(usage.gets_waiting as f64);
        self.gets.absolute(read(&counters.gets));
        self.got_bytes.absolute(read(&counters.bytes));
        self.damaged.absolute(read(&counters.damaged));
        self.cache_hits.absolute(read(&counters.hits));
        self.cache_misses.absolute(read(&counters.misses));
    }
}

fn requests(registry: &Registry, op: &'static str) -> Counter {
    let help = "Requests to the object store by kind, retries included";
    registry.counter_of("ursula_node_store_requests_total", help, &[("op", op)])
}

//! The metrics of a storage node.

mod connections;
mod placement;
mod replicas;

use std::sync::Arc;

use metrics::{Counter, Gauge, Histogram};
use ursula_common::GroupId;
use ursula_common::metrics::Registry;

use crate::history::object_store::ObjectStoreMetrics;
pub(crate) use connections::{Connections, Refusal};
use placement::PlacementGauges;
pub(crate) use replicas::{ReplicaGauges, Standing};

ursula_common::metrics! {
    /// Handles to every metric of one node.
    pub(crate) struct Metrics(registry: Registry, cores: usize) [] {
        pub(crate) batch_ops: Histogram = "ursula_node_batch_ops", "Ops in a Raft entry";
        pub(crate) frame_ops: Histogram = "ursula_node_frame_ops", "Ops in a frame from a gateway";
        pub(crate) read_bytes: Gauge = "ursula_node_read_memory_bytes",
            "Memory reserved for reads from the log and from packs; limit ursula_node_read_budget_bytes";
        pub(crate) read_budget_bytes: Gauge = "ursula_node_read_budget_bytes",
            "Memory limit of reads from the log and from packs";
        pub(crate) refused_overloaded: Counter = "ursula_node_refused_overloaded_total",
            "Ops refused because a queue was full";
        pub(crate) refused_memory: Counter = "ursula_node_refused_memory_total",
            "Ops refused because the hot buffer was full";
        pub(crate) refused_disk: Counter = "ursula_node_refused_disk_total",
            "Ops refused because the disk was nearly full";
        pub(crate) refused_store: Counter = "ursula_node_refused_store_total",
            "Ops refused because they need the object store, which failed";
        pub(crate) refused_quota: Counter = "ursula_node_refused_quota_total",
            "Ops refused because their bucket has reached its quota of streams or bytes";
        pub(crate) timer_lateness_seconds: Histogram = "ursula_node_timer_lateness_seconds",
            "How long after their deadlines timers fired";
        pub(crate) timers_incomplete: Counter = "ursula_node_timers_incomplete_total",
            "Timers that skipped a change which no longer fitted into their stream";
        pub(crate) held_seconds: Histogram = "ursula_node_held_seconds",
            "How long acknowledgements waited for an offload (Bucket-Ack: offloaded)";
        pub(crate) log_sync_seconds: Histogram = "ursula_node_log_sync_seconds",
            "Time to write and sync a batch of the log";
        pub(crate) log_bytes: Gauge = "ursula_node_log_bytes", "Size of the log on disk";
        pub(crate) log_scrubbed_segments: Counter = "ursula_node_log_scrubbed_segments_total",
            "Log files that were read in the background to find damage";
        pub(crate) log_scrub_passes: Counter = "ursula_node_log_scrub_passes_total",
            "Background checks of all complete log files";
        pub(crate) disk_free_bytes: Gauge = "ursula_node_disk_free_bytes", "Free space on the disk with the log";
        pub(crate) ready: Gauge = "ursula_node_ready", "1 while /ready returns 200";
        pub(crate) refused_replicas: Gauge = "ursula_node_refused_replicas",
            "Replicas on this node that are damaged, cannot start, or recover from an outdated directory";
        pub(crate) erasures_pending: Gauge = "ursula_node_erasures_pending",
            "Erasures of the cluster that are not done";
        pub(crate) erasures_overdue_seconds: Gauge = "ursula_node_erasures_overdue_seconds",
            "Time since the deadline of the oldest pending erasure; 0 before it";
        pub(crate) traffic_report_bytes: Gauge = "ursula_node_traffic_report_bytes",
            "Size of the latest traffic reports of all gateways; limit 16 MiB";
        pub(crate) purged_at: Gauge = "ursula_node_purged_timestamp_seconds",
            "When the last finished purge began, or else the first feature level was set, in seconds since 1970";
        pub(crate) certificate_expires: Gauge = "ursula_node_cluster_certificate_expires_timestamp_seconds",
            "When the certificate for other processes expires, in seconds since 1970; 0 without TLS";
        pub(crate) lanes: Gauge = "ursula_node_lanes", "Open lanes from gateways";
        pub(crate) tails: Gauge = "ursula_node_tails", "Open tails of gateways";
        pub(crate) tail_bytes: Gauge = "ursula_node_tail_queue_bytes",
            "New bytes that wait to be sent to gateways; at most 2 MiB for each call";
        pub(crate) change_feeds: Gauge = "ursula_node_change_feeds",
            "Open feeds of gateways with changes of many streams";
        pub(crate) peer_links: Gauge = "ursula_node_peer_links", "Open links to other nodes, two per node";
        pub(crate) peer_queue_bytes: Gauge = "ursula_node_peer_queue_bytes",
            "Messages waiting to be sent to other nodes; limit 67108864 per node and priority";
        pub(crate) peer_frame_messages: Histogram = "ursula_node_peer_frame_messages",
            "Messages in a frame to another node";
        pub(crate) peer_frame_bytes: Counter = "ursula_node_peer_frame_bytes_total",
            "Bytes of Raft requests to other nodes, before compression";
        pub(crate) peer_sent_bytes: Counter = "ursula_node_peer_sent_bytes_total",
            "Bytes of Raft requests to other nodes, after compression";
    }
    with {
        pub(crate) object_store: ObjectStoreMetrics = ObjectStoreMetrics::register(&registry);
        pub(crate) connections: Connections = Connections::new(&registry);
        pub(crate) placement: PlacementGauges = PlacementGauges::new(&registry);
        pub(crate) cores: Vec<CoreGauges> = (0..cores).map(|core| CoreGauges::register(&registry, &core.to_string())).collect();
        pub(crate) registry: Registry = registry;
    }
}

ursula_common::metrics! {
    /// The gauges of one core; the label `core` has its number.
    pub(crate) struct CoreGauges(registry: &Registry, core: &str) [("core", core)] {
        pub(crate) table_bytes: Gauge = "ursula_node_table_bytes", "Size of the tables with the metadata of streams";
        pub(crate) tables_max: Gauge = "ursula_node_group_tables",
            "Highest number of tables in one group; merges keep it below 50";
        pub(crate) changed_streams_bytes: Gauge = "ursula_node_changed_streams_bytes",
            "Estimated memory of changed streams; they are flushed above a quarter of table_cache_bytes";
        pub(crate) cached_streams_bytes: Gauge = "ursula_node_cached_streams_bytes",
            "Estimated memory of cached, unchanged streams; about half of table_cache_bytes at most";
        pub(crate) ring_used_bytes: Gauge = "ursula_node_hot_used_bytes",
            "Memory used by the hot buffer; limit ursula_node_hot_budget_bytes";
        pub(crate) ring_budget_bytes: Gauge = "ursula_node_hot_budget_bytes",
            "Memory limit of the hot buffer (hot_bytes)";
        pub(crate) queued_ops: Gauge = "ursula_node_queued_ops", "Ops waiting to be proposed; limit 21845 per group, 16384 of one bucket";
        pub(crate) queued_bytes: Gauge = "ursula_node_queued_bytes",
            "Bodies of ops that are not committed yet; limit an eighth of the memory on all cores together";
        pub(crate) mailbox_requests: Gauge = "ursula_node_mailbox_requests", "Requests waiting for the core; limit 128";
        pub(crate) held_answers: Gauge = "ursula_node_acks_waiting_for_offload",
            "Acknowledgements that wait for an offload (Bucket-Ack: offloaded)";
        pub(crate) lacking_ops: Gauge = "ursula_node_ops_waiting_for_quota",
            "Ops that wait for an allotment of their bucket's quota";
        pub(crate) waiting_tails: Gauge = "ursula_node_waiting_tails", "Tails waiting for new bytes";
        pub(crate) recent_changes: Gauge = "ursula_node_recent_changes",
            "Changes remembered for clients that follow many streams; limit 16384 per group";
        pub(crate) streams: Gauge = "ursula_node_streams", "Streams in the groups of this node";
        pub(crate) maintenance_jobs: Gauge = "ursula_node_upkeep_jobs",
            "Unfinished maintenance jobs in the groups of this node, such as counting for a quota";
        pub(crate) pending_timers: Gauge = "ursula_node_pending_timers",
            "Pending timers in the groups of this node; limit 16 per stream";
        pub(crate) timers_overdue_seconds: Gauge = "ursula_node_timers_overdue_seconds",
            "How long the oldest due timer has been waiting, in the groups that this node leads";
        pub(crate) sessions: Gauge = "ursula_node_sessions", "Gateway sessions; limit 4096 per group";
        pub(crate) log_sync_age_seconds: Gauge = "ursula_node_log_sync_age_seconds",
            "Age of the log write in progress, 0 if there is none";
        pub(crate) log_pending_bytes: Gauge = "ursula_node_log_pending_bytes", "Bytes waiting to be written to the log";
        pub(crate) log_unindexed_records: Gauge = "ursula_node_log_unindexed_records",
            "Records whose position in the log is kept in memory, until their file has an index";
        pub(crate) unpacked_bytes: Gauge = "ursula_node_offload_lag_bytes",
            "Stream bytes that are not offloaded yet, of groups led here";
        pub(crate) unpacked_streams: Gauge = "ursula_node_offload_lag_streams",
            "Streams that are not offloaded completely, of groups led here";
        pub(crate) store_objects: Gauge = "ursula_node_store_objects",
            "Objects in use in the store, of groups led here";
        pub(crate) store_bytes: Gauge = "ursula_node_store_bytes", "Size of the objects in use, of groups led here";
        pub(crate) kept_streams: Gauge = "ursula_node_kept_streams",
            "Soft-deleted streams in the groups of this node";
        pub(crate) writes_stopped: Gauge = "ursula_node_writes_stopped",
            "Groups of this node whose writes an operator has stopped";
        pub(crate) store_damaged: Gauge = "ursula_node_store_damaged_objects",
            "Missing or damaged objects that are not repaired, of groups led here";
        pub(crate) garbage_objects: Gauge = "ursula_node_store_garbage_objects",
            "Objects with deleted or trimmed data that are still in the store, of groups led here";
        pub(crate) garbage_bytes: Gauge = "ursula_node_store_garbage_bytes",
            "Deleted and trimmed bytes that are still in the store, of groups led here";
        pub(crate) garbage_age_seconds: Gauge = "ursula_node_store_garbage_age_seconds",
            "Time since this leader found the oldest object that still has garbage; limit gc_deadline_ms";
        pub(crate) garbage_entries: Gauge = "ursula_node_store_garbage_index_entries",
            "Entries in the indexes of garbage of all replicas; from 65536 in a group, deleted streams share entries";
        pub(crate) store_replaced: Gauge = "ursula_node_store_replaced",
            "Replaced objects that wait for deletion, of groups led here; limit 262144 per group";
    }
}

impl Metrics {
    /// Registers every metric, those of a core with the label `core`.
    ///
    /// # Errors
    /// If the registry cannot be made.
    pub(crate) fn new(cores: usize) -> std::io::Result<Arc<Metrics>> {
        let registry = Registry::new().map_err(std::io::Error::other)?;
        Ok(Arc::new(Metrics::register(registry, cores)))
    }

    /// The gauges of the replica of a group.
    pub(crate) fn replica(&self, group: GroupId) -> ReplicaGauges {
        ReplicaGauges::register(&self.registry, &group.0.to_string())
    }
}

//! The metrics of a gateway. Labels have few values; the name of a stream is never a label.

mod subscriptions;
pub(crate) mod transient;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use metrics::{Counter, Gauge, Histogram};
use ursula_common::metrics::Registry;
use ursula_protocol::Quota;
use ursula_tls::HandshakeFailure;

use crate::config::GatewayConfig;
use crate::http::requests::{Operation, Requests};
use subscriptions::SubscriptionMetrics;

const RETRIES: &str = "Ops sent again, by reason";

ursula_common::metrics! {
    /// Handles to every metric of one gateway.
    pub(crate) struct Metrics(registry: Registry) [] {
        pub(crate) requests_under_way: Gauge = "ursula_gateway_requests_under_way",
            "Requests whose response has not begun";
        pub(crate) unannounced: Counter = "ursula_gateway_proxy_header_missing_total",
            "Connections of trusted proxies closed because they lacked a PROXY protocol header";
        pub(crate) audited_changes: Gauge = "ursula_gateway_audited_changes",
            "Changes in flight that will be written to the audit log; limit 4096";
        pub(crate) token_keys: Gauge = "ursula_gateway_token_keys", "Keys that verify access tokens";
        pub(crate) tokens_cached: Gauge = "ursula_gateway_tokens_cached",
            "Verified access tokens in the cache; together at most 32 MiB";
        pub(crate) key_requests_failed: Counter = "ursula_gateway_token_key_requests_failed_total",
            "Requests for the keys of an identity provider that failed or returned no key set";
        pub(crate) certificate_expires: Gauge = "ursula_gateway_certificate_expires_timestamp_seconds",
            "When the certificate for clients expires, in seconds since 1970; 0 without TLS";
        pub(crate) groups: Gauge = "ursula_gateway_groups", "Groups of the cluster, as known to this gateway";
        pub(crate) groups_leaderless: Gauge = "ursula_gateway_groups_leaderless", "Groups without a known leader";
        pub(crate) bucket_settings: Gauge = "ursula_gateway_bucket_settings",
            "Buckets whose settings are cached; limit 4096";
        pub(crate) appends: Counter = "ursula_gateway_appends_total", "Accepted appends";
        pub(crate) late_lines: Counter = "ursula_gateway_late_lines_total",
            "Lines of appends to many streams that had no result within the wait of their request";
        pub(crate) otlp_stored: Counter = "ursula_gateway_otlp_stored_total",
            "OTLP spans and log records that were stored";
        pub(crate) otlp_rejected: Counter = "ursula_gateway_otlp_rejected_total",
            "Spans and log records in valid OTLP requests that were rejected permanently";
        pub(crate) otlp_oversized: Counter = "ursula_gateway_otlp_oversized_requests_total",
            "Oversized OTLP requests, whose spans the exporter drops; lower its OTEL_BSP_MAX_EXPORT_BATCH_SIZE";
        pub(crate) otlp_large: Gauge = "ursula_gateway_otlp_large_requests",
            "OTLP requests above 2 MiB that are being stored or wait for memory";
        pub(crate) otlp_outline_bytes: Gauge = "ursula_gateway_otlp_outline_bytes",
            "Memory of the outlines from which the attributes of traces are computed; limit 128 MiB";
        pub(crate) appended_bytes: Counter = "ursula_gateway_appended_bytes_total", "Bytes appended to streams";
        pub(crate) delivered_bytes: Counter = "ursula_gateway_delivered_bytes_total",
            "Bytes of streams delivered in pages, and in events to each live reader";
        pub(crate) connections: Gauge = "ursula_gateway_connections",
            "Open client connections; limit ursula_gateway_connections_max";
        pub(crate) connections_refused: Counter = "ursula_gateway_connections_refused_total",
            "Connections, and requests over HTTP/2, that were refused because their bucket had its share";
        pub(crate) cluster_certificate_expires: Gauge = "ursula_gateway_cluster_certificate_expires_timestamp_seconds",
            "When the certificate for storage nodes expires, in seconds since 1970; 0 without TLS";
        pub(crate) lingering: Gauge = "ursula_gateway_lingering_connections",
            "Closed connections whose client may still be sending; limit 4096, or less with few descriptors";
        pub(crate) upload_bytes: Gauge = "ursula_gateway_upload_bytes",
            "Memory used by request bodies; limit ursula_gateway_upload_budget_bytes";
        pub(crate) compressor_bytes: Gauge = "ursula_gateway_compressor_bytes",
            "Memory reserved for compressing responses; limit half of ursula_gateway_page_budget_bytes";
        pub(crate) page_bytes: Gauge = "ursula_gateway_page_bytes",
            "Memory used by pages on their way to clients; limit ursula_gateway_page_budget_bytes";
        pub(crate) scans: Gauge = "ursula_gateway_scans",
            "Pages that are being read or scanned for filters; at most 64";
        pub(crate) scanned_bytes: Counter = "ursula_gateway_scanned_bytes_total",
            "Stored bytes that were scanned for filters and for the last messages";
        pub(crate) frame_ops: Histogram = "ursula_gateway_frame_ops", "Ops in a frame to a storage node";
        pub(crate) lane_frame_bytes: Counter = "ursula_gateway_lane_frame_bytes_total",
            "Bytes of ops sent to storage nodes, before compression";
        pub(crate) lane_sent_bytes: Counter = "ursula_gateway_lane_sent_bytes_total",
            "Bytes of ops sent to storage nodes, after compression";
        pub(crate) window_ops: Gauge = "ursula_gateway_window_ops", "Ops in flight; limit 21845 per session, 16384 of one bucket";
        pub(crate) window_bytes: Gauge = "ursula_gateway_window_bytes",
            "Memory used by ops in flight; limit ursula_gateway_window_budget_bytes";
        pub(crate) leaders_followed: Counter = "ursula_gateway_leader_changes_total", "Leader changes noticed";
        pub(crate) resent_not_leader: Counter = "ursula_gateway_retries_total" ["reason" = "not_leader"], RETRIES;
        pub(crate) resent_lane_lost: Counter = "ursula_gateway_retries_total" ["reason" = "connection_lost"], RETRIES;
        pub(crate) resent_moved: Counter = "ursula_gateway_retries_total" ["reason" = "leader_changed"], RETRIES;
        pub(crate) resent_undone: Counter = "ursula_gateway_retries_total" ["reason" = "outcome_unknown"], RETRIES;
        pub(crate) scouts: Counter = "ursula_gateway_leader_probes_total",
            "Ops sent alone to find the leader of a group";
        pub(crate) reads_not_leader: Counter = "ursula_gateway_reads_not_leader_total",
            "Reads refused by a node that does not lead";
        pub(crate) reads_unreachable: Counter = "ursula_gateway_reads_unreachable_total",
            "Reads that failed because a node was unreachable";
        pub(crate) reads_hedged: Counter = "ursula_gateway_reads_hedged_total", "Reads also sent to a second node";
        pub(crate) tails_moved: Counter = "ursula_gateway_tails_moved_total", "Tails opened again at another node";
        pub(crate) tail_upstreams: Gauge = "ursula_gateway_tail_upstreams",
            "Open tails at storage nodes, one per followed stream";
        pub(crate) tail_upstreams_opened: Counter = "ursula_gateway_tail_upstreams_opened_total",
            "Tails opened at storage nodes";
        pub(crate) tail_pages: Counter = "ursula_gateway_tail_pages_total",
            "Pages read for tails because the new bytes were too large to push, or not in the node's memory";
        pub(crate) tail_queue_bytes: Gauge = "ursula_gateway_tail_queue_bytes",
            "Memory used by new bytes that wait to be encoded; at most 64 MiB";
        pub(crate) tail_readers: Gauge = "ursula_gateway_tail_readers", "Clients that follow a stream";
        pub(crate) tail_frames: Counter = "ursula_gateway_tail_frames_total",
            "Events encoded, each once for all readers";
        pub(crate) tail_frame_bytes: Gauge = "ursula_gateway_tail_frame_bytes",
            "Memory used by encoded events; limit ursula_gateway_tail_frame_budget_bytes";
        pub(crate) tail_deliveries: Counter = "ursula_gateway_tail_deliveries_total",
            "Events delivered, counted per reader";
        pub(crate) tail_relayed: Counter = "ursula_gateway_tail_relayed_total",
            "Events delivered by a relay, the path that costs the least CPU";
        pub(crate) tail_lagged: Counter = "ursula_gateway_tail_lagged_total",
            "Times a live reader fell behind the buffered events";
        pub(crate) change_feeds: Gauge = "ursula_gateway_change_feeds",
            "Open feeds at storage nodes with changes of many streams, one per group";
        pub(crate) selections: Gauge = "ursula_gateway_selections", "Selections of many streams that clients follow";
        pub(crate) selection_readers: Gauge = "ursula_gateway_selection_readers", "Clients that follow many streams";
        pub(crate) selection_searches: Counter = "ursula_gateway_selection_searches_total",
            "Searches of a group for changes that its storage nodes did not remember";
        pub(crate) fold_computations: Gauge = "ursula_gateway_fold_computations",
            "States that folds are computing, and those that wait for a thread; limit 1024";
        pub(crate) fold_state_bytes: Gauge = "ursula_gateway_fold_state_bytes",
            "Memory used by cached states of streams; limit ursula_gateway_fold_cache_budget_bytes";
        pub(crate) preview_computations: Gauge = "ursula_gateway_fold_preview_computations",
            "Previews that are being computed or wait, counted once per stream and fold; limit 1024";
        pub(crate) preview_state_bytes: Gauge = "ursula_gateway_fold_preview_bytes",
            "Memory used by cached previews of folds, at most half of the setting fold_cache_bytes";
        pub(crate) fold_instance_bytes: Gauge = "ursula_gateway_fold_instance_bytes",
            "Memory used by programs that keep a large state loaded; limit ursula_gateway_fold_instance_budget_bytes";
        pub(crate) fold_program_bytes: Gauge = "ursula_gateway_fold_program_bytes",
            "Estimated memory of compiled WASM modules; limit 256 MiB";
        pub(crate) fold_fork_copies: Gauge = "ursula_gateway_fold_fork_copies",
            "States being copied to new forks; limit 16";
        pub(crate) fold_deferred_snapshots: Gauge = "ursula_gateway_fold_deferred_snapshots",
            "Streams with a retention by age whose next snapshot is scheduled; limit 4096 for each bucket";
        pub(crate) folded_bytes: Counter = "ursula_gateway_folded_bytes_total",
            "Bytes of streams that folds have processed";
        pub(crate) fold_seconds: Histogram = "ursula_gateway_fold_seconds",
            "Time to compute a state that was not cached";
        pub(crate) fold_snapshots: Counter = "ursula_gateway_fold_snapshots_total",
            "States published as snapshots of streams";
        pub(crate) folds_reported: Gauge = "ursula_gateway_folds_reported", "Folds with series of their own; limit 512";
        pub(crate) slow_requests: Counter = "ursula_gateway_slow_requests_total",
            "Requests that took slow_request_ms or longer, apart from waiting for new events";
        pub(crate) traffic_name_bytes: Gauge = "ursula_gateway_traffic_name_bytes",
            "Memory with which the last traffic report counted streams and subjects; at most 2 MiB for each thread";
        pub(crate) traffic_unsaved: Gauge = "ursula_gateway_traffic_unsaved_buckets",
            "Buckets with traffic that is not in their totals yet; limit 65536";
        pub(crate) traffic_lost: Counter = "ursula_gateway_traffic_lost_requests_total",
            "Requests that may be missing from the totals of their buckets";
        pub(crate) quotas_used: Gauge = "ursula_gateway_quotas_used",
            "Buckets and access tokens whose quotas are in use; limit 65536";
    }
    with {
        requests: Requests = Requests::new();
        pub(crate) subscriptions: SubscriptionMetrics = SubscriptionMetrics::register(&registry);
        /// By the name of the quota.
        quotas_exceeded: BTreeMap<&'static str, Counter> = Quota::NAMES.map(|name| (name, quota_refusals(&registry, name))).into();
        pub(crate) registry: Registry = registry;
    }
}

impl Metrics {
    /// Registers every metric.
    ///
    /// # Errors
    /// If the registry cannot be made.
    pub(crate) fn new(config: &GatewayConfig) -> std::io::Result<Arc<Metrics>> {
        let metrics = Metrics::register(Registry::new().map_err(std::io::Error::other)?);
        let limits = [
            (
                "ursula_gateway_connections_max",
                "Limit of open client connections (connections_max)",
                config.client_connections(),
            ),
            (
                "ursula_gateway_upload_budget_bytes",
                "Memory limit of request bodies (upload_bytes_max)",
                config.upload_bytes_max,
            ),
            ("ursula_gateway_page_budget_bytes", "Memory limit of pages (page_bytes_max)", config.page_bytes_max),
            (
                "ursula_gateway_tail_frame_budget_bytes",
                "Memory limit of encoded events (tail_bytes_max)",
                config.tail_bytes_max,
            ),
            (
                "ursula_gateway_fold_cache_budget_bytes",
                "Memory limit of cached states (fold_cache_bytes)",
                config.fold_cache_bytes,
            ),
            (
                "ursula_gateway_fold_instance_budget_bytes",
                "Memory limit of programs that keep a state loaded (fold_instance_bytes)",
                config.fold_instance_bytes,
            ),
            (
                "ursula_gateway_window_budget_bytes",
                "Memory limit of ops in flight (upload_bytes_max)",
                config.upload_bytes_max,
            ),
        ];
        for (name, help, max) in limits {
            metrics.registry.gauge(name, help).set(max as f64);
        }
        let help = "1 if the gateway listens beyond loopback and requires no access tokens";
        metrics.registry.gauge("ursula_gateway_open", help).set(f64::from(u8::from(config.is_open_to_network())));
        fold_failures(&metrics.registry, "invalid_event").increment(0);
        for failure in HandshakeFailure::ALL {
            handshake_failures(&metrics.registry, failure).increment(0);
        }
        Ok(Arc::new(metrics))
    }

    /// Counts a connection that ended with its TLS handshake.
    pub(crate) fn handshake_failed(&self, failure: HandshakeFailure) {
        handshake_failures(&self.registry, failure).increment(1);
    }

    /// Counts a request that was refused for lack of access.
    pub(crate) fn access_refused(&self, code: &'static str) {
        let help = "Requests refused for lack of access, by error code";
        self.registry.counter_of("ursula_gateway_refused_access_total", help, &[("code", code)]).increment(1);
    }

    /// Counts a fold that stopped before the end of a stream.
    pub(crate) fn fold_failed(&self, reason: &'static str) {
        fold_failures(&self.registry, reason).increment(1);
    }

    /// Counts a request beyond a quota.
    pub(crate) fn quota_exceeded(&self, quota: &Quota) {
        if let Some(counter) = self.quotas_exceeded.get(quota.name()) {
            counter.increment(1);
        }
    }

    /// Counts a request, or a line of one, that was answered after this time.
    pub(crate) fn answered(&self, operation: Operation, status: StatusCode, took: Duration) {
        self.requests.answered(&self.registry, operation, status, took, 1);
    }

    /// The same for some lines with one status.
    pub(crate) fn answered_lines(&self, lines: usize, status: StatusCode, took: Duration) {
        self.requests.answered(&self.registry, Operation::Append, status, took, lines);
    }
}

fn quota_refusals(registry: &Registry, quota: &'static str) -> Counter {
    let help = "Requests beyond a quota of their access token or bucket";
    registry.counter_of("ursula_gateway_quota_exceeded_total", help, &[("quota", quota)])
}

fn fold_failures(registry: &Registry, reason: &'static str) -> Counter {
    let help = "Folds that stopped before the end of a stream, by reason";
    registry.counter_of("ursula_gateway_fold_failures_total", help, &[("reason", reason)])
}

fn handshake_failures(registry: &Registry, failure: HandshakeFailure) -> Counter {
    let help = "TLS handshakes of clients that failed, by reason";
    registry.counter_of("ursula_gateway_tls_handshake_failures_total", help, &[("reason", failure.name())])
}

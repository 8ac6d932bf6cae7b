//! The metrics of a gateway. Labels have few values; the name of a stream is never a label.

mod folds;
mod subscriptions;

use std::collections::BTreeMap;
use std::sync::Arc;

use http::StatusCode;
use metrics::{Counter, Gauge, Histogram};
use tokio::time::Instant;
use ursula_common::metrics::{OldName, Registry};
use ursula_protocol::Quota;
use ursula_tls::HandshakeFailure;

use crate::config::GatewayConfig;
use crate::http::requests::{Operation, Requests};
pub(crate) use folds::FoldMetrics;
use subscriptions::SubscriptionMetrics;

const OLD_NAMES: [OldName; 7] = [
    ("ursula_gateway_leaders_followed_total", "ursula_gateway_leader_changes_total"),
    ("ursula_gateway_resent_lane_lost_total", "ursula_gateway_retries_total{reason=\"connection_lost\"}"),
    ("ursula_gateway_resent_moved_total", "ursula_gateway_retries_total{reason=\"leader_changed\"}"),
    ("ursula_gateway_resent_not_leader_total", "ursula_gateway_retries_total{reason=\"not_leader\"}"),
    ("ursula_gateway_resent_undone_total", "ursula_gateway_retries_total{reason=\"outcome_unknown\"}"),
    ("ursula_gateway_scouts_total", "ursula_gateway_leader_probes_total"),
    ("ursula_gateway_unannounced_total", "ursula_gateway_proxy_header_missing_total"),
];

/// Handles to every metric of one gateway.
pub(crate) struct Metrics {
    pub(crate) registry: Registry,
    requests: Requests,
    pub(crate) requests_under_way: Gauge,
    pub(crate) unannounced: Counter,
    pub(crate) audited_changes: Gauge,
    pub(crate) token_keys: Gauge,
    pub(crate) tokens_cached: Gauge,
    pub(crate) key_requests_failed: Counter,
    pub(crate) certificate_expires: Gauge,
    pub(crate) groups: Gauge,
    pub(crate) groups_leaderless: Gauge,
    pub(crate) bucket_settings: Gauge,
    pub(crate) appends: Counter,
    pub(crate) appended_bytes: Counter,
    pub(crate) delivered_bytes: Counter,
    pub(crate) connections: Gauge,
    pub(crate) cluster_certificate_expires: Gauge,
    pub(crate) lingering: Gauge,
    pub(crate) upload_bytes: Gauge,
    pub(crate) page_bytes: Gauge,
    pub(crate) scans: Gauge,
    pub(crate) scanned_bytes: Counter,
    pub(crate) frame_ops: Histogram,
    pub(crate) window_ops: Gauge,
    pub(crate) window_bytes: Gauge,
    pub(crate) leaders_followed: Counter,
    pub(crate) resent_not_leader: Counter,
    pub(crate) resent_lane_lost: Counter,
    pub(crate) resent_moved: Counter,
    pub(crate) resent_undone: Counter,
    pub(crate) scouts: Counter,
    pub(crate) reads_not_leader: Counter,
    pub(crate) reads_unreachable: Counter,
    pub(crate) reads_hedged: Counter,
    pub(crate) tails_moved: Counter,
    pub(crate) tail_upstreams: Gauge,
    pub(crate) tail_upstreams_opened: Counter,
    pub(crate) tail_readers: Gauge,
    pub(crate) tail_frames: Counter,
    pub(crate) tail_frame_bytes: Gauge,
    pub(crate) tail_deliveries: Counter,
    pub(crate) tail_relayed: Counter,
    pub(crate) tail_lagged: Counter,
    pub(crate) change_feeds: Gauge,
    pub(crate) selections: Gauge,
    pub(crate) selection_readers: Gauge,
    pub(crate) selection_searches: Counter,
    pub(crate) subscriptions: SubscriptionMetrics,
    pub(crate) fold_computations: Gauge,
    pub(crate) fold_state_bytes: Gauge,
    pub(crate) preview_computations: Gauge,
    pub(crate) preview_state_bytes: Gauge,
    pub(crate) fold_instance_bytes: Gauge,
    pub(crate) fold_program_bytes: Gauge,
    pub(crate) fold_fork_copies: Gauge,
    pub(crate) fold_deferred_snapshots: Gauge,
    pub(crate) folded_bytes: Counter,
    pub(crate) fold_seconds: Histogram,
    pub(crate) fold_snapshots: Counter,
    pub(crate) folds_reported: Gauge,
    pub(crate) quotas_used: Gauge,
    /// By the name of the quota.
    quotas_exceeded: BTreeMap<&'static str, Counter>,
}

impl Metrics {
    /// Registers every metric.
    ///
    /// # Errors
    /// If the registry cannot be made.
    pub(crate) fn new(config: &GatewayConfig) -> std::io::Result<Arc<Metrics>> {
        let registry = Registry::new().map_err(std::io::Error::other)?.with_old_names(&OLD_NAMES);
        let counter = |name, help| registry.counter(name, help);
        let gauge = |name, help| registry.gauge(name, help);
        let retries = |reason| {
            let help = "Ops sent again, by reason";
            registry.counter_of("ursula_gateway_retries_total", help, &[("reason", reason)])
        };
        let quota_exceeded = |name| {
            let help = "Requests beyond a quota of their token or bucket";
            (name, registry.counter_of("ursula_gateway_quota_exceeded_total", help, &[("quota", name)]))
        };
        let metrics = Metrics {
            requests: Requests::new(),
            requests_under_way: gauge("ursula_gateway_requests_under_way", "Requests whose response has not begun"),
            unannounced: counter(
                "ursula_gateway_proxy_header_missing_total",
                "Connections of trusted proxies closed because they lacked a PROXY protocol header",
            ),
            audited_changes: gauge(
                "ursula_gateway_audited_changes",
                "Changes under way that get a line in the audit log; limit 4096",
            ),
            token_keys: gauge("ursula_gateway_token_keys", "Keys that verify access tokens"),
            tokens_cached: gauge("ursula_gateway_tokens_cached", "Verified tokens in memory; together at most 32 MiB"),
            key_requests_failed: counter(
                "ursula_gateway_token_key_requests_failed_total",
                "Requests to identity providers for keys that failed, or whose answer is no key set",
            ),
            certificate_expires: gauge(
                "ursula_gateway_certificate_expires_timestamp_seconds",
                "When the certificate for clients expires, in seconds since 1970; 0 without TLS",
            ),
            appends: counter("ursula_gateway_appends_total", "Accepted appends"),
            groups: gauge("ursula_gateway_groups", "Groups of the cluster, as known to this gateway"),
            groups_leaderless: gauge("ursula_gateway_groups_leaderless", "Groups without a known leader"),
            bucket_settings: gauge("ursula_gateway_bucket_settings", "Buckets whose settings are cached; limit 4096"),
            appended_bytes: counter("ursula_gateway_appended_bytes_total", "Bytes appended to streams"),
            delivered_bytes: counter(
                "ursula_gateway_delivered_bytes_total",
                "Bytes of streams delivered in pages, and in events to each live reader",
            ),
            connections: gauge(
                "ursula_gateway_connections",
                "Open client connections; limit ursula_gateway_connections_max",
            ),
            cluster_certificate_expires: gauge(
                "ursula_gateway_cluster_certificate_expires_timestamp_seconds",
                "When the certificate for storage nodes expires, in seconds since 1970; 0 without TLS",
            ),
            lingering: gauge(
                "ursula_gateway_lingering_connections",
                "Closed connections whose client may still be sending; limit 4096",
            ),
            upload_bytes: gauge(
                "ursula_gateway_upload_bytes",
                "Memory used by request bodies; limit ursula_gateway_upload_budget_bytes",
            ),
            scans: gauge("ursula_gateway_scans", "Pages that are being read or scanned for filters; at most 64"),
            scanned_bytes: counter(
                "ursula_gateway_scanned_bytes_total",
                "Stored bytes that were scanned for filters and for the last messages",
            ),
            page_bytes: gauge(
                "ursula_gateway_page_bytes",
                "Memory used by pages on their way to clients; limit ursula_gateway_page_budget_bytes",
            ),
            frame_ops: registry.histogram("ursula_gateway_frame_ops", "Ops in a frame to a storage node"),
            window_ops: gauge("ursula_gateway_window_ops", "Ops in flight; limit 65536"),
            window_bytes: gauge(
                "ursula_gateway_window_bytes",
                "Memory used by ops in flight; limit ursula_gateway_window_budget_bytes",
            ),
            leaders_followed: counter("ursula_gateway_leader_changes_total", "Leader changes noticed"),
            resent_not_leader: retries("not_leader"),
            resent_lane_lost: retries("connection_lost"),
            resent_moved: retries("leader_changed"),
            resent_undone: retries("outcome_unknown"),
            scouts: counter("ursula_gateway_leader_probes_total", "Ops sent alone to find the leader of a group"),
            reads_not_leader: counter(
                "ursula_gateway_reads_not_leader_total",
                "Reads refused by a node that does not lead",
            ),
            reads_unreachable: counter(
                "ursula_gateway_reads_unreachable_total",
                "Reads that failed because a node was unreachable",
            ),
            reads_hedged: counter("ursula_gateway_reads_hedged_total", "Reads also sent to a second node"),
            tails_moved: counter("ursula_gateway_tails_moved_total", "Tails opened again at another node"),
            tail_upstreams: gauge(
                "ursula_gateway_tail_upstreams",
                "Open tails at storage nodes, one per followed stream",
            ),
            tail_upstreams_opened: counter(
                "ursula_gateway_tail_upstreams_opened_total",
                "Tails opened at storage nodes",
            ),
            tail_readers: gauge("ursula_gateway_tail_readers", "Clients that follow a stream"),
            tail_frames: counter("ursula_gateway_tail_frames_total", "Events encoded, each once for all readers"),
            tail_frame_bytes: gauge(
                "ursula_gateway_tail_frame_bytes",
                "Memory used by encoded events; limit ursula_gateway_tail_frame_budget_bytes",
            ),
            tail_deliveries: counter("ursula_gateway_tail_deliveries_total", "Events delivered, counted per reader"),
            tail_relayed: counter(
                "ursula_gateway_tail_relayed_total",
                "Deliveries that a relay wrote, which cost the least CPU",
            ),
            tail_lagged: counter(
                "ursula_gateway_tail_lagged_total",
                "Times a live reader fell behind the buffered events",
            ),
            change_feeds: gauge(
                "ursula_gateway_change_feeds",
                "Open feeds at storage nodes with changes of many streams, one per group",
            ),
            selections: gauge("ursula_gateway_selections", "Selections of many streams that clients follow"),
            selection_readers: gauge("ursula_gateway_selection_readers", "Clients that follow many streams"),
            selection_searches: counter(
                "ursula_gateway_selection_searches_total",
                "Searches of a group for changes that its storage nodes did not remember",
            ),
            subscriptions: SubscriptionMetrics::new(&registry),
            fold_computations: gauge(
                "ursula_gateway_fold_computations",
                "States that folds are computing, and those that wait for a thread; limit 1024",
            ),
            fold_state_bytes: gauge(
                "ursula_gateway_fold_state_bytes",
                "Memory used by cached states of streams; limit ursula_gateway_fold_cache_budget_bytes",
            ),
            preview_computations: gauge(
                "ursula_gateway_fold_preview_computations",
                "Pairs of a stream and a fold whose previews are being computed or wait; limit 1024",
            ),
            preview_state_bytes: gauge(
                "ursula_gateway_fold_preview_bytes",
                "Memory used by cached previews of folds, at most half of the setting fold_cache_bytes",
            ),
            fold_instance_bytes: gauge(
                "ursula_gateway_fold_instance_bytes",
                "Memory used by programs that keep a large state loaded; limit ursula_gateway_fold_instance_budget_bytes",
            ),
            fold_program_bytes: gauge(
                "ursula_gateway_fold_program_bytes",
                "Estimated memory of compiled modules; limit 256 MiB",
            ),
            fold_fork_copies: gauge("ursula_gateway_fold_fork_copies", "States being copied to new forks; limit 16"),
            fold_deferred_snapshots: gauge(
                "ursula_gateway_fold_deferred_snapshots",
                "Streams with a retention by age whose next snapshot is scheduled; limit 4096 for each bucket",
            ),
            folded_bytes: counter("ursula_gateway_folded_bytes_total", "Bytes of streams that folds have processed"),
            fold_seconds: registry
                .histogram("ursula_gateway_fold_seconds", "Time to compute a state that was not cached"),
            fold_snapshots: counter("ursula_gateway_fold_snapshots_total", "States published as snapshots of streams"),
            folds_reported: gauge("ursula_gateway_folds_reported", "Folds with series of their own; limit 512"),
            quotas_used: gauge("ursula_gateway_quotas_used", "Buckets and tokens whose quotas are in use; limit 65536"),
            quotas_exceeded: Quota::NAMES.map(quota_exceeded).into(),
            registry,
        };
        let limits = [
            (
                "ursula_gateway_connections_max",
                "Limit of open client connections (connections_max)",
                config.connections_max,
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
        let help = "1 if everybody in a network can read, write and delete all streams: no token_keys beyond loopback";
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

    /// Counts a request that came at `since` and was answered now.
    pub(crate) fn answered(&self, operation: Operation, status: StatusCode, since: Instant) {
        self.requests.answered(&self.registry, operation, status, since.elapsed());
    }
}

fn fold_failures(registry: &Registry, reason: &'static str) -> Counter {
    let help = "Folds that stopped before the end of a stream, by reason";
    registry.counter_of("ursula_gateway_fold_failures_total", help, &[("reason", reason)])
}

fn handshake_failures(registry: &Registry, failure: HandshakeFailure) -> Counter {
    let help = "TLS handshakes of clients that failed, by reason";
    registry.counter_of("ursula_gateway_tls_handshake_failures_total", help, &[("reason", failure.name())])
}

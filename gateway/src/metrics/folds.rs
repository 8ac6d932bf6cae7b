//! The metrics that each fold has.

use metrics::{Counter, Gauge};
use ursula_common::metrics::Registry;
use ursula_proto::admin::v1::FoldStatus;

/// Handles to the series of one fold. They stay until the process ends.
pub(crate) struct FoldMetrics {
    busy_ms: Counter,
    lag_bytes: Gauge,
    failing_streams: Gauge,
}

impl FoldMetrics {
    pub(crate) fn new(registry: &Registry, bucket: &str, fold: &str) -> FoldMetrics {
        let labels = &[("bucket", bucket), ("fold", fold)];
        FoldMetrics {
            busy_ms: registry.counter_of(
                "ursula_gateway_fold_busy_milliseconds_total",
                "Time for which a fold occupied a thread",
                labels,
            ),
            lag_bytes: registry.gauge_of(
                "ursula_gateway_fold_lag_bytes",
                "Bytes that a fold has yet to process for a reader or a due snapshot",
                labels,
            ),
            failing_streams: registry.gauge_of(
                "ursula_gateway_fold_failing_streams",
                "Streams in which a fold stopped before the tail",
                labels,
            ),
        }
    }

    pub(crate) fn set(&self, status: &FoldStatus) {
        self.busy_ms.absolute(status.busy_ms);
        self.lag_bytes.set(status.lag_bytes as f64);
        self.failing_streams.set(status.failing_streams as f64);
    }
}

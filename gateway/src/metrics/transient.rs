//! The series that name a bucket, a fold, a subscription or a node. They are [rendered once](Registry::render_once) for each
//! scrape, so they end with what they name.

use metrics::{Counter, Gauge};
use ursula_common::metrics::Registry;

ursula_common::metrics! {
    /// The series of one fold.
    pub(crate) struct FoldSeries(registry: &Registry, bucket: &str, fold: &str) [("bucket", bucket), ("fold", fold)] {
        pub(crate) busy_ms: Counter = "ursula_gateway_fold_busy_milliseconds_total",
            "Time for which a fold occupied a thread";
        pub(crate) lag_bytes: Gauge = "ursula_gateway_fold_lag_bytes",
            "Bytes that a fold has yet to process for a reader or a due snapshot";
        pub(crate) failing_streams: Gauge = "ursula_gateway_fold_failing_streams",
            "Streams in which a fold stopped before the tail";
    }
}

ursula_common::metrics! {
    /// The series of one storage node.
    pub(crate) struct NodeSeries(registry: &Registry, node: &str) [("node", node)] {
        pub(crate) forwarded: Gauge = "ursula_gateway_node_forwarded",
            "1 while the link to this storage node is broken, and another node forwards its calls";
    }
}

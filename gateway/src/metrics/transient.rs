//! The series that name a bucket, a fold, a subscription or a node. They are [rendered once](Registry::render_once) for each
//! scrape, so they end with what they name.

use metrics::{Counter, Gauge};
use ursula_common::metrics::Registry;

/// The label of the sum of all that have no series of their own. No bucket has this name.
pub(crate) const OTHERS: &str = "(others)";

ursula_common::metrics! {
    /// The series of one of the busiest buckets.
    pub(crate) struct TrafficSeries(registry: &Registry, bucket: &str) [("bucket", bucket)] {
        pub(crate) requests: Counter = "ursula_gateway_bucket_requests_total",
            "Requests for each of the busiest buckets, and for all others together";
        pub(crate) received_bytes: Counter = "ursula_gateway_bucket_received_bytes_total",
            "Bytes in the bodies of their requests";
        pub(crate) sent_bytes: Counter = "ursula_gateway_bucket_sent_bytes_total",
            "Bytes in the bodies of their responses";
    }
}

ursula_common::metrics! {
    /// The series of one of the largest buckets.
    pub(crate) struct StoredSeries(registry: &Registry, bucket: &str) [("bucket", bucket)] {
        pub(crate) bytes: Gauge = "ursula_gateway_bucket_stored_bytes",
            "Stored bytes of each of the 20 largest buckets, and of all others together, at the previous scrape; the same in each gateway";
        pub(crate) streams: Gauge = "ursula_gateway_bucket_streams", "Streams of the same buckets";
    }
}

ursula_common::metrics! {
    /// The series of one subscription.
    pub(crate) struct BacklogSeries(registry: &Registry, bucket: &str, id: &str) [("bucket", bucket), ("subscription", id)] {
        pub(crate) streams: Gauge = "ursula_gateway_subscription_backlog_streams",
            "Streams with unhandled events, for the 100 subscriptions that wait longest; only in the gateway that wakes workers";
        pub(crate) age: Gauge = "ursula_gateway_subscription_backlog_age_seconds",
            "Age of the oldest unhandled event of the same subscriptions";
    }
}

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

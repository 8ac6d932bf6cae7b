//! Metrics of subscriptions. Only the gateway that wakes workers knows how many there are.

use metrics::{Counter, Gauge};
use ursula_common::metrics::Registry;
use ursula_subscriptions::{Event, Note};

const DELIVERIES: &str = "Wakes sent to webhooks and wake streams, by result";

ursula_common::metrics! {
    /// See the documentation of the module.
    pub(crate) struct SubscriptionMetrics(registry: &Registry) [] {
        pub(crate) known: Gauge = "ursula_gateway_subscriptions",
            "Subscriptions of the cluster; 0 in gateways that do not wake workers at present";
        pub(crate) failing: Gauge = "ursula_gateway_subscriptions_failing",
            "Subscriptions with the status failed: deliveries fail, workers make no progress, or work was missed";
        pub(crate) stuck: Gauge = "ursula_gateway_subscriptions_stuck",
            "Failed subscriptions whose deliveries or dead letters fail, or with 30 attempts on one event";
        pub(crate) with_missed_work: Gauge = "ursula_gateway_subscriptions_with_missed_work",
            "Subscriptions whose work has expired or was trimmed unhandled, until a client clears that";
        pub(crate) oldest_wake: Gauge = "ursula_gateway_subscription_oldest_wake_seconds",
            "Age of the oldest wake that no worker has taken";
        pub(crate) cached_bytes: Gauge = "ursula_gateway_subscription_cache_bytes",
            "Memory used by states of subscriptions; limit 64 MiB; one state counts as at most 8 MiB";
        pub(crate) tails_bytes: Gauge = "ursula_gateway_subscription_tails_bytes",
            "Memory used by the tails of linked streams; limit 128 MiB; one subscription counts as at most 16 MiB";
        pub(crate) letter_counts: Gauge = "ursula_gateway_subscription_dead_letter_counts",
            "Subscriptions whose number of dead letters is cached; limit 1024";
        pub(crate) checks: Gauge = "ursula_gateway_subscription_checks",
            "Subscriptions that are checked for work at this moment; limit 256";
        pub(crate) webhooks: Gauge = "ursula_gateway_subscription_webhooks_in_flight",
            "Webhooks in flight; limit 2048";
        pub(crate) waiting: Gauge = "ursula_gateway_subscription_waiting_workers",
            "Workers with a free slot that wait for work";
        pub(crate) searches: Gauge = "ursula_gateway_subscription_searches",
            "Searches for the first new record of a stream that was idle; limit 256 for each subscription";
        wakes: Counter = "ursula_gateway_subscription_wakes_total", "Wakes of subscriptions";
        claims: Counter = "ursula_gateway_subscription_claims_total", "Leases given to workers";
        pub(crate) delivered: Counter = "ursula_gateway_subscription_deliveries_total" ["result" = "delivered"], DELIVERIES;
        failed: Counter = "ursula_gateway_subscription_deliveries_total" ["result" = "failed"], DELIVERIES;
        stalls: Counter = "ursula_gateway_subscription_wakes_without_progress_total",
            "Leases that ended without an acknowledgement";
        dead_letters: Counter = "ursula_gateway_subscription_dead_letters_total",
            "Messages moved to dead-letter streams";
        missed: Counter = "ursula_gateway_subscription_missed_total",
            "Streams that have expired or were trimmed with unhandled work";
        finished: Counter = "ursula_gateway_subscription_finished_streams_total",
            "Processed streams whose cursors were removed";
    }
}

impl SubscriptionMetrics {
    /// Counts what happened to a subscription.
    pub(crate) fn count(&self, events: &[Event]) {
        for event in events {
            match event {
                Event::Woken { .. } => self.wakes.increment(1),
                Event::Claimed { .. } => self.claims.increment(1),
                Event::Delivered { .. } => self.delivered.increment(1),
                Event::Failed { .. } => self.failed.increment(1),
                Event::Acked { note: Some(Note::Stalled { .. }), .. } => self.stalls.increment(1),
                Event::Acked { note: Some(Note::DeadLettered(_)), .. } => self.dead_letters.increment(1),
                Event::Retired { streams, .. } | Event::Swept { streams, .. } => {
                    self.finished.increment(streams.len() as u64)
                }
                Event::Missed(missed) => self.missed.increment(missed.len() as u64),
                Event::Lease { event, .. } => self.count(std::slice::from_ref(event)),
                Event::State(_)
                | Event::Head { .. }
                | Event::SnapshotBegin(_)
                | Event::SnapshotPart(_)
                | Event::SnapshotEnd { .. }
                | Event::Replaying { .. }
                | Event::Replayed(..)
                | Event::MissedLetters(_)
                | Event::Linked { .. }
                | Event::Unlinked { .. }
                | Event::Retried
                | Event::Acked { .. }
                | Event::Ended
                | Event::Forgotten { .. } => {}
            }
        }
    }
}

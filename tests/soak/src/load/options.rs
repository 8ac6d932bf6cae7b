//! The amount and the kinds of load.

use std::time::Duration;

use time::OffsetDateTime;

use crate::ledger::Limits;
use crate::load::OUTAGE_MAX;

/// The amount and the kinds of load.
#[derive(Debug, Clone)]
pub struct LoadOptions {
    /// The seed of random choices and of stream names.
    pub seed: u64,
    /// The number of slots: streams with writers.
    pub slots: usize,
    /// Connections that append, each to several streams in turn. A stream has one to three writers.
    pub writers: usize,
    /// Live readers, half of them with long polls and half with event streams.
    pub followers: usize,
    /// Connections that read from the start or from random offsets.
    pub auditors: usize,
    /// Readers that request tails at a fixed rate, each at one gateway.
    pub probes: usize,
    /// Connections that create, fork, close, delete and recreate streams.
    pub lives: usize,
    /// Connections that trim streams and publish snapshots. With any of them, some streams have a retention.
    pub keepers: usize,
    /// Connections that create streams with a time to live, an expiry or a retention by age. They require that at
    /// most one clock is wrong at a time; otherwise the right time is unknown.
    pub lifetimes: usize,
    /// Connections that write streams of their own, and ask for last messages, filters, searches and lists.
    pub seekers: usize,
    /// Whether recent records are read by time and by offset while a large stream pushes them out of memory and out of the log.
    pub times: bool,
    /// Whether old messages are read from chats that span many objects.
    pub chats: bool,
    /// Whether chains of forks are made, whose members are trimmed, deleted and undeleted.
    pub forks: bool,
    /// Whether writers also send lines of one request, and every second round of features has leases for single streams.
    pub parallel: bool,
    /// The clock of the clients.
    pub time_of_day: fn() -> OffsetDateTime,
    /// Whether some streams are in a bucket with `Bucket-Ack: offloaded`.
    pub offloaded: bool,
    /// The number of records after which a stream is replaced.
    pub records_max: usize,
    /// The limit of appends per second, if any.
    pub rate: Option<f64>,
    /// The number of times that the usual record size is doubled; at most 15.
    pub doublings: u32,
    /// How long a fault is meant to stop the whole cluster. Requests are repeated for that much longer.
    pub planned_outage: Duration,
    /// The load of many-stream reads, states, subscriptions and quotas, if it runs.
    pub features: Option<FeatureOptions>,
    /// The load of deletions, undeletes and erasures, if it runs. The nodes need an `erase_deadline_ms` of seconds.
    pub deletions: Option<DeletionOptions>,
    /// Whether a subscription is used, to be checked after a restore.
    pub mail: bool,
    /// The load of timers, if it runs. It begins when the cluster has feature level 3.
    pub timers: Option<TimerOptions>,
}

/// The bucket of the load of timers, and what its model may assume.
#[derive(Debug, Clone, Copy)]
pub struct TimerOptions {
    /// Whether the bucket has `Bucket-Ack: offloaded`. A loss of all nodes under load needs that.
    pub offloaded: bool,
    /// How long a leader may list a timer as due after the last fault.
    pub late_max: Duration,
}

impl Default for TimerOptions {
    /// For real processes, which may share a busy machine.
    fn default() -> Self {
        TimerOptions { offloaded: false, late_max: Duration::from_secs(10) }
    }
}

/// The bucket of the load of deletions.
#[derive(Debug, Clone, Copy)]
pub struct DeletionOptions {
    /// Whether it has `Bucket-Ack: offloaded`. A loss of all nodes under load needs that.
    pub offloaded: bool,
    /// Whether deleted sources are erased by their attributes, too. The cluster must begin at feature level 5.
    pub drafts: bool,
}

/// What the models of many-stream reads and states may assume.
#[derive(Debug, Clone, Copy)]
pub struct FeatureOptions {
    /// No fault begins within this time after the start of the load.
    pub calm: Duration,
    /// Whether the processes ignore jumps of their clocks, as real ones do.
    pub steady_clocks: bool,
    /// Whether gateways keep so few streams of a subscription in memory that the load is a backlog for them.
    pub small_windows: bool,
}

impl Default for LoadOptions {
    fn default() -> Self {
        LoadOptions {
            seed: 1,
            slots: 240,
            writers: 64,
            followers: 60,
            auditors: 2,
            probes: 2,
            lives: 4,
            keepers: 1,
            lifetimes: 0,
            seekers: 0,
            times: false,
            chats: false,
            forks: false,
            parallel: false,
            time_of_day: OffsetDateTime::now_utc,
            offloaded: false,
            records_max: 10_000,
            rate: None,
            doublings: 0,
            planned_outage: Duration::ZERO,
            features: None,
            deletions: None,
            mail: false,
            timers: None,
        }
    }
}

/// The bucket with `Bucket-Ack: offloaded`.
pub const OFFLOADED: &str = "offloaded";
/// One of this many streams is in that bucket, if it is used.
pub(super) const OFFLOADED_EVERY: u32 = 3;

impl LoadOptions {
    pub(super) fn path(&self, index: u32, incarnation: u32) -> String {
        let is_offloaded = self.offloaded && index % OFFLOADED_EVERY == OFFLOADED_EVERY - 1;
        let bucket = if is_offloaded { OFFLOADED } else { "v1/stream" };
        format!("/{bucket}/soak-{}/{index}-{incarnation}", self.seed)
    }

    /// How long a request is repeated.
    pub(super) fn outage_max(&self) -> Duration {
        OUTAGE_MAX + self.planned_outage
    }

    /// The retention of the streams in a slot.
    pub(super) fn limits(&self, slot: u32) -> Limits {
        Limits { snapshot: self.keepers > 0 && slot.is_multiple_of(2), ..Limits::default() }
    }
}

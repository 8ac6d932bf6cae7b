//! What a bucket uses: its streams, its stored bytes and its traffic.

use std::ops::AddAssign;

use crate::{BucketName, Millis};

/// Requests of clients, and the bytes of their bodies as they travel.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Each line of an append to many streams counts as one.
    pub requests: u64,
    /// From clients.
    pub received_bytes: u64,
    /// To clients.
    pub sent_bytes: u64,
}

impl Traffic {
    /// The bytes in both directions.
    pub fn bytes(&self) -> u64 {
        self.received_bytes.saturating_add(self.sent_bytes)
    }
}

impl AddAssign for Traffic {
    fn add_assign(&mut self, more: Traffic) {
        self.requests = self.requests.saturating_add(more.requests);
        self.received_bytes = self.received_bytes.saturating_add(more.received_bytes);
        self.sent_bytes = self.sent_bytes.saturating_add(more.sent_bytes);
    }
}

/// What a gateway has served for a bucket since it last said so.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketTraffic {
    /// The bucket.
    pub bucket: BucketName,
    /// Its traffic.
    pub traffic: Traffic,
}

/// The usage of a bucket: its total, or one group's share.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BucketUsage {
    /// As [`BucketLimits::streams`](super::BucketLimits::streams) counts them.
    pub streams: u64,
    /// As [`BucketLimits::bytes`](super::BucketLimits::bytes) counts them.
    pub bytes: u64,
    /// The total of all gateways, which the meta group keeps.
    pub traffic: Traffic,
    /// When that total began; `None` before the first traffic.
    pub traffic_since: Option<Millis>,
}

impl AddAssign for BucketUsage {
    fn add_assign(&mut self, part: BucketUsage) {
        self.streams += part.streams;
        self.bytes += part.bytes;
        self.traffic += part.traffic;
        self.traffic_since = self.traffic_since.or(part.traffic_since);
    }
}

//! Converts the usage of buckets, and ranks loads.

use std::ops::AddAssign;

use ursula_common::Millis;
use ursula_common::verb::{BucketUsage, Traffic};

use crate::v1;

impl From<BucketUsage> for v1::BucketUsage {
    fn from(BucketUsage { streams, bytes, traffic, traffic_since }: BucketUsage) -> Self {
        let Traffic { requests, received_bytes, sent_bytes } = traffic;
        let traffic_since_ms = traffic_since.map(|since| since.0);
        v1::BucketUsage { streams, bytes, requests, received_bytes, sent_bytes, traffic_since_ms }
    }
}

impl From<v1::BucketUsage> for BucketUsage {
    fn from(usage: v1::BucketUsage) -> Self {
        let v1::BucketUsage { streams, bytes, requests, received_bytes, sent_bytes, traffic_since_ms } = usage;
        let traffic = Traffic { requests, received_bytes, sent_bytes };
        BucketUsage { streams, bytes, traffic, traffic_since: traffic_since_ms.map(Millis) }
    }
}

impl v1::Load {
    /// How busy this part of a total is, from 0 to 1: the larger of its shares of the requests and of the bytes.
    pub fn share_of(&self, total: &v1::Load) -> f64 {
        let share = |part: f64, whole: f64| if whole > 0.0 { part / whole } else { 0.0 };

        let of_requests = share(self.requests, total.requests);
        let of_bytes = share(self.received_bytes + self.sent_bytes, total.received_bytes + total.sent_bytes);
        of_requests.max(of_bytes)
    }
}

impl AddAssign<&v1::Load> for v1::Load {
    fn add_assign(&mut self, more: &v1::Load) {
        self.requests += more.requests;
        self.received_bytes += more.received_bytes;
        self.sent_bytes += more.sent_bytes;
        self.readers = self.readers.saturating_add(more.readers);
    }
}

//! Chooses the buckets whose traffic has series of its own. Each request counts in exactly one series, so their sum is
//! the traffic of the gateway, and none ever falls.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use ursula_common::BucketName;
use ursula_common::metrics::Registry;
use ursula_common::verb::Traffic;

use super::table::Table;
use crate::metrics::transient::{OTHERS, TrafficSeries};

/// The buckets with series. One gets them when it has had this part of the requests or of the bytes: a mere ranking of
/// thousands of equal tenants would make other series all the time.
pub(super) const NAMED_MAX: usize = 50;
/// It keeps them for this time after that.
const KEPT_TIME: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(super) struct Busiest {
    /// With the last time at which each was busy.
    named: BTreeMap<BucketName, (Traffic, Instant)>,
    others: Traffic,
}

impl Busiest {
    /// Adds the traffic since the last call.
    pub(super) fn add(&mut self, table: &Table) {
        let now = Instant::now();
        let mut total = Traffic::default();
        table.totals().for_each(|(_, traffic)| total += traffic);

        let is_large = |part: u64, whole: u64| part > whole / NAMED_MAX as u64;
        for (bucket, traffic) in table.totals() {
            if is_large(traffic.requests, total.requests) || is_large(traffic.bytes(), total.bytes()) {
                self.named.entry(bucket.clone()).or_insert((Traffic::default(), now)).1 = now;
            }
        }

        self.named.retain(|_, (_, busy)| now - *busy < KEPT_TIME);
        while self.named.len() > NAMED_MAX {
            let calmest = self.named.iter().min_by_key(|(_, (traffic, busy))| (*busy, traffic.requests));
            let Some(bucket) = calmest.map(|(bucket, _)| bucket.clone()) else { break };
            self.named.remove(&bucket);
        }

        for (bucket, traffic) in table.totals() {
            *self.named.get_mut(bucket).map_or(&mut self.others, |(named, _)| named) += traffic;
        }
    }

    /// Sets the series.
    pub(super) fn report(&self, transient: &Registry) {
        let named = self.named.iter().map(|(bucket, (traffic, _))| (bucket.as_str(), traffic));

        for (bucket, traffic) in named.chain([(OTHERS, &self.others)]) {
            let series = TrafficSeries::register(transient, bucket);
            series.requests.absolute(traffic.requests);
            series.received_bytes.absolute(traffic.received_bytes);
            series.sent_bytes.absolute(traffic.sent_bytes);
        }
    }
}

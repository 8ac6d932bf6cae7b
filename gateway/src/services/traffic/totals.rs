//! Adds the traffic of this gateway to the totals that the meta group keeps. They can be too low, and never too high: an op
//! whose outcome is unknown is not sent again.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use ursula_common::error::Retry;
use ursula_common::verb::{BucketTraffic, Op, Traffic};
use ursula_common::{BucketName, FeatureLevel};

use super::table::BUCKETS_MAX;
use crate::cluster::Cluster;
use crate::metrics::Metrics;

/// The buckets of one op.
const OP_BUCKETS_MAX: usize = 1000;

/// The traffic that the meta group does not have yet.
pub(super) struct Totals {
    unsaved: Mutex<BTreeMap<BucketName, Traffic>>,
    /// Held while ops are in flight, so that a gateway that stops waits for them.
    saving: tokio::sync::Mutex<()>,
    metrics: Arc<Metrics>,
}

impl Totals {
    pub(super) fn new(metrics: Arc<Metrics>) -> Totals {
        Totals { unsaved: Mutex::default(), saving: tokio::sync::Mutex::default(), metrics }
    }

    pub(super) fn add<'a>(&self, counted: impl Iterator<Item = (&'a BucketName, Traffic)>) {
        let mut unsaved = self.unsaved.lock();

        for (bucket, traffic) in counted.filter(|(_, traffic)| *traffic != Traffic::default()) {
            if unsaved.len() < BUCKETS_MAX || unsaved.contains_key(bucket) {
                *unsaved.entry(bucket.clone()).or_default() += traffic;
            } else {
                self.metrics.traffic_lost.increment(traffic.requests);
            }
        }
    }

    pub(super) fn unsaved_buckets(&self) -> usize {
        self.unsaved.lock().len()
    }

    /// Sends all that has waited so far, up to the first failure.
    pub(super) async fn save(&self, cluster: &Cluster) {
        if !cluster.has_level(FeatureLevel::FIFTH) {
            return;
        }

        let _saving = self.saving.lock().await;
        let unsaved = std::mem::take(&mut *self.unsaved.lock());
        let mut left =
            unsaved.into_iter().map(|(bucket, traffic)| BucketTraffic { bucket, traffic }).collect::<Vec<_>>();

        while !left.is_empty() {
            let batch = left.split_off(left.len().saturating_sub(OP_BUCKETS_MAX));
            let Err(error) = cluster.submit(&Op::CountTraffic(batch.clone())).await else { continue };

            if error.retry() == Retry::OnlyIfIdempotent {
                self.metrics.traffic_lost.increment(batch.iter().map(|counted| counted.traffic.requests).sum());
            } else {
                left.extend(batch);
            }
            return self.add(left.iter().map(|counted| (&counted.bucket, counted.traffic)));
        }
    }
}

//! The latest traffic of each gateway, and recent slow requests. Gateways do not know each other, so they meet here. Only
//! operators read this, so it is neither stored nor replicated.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use tokio::time::Instant;
use ursula_common::Error;
use ursula_common::limits::{TOP_ROWS_MAX, TRAFFIC_REPORT_INTERVAL};
use ursula_proto::v1::{BucketLoad, Load, SlowRequest, TopReply, TopRequest, TopRow, TrafficReport};

/// A gateway that is silent for this time has ended.
const LOAD_AGE_MAX: Duration = TRAFFIC_REPORT_INTERVAL.saturating_mul(3);
/// The encoded size of the loads of all gateways.
const LOAD_BYTES_MAX: usize = 16 << 20;
const SLOW_AGE_MAX: Duration = Duration::from_secs(15 * 60);
const SLOW_REQUESTS_MAX: usize = 1000;

/// The reports of all gateways. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct TrafficReports(Arc<Mutex<Reports>>);

#[derive(Default)]
struct Reports {
    by_gateway: BTreeMap<u64, Loads>,
    /// With the time of their arrival, oldest first.
    slow: VecDeque<(SlowRequest, Instant)>,
}

struct Loads {
    buckets: Arc<[BucketLoad]>,
    bytes: usize,
    arrived: Instant,
}

impl TrafficReports {
    /// Replaces the last loads of the same gateway.
    ///
    /// # Errors
    /// [`Error::Overloaded`] if all loads together would be too large.
    pub(super) fn insert(&self, report: TrafficReport) -> Result<(), Error> {
        let bytes = report.encoded_len();
        let arrived = Instant::now();
        let mut reports = self.current();

        reports.slow.extend(report.slow.into_iter().map(|request| (request, arrived)));
        reports.slow.retain(|(request, _)| !report.cleared_buckets.contains(&request.bucket));
        let surplus = reports.slow.len().saturating_sub(SLOW_REQUESTS_MAX);
        reports.slow.drain(..surplus);

        reports.by_gateway.remove(&report.gateway);
        if reports.bytes() + bytes > LOAD_BYTES_MAX {
            return Err(Error::Overloaded);
        }
        reports.by_gateway.insert(report.gateway, Loads { buckets: report.buckets.into(), bytes, arrived });
        Ok(())
    }

    /// Adds up the loads of the wanted buckets.
    pub(super) fn top(&self, request: &TopRequest) -> TopReply {
        let wanted: BTreeSet<&str> = request.buckets.iter().map(String::as_str).collect();
        let is_wanted = |bucket: &str| wanted.is_empty() || wanted.contains(bucket);
        let limit = TOP_ROWS_MAX.min(request.limit as usize);

        let reports = self.current();
        let slow = reports.slow.iter().rev().map(|(request, _)| request);
        let slow = slow.filter(|request| is_wanted(&request.bucket)).take(limit).cloned().collect();
        let loads: Vec<_> = reports.by_gateway.values().map(|loads| loads.buckets.clone()).collect();
        drop(reports);

        let mut total = Load::default();
        let [mut buckets, mut streams, mut subjects] = <[Sums<'_>; 3]>::default();
        for load in loads.iter().flat_map(|buckets| buckets.iter()) {
            let Some(bucket) = load.total.as_ref().filter(|bucket| is_wanted(&bucket.name)) else { continue };

            total += bucket;
            buckets.add(&bucket.name, [bucket]);
            streams.add(&bucket.name, &load.streams);
            subjects.add(&bucket.name, &load.subjects);
        }

        let [buckets, streams, subjects] = [buckets, streams, subjects].map(|sums| sums.busiest(&total, limit));
        TopReply { total: Some(total), buckets, streams, subjects, slow }
    }

    /// The encoded size of the loads.
    pub(crate) fn bytes(&self) -> usize {
        self.current().bytes()
    }

    fn current(&self) -> MutexGuard<'_, Reports> {
        let mut reports = self.0.lock();
        reports.by_gateway.retain(|_, loads| loads.arrived.elapsed() < LOAD_AGE_MAX);
        reports.slow.retain(|(_, arrived)| arrived.elapsed() < SLOW_AGE_MAX);
        reports
    }
}

impl Reports {
    fn bytes(&self) -> usize {
        self.by_gateway.values().map(|loads| loads.bytes).sum()
    }
}

/// Loads by their buckets and their own names.
#[derive(Default)]
struct Sums<'a>(BTreeMap<(&'a str, &'a str), Load>);

impl<'a> Sums<'a> {
    fn add(&mut self, bucket: &'a str, loads: impl IntoIterator<Item = &'a Load>) {
        for load in loads {
            *self.0.entry((bucket, &load.name)).or_default() += load;
        }
    }

    fn busiest(self, total: &Load, limit: usize) -> Vec<TopRow> {
        let mut sums = Vec::from_iter(self.0);
        sums.sort_by(|(_, a), (_, b)| b.share_of(total).total_cmp(&a.share_of(total)).then(b.readers.cmp(&a.readers)));

        let row = |((bucket, name), load): ((&str, &str), Load)| TopRow {
            bucket: bucket.to_owned(),
            load: Some(Load { name: name.to_owned(), ..load }),
        };
        sums.into_iter().take(limit).map(row).collect()
    }
}

#[cfg(test)]
mod tests;

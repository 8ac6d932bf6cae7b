//! Counts what this gateway serves for each bucket, stream and subject. Each thread counts in a table of its own. Every
//! few seconds these are collected: for the metrics, for the totals of the buckets, and for a report to the storage nodes,
//! where `ursula top` finds those of all gateways. A gateway without traffic sends nothing.

mod busiest;
mod table;
mod totals;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use thread_local::ThreadLocal;
use tokio::time::{Instant, sleep, timeout};
use ursula_common::limits::TRAFFIC_REPORT_INTERVAL;
use ursula_common::metrics::Registry;
use ursula_common::task::spawn;
use ursula_common::verb::Traffic;
use ursula_common::{BucketName, StreamName};
use ursula_proto::v1::{SlowRequest, TrafficReport};

use crate::cluster::Cluster;
use crate::live::outlet::Outlet;
use crate::metrics::Metrics;
use busiest::Busiest;
pub(crate) use table::Account;
use table::{Count, Table};
use totals::Totals;

/// The slow requests of a report, and those of one bucket among them.
const SLOW_MAX: usize = 50;
const BUCKET_SLOW_MAX: usize = 5;
/// The cleared buckets that wait for a report.
const CLEARED_MAX: usize = 1000;

/// The traffic of a gateway.
pub(crate) struct TrafficMeter {
    tables: ThreadLocal<Mutex<Table>>,
    /// By a number of their own. The limit of connections bounds them.
    responses: Mutex<BTreeMap<u64, Arc<OpenResponse>>>,
    next_response: AtomicU64,
    slow: Mutex<Vec<SlowRequest>>,
    cleared: Mutex<BTreeSet<String>>,
    busiest: Mutex<Busiest>,
    totals: Totals,
    cluster: Cluster,
    metrics: Arc<Metrics>,
}

/// A response whose body is being sent. That can take hours, so each report gets the bytes up to then.
pub(crate) struct OpenResponse {
    number: u64,
    account: Account,
    is_event_stream: bool,
    uncounted_bytes: AtomicU64,
    /// The connection, if a relay may write to it.
    outlet: Option<Outlet>,
}

impl TrafficMeter {
    /// Reports until the meter is dropped. Needs a tokio runtime.
    pub(crate) fn start(cluster: Cluster, metrics: Arc<Metrics>) -> Arc<TrafficMeter> {
        let meter = Arc::new(TrafficMeter {
            tables: ThreadLocal::new(),
            responses: Mutex::default(),
            next_response: AtomicU64::default(),
            slow: Mutex::default(),
            cleared: Mutex::default(),
            busiest: Mutex::default(),
            totals: Totals::new(metrics.clone()),
            cluster,
            metrics,
        });

        // A meta group without a leader must not delay the reports.
        spawn(keep_reporting(Arc::downgrade(&meter)));
        spawn(keep_saving(Arc::downgrade(&meter)));
        meter
    }

    pub(crate) fn count(&self, account: &Account, traffic: Traffic) {
        self.tables.get_or_default().lock().add(account, traffic.into());
    }

    /// Counts the lines of an append to many streams, each with its size. The request itself counts as the first line, and
    /// brings the bytes of its bucket.
    pub(crate) fn count_lines<'a>(
        &self,
        bucket: &BucketName,
        subject: Option<&Arc<str>>,
        lines: impl Iterator<Item = (&'a StreamName, usize)>,
    ) {
        self.tables.get_or_default().lock().add_with(bucket, subject, |entry| {
            let mut count = 0_u64;
            for (stream, bytes) in lines {
                entry
                    .add_to_stream(stream, Traffic { requests: 1, received_bytes: bytes as u64, sent_bytes: 0 }.into());
                count += 1;
            }
            Traffic { requests: count.saturating_sub(1), ..Traffic::default() }.into()
        });
    }

    /// Begins to count the body of a response. [`TrafficMeter::close`] must follow.
    pub(crate) fn open(&self, account: Account, is_event_stream: bool, outlet: Option<Outlet>) -> Arc<OpenResponse> {
        let number = self.next_response.fetch_add(1, Ordering::Relaxed);
        let uncounted_bytes = AtomicU64::default();
        let response = Arc::new(OpenResponse { number, account, is_event_stream, uncounted_bytes, outlet });

        self.responses.lock().insert(number, response.clone());
        response
    }

    pub(crate) fn close(&self, response: &OpenResponse) {
        self.responses.lock().remove(&response.number);
        self.count(&response.account, response.take_traffic());
    }

    /// Adds a slow request to the next report, if that has room.
    pub(crate) fn note_slow(&self, request: SlowRequest) {
        let mut slow = self.slow.lock();
        let of_bucket = slow.iter().filter(|other| other.bucket == request.bucket).count();

        if slow.len() < SLOW_MAX && of_bucket < BUCKET_SLOW_MAX {
            slow.push(request);
        }
    }

    /// Removes the slow requests of a bucket from the tables.
    pub(crate) fn clear_slow(&self, bucket: &BucketName) {
        let mut cleared = self.cleared.lock();

        if cleared.len() < CLEARED_MAX {
            cleared.insert(bucket.to_string());
        }
    }

    /// Updates the metrics.
    pub(crate) fn report(&self, transient: &Registry) {
        self.busiest.lock().report(transient);
        self.metrics.traffic_unsaved.set(self.totals.unsaved_buckets() as f64);
    }

    /// Adds the last traffic to the totals, because the gateway stops.
    pub(crate) async fn finish(&self) {
        self.collect();
        self.totals.save(&self.cluster).await;
    }

    /// Takes the traffic since the last call, and adds it to the metrics and to the unsaved totals.
    fn collect(&self) -> Table {
        let mut all = Table::default();
        for response in self.responses.lock().values() {
            let count = Count { traffic: response.take_traffic(), readers: response.is_event_stream.into() };
            all.add(&response.account, count);
        }
        for table in &self.tables {
            let table = std::mem::take(&mut *table.lock());
            all.merge(table);
        }

        self.busiest.lock().add(&all);
        self.totals.add(all.totals());
        self.metrics.traffic_name_bytes.set(all.name_bytes() as f64);
        self.metrics.traffic_lost.increment(all.lost_requests);
        all
    }
}

impl OpenResponse {
    pub(crate) fn add_sent(&self, bytes: u64) {
        self.uncounted_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    fn take_traffic(&self) -> Traffic {
        let relayed = self.outlet.as_ref().map_or(0, Outlet::take_sent_bytes);
        Traffic { sent_bytes: self.uncounted_bytes.swap(0, Ordering::Relaxed) + relayed, ..Traffic::default() }
    }
}

async fn keep_reporting(meter: Weak<TrafficMeter>) {
    let mut gateway = None;
    let mut since = Instant::now();
    let mut had_traffic = false;
    let mut cleared_before = BTreeSet::new();

    loop {
        tokio::time::sleep_until(since + TRAFFIC_REPORT_INTERVAL).await;
        let Some(meter) = meter.upgrade() else { return };

        let buckets = meter.collect().loads(since.elapsed().as_secs_f64());
        let slow = std::mem::take(&mut *meter.slow.lock());
        since = Instant::now();

        // Two reports name each, because that of another gateway can come between them.
        let cleared = std::mem::take(&mut *meter.cleared.lock());
        let cleared_buckets = Vec::from_iter(cleared.union(&cleared_before).cloned());
        cleared_before = cleared;

        // The first empty report ends the last one.
        let has_traffic = !buckets.is_empty() || !slow.is_empty() || !cleared_buckets.is_empty();
        if has_traffic || had_traffic {
            let gateway = *gateway.get_or_insert_with(rand::random);
            let report = TrafficReport { gateway, buckets, slow, cleared_buckets };
            let _ = timeout(TRAFFIC_REPORT_INTERVAL / 2, meter.cluster.report_traffic(&report)).await;
        }
        had_traffic = has_traffic;
    }
}

async fn keep_saving(meter: Weak<TrafficMeter>) {
    loop {
        sleep(TRAFFIC_REPORT_INTERVAL).await;
        let Some(meter) = meter.upgrade() else { return };

        meter.totals.save(&meter.cluster).await;
    }
}

#[cfg(test)]
mod tests;

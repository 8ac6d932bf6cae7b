//! Counts of traffic by bucket, stream and subject, within limits. Knows nothing of time.
//!
//! A full table takes no further streams and subjects. The busiest ones are nearly always in it by then, because they come
//! first. The sum of a bucket is exact either way.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::ops::AddAssign;
use std::sync::Arc;

use foldhash::fast::RandomState;
use ursula_common::limits::TOP_ROWS_MAX;
use ursula_common::verb::Traffic;
use ursula_common::{BucketName, StreamName};
use ursula_proto::v1::{BucketLoad, Load};

/// The buckets of a table.
pub(super) const BUCKETS_MAX: usize = 65_536;
/// The memory for streams and subjects, and the part of one bucket.
const NAME_BYTES_MAX: usize = 2 << 20;
const BUCKET_NAME_BYTES_MAX: usize = NAME_BYTES_MAX / 4;
/// The memory of an entry without its name.
const ENTRY_BYTES: usize = 96;

/// What something has caused.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Count {
    pub(super) traffic: Traffic,
    /// Open event streams.
    pub(super) readers: u64,
}

/// Whose traffic something is.
#[derive(Debug, Clone)]
pub(crate) struct Account {
    pub(crate) bucket: BucketName,
    pub(crate) stream: Option<StreamName>,
    /// That of the access token.
    pub(crate) subject: Option<Arc<str>>,
}

#[derive(Default)]
pub(super) struct Table {
    buckets: HashMap<BucketName, BucketCounts, RandomState>,
    name_bytes: usize,
    /// The requests of buckets for which there was no room.
    pub(super) lost_requests: u64,
}

#[derive(Default)]
struct BucketCounts {
    total: Count,
    streams: HashMap<StreamName, Count, RandomState>,
    subjects: HashMap<Arc<str>, Count, RandomState>,
    name_bytes: usize,
}

/// The counts of one bucket in a table.
pub(super) struct Entry<'a> {
    counts: &'a mut BucketCounts,
    table_name_bytes: &'a mut usize,
}

impl Table {
    pub(super) fn add(&mut self, account: &Account, count: Count) {
        self.add_with(&account.bucket, account.subject.as_ref(), |entry| {
            account.stream.iter().for_each(|stream| entry.add_to_stream(stream, count));
            count
        });
    }

    /// `count_streams` returns what it adds to the bucket and the subject.
    pub(super) fn add_with(
        &mut self,
        bucket: &BucketName,
        subject: Option<&Arc<str>>,
        count_streams: impl FnOnce(&mut Entry<'_>) -> Count,
    ) {
        let is_full = self.buckets.len() >= BUCKETS_MAX;
        let counts = match self.buckets.get_mut(bucket) {
            Some(counts) => counts,
            None if is_full => return self.lost_requests += 1,
            None => self.buckets.entry(bucket.clone()).or_default(),
        };

        let mut entry = Entry { counts, table_name_bytes: &mut self.name_bytes };
        let count = count_streams(&mut entry);
        entry.counts.total += count;
        if let Some(subject) = subject {
            entry.add_to(|counts| &mut counts.subjects, subject, subject.len(), count);
        }
    }

    /// Adds all of another table, also beyond the limits.
    pub(super) fn merge(&mut self, other: Table) {
        self.name_bytes += other.name_bytes;
        self.lost_requests += other.lost_requests;

        for (bucket, more) in other.buckets {
            let counts = self.buckets.entry(bucket).or_default();
            counts.total += more.total;
            merge(&mut counts.streams, more.streams);
            merge(&mut counts.subjects, more.subjects);
        }
    }

    pub(super) fn name_bytes(&self) -> usize {
        self.name_bytes
    }

    /// The traffic of each bucket, in any order.
    pub(super) fn totals(&self) -> impl Iterator<Item = (&BucketName, Traffic)> {
        self.buckets.iter().map(|(bucket, counts)| (bucket, counts.total.traffic))
    }

    /// The rates of each bucket with its busiest streams and subjects, if the table has counted for `seconds`.
    pub(super) fn loads(&self, seconds: f64) -> Vec<BucketLoad> {
        let of_bucket = |(bucket, counts): (&BucketName, &BucketCounts)| {
            let total = counts.total.load(bucket.as_str(), seconds);
            let streams = counts.streams.iter().map(|(name, count)| count.load(name.as_str(), seconds));
            let subjects = counts.subjects.iter().map(|(name, count)| count.load(name, seconds));

            BucketLoad { streams: busiest(streams, &total), subjects: busiest(subjects, &total), total: Some(total) }
        };

        // Nothing may depend on the order of a hash table, or a seed would not determine a simulation.
        BTreeMap::from_iter(&self.buckets).into_iter().map(of_bucket).collect()
    }
}

impl Entry<'_> {
    #[inline]
    pub(super) fn add_to_stream(&mut self, stream: &StreamName, count: Count) {
        self.add_to(|counts| &mut counts.streams, stream, stream.as_str().len(), count);
    }

    #[inline]
    fn add_to<K: Clone + Eq + Hash>(
        &mut self,
        map: impl Fn(&mut BucketCounts) -> &mut HashMap<K, Count, RandomState>,
        name: &K,
        name_bytes: usize,
        count: Count,
    ) {
        if let Some(known) = map(self.counts).get_mut(name) {
            return *known += count;
        }

        if self.counts.name_bytes < BUCKET_NAME_BYTES_MAX && *self.table_name_bytes < NAME_BYTES_MAX {
            self.counts.name_bytes += ENTRY_BYTES + name_bytes;
            *self.table_name_bytes += ENTRY_BYTES + name_bytes;
            map(self.counts).insert(name.clone(), count);
        }
    }
}

impl Count {
    fn load(&self, name: &str, seconds: f64) -> Load {
        Load {
            name: name.to_owned(),
            requests: self.traffic.requests as f64 / seconds,
            received_bytes: self.traffic.received_bytes as f64 / seconds,
            sent_bytes: self.traffic.sent_bytes as f64 / seconds,
            readers: self.readers,
        }
    }
}

impl From<Traffic> for Count {
    fn from(traffic: Traffic) -> Count {
        Count { traffic, readers: 0 }
    }
}

impl AddAssign for Count {
    #[inline]
    fn add_assign(&mut self, more: Count) {
        self.traffic += more.traffic;
        self.readers += more.readers;
    }
}

fn merge<K: Eq + Hash>(counts: &mut HashMap<K, Count, RandomState>, more: HashMap<K, Count, RandomState>) {
    if counts.is_empty() {
        return *counts = more;
    }

    for (name, count) in more {
        *counts.entry(name).or_default() += count;
    }
}

fn busiest(loads: impl Iterator<Item = Load>, total: &Load) -> Vec<Load> {
    let mut loads = Vec::from_iter(loads);
    let order = |a: &Load, b: &Load| b.share_of(total).total_cmp(&a.share_of(total)).then_with(|| a.name.cmp(&b.name));

    if loads.len() > TOP_ROWS_MAX {
        loads.select_nth_unstable_by(TOP_ROWS_MAX, order);
        loads.truncate(TOP_ROWS_MAX);
    }
    loads.sort_unstable_by(order);
    loads
}

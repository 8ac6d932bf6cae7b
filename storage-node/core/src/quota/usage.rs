//! What the streams of a bucket use in a group. It is counted with or without a quota, so that the first quota of a big
//! bucket costs nothing. Streams from before the first batch of maintenance are counted once, by a job of
//! `maintenance.rs`.

use ursula_common::StreamKey;
use ursula_common::verb::ClusterQuota;

use super::PerQuota;
use super::share::Counting;
use crate::maintenance::Maintenance;
use crate::stream::Stream;

/// The rule of every group that works in batches.
const COUNTING: Counting = Counting { exempts_internal: true };

/// The sums for the streams that the job [has counted](Maintenance::has_counted). Changes of others are ignored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    /// Streams of all kinds, also those that no quota counts.
    pub(crate) records: u64,
    pub(crate) used: PerQuota<u64>,
}

impl Usage {
    pub(crate) fn add(&mut self, maintenance: &Maintenance, key: &StreamKey, stream: &Stream) {
        self.change(maintenance, key, stream, u64::saturating_add);
    }

    pub(crate) fn remove(&mut self, maintenance: &Maintenance, key: &StreamKey, stream: &Stream) {
        self.change(maintenance, key, stream, u64::saturating_sub);
    }

    pub(crate) fn add_bytes(&mut self, maintenance: &Maintenance, key: &StreamKey, bytes: u64) {
        if counts_bytes(maintenance, key) {
            self.used.bytes = self.used.bytes.saturating_add(bytes);
        }
    }

    pub(crate) fn remove_bytes(&mut self, maintenance: &Maintenance, key: &StreamKey, bytes: u64) {
        if counts_bytes(maintenance, key) {
            self.used.bytes = self.used.bytes.saturating_sub(bytes);
        }
    }

    fn change(&mut self, maintenance: &Maintenance, key: &StreamKey, stream: &Stream, change: fn(u64, u64) -> u64) {
        if !maintenance.has_counted(key) {
            return;
        }
        self.records = change(self.records, 1);
        for quota in ClusterQuota::ALL {
            let used = self.used.get_mut(quota);
            *used = change(*used, COUNTING.size(quota, &key.name, stream));
        }
    }
}

fn counts_bytes(maintenance: &Maintenance, key: &StreamKey) -> bool {
    maintenance.has_counted(key) && COUNTING.counts(ClusterQuota::Bytes, &key.name)
}

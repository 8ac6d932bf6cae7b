//! Publishes states as snapshots of their streams, so that later reads begin there, and streams with a retention up to the
//! snapshot can be trimmed.
//!
//! One gateway at a time does this for a bucket. It searches for streams that have changed since its last search. The groups look
//! at the metadata of all streams of the folds for that, but no program runs until a snapshot is due.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use sha2::{Digest, Sha256};
use tokio::time::sleep;
use tracing::{debug, warn};
use ursula_common::error::Retry;
use ursula_common::selection::Part;
use ursula_common::verb::{Op, PublishSnapshot, ReadFrom, Reply, SnapshotCondition, StreamInfo};
use ursula_common::{BucketName, Error, GroupId, Millis, Selection, StreamKey, StreamName};
use ursula_protocol::fold::{FoldTable, chosen};

use super::lease::Lease;
use super::{FoldFailure, Folds, Inner, bytes_after_snapshot, programs};
use crate::cluster::companions;

/// Interval of the searches, and the least time between two snapshots of a stream.
const INTERVAL: Duration = Duration::from_secs(5);
/// Buckets without folds are looked at again after this time.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// A search finds changes from this time before the last one: clocks differ, and changes take a while.
const OVERLAP: Duration = Duration::from_secs(15);
/// Snapshots that are made at the same time.
const SNAPSHOTS_MAX: usize = 4;

/// What this gateway knows of a bucket for which it publishes.
#[derive(Debug, Clone)]
struct Duty {
    lease: Lease,
    /// The folds of the last search. After a change all streams are searched.
    table: Arc<FoldTable>,
    /// Streams that did not change since then have no due snapshot.
    searched: Millis,
}

/// Publishes until the gateway is gone.
pub(super) async fn run(folds: Weak<Inner>) {
    let mut duties = HashMap::new();
    loop {
        sleep(INTERVAL).await;
        let Some(folds) = folds.upgrade().map(Folds) else { return };
        let buckets = folds.0.cluster.known_buckets();
        duties.retain(|bucket, _| buckets.contains(bucket));
        for bucket in buckets {
            match folds.publish_due(&bucket, duties.get(&bucket).cloned()).await {
                Ok(Some(duty)) => _ = duties.insert(bucket, duty),
                Ok(None) => _ = duties.remove(&bucket),
                Err(error) => debug!(%bucket, %error, "snapshots of folds are delayed"),
            }
        }
    }
}

impl Folds {
    /// Publishes all due snapshots of a bucket, if no other gateway does.
    async fn publish_due(&self, bucket: &BucketName, duty: Option<Duty>) -> Result<Option<Duty>, Error> {
        let cluster = &self.0.cluster;
        let age_max = if duty.is_some() { INTERVAL } else { IDLE_INTERVAL };
        let table = self.table_of_age(bucket, age_max).await?;
        if table.folds.is_empty() {
            return Ok(None);
        }
        let kept = match duty {
            Some(duty) if duty.lease.renew(cluster, bucket).await? => Some(duty),
            _ => None,
        };
        let duty = match kept {
            Some(duty) => duty,
            None => match Lease::take(cluster, bucket).await? {
                Some(lease) => Duty { lease, table: table.clone(), searched: Millis(0) },
                None => return Ok(None),
            },
        };
        let now = self.0.clock.now();
        let since = if duty.table == table { duty.searched } else { Millis(0) };
        let due = self.find_due(bucket, &table, since).await?;
        let mut is_done = true;
        for keys in due.chunks(SNAPSHOTS_MAX) {
            is_done &= join_all(keys.iter().map(|key| self.publish_or_report(key))).await.into_iter().all(|done| done);
            if !duty.lease.renew(cluster, bucket).await? {
                return Ok(None);
            }
        }
        let searched = if is_done { Millis(now.0.saturating_sub(OVERLAP.as_millis() as u64)) } else { since };
        Ok(Some(Duty { lease: duty.lease, table, searched }))
    }

    /// Returns whether the stream is done until it changes. Otherwise the next search should find it again.
    async fn publish_or_report(&self, key: &StreamKey) -> bool {
        let Err(failure) = self.publish(key).await else { return true };
        warn!(stream = %key, ?failure, "no snapshot of a state");
        !matches!(&failure, FoldFailure::Stored(error) if error.retry() == Retry::Later)
    }

    /// The streams that changed since a time and have enough new bytes for a snapshot.
    async fn find_due(&self, bucket: &BucketName, table: &FoldTable, since: Millis) -> Result<Vec<StreamKey>, Error> {
        let cluster = &self.0.cluster;
        // Any stream may have chosen an opt-in fold.
        let parts = table.folds.iter().map(|fold| Part::prefix(fold.prefix.clone().unwrap_or_default()));
        let selection = Selection::new(bucket.clone(), parts.collect());
        let digests: BTreeMap<&str, String> =
            table.folds.iter().map(|fold| (fold.name.as_str(), programs::digest(&fold.version))).collect();
        let if_due = |(name, info): (StreamName, StreamInfo)| {
            let fold = table.select(name.as_str(), chosen(&info.content_type))?;
            self.is_due(&info, digests.get(fold.name.as_str())?).then(|| {
                let key = StreamKey { bucket: bucket.clone(), name };
                self.0.activity.waits(&key, fold, bytes_after_snapshot(&info));
                key
            })
        };
        let mut due = Vec::new();
        for group in 1..=cluster.data_groups().await? {
            let mut from = String::new();
            loop {
                let page = cluster.list_changed(GroupId(group as u32), &selection, since, &from).await?;
                due.extend(page.streams.into_iter().filter_map(if_due));
                match page.next {
                    Some(next) => from = next,
                    None => break,
                }
            }
        }
        Ok(due)
    }

    /// Whether a stream has enough new bytes for the program with this digest. A snapshot that is larger than that waits for more,
    /// so that snapshots never take more space than the stream itself.
    fn is_due(&self, info: &StreamInfo, digest: &str) -> bool {
        let Some(newest) = info.snapshot.as_deref() else {
            return info.tail.0.saturating_sub(info.earliest.0) >= self.0.snapshot_after_bytes;
        };
        let (from, bytes) = match programs::marker(&newest.content_type) {
            Some(marker) if marker == digest => (newest.at, newest.bytes),
            // A new version begins again.
            Some(_) => (info.earliest, 0),
            // Clients publish the snapshots of this stream themselves.
            None => return false,
        };
        info.tail.0.saturating_sub(from.0) >= bytes.max(self.0.snapshot_after_bytes)
    }

    /// Publishes the newest state of a stream as its snapshot.
    async fn publish(&self, key: &StreamKey) -> Result<(), FoldFailure> {
        let current = self.read(key, ReadFrom::Now, false).await?;
        let (state, Some(program)) = (current.state, current.program) else { return Ok(()) };
        if state.problem.is_some() || !self.is_due(&current.info, &program.digest) {
            // A later version of the fold may need the whole history.
            return Ok(());
        }
        // A new version replaces the state of the old one at the same offset.
        let replaced = current.info.snapshot.filter(|newest| newest.at == state.at);
        let condition = replaced.map_or(SnapshotCondition::Any, |newest| SnapshotCondition::Is(newest.digest));
        let upload = companions::new_upload();
        let companion = key.companion(upload);
        let published = match companions::upload(&self.0.cluster, &companion, state.content.clone()).await {
            Ok(()) => {
                let op = Op::PublishSnapshot(PublishSnapshot {
                    key: key.clone(),
                    at: state.at,
                    cut: None,
                    upload,
                    content_type: program.marked_type(),
                    bytes: state.content.len() as u64,
                    digest: Sha256::digest(&state.content).into(),
                    condition,
                });
                self.0.cluster.submit(&op).await
            }
            Err(error) => Err(error),
        };
        match published {
            Ok(Reply::SnapshotPublished { new: true, .. }) => {
                self.0.metrics.fold_snapshots.increment(1);
                Ok(())
            }
            // Another gateway was faster.
            Ok(_) | Err(Error::SnapshotStale { .. }) => Ok(()),
            Err(error) => {
                // If the snapshot was published after all, the deletion does nothing.
                drop(self.0.cluster.submit(&Op::Delete(companion)).await);
                Err(error.into())
            }
        }
    }
}

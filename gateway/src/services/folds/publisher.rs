//! Publishes states as snapshots of their streams, so that later reads begin there, and retention removes nothing that a state needs.
//!
//! Each gateway follows the changes of the buckets that it knows. No program runs and nothing is written until a snapshot is due.
//! Then one gateway at a time publishes, with the lease of the bucket. A second holder would only cost time: of two snapshots the
//! newest wins.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::{debug, warn};
use ursula_common::backoff::Temporary;
use ursula_common::selection::Part;
use ursula_common::verb::{ReadFrom, Sieve, StreamInfo};
use ursula_common::{BucketName, Error, GroupId, Millis, Selection, StreamKey, StreamName};

use super::due::{Due, due};
use super::read::{bytes_after_snapshot, fold_of};
use super::tables::CachedTable;
use super::{FoldRequestError, Folds, Inner, origin};
use crate::cluster::{ChangeCursor, ChangeSearch, Changes};
use crate::services::internal_log::InternalLog;
use crate::services::lease::{Held, Lease};

/// Interval of the searches, and the least time between two snapshots of a stream.
const INTERVAL: Duration = Duration::from_secs(5);
/// A bucket in which no stream of a fold has changed for `IDLE_AFTER` is searched less often.
const IDLE_AFTER: Duration = Duration::from_secs(60);
const IDLE_INTERVAL: Duration = Duration::from_secs(15);
/// The table of a bucket without folds is read again after this time.
const EMPTY_TABLE_AGE_MAX: Duration = Duration::from_secs(30);
/// Buckets that are served at the same time, and snapshots that are made at the same time in each.
const BUCKETS_MAX: usize = 8;
const SNAPSHOTS_MAX: usize = 4;
/// Streams of a bucket that wait for a snapshot. Further ones get theirs at once.
const DEFERRED_MAX: usize = 4096;
/// The lease is in this companion of the fold table. Companion 1 is reserved, and uploads of snapshots
/// have random numbers.
const LEASE_COMPANION: u64 = 2;
const LEASE_TTL_SECONDS: u64 = 600;
/// Shorter than `INTERVAL`, so that the second search after the failure of a holder takes over.
const LEASE_PERIOD: Duration = Duration::from_secs(4);

/// What this gateway knows of a bucket with folds.
struct PublisherState {
    lease: Lease,
    /// The folds of the last search. After a change all streams are searched.
    table: CachedTable,
    /// Streams that did not change after these have no due snapshot, except the deferred ones.
    cursors: BTreeMap<GroupId, ChangeCursor>,
    /// Streams whose snapshot is due at a time.
    deferred: BTreeMap<StreamName, Instant>,
    /// When a search last ran, and when one last found a change.
    searched_at: Instant,
    changed_at: Instant,
}

/// The result of a search.
#[derive(Default)]
struct Found {
    /// The streams whose snapshots are due.
    due: BTreeSet<StreamName>,
    /// Where the next search begins once these are published.
    cursors: BTreeMap<GroupId, ChangeCursor>,
}

/// Publishes until the gateway is gone.
pub(super) async fn run(folds: Weak<Inner>) {
    let (mut states, mut busy, mut rounds) = (BTreeMap::new(), BTreeSet::new(), JoinSet::new());
    let permits = Arc::new(Semaphore::new(BUCKETS_MAX));
    loop {
        sleep(INTERVAL).await;
        let Some(folds) = folds.upgrade().map(Folds) else { return };
        while let Some(round) = rounds.try_join_next() {
            let (bucket, state): (BucketName, Option<PublisherState>) = round.expect("invariant: rounds do not panic");
            busy.remove(&bucket);
            states.extend(state.map(|state| (bucket, state)));
        }
        let buckets = folds.0.cluster.known_buckets();
        states.retain(|bucket, _| buckets.contains(bucket));
        folds
            .0
            .metrics
            .fold_deferred_snapshots
            .set(states.values().map(|state| state.deferred.len() as f64).sum::<f64>());
        for bucket in buckets.into_iter().filter(|bucket| busy.insert(bucket.clone())) {
            let (folds, permits, mut state) = (folds.clone(), permits.clone(), states.remove(&bucket));
            rounds.spawn(async move {
                let _permit = permits.acquire().await;
                if let Err(error) = Box::pin(folds.publish_bucket(&bucket, &mut state)).await {
                    debug!(%bucket, %error, "snapshots of folds are delayed");
                }
                (bucket, state)
            });
        }
    }
}

impl PublisherState {
    /// Notes a stream that has changed. Returns its name if its snapshot is due now.
    fn schedule(&mut self, name: StreamName, due: Due, may_defer: bool) -> Option<StreamName> {
        self.changed_at = self.searched_at;

        match due {
            Due::After(delay) if may_defer && self.deferred.len() < DEFERRED_MAX => {
                self.deferred.entry(name).or_insert(self.searched_at + delay);
                None
            }
            Due::No => {
                self.deferred.remove(&name);
                None
            }
            Due::Now | Due::IfComplete | Due::After(_) => {
                self.deferred.remove(&name);
                Some(name)
            }
        }
    }
}

impl Folds {
    /// Publishes all due snapshots of a bucket, if no other gateway does.
    async fn publish_bucket(&self, bucket: &BucketName, known: &mut Option<PublisherState>) -> Result<(), Error> {
        let is_idle = known.as_ref().is_some_and(|state| state.changed_at.elapsed() >= IDLE_AFTER);
        let interval = if is_idle { IDLE_INTERVAL } else { INTERVAL };
        let table = self.0.tables.of_age(bucket, if known.is_some() { interval } else { EMPTY_TABLE_AGE_MAX }).await?;
        if table.possibly_outdated().folds.is_empty() {
            *known = None;
            return Ok(());
        }
        let state = match known.take().filter(|state| state.table == table) {
            Some(state) => known.insert(state),
            None => known.insert(self.publisher_state(bucket, table)?),
        };
        if state.changed_at.elapsed() >= IDLE_AFTER && state.searched_at.elapsed() < IDLE_INTERVAL {
            return Ok(());
        }

        let Found { due, cursors } = self.search(bucket, state).await?;
        if due.is_empty() || self.publish_with_lease(bucket, state, due).await? {
            state.cursors = cursors;
            state.deferred.retain(|_, at| *at > state.searched_at);
        }
        Ok(())
    }

    fn publisher_state(&self, bucket: &BucketName, table: CachedTable) -> Result<PublisherState, Error> {
        let (lease, now) = (Lease::new(self.lease_log(bucket)?, None, LEASE_PERIOD), Instant::now());
        Ok(PublisherState {
            lease,
            table,
            cursors: BTreeMap::new(),
            deferred: BTreeMap::new(),
            searched_at: now,
            changed_at: now,
        })
    }

    fn lease_log(&self, bucket: &BucketName) -> Result<InternalLog, Error> {
        Ok(self.0.tables.log(bucket)?.companion(LEASE_COMPANION, LEASE_TTL_SECONDS))
    }

    /// Finds the streams whose snapshots are due. Notes those whose snapshots will be due.
    async fn search(&self, bucket: &BucketName, state: &mut PublisherState) -> Result<Found, Error> {
        let cluster = &self.0.cluster;
        // Any stream may have chosen an opt-in fold.
        let folds = &state.table.possibly_outdated().folds;
        let parts = folds.iter().map(|fold| Part::prefix(fold.prefix.clone().unwrap_or_default()));
        let selection = Selection::new(bucket.clone(), parts.collect());

        let mut found = Found::default();
        state.searched_at = Instant::now();
        for group in cluster.data_group_ids().await? {
            let cursor = state.cursors.get(&group).copied().unwrap_or(ChangeCursor::new(group));
            let (changes, cursor) = cursor.step(cluster, &selection).await?;
            found.cursors.insert(group, cursor);

            // The first search does not know how long records have waited.
            let may_defer = !matches!(changes, Changes::Began);
            let mut note = |name, info: Option<StreamInfo>| {
                let key = StreamKey { bucket: bucket.clone(), name };
                let due = info.map_or(Due::No, |info| self.due(&state.table, &key, &info));
                found.due.extend(state.schedule(key.name, due, may_defer));
            };

            let mut search = match changes {
                // Most streams are too small for a snapshot.
                Changes::Began => ChangeSearch::new(group, Millis(0), Sieve::Large(self.0.snapshot_after_bytes)),
                Changes::DeletionsUnknown(search) => search,
                Changes::Known(streams) => {
                    streams.into_iter().for_each(|(name, info)| note(name, info));
                    continue;
                }
            };
            while let Some(page) = search.next_page(cluster, &selection).await? {
                page.into_iter().for_each(|(name, info)| note(name, Some(info)));
            }
        }

        let waited = state.deferred.iter().filter(|(_, at)| **at <= state.searched_at);
        found.due.extend(waited.map(|(name, _)| name.clone()));
        Ok(found)
    }

    /// Returns whether all these streams are done until they change. Otherwise the next search must find them again.
    async fn publish_with_lease(
        &self,
        bucket: &BucketName,
        state: &mut PublisherState,
        names: BTreeSet<StreamName>,
    ) -> Result<bool, Error> {
        let table = &state.table;
        let publish_all = || {
            let keys = names.clone().into_iter().map(|name| StreamKey { bucket: bucket.clone(), name });
            let published = stream::iter(keys).map(|key| self.publish_or_report(table, key)).buffered(SNAPSHOTS_MAX);
            published.fold(true, |are_done, is_done| async move { are_done && is_done })
        };
        let mut held = state.lease.hold(publish_all()).await?;
        if held == Held::Missing {
            state.lease.create().await?;
            held = state.lease.hold(publish_all()).await?;
        }
        if held != Held::Elsewhere {
            // Keeps the log short, and out of the bucket's quota. A gateway that took the lease just now tries again.
            drop(self.lease_log(bucket)?.delete().await);
        }
        Ok(held == Held::Done(true))
    }

    /// Returns whether the stream is done until it changes.
    async fn publish_or_report(&self, table: &CachedTable, key: StreamKey) -> bool {
        match Box::pin(self.publish_if_due(table, &key)).await {
            Ok(()) | Err(FoldRequestError::Stored(Error::StreamNotFound | Error::StreamGone)) => true,
            Err(error) => {
                warn!(stream = %key, problem = ?error, "no snapshot of a state");
                !error.is_temporary()
            }
        }
    }

    /// Publishes the newest state of a stream, unless another gateway has done that since the search.
    async fn publish_if_due(&self, table: &CachedTable, key: &StreamKey) -> Result<(), FoldRequestError> {
        let due = self.due(table, key, &self.0.cluster.describe(key).await?);
        if due == Due::No {
            return Ok(());
        }
        let read = self.read(key, ReadFrom::Now, false).await?;
        // After a problem, a later version of the fold may need the whole history.
        if read.state.problem.is_none() && (due != Due::IfComplete || read.state.origin.start.is_none()) {
            self.0.snapshots.publish(key, read.info.id, &read.state).await?;
        }
        Ok(())
    }

    /// When a stream needs a snapshot. Counts its bytes as lag if that is now.
    fn due(&self, table: &CachedTable, key: &StreamKey, info: &StreamInfo) -> Due {
        let Some(fold) = fold_of(table.possibly_outdated(), key, info) else { return Due::No };
        let due = due(info, &origin::digest(&fold.version), self.0.snapshot_after_bytes);
        match due {
            Due::Now => self.0.activity.waits(key, fold, bytes_after_snapshot(info)),
            // Another gateway may have published what this one found due.
            Due::No if bytes_after_snapshot(info) == 0 => self.0.activity.done(key, fold),
            Due::No | Due::IfComplete | Due::After(_) => {}
        }
        due
    }
}

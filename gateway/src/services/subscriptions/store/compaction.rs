//! Gives a log a new base, and trims the records before it: when it is long, and after an erasure. A large state takes
//! several appends, and decisions go on between them. See [`ursula_subscriptions::Log`].

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::debug;
use ursula_common::{Error, Offset, task};
use ursula_subscriptions::{Event, Snapshot, SubscriptionError, encode};

use super::{Known, Store, SubscriptionKey};
use crate::services::register::unless_conflict;
use crate::services::subscriptions::RequestError;

/// The log gets a new base after this many bytes of records, or after a multiple of the size of the state.
const LOG_BYTES_MIN: u64 = 64 << 10;
const LOG_STATES_MAX: u64 = 4;
/// The limit of that multiple beyond one state, because a new gateway reads the whole log.
const LOG_SURPLUS_BYTES_MAX: u64 = 16 << 20;
/// No check waits for the base of a larger state.
const INLINE_BYTES_MAX: usize = 1 << 20;
/// Decisions wait for one part, and each part waits for the decisions before it.
const PART_BYTES_MAX: usize = 2 << 20;
/// A whole state that has lost so many races is too slow for its subscription.
const WHOLE_LOSSES_MAX: u32 = 3;
/// The snapshot of another task counts as abandoned after this time without a record.
const SNAPSHOT_PATIENCE: Duration = Duration::from_secs(3);
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

impl Store {
    /// Gives a long log a new base. For a large state that is a task, of which each subscription has at most one.
    pub(crate) async fn compact(
        self: &Arc<Store>,
        key: &SubscriptionKey,
        known: &Arc<Known>,
    ) -> Result<(), RequestError> {
        let state_bytes = known.log.base().bytes.min(known.state.rough_bytes() as u64);
        let bytes_max = (state_bytes * LOG_STATES_MAX).min(state_bytes + LOG_SURPLUS_BYTES_MAX);
        if known.log.bytes_after_base() < bytes_max.max(LOG_BYTES_MIN) {
            return Ok(());
        }

        if known.state.stored_bytes() <= INLINE_BYTES_MAX.min(self.sizes().record_bytes) {
            // After a lost race, the next check tries again.
            let Some(written) = self.write_whole(key).await? else { return Ok(()) };
            return self.trim(key, &written).await;
        }

        if self.compacting.lock().insert(key.clone()) {
            task::spawn(self.clone().compact_in_background(key.clone(), known.clone()));
        }
        Ok(())
    }

    /// Removes all records before `covering` from the log that `known` was read from. A base that another task writes
    /// meanwhile is as good as an own one.
    pub(super) async fn replace_base(
        &self,
        key: &SubscriptionKey,
        known: &Known,
        covering: Offset,
    ) -> Result<(), RequestError> {
        let mut watched: Option<(Snapshot, Instant)> = None;
        let mut losses = 0;

        loop {
            let Some(current) = self.load(key).await?.filter(|current| current.includes(known)) else { return Ok(()) };
            if current.log.base().covers >= covering {
                return self.trim(key, &current).await;
            }

            if let Some(other) = current.log.unfinished().filter(|other| other.covers >= covering) {
                let since =
                    watched.filter(|(before, _)| *before == other).map_or_else(Instant::now, |(_, since)| since);
                watched = Some((other, since));

                if since.elapsed() < SNAPSHOT_PATIENCE {
                    sleep(LOOK_INTERVAL).await;
                    continue;
                }
            }

            let record_bytes = self.sizes().record_bytes;
            if current.state.stored_bytes() <= record_bytes && losses < WHOLE_LOSSES_MAX {
                losses += u32::from(self.write_whole(key).await?.is_none());
            } else if record_bytes < usize::MAX {
                self.write_snapshot(key, PART_BYTES_MAX.min(record_bytes)).await?;
            } else {
                return Err(Error::Overloaded.into());
            }
        }
    }

    async fn compact_in_background(self: Arc<Store>, key: SubscriptionKey, known: Arc<Known>) {
        let after_base = Offset(known.log.base().covers.0 + 1);

        if let Err(error) = self.replace_base(&key, &known, after_base).await {
            debug!(bucket = %key.bucket, subscription = %key.id, %error, "the log of a subscription stays long");
            sleep(FAILURE_PAUSE).await;
        }

        self.compacting.lock().remove(&key);
    }

    /// Appends the state as one record. Returns `None` if another gateway was faster.
    async fn write_whole(&self, key: &SubscriptionKey) -> Result<Option<Arc<Known>>, RequestError> {
        // Decisions of this gateway wait, or a busy subscription would always be faster.
        let _guard = self.lock(key).await?;
        let known = self.load(key).await?.ok_or(SubscriptionError::NotFound)?;

        let whole = [Event::whole(&known.state)];
        Ok(unless_conflict(self.commit(key, known.clone(), known.state.clone(), &whole).await)?)
    }

    /// Appends the state in several records. Stops early if a later base or snapshot makes them useless.
    async fn write_snapshot(&self, key: &SubscriptionKey, part_bytes: usize) -> Result<(), RequestError> {
        let begin = |known: &Known| Some(encode(&[Event::SnapshotBegin(Box::new(known.state.head()))]));
        let Some(begun) = self.append_records(key, &begin).await? else { return Ok(()) };

        let mut parts = 0;
        for part in begun.state.parts(part_bytes) {
            if !self.continue_snapshot(key, &begun, Event::SnapshotPart(part)).await? {
                return Ok(());
            }
            parts += 1;
        }

        self.continue_snapshot(key, &begun, Event::SnapshotEnd { parts }).await.map(drop)
    }

    /// Returns whether the snapshot may still get records.
    async fn continue_snapshot(
        &self,
        key: &SubscriptionKey,
        begun: &Known,
        record: Event,
    ) -> Result<bool, RequestError> {
        let stored = encode(&[record]);
        let first_record = |known: &Known| known.log.unfinished().map(|snapshot| snapshot.from);

        let records = |known: &Known| {
            let is_own = known.includes(begun) && first_record(known) == first_record(begun);
            if is_own { Some(stored.clone()) } else { None }
        };
        Ok(self.append_records(key, &records).await?.is_some())
    }

    async fn trim(&self, key: &SubscriptionKey, known: &Known) -> Result<(), RequestError> {
        match self.log(key)?.trim(known.log.base().from).await {
            Err(Error::StreamNotFound | Error::OffsetGone { .. }) => Ok(()),
            trimmed => Ok(trimmed?),
        }
    }
}

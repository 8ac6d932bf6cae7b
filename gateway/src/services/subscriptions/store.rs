//! The states of subscriptions: read from their logs, kept in memory with their tails, and changed by compare-and-swap.

mod decision;
mod erasure;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{DefaultHashBuilder, OptionsBuilder, Weighter};
use tokio::sync::Mutex;
use tokio::time::Instant;
use ursula_common::resources::Resources;
use ursula_common::{BucketName, Clock, ClusterId, Error, InternalKind, Millis, Offset};
use ursula_subscriptions::{
    Config, Event, LeaseAges, Sizes, Start, State, SubscriptionError, SubscriptionId, Tails, decode, encode,
};

use super::RequestError;
use super::lister::Lister;
use super::tracker::Tracker;
use crate::cluster::Cluster;
use crate::metrics::Metrics;
use crate::services::internal_log::InternalLog;
use crate::services::register::unless_conflict;
use decision::Tracked;
pub(super) use decision::{Decided, Needs};
pub(crate) use erasure::Cleanup;

/// The kind of the internal streams with logs of subscriptions.
pub(super) const KIND: InternalKind = InternalKind::Subscription;
/// Memory for states, and for tails. What was dropped is read again.
const STATES_BYTES: u64 = 64 << 20;
const TAILS_BYTES: u64 = 128 << 20;
/// Memory for the times at which leases were first seen. A lease that was dropped lasts longer.
const LEASES_BYTES: u64 = 32 << 20;
const LEASE_BYTES: u64 = 256;
const CACHED_EXPECTED: usize = 10_000;
const ENTRY_BYTES: u64 = 1024;
/// The log is replaced by a whole state at this size, or at a multiple of the size of the state.
const LOG_BYTES_MIN: u64 = 64 << 10;
const LOG_STATES_MAX: u64 = 4;

/// A subscription of a bucket.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SubscriptionKey {
    pub(crate) bucket: BucketName,
    pub(crate) id: SubscriptionId,
}

/// Reads and changes subscriptions.
pub(super) struct Store {
    cluster: Cluster,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    pub(super) sizes: Sizes,
    states: Weighed<Arc<Known>>,
    tails: Weighed<Arc<Mutex<Tracked>>>,
    /// Of each subscription with a holder, counted from `started`.
    leases: Weighed<Arc<LeaseAges>>,
    started: Instant,
    /// Puts the beginnings of attempts and of reads in order.
    tickets: AtomicU64,
}

/// A state, and the position in the log after the records that it consists of.
#[derive(Debug)]
pub(crate) struct Known {
    pub(super) state: State,
    at: Offset,
    /// Bytes of the whole state at the beginning of the log, and of the records after it.
    whole_bytes: u64,
    more_bytes: u64,
    /// Offsets of another cluster mean something else.
    cluster: Option<ClusterId>,
}

impl Store {
    pub(super) fn new(cluster: Cluster, clock: Arc<dyn Clock>, metrics: Arc<Metrics>, sizes: Sizes) -> Store {
        let (states, tails, leases) = (cache(STATES_BYTES), cache(TAILS_BYTES), cache(LEASES_BYTES));
        Store {
            cluster,
            clock,
            metrics,
            sizes,
            states,
            tails,
            leases,
            started: Instant::now(),
            tickets: AtomicU64::new(1),
        }
    }

    pub(super) fn now(&self) -> Millis {
        self.clock.now()
    }

    /// For how long this gateway has seen the leases of a state without a renewal.
    pub(super) fn lease_ages(&self, key: &SubscriptionKey, state: &State) -> Arc<LeaseAges> {
        let before = self.leases.get(key).map(|(ages, _)| ages).unwrap_or_default();
        let ages = Arc::new(before.after(state, self.started.elapsed()));

        // An outdated state has earlier renewals. Its ages would make the leases look renewed at the next look.
        let is_outdated = self.cached(key).is_some_and(|known| !std::ptr::eq(&known.state, state));
        if is_outdated {
            return ages;
        }

        match ages.count() as u64 {
            0 => drop(self.leases.remove(key)),
            count => self.leases.insert(key.clone(), (ages.clone(), count * LEASE_BYTES)),
        }
        ages
    }

    /// The memory in use for states, and for tails.
    pub(super) fn cached_bytes(&self) -> (u64, u64) {
        (self.states.weight() + self.leases.weight(), self.tails.weight())
    }

    /// The state as this gateway last knew it.
    pub(super) fn cached(&self, key: &SubscriptionKey) -> Option<Arc<Known>> {
        self.states.get(key).map(|(known, _)| known)
    }

    /// The current state; `None` if there is no such subscription.
    ///
    /// # Errors
    /// [`SubscriptionError::Lost`], and those of the group.
    pub(super) async fn load(&self, key: &SubscriptionKey) -> Result<Option<Arc<Known>>, RequestError> {
        let (log, cluster) = (self.log(key)?, self.cluster.id());
        let mut before = self.cached(key).filter(|known| known.cluster == cluster);
        loop {
            let part = match log.read(before.as_ref().map(|known| known.at)).await {
                Ok(part) => part,
                // The log was replaced by a whole state, or is another one.
                Err(Error::OffsetGone { .. }) => {
                    before = None;
                    continue;
                }
                Err(Error::StreamNotFound | Error::StreamGone) => {
                    self.states.remove(key);
                    self.tails.remove(key);
                    self.leases.remove(key);
                    return Ok(None);
                }
                // Only its owner knows where a new subscription should begin, so it does not start again.
                Err(Error::HistoryDamaged { .. }) => return Err(SubscriptionError::Lost(key.id.to_string()).into()),
                Err(error) => return Err(error.into()),
            };
            if before.is_some() && part.stored.is_empty() {
                return Ok(before);
            }
            let events = decode(&part.stored).map_err(|_| Error::Malformed)?;
            let bytes = part.stored.len() as u64;
            // Everything before the last whole state is about to be trimmed.
            let is_whole = events.iter().any(|event| event.state().is_some());
            let (whole_bytes, more_bytes) = match &before {
                Some(known) if !is_whole => (known.whole_bytes, known.more_bytes + bytes),
                _ => (bytes, 0),
            };
            let state = State::fold(before.map(|known| known.state.clone()), events).ok_or(Error::Malformed)?;
            return Ok(Some(self.remember(key, Known { state, at: part.next, whole_bytes, more_bytes, cluster })));
        }
    }

    /// Waits until the log has more than a state that was read from it.
    pub(super) async fn await_change(&self, key: &SubscriptionKey, known: &Known) -> Result<(), Error> {
        self.log(key)?.await_more(known.at).await
    }

    /// The state of a new subscription, and its streams.
    pub(super) async fn first_state(
        &self,
        bucket: &BucketName,
        config: &Config,
    ) -> Result<(State, Tails), RequestError> {
        let mut state = State::new(config.clone(), self.now(), &rand::random());
        state.check_links()?;
        let linked = state.linked();
        let mut tracker = Tracker::new(self.sizes);
        loop {
            let lister = Lister { cluster: &self.cluster, bucket, state: &state, linked: &linked };
            tracker.refresh(&lister).await?;
            let is_overfull = tracker.tails.is_overfull(&state);
            let closed = tracker.tails.iter().filter(|(_, tail)| tail.is_closed).count();
            let has_many_closed = closed >= self.sizes.batch && state.horizon == 0 && linked.has_wildcard();
            if !is_overfull && (config.from == Start::Start || !has_many_closed) {
                break;
            }
            if config.from == Start::Start {
                state.skip_before(Millis(0));
                continue;
            }
            // Streams need no cursors if a horizon is after them. That of closed ones keeps the earlier format.
            match lister.advance_time().await? {
                Millis(0) if is_overfull => return Err(Error::Unavailable.into()),
                Millis(0) => break,
                time if has_many_closed => state.horizon = time.0,
                time => {
                    state.horizon = time.0;
                    state.skip_before(time);
                }
            }
            tracker = Tracker::new(self.sizes);
        }
        if config.from == Start::Now {
            state.skip_streams(tracker.tails.iter());
        }
        state.check_links()?;
        tracker.tails.settle(&state);
        Ok((state, tracker.tails))
    }

    /// Creates the log of a subscription. Returns whether it is new.
    pub(super) async fn create_log(&self, key: &SubscriptionKey, state: &State) -> Result<bool, Error> {
        self.log(key)?.create(encode(&[Event::whole(state)]), None).await.map(|(is_new, _)| is_new)
    }

    /// Returns whether there was one.
    pub(super) async fn delete_log(&self, key: &SubscriptionKey) -> Result<bool, Error> {
        match self.log(key)?.delete().await {
            Err(Error::StreamNotFound | Error::StreamGone) => Ok(false),
            deleted => deleted.map(|()| true),
        }
    }

    /// Replaces a long log by the whole state. Readers that are not finished begin again.
    pub(super) async fn compact(&self, key: &SubscriptionKey, known: &Known) -> Result<(), RequestError> {
        if known.more_bytes < LOG_BYTES_MIN.max(known.whole_bytes * LOG_STATES_MAX) {
            return Ok(());
        }
        // Decisions of this gateway wait, or a busy subscription would always be faster.
        let _turn = self.lock(key).await?;
        let (log, Some(known)) = (self.log(key)?, self.load(key).await?) else { return Ok(()) };
        match unless_conflict(log.append(encode(&[Event::whole(&known.state)]), known.at).await)? {
            Some(_) => Ok(log.trim(known.at).await?),
            // The next check tries again.
            None => Ok(()),
        }
    }

    /// Adds the records of a decision to the log.
    async fn commit(
        &self,
        key: &SubscriptionKey,
        before: Arc<Known>,
        state: State,
        events: &[Event],
    ) -> Result<Arc<Known>, Error> {
        if events.is_empty() {
            return Ok(before);
        }
        let stored = encode(events);
        let more_bytes = before.more_bytes + stored.len() as u64;
        let at = self.log(key)?.append(stored, before.at).await?;
        self.metrics.subscriptions.count(events);
        Ok(self
            .remember(key, Known { state, at, more_bytes, whole_bytes: before.whole_bytes, cluster: before.cluster }))
    }

    fn remember(&self, key: &SubscriptionKey, known: Known) -> Arc<Known> {
        // Text in a log takes about as much as what it describes.
        let (bytes, known) = (ENTRY_BYTES + 2 * (known.whole_bytes + known.more_bytes), Arc::new(known));
        self.states.insert(key.clone(), (known.clone(), bytes));
        self.lease_ages(key, &known.state);
        known
    }

    fn log(&self, key: &SubscriptionKey) -> Result<InternalLog, Error> {
        InternalLog::new(&self.cluster, &key.bucket, KIND, key.id.as_str())
    }
}

/// A cache of values with their sizes.
type Weighed<T> = Cache<SubscriptionKey, (T, u64), BySize>;

#[derive(Clone)]
struct BySize;

impl<T> Weighter<SubscriptionKey, (T, u64)> for BySize {
    fn weight(&self, _: &SubscriptionKey, (_, bytes): &(T, u64)) -> u64 {
        *bytes
    }
}

/// With one shard, because a value must fit into its shard.
/// A cache of `bytes_max`, and of proportionally less in a gateway with less than 1 GiB.
fn cache<T: Clone>(bytes_max: u64) -> Weighed<T> {
    let divisor = ((1 << 30) / bytes_max) as usize;
    let bytes = bytes_max.min(Resources::of_process().memory_part(divisor) as u64);

    let options =
        OptionsBuilder::new().shards(1).estimated_items_capacity(CACHED_EXPECTED).weight_capacity(bytes).build();
    let options = options.expect("invariant: the options are constant and valid");
    Cache::with_options(options, BySize, DefaultHashBuilder::default(), DefaultLifecycle::default())
}

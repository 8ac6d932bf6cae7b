//! The states of subscriptions: read from their logs, kept in memory with their tails, and changed by compare-and-swap.

mod compaction;
mod decision;
mod erasure;
mod reading;
mod swap;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{DefaultHashBuilder, OptionsBuilder, Weighter};
use tokio::sync::Mutex;
use tokio::time::Instant;
use ursula_common::resources::Resources;
use ursula_common::{BucketName, Clock, Error, FeatureLevel, InternalKind, Millis};
use ursula_subscriptions::{
    Config, Event, LeaseAges, Sizes, Start, State, SubscriptionError, SubscriptionId, Tails, encode,
};

use super::RequestError;
use super::lister::Lister;
use super::tracker::Tracker;
use crate::cluster::Cluster;
use crate::metrics::Metrics;
use crate::services::internal_log::InternalLog;
use decision::Tracked;
pub(super) use decision::{Decided, Needs};
pub(crate) use erasure::Cleanup;
pub(super) use reading::Known;
use reading::LongRead;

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
/// A cache has room for so many entries, however large they are. Each decision would otherwise read a large state again.
const LARGE_ENTRIES: u64 = 8;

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
    sizes: Sizes,
    states: Weighed<Arc<Known>>,
    long_reads: Weighed<Arc<LongRead>>,
    tails: Weighed<Arc<Mutex<Tracked>>>,
    /// Of each subscription with a holder, counted from `started`.
    leases: Weighed<Arc<LeaseAges>>,
    /// The subscriptions whose logs a task of this gateway compacts.
    compacting: parking_lot::Mutex<BTreeSet<SubscriptionKey>>,
    started: Instant,
    last_moment: parking_lot::Mutex<Instant>,
}

impl Store {
    pub(super) fn new(cluster: Cluster, clock: Arc<dyn Clock>, metrics: Arc<Metrics>, sizes: Sizes) -> Store {
        Store {
            cluster,
            clock,
            metrics,
            sizes,
            states: cache(STATES_BYTES),
            long_reads: cache(STATES_BYTES),
            tails: cache(TAILS_BYTES),
            leases: cache(LEASES_BYTES),
            compacting: parking_lot::Mutex::default(),
            started: Instant::now(),
            last_moment: Instant::now().into(),
        }
    }

    /// The sizes at the present feature level.
    pub(super) fn sizes(&self) -> Sizes {
        Sizes { counts_missed: self.cluster.has_level(FeatureLevel::FIFTH), ..self.sizes }
    }

    /// The present, but later than every earlier moment. So moments tell whether a read began after a request.
    pub(super) fn moment(&self) -> Instant {
        let mut last = self.last_moment.lock();
        *last = Instant::now().max(*last + Duration::from_nanos(1));

        *last
    }

    /// Counts a delivery that gets no record.
    pub(super) fn count_delivery(&self) {
        self.metrics.subscriptions.delivered.increment(1);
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
        (bytes_of(&self.states) + bytes_of(&self.long_reads) + bytes_of(&self.leases), bytes_of(&self.tails))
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
        let mut tracker = Tracker::new(self.sizes());
        let mut has_low_watermark = false;

        loop {
            let lister = Lister { cluster: &self.cluster, bucket, state: &state, linked: &linked };
            tracker.refresh(&lister).await?;

            let is_overfull = tracker.tails.is_overfull(&state);
            let closed = tracker.tails.iter().filter(|(_, tail)| tail.is_closed).count();
            let needs_low_watermark = is_overfull || closed >= self.sizes.batch && linked.has_wildcard();

            // Streams need no cursors if a low watermark is after them.
            if config.from == Start::Now && needs_low_watermark && !has_low_watermark {
                match lister.advance_time().await? {
                    Millis(0) if is_overfull => return Err(Error::Unavailable.into()),
                    Millis(0) => break,
                    time => state.skip_before(time),
                }
                has_low_watermark = true;
            } else if is_overfull {
                state.omit_idle();
            } else {
                break;
            }

            tracker = Tracker::new(self.sizes());
        }

        if config.asks_for_start && tracker.tails.iter().any(|(name, tail)| state.has_work(name, tail)) {
            return Err(SubscriptionError::StartRequired.into());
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
        let deleted = self.log(key)?.delete().await;
        self.forget(key);

        match deleted {
            Err(Error::StreamNotFound | Error::StreamGone) => Ok(false),
            deleted => deleted.map(|()| true),
        }
    }

    /// Caches a state, unless the cache has a later one.
    fn remember(&self, key: &SubscriptionKey, known: Known) -> Arc<Known> {
        let known = Arc::new(known);
        if self.cached(key).is_some_and(|cached| cached.includes(&known) && cached.at() > known.at()) {
            return known;
        }

        // Text in a log takes about half as much as what it describes.
        let bytes = ENTRY_BYTES + 2 * known.state.rough_bytes() as u64;
        self.states.insert(key.clone(), (known.clone(), bytes));
        self.lease_ages(key, &known.state);

        known
    }

    fn forget(&self, key: &SubscriptionKey) {
        self.states.remove(key);
        self.long_reads.remove(key);
        self.tails.remove(key);
        self.leases.remove(key);
    }

    fn log(&self, key: &SubscriptionKey) -> Result<InternalLog, Error> {
        InternalLog::new(&self.cluster, &key.bucket, KIND, key.id.as_str())
    }
}

/// A cache of values with their sizes.
type Weighed<T> = Cache<SubscriptionKey, (T, u64), BySize>;

#[derive(Clone)]
struct BySize {
    weight_max: u64,
}

impl<T> Weighter<SubscriptionKey, (T, u64)> for BySize {
    fn weight(&self, _: &SubscriptionKey, (_, bytes): &(T, u64)) -> u64 {
        self.weight_max.min(*bytes)
    }
}

fn bytes_of<T: Clone>(cache: &Weighed<T>) -> u64 {
    cache.iter().map(|(_, (_, bytes))| bytes).sum()
}

/// A cache of `bytes_max`, and of proportionally less in a gateway with less than 1 GiB. It has one shard, because a value
/// must fit into its shard.
fn cache<T: Clone>(bytes_max: u64) -> Weighed<T> {
    let divisor = ((1 << 30) / bytes_max) as usize;
    let bytes = bytes_max.min(Resources::of_process().memory_part(divisor) as u64);

    let options =
        OptionsBuilder::new().shards(1).estimated_items_capacity(CACHED_EXPECTED).weight_capacity(bytes).build();
    let options = options.expect("invariant: the options are constant and valid");

    let weighter = BySize { weight_max: bytes / LARGE_ENTRIES };
    Cache::with_options(options, weighter, DefaultHashBuilder::default(), DefaultLifecycle::default())
}

//! The states of subscriptions: read from their logs, kept in memory with their tails, and changed by compare-and-swap.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{DefaultHashBuilder, OptionsBuilder, Weighter};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, timeout};
use ursula_common::{BucketName, Clock, ClusterId, Error, InternalKind, Millis, Offset, Selection, StreamKey};
use ursula_subscriptions::{
    Config, Context, Event, LeaseAges, State, SubscriptionError, SubscriptionId, Tails, Transition, decode, encode,
};

use super::RequestError;
use super::tracker::{Lister, Tracker};
use crate::cluster::Cluster;
use crate::metrics::Metrics;
use crate::services::internal_log::InternalLog;
use crate::services::register::{compare_and_swap, unless_conflict};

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
/// How long a decision waits for the earlier ones of its subscription in this gateway.
const TURN_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after an attempt to remove finished streams has removed none.
const RETIREMENT_PAUSE: Duration = Duration::from_secs(1);
/// Deleted streams that an erasure looks up at once for one subscription.
const LOOKUPS_AT_ONCE: usize = 16;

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
    /// Finished streams leave a state when there are this many.
    pub(super) finished_batch: usize,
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
pub(super) struct Known {
    pub(super) state: State,
    at: Offset,
    /// Bytes of the whole state at the beginning of the log, and of the records after it.
    whole_bytes: u64,
    more_bytes: u64,
    /// Offsets of another cluster mean something else.
    cluster: Option<ClusterId>,
}

/// The tails of a subscription, and the newest state that they were used with.
#[derive(Default)]
struct Tracked {
    tracker: Tracker,
    known: Option<Arc<Known>>,
    retire_after: Option<Instant>,
    /// The ticket from before both were read, while only this gateway has changed the state since. Otherwise 0.
    read_at: u64,
}

impl Tracked {
    /// The state, if it and the tails were read after an attempt began: then they have all that was acknowledged before. So the
    /// decisions that wait together share one read.
    fn read_since(&self, ticket: u64, own: &Known) -> Option<Arc<Known>> {
        self.known.clone().filter(|last| self.read_at > ticket && last.at >= own.at && last.state.is_same(&own.state))
    }
}

/// What a decision needs besides the state.
#[derive(Debug, Clone, Copy)]
pub(super) enum Needs<'a> {
    Nothing,
    /// The tails of the linked streams.
    Tails,
    /// Also those of streams that are about to be linked.
    TailsWith(&'a [Arc<str>]),
    /// The tails. Finished streams leave the state first, if there are many.
    Retirement,
}

/// The result of a decision. While it has tails, other decisions about the subscription wait.
pub(super) struct Decided<T> {
    pub(super) answer: T,
    pub(super) known: Arc<Known>,
    tracked: Option<OwnedMutexGuard<Tracked>>,
}

impl<T> Decided<T> {
    /// The tails that the decision was made with, if it needed them.
    pub(super) fn tails(&self) -> Option<&Tails> {
        self.tracked.as_ref().map(|tracked| &tracked.tracker.tails)
    }
}

impl Store {
    pub(super) fn new(cluster: Cluster, clock: Arc<dyn Clock>, metrics: Arc<Metrics>, finished_batch: usize) -> Store {
        let (states, tails, leases) = (cache(STATES_BYTES), cache(TAILS_BYTES), cache(LEASES_BYTES));
        Store {
            cluster,
            clock,
            metrics,
            finished_batch,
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
    pub(super) async fn load(&self, key: &SubscriptionKey) -> Result<Option<Arc<Known>>, Error> {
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
                Err(error) => return Err(error),
            };
            if before.is_some() && part.stored.is_empty() {
                return Ok(before);
            }
            let events = decode(&part.stored).map_err(|_| Error::Malformed)?;
            let bytes = part.stored.len() as u64;
            // Everything before the last whole state is about to be trimmed.
            let is_whole = events.iter().any(Event::is_whole);
            let (whole_bytes, more_bytes) = match &before {
                Some(known) if !is_whole => (known.whole_bytes, known.more_bytes + bytes),
                _ => (bytes, 0),
            };
            let state = State::fold(before.map(|known| known.state.clone()), events).ok_or(Error::Malformed)?;
            return Ok(Some(self.remember(key, Known { state, at: part.next, whole_bytes, more_bytes, cluster })));
        }
    }

    /// Decides with the current state, and again if another gateway was faster. `check` looks at the state before any stream is read.
    pub(super) async fn decide<T>(
        &self,
        key: &SubscriptionKey,
        needs: Needs<'_>,
        check: impl Fn(&State) -> Result<(), SubscriptionError>,
        decide: impl Fn(&mut Transition<'_>) -> Result<T, SubscriptionError>,
    ) -> Result<Decided<T>, RequestError> {
        let (check, decide, has_lost) = (&check, &decide, &AtomicBool::new(false));
        let read = || async move {
            let ticket = self.tickets.fetch_add(1, Ordering::SeqCst);
            let known = self.load(key).await?.ok_or(SubscriptionError::NotFound)?;
            check(&known.state)?;
            Ok::<_, RequestError>((ticket, known))
        };
        compare_and_swap(|| async move {
            let (mut ticket, mut known) = read().await?;
            let (mut tracked, mut will_retire, mut _turn) = (None, false, None);
            if !matches!(needs, Needs::Nothing) {
                let locked = tracked.insert(self.lock(key).await?);
                if let Some(shared) = locked.read_since(ticket, &known).filter(|_| matches!(needs, Needs::Tails)) {
                    known = shared;
                    check(&known.state)?;
                } else {
                    locked.read_at = 0;
                    // The tails must not meet a state that is older than the last one.
                    if locked.known.as_ref().is_some_and(|last| last.at > known.at) {
                        (ticket, known) = read().await?;
                    }
                    will_retire = Box::pin(self.refresh(key, locked, &known, needs)).await?;
                    locked.read_at = if matches!(needs, Needs::TailsWith(_)) { 0 } else { ticket };
                }
            } else if has_lost.load(Ordering::Relaxed) {
                // A renewal first avoids the queue, which waits for all groups. But it would never overtake a busy one.
                _turn.insert(self.lock(key).await?).read_at = 0;
                (_, known) = read().await?;
            }
            let (no_tails, ages) = (Tails::default(), self.lease_ages(key, &known.state));
            let tails = tracked.as_ref().map_or(&no_tails, |tracked| &tracked.tracker.tails);
            let context = Context { now: self.now(), random: rand::random() };
            let mut transition = Transition::new(known.state.clone(), tails, &ages, context);
            if will_retire {
                transition.retire();
            }
            let answer = decide(&mut transition);
            let (state, events) = transition.finish();
            let read_at = tracked.as_mut().map(|tracked| std::mem::take(&mut tracked.read_at));
            let Some(known) = unless_conflict(self.commit(key, known, state, &events).await)? else {
                has_lost.store(true, Ordering::Relaxed);
                return Ok(None);
            };
            if let Some((tracked, read_at)) = tracked.as_mut().zip(read_at) {
                (tracked.known, tracked.read_at) = (Some(known.clone()), read_at);
                if will_retire && !events.iter().any(|event| matches!(event, Event::Retired { .. })) {
                    tracked.retire_after = Some(Instant::now() + RETIREMENT_PAUSE);
                }
            }
            Ok(Some(Decided { answer: answer?, known, tracked }))
        })
        .await
    }

    /// A decision that cannot be refused.
    pub(super) async fn update(
        &self,
        key: &SubscriptionKey,
        needs: Needs<'_>,
        update: impl Fn(&mut Transition<'_>),
    ) -> Result<Decided<()>, RequestError> {
        let decide = |transition: &mut Transition<'_>| {
            update(transition);
            Ok(())
        };
        self.decide(key, needs, |_| Ok(()), decide).await
    }

    /// The state of a new subscription, which begins at the ends of its streams, and these.
    pub(super) async fn first_state(
        &self,
        bucket: &BucketName,
        config: &Config,
    ) -> Result<(State, Tails), RequestError> {
        let create =
            |tails: &Tails, horizon| State::create(config.clone(), tails, horizon, self.now(), &rand::random());
        let mut horizon = Millis(0);
        loop {
            let (state, mut tracker) = (create(&Tails::default(), horizon)?, Tracker::default());
            let lister = Lister { cluster: &self.cluster, bucket, state: &state, linked: &state.linked() };
            tracker.refresh(&lister).await?;
            // Closed streams need no cursors if the horizon is after them.
            let closed = tracker.tails.iter().filter(|(_, tail)| tail.is_closed).count();
            let is_large = closed >= self.finished_batch || tracker.has_overflowed();
            if is_large
                && horizon == Millis(0)
                && lister.linked.has_wildcard()
                && let Some(time) = lister.advance_time().await?.filter(|time| *time > horizon)
            {
                horizon = time;
                continue;
            }
            return Ok((create(&tracker.tails, horizon)?, tracker.tails));
        }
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
    pub(super) async fn compact(&self, key: &SubscriptionKey, known: &Known) -> Result<(), Error> {
        if known.more_bytes < LOG_BYTES_MIN.max(known.whole_bytes * LOG_STATES_MAX) {
            return Ok(());
        }
        // Decisions of this gateway wait, or a busy subscription would always be faster.
        let _turn = self.lock(key).await?;
        let (log, Some(known)) = (self.log(key)?, self.load(key).await?) else { return Ok(()) };
        match unless_conflict(log.append(encode(&[Event::whole(&known.state)]), known.at).await)? {
            Some(_) => log.trim(known.at).await,
            // The next check tries again.
            None => Ok(()),
        }
    }

    /// Replaces the log by a state without the names of erased streams.
    pub(super) async fn erase(&self, key: &SubscriptionKey, erased: &Selection) -> Result<(), Error> {
        let erase = async {
            let deleted = self
                .decide(key, Needs::Tails, |_| Ok(()), |transition| Ok(transition.deleted().collect()))
                .await?
                .answer;
            let unkept = self.unkept(&key.bucket, deleted).await?;
            self.update(key, Needs::Tails, |transition| transition.erase(erased, &unkept)).await
        };
        let known = match erase.await {
            Ok(decided) => decided.known,
            Err(RequestError::Refused(_)) => return Ok(()),
            Err(RequestError::Cluster(error)) => return Err(error),
        };
        // A trim ends at the start of the record that has its offset.
        match self.log(key)?.trim(Offset(known.at.0 - 1)).await {
            Err(Error::StreamNotFound | Error::OffsetGone { .. }) => Ok(()),
            trimmed => trimmed,
        }
    }

    /// Those of these deleted streams that cannot be undeleted.
    async fn unkept(&self, bucket: &BucketName, deleted: Vec<Arc<str>>) -> Result<BTreeSet<Arc<str>>, Error> {
        let look_up = |name: Arc<str>| async move {
            let key = StreamKey::parse(bucket.as_str(), &name).map_err(|_| Error::Malformed)?;
            Ok::<_, Error>(self.cluster.last_kept(&key).await?.is_none().then_some(name))
        };
        let names: Vec<_> = stream::iter(deleted).map(look_up).buffer_unordered(LOOKUPS_AT_ONCE).try_collect().await?;
        Ok(names.into_iter().flatten().collect())
    }

    async fn lock(&self, key: &SubscriptionKey) -> Result<OwnedMutexGuard<Tracked>, Error> {
        let Ok((tracked, _)) =
            self.tails.get_or_insert_with(key, || Ok::<_, Infallible>((Arc::default(), ENTRY_BYTES)));
        timeout(TURN_TIMEOUT, tracked.lock_owned()).await.map_err(|_| Error::Overloaded)
    }

    /// Brings the tails up to date. Returns whether finished streams should leave the state.
    async fn refresh(
        &self,
        key: &SubscriptionKey,
        tracked: &mut OwnedMutexGuard<Tracked>,
        known: &Arc<Known>,
        needs: Needs<'_>,
    ) -> Result<bool, Error> {
        let last = tracked.known.replace(known.clone());
        if last.is_some_and(|last| last.cluster != known.cluster || !last.state.is_same(&known.state)) {
            tracked.tracker = Tracker::default();
        }
        let more = match needs {
            Needs::TailsWith(more) => more,
            Needs::Nothing | Needs::Tails | Needs::Retirement => &[],
        };
        let linked = known.state.linked().with(more);
        let lister = Lister { cluster: &self.cluster, bucket: &key.bucket, state: &known.state, linked: &linked };
        tracked.tracker.refresh(&lister).await?;
        let will_retire = matches!(needs, Needs::Retirement)
            && tracked.tracker.tails.should_retire(self.finished_batch)
            && tracked.retire_after.is_none_or(|at| at <= Instant::now());
        if will_retire {
            tracked.tracker.prepare_retirement(&lister).await?;
        }
        let bytes = ENTRY_BYTES + tracked.tracker.tails.memory_bytes() as u64;
        self.tails.insert(key.clone(), (OwnedMutexGuard::mutex(tracked).clone(), bytes));
        Ok(will_retire)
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
fn cache<T: Clone>(bytes: u64) -> Weighed<T> {
    let options =
        OptionsBuilder::new().shards(1).estimated_items_capacity(CACHED_EXPECTED).weight_capacity(bytes).build();
    let options = options.expect("invariant: the options are constant and valid");
    Cache::with_options(options, BySize, DefaultHashBuilder::default(), DefaultLifecycle::default())
}

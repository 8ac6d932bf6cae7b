//! The steps of a decision: take the lock, get the state, bring the tails up to date, decide, and append the records.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use futures_util::future::{join_all, select_ok, try_join_all};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, timeout};
use tracing::debug;
use ursula_common::Error;
use ursula_subscriptions::{Context, Event, Kind, SHORT_LIST_MAX, State, SubscriptionError, Tails, Transition};

use super::swap::{Race, Try};
use super::{ENTRY_BYTES, Known, Store, SubscriptionKey};
use crate::services::register::{compare_and_swap, unless_conflict};
use crate::services::subscriptions::RequestError;
use crate::services::subscriptions::lister::Lister;
use crate::services::subscriptions::locator::{Locator, PositionSearch};
use crate::services::subscriptions::tracker::Tracker;

/// How long a decision waits for the earlier ones of its subscription in this gateway.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after tidying has left as much to tidy.
const TIDYING_PAUSE: Duration = Duration::from_secs(1);
/// How long a reader of the log waits for a decision that may have written what it wants.
const DECISION_PATIENCE: Duration = Duration::from_millis(50);
/// How long streams that could be handed out wait for the searches of others.
const SEARCH_PATIENCE: Duration = Duration::from_millis(200);

/// What a decision needs besides the state.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Needs<'a> {
    Nothing,
    /// The tails of the linked streams.
    Tails,
    /// Also those of streams that are about to be linked.
    TailsWith(&'a [Arc<str>]),
    /// The tails, and the positions of the next so many streams with work. It does without some whose search is slow.
    Positions(usize),
    /// The tails, and as many positions as are searched at a time.
    AllPositions,
    /// What a wake needs. Cursors leave the state first, if there are many that it does not need. The caller vouches for the
    /// cached state, and for tails that were read after this [moment](Store::moment).
    Check(Instant),
}

/// The result of a decision. While it has tails, other decisions about the subscription wait.
pub(crate) struct Decided<T> {
    pub(crate) answer: T,
    pub(crate) known: Arc<Known>,
    guard: Option<Guard>,
}

impl<T> Decided<T> {
    /// The tails that the decision was made with, if it needed them.
    pub(crate) fn tails(&self) -> Option<&Tails> {
        self.guard.as_ref().map(|tracked| &tracked.tracker.tails)
    }
}

/// The tails of a subscription, and the newest state that they were used with.
pub(super) struct Tracked {
    tracker: Tracker,
    locator: Locator,
    known: Option<Arc<Known>>,
    tidy_after: Option<Instant>,
    /// The moment before the tails were read, while they fit that state.
    refreshed: Option<Instant>,
    pub(super) race: Race,
}

type Guard = OwnedMutexGuard<Tracked>;
pub(super) type Check<'a> = &'a (dyn Fn(&State) -> Result<(), SubscriptionError> + Sync);
type Decide<'a> = &'a mut (dyn FnMut(&mut Transition<'_>) + Send);

impl Tracked {
    /// Whether the tails have all that was acknowledged before a moment, and can be used with a state. So the decisions that
    /// wait together share one read.
    fn is_fresh(&self, since: Instant, known: &Known) -> bool {
        let fits = |last: &Arc<Known>| known.includes(last) && known.state.has_streams_of(&last.state);

        self.refreshed > Some(since) && self.known.as_ref().is_some_and(fits)
    }
}

impl Store {
    /// Decides with the current state, and again if another gateway was faster. `check` looks at the state before any
    /// stream is read.
    pub(crate) async fn decide<T: Send>(
        &self,
        key: &SubscriptionKey,
        needs: Needs<'_>,
        check: impl Fn(&State) -> Result<(), SubscriptionError> + Sync,
        decide: impl Fn(&mut Transition<'_>) -> Result<T, SubscriptionError> + Sync,
    ) -> Result<Decided<T>, RequestError> {
        let tries = AtomicU32::new(0);
        compare_and_swap(|| async {
            let mut answer = None;
            let mut decide = |transition: &mut Transition<'_>| answer = Some(decide(transition));
            let attempt = self.attempt(key, needs, &tries, &check, &mut decide);
            let committed = Box::pin(attempt).await?;
            let Some(((known, guard), answer)) = committed.zip(answer) else { return Ok(None) };
            Ok(Some(Decided { answer: answer?, known, guard }))
        })
        .await
    }

    /// A decision that cannot be refused.
    pub(crate) async fn update(
        &self,
        key: &SubscriptionKey,
        needs: Needs<'_>,
        update: impl Fn(&mut Transition<'_>) + Sync,
    ) -> Result<Decided<()>, RequestError> {
        let decide = |transition: &mut Transition<'_>| {
            update(transition);
            Ok(())
        };
        self.decide(key, needs, |_| Ok(()), decide).await
    }

    pub(super) async fn lock(&self, key: &SubscriptionKey) -> Result<Guard, Error> {
        timeout(LOCK_TIMEOUT, self.tracked(key).lock_owned()).await.map_err(|_| Error::Overloaded)
    }

    /// Waits a moment for the decisions that are under way.
    pub(super) async fn await_decision(&self, key: &SubscriptionKey) {
        drop(timeout(DECISION_PATIENCE, self.tracked(key).lock_owned()).await);
    }

    fn tracked(&self, key: &SubscriptionKey) -> Arc<Mutex<Tracked>> {
        let new = || Ok::<_, Infallible>((Arc::new(Mutex::new(self.untracked())), ENTRY_BYTES));
        let Ok((tracked, _)) = self.tails.get_or_insert_with(key, new);

        tracked
    }

    fn untracked(&self) -> Tracked {
        let tracker = Tracker::new(self.sizes());
        Tracked {
            tracker,
            locator: Locator::default(),
            known: None,
            tidy_after: None,
            refreshed: None,
            race: Race::default(),
        }
    }

    /// Returns the state after the decision; `None` if another gateway was faster.
    async fn attempt(
        &self,
        key: &SubscriptionKey,
        needs: Needs<'_>,
        tries: &AtomicU32,
        check: Check<'_>,
        decide: Decide<'_>,
    ) -> Result<Option<(Arc<Known>, Option<Guard>)>, RequestError> {
        let mut this = self.next_try(tries);

        // A refusal needs no lock, and a long read of the log must not have it.
        if self.cached(key).is_none_or(|known| check(&known.state).is_err()) {
            self.checked_state(key, Try { has_lost: true, ..this }, check).await?;
        }

        if let Needs::Nothing = needs {
            let known = self.attempt_without_tails(key, this, check, decide).await?;
            return Ok(known.map(|known| (known, None)));
        }

        let mut searched_for: Option<Arc<Known>> = None;
        loop {
            let (known, mut guard) = self.lock_and_refresh(key, needs, this, check).await?;
            let Some(known) = self.keep_up(key, needs, known, &mut guard).await? else { return Ok(None) };

            // A move of the low watermark outdates the searches, and a whole list would then lack their streams. This
            // ends, because the next move waits until those streams were handed out.
            let is_whole = matches!(needs, Needs::AllPositions);
            let is_usable = |earlier: &Arc<Known>| !is_whole || known.state.has_low_watermarks_of(&earlier.state);
            let has_waited = searched_for.as_ref().is_some_and(is_usable);
            if searched_for.is_some() && !has_waited {
                debug!(situation = "outdated_searches", "the low watermark has moved during the searches of a claim");
            }

            let searches = self.searches(key, needs, &known.state, &mut guard);
            let can_proceed = searches.is_empty() || known.state.has_located_work(&guard.tracker.tails, self.now());
            if searches.is_empty() || has_waited && can_proceed {
                let Some(known) = self.decide_under_lock(key, known, &mut guard, decide).await? else {
                    return Ok(None);
                };
                let is_valid = matches!(needs, Needs::Check(_)) || self.was_current(key, &known, this).await?;
                return Ok(is_valid.then_some((known, Some(guard))));
            }

            drop(guard);
            await_searches(searches, needs, can_proceed).await?;
            if searched_for.is_some() {
                // A search finds nothing in a stream that was deleted after the tails were read.
                this = Try { began: self.moment(), has_lost: true };
            }
            searched_for = Some(known);
        }
    }

    async fn attempt_without_tails(
        &self,
        key: &SubscriptionKey,
        this: Try,
        check: Check<'_>,
        decide: Decide<'_>,
    ) -> Result<Option<Arc<Known>>, RequestError> {
        // A renewal first avoids the queue, which waits for all groups. But it would never overtake a busy one.
        let mut guard =
            if this.has_lost { Some(self.lock(key).await?) } else { self.tracked(key).try_lock_owned().ok() };
        let known = match &mut guard {
            Some(guard) => self.state_under_lock(key, &mut guard.race, this, check).await?,
            None => self.checked_state(key, this, check).await?,
        };

        if guard.is_none() && known.log.ends_with_request() {
            return Ok(None);
        }

        let no_tails = Tails::new(self.sizes(), Arc::default());
        let (state, mut events) = self.transit(key, &known, &no_tails, decide);
        if let Some(guard) = &guard {
            guard.race.end_wait(&known, &mut events);
        }

        let committed = self.commit(key, known, state, &events).await;
        let committed = match &mut guard {
            Some(guard) => guard.race.note(committed)?,
            None => unless_conflict(committed)?,
        };
        drop(guard);

        let Some(known) = committed else { return Ok(None) };
        Ok(self.was_current(key, &known, this).await?.then_some(known))
    }

    /// The state for the next append of this gateway, once the race with other gateways is fair.
    pub(super) async fn state_under_lock(
        &self,
        key: &SubscriptionKey,
        race: &mut Race,
        this: Try,
        check: Check<'_>,
    ) -> Result<Arc<Known>, RequestError> {
        let this = if race.has_lost() { Try { began: self.moment(), has_lost: true } } else { this };
        let known = self.checked_state(key, this, check).await?;

        match self.give_or_ask_way(key, &known, race).await? {
            Some(later) => self.checked_state(key, later, check).await,
            None => Ok(known),
        }
    }

    /// A state that passes the check. Only a current one can refuse a request.
    async fn checked_state(
        &self,
        key: &SubscriptionKey,
        this: Try,
        check: Check<'_>,
    ) -> Result<Arc<Known>, RequestError> {
        let guess = self.guess(key, this).await?;
        if check(&guess.state).is_ok() {
            return Ok(guess);
        }

        let known = self.guess(key, Try { has_lost: true, ..this }).await?;
        check(&known.state)?;
        Ok(known)
    }

    /// Waits for the earlier decisions in this gateway, and brings the tails up to date.
    async fn lock_and_refresh(
        &self,
        key: &SubscriptionKey,
        needs: Needs<'_>,
        this: Try,
        check: Check<'_>,
    ) -> Result<(Arc<Known>, Guard), RequestError> {
        let mut guard = self.lock(key).await?;
        let Tracked { locator, tracker, .. } = &mut *guard;
        locator.collect(&mut tracker.tails);

        let (vouched, since) = match needs {
            Needs::Check(since) if !this.has_lost => (self.cached(key), since),
            _ => (None, this.began),
        };
        let mut known = match vouched.filter(|known| !guard.race.has_lost() && !known.log.ends_with_request()) {
            Some(known) => known,
            None => self.state_under_lock(key, &mut guard.race, this, check).await?,
        };

        // The tails must not meet a state that is older than the last one.
        if guard.known.as_ref().is_some_and(|last| !known.includes(last)) {
            known = self.checked_state(key, Try { began: self.moment(), has_lost: true }, check).await?;
        }
        if guard.known.as_ref().is_some_and(|last| !known.includes(last)) {
            *guard = self.untracked();
        }

        let more = if let Needs::TailsWith(more) = needs { more } else { &[] };
        let is_fresh = more.is_empty() && guard.is_fresh(since, &known);
        guard.known = Some(known.clone());

        if is_fresh {
            self.settle(key, &known.state, &mut guard).await?;
            return Ok((known, guard));
        }

        guard.refreshed = None;
        let began = self.moment();
        let linked = known.state.linked().with(more);
        let lister = Lister { cluster: &self.cluster, bucket: &key.bucket, state: &known.state, linked: &linked };

        guard.tracker.set_sizes(self.sizes());
        guard.tracker.refresh(&lister).await?;
        guard.refreshed = more.is_empty().then_some(began);

        self.weigh(key, &guard);
        Ok((known, guard))
    }

    /// Moves the low watermark while the decision could not find all work otherwise, or if a check finds it due.
    /// Returns the state after that; `None` if another gateway was faster.
    async fn keep_up(
        &self,
        key: &SubscriptionKey,
        needs: Needs<'_>,
        mut known: Arc<Known>,
        guard: &mut Guard,
    ) -> Result<Option<Arc<Known>>, RequestError> {
        if let Needs::TailsWith(_) = needs {
            return Ok(Some(known));
        }
        // Checks can lose every race against a gateway with busy workers. That one must tidy then.
        let is_responsible = matches!(needs, Needs::Check(_)) || guard.tracker.tails.is_overdue();
        let mut may_tidy = is_responsible && guard.tidy_after.is_none_or(|at| at <= Instant::now());
        loop {
            let before = known.at();
            let tails = &guard.tracker.tails;
            let after = if tails.is_overfull(&known.state) {
                self.decide_under_lock(key, known, guard, &mut |transition| transition.omit_idle()).await?
            } else if tails.must_advance() || may_tidy && tails.should_tidy() {
                may_tidy = false;
                self.tidy(key, known, guard).await?
            } else {
                return Ok(Some(known));
            };
            let Some(after) = after else { return Ok(None) };
            known = after;
            self.settle(key, &known.state, guard).await?;
            self.weigh(key, guard);
            guard.tidy_after = guard.tracker.tails.should_tidy().then(|| Instant::now() + TIDYING_PAUSE);
            if known.at() == before && !guard.tracker.tails.is_overfull(&known.state) {
                return Ok(Some(known));
            }
        }
    }

    /// Looks for soft-deleted streams before and after a refresh, so that no deletion or undelete in between hides a
    /// stream.
    async fn tidy(
        &self,
        key: &SubscriptionKey,
        known: Arc<Known>,
        guard: &mut Guard,
    ) -> Result<Option<Arc<Known>>, RequestError> {
        let linked = known.state.linked();
        let lister = Lister { cluster: &self.cluster, bucket: &key.bucket, state: &known.state, linked: &linked };
        let looked_up = guard.tracker.tails.begin_soft_deleted(&known.state, self.now());
        lister.find_soft_deleted(&mut guard.tracker.tails, &looked_up).await?;
        lister.advance_time().await?;
        // That took long, so on a busy subscription other gateways have appended. The state is read again.
        guard.refreshed = None;
        let Some(current) = self.load(key).await?.filter(|current| current.state.has_low_watermarks_of(&known.state))
        else {
            return Ok(None);
        };
        guard.known = Some(current.clone());
        let lister = Lister { state: &current.state, ..lister };
        guard.tracker.refresh(&lister).await?;
        lister.find_soft_deleted(&mut guard.tracker.tails, &[]).await?;
        Ok(self.decide_under_lock(key, current, guard, &mut |transition| transition.tidy(&looked_up)).await?)
    }

    /// Starts the searches for positions. Returns those that the decision should wait for.
    fn searches(
        &self,
        key: &SubscriptionKey,
        needs: Needs<'_>,
        state: &State,
        tracked: &mut Tracked,
    ) -> Vec<PositionSearch> {
        let count = match needs {
            Needs::Positions(count) if state.has_stream_leases() => count,
            Needs::Positions(_) => SHORT_LIST_MAX,
            Needs::AllPositions => usize::MAX,
            Needs::Check(_) if matches!(state.config.kind, Kind::Webhook(_)) && state.has_room() => SHORT_LIST_MAX,
            // Workers would be woken again and again for a stream in which their gateway has found nothing.
            Needs::Check(_) => 0,
            Needs::Nothing | Needs::Tails | Needs::TailsWith(_) => return Vec::new(),
        };
        let tails = &tracked.tracker.tails;
        let searches = tracked.locator.start(&self.cluster, &self.metrics, &key.bucket, state, tails);
        if searches.is_empty() || state.awaits_search(tails, count) { searches } else { Vec::new() }
    }

    async fn settle(&self, key: &SubscriptionKey, state: &State, guard: &mut Guard) -> Result<(), Error> {
        let linked = state.linked();
        guard.tracker.settle(&Lister { cluster: &self.cluster, bucket: &key.bucket, state, linked: &linked }).await
    }

    async fn decide_under_lock(
        &self,
        key: &SubscriptionKey,
        known: Arc<Known>,
        guard: &mut Guard,
        decide: Decide<'_>,
    ) -> Result<Option<Arc<Known>>, Error> {
        let (state, mut events) = self.transit(key, &known, &guard.tracker.tails, decide);
        guard.race.end_wait(&known, &mut events);

        let has_same_links = events.is_empty() || state.linked() == known.state.linked();
        let refreshed = guard.refreshed.take();
        let Some(known) = guard.race.note(self.commit(key, known, state, &events).await)? else { return Ok(None) };
        guard.known = Some(known.clone());
        if has_same_links {
            guard.refreshed = refreshed;
        }
        Ok(Some(known))
    }

    fn transit(&self, key: &SubscriptionKey, known: &Known, tails: &Tails, decide: Decide<'_>) -> (State, Vec<Event>) {
        let ages = self.lease_ages(key, &known.state);
        let context = Context { now: self.now(), random: rand::random() };
        let mut transition = Transition::new(known.state.clone(), tails, &ages, context);
        decide(&mut transition);
        transition.finish()
    }

    fn weigh(&self, key: &SubscriptionKey, guard: &Guard) {
        let bytes = ENTRY_BYTES + guard.tracker.tails.memory_bytes() as u64;
        self.tails.insert(key.clone(), (OwnedMutexGuard::mutex(guard).clone(), bytes));
    }
}

/// Fails only if the decision cannot do without the searches that failed.
async fn await_searches(searches: Vec<PositionSearch>, needs: Needs<'_>, can_proceed: bool) -> Result<(), Error> {
    if let Needs::AllPositions = needs {
        return try_join_all(searches).await.map(drop);
    }
    let _ = timeout(SEARCH_PATIENCE, join_all(searches.clone())).await;
    if !can_proceed {
        select_ok(searches).await.map(drop)?;
    }
    Ok(())
}

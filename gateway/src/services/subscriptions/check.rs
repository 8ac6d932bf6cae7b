//! The check of one subscription: ends a lease that was not renewed, begins a wake, and tidies up. A review
//! looks for missed work.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tracing::debug;
use ursula_common::{Error, Millis, Offset};
use ursula_subscriptions::{Delivery, Linked, State, StreamLeases, SubscriptionError, Tails};

use super::RequestError;
use super::backlog::{Backlogs, Measured};
use super::store::{Needs, Store, SubscriptionKey};

/// A subscription whose log is lost is checked again after this time, because an operator may bring the object back.
const LOST_INTERVAL: Duration = Duration::from_secs(60);

/// A check reads again what is older than this, although no feed has reported a change. Feeds can lag.
const TRUST_TIME: Duration = Duration::from_secs(1);

/// What a check found.
#[derive(Debug, Clone)]
pub(super) struct Checked {
    pub(super) linked: Linked,
    /// Whether a new message can begin a wake.
    pub(super) is_idle: bool,
    /// The streams with a wake of their own, whose new messages cannot.
    pub(super) leases: StreamLeases,
    /// Why the status is `failed`.
    pub(super) failure: Option<String>,
    pub(super) is_stuck: bool,
    pub(super) has_missed_work: bool,
    /// When the oldest wake began that waits for a worker.
    pub(super) waiting_since: Option<Millis>,
    /// The time until the next check, if nothing happens before.
    pub(super) due_in: Option<Duration>,
    /// The deliveries that are due now.
    pub(super) deliveries: Vec<DueDelivery>,
}

/// The delivery of a wake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DueDelivery {
    pub(super) wake_id: String,
    pub(super) delivery: Delivery,
}

/// What the feeds say about a subscription. Times are [moments](Store::moment).
#[derive(Debug, Clone, Copy)]
pub(super) struct News {
    /// The log has changed since this time only by appends, which end at `log_end`.
    pub(super) log_since: Instant,
    pub(super) log_end: Option<Offset>,
    /// No linked stream has got a message since this time.
    pub(super) streams_since: Instant,
}

impl News {
    pub(super) fn unknown(now: Instant) -> News {
        News { log_since: now, log_end: None, streams_since: now }
    }
}

/// Returns the state after the check, and what the scheduler needs of it; `None` if the subscription does not exist.
pub(super) async fn check(
    store: &Arc<Store>,
    key: &SubscriptionKey,
    news: News,
) -> Result<Option<(State, Checked)>, RequestError> {
    let oldest = Instant::now().checked_sub(TRUST_TIME).unwrap_or_else(Instant::now);
    let cached = store.cached(key).filter(|known| known.is_confirmed_after(news.log_since.max(oldest)));
    let known = match (cached, news.log_end) {
        (Some(known), None) => Some(known),
        (Some(_), Some(end)) => store.load_up_to(key, end).await?,
        (None, _) => store.load(key).await?,
    };
    let Some(known) = known else { return Ok(None) };

    if let Err(error) = store.compact(key, &known).await {
        debug!(bucket = %key.bucket, subscription = %key.id, %error, "the log of a subscription stays long");
    }

    let (state, now) = (&known.state, store.now());
    let has_expired_lease = || store.lease_ages(key, state).shortest_left() == Some(Duration::ZERO);
    let is_due = state.has_room() || has_expired_lease() || state.undelivered().any(|(_, due)| due <= now);
    let has_dead_letter = state.dead_letters(now).next().is_some();
    let may_tidy = state.cursor_count() >= store.sizes().batch || has_dead_letter || state.has_foreign_pause(now);
    if !is_due && !may_tidy {
        return Ok(Some((state.clone(), Checked::new(store, key, state, None))));
    }

    // A webhook or a dead letter must not be of a stream that was deleted or trimmed, and feeds can lag.
    let sends_streams = has_dead_letter || state.config.wake_stream_name().is_none();
    let since = if sends_streams { store.moment() } else { news.streams_since.max(oldest) };

    match store.update(key, Needs::Check(since), |transition| transition.check()).await {
        Ok(decided) => {
            let state = &decided.known.state;
            Ok(Some((state.clone(), Checked::new(store, key, state, decided.tails()))))
        }
        Err(RequestError::Refused(SubscriptionError::NotFound)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Counts missed work, and marks the work that could be missed. Returns the state after that, if there is one.
pub(super) async fn review(store: &Store, key: &SubscriptionKey, news: News) -> Result<Option<State>, RequestError> {
    if !store.sizes().counts_missed {
        return Ok(None);
    }

    // A change that a feed has not reported yet causes another review.
    match store.update(key, Needs::Check(news.streams_since), |transition| transition.review()).await {
        Ok(decided) => Ok(Some(decided.known.state.clone())),
        Err(RequestError::Refused(SubscriptionError::NotFound | SubscriptionError::Lost(_))) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The backlog; `None` if the subscription does not exist or is lost.
pub(super) async fn measure(
    store: &Store,
    backlogs: &Backlogs,
    key: &SubscriptionKey,
) -> Result<Option<Measured>, RequestError> {
    let decided = match store.update(key, Needs::Tails, |_| {}).await {
        Ok(decided) => decided,
        Err(RequestError::Refused(SubscriptionError::NotFound | SubscriptionError::Lost(_))) => return Ok(None),
        Err(error) => return Err(error),
    };

    let known = decided.known.clone();
    let Some(backlog) = decided.tails().map(|tails| known.state.known_backlog(tails)) else { return Ok(None) };
    drop(decided);

    // A search that takes long is like a failure: the task is repeated.
    Ok(Some(backlogs.measure(key, &known.state, backlog).await?.ok_or(Error::Overloaded)?))
}

impl Checked {
    /// A subscription whose log is lost: it has failed, and wakes no worker.
    pub(super) fn lost(reason: &SubscriptionError) -> Checked {
        Checked {
            linked: Linked::of_names(&[]),
            is_idle: false,
            leases: StreamLeases::default(),
            failure: Some(reason.to_string()),
            is_stuck: true,
            has_missed_work: false,
            waiting_since: None,
            due_in: Some(LOST_INTERVAL),
            deliveries: Vec::new(),
        }
    }

    fn new(store: &Store, key: &SubscriptionKey, state: &State, tails: Option<&Tails>) -> Checked {
        let (now, mut deliveries) = (store.now(), Vec::new());
        let mut times = Vec::from_iter(state.next_check(tails.unwrap_or(&Tails::default())).map(|at| at.since(now)));
        times.extend(store.lease_ages(key, state).shortest_left());
        for (generation, due) in state.undelivered() {
            let time = due.since(now);
            let delivery =
                tails.filter(|_| time.is_zero()).and_then(|tails| state.delivery(generation, key.id.as_str(), tails));
            match delivery.zip(state.wake_of(generation)) {
                // While a delivery is under way, its end is what comes next.
                Some((delivery, wake)) => deliveries.push(DueDelivery { wake_id: wake.id.clone(), delivery }),
                None => times.push(time),
            }
        }
        let overflow = state.overflow(store.sizes());
        let is_full = overflow.is_some();
        let failure = overflow.or_else(|| state.failure_reason());
        Checked {
            linked: state.linked(),
            is_idle: state.has_room(),
            leases: state.leases.clone(),
            is_stuck: is_full || failure.is_some() && state.is_stuck(),
            has_missed_work: state.has_missed_work(),
            failure,
            waiting_since: state.waiting_wakes().map(|(_, wake)| Millis(wake.since)).min(),
            due_in: times.into_iter().min(),
            deliveries,
        }
    }
}

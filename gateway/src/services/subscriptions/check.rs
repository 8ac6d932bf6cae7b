//! The check of one subscription: ends a lease that was not renewed, begins a wake, and tidies up. It reads everything that it needs.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tracing::debug;
use ursula_common::Millis;
use ursula_subscriptions::{Delivery, Due, Linked, State, SubscriptionError, Tails};

use super::RequestError;
use super::store::{Needs, Store, SubscriptionKey};

/// What a check found.
#[derive(Debug, Clone)]
pub(super) struct Checked {
    pub(super) linked: Linked,
    /// Whether a new message can begin a wake.
    pub(super) is_idle: bool,
    /// The streams with a wake of their own, whose new messages cannot.
    pub(super) leased: BTreeSet<Arc<str>>,
    /// Why the status is `failed`.
    pub(super) failure: Option<String>,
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

/// Returns the state after the check, and what the scheduler needs of it; `None` if the subscription does not exist.
pub(super) async fn check(store: &Store, key: &SubscriptionKey) -> Result<Option<(State, Checked)>, RequestError> {
    let Some(known) = store.load(key).await? else { return Ok(None) };
    if let Err(error) = store.compact(key, &known).await {
        debug!(bucket = %key.bucket, subscription = %key.id, %error, "the log of a subscription stays long");
    }
    let (state, now) = (&known.state, store.now());
    let is_due = state.has_room() || due_in(store, key, state, now).any(|(_, time)| time.is_zero());
    let may_tidy =
        state.cursor_count() >= store.sizes.batch || state.dead_letter(now).is_some() || state.has_foreign_pause(now);
    if !is_due && !may_tidy {
        return Ok(Some((state.clone(), Checked::new(store, key, state, None))));
    }
    match store.update(key, Needs::Check, |transition| transition.check()).await {
        Ok(decided) => {
            let state = &decided.known.state;
            Ok(Some((state.clone(), Checked::new(store, key, state, decided.tails()))))
        }
        Err(RequestError::Refused(SubscriptionError::NotFound)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// For the generation of each wake, the time until its delivery or the end of its lease.
fn due_in(store: &Store, key: &SubscriptionKey, state: &State, now: Millis) -> impl Iterator<Item = (u64, Duration)> {
    let ages = store.lease_ages(key, state);
    state.dues().filter_map(move |(generation, due)| match due {
        Due::Delivery(at) => Some((generation, at.since(now))),
        Due::Expiry => Some((generation, state.lease_left(generation, &ages)?)),
    })
}

impl Checked {
    fn new(store: &Store, key: &SubscriptionKey, state: &State, tails: Option<&Tails>) -> Checked {
        let (now, mut deliveries) = (store.now(), Vec::new());
        let mut times = Vec::from_iter(state.next_check(tails.unwrap_or(&Tails::default())).map(|at| at.since(now)));
        for (generation, time) in due_in(store, key, state, now) {
            let delivery =
                tails.filter(|_| time.is_zero()).and_then(|tails| state.delivery(generation, key.id.as_str(), tails));
            match delivery.zip(state.wake_of(generation)) {
                // While a delivery is under way, its end is what comes next.
                Some((delivery, wake)) => deliveries.push(DueDelivery { wake_id: wake.id.clone(), delivery }),
                None => times.push(time),
            }
        }
        let waiting = state.wakes().filter(|(_, wake)| wake.until.is_none());
        Checked {
            linked: state.linked(),
            is_idle: state.has_room(),
            leased: state.leased_streams().into_keys().cloned().collect(),
            failure: state.failure_reason(),
            waiting_since: waiting.map(|(_, wake)| Millis(wake.since)).min(),
            due_in: times.into_iter().min(),
            deliveries,
        }
    }
}

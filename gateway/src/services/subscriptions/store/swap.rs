//! Appends to the log of a subscription by compare-and-swap. A gateway that is alone saves the read before that.
//!
//! A gateway that loses a race must first catch up, and could so lose every race. After repeated losses it appends an empty
//! record, and the others wait for its next one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::time::{Instant, timeout};
use ursula_common::{Error, Offset};
use ursula_subscriptions::{Event, State, SubscriptionError, encode};

use super::{Known, Store, SubscriptionKey};
use crate::services::register::{compare_and_swap, unless_conflict};
use crate::services::subscriptions::RequestError;

/// A gateway that has lost so many races in a row asks the others to wait.
const LOSSES_BEFORE_REQUEST: u32 = 2;
/// How long they wait for its record. It may have crashed.
const REQUEST_PATIENCE: Duration = Duration::from_millis(500);

/// The stored records for a state; `None` if there is nothing to append any more.
type Records<'a> = &'a (dyn Fn(&Known) -> Option<Vec<u8>> + Sync);

/// One try of a compare-and-swap.
#[derive(Debug, Clone, Copy)]
pub(super) struct Try {
    /// Its result must take into account what was acknowledged before this [moment](Store::moment).
    pub(super) began: Instant,
    /// Whether an earlier try has lost against another append.
    pub(super) has_lost: bool,
}

/// How the appends of this gateway to one log have fared against those of other gateways.
#[derive(Debug, Default)]
pub(super) struct Race {
    /// The races that it has lost in a row.
    losses: u32,
    /// The end of the last request that it has made, or waited for.
    last_request: Option<Offset>,
    /// Whether it has made that request.
    is_own_request: bool,
}

impl Race {
    /// Whether the cached state is outdated.
    pub(super) fn has_lost(&self) -> bool {
        self.losses > 0
    }

    /// Gives a decision without records an empty one, if other gateways wait for it.
    pub(super) fn end_wait(&self, known: &Known, events: &mut Vec<Event>) {
        if events.is_empty() && self.is_own_request && self.last_request == Some(known.at()) {
            events.push(Event::nothing());
        }
    }

    /// Notes the result of a conditional append, which is `None` after a conflict.
    pub(super) fn note<T>(&mut self, appended: Result<T, Error>) -> Result<Option<T>, Error> {
        let appended = unless_conflict(appended)?;
        self.losses = if appended.is_some() { 0 } else { self.losses.saturating_add(1) };

        Ok(appended)
    }
}

impl Store {
    /// Begins the next try. `tries` counts them.
    pub(super) fn next_try(&self, tries: &AtomicU32) -> Try {
        Try { began: self.moment(), has_lost: tries.fetch_add(1, Ordering::Relaxed) > 0 }
    }

    /// Lets gateways take turns. A busy one would otherwise win every race, because the others must first catch up with its
    /// records. So a loser asks it to wait. If either has happened, returns a try that reads the log again.
    pub(super) async fn give_or_ask_way(
        &self,
        key: &SubscriptionKey,
        known: &Known,
        race: &mut Race,
    ) -> Result<Option<Try>, Error> {
        if known.log.ends_with_request() {
            if race.last_request.replace(known.at()) == Some(known.at()) {
                return Ok(None);
            }

            race.is_own_request = false;
            drop(timeout(REQUEST_PATIENCE, self.await_change(key, known)).await);
        } else if race.losses >= LOSSES_BEFORE_REQUEST {
            let request = encode(&[Event::request_to_wait()]);
            race.last_request = unless_conflict(self.log(key)?.append_at_end(request).await)?;
            race.is_own_request = true;
        } else {
            return Ok(None);
        }

        Ok(Some(Try { began: self.moment(), has_lost: true }))
    }

    /// The state to begin with. It may be outdated, unless it is confirmed after the try began.
    pub(super) async fn guess(&self, key: &SubscriptionKey, this: Try) -> Result<Arc<Known>, RequestError> {
        let is_usable =
            |known: &Arc<Known>| known.is_confirmed_after(this.began) || !this.has_lost && known.is_probably_current();

        match self.cached(key).filter(is_usable) {
            Some(known) => Ok(known),
            None => Ok(self.load(key).await?.ok_or(SubscriptionError::NotFound)?),
        }
    }

    /// Whether a state was current during a try. A decision that appends nothing has no swap that would tell.
    pub(super) async fn was_current(
        &self,
        key: &SubscriptionKey,
        known: &Known,
        this: Try,
    ) -> Result<bool, RequestError> {
        if known.is_confirmed_after(this.began) {
            return Ok(true);
        }

        let current = self.load(key).await?.ok_or(SubscriptionError::NotFound)?;
        Ok(known.includes(&current))
    }

    /// Adds the records of a decision to the log.
    pub(super) async fn commit(
        &self,
        key: &SubscriptionKey,
        before: Arc<Known>,
        state: State,
        events: &[Event],
    ) -> Result<Arc<Known>, Error> {
        if events.is_empty() {
            return Ok(before);
        }

        let began = self.moment();
        let end = self.log(key)?.append(encode(events), before.at()).await?;
        self.metrics.subscriptions.count(events);

        let log = before.log.after_decision(state, events, end);
        Ok(self.remember(key, before.after_append(log, began)))
    }

    /// Appends records that are no decision. Returns the state after them.
    pub(super) async fn append_records(
        &self,
        key: &SubscriptionKey,
        records: Records<'_>,
    ) -> Result<Option<Arc<Known>>, RequestError> {
        let tries = AtomicU32::new(0);

        compare_and_swap(|| async {
            let mut guard = self.lock(key).await?;
            let this = self.next_try(&tries);
            let before = self.state_under_lock(key, &mut guard.race, this, &|_| Ok(())).await?;
            let Some(stored) = records(&before) else { return Ok(Some(None)) };

            let mut log = before.log.clone();
            log.read(before.at(), &stored).map_err(|_| Error::Malformed)?;

            let appended = guard.race.note(self.log(key)?.append(stored, before.at()).await)?;
            Ok(appended.map(|_| Some(self.remember(key, before.after_append(log, this.began)))))
        })
        .await
    }
}

//! Appends to the log of a subscription by compare-and-swap. A gateway that is alone saves the read before that.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::time::Instant;
use ursula_common::Error;
use ursula_subscriptions::{CursorMap, Event, State, SubscriptionError, encode};

use super::{Known, Store, SubscriptionKey};
use crate::services::register::{compare_and_swap, unless_conflict};
use crate::services::subscriptions::RequestError;

/// A gateway that has lost so many races in a row interrupts the winner.
const LOSSES_BEFORE_INTERRUPT: u32 = 4;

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

impl Store {
    /// Begins the next try. `tries` counts them.
    pub(super) async fn next_try(&self, key: &SubscriptionKey, tries: &AtomicU32) -> Result<Try, Error> {
        let losses = tries.fetch_add(1, Ordering::Relaxed);

        // A busy gateway that reads nothing would win every race. After a record of another gateway it reads, too.
        if losses > 0 && losses.is_multiple_of(LOSSES_BEFORE_INTERRUPT) {
            let nothing = encode(&[Event::Acked { cursors: CursorMap::new(), until: None, note: None }]);
            unless_conflict(self.log(key)?.append_at_end(nothing).await)?;
        }

        Ok(Try { began: self.moment(), has_lost: losses > 0 })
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
            let _turn = self.lock(key).await?;
            let this = self.next_try(key, &tries).await?;
            let before = self.guess(key, this).await?;
            let Some(stored) = records(&before) else { return Ok(Some(None)) };

            let mut log = before.log.clone();
            log.read(before.at(), &stored).map_err(|_| Error::Malformed)?;

            let appended = unless_conflict(self.log(key)?.append(stored, before.at()).await)?;
            Ok(appended.map(|_| Some(self.remember(key, before.after_append(log, this.began)))))
        })
        .await
    }
}

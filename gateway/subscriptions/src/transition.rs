//! Decisions about a subscription. The rules are those of the protocol; the table in `docs/reference/subscriptions.md` lists them.

mod attempts;
mod claims;
mod cleanup;
mod deliveries;
mod missed;
mod replays;
mod reports;
mod settings;

use std::sync::Arc;

use ursula_common::Millis;

use crate::config::Kind;
use crate::cursors::CursorMap;
use crate::error::{SubscriptionError, invalid};
use crate::event::{Event, Note};
use crate::leases::LeaseAges;
use crate::limits::REVIEWED_MAX;
use crate::snapshot::Erased;
use crate::state::State;
use crate::tails::Tails;

/// What a decision needs from outside.
#[derive(Debug, Clone, Copy)]
pub struct Context {
    /// The time.
    pub now: Millis,
    /// Drawn for each decision.
    pub random: u128,
}

/// A decision in the making: a copy of the state, and the records that lead to it.
#[derive(Debug)]
pub struct Transition<'a> {
    state: State,
    events: Vec<Event>,
    tails: &'a Tails,
    ages: &'a LeaseAges,
    context: Context,
}

/// How a lease ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// Its holder says that it is done, perhaps with a part of the work.
    Done,
    /// It is released, or expires.
    Abandoned,
    /// Its holder was stopped, or has named the messages that failed. No other message is blamed.
    Blameless,
}

impl State {
    /// Checks that a report of a receiver, or of a worker, fits the type of the subscription.
    ///
    /// # Errors
    /// [`SubscriptionError::Invalid`].
    pub fn check_kind(&self, is_callback: bool) -> Result<(), SubscriptionError> {
        match (&self.config.kind, is_callback) {
            (Kind::Webhook(_), true) | (Kind::PullWake(_), false) => Ok(()),
            (Kind::Webhook(_), false) => Err(invalid("receivers of webhooks report to the callback_url")),
            (Kind::PullWake(_), true) => Err(invalid("workers of a pull-wake subscription send ack or release")),
        }
    }
}

impl<'a> Transition<'a> {
    /// Begins a decision. `tails` were read after the state.
    pub fn new(state: State, tails: &'a Tails, ages: &'a LeaseAges, context: Context) -> Transition<'a> {
        let mut transition = Transition { state, events: Vec::new(), tails, ages, context };
        transition.rewind();
        transition
    }

    /// The new state, and the records that lead to it. Nothing was decided if there are none.
    pub fn finish(self) -> (State, Vec<Event>) {
        (self.state, self.events)
    }

    /// Ends a lease that was not renewed, and begins a wake if there is work and none is under way.
    pub fn check(&mut self) {
        self.expire();
        if self.state.has_foreign_pause(self.context.now) {
            self.emit(Event::Retried);
        }
        if self.state.wake.is_none() {
            self.wake();
        } else {
            self.catch_up();
        }

        // Marks alone are not worth an append for each check.
        if !self.events.is_empty() {
            self.mark_waiting(REVIEWED_MAX);
        }
    }

    fn note(&mut self, note: Note) {
        self.emit(Event::Acked { cursors: CursorMap::new(), until: None, note: Some(note) });
    }

    fn emit(&mut self, event: Event) {
        self.state.apply(event.clone());
        self.events.push(event);
    }

    /// Adds the record for a change that was made in the state itself. It has the whole state, if that fits. Of the cursors
    /// and the stalled streams, only the erased ones may have changed.
    fn emit_state(&mut self, erased: Erased) {
        let event = if self.state.stored_bytes() <= self.tails.sizes().record_bytes {
            Event::whole(&self.state)
        } else {
            Event::Head { state: Box::new(self.state.head()), erased }
        };

        self.events.push(event);
    }

    /// Adds a record about the wake of a generation.
    fn emit_for(&mut self, generation: u64, event: Event) {
        let is_of_stream = self.state.leases.has_generation(generation);
        self.emit(if is_of_stream { Event::Lease { generation, event: Box::new(event) } } else { event });
    }

    /// Later than the stored end, so that each gateway notices the renewal.
    fn lease_end(&self, generation: u64) -> u64 {
        let end = self.context.now.after(self.state.lease_length(generation)).0;
        let before = self.state.wake_of(generation).and_then(|wake| wake.until);
        before.map_or(end, |before| end.max(before.saturating_add(1)))
    }

    fn is_expired(&self, generation: u64) -> bool {
        self.state.lease_left(generation, self.ages).is_some_and(|left| left.is_zero())
    }

    fn expire(&mut self) {
        for generation in self.ages.ended() {
            if self.is_expired(generation) {
                self.end(generation, Ending::Abandoned);
            }
        }
    }

    fn end(&mut self, generation: u64, ending: Ending) {
        if ending != Ending::Blameless {
            self.count_stall(generation, ending);
        }
        self.emit_for(generation, Event::Ended);
    }

    /// Begins a wake if there is work, and neither a pause nor a lease is in the way. Returns whether there is such a wake.
    fn wake(&mut self) -> bool {
        self.catch_up();
        let now = self.context.now;
        let is_webhook = matches!(self.state.config.kind, Kind::Webhook(_));
        if !self.state.has_room() || self.state.stalls.retry_at > now.0 {
            return !is_webhook && self.state.unclaimed_wake().is_some();
        }
        let Some(free) = self.state.first_free(self.tails, now) else { return false };
        if !is_webhook {
            // The list of a worker is made when it claims.
            self.begin(free, CursorMap::new());
            return true;
        }
        if self.state.has_stream_leases() {
            let streams = self.take_free(self.state.room());
            for (stream, end) in &streams {
                self.begin_lease(stream.clone(), CursorMap::from([(stream.clone(), *end)]));
            }
            return !streams.is_empty();
        }
        let snapshot = self.hand_out(self.state.short_list);
        let Some(first) = self.state.first_of(&snapshot).cloned() else { return false };
        self.begin(first, snapshot);
        true
    }

    fn begin(&mut self, stream: Arc<str>, snapshot: CursorMap) {
        let id = format!("wake_{:032x}", self.context.random);
        self.emit(Event::Woken { id, at: self.context.now.0, stream, snapshot });
    }

    /// Returns the generation.
    fn begin_lease(&mut self, stream: Arc<str>, snapshot: CursorMap) -> u64 {
        let generation = self.state.generation + 1;
        let id = format!("wake_{:032x}", self.random_for(generation));
        let event = Box::new(Event::Woken { id, at: self.context.now.0, stream, snapshot });
        self.emit(Event::Lease { generation, event });
        generation
    }

    /// The random number of the decision, and another one for each stream, so that their ids and pauses differ.
    fn random_for(&self, generation: u64) -> u128 {
        let salt = if self.state.has_stream_leases() { generation.wrapping_mul(0x9e37_79b9_7f4a_7c15) } else { 0 };
        self.context.random ^ u128::from(salt)
    }

    /// Brings missed work, attempts and replays up to date with the streams. This comes before anything is handed out.
    fn catch_up(&mut self) {
        self.count_missed();
        self.forget_stalls();
        self.advance_replays();
    }

    /// Moves cursors, which is no progress of a lease.
    fn set_cursors(&mut self, cursors: CursorMap) {
        if !cursors.is_empty() {
            self.emit(Event::Acked { cursors, until: None, note: None });
        }
    }
}

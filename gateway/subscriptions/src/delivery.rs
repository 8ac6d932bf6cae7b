//! What a gateway sends for a subscription, when, and how it went.

use std::sync::Arc;
use std::time::Duration;

use ursula_common::Millis;

use crate::authorization::Authorization;
use crate::body::{Link, WakeEvent};
use crate::config::Kind;
use crate::cursors::Cursor;
use crate::missed::MissedWork;
use crate::replay::Replay;
use crate::retry_order::Lane;
use crate::stalls::Stalled;
use crate::state::State;
use crate::tails::Tails;

/// The longest time that a receiver can ask for.
pub(crate) const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
/// More than any other pause, and than the usual difference between the clocks of gateways.
const PAUSE_MAX: Duration = Duration::from_secs(180);

/// New dead letters wait while an erasure copies the earlier ones, to stay behind them. But that erasure may have crashed.
const COPYING_PATIENCE_MS: u64 = 30_000;

/// What wakes a worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Delivery {
    /// A request to a receiver.
    Webhook {
        /// Its URL. It must be checked again before each request.
        url: String,
        /// The secret that the receiver wants.
        authorization: Option<Authorization>,
        /// The wake.
        wake_id: String,
        /// Its generation.
        generation: u64,
        /// All linked streams, or the short list.
        streams: Vec<Link>,
        /// For callbacks.
        callback_token: String,
    },
    /// An event for a stream.
    Event {
        /// The stream.
        stream: Arc<str>,
        /// The event.
        event: WakeEvent,
        /// Identifies the subscription as a producer, whose epoch is the generation.
        producer: String,
    },
}

/// How a delivery went.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Report {
    /// It arrived. For a webhook: status 2xx; the receiver will call back.
    Accepted,
    /// The receiver answered with `done: true`: it has processed everything that the request reported.
    Done,
    /// The receiver refused the request because of its size, with this reason.
    TooLarge(String),
    /// It did not arrive, or the receiver did not answer with 2xx.
    Failed {
        /// Why, for people.
        reason: String,
        /// The `Retry-After` of the receiver.
        retry_after: Option<Duration>,
    },
}

/// A message that should be moved to the dead-letter stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetter {
    /// The dead-letter stream.
    pub target: Arc<str>,
    /// The stream of the message.
    pub stream: Arc<str>,
    /// The position before the message.
    pub cursor: Cursor,
    /// How often it was handed out.
    pub attempts: u32,
    /// Why its last attempt has failed.
    pub reason: Option<Arc<str>>,
    /// Whether the run of its stream may be marked as failed.
    pub ends_run: bool,
    /// A producer for this message alone, so that a repeated move stores it once.
    pub producer: String,
}

impl State {
    /// The generations of the wakes that are not delivered yet, and when each delivery is due.
    pub fn undelivered(&self) -> impl Iterator<Item = (u64, Millis)> {
        self.waiting_wakes().filter(|(_, wake)| !wake.is_delivered).map(|(generation, _)| {
            let retry_at = self.failure_of(generation).map_or(0, |failure| failure.retry_at);
            (generation, Millis(retry_at))
        })
    }

    /// Whether a report on the delivery of a wake could still change anything.
    pub fn awaits_delivery(&self, generation: u64) -> bool {
        generation > self.generation || self.wake_of(generation).is_some_and(|wake| !wake.is_delivered)
    }

    /// Whether a pause would last longer than any pause does: a gateway with another time has stored it.
    pub fn has_foreign_pause(&self, now: Millis) -> bool {
        let is_foreign = |at: u64, asked: Duration| at > now.after(asked + PAUSE_MAX).0;
        let asked = |is_asked| if is_asked { RETRY_AFTER_MAX } else { Duration::ZERO };
        is_foreign(self.stalls.retry_at, Duration::ZERO)
            || is_foreign(self.stalls.latest_pause_began(), Duration::ZERO)
            || self.failures().any(|failure| is_foreign(failure.retry_at, asked(failure.is_asked)))
    }

    /// When to check again for other reasons than the wakes that are under way: a pause ends, or a message is given up.
    pub fn next_check(&self, tails: &Tails) -> Option<Millis> {
        let next_wake = if self.has_room() { self.next_wake_at(tails) } else { None };
        let held_until = self.copying_letters_since.map_or(0, |since| since.saturating_add(COPYING_PATIENCE_MS));
        let next_letter = self.given_up().next().map(|(_, stalled)| Millis(stalled.retry_at.max(held_until)));

        next_letter.into_iter().chain(next_wake).min()
    }

    /// The streams whose next messages have had all attempts. A lower limit does not take one away from its holder.
    fn given_up(&self) -> impl Iterator<Item = (&Arc<str>, &Stalled)> {
        let free = self.stalls.lane(Lane::GivenUp).filter(|(name, _)| !self.is_handed_out(name));
        free.filter_map(|(name, _)| Some((name, self.stalls.streams.get(name)?)))
    }

    /// The delivery of a wake that is under way. `id` is that of the subscription.
    pub fn delivery(&self, generation: u64, id: &str, tails: &Tails) -> Option<Delivery> {
        let wake = self.wake_of(generation).filter(|wake| !wake.is_delivered)?;
        let pending_only = self.short_list.is_some() || self.leases.has_generation(generation);
        Some(match &self.config.kind {
            Kind::Webhook(url) => Delivery::Webhook {
                url: url.clone(),
                authorization: self.config.authorization.clone(),
                wake_id: wake.id.clone(),
                generation,
                streams: self.links_of_wake(wake, tails, pending_only),
                callback_token: self.secret.sign(generation, None),
            },
            Kind::PullWake(stream) => Delivery::Event {
                stream: stream.clone(),
                producer: self.secret.name(),
                event: WakeEvent {
                    kind: "wake",
                    subscription_id: id.into(),
                    stream: wake.stream.clone(),
                    generation,
                    ts: wake.since,
                },
            },
        })
    }

    /// The messages that should be moved to the dead-letter stream now.
    pub fn dead_letters(&self, now: Millis) -> impl Iterator<Item = DeadLetter> {
        let is_held = self.copying_letters_since.is_some_and(|since| since.abs_diff(now.0) < COPYING_PATIENCE_MS);
        let due = self.given_up().take_while(move |(_, stalled)| !is_held && stalled.retry_at <= now.0);

        due.filter_map(|(stream, stalled)| self.dead_letter_of(stream, stalled))
    }

    /// The missed work whose dead letters are not written yet, by their numbers.
    pub fn missed_letters(&self) -> &[(u64, MissedWork)] {
        &self.missed.letters
    }

    /// The producer of those letters. The number of each is its epoch, so that a repeated append stores it once.
    pub fn missed_producer(&self) -> String {
        self.secret.name_of(b"missed work")
    }

    fn dead_letter_of(&self, stream: &Arc<str>, stalled: &Stalled) -> Option<DeadLetter> {
        let target = self.config.dead_letter.as_ref()?.stream.clone();

        // A message that fails again after a replay is another dead letter.
        let message = match self.replays.get(stream).and_then(Replay::current) {
            Some(replayed) => serde_json::to_vec(&(stream, stalled.cursor, replayed.letter)),
            None => serde_json::to_vec(&(stream, stalled.cursor)),
        };
        let message = message.expect("a text and numbers are valid in JSON");
        let producer = self.secret.name_of(&message);
        Some(DeadLetter {
            target,
            stream: stream.clone(),
            cursor: stalled.cursor,
            attempts: stalled.attempts,
            reason: stalled.reason.clone(),
            ends_run: !self.config.read_only,
            producer,
        })
    }
}

//! Decisions about a subscription. The rules are those of the protocol; the table in `docs/subscriptions.md` lists them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ursula_common::{Millis, Offset};

use crate::body::{Ack, Link};
use crate::config::{Config, Kind, own_wake_stream};
use crate::error::invalid;
use crate::event::Event;
use crate::state::{State, Wake};
use crate::tails::{Cursor, LINKS_MAX, Tails};
use crate::token::Secret;
use crate::{AckBody, AddBody, ClaimBody, Claimed, ReleaseBody, SubscriptionError, WakeEvent};

/// The largest number of changed streams in one webhook request. The next request has the others.
const REPORTED_MAX: usize = 4096;
/// Bytes of all names in a state, which is one record of the log at times.
const NAME_BYTES_MAX: usize = 4 << 20;
/// Cursors of removed streams that are kept in any case.
const GONE_MIN: usize = 64;
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const MOST_BACKOFF: Duration = Duration::from_secs(60);
/// The longest time that a receiver can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
const REASON_CHARS_MAX: usize = 300;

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
    context: Context,
}

/// What is due next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Due {
    /// The delivery of the wake, at this time.
    Delivery(Millis),
    /// The end of the lease.
    Expiry(Millis),
}

/// What wakes a worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Delivery {
    /// A request to a receiver.
    Webhook {
        /// Its URL. It must be checked again before each request.
        url: String,
        /// The wake.
        wake_id: String,
        /// Its generation.
        generation: u64,
        /// All linked streams.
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
    /// It did not arrive, or the receiver did not answer with 2xx.
    Failed {
        /// Why, for people.
        reason: String,
        /// The `Retry-After` of the receiver.
        retry_after: Option<Duration>,
    },
}

impl State {
    /// The state of a new subscription.
    ///
    /// # Errors
    /// [`SubscriptionError::TooManyStreams`].
    pub fn create(config: Config, tails: &Tails, now: Millis, secret: &[u8; 32]) -> Result<State, SubscriptionError> {
        let state = State::new(config, tails, now, Secret::new(secret));
        check_size(&state)?;
        Ok(state)
    }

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

    /// Checks that a token belongs to this subscription.
    ///
    /// # Errors
    /// [`SubscriptionError::TokenInvalid`].
    pub fn check_token(&self, token: Option<&str>) -> Result<(), SubscriptionError> {
        token.and_then(|token| self.secret.verify(token)).map(drop).ok_or(SubscriptionError::TokenInvalid)
    }

    /// What is due next.
    pub fn due(&self) -> Option<Due> {
        let wake = self.wake.as_ref()?;
        match wake.until {
            _ if !wake.is_delivered => {
                Some(Due::Delivery(Millis(self.failure.as_ref().map_or(0, |failure| failure.retry_at))))
            }
            Some(until) => Some(Due::Expiry(Millis(until))),
            None => None,
        }
    }

    /// The delivery of the wake that is under way. `id` is that of the subscription.
    pub fn delivery(&self, id: &str, tails: &Tails) -> Option<Delivery> {
        let wake = self.wake.as_ref().filter(|wake| !wake.is_delivered)?;
        Some(match &self.config.kind {
            Kind::Webhook(url) => Delivery::Webhook {
                url: url.clone(),
                wake_id: wake.id.clone(),
                generation: self.generation,
                streams: self.links(tails),
                callback_token: self.secret.sign(self.generation),
            },
            Kind::PullWake(stream) => Delivery::Event {
                stream: stream.clone(),
                producer: self.secret.name(),
                event: WakeEvent {
                    kind: "wake",
                    subscription_id: id.into(),
                    stream: wake.stream.clone(),
                    generation: self.generation,
                    ts: wake.since,
                },
            },
        })
    }
}

impl<'a> Transition<'a> {
    /// Begins a decision. `tails` were read after the state.
    pub fn new(state: State, tails: &'a Tails, context: Context) -> Transition<'a> {
        let mut transition = Transition { state, events: Vec::new(), tails, context };
        transition.rewind();
        transition
    }

    /// The new state, and the records that lead to it. Nothing was decided if there are none.
    pub fn finish(self) -> (State, Vec<Event>) {
        (self.state, self.events)
    }

    /// Confirms that a subscription exists with this configuration. A delivery that failed is tried again at once.
    ///
    /// # Errors
    /// [`SubscriptionError::Exists`].
    pub fn confirm(&mut self, config: &Config) -> Result<(), SubscriptionError> {
        if self.state.config != *config {
            return Err(SubscriptionError::Exists);
        }
        if self.state.failure.as_ref().is_some_and(|failure| failure.retry_at > self.context.now.0) {
            self.emit(Event::Retried);
        }
        Ok(())
    }

    /// Links streams by name. The tails have these streams, too.
    ///
    /// # Errors
    /// [`SubscriptionError::Invalid`] for the wake stream, [`SubscriptionError::TooManyStreams`].
    pub fn link(&mut self, add: AddBody) -> Result<(), SubscriptionError> {
        if add.0.iter().any(|name| self.state.config.is_own_wake_stream(name)) {
            return Err(own_wake_stream());
        }
        let pattern = self.state.pattern();
        let new: Vec<_> = add.0.into_iter().filter(|name| !self.state.explicit.contains(name)).collect();
        if new.is_empty() {
            return Ok(());
        }
        // A stream that the pattern links has its place already.
        let unknown = new.iter().filter(|name| !pattern.as_ref().is_some_and(|pattern| pattern.matches(name)));
        let cursor = |name: &Arc<str>| self.tails.get(name).map(|tail| (name.clone(), tail.cursor(tail.tail)));
        let cursors = unknown.filter_map(cursor).collect();
        let events = self.events.len();
        let before = self.state.clone();
        self.emit(Event::Linked { streams: new, cursors });
        check_size(&self.state).inspect_err(|_| {
            self.events.truncate(events);
            self.state = before;
        })
    }

    /// Removes a link by name.
    pub fn unlink(&mut self, name: &str) {
        let Some(stream) = self.state.explicit.get(name).cloned() else { return };
        let is_matched = self.state.pattern().is_some_and(|pattern| pattern.matches(name));
        self.emit(Event::Unlinked { stream, is_matched });
    }

    /// Gives the lease to a worker.
    ///
    /// # Errors
    /// [`SubscriptionError::AlreadyClaimed`], [`SubscriptionError::NoPendingWork`], and [`SubscriptionError::Invalid`] for webhooks.
    pub fn claim(&mut self, claim: ClaimBody) -> Result<Claimed, SubscriptionError> {
        if let Kind::Webhook(_) = self.state.config.kind {
            return Err(invalid("webhooks wake their receiver: only subscriptions of type pull-wake are claimed"));
        }
        self.expire();
        if let Some(holder) = self.state.wake.as_ref().and_then(|wake| wake.holder.clone()) {
            return Err(SubscriptionError::AlreadyClaimed { holder, generation: self.state.generation });
        }
        if self.state.pending(self.tails).next().is_none() {
            // The work was removed. The next append must make a new wake.
            if self.state.wake.is_some() {
                self.emit(Event::Ended);
            }
            return Err(SubscriptionError::NoPendingWork);
        }
        if self.state.wake.is_none() {
            self.wake();
        }
        let snapshot = self.state.pending(self.tails).map(|(name, cursor)| (name.clone(), cursor)).collect();
        self.emit(Event::Claimed { worker: claim.worker, until: self.lease_end(), snapshot });
        let wake = self.state.wake.as_ref().ok_or(SubscriptionError::NoPendingWork)?;
        Ok(Claimed {
            wake_id: wake.id.clone(),
            generation: self.state.generation,
            token: self.state.secret.sign(self.state.generation),
            streams: self.state.links(self.tails),
            lease_ttl_ms: self.state.config.lease_ttl_ms,
        })
    }

    /// Notes how far streams were processed, and renews or ends the lease. Returns whether another wake began.
    ///
    /// # Errors
    /// [`SubscriptionError::TokenInvalid`], [`SubscriptionError::Fenced`] or [`SubscriptionError::InvalidOffset`]; then nothing has changed.
    pub fn ack(&mut self, token: Option<&str>, body: &AckBody) -> Result<bool, SubscriptionError> {
        self.check_fence(token, &body.wake_id, body.generation)?;
        let mut cursors: BTreeMap<Arc<str>, Cursor> = BTreeMap::new();
        for ack in &body.acks {
            if let Some((name, cursor)) = self.check_ack(ack)?
                && cursors.get(&name).is_none_or(|known| known.offset() < cursor.offset())
            {
                cursors.insert(name, cursor);
            }
        }
        let new = cursors.keys().filter(|name| !self.state.cursors.contains_key(*name));
        let new_bytes: usize = new.map(|name| name.len()).sum();
        if new_bytes > 0 {
            self.forget();
            if self.state.name_bytes() + new_bytes > NAME_BYTES_MAX {
                return Err(SubscriptionError::TooManyStreams(self.state.cursors.len()));
            }
        }
        self.emit(Event::Acked { cursors, until: Some(self.lease_end()) });
        Ok(body.done && self.end())
    }

    /// Ends the lease without progress.
    ///
    /// # Errors
    /// [`SubscriptionError::TokenInvalid`] or [`SubscriptionError::Fenced`].
    pub fn release(&mut self, token: Option<&str>, body: &ReleaseBody) -> Result<(), SubscriptionError> {
        self.check_fence(token, &body.wake_id, body.generation)?;
        self.end();
        Ok(())
    }

    /// Ends a lease that was not renewed, and begins a wake if there is work and none is under way.
    pub fn check(&mut self) {
        self.expire();
        if self.state.wake.is_none() {
            self.wake();
        }
        self.forget();
    }

    /// Notes how the delivery of a wake went. A late report about an earlier wake changes nothing.
    pub fn report(&mut self, wake_id: &str, report: Report) {
        let Some(wake) = self.state.wake.as_ref().filter(|wake| wake.id == wake_id) else { return };
        match report {
            Report::Done => {
                let is_ahead = |(name, cursor): &(&Arc<str>, &Cursor)| match self.tails.get(*name) {
                    Some(tail) if cursor.is_of(tail) => cursor.offset() > tail.position(self.state.cursors.get(*name)),
                    _ => false,
                };
                let ahead = wake.snapshot.iter().filter(is_ahead);
                let cursors = ahead.map(|(name, cursor)| (name.clone(), *cursor)).collect();
                self.emit(Event::Acked { cursors, until: Some(self.lease_end()) });
                self.end();
            }
            // The receiver or a worker was faster than its answer.
            _ if wake.is_delivered => {}
            Report::Accepted => {
                let has_lease = matches!(self.state.config.kind, Kind::Webhook(_));
                self.emit(Event::Delivered { until: has_lease.then(|| self.lease_end()) });
            }
            Report::Failed { reason, retry_after } => {
                let attempts = self.state.failure.as_ref().map_or(0, |failure| failure.attempts);
                let wait = backoff(attempts, self.context.random).max(retry_after.unwrap_or_default());
                let retry_at = self.context.now.after(wait.min(RETRY_AFTER_MAX)).0;
                let reason = reason.chars().take(REASON_CHARS_MAX).collect();
                self.emit(Event::Failed { reason, retry_at });
            }
        }
    }

    fn emit(&mut self, event: Event) {
        self.state.apply(event.clone());
        self.events.push(event);
    }

    fn lease_end(&self) -> u64 {
        self.context.now.after(Duration::from_millis(self.state.config.lease_ttl_ms)).0
    }

    fn is_expired(&self, wake: &Wake) -> bool {
        wake.until.is_some_and(|until| until <= self.context.now.0)
    }

    fn expire(&mut self) {
        if self.state.wake.as_ref().is_some_and(|wake| self.is_expired(wake)) {
            self.emit(Event::Ended);
        }
    }

    /// Ends the wake. Returns whether another one began.
    fn end(&mut self) -> bool {
        self.emit(Event::Ended);
        self.wake()
    }

    /// Begins a wake if there is work.
    fn wake(&mut self) -> bool {
        let reported = match self.state.config.kind {
            Kind::Webhook(_) => REPORTED_MAX,
            Kind::PullWake(_) => 0,
        };
        let Some(stream) = self.state.pending(self.tails).next().map(|(name, _)| name.clone()) else { return false };
        let pending = self.state.pending(self.tails).take(reported);
        let snapshot = pending.map(|(name, cursor)| (name.clone(), cursor)).collect();
        let id = format!("wake_{:032x}", self.context.random);
        self.emit(Event::Woken { id, at: self.context.now.0, stream, snapshot });
        true
    }

    /// Moves cursors back to the ends of streams that lost bytes in a restore: new bytes could be missed otherwise.
    fn rewind(&mut self) {
        let lost = self.state.cursors.iter().filter_map(|(name, cursor)| {
            let tail = self.tails.get(name).filter(|tail| cursor.is_of(tail) && cursor.offset() > tail.tail)?;
            Some((name.clone(), tail.cursor(tail.tail)))
        });
        let cursors: BTreeMap<_, _> = lost.collect();
        if !cursors.is_empty() {
            self.emit(Event::Acked { cursors, until: None });
        }
    }

    /// Removes the cursors of streams that no longer exist, once there are many.
    fn forget(&mut self) {
        let is_gone = |name: &&Arc<str>| !self.tails.contains_key(*name) && !self.state.explicit.contains(*name);
        let gone: Vec<_> = self.state.cursors.keys().filter(is_gone).cloned().collect();
        if gone.len() >= GONE_MIN.max(self.state.cursors.len() / 4) {
            self.emit(Event::Forgotten { streams: gone });
        }
    }

    fn check_fence(&self, token: Option<&str>, wake_id: &str, generation: u64) -> Result<(), SubscriptionError> {
        let genuine = token.and_then(|token| self.state.secret.verify(token)).ok_or(SubscriptionError::TokenInvalid)?;
        let wake = self.state.wake.as_ref().filter(|wake| wake.id == wake_id && !self.is_expired(wake));
        let is_current = wake.is_some() && genuine == self.state.generation && generation == genuine;
        if is_current { Ok(()) } else { Err(SubscriptionError::Fenced) }
    }

    /// The new cursor; `None` if the stream was deleted meanwhile, or may have been.
    fn check_ack(&self, ack: &Ack) -> Result<Option<(Arc<str>, Cursor)>, SubscriptionError> {
        let name = ack.stream.trim_matches('/');
        let refuse = |problem| Err(SubscriptionError::InvalidOffset { stream: name.to_owned(), problem });
        let Some((name, tail)) = self.tails.get_key_value(name) else {
            let is_linked = self.state.explicit.contains(name)
                || self.state.pattern().is_some_and(|pattern| pattern.matches(name))
                    && !self.state.config.is_own_wake_stream(name);
            return if is_linked { Ok(None) } else { refuse("the subscription does not have this stream") };
        };
        let position = tail.position(self.state.cursors.get(name));
        let wake = self.state.wake.as_ref();
        let is_replaced = wake.is_some_and(|wake| wake.has_earlier(name, tail));
        // The worker found this fork by itself, and may have read an earlier one. The next wake hands it out.
        let is_handed_out = wake.is_some_and(|wake| wake.snapshot.is_empty() || wake.snapshot.contains_key(name));
        let is_uncertain = tail.fork.is_some() && !is_handed_out && position == tail.start;
        match ack.offset.parse::<Offset>() {
            Err(_) => refuse("use the Stream-Next-Offset after the last message that was processed"),
            Ok(Offset::ZERO) if position == tail.start => Ok(Some((name.clone(), tail.cursor(position)))),
            Ok(at) if is_replaced || at.number() != tail.tail.number() => {
                refuse("it belongs to an earlier stream of this name")
            }
            Ok(at) if at < position => refuse("a later offset was acknowledged before"),
            Ok(at) if at > tail.tail => refuse("it is after the end of the stream"),
            Ok(_) if is_uncertain => Ok(None),
            Ok(at) => Ok(Some((name.clone(), tail.cursor(at)))),
        }
    }
}

fn check_size(state: &State) -> Result<(), SubscriptionError> {
    let links = state.cursors.len().max(state.explicit.len());
    match links > LINKS_MAX || state.name_bytes() > NAME_BYTES_MAX {
        true => Err(SubscriptionError::TooManyStreams(links.min(LINKS_MAX))),
        false => Ok(()),
    }
}

/// The pause after an attempt: doubled each time, and up to a fifth shorter or longer.
fn backoff(attempts: u32, random: u128) -> Duration {
    let pause = FIRST_BACKOFF.saturating_mul(1 << attempts.min(6)).min(MOST_BACKOFF);
    pause.mul_f64(0.8 + (random % 1000) as f64 / 2500.0)
}

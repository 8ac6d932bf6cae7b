//! Decisions about a subscription. The rules are those of the protocol; the table in `docs/reference/subscriptions.md` lists them.

mod cleanup;
mod streams;

use std::sync::Arc;
use std::time::Duration;

use ursula_common::{Millis, Offset};

use crate::body::Ack;
use crate::config::{Config, DeadLetterConfig, Kind, Leases, links_own_stream};
use crate::cursors::{Cursor, CursorMap};
use crate::delivery::{DeadLetter, RETRY_AFTER_MAX, Report, backoff};
use crate::error::invalid;
use crate::event::{Event, Note};
use crate::leases::LeaseAges;
use crate::stalls::{self, Stalled};
use crate::state::{State, Wake};
use crate::tails::Tails;
use crate::work::SHORT_LIST_MAX;
use crate::{AckBody, AddBody, ClaimBody, Claimed, ReleaseBody, SubscriptionError};
pub use cleanup::FINISHED_MIN;

/// The pause after a message could not be moved to the dead-letter stream.
const DEAD_LETTER_PAUSE: Duration = Duration::from_secs(10);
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
    /// Its holder was stopped, which says nothing about the message.
    Stopped,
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

    /// Confirms that a subscription exists with this configuration. What failed is tried again at once.
    ///
    /// # Errors
    /// [`SubscriptionError::Exists`].
    pub fn confirm(&mut self, config: &Config) -> Result<(), SubscriptionError> {
        if *self.state.config != (Config { pending_only: false, ..config.clone() }) {
            return Err(SubscriptionError::Exists);
        }
        let stalled = self.state.stalls.streams.values().map(|stalled| stalled.retry_at);
        if stalled.chain(self.state.failures().map(|failure| failure.retry_at)).any(|at| at > self.context.now.0) {
            self.emit(Event::Retried);
        }
        if self.state.short_list.is_some_and(|streams| streams < SHORT_LIST_MAX) {
            self.note(Note::ShortList(SHORT_LIST_MAX));
        }
        Ok(())
    }

    /// Links streams by name. The tails have these streams, too.
    ///
    /// # Errors
    /// [`SubscriptionError::Invalid`] for a stream that the subscription appends to, [`SubscriptionError::TooManyStreams`].
    pub fn link(&mut self, add: AddBody) -> Result<(), SubscriptionError> {
        if self.state.config.own_streams().any(|own| add.0.contains(own)) {
            return Err(links_own_stream());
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
        self.state.check_growth(self.tails).inspect_err(|_| {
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
    /// [`SubscriptionError::AlreadyClaimed`], [`SubscriptionError::NoPendingWork`], an exceeded limit, and [`SubscriptionError::Invalid`] for webhooks.
    pub fn claim(&mut self, claim: ClaimBody) -> Result<Claimed, SubscriptionError> {
        if let Kind::Webhook(_) = self.state.config.kind {
            return Err(invalid("webhooks wake their receiver: only subscriptions of type pull-wake are claimed"));
        }
        self.state.check_unclaimed(self.ages)?;
        self.expire();
        self.update_status()?;
        if self.state.has_stream_leases() {
            return self.claim_streams(&claim);
        }
        // A worker that asks is not kept waiting by a pause.
        let snapshot = self.state.hand_out(self.tails, claim.pending_only.then_some(SHORT_LIST_MAX), self.context);
        let Some(first) = self.state.first_of(&snapshot).cloned() else {
            // The work was removed. The next append must make a new wake.
            if self.state.wake.is_some() {
                self.emit(Event::Ended);
            }
            return Err(SubscriptionError::NoPendingWork);
        };
        if self.state.wake.is_none() {
            self.begin(first, CursorMap::new());
        }
        let generation = self.state.generation;
        self.emit(Event::Claimed { worker: claim.worker, until: self.lease_end(generation), snapshot });
        self.claimed(generation, claim.pending_only)
    }

    fn claimed(&self, generation: u64, pending_only: bool) -> Result<Claimed, SubscriptionError> {
        let wake = self.state.wake_of(generation).ok_or(SubscriptionError::NoPendingWork)?;
        Ok(Claimed {
            wake_id: wake.id.clone(),
            generation,
            token: self.state.secret.sign(generation, None),
            streams: self.state.links_of_wake(wake, self.tails, pending_only),
            lease_ttl_ms: self.state.config.lease_ttl_ms,
            ts: wake.since,
            leases: Leases::default(),
            further: Vec::new(),
        })
    }

    /// Notes how far streams were processed, and renews or ends the lease. Returns whether another wake began.
    ///
    /// # Errors
    /// [`SubscriptionError::TokenInvalid`], [`SubscriptionError::Fenced`] or [`SubscriptionError::InvalidOffset`]; then nothing has changed.
    pub fn ack(&mut self, token: Option<&str>, body: &AckBody) -> Result<bool, SubscriptionError> {
        let generation = body.generation;
        let wake = self.check_fence(token, &body.wake_id, generation)?;
        let mut cursors = CursorMap::new();
        for ack in &body.acks {
            if let Some((name, cursor)) = self.check_ack(wake, ack)?
                && cursors.get(&name).is_none_or(|known| known.offset() < cursor.offset())
            {
                cursors.insert(name, cursor);
            }
        }
        self.forget();
        self.emit_for(generation, Event::Acked { cursors, until: Some(self.lease_end(generation)), note: None });
        Ok(body.done && self.end(generation, Ending::Done))
    }

    /// Ends the lease without progress.
    ///
    /// # Errors
    /// [`SubscriptionError::TokenInvalid`] or [`SubscriptionError::Fenced`].
    pub fn release(&mut self, token: Option<&str>, body: &ReleaseBody) -> Result<(), SubscriptionError> {
        self.check_fence(token, &body.wake_id, body.generation)?;
        let is_stopped = body.stopped && self.state.has_stream_leases();
        self.end(body.generation, if is_stopped { Ending::Stopped } else { Ending::Abandoned });
        Ok(())
    }

    /// Ends the lease of a worker whose access has ended. That is no attempt on a message.
    pub fn withdraw(&mut self, token: Option<&str>) {
        let generation = token.and_then(|token| self.state.secret.verify(token)).map(|(generation, _)| generation);
        if let Some(generation) = generation.filter(|generation| self.state.wake_of(*generation).is_some()) {
            self.emit_for(generation, Event::Ended);
            self.wake();
        }
    }

    /// Ends a lease that was not renewed, and begins a wake if there is work and none is under way.
    pub fn check(&mut self) {
        self.expire();
        self.forget();
        if self.state.has_foreign_pause(self.context.now) {
            self.emit(Event::Retried);
        }
        if self.state.wake.is_none() {
            self.wake();
        } else {
            let _ = self.update_status();
        }
    }

    /// Notes how the move of a message to the dead-letter stream went: the offset after the message, or why it failed.
    pub fn report_dead_letter(&mut self, letter: &DeadLetter, moved: Result<Offset, String>) {
        if self.state.stalls.streams.get(&letter.stream).is_none_or(|stalled| stalled.cursor != letter.cursor) {
            return;
        }
        let stream = letter.stream.clone();
        match moved {
            Ok(next) => {
                let cursors = CursorMap::from([(stream.clone(), letter.cursor.moved_to(next))]);
                self.emit(Event::Acked { cursors, until: None, note: Some(Note::DeadLettered(stream)) });
            }
            Err(reason) => {
                let retry_at = self.context.now.after(DEAD_LETTER_PAUSE).0;
                self.note(Note::DeadLetterFailed { stream, reason: shortened(&reason), retry_at });
            }
        }
    }

    /// Notes how the delivery of a wake went. A late report about an earlier wake changes nothing.
    pub fn report(&mut self, wake_id: &str, report: Report) {
        let Some((generation, wake)) = self.state.wakes().find(|(_, wake)| wake.id == wake_id) else { return };
        match report {
            Report::Done => {
                let is_ahead = |(name, cursor): &(&Arc<str>, &Cursor)| match self.tails.get(name) {
                    Some(tail) if cursor.is_of(tail) => cursor.offset() > self.state.position(name, tail),
                    _ => false,
                };
                let ahead = wake.snapshot.iter().filter(is_ahead);
                let cursors = ahead.map(|(name, cursor)| (name.clone(), *cursor)).collect();
                self.emit_for(
                    generation,
                    Event::Acked { cursors, until: Some(self.lease_end(generation)), note: None },
                );
                self.end(generation, Ending::Done);
            }
            // The receiver or a worker was faster than its answer.
            _ if wake.is_delivered => {}
            Report::Accepted => {
                let has_lease = matches!(self.state.config.kind, Kind::Webhook(_));
                self.emit_for(generation, Event::Delivered { until: has_lease.then(|| self.lease_end(generation)) });
            }
            Report::TooLarge(reason) if self.state.has_stream_leases() => self.fail(generation, &reason, None),
            // The whole list becomes a short one, and a short one half as long.
            Report::TooLarge(_) if self.state.short_list.is_none() || wake.snapshot.len() > 1 => {
                let streams = self.state.short_list.map_or(SHORT_LIST_MAX, |_| wake.snapshot.len() / 2);
                self.note(Note::ShortList(streams));
                self.end(generation, Ending::Done);
            }
            Report::TooLarge(reason) => self.fail(generation, &reason, None),
            Report::Failed { reason, retry_after } => self.fail(generation, &reason, retry_after),
        }
    }

    fn fail(&mut self, generation: u64, reason: &str, retry_after: Option<Duration>) {
        let attempts = self.state.failure_of(generation).map_or(0, |failure| failure.attempts);
        let (backoff, asked) = (backoff(attempts, self.context.random), retry_after.unwrap_or_default());
        let retry_at = self.context.now.after(backoff.max(asked).min(RETRY_AFTER_MAX)).0;
        self.emit_for(generation, Event::Failed { reason: shortened(reason), retry_at, is_asked: asked > backoff });
    }

    fn note(&mut self, note: Note) {
        self.emit(Event::Acked { cursors: CursorMap::new(), until: None, note: Some(note) });
    }

    fn emit(&mut self, event: Event) {
        self.state.apply(event.clone());
        self.events.push(event);
    }

    /// Adds a record about the wake of a generation.
    fn emit_for(&mut self, generation: u64, event: Event) {
        let is_of_stream = self.state.leases.contains_key(&generation);
        self.emit(if is_of_stream { Event::Lease { generation, event: Box::new(event) } } else { event });
    }

    /// Later than the stored end, so that each gateway notices the renewal.
    fn lease_end(&self, generation: u64) -> u64 {
        let end = self.context.now.after(Duration::from_millis(self.state.config.lease_ttl_ms)).0;
        let before = self.state.wake_of(generation).and_then(|wake| wake.until);
        before.map_or(end, |before| end.max(before.saturating_add(1)))
    }

    fn is_expired(&self, generation: u64) -> bool {
        self.state.lease_left(generation, self.ages).is_some_and(|left| left.is_zero())
    }

    fn expire(&mut self) {
        let generations = self.state.wakes().map(|(generation, _)| generation);
        for generation in generations.filter(|generation| self.is_expired(*generation)).collect::<Vec<_>>() {
            self.count_stall(generation, Ending::Abandoned);
            self.emit_for(generation, Event::Ended);
        }
    }

    /// Ends a wake. Returns whether another one began.
    fn end(&mut self, generation: u64, ending: Ending) -> bool {
        if ending != Ending::Stopped {
            self.count_stall(generation, ending);
        }
        self.emit_for(generation, Event::Ended);
        self.wake()
    }

    /// Counts a lease against the first stream that it left unfinished, unless its holder is done after some progress.
    fn count_stall(&mut self, generation: u64, ending: Ending) {
        let (state, now, random) = (&self.state, self.context.now, self.random_for(generation));
        let is_failure = |wake: &&Wake| wake.until.is_some() && (!wake.has_progress || ending == Ending::Abandoned);
        let Some(wake) = state.wake_of(generation).filter(is_failure) else { return };
        let handed_out = || wake.snapshot.iter().filter_map(|(name, end)| Some((name, self.tails.get(name)?, end)));
        let unfinished = handed_out().filter(|(name, tail, end)| {
            end.is_of(tail) && state.has_work(name, tail) && state.next_message(name, tail) < end.offset()
        });
        let Some((name, tail, _)) = unfinished.min_by_key(|(name, ..)| state.stalls.attempts(name)) else { return };
        // A replaced stream makes the server refuse the acknowledgements for the others, too.
        let is_replaced = wake.has_erased || handed_out().any(|(_, tail, end)| !end.is_of(tail));
        if is_replaced || !wake.has_progress && state.first_of(&wake.snapshot) != Some(name) {
            return;
        }
        let cursor = tail.cursor(state.next_message(name, tail));
        let attempts = match state.stalls.streams.get(name).filter(|stalled| stalled.cursor == cursor) {
            Some(before) => before.attempts.saturating_add(1),
            // After progress, the worker may have stopped for another reason. The stream only loses its place.
            None => u32::from(!wake.has_progress),
        };
        // Without a pause no time is stored: the clock of the next gateway may be behind.
        let after = |pause: Duration| if pause.is_zero() { 0 } else { now.after(pause).0 };
        let is_crash = state.has_stream_leases() && wake.holder.is_some() && self.is_expired(generation);
        let is_last = |dead: &DeadLetterConfig| attempts > 0 && attempts == dead.max_attempts - 1;
        let is_suspect = is_crash && state.config.dead_letter.as_ref().is_some_and(is_last);
        let retry_at = after(stalls::pause(attempts, random));
        let mut stalled = Stalled { cursor, attempts, retry_at, is_suspect, error: None };
        if state.is_given_up(&stalled) {
            stalled.retry_at = 0;
        }
        let retry_at = if state.has_stream_leases() { 0 } else { after(state.stalls.pause_of_all(name, random)) };
        self.note(Note::Stalled { stream: name.clone(), stalled, retry_at });
    }

    /// Begins a wake if there is work, and neither a pause nor a limit is in the way.
    fn wake(&mut self) -> bool {
        if self.update_status().is_err() {
            return false;
        }
        if self.state.has_stream_leases() {
            return self.wake_streams();
        }
        if self.state.next_wake_at(self.tails).is_none_or(|at| at > self.context.now) {
            return false;
        }
        let is_webhook = matches!(self.state.config.kind, Kind::Webhook(_));
        // The list of a worker is made when it claims.
        let short_list = if is_webhook { self.state.short_list } else { Some(SHORT_LIST_MAX) };
        let snapshot = self.state.hand_out(self.tails, short_list, self.context);
        let Some(first) = self.state.first_of(&snapshot).cloned() else { return false };
        self.begin(first, if is_webhook { snapshot } else { CursorMap::new() });
        true
    }

    fn begin(&mut self, stream: Arc<str>, snapshot: CursorMap) {
        let id = format!("wake_{:032x}", self.context.random);
        self.emit(Event::Woken { id, at: self.context.now.0, stream, snapshot });
    }

    /// Brings the status up to date with the streams. Fails while a limit is exceeded.
    fn update_status(&mut self) -> Result<(), SubscriptionError> {
        self.forget_stalls();
        let checked = self.state.check_size(self.tails);
        let exceeded = checked.as_ref().err().map(ToString::to_string);
        if exceeded != self.state.exceeded {
            self.note(Note::Exceeded(exceeded));
        }
        checked
    }

    /// The wake of a holder whose lease lasts.
    fn check_fence(&self, token: Option<&str>, wake_id: &str, generation: u64) -> Result<&Wake, SubscriptionError> {
        let (genuine, _) =
            token.and_then(|token| self.state.secret.verify(token)).ok_or(SubscriptionError::TokenInvalid)?;
        let wake = self.state.wake_of(generation).filter(|wake| wake.id == wake_id && generation == genuine);
        wake.filter(|_| !self.is_expired(generation)).ok_or(SubscriptionError::Fenced)
    }

    /// The new cursor; `None` if it does not move, or if the stream was deleted meanwhile or may have been.
    fn check_ack(&self, wake: &Wake, ack: &Ack) -> Result<Option<(Arc<str>, Cursor)>, SubscriptionError> {
        let name = ack.stream.trim_matches('/');
        let refuse = |problem| Err(SubscriptionError::InvalidOffset { stream: name.to_owned(), problem });
        if self.state.has_stream_leases() && *wake.stream != *name {
            return refuse("the lease is for another stream");
        }
        let Some((name, tail)) = self.tails.get_key_value(name) else {
            let is_linked = self.state.linked().contains(name);
            return if is_linked { Ok(None) } else { refuse("the subscription does not have this stream") };
        };
        let position = self.state.position(name, tail);
        let is_replaced = wake.has_earlier(name, tail);
        // The worker may have read an earlier fork or an erased stream of this name. The next wake hands this one out.
        let is_handed_out = wake.snapshot.is_empty() || wake.snapshot.contains_key(name);
        let is_uncertain = (tail.is_fork || wake.has_erased) && !is_handed_out && position == tail.start;
        let resolve = |at: Offset| if at == Offset::ZERO { at } else { at.resolve(tail.tail, &tail.former) };
        match ack.offset.parse().map(resolve) {
            Err(_) => refuse("use the Stream-Next-Offset after the last message that was processed"),
            Ok(Offset::ZERO) if position == tail.start => Ok(None),
            Ok(at)
                if at.first() != tail.tail.first() && tail.former.iter().any(|old| old.tail.first() == at.first()) =>
            {
                refuse("it belongs to messages that a restore lost")
            }
            Ok(at) if is_replaced || at.number() != tail.tail.number() => {
                refuse("it belongs to an earlier stream of this name")
            }
            Ok(at) if at < position => refuse("a later offset was acknowledged before"),
            Ok(at) if at > tail.tail => refuse("it is after the end of the stream"),
            Ok(at) if at == position || is_uncertain => Ok(None),
            Ok(at) => Ok(Some((name.clone(), tail.cursor(at)))),
        }
    }
}

fn shortened(reason: &str) -> String {
    reason.chars().take(REASON_CHARS_MAX).collect()
}

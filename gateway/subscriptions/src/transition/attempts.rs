//! Counts the attempts on messages, and chooses the pause before the next one.
//!
//! After a crash, last attempts are made one at a time, because the server cannot tell which message was the cause. Earlier
//! attempts stay parallel, so that a subscription recovers quickly from an outage.

use std::sync::Arc;
use std::time::Duration;

use super::{Ending, Transition};
use crate::body::Failure;
use crate::cursors::{Cursor, CursorMap};
use crate::event::{Event, Note};
use crate::limits::AT_ONCE_MAX;
use crate::pauses;
use crate::reason::reason_of;
use crate::stalls::Stalled;
use crate::tails::Stream;
use crate::wake::Wake;

impl<'a> Transition<'a> {
    /// Counts a failure that a worker has reported.
    pub(super) fn count_failure(&mut self, generation: u64, name: &str, failure: &Failure) {
        let Some(stream) = self.state.wake_of(generation).and_then(|wake| self.unfinished(wake, name)) else { return };
        let (cursor, before) = self.attempts_on(stream);
        let attempts = before.unwrap_or_default().saturating_add(1);

        let asked = failure.retry_after_ms.map(Duration::from_millis);
        let pause = asked.unwrap_or_else(|| self.pause_after(generation, attempts).0);
        let reason = failure.reason.as_deref().and_then(reason_of);

        let stalled = Stalled { is_reported: true, reason, ..self.stalled(cursor, attempts, pause, true) };
        self.remember(stream, stalled, Duration::ZERO);
    }

    /// Counts a lease against the first stream that it left unfinished, unless its holder is done after some progress.
    pub(super) fn count_stall(&mut self, generation: u64, ending: Ending) {
        let state = &self.state;
        let is_failure = |wake: &&Wake| wake.until.is_some() && (!wake.has_progress || ending == Ending::Abandoned);
        let Some(wake) = state.wake_of(generation).filter(is_failure) else { return };
        let unfinished = wake.snapshot.keys().filter_map(|name| self.unfinished(wake, name));
        let Some((name, tail)) = unfinished.min_by_key(|(name, _)| state.stalls.attempts(name)) else { return };
        // A replaced stream makes the server refuse the acknowledgements for the others, too.
        let is_replaced = |(name, end): (&Arc<str>, &Cursor)| self.tails.get(name).is_some_and(|tail| !end.is_of(tail));
        if wake.has_erased || wake.snapshot.iter().any(is_replaced) {
            return;
        }
        if !wake.has_progress && state.first_of(&wake.snapshot) != Some(name) {
            return;
        }
        let (cursor, before) = self.attempts_on((name, tail));
        let attempts = match before {
            Some(before) => before.saturating_add(1),
            // After progress, the worker may have stopped for another reason. The stream only loses its place.
            None => u32::from(!wake.has_progress),
        };
        let (pause, is_firm) = self.pause_after(generation, attempts);
        let mut stalled = self.stalled(cursor, attempts, pause, is_firm);
        if attempts > 0 {
            stalled.reason = self.unreported_reason(generation, wake);
        }

        let mut pause_of_all = Duration::ZERO;
        if state.has_stream_leases() {
            let is_crash = wake.holder.is_some() && self.is_expired(generation);
            let is_next_last = state.config.dead_letter.as_ref().is_some_and(|dead| attempts == dead.max_attempts - 1);
            stalled.is_suspect = is_crash && is_next_last && attempts > 0;
        } else {
            pause_of_all = state.stalls.pause_of_all(name, self.context.random);
        }
        self.remember((name, tail), stalled, pause_of_all);
    }

    /// Ends the wake of a stream whose webhook fails, so that another stream gets its place. That is no attempt.
    pub(super) fn give_way(&mut self, generation: u64, pause: Duration) {
        let Some(lease) = self.state.leases.get(generation) else { return };
        let Some(stream) = self.unfinished(&lease.wake, &lease.wake.stream) else { return };
        let (cursor, attempts) = self.attempts_on(stream);

        let earlier = self.state.stalls.streams.get(stream.0).filter(|_| attempts.is_some());
        let reason = earlier.and_then(|stalled| stalled.reason.clone());
        let stalled = Stalled { reason, ..self.stalled(cursor, attempts.unwrap_or_default(), pause, true) };

        self.remember(stream, stalled, Duration::ZERO);
        self.end(generation, Ending::Blameless);
    }

    /// Forgets the attempts on messages that were deleted, trimmed or unlinked.
    pub(super) fn forget_stalls(&mut self) {
        let is_outdated = |name: &&Arc<str>| self.state.has_outdated_stall(name, self.tails.get(name));
        let outdated = self.tails.inconsistent().filter(is_outdated).cloned();

        // A stream that exists must not be handed out with these attempts. The others can wait for the next decision.
        let (mut streams, deleted): (Vec<_>, Vec<_>) = outdated.partition(|name| self.tails.get(name).is_some());
        streams.extend(deleted.into_iter().take(AT_ONCE_MAX));

        if !streams.is_empty() {
            self.note(Note::Vanished(streams));
        }
    }

    /// The stream, if a message that the wake has handed out is not acknowledged.
    fn unfinished(&self, wake: &Wake, name: &str) -> Option<Stream<'a>> {
        let (name, tail) = self.tails.stream(name)?;
        let end = wake.snapshot.get(name).filter(|end| end.is_of(tail))?;
        let is_unfinished = self.state.has_work(name, tail) && self.state.next_message(name, tail) < end.offset();
        is_unfinished.then_some((name, tail))
    }

    /// The position before the next message of a stream, and the attempts on that message if it is stalled.
    fn attempts_on(&self, (name, tail): Stream<'_>) -> (Cursor, Option<u32>) {
        let cursor = tail.cursor(self.state.next_message(name, tail));
        let stalled = self.state.stalls.streams.get(name).filter(|stalled| stalled.cursor == cursor);
        (cursor, stalled.map(|stalled| stalled.attempts))
    }

    /// The pause after so many attempts, and whether it protects from a dead letter, so that claims must wait too.
    fn pause_after(&self, generation: u64, attempts: u32) -> (Duration, bool) {
        let random = self.random_for(generation);
        let dead_letter = self.state.config.dead_letter.as_ref();
        let least = dead_letter.and_then(|dead| pauses::before_dead_letter(attempts, dead.max_attempts, random));
        (pauses::after_attempts(attempts, random).max(least.unwrap_or_default()), least.is_some())
    }

    fn stalled(&self, cursor: Cursor, attempts: u32, pause: Duration, is_firm: bool) -> Stalled {
        let mut stalled = Stalled {
            cursor,
            attempts,
            retry_at: 0,
            firm_ms: None,
            is_reported: false,
            is_suspect: false,
            error: None,
            reason: None,
        };
        if !self.state.is_given_up(&stalled) {
            stalled.retry_at = self.end_of(pause);
            stalled.firm_ms = is_firm.then_some(pause.as_millis() as u64);
        }
        stalled
    }

    /// Without a pause no time is stored: the clock of the next gateway may be behind.
    fn end_of(&self, pause: Duration) -> u64 {
        if pause.is_zero() { 0 } else { self.context.now.after(pause).0 }
    }

    /// Stores an attempt, and the position of its stream, so that no move of the low watermark needs its tail.
    fn remember(&mut self, (name, tail): Stream<'_>, stalled: Stalled, pause_of_all: Duration) {
        let mut cursors = CursorMap::new();
        if !self.state.cursors.get(name).is_some_and(|cursor| cursor.is_of_same_stream(&stalled.cursor)) {
            cursors.insert(name.clone(), self.pin(name, tail));
        }

        let note = Note::Stalled { stream: name.clone(), stalled, retry_at: self.end_of(pause_of_all) };
        self.emit(Event::Acked { cursors, until: None, note: Some(note) });
    }

    /// What the server knows about a lease that has ended without a report.
    fn unreported_reason(&self, generation: u64, wake: &Wake) -> Option<Arc<str>> {
        let holder = match &wake.holder {
            Some(worker) => format!("the worker {worker}"),
            None => "the receiver".to_owned(),
        };

        if self.is_expired(generation) {
            reason_of(&format!("the lease has expired: {holder} has crashed, hangs or is cut off"))
        } else {
            reason_of(&format!("{holder} has ended its lease without acknowledging the event"))
        }
    }
}

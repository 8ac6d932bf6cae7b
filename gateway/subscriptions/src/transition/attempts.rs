//! Counts the attempts on messages, and chooses the pause before the next one.

use std::sync::Arc;
use std::time::Duration;

use super::{Ending, Transition};
use crate::cursors::Cursor;
use crate::event::Note;
use crate::pauses;
use crate::stalls::Stalled;
use crate::tails::Stream;
use crate::wake::Wake;

/// The pause of all wakes when a stream has lost its own, because too many are stalled. Any progress ends it.
const OVERFLOW_PAUSE: Duration = Duration::from_secs(1);

impl<'a> Transition<'a> {
    /// Counts a failure that a worker has reported. `asked` is the pause that it wants.
    pub(super) fn count_failure(&mut self, generation: u64, name: &str, asked: Option<Duration>) {
        let Some(stream) = self.state.wake_of(generation).and_then(|wake| self.unfinished(wake, name)) else { return };
        let (cursor, before) = self.attempts_on(stream);
        let attempts = before.unwrap_or_default().saturating_add(1);
        let pause = asked.unwrap_or_else(|| self.pause_after(generation, attempts).0);
        let stalled = Stalled { is_reported: true, ..self.stalled(cursor, attempts, pause, true) };
        self.remember(stream.0, stalled, Duration::ZERO);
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
        let mut pause_of_all = Duration::ZERO;
        if state.has_stream_leases() {
            let is_crash = wake.holder.is_some() && self.is_expired(generation);
            let is_next_last = state.config.dead_letter.as_ref().is_some_and(|dead| attempts == dead.max_attempts - 1);
            stalled.is_suspect = is_crash && is_next_last && attempts > 0;
        } else {
            pause_of_all = state.stalls.pause_of_all(name, self.context.random);
        }
        self.remember(name, stalled, pause_of_all);
    }

    /// Ends the wake of a stream whose webhook fails, so that another stream gets its place. That is no attempt.
    pub(super) fn give_way(&mut self, generation: u64, pause: Duration) {
        let Some(lease) = self.state.leases.get(generation) else { return };
        let Some(stream) = self.unfinished(&lease.wake, &lease.wake.stream) else { return };
        let (cursor, attempts) = self.attempts_on(stream);
        self.remember(stream.0, self.stalled(cursor, attempts.unwrap_or_default(), pause, true), Duration::ZERO);
        self.end(generation, Ending::Blameless);
    }

    /// Forgets the attempts on messages that were deleted, trimmed or unlinked.
    pub(super) fn forget_stalls(&mut self) {
        let is_outdated = |name: &&Arc<str>| self.state.has_outdated_stall(name, self.tails.get(name));
        let streams: Vec<_> = self.tails.inconsistent().filter(is_outdated).cloned().collect();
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

    /// Stores an attempt. If there is no room, another stream with the fewest attempts goes to the end of the queue.
    fn remember(&mut self, name: &Arc<str>, stalled: Stalled, mut pause_of_all: Duration) {
        while !self.has_room_for_stall(name) {
            let all = self.state.stalls.streams.iter();
            let Some((evicted, _)) = all.min_by_key(|(_, it)| (it.attempts, it.retry_at)) else { break };
            self.note(Note::Vanished(vec![evicted.clone()]));
            pause_of_all = pause_of_all.max(OVERFLOW_PAUSE);
        }
        self.note(Note::Stalled { stream: name.clone(), stalled, retry_at: self.end_of(pause_of_all) });
    }

    fn has_room_for_stall(&self, name: &str) -> bool {
        let mut tally = self.state.stalls.streams.tally();
        tally.add(name);
        self.state.stalls.streams.contains(name) || !tally.exceeds(self.tails.sizes().stalled)
    }
}

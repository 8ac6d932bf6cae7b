//! Which streams a wake hands out, in which order, and when the next wake may begin.

use std::sync::Arc;

use ursula_common::Millis;

use crate::cursors::{Cursor, CursorMap};
use crate::stalls::Stalled;
use crate::state::State;
use crate::tails::{Stream, Tails};

/// The size of a short list. Web frameworks accept about 100 kB by default.
const SHORT_LIST_BYTES: usize = 64 << 10;
/// A link without its name.
const LINK_BYTES: usize = 220;
/// Streams with work that a wake with the whole list hands out. The next wake has the others.
const HANDED_OUT_MAX: usize = 4096;

impl State {
    /// Whether one of the next `count` streams in the queue waits for the search for its position.
    pub fn awaits_search(&self, tails: &Tails, count: usize) -> bool {
        self.fresh(tails).take(count).any(|(name, tail)| !self.is_located(name, tail))
    }

    /// Whether some stream can be handed out without a search.
    pub fn has_located_work(&self, tails: &Tails, now: Millis) -> bool {
        self.located(tails).next().is_some() || self.retries().any(|(_, stalled)| stalled.retry_at <= now.0)
    }

    /// Whether the next message of a stream goes to the dead-letter stream instead of a worker.
    pub(crate) fn is_given_up(&self, stalled: &Stalled) -> bool {
        self.config.dead_letter.as_ref().is_some_and(|dead| stalled.attempts >= dead.max_attempts)
    }

    /// A stream that has work, and neither a lease nor a pause.
    pub(crate) fn first_free(&self, tails: &Tails, now: Millis) -> Option<Arc<str>> {
        let fresh = self.fresh(tails).map(|(name, _)| name);
        let due = self.retries().filter(|(_, stalled)| stalled.retry_at <= now.0).map(|(name, _)| name);
        fresh.chain(due).next().cloned()
    }

    /// The ends of up to `count` free streams. Retries and other streams alternate, so that neither kind can starve the
    /// other. Workers claim all the time, so every pause holds for their claims.
    pub(crate) fn take_free(&self, tails: &Tails, count: usize, now: Millis, random: u128) -> Vec<(Arc<str>, Cursor)> {
        let due = by_time(self.retries().filter(|(_, stalled)| stalled.retry_at <= now.0), now);
        let suspect = due.iter().find(|(_, stalled)| stalled.is_suspect);
        let others = due.iter().filter(|(_, stalled)| !stalled.is_suspect);
        let mut retries = suspect.into_iter().chain(others).filter_map(|(name, _)| tails.stream(name));
        let mut fresh = self.located(tails);
        let mut prefers_retry = random.count_ones() % 2 == 1;
        let mut taken = Vec::new();
        while taken.len() < count {
            let retry = if prefers_retry { retries.next() } else { None };
            let Some((name, tail)) = retry.or_else(|| fresh.next()).or_else(|| retries.next()) else { break };
            taken.push((name.clone(), self.end_of_work(name, tail)));
            prefers_retry = !prefers_retry;
        }
        taken
    }

    /// The earliest time for the next wake; `None` without work.
    pub(crate) fn next_wake_at(&self, tails: &Tails) -> Option<Millis> {
        let earliest = match self.fresh(tails).next() {
            Some(_) => 0,
            None => self.retries().map(|(_, stalled)| stalled.retry_at).min()?,
        };
        Some(Millis(earliest.max(self.stalls.retry_at)))
    }

    /// The ends of the streams that a wake of the whole subscription hands out. `short_list` is the length of a short list.
    pub(crate) fn hand_out(&self, tails: &Tails, short_list: Option<usize>, now: Millis) -> CursorMap {
        let is_due = |stalled: &Stalled| stalled.retry_at <= now.0;
        let retries = by_time(self.retries().filter(|(_, stalled)| is_due(stalled) || stalled.firm_ms.is_none()), now);
        let retried = retries.iter().filter_map(|(name, _)| tails.stream(name));
        let mut fresh = self.located(tails).peekable();
        let end = |(name, tail): Stream<'_>| (name.clone(), self.end_of_work(name, tail));
        let Some(streams_max) = short_list else {
            return fresh.take(HANDED_OUT_MAX).chain(retried.take(HANDED_OUT_MAX)).map(end).collect();
        };
        // After a failure the other streams go first.
        let has_turn = self.stalls.wakes == 0 && retries.first().is_some_and(|(_, stalled)| is_due(stalled));
        let streams: Vec<Stream<'_>> = if has_turn || fresh.peek().is_none() {
            // Alone, so that a failure is certainly that of this stream, unless its worker says which one has failed.
            let reported = retries.iter().take_while(|(_, stalled)| stalled.is_reported).count();
            retried.take(reported.min(streams_max).max(1)).collect()
        } else {
            fresh.take(streams_max).collect()
        };
        let mut bytes = 0;
        let fits = |(name, _): &Stream<'_>| {
            bytes += LINK_BYTES + name.len();
            bytes <= SHORT_LIST_BYTES
        };
        streams.into_iter().take_while(fits).map(end).collect()
    }

    /// The first stream in the list of a wake: stalled ones come last.
    pub(crate) fn first_of<'a>(&self, snapshot: &'a CursorMap) -> Option<&'a Arc<str>> {
        snapshot.keys().min_by_key(|name| self.stalls.attempts(name))
    }

    /// The streams with work that have no lease and are not stalled, the longest waiting first.
    fn fresh<'a>(&'a self, tails: &'a Tails) -> impl Iterator<Item = Stream<'a>> {
        tails.waiting(self).filter(|(name, _)| !self.leases.has_stream(name))
    }

    fn located<'a>(&'a self, tails: &'a Tails) -> impl Iterator<Item = Stream<'a>> {
        self.fresh(tails).filter(|(name, tail)| self.is_located(name, tail))
    }

    /// The stalled streams that have no lease and get another attempt. At most one suspect stream is leased at a time,
    /// so that a poison message does not turn the messages of the other streams of its worker into dead letters.
    fn retries(&self) -> impl Iterator<Item = (&Arc<str>, &Stalled)> {
        let mut suspects = self.stalls.streams.iter().filter(|(_, stalled)| stalled.is_suspect);
        let has_suspect = suspects.any(|(name, _)| self.leases.has_stream(name));
        self.stalls.streams.iter().filter(move |(name, stalled)| {
            let must_wait = self.leases.has_stream(name) || has_suspect && stalled.is_suspect;
            !must_wait && !self.is_given_up(stalled)
        })
    }
}

/// In the order in which their pauses end. One without a pause has no time, and must not overtake those that waited.
fn by_time<'a>(
    retries: impl Iterator<Item = (&'a Arc<str>, &'a Stalled)>,
    now: Millis,
) -> Vec<(&'a Arc<str>, &'a Stalled)> {
    let mut retries: Vec<_> = retries.collect();
    let due_at = |stalled: &Stalled| if stalled.retry_at == 0 { now.0 } else { stalled.retry_at };
    retries.sort_unstable_by_key(|(name, stalled)| (due_at(stalled), stalled.attempts, *name));
    retries
}

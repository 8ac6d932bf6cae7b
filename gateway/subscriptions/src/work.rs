//! Which streams a wake hands out, in which order, and when the next wake may begin.

use std::iter;
use std::sync::Arc;

use ursula_common::Millis;

use crate::cursors::{Cursor, CursorMap};
use crate::limits::{AT_ONCE_MAX, SHORT_LIST_MAX};
use crate::retry_order::Lane;
use crate::stalls::Stalled;
use crate::state::State;
use crate::tails::{Stream, Tails};

/// The lanes whose streams get another attempt.
const RETRY_LANES: [Lane; 3] = [Lane::Paused, Lane::Immediate, Lane::Suspect];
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
        self.located(tails).next().is_some() || self.first_retry().is_some_and(|(_, due)| due <= now.0)
    }

    /// A stream that has work, and neither a lease nor a pause.
    pub(crate) fn first_free(&self, tails: &Tails, now: Millis) -> Option<Arc<str>> {
        if let Some((name, _)) = self.fresh(tails).next() {
            return Some(name.clone());
        }

        let (name, _) = self.first_retry().filter(|(_, due)| *due <= now.0)?;
        Some(name.clone())
    }

    /// The ends of up to `count` free streams. Retries and other streams alternate, so that neither kind can starve the
    /// other. Workers claim all the time, so every pause holds for their claims.
    pub(crate) fn take_free(&self, tails: &Tails, count: usize, now: Millis, random: u128) -> Vec<(Arc<str>, Cursor)> {
        let due = |lane| {
            let due = self.retries_in(lane).take_while(move |(_, due)| *due <= now.0);
            due.take(AT_ONCE_MAX).filter_map(|(name, _)| tails.stream(name))
        };

        // A first retry must not wait for all streams whose pauses have ended during an outage.
        let prefers_immediate = (random >> 64).count_ones() % 2 == 1;
        let others = alternate(due(Lane::Paused), due(Lane::Immediate), prefers_immediate);
        let retries = due(Lane::Suspect).take(1).chain(others);

        let prefers_retry = random.count_ones() % 2 == 1;
        let streams = alternate(self.located(tails), retries, prefers_retry).take(count);

        streams.map(|(name, tail)| (name.clone(), self.end_of_work(name, tail))).collect()
    }

    /// The earliest time for the next wake; `None` without work.
    pub(crate) fn next_wake_at(&self, tails: &Tails) -> Option<Millis> {
        let earliest = match self.fresh(tails).next() {
            Some(_) => 0,
            None => self.first_retry()?.1,
        };
        Some(Millis(earliest.max(self.stalls.retry_at)))
    }

    /// The ends of the streams that a wake of the whole subscription hands out. `short_list` is the length of a short list.
    pub(crate) fn hand_out(&self, tails: &Tails, short_list: Option<usize>, now: Millis) -> CursorMap {
        let is_due = |stalled: &Stalled| stalled.retry_at <= now.0;
        let retries_max = if short_list.is_some() { SHORT_LIST_MAX } else { HANDED_OUT_MAX };

        let next = RETRY_LANES.into_iter().flat_map(|lane| self.retries_in(lane).take(retries_max));
        let next = next.filter(|(name, _)| tails.get(name).is_some());
        let next = next.filter_map(|(name, _)| Some((name, self.stalls.streams.get(name)?)));
        let retries = by_time(next.filter(|(_, stalled)| is_due(stalled) || stalled.firm_ms.is_none()), now);

        let retried = retries.iter().filter_map(|(name, _)| tails.stream(name));
        let mut fresh = self.located(tails).peekable();
        let end = |(name, tail): Stream<'_>| (name.clone(), self.end_of_work(name, tail));
        let Some(streams_max) = short_list else {
            return fresh.take(HANDED_OUT_MAX).chain(retried.take(HANDED_OUT_MAX)).map(end).collect();
        };
        // After a failure the other streams go first.
        let is_retry_next = self.stalls.wakes == 0 && retries.first().is_some_and(|(_, stalled)| is_due(stalled));
        let streams: Vec<Stream<'_>> = if is_retry_next || fresh.peek().is_none() {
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

    /// The streams with work that have no lease and are not stalled, in the order of the queue. There are none while a
    /// failure of theirs could not be remembered.
    fn fresh<'a>(&'a self, tails: &'a Tails) -> impl Iterator<Item = Stream<'a>> {
        let has_room = !self.is_full(tails.sizes());
        let waiting = tails.waiting(self).take_while(move |_| has_room);

        waiting.filter(|(name, _)| !self.leases.has_stream(name))
    }

    fn located<'a>(&'a self, tails: &'a Tails) -> impl Iterator<Item = Stream<'a>> {
        self.fresh(tails).filter(|(name, tail)| self.is_located(name, tail))
    }

    /// The streams of a lane that can get their next attempt, each with the end of its pause. At most one suspect stream is
    /// leased at a time, so that a poison message does not turn those of the other streams of its worker into dead letters.
    fn retries_in(&self, lane: Lane) -> impl Iterator<Item = (&Arc<str>, u64)> {
        let must_wait = lane == Lane::Suspect && self.stalls.lane(Lane::LeasedSuspect).next().is_some();

        self.stalls.lane(lane).take_while(move |_| !must_wait)
    }

    /// The stream whose pause ends first, and when.
    fn first_retry(&self) -> Option<(&Arc<str>, u64)> {
        let firsts = RETRY_LANES.into_iter().filter_map(|lane| self.retries_in(lane).next());

        firsts.min_by_key(|(_, due)| *due)
    }
}

/// The items of both in turns, and then the rest of the longer one.
fn alternate<T>(
    mut first: impl Iterator<Item = T>,
    mut second: impl Iterator<Item = T>,
    mut prefers_second: bool,
) -> impl Iterator<Item = T> {
    iter::from_fn(move || {
        let next = if prefers_second {
            second.next().or_else(|| first.next())
        } else {
            first.next().or_else(|| second.next())
        };
        prefers_second = !prefers_second;
        next
    })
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

//! The order in which the leader finds due timers, and the queries about timers. As in `indexes.rs`, memory has the
//! entries of changed streams, and tables those of the others. No command reads this order.

use std::ops::Bound;
use std::sync::Arc;

use ursula_common::verb::{FireTimer, ListedTimer, TimerClock, TimerList};
use ursula_common::{Error, Millis, StreamId, StreamKey};

use crate::entries::TIMER;
use crate::indexes::{Deadline, stored_order};
use crate::skew::Skew;
use crate::stream::Stream;
use crate::streams::merged;
use crate::{SharedMap, State, View};

/// No entry is earlier.
pub(crate) const FIRST_ENTRY: Deadline = (Millis(0), StreamId(0));

/// The streams with pending timers. Derived from the streams.
#[derive(Debug, Clone, Default)]
pub(crate) struct TimerOrder {
    /// The number of pending timers, also in tables.
    pub(crate) pending: usize,
    pub(crate) changed: SharedMap<Deadline, StreamKey>,
    /// No current entry in tables is earlier; `None` if there is none. Only scans move it forward.
    pub(crate) first_stored: Option<Deadline>,
}

/// How far the entries in tables are known to be outdated.
#[derive(Debug)]
pub struct TimerProgress {
    first_stored: Option<Deadline>,
    tables_version: Arc<()>,
}

impl TimerOrder {
    /// Counts the timers of a changed stream, and adds its entry.
    pub(crate) fn add(&mut self, key: &StreamKey, stream: &Stream) {
        self.pending += stream.pending_timers().len();
        self.add_entry(key, stream);
    }

    pub(crate) fn add_entry(&mut self, key: &StreamKey, stream: &Stream) {
        if let Some(entry) = stream.timer_entry() {
            self.changed.insert(entry, key.clone());
        }
    }

    /// Undoes [`TimerOrder::add`].
    pub(crate) fn remove(&mut self, stream: &Stream) {
        self.pending -= stream.pending_timers().len();
        if let Some(entry) = stream.timer_entry() {
            self.changed.remove(&entry);
        }
    }

    /// Notes that tables have got the entries of the changed streams.
    pub(crate) fn settle(&mut self) {
        self.first_stored = self.first();
        self.changed = SharedMap::default();
    }

    fn first(&self) -> Option<Deadline> {
        let changed = self.changed.first().map(|(first, _)| *first);
        changed.into_iter().chain(self.first_stored).min().filter(|_| self.pending > 0)
    }
}

impl Stream {
    /// Its place in the order of timers.
    pub(crate) fn timer_entry(&self) -> Option<Deadline> {
        self.timers().filter(|timers| !timers.pending.is_empty()).map(|timers| (timers.indexed, self.id))
    }
}

impl State {
    /// When the leader should look for due timers. It may be too early, never too late. Timers wait while the group
    /// accepts no writes.
    pub fn next_timer(&self) -> Option<Millis> {
        self.timers.first().filter(|_| self.accepts_writes()).map(|(at, _)| at)
    }

    /// Whether [`TimerRotation::next_batch`](crate::TimerRotation::next_batch) would read tables.
    pub fn needs_timer_scan(&self, now: Millis) -> bool {
        self.timers.first_stored.is_some_and(|(at, _)| at <= now)
    }

    /// Lets the next scan skip the entries that a scan of a copy has found outdated, unless a flush has come in between.
    pub fn finish_timer_scan(&mut self, progress: &TimerProgress) {
        if Arc::ptr_eq(&progress.tables_version, &self.streams.reader.version) {
            self.timers.first_stored = progress.first_stored;
        }
    }
}

impl View<'_> {
    /// The entries from a place on whose timers may be due, from memory and tables. An outdated entry has no key.
    pub(crate) fn due_entries(
        &self,
        from: Deadline,
        now: Millis,
    ) -> impl Iterator<Item = (Deadline, Option<StreamKey>)> {
        let changed = self.timers.changed.iter_from(Bound::Included(&from));
        let changed = changed.map(|(entry, key)| (*entry, Some(key.clone())));

        merged(changed, self.stored_timers(from, now)).take_while(move |((at, _), _)| *at <= now)
    }

    /// The earliest stream whose timers may be due. It passes at most `entries_max` outdated entries in tables.
    pub(crate) fn oldest_due(&self, now: Millis, entries_max: usize) -> (Option<(Deadline, StreamKey)>, TimerProgress) {
        let tables_version = self.streams.reader.version.clone();
        let mut progress = TimerProgress { first_stored: self.timers.first_stored, tables_version };

        let mut stored = None;
        if self.needs_timer_scan(now) {
            let mut entries = self.stored_timers(FIRST_ENTRY, now).enumerate();
            let stop = entries.find(|(passed, ((at, _), key))| key.is_some() || *at > now || *passed == entries_max);
            // The next scan begins at this entry, because the op for its stream may never be committed.
            progress.first_stored = stop.as_ref().map(|(_, (entry, _))| *entry);
            stored = stop.and_then(|(_, (entry, key))| Some((entry, key?)));
        }

        let changed = self.timers.changed.first().map(|(entry, key)| (*entry, key.clone()));
        let oldest = stored.into_iter().chain(changed).min_by_key(|(entry, _)| *entry);

        (oldest.filter(|((at, _), _)| *at <= now), progress)
    }

    /// Reads no table unless [`State::needs_timer_scan`].
    fn stored_timers(&self, from: Deadline, now: Millis) -> impl Iterator<Item = (Deadline, Option<StreamKey>)> {
        let first = self.timers.first_stored.filter(|_| self.needs_timer_scan(now));
        let entries = stored_order(&self.streams.reader, TIMER, first.map(|first| first.max(from)));

        entries.map(|(entry, key)| (entry, key.filter(|key| self.streams.changed.get(key).is_none())))
    }

    /// The op for a stream whose timers may be due, and the deadline of its next timer.
    pub fn timer_op(&self, key: &StreamKey, clock: TimerClock) -> Option<(FireTimer, Millis)> {
        let stream = self.stream(key)?;
        let next = stream.timers()?.next(clock.available_since, self.skew)?;
        let due = next.due(clock.available_since, self.skew);
        let body = if due <= clock.now { next.timer.body.clone() } else { Default::default() };
        Some((FireTimer { key: key.clone(), body, clock }, due))
    }

    /// The timers of a stream.
    ///
    /// # Errors
    /// Those of [`View::info`].
    pub fn list_timers(&self, key: &StreamKey, clock: TimerClock) -> Result<TimerList, Error> {
        let content_type = self.info(key, clock.now)?.content_type;
        let stream = self.stream(key).ok_or(Error::StreamNotFound)?;
        let incomplete = stream.timers().and_then(|timers| timers.incomplete.clone());
        let pending = listed(&stream, clock.available_since, self.skew);
        Ok(TimerList {
            content_type,
            now: self.skew.clock_time(clock.now),
            pending,
            incomplete,
            ahead_ms: self.skew.ms,
        })
    }
}

/// The pending timers of a stream, in the order in which they would fire. Their deadlines are in the time of the clocks.
pub(crate) fn listed(stream: &Stream, available_since: Millis, skew: Skew) -> Vec<ListedTimer> {
    let mut listed = Vec::new();
    for pending in stream.pending_timers() {
        let due = skew.clock_time(pending.due(available_since, skew));
        listed.push(ListedTimer { timer: (*pending.timer).clone(), due });
    }
    listed.sort_by_key(|listed| listed.due);
    listed
}

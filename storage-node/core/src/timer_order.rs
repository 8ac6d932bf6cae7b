//! The order in which the leader finds due timers, and the queries about timers. As in `indexes.rs`, memory has the
//! entries of changed streams, and tables those of the others. No command reads this order.

use std::sync::Arc;

use ursula_common::verb::{FireTimer, ListedTimer, TimerClock, TimerList};
use ursula_common::{Error, Millis, StreamKey};

use crate::entries::TIMER;
use crate::indexes::{Deadline, stored_order};
use crate::skew::Skew;
use crate::stream::Stream;
use crate::{SharedMap, State, View};

/// A scan passes at most this many entries for each stream that it may find.
const SCANNED_ENTRIES_PER_STREAM: usize = 32;

/// The streams with pending timers. Derived from the streams.
#[derive(Debug, Clone, Default)]
pub(crate) struct TimerOrder {
    /// The number of pending timers, also in tables.
    pub(crate) pending: usize,
    pub(crate) changed: SharedMap<Deadline, StreamKey>,
    /// No current entry in tables is earlier; `None` if there is none. Only scans move it forward.
    pub(crate) first_stored: Option<Deadline>,
}

/// What [`View::scan_timers`] has found in tables.
#[derive(Debug)]
pub struct TimerScan {
    /// Streams whose timers may be due.
    pub streams: Vec<StreamKey>,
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

    /// Changed streams whose timers may be due, the earliest first.
    pub fn due_in_memory(&self, now: Millis) -> impl Iterator<Item = &StreamKey> {
        self.timers.changed.iter().take_while(move |((at, _), _)| *at <= now).map(|(_, key)| key)
    }

    /// Whether other streams may have due timers, which [`View::scan_timers`] finds.
    pub fn needs_timer_scan(&self, now: Millis) -> bool {
        self.timers.first_stored.is_some_and(|(at, _)| at <= now)
    }

    /// Lets the next scan skip the entries that a scan of a copy has found outdated, unless a flush has come in between.
    pub fn finish_timer_scan(&mut self, scan: &TimerScan) {
        if Arc::ptr_eq(&scan.tables_version, &self.streams.reader.version) {
            self.timers.first_stored = scan.first_stored;
        }
    }
}

impl View<'_> {
    /// Looks in tables for up to `limit` streams whose timers may be due. It may stop before the first one.
    pub fn scan_timers(&self, now: Millis, limit: usize) -> TimerScan {
        let tables_version = self.streams.reader.version.clone();
        let mut scan = TimerScan { streams: Vec::new(), first_stored: None, tables_version };
        for (passed, (entry, key)) in stored_order(&self.streams.reader, TIMER, self.timers.first_stored).enumerate() {
            if entry.0 > now || scan.streams.len() == limit || passed == limit * SCANNED_ENTRIES_PER_STREAM {
                scan.first_stored.get_or_insert(entry);
                break;
            }
            if let Some(key) = key.filter(|key| self.streams.changed.get(key).is_none()) {
                // The op for this stream may never be committed.
                scan.first_stored.get_or_insert(entry);
                scan.streams.push(key);
            }
        }
        scan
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

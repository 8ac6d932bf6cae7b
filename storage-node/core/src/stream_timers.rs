//! The timers in the record of one stream, and when they are due. Knows nothing about commands.

use std::sync::Arc;

use bytes::Bytes;
use ursula_common::Millis;
use ursula_common::limits::{TIMER_KEYS_MAX, TIMERS_BYTES_MAX, TIMERS_MAX};
use ursula_common::verb::{Timer, TimerClock, TimerTime};

use crate::skew::Skew;
use crate::stream::Stream;

/// After an outage, writers get their idle time again, but no more than this. Otherwise a daily election would keep a
/// timer of a week from ever firing.
const IDLE_RESTART_MS_MAX: u64 = 10 * 60 * 1000;
/// An estimate of the memory of a timer without its bytes.
const TIMER_BYTES: usize = 320;

/// What a stream knows about timers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct StreamTimers {
    /// In the order in which they were set.
    pub(crate) pending: Vec<PendingTimer>,
    /// Hashes of the last idempotency keys, oldest first.
    pub(crate) keys: Vec<u64>,
    /// The time under which the stream is in the order of timers. No timer is due earlier, so that an append need not
    /// update that order.
    pub(crate) indexed: Millis,
    /// The id of the last timer that had to skip an effect.
    pub(crate) incomplete: Option<Arc<str>>,
}

/// A timer that has not fired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PendingTimer {
    pub(crate) timer: Arc<Timer>,
    /// When it was set; for an idle timer, the last append or renewal since then.
    pub(crate) since: Millis,
    /// The hash of the idempotency key that set it.
    pub(crate) key: Option<u64>,
}

impl PendingTimer {
    pub(crate) fn new(timer: Timer, since: Millis, key: Option<u64>) -> PendingTimer {
        // A slice would keep its whole entry or checkpoint in memory.
        let body = Bytes::copy_from_slice(&timer.body);
        PendingTimer { timer: Arc::new(Timer { body, ..timer }), since, key }
    }

    /// Its deadline in the time of the group, if clients have been able to write since `available_since`.
    pub(crate) fn due(&self, available_since: Millis, skew: Skew) -> Millis {
        let after = |start: Millis, ms: u64| Millis(start.0.saturating_add(ms));
        match self.timer.time {
            TimerTime::After(ms) => after(self.since, ms),
            TimerTime::At(at) => skew.group_time(at).max(self.since),
            TimerTime::Idle(ms) => after(self.since, ms).max(after(available_since, ms.min(IDLE_RESTART_MS_MAX))),
        }
    }

    /// When the leader must look at it again.
    fn next_look(&self, clock: TimerClock, skew: Skew) -> Millis {
        match self.timer.time {
            TimerTime::At(at) => skew.next_look(at, clock.now).max(self.since),
            TimerTime::After(_) | TimerTime::Idle(_) => self.due(clock.available_since, skew),
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        matches!(self.timer.time, TimerTime::Idle(_))
    }
}

impl StreamTimers {
    /// The timer that fires first. Of two with the same deadline, that is the one that was set first.
    pub(crate) fn next(&self, available_since: Millis, skew: Skew) -> Option<&PendingTimer> {
        self.pending.iter().min_by_key(|pending| pending.due(available_since, skew))
    }

    pub(crate) fn get(&self, id: &str) -> Option<&PendingTimer> {
        self.pending.iter().find(|pending| *pending.timer.id == *id)
    }

    pub(crate) fn remove(&mut self, id: &str) {
        self.pending.retain(|pending| *pending.timer.id != *id);
    }

    /// Whether a timer stays within the limits, in place of the one with its id.
    pub(crate) fn has_room_for(&self, timer: &Timer) -> bool {
        let others = || self.pending.iter().filter(|pending| pending.timer.id != timer.id);
        let bytes: usize = others().map(|pending| pending.timer.bytes()).sum();
        others().count() < TIMERS_MAX && bytes + timer.bytes() <= TIMERS_BYTES_MAX
    }

    pub(crate) fn knows(&self, key: u64) -> bool {
        self.keys.contains(&key) || self.pending.iter().any(|pending| pending.key == Some(key))
    }

    pub(crate) fn remember(&mut self, key: Option<u64>) {
        self.keys.extend(key);
        if self.keys.len() > TIMER_KEYS_MAX {
            self.keys.remove(0);
        }
    }

    /// Restarts the idle time of all timers.
    pub(crate) fn postpone(&mut self, now: Millis) {
        for pending in self.pending.iter_mut().filter(|pending| pending.is_idle()) {
            pending.since = pending.since.max(now);
        }
    }

    /// Sets `indexed` to the time when the next timer may be due.
    pub(crate) fn reindex(&mut self, clock: TimerClock, skew: Skew) {
        self.indexed = self.pending.iter().map(|pending| pending.next_look(clock, skew)).min().unwrap_or_default();
    }

    /// The bytes that the timers will append. They count in the quota from the start, so that no timer is refused later.
    pub(crate) fn body_bytes(&self) -> u64 {
        self.pending.iter().map(|pending| pending.timer.body.len() as u64).sum()
    }

    /// An estimate of their memory.
    pub(crate) fn weight(&self) -> usize {
        let pending: usize = self.pending.iter().map(|pending| TIMER_BYTES + pending.timer.bytes()).sum();
        size_of::<StreamTimers>() + size_of_val(&self.keys[..]) + pending
    }
}

impl Stream {
    /// The timers that have not fired.
    pub(crate) fn pending_timers(&self) -> &[PendingTimer] {
        self.timers().map_or(&[], |timers| &timers.pending)
    }
}

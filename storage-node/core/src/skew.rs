//! How far the time of a group is ahead of the clocks. Commit times and durations use the time of the group, which never
//! goes back. Absolute deadlines are meant in the time of the clocks. See `docs/adr/0073-groups-record-their-skew.md`.

use std::time::Duration;

use ursula_common::Millis;
use ursula_common::limits::{CLOCKS_DIFFER_MS_MAX, SKEW_DECAY_PART};
use ursula_common::verb::Reply;

use crate::State;

/// The shortest wait between two looks at a deadline that the clocks have not reached.
const WAIT_MS_MIN: u64 = 100;
/// Otherwise the longest wait is this part of the time since the clocks fell back.
const WAIT_PART: u64 = 4;

/// The difference between the time of a group and that of the clocks. It is zero unless a clock was wrong.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Skew {
    pub(crate) ms: u64,
    /// The time of the group when the clocks last fell back; zero if they never did.
    pub(crate) since: Millis,
}

impl Skew {
    /// Notes that the clocks show `clock` when the time of the group is `now`.
    pub(crate) fn record(&mut self, now: Millis, clock: Millis) {
        let ms = now.0.saturating_sub(clock.0);
        let is_new = self.ms == 0 && ms > 0;
        if is_new || ms.saturating_sub(self.ms) > CLOCKS_DIFFER_MS_MAX {
            self.since = now;
        }
        self.ms = ms;
    }

    /// The time of the group when the clocks show this time.
    pub(crate) fn group_time(self, clock: Millis) -> Millis {
        Millis(clock.0.saturating_add(self.ms))
    }

    /// The time of the clocks when the group has this time.
    pub(crate) fn clock_time(self, time: Millis) -> Millis {
        Millis(time.0.saturating_sub(self.ms))
    }

    /// The place of an absolute deadline in an order by the time of the group. It is after `now` unless the deadline is due.
    ///
    /// The skew may shrink before then, and nothing moves the entry. So the entry allows for the decay, and it comes up
    /// early while the skew is young: the clocks may be the wrong ones, and be set forward again.
    pub(crate) fn next_look(self, deadline: Millis, now: Millis) -> Millis {
        if deadline > now {
            return deadline;
        }
        let due = self.group_time(deadline);
        if due <= now {
            return due;
        }

        let left = due.0 - now.0;
        let left_with_decay = left - left / SKEW_DECAY_PART;
        let age = now.0.saturating_sub(self.since.0);
        let wait_max = WAIT_MS_MIN.max(age / WAIT_PART);
        Millis(now.0 + left_with_decay.min(wait_max))
    }
}

/// Records the time of the clocks. During an import, a later time is that of the old cluster, and the group continues it.
pub(crate) fn record(state: &mut State, clock: Millis) -> Reply {
    if state.is_importing() && clock > state.now {
        let own_clock = state.skew.clock_time(state.now);
        state.now = clock;
        state.skew.record(state.now, own_clock);
    } else {
        state.skew.record(state.now, clock);
    }
    Reply::Done
}

impl State {
    /// How far the time of the group was ahead of the clocks when its leader last recorded them.
    pub fn skew(&self) -> Duration {
        Duration::from_millis(self.skew.ms)
    }

    /// The latest commit time of its streams. Only after a restore can it be later than [`State::now`].
    pub fn latest_commit_time(&self) -> Millis {
        self.last_stamp.time()
    }
}

//! Indexes of the stalled streams, so that no decision walks them. They are derived from the state, and not stored.

use std::ops::Bound;
use std::sync::Arc;

use ursula_common::SharedMap;

/// What a stalled stream waits for. Each lane is in the order of the ends of its pauses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// The end of its pause, and then a worker.
    Paused,
    /// A worker. It has no pause, and so no time that could be compared with those of other streams.
    Immediate,
    /// Its last attempt, which only one such stream may have at a time.
    Suspect,
    /// The move of its message to the dead-letter stream.
    GivenUp,
    /// The end of its own lease.
    Leased,
    /// The same for a suspect stream.
    LeasedSuspect,
}

impl Lane {
    /// The lanes whose first streams a decision may need.
    pub(crate) const WAITING: [Lane; 4] = [Lane::Paused, Lane::Immediate, Lane::Suspect, Lane::GivenUp];
    const ALL: [Lane; 6] =
        [Lane::Paused, Lane::Immediate, Lane::Suspect, Lane::GivenUp, Lane::Leased, Lane::LeasedSuspect];
}

/// What the indexes have of a stalled stream.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Indexed {
    pub(crate) retry_at: u64,
    /// When its pause began, at the latest.
    pub(crate) paused_at: u64,
    pub(crate) attempts: u32,
    pub(crate) has_error: bool,
    pub(crate) text_bytes: usize,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RetryOrder {
    /// The lane, the end of the pause, the attempts and the name.
    by_due: SharedMap<(Lane, u64, u32, Arc<str>), ()>,
    /// Whether the move to the dead-letter stream has failed, the attempts and the name.
    by_severity: SharedMap<(bool, u32, Arc<str>), ()>,
    /// The number of pauses that began in each second.
    beginnings: SharedMap<u64, usize>,
    /// The streams with at least one attempt.
    pub(crate) attempted: usize,
    /// The bytes of all reasons.
    pub(crate) text_bytes: usize,
}

impl RetryOrder {
    pub(crate) fn add(&mut self, name: &Arc<str>, stream: Indexed, lane: Lane) {
        self.by_due.insert((lane, stream.retry_at, stream.attempts, name.clone()), ());
        self.by_severity.insert((stream.has_error, stream.attempts, name.clone()), ());
        *self.beginnings.get_or_insert_with(&(stream.paused_at / 1000), || 0) += 1;

        self.attempted += usize::from(stream.attempts > 0);
        self.text_bytes += stream.text_bytes;
    }

    /// Undoes [`RetryOrder::add`].
    pub(crate) fn remove(&mut self, name: &Arc<str>, stream: Indexed) {
        self.leave_lane(name, stream);
        self.by_severity.remove(&(stream.has_error, stream.attempts, name.clone()));

        let second = stream.paused_at / 1000;
        match self.beginnings.get_mut(&second) {
            Some(count) if *count > 1 => *count -= 1,
            Some(_) | None => drop(self.beginnings.remove(&second)),
        }

        self.attempted -= usize::from(stream.attempts > 0);
        self.text_bytes -= stream.text_bytes;
    }

    pub(crate) fn change_lane(&mut self, name: &Arc<str>, stream: Indexed, lane: Lane) {
        self.leave_lane(name, stream);
        self.by_due.insert((lane, stream.retry_at, stream.attempts, name.clone()), ());
    }

    /// The streams of a lane, each with the end of its pause.
    pub(crate) fn lane(&self, lane: Lane) -> impl Iterator<Item = (&Arc<str>, u64)> {
        let first = (lane, 0, 0, Arc::default());
        let places = self.by_due.iter_from(Bound::Included(&first)).map(|(place, ())| place);

        places.take_while(move |(own, ..)| *own == lane).map(|(_, retry_at, _, name)| (name, *retry_at))
    }

    /// A stream whose message cannot be moved to the dead-letter stream, or else the one with the most attempts.
    pub(crate) fn worst(&self) -> Option<&Arc<str>> {
        let ((_, _, name), ()) = self.by_severity.iter().next_back()?;
        Some(name)
    }

    /// When the latest pause began, rounded down to a second.
    pub(crate) fn latest_beginning(&self) -> u64 {
        self.beginnings.iter().next_back().map_or(0, |(second, _)| second * 1000)
    }

    fn leave_lane(&mut self, name: &Arc<str>, stream: Indexed) {
        for lane in Lane::ALL {
            if self.by_due.remove(&(lane, stream.retry_at, stream.attempts, name.clone())).is_some() {
                return;
            }
        }
    }
}

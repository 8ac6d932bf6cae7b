//! Which clock gives the time of a node's groups. A node starts with the time of its machine, however wrong that is, and
//! one entry with a time in the future would expire streams for good. Reads no wall clock.

use tokio::time::Instant;
use ursula_common::Millis;

use super::clocks::{ahead_of_most, difference, is_wrong};

/// The time of a clock at one instant. Jumps of this node's clock do not affect it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reading {
    pub(crate) time: Millis,
    pub(crate) at: Instant,
}

impl Reading {
    /// What that clock shows by now.
    pub(super) fn now(&self) -> Millis {
        self.time.after(self.at.elapsed())
    }
}

/// How a clock of this node compares with the same clock of the others.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Comparison {
    /// How many milliseconds it is ahead of most.
    pub(super) ahead_ms: i64,
    pub(super) trust: Trust,
}

impl Comparison {
    /// Compares again. `others` are the clocks of the nodes that report now.
    pub(super) fn update(&mut self, own: Millis, others: &[Millis]) {
        let differences = others.iter().map(|other| difference(*other, own)).collect();
        self.ahead_ms = ahead_of_most(self.ahead_ms, differences);
        self.trust = self.trust.after_report(own, self.ahead_ms, others);
    }

    /// Continues a confirmed time with the monotonic clock. The own clock is about to follow a jump, and that must not
    /// reach a group before other nodes have confirmed it.
    pub(super) fn detach(&mut self, own: Millis) {
        if self.trust == Trust::Own {
            self.trust = Trust::Majority(Reading { time: own, at: Instant::now() });
        }
    }
}

/// The result of comparing the clock of this node with others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Trust {
    /// No other node has reported since the start.
    #[default]
    Unchecked,
    /// Only one other node has reported since the start, with a different time.
    Disputed(Reading),
    /// The own clock agrees with most others.
    Own,
    /// The own clock is wrong or has jumped, and this is the time of most nodes.
    Majority(Reading),
}

impl Trust {
    /// The trust after a report. `others` are the clocks of the nodes that report now, and `own` is `ahead_ms` ahead of
    /// most of them.
    fn after_report(self, own: Millis, ahead_ms: i64, others: &[Millis]) -> Trust {
        let reading = |time| Reading { time, at: Instant::now() };
        let is_decided = matches!(self, Trust::Own | Trust::Majority(_));
        let is_tie = |other: Millis| is_wrong(difference(other, own));
        match *others {
            [] if is_decided => self,
            [other] if is_tie(other) && is_decided => self,
            [other] if is_tie(other) => Trust::Disputed(reading(other)),
            _ if is_wrong(ahead_ms) => Trust::Majority(reading(Millis(own.0.saturating_add_signed(-ahead_ms)))),
            _ => Trust::Own,
        }
    }

    /// The time for a group with other members, whose last entry has the time `last`. `None` while it is unknown.
    pub(super) fn time(self, own: Millis, last: Millis) -> Option<Millis> {
        match self {
            Trust::Own => Some(own),
            Trust::Majority(majority) => Some(majority.now()),
            // The last entry confirms the clock after a quick restart.
            Trust::Unchecked => (!is_wrong(difference(own, last))).then_some(own),
            Trust::Disputed(other) => {
                // Late expiry loses nothing. But a clock that is behind the last entry is the wrong one.
                let earlier = own.min(other.now());
                let later = own.max(other.now());
                let is_behind = earlier < last && is_wrong(difference(earlier, last));
                Some(if is_behind { later } else { earlier })
            }
        }
    }
}

#[cfg(test)]
mod tests;

//! Decides when an object is rewritten without its garbage: bytes and names of deleted streams, and trimmed bytes.
//!
//! A rewrite drops all garbage, so no garbage is older than its object. An object with garbage is therefore due when
//! its own age approaches the deadline. That needs no record of deletions, survives changes of the leader, and
//! rewrites an object at most once in that time.

use std::time::Duration;

use ursula_common::Millis;

/// What an object contains that is not needed any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Usage {
    /// The stored size of its records, and those among them that are deleted or trimmed.
    pub(crate) bytes: u64,
    pub(crate) garbage_bytes: u64,
    /// Whether it has the name of a deleted stream, or may have.
    pub(crate) has_deleted_names: bool,
    pub(crate) written: Millis,
}

impl Usage {
    pub(crate) fn has_garbage(&self) -> bool {
        self.garbage_bytes > 0 || self.has_deleted_names
    }
}

/// The timing that meets a deadline.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PurgePlan {
    /// The interval of the rounds that check all objects.
    pub(crate) interval: Duration,
    /// An object with garbage is rewritten from this age on.
    age: Duration,
}

impl PurgePlan {
    /// Garbage leaves the store within `deadline`, if a replaced object is deleted after `grace`. Rounds have at most
    /// `interval_max` between them.
    pub(crate) fn new(deadline: Duration, grace: Duration, interval_max: Duration) -> PurgePlan {
        let time = deadline.saturating_sub(grace);
        let interval = interval_max.min(time / 4);
        // One interval passes until a round finds the object due. Another one is left for the work, and for a round
        // that a change of the leader interrupts.
        PurgePlan { interval, age: time - 2 * interval }
    }

    /// Whether to rewrite an object now: for the deadline, or because that frees more than it writes.
    pub(crate) fn is_due(&self, usage: &Usage, now: Millis) -> bool {
        usage.garbage_bytes > usage.bytes / 2 || (usage.has_garbage() && now.since(usage.written) >= self.age)
    }
}

#[cfg(test)]
mod tests;

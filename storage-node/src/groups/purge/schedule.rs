//! Decides when a purge begins. Pure.
//!
//! An erasure waits at most half of its deadline for the next purge. A quarter is for the grace period of replaced objects,
//! and a quarter for the work.

use std::time::Duration;

use ursula_common::Millis;
use ursula_stream_core::Purges;

/// Purges take at most about a tenth of the time, unless a deadline needs more.
const PAUSE_FACTOR: u32 = 10;
/// Each purge leaves a short segment on each core. So there are at most this many within the deadline of an erasure.
const PURGES_MAX: u32 = 1440;

/// The times within which data must be gone.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Deadlines {
    /// After an erasure.
    pub(crate) erase: Duration,
    /// After a deletion or a trim.
    pub(crate) delete: Duration,
}

impl Deadlines {
    /// The time from the end of a purge to the next one, if its rewriting took `work`.
    pub(super) fn pause(&self, work: Duration) -> Duration {
        // `is_due` has this limit too, but cannot apply it while the time of the last purge is ahead of the clock.
        (PAUSE_FACTOR * work).clamp(self.erase / PURGES_MAX, self.erase / 2)
    }

    /// Whether to begin a purge now.
    pub(super) fn is_due(&self, purges: &Purges, now: Millis, has_paused: bool) -> bool {
        let age = now.since(purges.done);
        let has_requests = purges.waiting.count > 0 || purges.held.count > 0;
        let is_wanted = has_requests && (has_paused || age >= self.erase / 2);
        purges.running.is_none() && purges.done > Millis(0) && (is_wanted || age >= self.delete / 2)
    }
}

#[cfg(test)]
mod tests;

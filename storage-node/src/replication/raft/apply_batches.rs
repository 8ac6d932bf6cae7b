//! Lets a follower apply entries in batches, by passing on the commit index only now and then. Reads no clock.
//!
//! Each new commit index costs a round through the tasks of openraft, and no client waits for the state of a follower.

use std::time::Duration;

use tokio::time::Instant;

/// The longest time between two batches while entries arrive.
const INTERVAL: Duration = Duration::from_millis(20);
/// A larger batch would delay the replies for the next entries.
const BYTES_MAX: usize = 32 << 10;

/// The entries that have arrived since the commit index was last passed on.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ApplyBatch {
    began: Option<Instant>,
    bytes: usize,
}

impl ApplyBatch {
    /// Counts an append request whose commands have `bytes` bytes. Returns whether the follower passes its commit index to
    /// openraft. A request without commands always passes the index on, because no further request may follow.
    pub(super) fn add(&mut self, bytes: usize, now: Instant) -> bool {
        self.bytes += bytes;
        let is_old = self.began.is_none_or(|began| now - began >= INTERVAL);
        let is_due = bytes == 0 || is_old || self.bytes >= BYTES_MAX;

        if is_due {
            *self = ApplyBatch { began: Some(now), bytes: 0 };
        }
        is_due
    }
}

#[cfg(test)]
mod tests;

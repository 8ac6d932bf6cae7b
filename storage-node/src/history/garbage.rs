//! Decides when an object is rewritten without its garbage: bytes and names of deleted streams, and trimmed bytes.
//!
//! A rewrite drops all garbage, so no garbage is older than its object. An object with garbage is therefore due when
//! its own age approaches the deadline. That needs no record of deletions, survives changes of the leader, and
//! rewrites an object at most once in that time.

use std::collections::BTreeSet;
use std::time::Duration;

use ursula_common::{Millis, StreamId};

/// Streams whose ids differ by a multiple of this share a bit in [`RemovedStreams`].
const STREAM_BITS: u64 = 1 << 24;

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

/// The removed streams that some objects still have, in at most 2 MiB. It may have more streams than were added.
#[derive(Debug, Default)]
pub(crate) struct RemovedStreams {
    words: Vec<u64>,
    has_all: bool,
}

impl RemovedStreams {
    pub(crate) fn add(&mut self, streams: &BTreeSet<StreamId>) {
        for (word, bit) in streams.iter().copied().map(place) {
            self.words.resize(self.words.len().max(word + 1), 0);
            self.words[word] |= bit;
        }
    }

    /// For an object that cannot be read.
    pub(crate) fn add_all(&mut self) {
        self.has_all = true;
    }

    pub(crate) fn may_have(&self, stream: StreamId) -> bool {
        let (word, bit) = place(stream);
        self.has_all || self.words.get(word).is_some_and(|word| word & bit != 0)
    }
}

fn place(stream: StreamId) -> (usize, u64) {
    ((stream.0 % STREAM_BITS / 64) as usize, 1 << (stream.0 % 64))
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

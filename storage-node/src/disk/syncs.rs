//! Finds out whether the disk of this node is slow, by comparison with others. Reads no clock.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The median of this many syncs ignores single slow ones.
const SAMPLES: usize = 5;
/// A log that has been idle for this long says nothing about its disk.
const VALID_FOR: Duration = Duration::from_secs(2);
/// A disk is slow if its syncs take this many times as long as those of the others,
const SLOW_FACTOR: u32 = 10;
/// and at least this long: a smaller difference does not matter to clients,
const SLOW_MIN: Duration = Duration::from_millis(50);
/// for this time.
const SLOW_FOR: Duration = Duration::from_secs(3);

/// The recent syncs of one log.
#[derive(Debug, Default)]
pub(crate) struct RecentSyncs {
    times: VecDeque<Duration>,
    last_ended: Option<Instant>,
}

impl RecentSyncs {
    pub(crate) fn record(&mut self, began: Instant, ended: Instant) {
        if self.times.len() == SAMPLES {
            self.times.pop_front();
        }
        self.times.push_back(ended - began);
        self.last_ended = Some(ended);
    }

    /// How long a sync usually takes now, if that is known.
    pub(crate) fn usual(&self, now: Instant) -> Option<Duration> {
        let usual = median(self.times.iter().copied().collect())?;
        (now <= self.last_ended? + usual + VALID_FOR).then_some(usual)
    }
}

/// Since when a log is much slower than those of other nodes.
#[derive(Debug, Default)]
pub(crate) struct Slowness(Option<Instant>);

impl Slowness {
    /// Compares the usual times of syncs. Returns whether the own ones have been slow for long enough.
    pub(crate) fn compare(&mut self, own: Option<Duration>, others: Vec<Duration>, now: Instant) -> bool {
        let limit = median(others).map(|others| SLOW_MIN.max(others.saturating_mul(SLOW_FACTOR)));
        let is_slow = own.zip(limit).is_some_and(|(own, limit)| own >= limit);
        if !is_slow {
            self.0 = None;
            return false;
        }
        let since = *self.0.get_or_insert(now);
        now >= since + SLOW_FOR
    }
}

/// Of two medians the larger one: a node is slow only if the others have a fast quorum.
fn median(mut times: Vec<Duration>) -> Option<Duration> {
    times.sort_unstable();
    times.get(times.len() / 2).copied()
}

#[cfg(test)]
mod tests;

//! A rate: as much as a second allows at once, and then as time passes.

use std::time::Duration;

use governor::nanos::Nanos;
use governor::state::{InMemoryState, NotKeyed, StateStore};

const SECOND: u64 = 1_000_000_000;
/// When to look again at a quota of zero, which may have been raised by then.
const ZERO_WAIT: Duration = Duration::from_secs(60);

/// The use of a rate by the generic cell rate algorithm, which stores only when the whole quota will be available again.
///
/// `governor` keeps this time. Its own limiter refuses for ever what exceeds the quota of a second. This one accepts a large body
/// while anything is left, and the requests after it wait until the excess is paid back.
pub(super) struct Rate {
    per_second: u64,
    /// In nanoseconds since the start of the gateway.
    full_at: InMemoryState,
}

impl Rate {
    /// A rate of which nothing is used.
    pub(super) fn new(per_second: u64) -> Rate {
        Rate { per_second, full_at: InMemoryState::default() }
    }

    /// Uses `units` if anything is left, also more than that. Returns `false` if nothing is left. `now` is the time since the start
    /// of the gateway.
    pub(super) fn take(&self, now: Duration, units: u64) -> bool {
        self.update(now, |used| (self.wait(used) == Duration::ZERO).then(|| used.saturating_add(self.time(units))))
    }

    /// Uses `units` that have arrived already.
    pub(super) fn add(&self, now: Duration, units: u64) {
        self.update(now, |used| Some(used.saturating_add(self.time(units))));
    }

    /// Makes `units` available again.
    pub(super) fn refund(&self, now: Duration, units: u64) {
        self.update(now, |used| Some(used.saturating_sub(self.time(units))));
    }

    /// The quota, what is left of it, and how long nothing will be left.
    pub(super) fn state(&self, now: Duration) -> (u64, u64, Duration) {
        let used = self.used(now);
        let left = u128::from(SECOND.saturating_sub(used)) * u128::from(self.per_second) / u128::from(SECOND);
        (self.per_second, left as u64, self.wait(used))
    }

    /// How long nothing is left if `used` is used.
    fn wait(&self, used: u64) -> Duration {
        match self.per_second {
            0 => ZERO_WAIT,
            per_second => Duration::from_nanos(used.saturating_add(SECOND.div_ceil(per_second)).saturating_sub(SECOND)),
        }
    }

    /// The time in which `units` become available.
    fn time(&self, units: u64) -> u64 {
        let nanos = u128::from(units) * u128::from(SECOND) / u128::from(self.per_second.max(1));
        u64::try_from(nanos).unwrap_or(u64::MAX)
    }

    /// What is used, as the time in which it becomes available again. More than a second is a debt.
    fn used(&self, now: Duration) -> u64 {
        let read = |full_at: Option<Nanos>| Err::<((), Nanos), u64>(full_at.map_or(0, Nanos::as_u64));
        let full_at = self.full_at.measure_and_replace(&NotKeyed::NonKey, read).err().unwrap_or_default();
        full_at.saturating_sub(nanos(now))
    }

    /// Replaces what is used by the result of `change`. Returns `false` if there is none.
    fn update(&self, now: Duration, change: impl Fn(u64) -> Option<u64>) -> bool {
        let now = nanos(now);
        let replace = |full_at: Option<Nanos>| {
            let used = full_at.map_or(0, |full_at| full_at.as_u64().saturating_sub(now));
            change(used).map(|used| ((), Nanos::from(now.saturating_add(used)))).ok_or(())
        };
        self.full_at.measure_and_replace(&NotKeyed::NonKey, replace).is_ok()
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;

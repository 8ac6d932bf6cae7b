//! Notices that this process has slept: it was stopped or frozen, or its machine was suspended. Connections may have died without
//! a word meanwhile, and that time was not spent on retries.
//!
//! While anything waits, one task looks at the clocks four times a second. A gap of five seconds between two looks is a sleep.
//! The monotonic clock of a suspended machine may stand still, so the wall clock counts, too.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const TICK: Duration = Duration::from_millis(250);
/// A shorter gap is left to hedged requests and heartbeats.
const GAP_MIN: Duration = Duration::from_secs(5);

/// The sleeps of one client.
#[derive(Debug)]
pub(super) struct Sleeps {
    state: Mutex<State>,
    /// When the process woke last.
    woke_at: watch::Sender<Option<Instant>>,
}

#[derive(Debug)]
struct State {
    looked_at: (Instant, SystemTime),
    is_ticking: bool,
    /// Sleeps, and times as long in which nothing waited.
    gaps: u64,
}

/// Learns of the sleeps after its beginning.
#[derive(Debug)]
pub(crate) struct SleepWatch {
    sleeps: Arc<Sleeps>,
    woke_at: watch::Receiver<Option<Instant>>,
}

impl Sleeps {
    pub(super) fn new() -> Sleeps {
        let state = State { looked_at: clocks(), is_ticking: false, gaps: 0 };
        Sleeps { state: Mutex::new(state), woke_at: watch::Sender::new(None) }
    }

    /// The number of gaps so far. A connection from before the last one may be dead.
    pub(super) fn gaps(&self) -> u64 {
        self.look().gaps
    }

    /// Needs a runtime.
    pub(super) fn watch(self: &Arc<Sleeps>) -> SleepWatch {
        let mut state = self.look();
        let watch = SleepWatch { sleeps: self.clone(), woke_at: self.woke_at.subscribe() };
        let was_ticking = std::mem::replace(&mut state.is_ticking, true);
        drop(state);

        if !was_ticking {
            tokio::spawn(Ticker(Some(self.clone())).run());
        }
        watch
    }

    fn look(&self) -> MutexGuard<'_, State> {
        let mut state = self.state();
        let (now, wall) = clocks();
        let (before, wall_before) = std::mem::replace(&mut state.looked_at, (now, wall));

        let gap = (now - before).max(wall.duration_since(wall_before).unwrap_or_default());
        if gap >= GAP_MIN {
            state.gaps += 1;
            if state.is_ticking {
                self.woke_at.send_replace(Some(now));
            }
        }
        state
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SleepWatch {
    /// Completes once for each sleep. Safe to cancel.
    pub(crate) async fn woke(&mut self) {
        // This watch keeps the sender alive.
        _ = self.woke_at.changed().await;
    }

    /// The time since `begin`, or since the process woke if that is later.
    pub(crate) fn awake_since(&self, begin: Instant) -> Duration {
        drop(self.sleeps.look());
        self.woke_at.borrow().map_or(begin, |woke_at| woke_at.max(begin)).elapsed()
    }
}

/// Looks at the clocks while there is a watch. `None` once it has stopped.
struct Ticker(Option<Arc<Sleeps>>);

impl Ticker {
    async fn run(mut self) {
        while let Some(sleeps) = &self.0 {
            sleep(TICK).await;

            let mut state = sleeps.look();
            state.is_ticking = sleeps.woke_at.receiver_count() > 0;
            if !state.is_ticking {
                drop(state);
                self.0 = None;
            }
        }
    }
}

/// The runtime has ended, and a later one needs a new ticker.
impl Drop for Ticker {
    fn drop(&mut self) {
        if let Some(sleeps) = &self.0 {
            sleeps.state().is_ticking = false;
        }
    }
}

fn clocks() -> (Instant, SystemTime) {
    #[expect(clippy::disallowed_methods, reason = "only this clock is sure to advance while the machine is suspended")]
    (Instant::now(), SystemTime::now())
}

#[cfg(test)]
mod tests;

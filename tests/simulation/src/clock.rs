//! The wall clock of a machine: simulated time plus an error.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use time::OffsetDateTime;
use ursula_common::clock::SteadyClock;
use ursula_common::{Clock, Millis};

/// The wall-clock time at which simulations start.
const BEGIN_MS: i64 = 1_700_000_000_000;

/// The correct time of day.
pub(crate) fn time_of_day() -> OffsetDateTime {
    let elapsed = turmoil::sim_elapsed().unwrap_or_default();
    OffsetDateTime::UNIX_EPOCH + Duration::from_millis(BEGIN_MS.unsigned_abs()) + elapsed
}

/// A wall clock with an error.
#[derive(Debug, Default)]
pub(crate) struct SimulatedClock {
    wrong_by_ms: AtomicI64,
    /// The rules by which real processes follow their clock. Without them, jumps reach the state machine unfiltered.
    steady: Option<Mutex<SteadyClock>>,
}

impl SimulatedClock {
    /// A clock that is followed like those of real processes.
    pub(crate) fn steady() -> SimulatedClock {
        SimulatedClock { steady: Some(Mutex::default()), ..SimulatedClock::default() }
    }

    /// A new process starts with the time of its machine, however wrong that is.
    pub(crate) fn start_process(&self) {
        self.adopt_system_time();
    }

    pub(crate) fn error_ms(&self) -> i64 {
        self.wrong_by_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn set_error_ms(&self, ms: i64) {
        self.wrong_by_ms.store(ms, Ordering::Relaxed);
    }
}

impl Clock for SimulatedClock {
    fn now(&self) -> Millis {
        let wall = self.system_time();
        let Some(steady) = &self.steady else { return wall };
        let elapsed = turmoil::sim_elapsed().unwrap_or_default();
        steady.lock().unwrap_or_else(PoisonError::into_inner).read(elapsed, Duration::from_millis(wall.0))
    }

    fn system_time(&self) -> Millis {
        let elapsed = turmoil::sim_elapsed().unwrap_or_default();
        let now = BEGIN_MS + elapsed.as_millis() as i64 + self.error_ms();
        Millis(now.unsigned_abs())
    }

    fn clock_jump_ms(&self) -> i64 {
        let steady = self.steady.as_ref().map(|steady| steady.lock().unwrap_or_else(PoisonError::into_inner));
        steady.map_or(0, |steady| steady.clock_jump_ms())
    }

    fn adopt_system_time(&self) {
        if let Some(steady) = &self.steady {
            steady.lock().unwrap_or_else(PoisonError::into_inner).adopt();
        }
    }
}

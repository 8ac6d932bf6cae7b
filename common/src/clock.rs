//! Wall-clock time. Other code gets a [`Clock`]: only [`SystemClock`] reads the clocks of the machine.

mod steady;

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};

pub use steady::SteadyClock;

/// Milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Millis(pub u64);

impl Millis {
    /// The point in time `duration` later; saturates.
    pub fn after(self, duration: Duration) -> Millis {
        Millis(self.0.saturating_add(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)))
    }

    /// The time since `earlier`; zero if `earlier` is later.
    pub fn since(self, earlier: Millis) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

/// A source of wall-clock time.
pub trait Clock: fmt::Debug + Send + Sync {
    /// The current time. It follows a jump of the system clock only once that has lasted.
    fn now(&self) -> Millis;

    /// The time of the system clock, with every jump. Times that others have written, as in tokens and certificates, are
    /// compared with this one.
    fn system_time(&self) -> Millis {
        self.now()
    }

    /// How many milliseconds the system clock is ahead of this clock after a jump; 0 without one.
    fn clock_jump_ms(&self) -> i64 {
        0
    }

    /// Adopts the time of the system clock, because other machines agree with it.
    fn adopt_system_time(&self) {}
}

/// The system clock without its short jumps; see [`SteadyClock`].
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

/// One for the process, because the machine has one clock.
static STEADY: Mutex<SteadyClock> = Mutex::new(SteadyClock::new());

/// The uptime, which includes the time that the machine was suspended.
#[cfg(target_os = "linux")]
const UPTIME: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const UPTIME: ClockId = ClockId::Monotonic;

impl Clock for SystemClock {
    fn now(&self) -> Millis {
        let uptime = Duration::try_from(clock_gettime(UPTIME)).unwrap_or_default();
        let wall = wall_time();
        STEADY.lock().read(uptime, wall)
    }

    fn system_time(&self) -> Millis {
        Millis(0).after(wall_time())
    }

    fn clock_jump_ms(&self) -> i64 {
        STEADY.lock().clock_jump_ms()
    }

    fn adopt_system_time(&self) {
        STEADY.lock().adopt();
    }
}

#[expect(clippy::disallowed_methods, reason = "this is the one place that reads the clock")]
fn wall_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// A clock for tests that advances only on request.
#[derive(Debug, Default)]
pub struct ManualClock(AtomicU64);

impl ManualClock {
    /// A clock that shows `now`.
    pub fn at(now: Millis) -> Self {
        ManualClock(AtomicU64::new(now.0))
    }

    /// Moves the clock forward.
    pub fn advance(&self, by: Duration) {
        let now = self.now().after(by);
        self.0.store(now.0, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Millis {
        Millis(self.0.load(Ordering::SeqCst))
    }
}

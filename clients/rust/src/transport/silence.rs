//! Measures how long a connection is silent. Time in which the runtime was blocked, or the future was not polled,
//! proves nothing about the connection and does not count.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// A limit is measured in this many steps.
const STEPS: u32 = 3;
/// A step whose timer fires this late is repeated.
const LATE: Duration = Duration::from_millis(200);
/// A runtime that is always late must still notice a dead connection.
const LATE_STEPS_MAX: u32 = 8;

/// One wait for bytes.
#[derive(Debug)]
pub(crate) struct Silence {
    pub(crate) since: Instant,
    counted: Duration,
    late_steps: u32,
    step: Option<Step>,
}

#[derive(Debug, Clone, Copy)]
struct Step {
    length: Duration,
    end: Instant,
}

impl Silence {
    pub(crate) fn begin() -> Silence {
        Silence { since: Instant::now(), counted: Duration::ZERO, late_steps: 0, step: None }
    }

    /// Waits until the silence has lasted for `limit`, which may change meanwhile. Safe to cancel.
    pub(crate) async fn reaches(&mut self, limit: impl Fn() -> Duration) {
        loop {
            let limit = limit();
            if self.counted >= limit {
                return;
            }
            let length = (limit / STEPS).min(limit - self.counted);
            let step = *self.step.get_or_insert_with(|| Step { length, end: Instant::now() + length });
            sleep_until(step.end).await;
            if self.is_late() && self.late_steps < LATE_STEPS_MAX {
                self.late_steps += 1;
            } else {
                self.counted += step.length;
            }
            self.step = None;
        }
    }

    /// Whether the time since the beginning includes a pause of this program.
    pub(super) fn was_interrupted(&self) -> bool {
        self.late_steps > 0 || self.is_late()
    }

    fn is_late(&self) -> bool {
        self.step.is_some_and(|step| step.end.elapsed() > LATE)
    }
}

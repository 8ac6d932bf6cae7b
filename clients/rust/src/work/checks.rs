//! When a busy worker checks its connection: it ends a silent wait early, and claims. Reads no clock and does no I/O.

use std::time::Duration;

use tokio::time::Instant;

/// A worker is busy for this time after a job has begun or ended.
const BUSY_TIME: Duration = Duration::from_secs(3);
/// The time limit of its waits.
const BUSY_WAIT: Duration = Duration::from_millis(1500);
/// A claim with work leads to at least three requests, and a check adds two. So one for this many adds less than 10 %.
const CLAIMS_PER_CHECK: u32 = 7;
const CREDIT_MAX: u32 = 4 * CLAIMS_PER_CHECK;

pub(super) struct Checks {
    credit: u32,
    job_at: Option<Instant>,
}

impl Checks {
    pub(super) fn new() -> Checks {
        Checks { credit: CLAIMS_PER_CHECK, job_at: None }
    }

    pub(super) fn note_job(&mut self, now: Instant) {
        self.job_at = Some(now);
    }

    /// Counts a claim with work.
    pub(super) fn earn(&mut self) {
        self.credit = CREDIT_MAX.min(self.credit + 1);
    }

    pub(super) fn spend(&mut self) {
        self.credit = self.credit.saturating_sub(CLAIMS_PER_CHECK);
    }

    /// The time limit of a wait that begins now.
    pub(super) fn wait_limit(&self, now: Instant) -> Duration {
        let is_busy = self.job_at.is_some_and(|at| now - at < BUSY_TIME);
        if is_busy && self.credit >= CLAIMS_PER_CHECK { BUSY_WAIT } else { Duration::MAX }
    }
}

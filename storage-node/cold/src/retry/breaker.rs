//! A circuit breaker: stops calls to an unavailable store, and probes it from time to time. Must not know the calls.
//!
//! ```text
//! closed --- `failures_max` in a row ------> open --- the break is over, one call goes ---> probing
//!    ^                                       ^                                              |
//!    |                                       +---- it failed: a break twice as long --------+
//!    +------------------- any call that the store answered ---------------------------------+
//! ```
//!
//! A read makes many calls at once, and cancels the others when one fails. Two rules let it proceed:
//!
//! - Each call in flight offsets one failure, because errors arrive sooner than objects. If a store throttles a third of
//!   30 calls, the first 10 responses are errors.
//! - Calls wait for a probe. If they were refused, the read would cancel the probe each time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::RetryOptions;
use crate::store::StoreError;

/// The health of a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Health {
    /// Calls succeed.
    Healthy,
    /// Calls fail.
    Failing {
        /// The time of the first failure.
        since: Instant,
        /// The last error.
        error: Arc<str>,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Calls are allowed; the number of consecutive failures.
    Closed { failures: u32 },
    /// No call is allowed before `until`.
    Open { until: Instant, rest: Duration },
    /// One call is in flight as a probe.
    Probing { rest: Duration },
}

#[derive(Debug)]
pub(super) struct Breaker {
    failures_max: u32,
    rest: Duration,
    rest_max: Duration,
    state: Mutex<State>,
    in_flight: AtomicU32,
    /// Wakes the calls that wait for a probe.
    attempt_ended: Notify,
    /// The last error, while its calls fail.
    error: Mutex<Option<Arc<str>>>,
    /// Shared by the breakers of a store.
    health: watch::Sender<Health>,
}

/// Permission for a call. If it is dropped without a result, it says nothing about the store.
#[derive(Debug)]
pub(super) struct Attempt<'a> {
    breaker: &'a Breaker,
    /// The break before it, if it is an unfinished probe.
    probe: Option<Duration>,
}

impl Breaker {
    pub(super) fn new(options: &RetryOptions, health: watch::Sender<Health>) -> Breaker {
        let RetryOptions { failures_max, rest, rest_max, .. } = *options;
        let state = Mutex::new(State::Closed { failures: 0 });
        let (in_flight, attempt_ended, error) = Default::default();

        Breaker { failures_max, rest, rest_max, state, in_flight, attempt_ended, error, health }
    }

    pub(super) fn is_failing(&self) -> bool {
        self.error.lock().is_some()
    }

    /// Permits a call, after the end of a probe that is in flight.
    ///
    /// # Errors
    /// During a break.
    pub(super) async fn enter(&self) -> Result<Attempt<'_>, StoreError> {
        loop {
            let attempt_ended = self.attempt_ended.notified();
            if let Some(attempt) = self.try_enter()? {
                return Ok(attempt);
            }

            attempt_ended.await;
        }
    }

    /// `None` while a probe is in flight.
    fn try_enter(&self) -> Result<Option<Attempt<'_>>, StoreError> {
        let mut state = self.state();
        let probe = match *state {
            State::Closed { .. } => None,
            State::Open { until, rest } if until <= Instant::now() => {
                *state = State::Probing { rest };
                Some(rest)
            }
            State::Open { .. } => return Err(self.refusal()),
            State::Probing { .. } => return Ok(None),
        };

        self.in_flight.fetch_add(1, Ordering::Relaxed);
        Ok(Some(Attempt { breaker: self, probe }))
    }

    fn refusal(&self) -> StoreError {
        match &*self.error.lock() {
            Some(error) => StoreError::Unavailable(format!("requests pause after this error: {error}")),
            None => StoreError::Unavailable("requests pause after errors".to_owned()),
        }
    }

    fn answered(&self) {
        *self.state() = State::Closed { failures: 0 };
    }

    /// Records a failed attempt. Returns whether a break has begun.
    fn failed(&self, probe: Option<Duration>) -> bool {
        let mut state = self.state();
        let open = |rest: Duration| State::Open { until: Instant::now() + rest, rest };
        let others_in_flight = self.in_flight.load(Ordering::Relaxed) - 1;
        let failures_max = self.failures_max + others_in_flight;

        *state = match (*state, probe) {
            (_, Some(rest)) => open(rest.saturating_mul(2).min(self.rest_max)),
            (State::Closed { failures }, None) if failures + 1 >= failures_max => open(self.rest),
            (State::Closed { failures }, None) => State::Closed { failures: failures + 1 },
            // The call began before the break.
            (state, None) => state,
        };
        !matches!(*state, State::Closed { .. })
    }

    fn tell_failing(&self, error: &StoreError) {
        let error: Arc<str> = match error {
            StoreError::Unavailable(reason) => reason.as_str().into(),
            error => error.to_string().into(),
        };
        *self.error.lock() = Some(error.clone());

        self.health.send_modify(|health| {
            let since = match health {
                Health::Healthy => Instant::now(),
                Health::Failing { since, .. } => *since,
            };
            *health = Health::Failing { since, error };
        });
    }

    fn tell_healthy(&self) {
        *self.error.lock() = None;
        self.health.send_if_modified(|health| std::mem::replace(health, Health::Healthy) != Health::Healthy);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl Attempt<'_> {
    /// Records the result of the call. Returns whether the next call is allowed.
    pub(super) fn settle(mut self, error: Option<&StoreError>) -> bool {
        let probe = self.probe.take();
        match error {
            None
            | Some(
                StoreError::NotFound(_)
                | StoreError::Damaged { .. }
                | StoreError::Lost(_)
                | StoreError::Archived(_)
                | StoreError::Unreadable { .. }
                | StoreError::Retained { .. },
            ) => {
                self.breaker.answered();
                self.breaker.tell_healthy();
            }
            // The store answers, and an operator has to act.
            Some(error @ (StoreError::Denied(_) | StoreError::NoPlace(_) | StoreError::Foreign(_))) => {
                self.breaker.answered();
                self.breaker.tell_failing(error);
            }
            Some(error @ StoreError::Unavailable(_)) => {
                if self.breaker.failed(probe) {
                    self.breaker.tell_failing(error);
                    return false;
                }
            }
        }
        true
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if let Some(rest) = self.probe {
            *self.breaker.state() = State::Open { until: Instant::now(), rest };
        }

        self.breaker.in_flight.fetch_sub(1, Ordering::Relaxed);
        self.breaker.attempt_ended.notify_waiters();
    }
}

//! Finds work for the free slots of a worker: decides when to wait, when to claim, and how long to retry.

use std::future::pending;
use std::time::Duration;

use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::time::error::Elapsed;
use tokio::time::{Instant, sleep_until, timeout};

use super::api::{Api, Claim};
use super::checks::Checks;
use crate::transport::error::{code, warn};
use crate::transport::{Retries, SleepWatch, quick_retries};
use crate::{Error, ErrorKind};

/// The longest time between claims while a slot is free.
const CLAIM_INTERVAL: Duration = Duration::from_secs(60);
/// The same while `wait` cannot be used.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest time between the beginnings of waits that lead to no work, as at a gateway that drains.
const WAIT_INTERVAL_MIN: Duration = Duration::from_millis(200);
/// The longest `Retry-After` that a worker honours.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);

type Claimed = Result<Vec<Claim>, Error>;
type Waited = Result<bool, Error>;

/// At most one wait in flight, and one claim that is not overdue.
pub(crate) struct Claimer<'a> {
    /// The claims in flight, and when each began. Overdue ones stay open, because they may have taken leases.
    claims: FuturesUnordered<BoxFuture<'a, (Claimed, Instant)>>,
    /// Present while the last claim holds up the next.
    overtaking: Option<BoxFuture<'a, ()>>,
    schedule: Schedule<'a>,
}

/// Decides when the next claim is due.
struct Schedule<'a> {
    api: &'a Api,
    sleeps: SleepWatch,
    outlasts_outages: bool,
    wait: Option<BoxFuture<'a, Result<Waited, Elapsed>>>,
    checks: Checks,
    /// Whether there may be work that the last claim did not see.
    has_work: bool,
    /// When the last claim began.
    claimed_at: Instant,
    /// The earliest time of the next wait.
    wait_at: Instant,
    /// Whether the last wait has failed, so that only claims find work.
    polls: bool,
    outage: Option<Outage>,
}

/// Claims that have failed in a row.
struct Outage {
    since: Instant,
    retries: Retries,
    retry_at: Instant,
}

impl<'a> Claimer<'a> {
    pub(crate) fn new(api: &'a Api, outlasts_outages: bool) -> Claimer<'a> {
        let now = Instant::now();
        let schedule = Schedule {
            api,
            sleeps: api.client.transport().watch_sleeps(),
            outlasts_outages,
            checks: Checks::new(),
            wait: None,
            has_work: true,
            claimed_at: now,
            wait_at: now,
            polls: false,
            outage: None,
        };
        Claimer { claims: FuturesUnordered::new(), overtaking: None, schedule }
    }

    /// Claims as soon as a slot is free.
    pub(crate) fn expect_work(&mut self) {
        self.schedule.has_work = true;
    }

    pub(crate) fn note_end_of_job(&mut self) {
        self.schedule.checks.note_job(Instant::now());
    }

    pub(crate) fn has_work(&self) -> bool {
        self.schedule.has_work
    }

    pub(crate) fn is_claiming(&self) -> bool {
        !self.claims.is_empty()
    }

    /// The leases of the next claim, which may be none, and when it began. Without `slots`, only completes a claim in
    /// flight. Safe to cancel: the next call continues the requests.
    pub(crate) async fn next(&mut self, slots: usize) -> Result<(Vec<Claim>, Instant), Error> {
        if slots == 0 {
            // The server tells one waiting worker at a time, which must be able to take the work.
            self.schedule.wait = None;
        }
        loop {
            let is_held_up = self.overtaking.is_some();
            tokio::select! {
                biased;
                Some((result, since)) = self.claims.next() => {
                    if is_held_up && since == self.schedule.claimed_at {
                        self.overtaking = None;
                    } else if result.is_err() {
                        // A later claim speaks for the server.
                        return Ok((Vec::new(), since));
                    }
                    return Ok((self.schedule.claimed(result)?, since));
                }
                Some(()) = OptionFuture::from(self.overtaking.as_mut()), if slots > 0 => {
                    self.overtaking = None;
                    self.schedule.has_work = true;
                }
                since = self.schedule.next_claim(), if slots > 0 && !is_held_up => {
                    let api = self.schedule.api;
                    self.claims.push(api.claim(slots).map(move |result| (result, since)).boxed());
                    self.overtaking = Some(api.overtake_claim().boxed());
                }
                else => return pending().await,
            }
        }
    }
}

impl Schedule<'_> {
    /// Waits until a claim is due, and notes its beginning. Safe to cancel.
    async fn next_claim(&mut self) -> Instant {
        self.wait_for_work().await;
        if let Some(outage) = &self.outage {
            sleep_until(outage.retry_at).await;
        }
        self.has_work = false;
        self.claimed_at = Instant::now();
        self.claimed_at
    }

    async fn wait_for_work(&mut self) {
        while !self.has_work {
            let interval = if self.polls { POLL_INTERVAL } else { CLAIM_INTERVAL };
            let claim_at = self.claimed_at + interval;
            tokio::select! {
                () = sleep_until(claim_at) => self.has_work = true,
                () = self.wait_once() => {}
            }
        }
    }

    async fn wait_once(&mut self) {
        if self.wait.is_none() {
            if self.wait_at > Instant::now() {
                sleep_until(self.wait_at).await;
            }
            self.wait_at = Instant::now() + WAIT_INTERVAL_MIN;
            self.polls = false;
        }
        let limit = self.checks.wait_limit(Instant::now());
        let result = self.wait.get_or_insert_with(|| timeout(limit, self.api.wait()).boxed()).await;
        self.wait = None;
        let Ok(result) = result else {
            self.checks.spend();
            self.has_work = true;
            return;
        };
        match result {
            Ok(has_work) => self.has_work = has_work,
            // The next claim tells whether the error ends the worker.
            Err(error) => self.poll_for(retry_after(&error).max(POLL_INTERVAL)),
        }
    }

    fn poll_for(&mut self, time: Duration) {
        self.polls = true;
        self.wait_at = Instant::now() + time;
    }

    fn claimed(&mut self, result: Result<Vec<Claim>, Error>) -> Result<Vec<Claim>, Error> {
        let claims = match result {
            Ok(claims) => claims,
            Err(error) => return self.plan_retry(error).map(|()| Vec::new()),
        };
        self.outage = None;
        if !claims.is_empty() {
            self.checks.earn();
            self.checks.note_job(Instant::now());
        }
        if !claims.is_empty() && !self.polls {
            self.wait_at = Instant::now();
        }
        Ok(claims)
    }

    /// Returns the error of a claim if it ends the worker.
    fn plan_retry(&mut self, error: Error) -> Result<(), Error> {
        if !error.is_temporary() {
            return Err(error);
        }
        let now = Instant::now();
        let outage =
            self.outage.get_or_insert(Outage { since: self.claimed_at, retries: Retries::default(), retry_at: now });
        outage.retry_at = now + outage.retries.pause(quick_retries(&error), rand::random()).max(retry_after(&error));
        self.has_work = true;
        if self.outlasts_outages {
            // A long outage must not fill the log.
            if outage.retries.count().is_power_of_two() {
                warn(&format!("cannot claim work of {}, and will try again: {}", self.api.id, error.message()));
            }
            return Ok(());
        }
        let is_unreachable = error.kind() == ErrorKind::Unreachable && !error.has_code(code::TOKEN_UNAVAILABLE);
        let patience = self.api.client.transport().patience(is_unreachable);
        let tried = self.sleeps.awake_since(outage.since) + (outage.retry_at - now);
        if tried > patience { Err(error) } else { Ok(()) }
    }
}

fn retry_after(error: &Error) -> Duration {
    let seconds = error.header("retry-after").and_then(|value| value.trim().parse().ok());
    Duration::from_secs(seconds.unwrap_or(0)).min(RETRY_AFTER_MAX)
}

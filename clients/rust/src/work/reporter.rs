//! Renews and ends all leases of a worker, with one request in flight.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::api::{Api, Claim, Report};
use super::lease::{Lease, RENEWALS};
use crate::transport::{Retries, quick_retries};
use crate::{Error, ErrorKind};

/// The most leases in a request.
const LEASES_MAX: usize = 1024;
/// The timeout of a request is the interval of renewals, but at most this.
const TIMEOUT_MAX: Duration = Duration::from_secs(10);
/// A failing request is sent at least this often in the interval of renewals.
const RETRIES_MIN: u32 = 4;

/// The leases of a worker: at most one for each slot, and those whose streams could not be read a moment ago.
#[derive(Default)]
pub(super) struct Reporter {
    leases: Mutex<Vec<Arc<Lease>>>,
    report_due: Arc<Notify>,
}

impl Reporter {
    /// Begins to renew a lease that was claimed after `since`.
    pub(super) fn add(&self, claim: Claim, since: Instant) -> Arc<Lease> {
        let lease = Arc::new(Lease::new(claim, since, self.report_due.clone()));
        self.leases().push(lease.clone());
        self.report_due.notify_one();
        lease
    }

    pub(super) async fn run(&self, api: &Api) -> Infallible {
        let mut retries = Retries::default();
        loop {
            let leases = self.due().await;
            let limit = self.leases().iter().map(|lease| lease.ttl / RENEWALS).fold(TIMEOUT_MAX, Duration::min);
            let reports: Vec<Report> = leases.iter().map(|lease| lease.report()).collect();
            let since = Instant::now();
            let results =
                within(limit, api.renew(&reports)).await.unwrap_or_else(|error| vec![Err(error); reports.len()]);
            let quick_max = results.iter().find_map(|result| result.as_ref().err()).map_or(0, quick_retries);
            let mut needs_retry = false;
            for ((lease, report), result) in leases.iter().zip(&reports).zip(results) {
                needs_retry |= lease.apply(report, since, result);
            }
            self.leases().retain(|lease| !lease.has_ended());
            if needs_retry {
                sleep_until(since + retries.pause(quick_max, rand::random()).min(limit / RETRIES_MIN)).await;
            } else {
                retries = Retries::default();
            }
        }
    }

    /// Waits for leases to report: the urgent ones, and all others as soon as one of them needs a renewal.
    async fn due(&self) -> Vec<Arc<Lease>> {
        loop {
            let renew_at = self.leases().iter().filter_map(|lease| lease.renew_at()).min();
            let renews_all = renew_at.is_some_and(|at| at <= Instant::now());
            let mut due = self.leases().clone();
            due.retain(|lease| lease.is_urgent() || renews_all && !lease.is_lost());
            due.truncate(LEASES_MAX);
            if !due.is_empty() {
                return due;
            }
            match renew_at {
                Some(at) => _ = timeout_at(at, self.report_due.notified()).await,
                None => self.report_due.notified().await,
            }
        }
    }

    fn leases(&self) -> MutexGuard<'_, Vec<Arc<Lease>>> {
        self.leases.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Writers and tasks of handlers must not outlive a worker whose future is dropped.
impl Drop for Reporter {
    fn drop(&mut self) {
        for lease in self.leases().iter() {
            lease.give_up();
        }
    }
}

async fn within<T>(limit: Duration, request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let late = |_| Error::new(ErrorKind::Lost, format!("no response within {} ms", limit.as_millis()));
    timeout(limit, request).await.map_err(late)?
}

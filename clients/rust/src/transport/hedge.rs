//! Hedged requests: an overdue request gets a copy on another connection, while the original stays open. Copies and the
//! reconnects of readers share one budget.

use std::future::pending;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::join;
use http::{Method, StatusCode};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::policy::{Permit, Policy, prompt_latency, upload_time};
use super::pools::{Pools, Route};
use super::retry::AttemptError;
use super::silence::Silence;
use crate::transport::request::Request;

/// An original counts as silent if it still is this long after the answer to its copy. A server that resumes after a
/// pause answers both, in any order.
pub(crate) const GRACE: Duration = Duration::from_millis(100);
/// The delay grows by this factor with each copy of a request.
const DELAY_GROWTH: f64 = 1.5;
/// How often an overdue request asks an empty budget again.
const BUDGET_POLL_INTERVAL: Duration = Duration::from_millis(250);

type Outcome<B> = Result<http::Response<B>, AttemptError>;

/// Moves the requests and readers of one client off silent connections.
#[derive(Debug)]
pub(crate) struct Hedger {
    pub(super) pools: Pools,
    policy: Mutex<Policy>,
    evidence: Notify,
}

/// An original or a copy in flight. Dropping it cancels the request.
struct Attempt<F> {
    response: Pin<Box<F>>,
    route: Arc<Route>,
    sent_at: Instant,
    permit: Permit,
}

impl Hedger {
    pub(super) fn new(pools: Pools) -> Hedger {
        Hedger { pools, policy: Mutex::new(Policy::new(Instant::now())), evidence: Notify::new() }
    }

    /// The hedge delay.
    pub(crate) fn delay(&self) -> Duration {
        self.policy().delay()
    }

    pub(super) fn count_request(&self) {
        self.policy().count_request();
    }

    /// Waits until the budget permits to replace a connection. Safe to cancel.
    pub(crate) async fn permit(&self, silent_since: Instant) -> Permit {
        loop {
            let evidence = self.evidence.notified();
            if let Some(permit) = self.policy().permit(silent_since, Instant::now()) {
                return permit;
            }
            _ = timeout(BUDGET_POLL_INTERVAL, evidence).await;
        }
    }

    /// New connections try the address of an overdue connection last.
    pub(crate) fn avoid(&self, address: Option<SocketAddr>) {
        if let Some(address) = address {
            self.pools.connector.avoid(address);
        }
    }

    /// Notes that the reconnect of a reader was answered while its old connection stayed silent. `hedge_delay` is
    /// from before the reconnect.
    pub(crate) fn reconnect_won(&self, permit: Permit, latency: Duration, hedge_delay: Duration) {
        self.pools.retire();
        if latency <= prompt_latency(hedge_delay) {
            self.add_evidence(permit);
        }
    }

    /// Calls `send` on `route`, and after evidence again on a new connection.
    pub(super) async fn long_poll<F: Future>(
        &self,
        mut route: Arc<Route>,
        mut send: impl FnMut(Arc<Route>) -> F,
    ) -> F::Output {
        let protocol = route.protocol;
        loop {
            // One dead gateway gives evidence many times, so each attempt lasts for the hedge delay at least.
            let suspected = join(self.evidence.notified(), sleep(self.delay()));
            tokio::select! {
                biased;
                outcome = send(route) => return outcome,
                _ = suspected => route = self.pools.fresh(protocol),
            }
        }
    }

    /// Calls `send` for the original on `route`, and for each copy. At most two attempts are in flight.
    pub(super) async fn race<B, F>(
        &self,
        request: &Request,
        route: Arc<Route>,
        mut send: impl FnMut(Arc<Route>) -> F,
    ) -> Outcome<B>
    where
        F: Future<Output = Outcome<B>>,
    {
        let mut start = |route: Arc<Route>, permit| Attempt {
            response: Box::pin(send(route.clone())),
            route,
            sent_at: Instant::now(),
            permit,
        };
        let upload = upload_time(request.body.len());
        let mut suspect = self.pools.shared(route.protocol);
        let mut original = start(route, Permit::Free);
        let mut copy: Option<Attempt<F>> = None;
        let mut silence = Silence::begin();
        let mut growth = 1.0;
        loop {
            let overdue = async {
                silence.reaches(|| (self.delay() + upload).mul_f64(growth)).await;
                self.permit(silence.since).await
            };
            let (outcome, is_of_copy) = tokio::select! {
                biased;
                outcome = &mut original.response => (outcome, false),
                outcome = outcome_of(&mut copy) => (outcome, true),
                permit = overdue => {
                    self.avoid(copy.as_ref().unwrap_or(&original).route.address());
                    copy = Some(start(self.route_of_copy(&mut suspect), permit));
                    silence = Silence::begin();
                    growth *= DELAY_GROWTH;
                    continue;
                }
            };
            let (finished, other) = match copy.take() {
                Some(copy) if is_of_copy => (copy, Some(original)),
                copy => (original, copy),
            };
            let latency = finished.sent_at.elapsed().saturating_sub(upload);
            let is_answer = outcome.as_ref().err().is_none_or(AttemptError::is_answer);
            let is_prompt = latency <= prompt_latency(self.delay());
            if is_answer && !silence.was_interrupted() {
                self.policy().sample(latency, Instant::now());
            }
            match other {
                None => return outcome,
                Some(other) if is_answer => return self.settle(request, outcome, is_prompt, finished, other).await,
                Some(other) => original = other,
            }
        }
    }

    /// A new connection, unless the shared pool was replaced since `suspect`. So the appends of a silent HTTP/2
    /// connection move to one successor.
    fn route_of_copy(&self, suspect: &mut Arc<Route>) -> Arc<Route> {
        let shared = self.pools.shared(suspect.protocol);
        if shared.has_pool_of(suspect) {
            return self.pools.fresh(suspect.protocol);
        }
        *suspect = shared.clone();
        shared
    }

    /// Ends a race in which `winner` has an answer while `loser` is in flight.
    async fn settle<B, F>(
        &self,
        request: &Request,
        answer: Outcome<B>,
        is_prompt: bool,
        winner: Attempt<F>,
        mut loser: Attempt<F>,
    ) -> Outcome<B>
    where
        F: Future<Output = Outcome<B>>,
    {
        if let Some(address) = winner.route.address() {
            self.pools.connector.prefer(address);
        }
        let mut second = None;
        if winner.sent_at > loser.sent_at {
            second = timeout(GRACE, &mut loser.response).await.ok();
            if second.is_none() {
                self.pools.retire_for(&loser.route, &winner.route);
                if is_prompt {
                    self.add_evidence(winner.permit);
                }
            }
        }
        // Only the loser may know that the stream is new. It should also end before the caller deletes the stream.
        if second.is_none() && request.method == Method::PUT {
            second = timeout(self.delay(), &mut loser.response).await.ok();
        }
        match second {
            Some(Ok(second)) if answer.is_err() || second.status() == StatusCode::CREATED => Ok(second),
            _ => answer,
        }
    }

    fn add_evidence(&self, permit: Permit) {
        self.policy().add_evidence(permit, Instant::now());
        self.evidence.notify_waiters();
    }

    fn policy(&self) -> MutexGuard<'_, Policy> {
        self.policy.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn outcome_of<F: Future>(attempt: &mut Option<Attempt<F>>) -> F::Output {
    match attempt {
        Some(attempt) => attempt.response.as_mut().await,
        None => pending().await,
    }
}

#[cfg(test)]
mod tests;

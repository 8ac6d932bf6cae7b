//! The state of one lease, which its handlers, its writers and the reporter share. Sends no request.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

use super::api::{Accepted, Ack, Claim, Failure, Link, Report};
use crate::transport::error::{code, warn};
use crate::{Error, Offset};

/// A lease is renewed this often during its time.
pub(super) const RENEWALS: u32 = 3;
/// A report has the beginning of a longer reason.
const REASON_CHARS_MAX: usize = 256;
/// A stream of the lease was deleted, and is another one now.
const INVALID_OFFSET: &str = "INVALID_OFFSET";
/// Refusals after which only a new claim helps.
const ENDED: [&str; 5] = ["FENCED", "TOKEN_EXPIRED", "TOKEN_INVALID", INVALID_OFFSET, code::SUBSCRIPTION_NOT_FOUND];

/// A lease from the claim to its end.
pub(super) struct Lease {
    wake_id: String,
    pub(super) generation: u64,
    pub(super) ttl: Duration,
    /// The streams with pending events.
    pub(super) links: Vec<Link>,
    state: watch::Sender<State>,
    /// Wakes the reporter.
    report_due: Arc<Notify>,
}

#[derive(Default)]
struct State {
    token: String,
    /// When the server may end the lease. `None` once the worker has lost it or given it up.
    deadline: Option<Instant>,
    /// The positions after the last events that are done and not acknowledged yet, by stream.
    done: BTreeMap<String, Offset>,
    /// Streams whose next event waits for that acknowledgement.
    awaited: BTreeSet<String>,
    /// The number of streams without pending events.
    finished: usize,
    failed: Vec<Failure>,
    /// The streams of a report with an invalid offset. Each is acknowledged alone, so that the others keep their work.
    suspects: Vec<String>,
    /// Streams whose offsets the server refuses.
    replaced: BTreeSet<String>,
    is_ending: bool,
    /// Set when nothing is left to report: whether there may be more to claim.
    outcome: Option<Result<bool, Error>>,
}

impl State {
    fn is_lost(&self) -> bool {
        self.deadline.is_none_or(|deadline| deadline <= Instant::now())
    }

    fn close(&mut self, outcome: Result<bool, Error>) {
        self.deadline = None;
        self.outcome = Some(outcome);
    }
}

impl Lease {
    /// `since` is a time before the claim.
    pub(super) fn new(claim: Claim, since: Instant, report_due: Arc<Notify>) -> Lease {
        let ttl = Duration::from_millis(claim.lease_ttl_ms.into());
        let links = claim.streams.into_iter().filter(|link| link.has_pending).collect();
        let state = watch::Sender::new(State { token: claim.token, deadline: Some(since + ttl), ..State::default() });
        Lease { wake_id: claim.wake_id, generation: claim.generation, ttl, links, state, report_due }
    }

    /// Whether another worker may have the streams. Never becomes false again.
    pub(super) fn is_lost(&self) -> bool {
        self.state.borrow().is_lost()
    }

    /// Waits for [`Lease::is_lost`].
    pub(super) async fn lost(&self) {
        let mut changes = self.state.subscribe();
        let mut waiting = pin!(async {
            while let Some(deadline) = self.deadline() {
                let _ = timeout_at(deadline, changes.changed()).await;
            }
        });
        // After a blocked thread, other work can be ready before the timer fires.
        poll_fn(|context| if self.is_lost() { Poll::Ready(()) } else { waiting.as_mut().poll(context) }).await;
    }

    fn deadline(&self) -> Option<Instant> {
        self.state.borrow().deadline.filter(|deadline| *deadline > Instant::now())
    }

    /// Ends the handlers and the writers.
    pub(super) fn give_up(&self) {
        self.state.send_modify(|state| state.deadline = None);
    }

    /// Notes that the events of a stream before `next` are done.
    pub(super) fn advance(&self, stream: &str, next: Offset) {
        // No task waits for this change, which happens for each event.
        self.state.send_if_modified(|state| {
            if !state.replaced.contains(stream) {
                state.done.insert(stream.to_owned(), next);
            }
            false
        });
    }

    /// Notes that one more stream has no pending event.
    pub(super) fn finish_stream(&self) {
        self.state.send_modify(|state| state.finished += 1);
    }

    /// Notes an attempt on the first event of a stream that is not done.
    pub(super) fn fail(&self, stream: &str, retry_after: Option<Duration>, reason: Option<&str>) {
        let retry_after_ms = retry_after.map(|pause| pause.as_millis() as u64);
        let reason = reason.filter(|text| !text.is_empty()).map(|text| text.chars().take(REASON_CHARS_MAX).collect());

        self.state.send_modify(|state| {
            if state.failed.iter().all(|failure| failure.stream != stream) {
                state.failed.push(Failure { stream: stream.to_owned(), retry_after_ms, reason });
            }
        });
    }

    /// Whether a handler may begin an event of this stream.
    pub(super) fn holds(&self, stream: &str) -> bool {
        let state = self.state.borrow();
        !state.is_lost() && !state.replaced.contains(stream)
    }

    /// Waits until the server knows what is done in a stream. Does not notice the loss of the lease.
    pub(super) async fn acknowledge(&self, stream: &str) {
        if !self.state.borrow().done.contains_key(stream) {
            return;
        }
        self.state.send_modify(|state| _ = state.awaited.insert(stream.to_owned()));
        self.report_due.notify_one();
        let _ = self.state.subscribe().wait_for(|state| !state.awaited.contains(stream)).await;
    }

    /// Ends the lease with what is done and what has failed. Returns whether there may be more to claim.
    pub(super) async fn end(&self) -> Result<bool, Error> {
        self.state.send_modify(|state| state.is_ending = true);
        self.report_due.notify_one();
        let _ = self.state.subscribe().wait_for(|state| state.outcome.is_some()).await;
        self.state.borrow().outcome.clone().unwrap_or(Ok(true))
    }

    pub(super) fn has_ended(&self) -> bool {
        self.state.borrow().outcome.is_some()
    }

    /// When the next renewal is due; `None` for a lost lease.
    pub(super) fn renew_at(&self) -> Option<Instant> {
        self.deadline().map(|deadline| deadline - self.ttl + self.ttl / RENEWALS)
    }

    /// Whether the next report must not wait for the renewal.
    pub(super) fn is_urgent(&self) -> bool {
        let state = self.state.borrow();
        let has_urgent_acks = !state.awaited.is_empty() || !state.suspects.is_empty();
        state.is_ending || has_urgent_acks && !state.is_lost()
    }

    /// What the server does not know yet.
    pub(super) fn report(&self) -> Report {
        let state = self.state.borrow();
        let suspect = state.suspects.last();
        let acks = state.done.iter().filter(|(stream, _)| suspect.is_none_or(|suspect| suspect == *stream));
        let acks = acks.map(|(stream, offset)| Ack { stream: stream.clone(), offset: offset.clone() }).collect();
        let done = state.is_ending && suspect.is_none();
        let mut failed = if done { state.failed.clone() } else { Vec::new() };
        failed.retain(|failure| !state.replaced.contains(&failure.stream));
        let is_complete = state.finished == self.links.len() && state.replaced.is_empty();
        // With a failure, the server blames no other stream anyway.
        let stopped = done && failed.is_empty() && !is_complete;
        let token = state.token.clone();
        Report { token, wake_id: self.wake_id.clone(), generation: self.generation, acks, done, stopped, failed }
    }

    /// Applies the result of a report that was sent after `since`. Returns whether the report must be retried.
    pub(super) fn apply(&self, report: &Report, since: Instant, result: Result<Accepted, Error>) -> bool {
        let mut needs_retry = false;
        self.state.send_modify(|state| match result {
            Ok(accepted) if report.done => state.close(Ok(accepted.next_wake)),
            Ok(accepted) => self.renewed(state, report, since, accepted),
            Err(error) if error.has_code(INVALID_OFFSET) && !report.acks.is_empty() => self.isolate(state, report),
            Err(error) if ENDED.iter().any(|code| error.has_code(code)) => state.close(Ok(true)),
            Err(error) if state.is_ending && !error.is_temporary() => state.close(Err(error)),
            Err(error) if state.is_ending && state.is_lost() => {
                let cause = error.message();
                warn(&format!("the server has not confirmed the end of a lease, so events may come again: {cause}"));
                state.close(Ok(true));
            }
            Err(_) => needs_retry = true,
        });
        needs_retry
    }

    fn renewed(&self, state: &mut State, report: &Report, since: Instant, accepted: Accepted) {
        if !state.is_lost() {
            state.deadline = Some(since + self.ttl);
        }
        if let Some(token) = accepted.token {
            state.token = token;
        }
        state.suspects.pop();
        for Ack { stream, offset } in &report.acks {
            if state.done.get(stream) == Some(offset) {
                state.done.remove(stream);
                state.awaited.remove(stream);
            }
        }
    }

    /// Narrows down which stream of a refused report was replaced.
    fn isolate(&self, state: &mut State, report: &Report) {
        let [Ack { stream, .. }] = report.acks.as_slice() else {
            state.suspects = report.acks.iter().rev().map(|ack| ack.stream.clone()).collect();
            return;
        };
        state.suspects.pop();
        state.done.remove(stream);
        state.awaited.remove(stream);
        state.replaced.insert(stream.clone());
        if state.replaced.len() == self.links.len() {
            state.deadline = None;
        }
    }
}

//! The loop of a worker: gives its slots to leases, and decides when it ends. Everything runs in the caller's task.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::task::coop::unconstrained;
use tokio::time::timeout;

use super::api::Api;
use super::claimer::Claimer;
use super::handler::{Handler, Stop};
use super::lease::Lease;
use super::reporter::Reporter;
use crate::{Error, Event, Leases};

/// The pause after a failure for which the server makes none.
const PAUSE: Duration = Duration::from_secs(1);

/// A lease, and the slots that it occupies until its end.
struct Job {
    lease: Arc<Lease>,
    slots: usize,
}

/// Works until the worker is stopped or idle, and all its leases have ended.
pub(crate) async fn work<R, E>(
    api: &Api,
    handler: &Handler<impl Fn(Event) -> R, impl Future<Output = ()>, E>,
    concurrency: usize,
    until_idle: bool,
) -> Result<(), E>
where
    R: Future<Output = Result<(), E>>,
    E: From<Error>,
{
    let stop = &handler.stop;
    let reporter = Reporter::default();
    // Busy handlers use up the budget that tokio gives this task. That must delay neither renewals nor claims.
    let mut reporting = unconstrained(reporter.run(api)).boxed();
    let mut claimer = Claimer::new(api, handler.retries());
    let mut handling = FuturesUnordered::new();
    let mut ending = FuturesUnordered::new();
    let mut free = concurrency;
    loop {
        let is_stopping = stop.is_requested();
        let is_busy = !handling.is_empty() || !ending.is_empty() || claimer.is_claiming();
        if !is_busy && (is_stopping || until_idle && !claimer.has_work()) {
            return stop.take_result();
        }
        // Leases that finish together share a report, and then a claim.
        tokio::select! {
            biased;
            () = stop.requested(), if !is_stopping => {}
            Some(handled) = handling.next() => {
                let (mut job, is_readable): (Job, bool) = handled;
                if !is_readable {
                    // The lease lasts through its pause, so the next claim gets other streams.
                    free += std::mem::take(&mut job.slots);
                }
                ending.push(end(job, is_readable, stop));
            }
            Some((slots, outcome)) = ending.next() => {
                free += slots;
                claimer.note_end_of_job();
                match outcome {
                    Ok(true) => claimer.expect_work(),
                    Ok(false) => {}
                    Err(error) => stop.fail(E::from(error)),
                }
            }
            never = &mut reporting => match never {},
            claimed = unconstrained(claimer.next(if is_stopping { 0 } else { free })) => match claimed {
                Ok((claims, since)) => for claim in claims {
                    let slots = if claim.leases == Leases::Stream { free.min(1) } else { free };
                    free -= slots;
                    let lease = reporter.add(claim, since);
                    if slots == 0 {
                        // An overdue claim and its successor have both brought work.
                        ending.push(end(Job { lease, slots }, true, stop));
                        continue;
                    }
                    handling.push(async move {
                        let is_readable = handler.handle_lease(&lease, slots).await;
                        (Job { lease, slots }, is_readable)
                    });
                },
                Err(error) => stop.fail(error.into()),
            },
        }
    }
}

/// Ends a lease. Returns its slots, and whether there may be more to claim.
async fn end<E>(job: Job, is_readable: bool, stop: &Stop<impl Future<Output = ()>, E>) -> (usize, Result<bool, Error>) {
    if !is_readable {
        let _ = timeout(PAUSE, stop.requested()).await;
    }
    (job.slots, job.lease.end().await)
}

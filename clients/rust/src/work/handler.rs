//! Reads the pending events of a lease, passes them to the program, and notes in the lease what became of them.

use std::fmt::{self, Debug, Formatter};
use std::mem::take;
use std::sync::{Arc, Mutex, PoisonError};

use futures_util::future::Shared;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::watch;
use tokio::task::coop::unconstrained;

use super::api::Link;
use super::delivery::{Delivery, Source};
use super::lease::Lease;
use super::steps::is_record_of_step;
use crate::transport::error::{code, warn};
use crate::{Client, Error, Event, Events, Offset};

/// The reason for an error that has no text, because it need not implement `Display`.
const ENDED_WORKER: &str = "the handler has returned an error, which has ended its worker";

/// The function of the program, with the options that decide about its calls.
pub(crate) struct Handler<F, S: Future<Output = ()>, E> {
    pub(crate) client: Client,
    pub(crate) subscription: Arc<str>,
    pub(crate) function: F,
    pub(crate) filter: Option<Predicate>,
    /// Makes the text of an error for the log and the server. Without it, errors end the worker.
    pub(crate) describe: Option<fn(&E) -> String>,
    pub(crate) stop: Stop<S, E>,
}

impl<F, R, S, E> Handler<F, S, E>
where
    F: Fn(Event) -> R,
    R: Future<Output = Result<(), E>>,
    S: Future<Output = ()>,
    E: From<Error>,
{
    pub(crate) fn retries(&self) -> bool {
        self.describe.is_some()
    }

    /// Handles up to `slots` streams of a lease at a time. Returns false if a read has failed.
    pub(super) async fn handle_lease(&self, lease: &Arc<Lease>, slots: usize) -> bool {
        let mut links = lease.links.iter();
        let mut running = FuturesUnordered::new();
        let mut is_readable = true;
        loop {
            while running.len() < slots
                && let Some(link) = links.next()
            {
                running.push(async move { (link, self.handle_stream(lease, link).await) });
            }
            let Some((link, result)) = running.next().await else { return is_readable };
            let Err(error) = result else { continue };
            is_readable = false;
            if self.retries() {
                warn(&format!("cannot read {}, and will try again: {error}", link.path));
            } else {
                self.stop.fail(error.into());
            }
        }
    }

    /// Handles the events of a stream until one fails. The error is that of a read.
    async fn handle_stream(&self, lease: &Arc<Lease>, link: &Link) -> Result<(), Error> {
        let source = Arc::new(Source::new(self.client.clone(), self.subscription.clone(), lease.clone(), link.clone()));
        let mut pending = Pending::new(&self.client, lease, link);
        let is_retry = link.attempt > 1;
        let mut attempt = link.attempt;
        let mut has_skipped = false;
        let mut has_gap = false;
        while let Some(read) = self.unless_interrupted(lease, pending.next()).await {
            let Some(mut event) = read? else {
                lease.finish_stream();
                break;
            };
            let delivery = Arc::new(Delivery::new(source.clone(), attempt));
            attempt = 1;
            event.delivery = Some(delivery.clone());
            event.after_trim |= take(&mut has_gap);
            if !self.is_work(&event) {
                has_skipped = true;
                has_gap = event.after_trim;
                lease.advance(&link.path, event.next);
                continue;
            }
            // The server blames a crash on the event at its cursor.
            if take(&mut has_skipped) || is_retry {
                self.unless_interrupted(lease, lease.acknowledge(&link.path)).await;
            }
            if self.stop.is_requested() || !lease.holds(&link.path) {
                break;
            }
            if !self.handle_event(event, &delivery).await {
                break;
            }
            // Handlers that never wait would keep the reporter from running.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn is_work(&self, event: &Event) -> bool {
        match &self.filter {
            Some(Predicate(selects)) => selects(event),
            None => !is_record_of_step(event),
        }
    }

    /// Returns whether the event is done.
    async fn handle_event(&self, event: Event, delivery: &Delivery) -> bool {
        let Source { lease, link, .. } = &*delivery.source;
        let stream = &link.path;
        let offset = event.offset.clone();
        let next = event.next.clone();
        let result = tokio::select! {
            biased;
            () = lease.lost() => None,
            result = self.call(event, delivery) => Some(result),
        };
        let Some(result) = result.filter(|_| !lease.is_lost()) else {
            warn(&format!(
                "the handler of the message at {offset} of {stream} has outlasted the lease of {} ms, so the message \
                 may come again: the server has ended the lease or was away, or a handler has blocked its thread",
                lease.ttl.as_millis()
            ));
            return false;
        };
        let Err(error) = result else {
            lease.advance(stream, next);
            return true;
        };

        self.note_failure(delivery, &offset, error);
        false
    }

    /// Counts an attempt on the event at `offset`, and ends the worker unless the event is to be retried.
    fn note_failure(&self, delivery: &Delivery, offset: &Offset, error: E) {
        let Source { lease, link, .. } = &*delivery.source;
        let stream = &link.path;
        let retry = delivery.retry();
        let pause = retry.as_ref().map(|retry| retry.pause);
        let given_reason = retry.as_ref().and_then(|retry| retry.reason.as_deref());

        if let Some(describe) = self.describe {
            let text = describe(&error);
            lease.fail(stream, pause, given_reason.or(Some(&text)));

            warn(&format!("attempt {} on the message at {offset} of {stream} has failed: {text}", delivery.attempt));
        } else if retry.is_some() {
            lease.fail(stream, pause, given_reason);
        } else {
            lease.fail(stream, None, Some(ENDED_WORKER));
            self.stop.fail(error);
        }
    }

    async fn call(&self, event: Event, delivery: &Delivery) -> Result<(), E> {
        let result = (self.function)(event).await;
        // Also after a failure, which the handler may have described in its output.
        let flushed = delivery.source.flush().await;
        result?;
        Ok(flushed?)
    }

    /// `None` if the worker stops or loses the lease first.
    async fn unless_interrupted<T>(&self, lease: &Lease, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = lease.lost() => None,
            () = self.stop.requested() => None,
            result = work => Some(result),
        }
    }
}

/// The pending events of a link, without those that were trimmed or deleted.
struct Pending<'a> {
    client: &'a Client,
    lease: &'a Lease,
    link: &'a Link,
    position: Offset,
    events: Events,
}

impl<'a> Pending<'a> {
    fn new(client: &'a Client, lease: &'a Lease, link: &'a Link) -> Pending<'a> {
        let events = client.stream(&link.path).read(&link.acked_offset).to(&link.tail_offset);
        Pending { client, lease, link, position: link.acked_offset.clone(), events }
    }

    /// The next event. All earlier ones must be done.
    async fn next(&mut self) -> Result<Option<Event>, Error> {
        let Link { path, tail_offset, .. } = self.link;
        let mut after_trim = false;
        while let Some(read) = self.events.next().await {
            let error = match read {
                Ok(event) => {
                    self.position = event.next.clone();
                    return Ok(Some(Event { after_trim, ..event }));
                }
                Err(error) => error,
            };
            // The server removes a deleted stream from the pending ones.
            if error.has_code(code::STREAM_NOT_FOUND) || error.has_code(code::STREAM_GONE) {
                return Ok(None);
            }
            if let Some(after_gap) = error.end_of_loss().filter(|end| *end > self.position) {
                warn(&format!("messages of {path} before {after_gap} are lost, and are skipped"));
                if after_gap >= *tail_offset {
                    break;
                }

                self.position = after_gap;
                self.events = self.client.stream(path).read(&self.position).to(tail_offset);
                after_trim = true;
                continue;
            }

            // A snapshot would skip stored events, so the worker continues at the earliest one.
            self.position = match error.earliest_offset() {
                Some(earliest) if error.has_code(code::OFFSET_GONE) && earliest > self.position => earliest,
                _ => return Err(error),
            };
            // The cursor stays, so that the next lease finds the gap.
            if self.position >= *tail_offset {
                return Ok(None);
            }
            self.events = self.client.stream(path).read(&self.position).to(tail_offset);
            after_trim = true;
        }
        self.lease.advance(path, tail_offset.clone());
        Ok(None)
    }
}

/// Selects the events for the handler.
#[derive(Clone)]
pub(crate) struct Predicate(pub(crate) Arc<dyn Fn(&Event) -> bool + Send + Sync>);

impl Debug for Predicate {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("Predicate")
    }
}

/// What ends a worker after its current events: the future of its caller, or an error.
pub(crate) struct Stop<S: Future<Output = ()>, E> {
    wanted: Shared<S>,
    has_failed: watch::Sender<bool>,
    first_error: Mutex<Option<E>>,
}

impl<S: Future<Output = ()>, E> Stop<S, E> {
    pub(crate) fn new(wanted: S) -> Stop<S, E> {
        Stop { wanted: wanted.shared(), has_failed: watch::Sender::new(false), first_error: Mutex::new(None) }
    }

    pub(crate) fn fail(&self, error: E) {
        self.first_error.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(error);
        self.has_failed.send_replace(true);
    }

    pub(crate) fn is_requested(&self) -> bool {
        *self.has_failed.borrow() || unconstrained(self.wanted.clone()).now_or_never().is_some()
    }

    pub(crate) async fn requested(&self) {
        let mut has_failed = self.has_failed.subscribe();
        tokio::select! {
            () = self.wanted.clone() => {}
            _ = has_failed.wait_for(|has_failed| *has_failed) => {}
        }
    }

    /// The result of the worker.
    pub(crate) fn take_result(&self) -> Result<(), E> {
        self.first_error.lock().unwrap_or_else(PoisonError::into_inner).take().map_or(Ok(()), Err)
    }
}

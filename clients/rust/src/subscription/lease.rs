//! The lease of a worker: renewed while it works, and ended with what it has done.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Stop, parsed, post};
use crate::error::{Refusal, code, warn};
use crate::request::Request;
use crate::{Client, Error, Event, Offset};

/// The lease is renewed this often during its time.
const RENEWALS: u32 = 3;
/// How often a worker whose lease is over looks whether a renewal in flight has succeeded.
const RECHECK: Duration = Duration::from_millis(10);
/// The lease has ended, or a stream was deleted and is another one now. A new claim helps.
const ENDED: [&str; 4] = ["FENCED", "TOKEN_EXPIRED", "TOKEN_INVALID", "INVALID_OFFSET"];

/// What a worker has claimed.
#[derive(Deserialize)]
pub(super) struct Claim {
    wake_id: String,
    generation: u64,
    token: String,
    streams: Vec<Link>,
    lease_ttl_ms: u64,
    /// When the wake-up began. Earlier servers do not tell.
    ts: Option<u64>,
    leases: Option<String>,
    #[serde(default)]
    further: Vec<Claim>,
}

impl Claim {
    /// This claim, and those of further streams in the same response.
    pub(super) fn with_further(mut self) -> Vec<Claim> {
        let further = std::mem::take(&mut self.further);
        [self].into_iter().chain(further).collect()
    }

    pub(super) fn is_of_one_stream(&self) -> bool {
        self.leases.as_deref() == Some("stream")
    }
}

/// A linked stream. Its messages between the offsets are pending.
#[derive(Deserialize)]
struct Link {
    path: String,
    acked_offset: Offset,
    tail_offset: Offset,
    has_pending: bool,
}

/// The answer to an acknowledgement.
#[derive(Deserialize)]
struct Acknowledged {
    next_wake: bool,
}

/// A lease from the claim to its end.
pub(super) struct Lease<'a> {
    client: &'a Client,
    path: &'a str,
    claim: Claim,
    progress: Mutex<Progress>,
}

struct Progress {
    /// The positions after the last messages that are done and not acknowledged yet, by stream.
    done: BTreeMap<String, Offset>,
    /// When the server may end the lease.
    end: Instant,
    /// The offsets of the messages that the handler has, by stream.
    handling: BTreeMap<String, Offset>,
}

impl<'a> Lease<'a> {
    /// `since` is a time before the claim.
    pub(super) fn new(client: &'a Client, path: &'a str, claim: Claim, since: Instant) -> Lease<'a> {
        let end = since + Duration::from_millis(claim.lease_ttl_ms);
        let progress = Progress { done: BTreeMap::new(), end, handling: BTreeMap::new() };
        Lease { client, path, claim, progress: Mutex::new(progress) }
    }

    /// The generation and the time of the wake-up.
    pub(super) fn wake(&self) -> (u64, Option<u64>) {
        (self.claim.generation, self.claim.ts)
    }

    /// Handles the pending messages, and ends the lease. Returns whether there may be more to claim at once.
    pub(super) async fn work<R, E>(
        &self,
        handler: &impl Fn(Event) -> R,
        concurrency: usize,
        stop: &Stop<impl Future<Output = ()>>,
    ) -> Result<bool, E>
    where
        R: Future<Output = Result<(), E>>,
        E: From<Error>,
    {
        let handled = tokio::select! {
            handled = self.handle(handler, concurrency, stop) => handled,
            () = self.renew() => {
                let handling = std::mem::take(&mut self.progress().handling);
                handling.iter().for_each(|(stream, offset)| self.warn_if_late(stream, offset));
                // The server may still count the lease, for example if a stream was deleted.
                self.progress().done.clear();
                self.release().await;
                return Ok(true);
            }
        };
        if let Ok(true) = handled {
            return Ok(self.finish().await?);
        }
        self.release().await;
        handled
    }

    /// Handles the pending messages. Returns false if the worker was stopped before the last one.
    async fn handle<R, E>(
        &self,
        handler: &impl Fn(Event) -> R,
        concurrency: usize,
        stop: &Stop<impl Future<Output = ()>>,
    ) -> Result<bool, E>
    where
        R: Future<Output = Result<(), E>>,
        E: From<Error>,
    {
        let mut links = self.claim.streams.iter();
        let (mut running, mut failure) = (FuturesUnordered::new(), None);
        loop {
            while running.len() < concurrency
                && !stop.is_complete()
                && let Some(link) = links.find(|link| link.has_pending)
            {
                running.push(self.handle_stream(link, handler, stop));
            }
            match running.next().await {
                None => return failure.map_or(Ok(!stop.is_complete()), Err),
                Some(Ok(())) => {}
                Some(Err(error)) => {
                    stop.has_failed.store(true, Ordering::Relaxed);
                    failure.get_or_insert(error);
                }
            }
        }
    }

    async fn handle_stream<R, E>(
        &self,
        link: &Link,
        handler: &impl Fn(Event) -> R,
        stop: &Stop<impl Future<Output = ()>>,
    ) -> Result<(), E>
    where
        R: Future<Output = Result<(), E>>,
        E: From<Error>,
    {
        let (mut from, mut after_trim) = (link.acked_offset.clone(), false);
        'reading: while from < link.tail_offset {
            let mut events = self.client.stream(&link.path).read(&from).to(&link.tail_offset);
            while let Some(event) = events.next().await {
                if stop.is_complete() {
                    return Ok(());
                }
                match event {
                    Ok(event) => {
                        // Another worker may have this message by now. The renewal ends this work, or the lease is extended.
                        while self.is_over() {
                            sleep(RECHECK).await;
                        }
                        from = event.next.clone();
                        let offset = event.offset.clone();
                        self.progress().handling.insert(link.path.clone(), offset.clone());
                        handler(Event { after_trim: std::mem::take(&mut after_trim), ..event }).await?;
                        self.progress().handling.remove(&link.path);
                        self.warn_if_late(&link.path, &offset);
                        self.progress().done.insert(link.path.clone(), from.clone());
                    }
                    // Without a snapshot, the rest of the stream is what there is.
                    Err(error) if error.has_code(code::OFFSET_GONE) => match error.earliest_offset() {
                        Some(earliest) if earliest > from => {
                            (from, after_trim) = (earliest, true);
                            continue 'reading;
                        }
                        _ => return Err(error.into()),
                    },
                    // The stream was deleted. The server removes it from the pending ones.
                    Err(error) if error.has_code(code::STREAM_NOT_FOUND) || error.has_code(code::STREAM_GONE) => {
                        break 'reading;
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            self.progress().done.insert(link.path.clone(), link.tail_offset.clone());
            break;
        }
        Ok(())
    }

    fn is_over(&self) -> bool {
        Instant::now() >= self.progress().end
    }

    /// Warns if the call of the handler for a message has outlasted the lease.
    fn warn_if_late(&self, stream: &str, offset: &Offset) {
        if self.is_over() {
            warn(&format!(
                "the handler of the message at {offset} of {stream} has outlasted the lease of {} ms, so the message may come \
                 again: move blocking work to another thread, or lengthen the lease",
                self.claim.lease_ttl_ms
            ));
        }
    }

    /// Renews the lease until it is lost.
    async fn renew(&self) {
        let interval = Duration::from_millis(self.claim.lease_ttl_ms) / RENEWALS;
        let mut next = Instant::now() + interval;
        loop {
            let end = self.progress().end;
            sleep_until(next.min(end)).await;
            // A worker without a connection must not outlive its lease.
            if Instant::now() >= end || self.acknowledge(interval).await.is_err() {
                return;
            }
            next = Instant::now() + interval;
        }
    }

    /// Stores what is done, and renews the lease. A failure does no harm while the lease lasts.
    ///
    /// # Errors
    /// If the lease has ended.
    async fn acknowledge(&self, patience: Duration) -> Result<(), Error> {
        let (since, sent) = (Instant::now(), self.progress().done.clone());
        let request = self.request("ack", &json!({ "acks": acks(&sent), "done": false }));
        let Ok(response) = self.client.send_once(&request, patience).await else { return Ok(()) };
        if response.status.is_success() {
            let mut progress = self.progress();
            progress.end = since + Duration::from_millis(self.claim.lease_ttl_ms);
            progress.done.retain(|stream, offset| sent.get(stream) != Some(offset));
            return Ok(());
        }
        let error = Error::refused(Refusal::parse(response.status, response.headers, &response.body));
        self.acknowledge_each(&error).await;
        if has_ended(&error) { Err(error) } else { Ok(()) }
    }

    /// Acknowledges the streams one by one if the offset of a replaced stream has refused a whole request, so that the others do
    /// not come again.
    async fn acknowledge_each(&self, refusal: &Error) {
        let done = self.progress().done.clone();
        if !refusal.has_code("INVALID_OFFSET") || done.len() < 2 {
            return;
        }
        let patience = Duration::from_millis(self.claim.lease_ttl_ms) / RENEWALS;
        for one in done {
            let request = self.request("ack", &json!({ "acks": acks(&BTreeMap::from([one])), "done": false }));
            let _ = self.client.send_once(&request, patience).await;
        }
    }

    /// Stores what is done, and ends the lease. Returns whether there may be more to claim at once.
    async fn finish(&self) -> Result<bool, Error> {
        let content = json!({ "acks": acks(&self.progress().done), "done": true });
        match self.client.send(&self.request("ack", &content)).await {
            Ok(response) => Ok(parsed::<Acknowledged>(&response.body)?.next_wake),
            Err(error) if has_ended(&error) => {
                self.acknowledge_each(&error).await;
                self.progress().done.clear();
                self.release().await;
                Ok(true)
            }
            Err(error) => Err(error),
        }
    }

    /// Gives the rest of the work to another worker. If that fails, the lease ends by itself.
    async fn release(&self) {
        let patience = Duration::from_millis(self.claim.lease_ttl_ms);
        let is_known = self.progress().done.is_empty();
        if is_known || self.acknowledge(patience).await.is_ok() {
            let _ = self.client.send_once(&self.request("release", &json!({})), patience).await;
        }
    }

    fn request(&self, action: &str, content: &Value) -> Request {
        let mut content = content.clone();
        content["wake_id"] = json!(self.claim.wake_id);
        content["generation"] = json!(self.claim.generation);
        let mut request = post(self.path, action, &content);
        request.headers.push(("authorization", format!("Bearer {}", self.claim.token)));
        request
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn acks(done: &BTreeMap<String, Offset>) -> Value {
    done.iter().map(|(stream, offset)| json!({ "stream": stream, "offset": offset })).collect()
}

fn has_ended(error: &Error) -> bool {
    ENDED.iter().any(|code| error.has_code(code))
}

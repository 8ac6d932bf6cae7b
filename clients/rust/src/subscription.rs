//! The workers of a subscription: they wait for a wake-up, claim it, and handle its messages.

mod lease;

use std::future::pending;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{OptionFuture, Shared};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use http::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::error::code;
use crate::request::{Repeat, Request, encoded};
use crate::{Client, Error, Event, EventData, Events, Position, Stream};
use lease::{Claim, Lease};

/// How long a worker waits for a wake-up before it asks for work without one.
const WAIT: Duration = Duration::from_secs(60);
/// Another worker has the lease, or there is nothing to do.
const IDLE: [&str; 2] = ["ALREADY_CLAIMED", "NO_PENDING_WORK"];

/// A subscription of the type `pull-wake`, for its workers. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Subscription {
    client: Client,
    id: Arc<str>,
    worker: Option<Arc<str>>,
    until_idle: bool,
    concurrency: usize,
}

/// What the server says about a subscription.
#[derive(Deserialize)]
struct About {
    #[serde(rename = "type")]
    kind: String,
    wake_stream: Option<String>,
}

/// A message of the wake stream.
#[derive(Deserialize)]
struct Wake {
    subscription_id: String,
    generation: u64,
    #[serde(default)]
    ts: u64,
}

impl Wake {
    /// Generations begin again when the subscription is deleted and created again. Then the time tells.
    fn is_after(&self, (generation, ts): (u64, Option<u64>)) -> bool {
        self.generation > generation || ts.is_some_and(|ts| self.ts > ts)
    }
}

impl Subscription {
    pub(crate) fn new(client: Client, id: &str) -> Subscription {
        Subscription { client, id: id.into(), worker: None, until_idle: false, concurrency: 1 }
    }

    /// Names the worker. Others see the name while it holds the lease. Random by default.
    #[must_use]
    pub fn worker(self, name: &str) -> Subscription {
        Subscription { worker: Some(name.into()), ..self }
    }

    /// Ends the worker when nothing is left to do, instead of waiting for more.
    #[must_use]
    pub fn until_idle(self) -> Subscription {
        Subscription { until_idle: true, ..self }
    }

    /// Handles so many streams at once, each in its order; one by default. The futures of the handler share the task of the worker.
    ///
    /// # Panics
    /// If `streams` is 0.
    #[must_use]
    pub fn concurrency(self, streams: usize) -> Subscription {
        assert!(streams > 0, "a worker handles at least one stream at a time");
        Subscription { concurrency: streams, ..self }
    }

    /// Calls `handler` for each new message of the linked streams, in the order of its stream, until it returns an error.
    ///
    /// Any number of workers can share a subscription. One of them has a stream at a time, and another one continues if it is lost. A
    /// message is done when the handler returns `Ok`. A message can come twice, also after an error. The future of the handler is
    /// dropped if the lease is lost.
    ///
    /// # Errors
    /// That of the handler, or why the subscription or its streams cannot be used.
    pub async fn work<R, E>(&self, handler: impl FnMut(Event) -> R) -> Result<(), E>
    where
        R: Future<Output = Result<(), E>>,
        E: From<Error>,
    {
        self.work_until(pending(), handler).await
    }

    /// Like [`Subscription::work`]. When `stop` is complete, the worker ends after the current messages, and another one can continue
    /// at once. Otherwise that takes as long as the lease.
    ///
    /// # Errors
    /// Those of [`Subscription::work`].
    pub async fn work_until<R, E>(
        &self,
        stop: impl Future<Output = ()>,
        handler: impl FnMut(Event) -> R,
    ) -> Result<(), E>
    where
        R: Future<Output = Result<(), E>>,
        E: From<Error>,
    {
        let (stop, handler) =
            (&Stop { wanted: stop.shared(), has_failed: AtomicBool::new(false) }, std::sync::Mutex::new(handler));
        let handler = &|event| (handler.lock().unwrap_or_else(PoisonError::into_inner))(event);
        let path = format!("{}/__ds/subscriptions/{}", self.client.bucket_path().await?, encoded(&self.id));
        // Found before the first claim, so that no later wake-up is missed.
        let mut wakes = if self.until_idle { None } else { Some(self.wakes(&path).await?) };
        let worker = self.worker.clone().unwrap_or_else(|| format!("{:016x}", rand::random::<u64>()).into());
        let (mut leases, mut slots) =
            (FuturesUnordered::new(), Slots { free: self.concurrency, is_due: true, failure: None });
        loop {
            stop.has_failed.fetch_or(slots.failure.is_some(), Ordering::Relaxed);
            let has_room = slots.free > 0 && !stop.is_complete();
            if has_room && std::mem::take(&mut slots.is_due) {
                let (since, mut claiming) = (Instant::now(), pin!(self.claim(&path, &worker, slots.free)));
                let claimed = loop {
                    tokio::select! {
                        claimed = &mut claiming => break claimed,
                        Some((taken, more)) = leases.next() => slots.end(taken, more),
                    }
                };
                for claim in claimed.map_err(|error| slots.end(0, Err(error.into()))).unwrap_or_default() {
                    let taken = if claim.is_of_one_stream() { 1 } else { self.concurrency };
                    let lease = Lease::new(&self.client, &path, claim, since);
                    wakes.iter_mut().for_each(|wakes| wakes.claimed = lease.wake());
                    slots.free = slots.free.saturating_sub(taken);
                    leases.push(async move { (taken, lease.work(handler, taken, stop).await) });
                }
                continue;
            }
            let wakes = wakes.as_mut().filter(|_| has_room);
            if leases.is_empty() && wakes.is_none() {
                return slots.failure.map_or(Ok(()), Err);
            }
            let woken = OptionFuture::from(wakes.map(|wakes| timeout(WAIT, wakes.next())));
            tokio::select! {
                Some((taken, more)) = leases.next() => slots.end(taken, more),
                Some(woken) = woken => slots.end(0, woken.unwrap_or(Ok(())).map(|()| true).map_err(E::from)),
                () = stop.wanted.clone(), if has_room => {}
            }
        }
    }

    /// The leases for up to so many streams; none if there is no work for this worker.
    async fn claim(&self, path: &str, worker: &str, streams: usize) -> Result<Vec<Claim>, Error> {
        let mut content = json!({ "worker": worker, "pending_only": true });
        if streams > 1 {
            content["max_streams"] = streams.into();
        }
        match self.client.send(&post(path, "claim", &content)).await {
            Ok(response) => Ok(parsed::<Claim>(&response.body)?.with_further()),
            Err(error) if IDLE.iter().any(|code| error.has_code(code)) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// [`Subscription::work`] for an `async` closure, which can change variables of its caller. So its calls never overlap,
    /// whatever the [concurrency](Subscription::concurrency).
    ///
    /// # Errors
    /// Those of [`Subscription::work`].
    pub async fn run<E: From<Error>>(&self, handler: impl AsyncFnMut(Event) -> Result<(), E>) -> Result<(), E> {
        self.run_until(pending::<()>(), handler).await
    }

    /// [`Subscription::work_until`] for an `async` closure, and for a `stop` with any output, such as `tokio::signal::ctrl_c()`.
    ///
    /// # Errors
    /// Those of [`Subscription::work`].
    pub async fn run_until<E: From<Error>>(
        &self,
        stop: impl Future,
        handler: impl AsyncFnMut(Event) -> Result<(), E>,
    ) -> Result<(), E> {
        // The future of a call borrows the closure.
        let handler = &Mutex::new(handler);
        self.work_until(stop.map(drop), |event| async move { (handler.lock().await)(event).await }).await
    }

    /// The wake stream from its current tail on.
    async fn wakes(&self, path: &str) -> Result<Wakes, Error> {
        let about =
            self.client.send(&Request::new(Method::GET, format!("{path}?pending_only=true"), Repeat::Read)).await?;
        let About { kind, wake_stream } = parsed(&about.body)?;
        let name = wake_stream
            .ok_or_else(|| Error::invalid(format!("the subscription {} is a {kind}: it has no workers", self.id)))?;
        let stream = self.client.stream(&name);
        let tail = match stream.info().await {
            Err(error) if error.has_code(code::STREAM_NOT_FOUND) => {
                let id = &self.id;
                return Err(error
                    .reworded(&format!("the wake stream {name} of {id} does not exist: create it as a JSON stream")));
            }
            info => info?.tail,
        };
        Ok(Wakes { id: self.id.clone(), claimed: (0, None), events: stream.follow(tail), stream })
    }
}

/// The wake-ups of one subscription.
struct Wakes {
    id: Arc<str>,
    /// The generation and the time of the last one that this worker has claimed.
    claimed: (u64, Option<u64>),
    stream: Stream,
    events: Events,
}

impl Wakes {
    /// Returns after the next wake-up.
    async fn next(&mut self) -> Result<(), Error> {
        while let Some(event) = self.events.next().await {
            match event {
                // It replaces wake-ups that were trimmed.
                Ok(Event { data: EventData::Snapshot(_), .. }) => return Ok(()),
                Ok(event) => {
                    let wake: Wake = event.json()?;
                    if *wake.subscription_id == *self.id && wake.is_after(self.claimed) {
                        return Ok(());
                    }
                }
                // Wake-ups were trimmed, so only a claim can tell.
                Err(error) if error.has_code(code::OFFSET_GONE) => {
                    self.events = self.stream.follow(error.earliest_offset().map_or(Position::Now, Position::from));
                    return Ok(());
                }
                Err(error) => return Err(error),
            }
        }
        // The stream is closed.
        sleep(WAIT).await;
        Ok(())
    }
}

/// How many more streams a worker can take, and whether it should try.
struct Slots<E> {
    free: usize,
    is_due: bool,
    /// The first one.
    failure: Option<E>,
}

impl<E> Slots<E> {
    /// Something has ended that had so many slots. Its result says whether there may be more to claim.
    fn end(&mut self, taken: usize, may_have_more: Result<bool, E>) {
        self.free += taken;
        match may_have_more {
            Ok(more) => self.is_due |= more,
            Err(error) => _ = self.failure.get_or_insert(error),
        }
    }
}

/// What ends a worker: the future of its caller, or an error.
struct Stop<F: Future<Output = ()>> {
    wanted: Shared<F>,
    has_failed: AtomicBool,
}

impl<F: Future<Output = ()>> Stop<F> {
    fn is_complete(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed) || self.wanted.clone().now_or_never().is_some()
    }
}

/// A request of a worker with a JSON body. A second copy does no harm: it is refused.
fn post(path: &str, action: &str, content: &Value) -> Request {
    let mut request = Request::new(Method::POST, format!("{path}/{action}"), Repeat::Idempotent);
    request.headers.push(("content-type", "application/json".to_owned()));
    request.body = content.to_string().into();
    request
}

fn parsed<T: DeserializeOwned>(body: &Bytes) -> Result<T, Error> {
    let wrong = |error| Error::malformed(format!("the server did not answer as a subscription does: {error}"));
    serde_json::from_slice(body).map_err(wrong)
}

#[cfg(test)]
mod tests;

//! The workers of a subscription: they wait for a wake-up, claim it, and handle its messages.

mod lease;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::Shared;
use http::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::error::code;
use crate::request::{Repeat, Request, encoded};
use crate::{Client, Error, Event, EventData, Events, Position, Stream};
use lease::Lease;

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
        Subscription { client, id: id.into(), worker: None, until_idle: false }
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

    /// Calls `handler` for each new message of the linked streams, one after the other, until it returns an error.
    ///
    /// Any number of workers can share a subscription: one of them works at a time, and another one continues if it is lost. A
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

    /// Like [`Subscription::work`]. When `stop` is complete, the worker ends after the current message, and another one can continue
    /// at once. Otherwise that takes as long as the lease.
    ///
    /// # Errors
    /// Those of [`Subscription::work`].
    pub async fn work_until<R, E>(
        &self,
        stop: impl Future<Output = ()>,
        mut handler: impl FnMut(Event) -> R,
    ) -> Result<(), E>
    where
        R: Future<Output = Result<(), E>>,
        E: From<Error>,
    {
        let stop = Stop(stop.shared());
        let path = format!("{}/__ds/subscriptions/{}", self.client.bucket_path().await?, encoded(&self.id));
        // Found before the first claim, so that no later wake-up is missed.
        let mut wakes = if self.until_idle { None } else { Some(self.wakes(&path).await?) };
        let worker = self.worker.clone().unwrap_or_else(|| format!("{:016x}", rand::random::<u64>()).into());
        while !stop.is_complete() {
            let since = Instant::now();
            let claim = post(&path, "claim", &json!({ "worker": &*worker, "pending_only": true }));
            let may_have_more = match self.client.send(&claim).await {
                Ok(response) => {
                    let lease = Lease::new(&self.client, &path, parsed(&response.body)?, since);
                    wakes.iter_mut().for_each(|wakes| wakes.claimed = lease.wake());
                    lease.work(&mut handler, &stop).await?
                }
                Err(error) if IDLE.iter().any(|code| error.has_code(code)) => false,
                Err(error) => return Err(error.into()),
            };
            if may_have_more {
                continue;
            }
            let Some(wakes) = &mut wakes else { break };
            tokio::select! {
                () = stop.0.clone() => {}
                woken = timeout(WAIT, wakes.next()) => woken.unwrap_or(Ok(()))?,
            }
        }
        Ok(())
    }

    /// [`Subscription::work`] for an `async` closure, which can change variables of its caller.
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
        // The future of a call borrows the closure. Calls never overlap, so the lock is always free.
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

/// A future that ends a worker.
struct Stop<F: Future<Output = ()>>(Shared<F>);

impl<F: Future<Output = ()>> Stop<F> {
    fn is_complete(&self) -> bool {
        self.0.clone().now_or_never().is_some()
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

//! The handle of a subscription, with the options of its workers.

use std::fmt::Display;
use std::future::pending;
use std::marker::PhantomData;
use std::sync::{Arc, PoisonError};

use futures_util::FutureExt;
use tokio::sync::Mutex;

use crate::admin::subscription as settings;
use crate::work::api::Api;
use crate::work::handler::{Handler, Predicate, Stop};
use crate::work::worker;
use crate::{Client, Error, Event, SubscriptionInfo, SubscriptionOptions};

/// A subscription: its settings, and its workers. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Subscription<P = EndOnError> {
    client: Client,
    id: Arc<str>,
    worker: Option<Arc<str>>,
    until_idle: bool,
    concurrency: usize,
    filter: Option<Predicate>,
    policy: PhantomData<fn() -> P>,
}

impl Client {
    /// A subscription, which may not exist yet.
    pub fn subscription(&self, id: &str) -> Subscription {
        let (client, id) = (self.clone(), id.into());
        Subscription { client, id, worker: None, until_idle: false, concurrency: 1, filter: None, policy: PhantomData }
    }
}

impl Subscription {
    /// Keeps the worker running after an error of the handler, a failed read, and an outage of any length. The error
    /// goes to standard error, and to the server as the reason of the failure. The event comes again, and later events
    /// of its stream wait.
    #[must_use]
    pub fn retry(self) -> Subscription<RetryOnError> {
        let Subscription { client, id, worker, until_idle, concurrency, filter, policy: _ } = self;
        Subscription { client, id, worker, until_idle, concurrency, filter, policy: PhantomData }
    }
}

impl<P> Subscription<P> {
    /// Creates the subscription, unless it exists with the same settings. First creates its wake stream and its
    /// dead-letter stream, if they are missing. A program can call this at each start: retry pauses go on.
    ///
    /// # Errors
    /// The subscription exists with other settings that [`SubscriptionOptions::update`] does not change, its streams have
    /// events and no [start](SubscriptionOptions::from_start) is chosen, or a setting is invalid.
    pub async fn create(&self, options: &SubscriptionOptions) -> Result<SubscriptionInfo, Error> {
        settings::create(&self.client, &self.id, options).boxed().await
    }

    /// Changes the settings that `options` names, and keeps all pending work.
    ///
    /// # Errors
    /// The subscription is missing, or a setting is invalid or cannot be changed.
    pub async fn update(&self, options: &SubscriptionOptions) -> Result<SubscriptionInfo, Error> {
        settings::update(&self.client, &self.id, options).boxed().await
    }

    /// The settings, the status, and the streams with work.
    ///
    /// # Errors
    /// The subscription is missing, or the token does not permit it.
    pub async fn info(&self) -> Result<SubscriptionInfo, Error> {
        settings::info(&self.client, &self.id).await
    }

    /// Deletes the subscription, if it exists. Its streams stay, but their pending events are never handled.
    ///
    /// # Errors
    /// The token does not permit it.
    pub async fn delete(&self) -> Result<(), Error> {
        settings::delete(&self.client, &self.id).await
    }

    /// Passes only the events to the handler for which `predicate` is true. The others count as done. Several filters
    /// must all be true. Without one, the handler gets all events but the records of steps.
    #[must_use]
    pub fn filter(self, predicate: impl Fn(&Event) -> bool + Send + Sync + 'static) -> Subscription<P> {
        let filter = match self.filter {
            Some(Predicate(earlier)) => Predicate(Arc::new(move |event| earlier(event) && predicate(event))),
            None => Predicate(Arc::new(predicate)),
        };
        Subscription { filter: Some(filter), ..self }
    }

    /// Names the worker. Others see the name while it holds the lease. Random by default.
    #[must_use]
    pub fn worker(self, name: &str) -> Subscription<P> {
        Subscription { worker: Some(name.into()), ..self }
    }

    /// Ends the worker when nothing is left to do, instead of waiting for more. Paused events do not keep it.
    #[must_use]
    pub fn until_idle(self) -> Subscription<P> {
        Subscription { until_idle: true, ..self }
    }

    /// Handles so many streams at once, each in its order; one by default. The futures of the handler share the task of the worker.
    ///
    /// # Panics
    /// If `streams` is 0.
    #[must_use]
    pub fn concurrency(self, streams: usize) -> Subscription<P> {
        assert!(streams > 0, "a worker handles at least one stream at a time");
        Subscription { concurrency: streams, ..self }
    }

    /// Calls `handler` for each new message of the linked streams, in the order of its stream. An error of the
    /// handler ends the worker, except with [`Subscription::retry`] or from [`Event::retry_after`].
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
        P: ErrorPolicy<E>,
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
        P: ErrorPolicy<E>,
    {
        let function = std::sync::Mutex::new(handler);
        let handler = Handler {
            client: self.client.clone(),
            subscription: self.id.clone(),
            function: |event| (function.lock().unwrap_or_else(PoisonError::into_inner))(event),
            filter: self.filter.clone(),
            describe: P::DESCRIBE,
            stop: Stop::new(stop),
        };
        let name = self.worker.clone().unwrap_or_else(|| format!("{:016x}", rand::random::<u64>()).into());
        let api = Api::new(&self.client, self.id.clone(), name);
        Box::pin(worker::work(&api, &handler, self.concurrency, self.until_idle)).await
    }

    /// [`Subscription::work`] for an `async` closure, which can change variables of its caller. So its calls never overlap,
    /// whatever the [concurrency](Subscription::concurrency).
    ///
    /// # Errors
    /// Those of [`Subscription::work`].
    pub async fn run<E: From<Error>>(&self, handler: impl AsyncFnMut(Event) -> Result<(), E>) -> Result<(), E>
    where
        P: ErrorPolicy<E>,
    {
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
    ) -> Result<(), E>
    where
        P: ErrorPolicy<E>,
    {
        // The future of a call borrows the closure.
        let handler = &Mutex::new(handler);
        self.work_until(stop.map(drop), |event| async move { (handler.lock().await)(event).await }).await
    }
}

/// What a worker does with an error `E` of its handler. This is a type because only [`RetryOnError`] needs errors that
/// implement [`Display`].
pub trait ErrorPolicy<E> {
    /// Makes the text for the log and the server. Without it, the error ends the worker.
    #[doc(hidden)]
    const DESCRIBE: Option<fn(&E) -> String>;
}

/// The default: an error of the handler ends the worker.
#[derive(Debug, Clone, Copy)]
pub struct EndOnError;

impl<E> ErrorPolicy<E> for EndOnError {
    const DESCRIBE: Option<fn(&E) -> String> = None;
}

/// The policy of [`Subscription::retry`].
#[derive(Debug, Clone, Copy)]
pub struct RetryOnError;

impl<E: Display> ErrorPolicy<E> for RetryOnError {
    const DESCRIBE: Option<fn(&E) -> String> = Some(|error| format!("{error:#}"));
}

#[cfg(test)]
mod tests;

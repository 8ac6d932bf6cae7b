//! What an event offers to the handler of a worker: its attempt, the loss of its lease, pauses, writers and timers.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::{self, Debug, Display, Formatter};
use std::panic::RefUnwindSafe;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::api::Link;
use super::lease::Lease;
use crate::read::event::Attachment;
use crate::transport::error::code;
use crate::write::timer::{ProducerEpoch, TimerApi};
use crate::write::writer::Fence;
use crate::{Client, Error, Event, Offset, Settings, Stream, Timer, Writer, WriterOptions};

/// The longest pause that the server accepts.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(24 * 3600);

impl Event {
    /// Which attempt on this event the handler makes, from 1.
    ///
    /// # Errors
    /// The event is not from a worker.
    pub fn attempt(&self) -> Result<u32, Error> {
        Ok(self.delivery()?.attempt)
    }

    /// Asks for this event again after a pause of at most a day, and makes the error for the handler to return. That
    /// counts as an attempt, and never ends the worker.
    ///
    /// The event remembers the request, so the error can be converted to any type. For a longer pause, the result
    /// is an ordinary error that says so.
    #[must_use = "the handler must return this error"]
    pub fn retry_after(&self, pause: Duration) -> Error {
        self.request_retry(pause, None)
    }

    /// [`Event::retry_after`] with a reason, which descriptions, dead letters and the console show. The server stores
    /// its first 256 bytes.
    #[must_use = "the handler must return this error"]
    pub fn retry_with_reason(&self, pause: Duration, reason: impl Display) -> Error {
        self.request_retry(pause, Some(reason.to_string()))
    }

    fn request_retry(&self, pause: Duration, reason: Option<String>) -> Error {
        let delivery = match self.delivery() {
            Ok(delivery) => delivery,
            Err(error) => return error,
        };
        if pause > RETRY_AFTER_MAX {
            return Error::invalid(format!("the pause of retry_after must be at most 24 hours, not {pause:?}"));
        }

        let cause = reason.as_ref().map_or_else(String::new, |reason| format!(": {reason}"));
        *lock(&delivery.retry) = Some(RetryRequest { pause, reason });
        Error::invalid(format!("the handler asks for a retry after {pause:?}{cause}")).with_code(code::RETRY_REQUESTED)
    }

    /// Whether the lease of this event has ended, so that another worker may have it. The future of the handler is
    /// dropped then; this is for its threads and tasks. False for an event that is not from a worker.
    pub fn is_lost(&self) -> bool {
        self.delivery().is_ok_and(|delivery| delivery.source.lease.is_lost())
    }

    /// Waits for [`Event::is_lost`].
    pub async fn lost(&self) {
        match self.delivery().ok() {
            Some(delivery) => delivery.source.lease.lost().await,
            None => std::future::pending().await,
        }
    }

    /// The writer of the lease for the JSON stream `target`. The events of one stream share it during a lease. It is
    /// flushed before an event counts as done, and sends nothing after the loss of the lease.
    ///
    /// # Errors
    /// The event is not from a worker.
    pub fn writer(&self, target: &str) -> Result<Writer, Error> {
        self.writer_with(target, Settings::default())
    }

    /// [`Event::writer`] with a content type, and settings for a missing stream. Those of the first call count.
    ///
    /// # Errors
    /// Those of [`Event::writer`].
    pub fn writer_with(&self, target: &str, settings: Settings) -> Result<Writer, Error> {
        Ok(self.delivery()?.source.writer(target, settings))
    }

    /// Sets a timer on the stream of this event, after the messages of the lease's writer for that stream. Its
    /// idempotency key comes from the event, so a handler that runs again sets nothing twice.
    ///
    /// # Errors
    /// The event is not from a worker, the lease is lost, and those of [`Stream::set_timer`].
    pub async fn set_timer(&self, id: &str, timer: Timer) -> Result<(), Error> {
        let source = &self.delivery()?.source;
        let own_key = self.timer_key(TimerCall::Set, id)?;
        let key = timer.key.as_ref().unwrap_or(&own_key);
        source.change_timer(source.timer_api(id).set(&timer, key).boxed()).await
    }

    /// Cancels a timer of the stream of this event, in the same way.
    ///
    /// # Errors
    /// Those of [`Event::set_timer`].
    pub async fn cancel_timer(&self, id: &str) -> Result<(), Error> {
        let source = &self.delivery()?.source;
        let key = self.timer_key(TimerCall::Cancel, id)?;
        source.change_timer(source.timer_api(id).cancel(&key).boxed()).await
    }

    /// Counts a call, and returns its key. Streams remember these keys, and all libraries use the same format.
    fn timer_key(&self, call: TimerCall, id: &str) -> Result<String, Error> {
        let delivery = self.delivery()?;
        let mut calls = lock(&delivery.timer_calls);
        let count = calls.entry((call, id.to_owned())).or_default();
        let key = format!("{}@{}#{count}", delivery.source.subscription, self.offset.stable_position());
        *count += 1;
        Ok(key)
    }

    fn delivery(&self) -> Result<&Delivery, Error> {
        let delivery = self.delivery.as_deref().and_then(|attached| <dyn Any>::downcast_ref(attached));
        delivery.ok_or_else(|| Error::invalid("only the events of a worker have attempts, writers and timers"))
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum TimerCall {
    Set,
    Cancel,
}

/// A handler's request for another attempt.
#[derive(Clone)]
pub(super) struct RetryRequest {
    pub(super) pause: Duration,
    pub(super) reason: Option<String>,
}

/// One call of a handler.
pub(super) struct Delivery {
    pub(super) source: Arc<Source>,
    pub(super) attempt: u32,
    retry: Mutex<Option<RetryRequest>>,
    /// The number of calls so far, for each id.
    timer_calls: Mutex<BTreeMap<(TimerCall, String), u64>>,
}

impl Delivery {
    pub(super) fn new(source: Arc<Source>, attempt: u32) -> Delivery {
        Delivery { source, attempt, retry: Mutex::default(), timer_calls: Mutex::default() }
    }

    /// The retry that the handler has asked for.
    pub(super) fn retry(&self) -> Option<RetryRequest> {
        lock(&self.retry).clone()
    }
}

impl Attachment for Delivery {}

/// Programs can pass events to `catch_unwind`. Their code never runs under a lock of a delivery.
impl RefUnwindSafe for Delivery {}

impl Debug for Delivery {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("Delivery").field("attempt", &self.attempt).finish_non_exhaustive()
    }
}

/// One stream of a lease, with the writers of its events.
pub(super) struct Source {
    client: Client,
    subscription: Arc<str>,
    stream: Stream,
    pub(super) lease: Arc<Lease>,
    pub(super) link: Link,
    /// By target. A second writer would repeat sequence 0, and the server would drop its messages as duplicates.
    writers: Mutex<BTreeMap<String, Writer>>,
}

impl Source {
    pub(super) fn new(client: Client, subscription: Arc<str>, lease: Arc<Lease>, link: Link) -> Source {
        let stream = client.stream(&link.path);
        Source { client, subscription, stream, lease, link, writers: Mutex::default() }
    }

    fn writer(&self, target: &str, settings: Settings) -> Writer {
        let producer_id = &self.link.producer_id;
        let is_leased = target.trim_matches('/') == self.link.path.trim_matches('/');

        let mut writers = lock(&self.writers);
        let writer = writers.entry(target.trim_matches('/').to_owned()).or_insert_with(|| {
            let stream = self.client.stream(target).with_settings(settings);
            let options = WriterOptions::default().name(producer_id).creates(!is_leased);
            let fence = SourceFence { claimed_tail: is_leased.then(|| self.link.tail_offset.clone()), ..self.fence() };

            Writer::with_fence(stream, options, Some(Arc::new(fence)))
        });
        writer.share()
    }

    fn fence(&self) -> SourceFence {
        SourceFence {
            lease: self.lease.clone(),
            stream: self.link.path.clone(),
            claimed_tail: None,
            is_retry: self.link.attempt > 1,
        }
    }

    fn timer_api<'a>(&'a self, id: &'a str) -> TimerApi<'a> {
        let producer = ProducerEpoch { id: self.link.producer_id.clone(), epoch: self.lease.generation };
        TimerApi::new(&self.stream, id).fenced_by(Some(producer))
    }

    /// Sends a request after the earlier messages for this stream, and only while the lease lasts.
    async fn change_timer(&self, request: BoxFuture<'_, Result<(), Error>>) -> Result<(), Error> {
        let writer = lock(&self.writers).get(self.link.path.trim_matches('/')).map(Writer::share);
        if let Some(writer) = writer {
            writer.flush().await?;
        }
        if self.lease.is_lost() {
            return Err(Error::lease_lost());
        }
        let result = tokio::select! {
            biased;
            () = self.lease.lost() => Err(Error::lease_lost().uncertain()),
            result = request => result,
        };
        if result.as_ref().is_err_and(|error| error.has_code(code::STALE_EPOCH)) {
            self.fence().report_stale_epoch();
        }
        result
    }

    /// Waits until all writers have stored their messages or failed.
    pub(super) async fn flush(&self) -> Result<(), Error> {
        let writers: Vec<Writer> = lock(&self.writers).values().map(Writer::share).collect();
        let mut result = Ok(());
        for writer in writers {
            let flushed = writer.flush().await;
            result = result.and(flushed.map(drop));
        }
        result
    }
}

struct SourceFence {
    lease: Arc<Lease>,
    stream: String,
    claimed_tail: Option<Offset>,
    is_retry: bool,
}

impl Fence for SourceFence {
    fn epoch(&self) -> u64 {
        self.lease.generation
    }

    fn claimed_tail(&self) -> Option<Offset> {
        self.claimed_tail.clone()
    }

    fn is_retry(&self) -> bool {
        self.is_retry
    }

    fn is_lost(&self) -> bool {
        self.lease.is_lost()
    }

    fn lost(&self) -> BoxFuture<'_, ()> {
        self.lease.lost().boxed()
    }

    fn report_stale_epoch(&self) {
        // The server ignores this if the stream has a new holder. Otherwise the next epoch may be stale, too, and only
        // the pauses after attempts prevent a busy loop.
        self.lease.fail(&self.stream, None, Some("a target of the handler has a newer epoch of its producer"));
        self.lease.give_up();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

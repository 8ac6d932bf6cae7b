//! The idle timer that marks the stream of a dead writer as failed, and its renewals while the writer lives.

use std::convert::Infallible;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until, timeout};

use crate::error::{code, warn};
use crate::timer::{ProducerEpoch, TimerApi, random_key};
use crate::{ContentKind, Error, Stream, Timer};

const TIMER_ID: &str = "alive";
/// The timer is renewed this often during its time.
const RENEWALS: u32 = 3;
/// The longest time from the beginning of a failed renewal to the next one, unless it took longer.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The number of refused renewals that causes a warning. Fewer can come from a token that is being replaced.
const WARN_REFUSALS: u32 = 3;

/// The timer of one writer.
pub(super) struct Liveness {
    stream: Stream,
    content_type: String,
    creates: bool,
    idle: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Known after the first append. It keeps a fenced writer from changing the timer of its successor.
    producer: Option<ProducerEpoch>,
    /// The start of the keys of the requests that set the timer, until the server has answered them all.
    unconfirmed_key: Option<String>,
    /// Whether the last timer held only while the status was `running`.
    has_condition: bool,
}

impl Liveness {
    pub(super) fn new(stream: Stream, content_type: String, creates: bool, idle: Duration) -> Liveness {
        Liveness { stream, content_type, creates, idle, state: Mutex::default() }
    }

    pub(super) fn set_producer(&self, producer: ProducerEpoch) {
        self.lock().producer = Some(producer);
    }

    /// Sets the timer for the first time.
    pub(super) async fn begin(&self) -> Result<(), Error> {
        let api = self.api();
        match self.set(&api).await {
            Err(error) if error.has_code(code::STREAM_NOT_FOUND) && self.creates => {
                self.stream.create_missing(&self.content_type).await?;
                self.set(&api).await
            }
            // An append gets the same error, and a close needs no timer.
            Err(error) if error.has_code(code::STREAM_CLOSED) => Ok(()),
            set => set,
        }
    }

    /// Renews the timer until this future is dropped or the stream has ended, however long an outage lasts.
    pub(super) async fn keep(&self) -> Infallible {
        let interval = self.idle / RENEWALS;
        let mut next = Instant::now() + interval;
        let mut refusals = Refusals::default();
        loop {
            sleep_until(next).await;
            let began = Instant::now();
            next = match timeout(interval * 4 / 5, self.renew()).await {
                Ok(Ok(())) => {
                    refusals = Refusals::default();
                    began + interval
                }
                Ok(Err(error)) if has_stream_ended(&error) => return std::future::pending().await,
                // This can pass: a writer that the stream has forgotten draws a new epoch.
                Ok(Err(error)) if error.has_code(code::STALE_EPOCH) => began + interval,
                Ok(Err(error)) => {
                    if let Some(warning) = refusals.note(self.stream.name(), &error) {
                        warn(&warning);
                    }
                    began + interval.min(RETRY_INTERVAL)
                }
                Err(_) => began + interval.min(RETRY_INTERVAL),
            };
        }
    }

    async fn renew(&self) -> Result<(), Error> {
        let api = self.api().without_retries();
        if self.is_confirmed() && api.renew().await? {
            return Ok(());
        }
        self.set(&api).await
    }

    /// Cancels the timer, after [`Liveness::keep`] was dropped.
    pub(super) async fn cancel(&self) -> Result<(), Error> {
        let api = self.api();
        let cancelled = async {
            // A request in flight would set the timer after the cancellation, unless the stream knows its key.
            if !self.is_confirmed() {
                self.set(&api).await?;
            }
            api.cancel(&random_key()).await
        };
        match cancelled.await {
            Err(error) if has_stream_ended(&error) || error.has_code(code::STALE_EPOCH) => Ok(()),
            cancelled => cancelled,
        }
    }

    async fn set(&self, api: &TimerApi<'_>) -> Result<(), Error> {
        let mut timer = Timer::idle(self.idle).attributes(&mark());
        if ContentKind::of(&self.content_type) == ContentKind::Json {
            timer = timer.data(&json!({ "type": "abandoned" }));
        }
        let key = self.lock().unconfirmed_key.get_or_insert_with(random_key).clone();
        self.set_for_status(api, &timer, &key).await?;
        self.lock().unconfirmed_key = None;
        Ok(())
    }

    /// Takes back a mark, and spares a status that follows `running`. Each body has its own key, because the server
    /// accepts a known key whatever the condition.
    async fn set_for_status(&self, api: &TimerApi<'_>, timer: &Timer, key: &str) -> Result<(), Error> {
        let while_running = timer.clone().only_while(&json!({ "status": "running" }));
        if set_if_met(api, &while_running, key).await? {
            self.lock().has_condition = true;
            return Ok(());
        }
        let had_condition = self.lock().has_condition;
        let unmarked = json!({ "status": had_condition.then_some("running"), "error": null });
        let unmark = Timer::after(Duration::ZERO).attributes(&unmarked).only_while(&mark());
        let was_marked = set_if_met(api, &unmark, &format!("{key}-unmark")).await?;
        if !had_condition {
            api.set(timer, &format!("{key}-always")).await?;
        } else if was_marked {
            set_if_met(api, &while_running, key).await?;
        }
        Ok(())
    }

    fn is_confirmed(&self) -> bool {
        self.lock().unconfirmed_key.is_none()
    }

    fn api(&self) -> TimerApi<'_> {
        TimerApi::new(&self.stream, TIMER_ID).fenced_by(self.lock().producer.clone())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Counts the refused renewals since the last success.
#[derive(Default)]
pub(super) struct Refusals(u32);

impl Refusals {
    /// Returns a warning once. An outage does not count, because it fires no timer.
    pub(super) fn note(&mut self, stream: &str, error: &Error) -> Option<String> {
        let is_refused = error.status().is_some_and(|status| status.is_client_error());
        if !is_refused && !error.has_code(code::TOKEN_UNAVAILABLE) {
            return None;
        }
        self.0 = self.0.saturating_add(1);
        let warning = || format!("cannot renew the timer of {stream}, so its run may be marked as abandoned: {error}");
        (self.0 == WARN_REFUSALS).then(warning)
    }
}

fn mark() -> Value {
    json!({ "status": "failed", "error": "abandoned" })
}

/// Returns false if the condition of the timer does not hold.
async fn set_if_met(api: &TimerApi<'_>, timer: &Timer, key: &str) -> Result<bool, Error> {
    match api.set(timer, key).await {
        Err(error) if error.has_code(code::TIMER_CONDITION_UNMET) => Ok(false),
        set => set.map(|()| true),
    }
}

fn has_stream_ended(error: &Error) -> bool {
    [code::STREAM_CLOSED, code::STREAM_NOT_FOUND, code::STREAM_GONE].iter().any(|code| error.has_code(code))
}

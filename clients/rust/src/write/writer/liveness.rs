//! The idle timer that marks the stream of a dead writer as failed, and its renewals while the writer lives.
//!
//! All writers of a stream share the id of the timer, so that of a dead predecessor is replaced and marks no successor. Its
//! condition names its writer, so an orderly end leaves the timer of a successor. See `docs/adr/0071-timers.md`.

use std::convert::Infallible;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until, timeout};

use crate::transport::error::{code, warn};
use crate::write::timer::{ProducerEpoch, TimerApi, random_key};
use crate::{ContentKind, Error, Stream, Timer};

const TIMER_ID: &str = "alive";
/// The id of the timer that breaks the condition of a writer's own timer.
const END_TIMER_ID: &str = "alive-end";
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
    /// Whether the writer begins and ends a run in the attributes.
    sets_status: bool,
    /// Names the writer in the conditions of its timers.
    name: String,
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
    pub(super) fn new(
        stream: Stream,
        content_type: String,
        creates: bool,
        idle: Duration,
        sets_status: bool,
    ) -> Liveness {
        let state = Mutex::new(State { has_condition: sets_status, ..State::default() });
        Liveness { stream, content_type, creates, idle, sets_status, name: random_key(), state }
    }

    pub(super) fn sets_status(&self) -> bool {
        self.sets_status
    }

    pub(super) fn set_producer(&self, producer: ProducerEpoch) {
        self.lock().producer = Some(producer);
    }

    /// Sets the timer for the first time.
    pub(super) async fn begin(&self) -> Result<(), Error> {
        let api = self.api();
        match self.set_first(&api).await {
            Err(error) if error.has_code(code::STREAM_NOT_FOUND) && self.creates => {
                self.stream.create_missing(&self.content_type).await?;
                self.set_first(&api).await
            }
            // An append gets the same error, and a close needs no timer.
            Err(error) if error.has_code(code::STREAM_CLOSED) => Ok(()),
            set => set,
        }
    }

    async fn set_first(&self, api: &TimerApi<'_>) -> Result<(), Error> {
        if self.sets_status {
            let running = json!({ "status": "running", "run": self.name, "error": null });
            api.set(&patch_now(&running), &random_key()).await?;
        }

        self.set(api).await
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
                Ok(Err(error)) if has_stream_ended(&error) => std::future::pending().await,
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

    /// The orderly end. Unless the writer sets the status, [`Liveness::keep`] must have been dropped.
    pub(super) async fn cancel(&self) -> Result<(), Error> {
        let api = self.api();
        let cancelled = async {
            if self.sets_status {
                return self.end_run(&api).await;
            }

            // A request in flight would set the timer after the cancellation, unless the stream knows its key.
            if !self.is_confirmed() {
                self.set(&api).await?;
            }
            self.cancel_own(&api).await
        };
        match cancelled.await {
            Err(error) if has_stream_ended(&error) || error.has_code(code::STALE_EPOCH) => Ok(()),
            cancelled => cancelled,
        }
    }

    /// Spares a later run and a final status of the program, but not the mark of a freeze.
    async fn end_run(&self, api: &TimerApi<'_>) -> Result<(), Error> {
        // A renewal in flight can take back the mark between two attempts.
        for before in [running(), mark(), running()] {
            let done = patch_now(&json!({ "status": "done", "error": null })).only_while(&self.own(before));
            if set_if_met(api, &done, &random_key()).await? {
                break;
            }
        }

        Ok(())
    }

    /// The flag cancels the timer only if its condition names this writer.
    async fn cancel_own(&self, api: &TimerApi<'_>) -> Result<(), Error> {
        let flag = patch_now(&json!({ self.end_flag(): true }));
        let ending = TimerApi::new(&self.stream, END_TIMER_ID).fenced_by(self.lock().producer.clone());

        match ending.set(&flag, &random_key()).await {
            // Neither a takeover nor a close refuses a patch.
            Ok(()) => self.stream.update_attributes(&json!({ self.end_flag(): null })).await.map(drop),
            // A successor sets its timer again with its next renewal.
            Err(error) if error.has_code(code::TOO_MANY_TIMERS) || error.has_code(code::ATTRIBUTES_TOO_LARGE) => {
                api.cancel(&random_key()).await
            }
            Err(error) => Err(error),
        }
    }

    /// Adds the name of this writer to a condition.
    fn own(&self, mut condition: Value) -> Value {
        if self.sets_status {
            condition["run"] = self.name.as_str().into();
        } else {
            condition[self.end_flag()] = Value::Null;
        }

        condition
    }

    /// An attribute that exists only for a moment, at the orderly end.
    fn end_flag(&self) -> String {
        format!("ending-{}", self.name)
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
        let while_running = timer.clone().only_while(&self.own(running()));
        if set_if_met(api, &while_running, key).await? {
            self.lock().has_condition = true;
            return Ok(());
        }
        let had_condition = self.lock().has_condition;
        let unmarked = json!({ "status": had_condition.then_some("running"), "error": null });
        let unmark = patch_now(&unmarked).only_while(&self.own(mark()));
        let was_marked = set_if_met(api, &unmark, &format!("{key}-unmark")).await?;
        if !had_condition {
            let always = timer.clone().only_while(&self.own(json!({})));
            api.set(&always, &format!("{key}-always")).await?;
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

/// A timer that patches the attributes at once.
fn patch_now(patch: &Value) -> Timer {
    Timer::after(Duration::ZERO).attributes(patch)
}

fn running() -> Value {
    json!({ "status": "running" })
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

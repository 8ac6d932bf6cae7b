//! Messages that are not stored yet. Joins them into batches, and makes callers wait while there are too many.

use std::collections::VecDeque;
use std::fmt::{self, Debug, Formatter};
use std::mem::take;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::{Bytes, BytesMut};
use tokio::runtime::Handle;
use tokio::sync::Notify;

use super::exit::{Risk, stalled};
use super::fence::Fence;
use super::liveness::Liveness;
use crate::transport::error::warn;
use crate::write::lines::LINE_BYTES_MAX;
use crate::write::message::Encoded;
use crate::{Error, Offset};

/// A batch of this size gets no more messages.
const BATCH_BYTES: usize = 256 << 10;
/// What each append costs beside its content.
const APPEND_OVERHEAD: usize = 256;

/// What a writer has stored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// Messages that are stored. They are always the first ones that were appended.
    pub messages: u64,
    /// The offset after the last of them.
    pub next: Option<Offset>,
}

/// How messages become appends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// An array with many messages.
    Messages,
    /// An array with the messages of one call.
    Message,
    /// Texts one after the other.
    Text,
    /// Each call is a record.
    Records,
}

impl Form {
    fn is_json(self) -> bool {
        matches!(self, Form::Messages | Form::Message)
    }

    fn joins(self) -> bool {
        matches!(self, Form::Messages | Form::Text)
    }
}

/// The writer that a queue belongs to.
#[derive(Default)]
pub(super) struct Owner {
    pub(super) stream: String,
    pub(super) url: String,
    pub(super) name: Option<String>,
    /// Whether a failure that no call has returned goes to standard error, and fails the exit.
    pub(super) warns: bool,
    pub(super) fence: Option<Arc<dyn Fence>>,
    pub(super) liveness: Option<Arc<Liveness>>,
}

/// The content of one append.
#[derive(Debug, Clone, Default)]
pub(super) struct Batch {
    pub(super) body: Bytes,
    pub(super) messages: u64,
    /// Whether the append closes the stream.
    pub(super) closes: bool,
    /// Whether it is a small record that must stay one, and so gains by sharing a request with others.
    pub(super) is_line: bool,
}

/// A batch that still gets messages.
#[derive(Debug, Default)]
struct Building {
    body: BytesMut,
    messages: u64,
    is_full: bool,
    closes: bool,
}

/// Starts the task that sends the messages.
pub(super) type Start = Box<dyn FnOnce(&Handle, Arc<Queue>) + Send>;

/// The queue of one writer.
pub(super) struct Queue {
    form: Form,
    bytes_max: usize,
    pub(super) owner: Owner,
    /// Starts the task with the first message, when a runtime is there.
    start: Mutex<Option<Start>>,
    runtime: OnceLock<Handle>,
    state: Mutex<State>,
    /// Wakes the pipeline.
    input: Notify,
    /// Wakes callers that wait for room, for stored messages, or for a failure.
    changed: Notify,
}

struct State {
    waiting: VecDeque<Building>,
    /// Bytes of waiting messages and of those in flight.
    bytes: usize,
    appended: u64,
    progress: Progress,
    /// What the pipeline waits for.
    wanted: Wanted,
    /// Whether the timer of `abandon_after` has yet to be set.
    lacks_timer: bool,
    /// Whether there will be no more messages.
    is_ended: bool,
    /// Whether an append will close the stream, and whether it is stored.
    is_closing: bool,
    is_closed: bool,
    /// Whether the task sends nothing more.
    is_stopped: bool,
    failure: Option<Error>,
    /// Whether a call has returned the failure, and whether a warning has named it.
    is_reported: bool,
    has_warned: bool,
    /// `None` if no loss of this writer fails the exit.
    risk: Option<Risk>,
}

impl State {
    /// The failure, for a caller that passes it on.
    fn report(&mut self) -> Option<Error> {
        self.is_reported |= self.failure.is_some();
        self.update_risk();
        self.failure.clone()
    }

    fn update_risk(&mut self) {
        let is_at_risk = self.has_unstored() && !self.is_reported;
        if let Some(risk) = &mut self.risk {
            risk.set(is_at_risk);
        }
    }

    fn has_unstored(&self) -> bool {
        self.progress.messages < self.appended || self.is_closing != self.is_closed
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Nothing,
    FullBatch,
    AnyBatch,
}

/// What the pipeline can do next.
pub(super) enum Next {
    Batch(Batch),
    /// There is nothing to send for now.
    Later,
    /// There will be nothing more.
    End,
}

impl Queue {
    pub(super) fn new(form: Form, bytes_max: usize, owner: Owner, start: Start) -> Arc<Queue> {
        let state = State {
            waiting: VecDeque::new(),
            bytes: 0,
            appended: 0,
            progress: Progress::default(),
            wanted: Wanted::Nothing,
            lacks_timer: owner.liveness.is_some(),
            is_ended: false,
            is_closing: false,
            is_closed: false,
            is_stopped: false,
            failure: None,
            is_reported: false,
            has_warned: false,
            // The event of a lease comes again if its output is lost.
            risk: (owner.warns && owner.fence.is_none()).then(Risk::default),
        };
        let (start, runtime) = (Mutex::new(Some(start)), OnceLock::new());
        let (state, input, changed) = (Mutex::new(state), Notify::new(), Notify::new());
        Arc::new(Queue { form, bytes_max, owner, start, runtime, state, input, changed })
    }

    /// Adds messages to one batch when there is room. With `closes`, the append that contains them closes the stream.
    pub(super) async fn push(self: &Arc<Queue>, messages: Encoded, closes: bool) -> Result<(), Error> {
        // Callers that never wait would keep the pipeline from running.
        tokio::task::coop::consume_budget().await;
        if self.owner.fence.as_ref().is_some_and(|fence| fence.is_lost()) {
            return Err(self.lock().report().unwrap_or_else(Error::lease_lost));
        }
        if self.runtime.get().is_none() {
            self.start()?;
        }
        self.until(|state| {
            // An empty queue accepts messages in any case, however large they are.
            let has_room = state.bytes == 0 || state.bytes < self.bytes_max;
            state.report().map(Err).or_else(|| has_room.then(|| self.add(state, &messages, closes)).map(Ok))
        })
        .await?
    }

    /// Starts the task, unless it has been started.
    pub(super) fn start(self: &Arc<Queue>) -> Result<(), Error> {
        let runtime = Handle::try_current().map_err(|_| Error::invalid("a writer needs a runtime of tokio"))?;
        let start = self.start.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(start) = start {
            start(self.runtime.get_or_init(|| runtime), self.clone());
        }
        Ok(())
    }

    /// Waits until everything that was appended is stored, and the timer is set.
    pub(super) async fn flush(self: &Arc<Queue>) -> Result<Progress, Error> {
        if self.owner.liveness.is_some() && self.runtime.get().is_none() {
            self.start()?;
        }
        let appended = self.lock().appended;
        self.until(|state| {
            let is_stored = state.progress.messages >= appended && state.is_closing == state.is_closed;
            let is_done = is_stored && !state.lacks_timer;
            // The end of the runtime is no failure of a writer that has stored everything.
            let is_whole = is_done && state.progress.messages == state.appended;
            let failure = if is_whole { None } else { state.report() };
            failure.map(Err).or_else(|| is_done.then(|| Ok(state.progress.clone())))
        })
        .await?
    }

    pub(super) async fn failure(&self) -> Error {
        self.until(State::report).await.unwrap_or_else(|stalled| stalled)
    }

    /// Waits until the task sends nothing more.
    pub(super) async fn stopped(&self) {
        // A task whose runtime does not run is fenced, and reports its loss itself.
        let _ = self.until(|state| state.is_stopped.then_some(())).await;
    }

    /// Waits until everything that was appended is stored, or has failed. The failure is left to the writer's own calls.
    pub(super) async fn settled(&self) {
        let appended = self.lock().appended;
        let _ = self.until(|state| (state.is_stopped || state.progress.messages >= appended).then_some(())).await;
    }

    pub(super) fn is_ended(&self) -> bool {
        self.lock().is_ended
    }

    pub(super) fn progress(&self) -> Progress {
        self.lock().progress.clone()
    }

    /// There will be no more messages, and no call that could return an error.
    pub(super) fn end(&self) {
        self.lock().is_ended = true;
        self.input.notify_one();
        self.warn();
    }

    /// Waits until `done` returns something. Fails if the runtime of the task does not run.
    async fn until<T>(&self, mut done: impl FnMut(&mut State) -> Option<T>) -> Result<T, Error> {
        let mut look = || done(&mut self.lock());
        if let Some(result) = look() {
            return Ok(result);
        }
        loop {
            let mut changed = pin!(self.changed.notified());
            // From here on no change is missed.
            changed.as_mut().enable();
            if let Some(result) = look() {
                return Ok(result);
            }
            tokio::select! {
                () = changed => {}
                error = stalled(self.runtime.get()) => return Err(error),
            }
        }
    }

    fn add(&self, state: &mut State, Encoded { bytes: message, count }: &Encoded, closes: bool) {
        let joins = self.form.joins() || message.is_empty();
        let has_room = |last: &&mut Building| joins && !last.is_full && last.body.len() + message.len() <= BATCH_BYTES;
        if state.waiting.back_mut().filter(has_room).is_none() {
            if let Some(last) = state.waiting.back_mut() {
                last.is_full = true;
            }
            state.waiting.push_back(Building::default());
            state.bytes += APPEND_OVERHEAD;
        }
        let Some(batch) = state.waiting.back_mut() else { return };
        let before = batch.body.len();
        if !message.is_empty() {
            if self.form.is_json() {
                batch.body.extend_from_slice(if batch.messages == 0 { b"[" } else { b"," });
            }
            batch.body.extend_from_slice(message);
            batch.messages += count;
            state.appended += count;
        }
        state.bytes += batch.body.len() - before;
        (batch.closes, state.is_closing) = (closes, closes);
        batch.is_full = closes || !self.form.joins() || batch.body.len() >= BATCH_BYTES;
        let is_wanted = match state.wanted {
            Wanted::Nothing => false,
            Wanted::FullBatch => batch.is_full || state.waiting.len() > 1,
            Wanted::AnyBatch => true,
        };
        if is_wanted {
            state.wanted = Wanted::Nothing;
            self.input.notify_one();
        }
        state.update_risk();
    }

    /// The next batch; without `any`, only one that is full. `is_alone`: nothing else is in flight.
    pub(super) fn next(&self, any: bool, is_alone: bool) -> Next {
        let mut state = self.lock();
        let is_ended = state.is_ended;
        let can_go = |first: &&mut Building| (any || is_ended || first.is_full) && (is_alone || !first.closes);
        match state.waiting.front_mut().filter(can_go).map(take) {
            Some(Building { mut body, messages, closes, .. }) => {
                state.waiting.pop_front();
                if self.form.is_json() && messages > 0 {
                    body.extend_from_slice(b"]");
                }
                let is_line = !self.form.joins() && !closes && body.len() <= LINE_BYTES_MAX;
                Next::Batch(Batch { body: body.freeze(), messages, closes, is_line })
            }
            None if is_ended && state.waiting.is_empty() => Next::End,
            None => {
                state.wanted = if any { Wanted::AnyBatch } else { Wanted::FullBatch };
                Next::Later
            }
        }
    }

    /// Waits until there may be a next batch.
    pub(super) async fn more(&self) {
        self.input.notified().await;
    }

    /// Notes that a batch is stored.
    pub(super) fn stored(&self, batch: &Batch, next: Offset) {
        let mut state = self.lock();
        // The closing bracket was added after the bytes were counted.
        let bracket = usize::from(self.form.is_json() && batch.messages > 0);
        state.bytes -= batch.body.len() - bracket + APPEND_OVERHEAD;
        state.progress.messages += batch.messages;
        state.progress.next = Some(next);
        state.is_closed |= batch.closes;
        state.update_risk();
        drop(state);
        self.changed.notify_waiters();
    }

    /// Notes that the timer of `abandon_after` is set.
    pub(super) fn timer_set(&self) {
        self.lock().lacks_timer = false;
        self.changed.notify_waiters();
    }

    /// Refuses all further messages.
    pub(super) fn fail(&self, error: Error) {
        let mut state = self.lock();
        state.waiting = VecDeque::new();
        state.failure.get_or_insert(error);
    }

    /// Notes that the task has sent everything, or that a batch was not stored.
    pub(super) fn stop(&self, failure: Option<Error>) {
        failure.into_iter().for_each(|error| self.fail(error));
        self.lock().is_stopped = true;
        self.changed.notify_waiters();
        if self.is_ended() {
            self.warn();
        }
    }

    /// Notes that the task is gone. Unless it has stopped before, its runtime has ended, and the program may end next.
    pub(super) fn abandon(&self) {
        let (is_stopped, has_unstored) = {
            let state = self.lock();
            (state.is_stopped, state.has_unstored())
        };
        if !is_stopped {
            let error =
                Error::invalid("the runtime of the writer has ended: flush a writer before, and use it in one runtime");
            self.stop(Some(error.uncertain_if(has_unstored)));
            self.warn();
        }
    }

    /// Reports a failure that no call has returned.
    fn warn(&self) {
        let mut state = self.lock();
        if !self.owner.warns || state.is_reported || state.has_warned || !state.has_unstored() {
            return;
        }
        let Some(error) = state.failure.clone() else { return };
        state.has_warned = true;
        let (stored, appended) = (state.progress.messages, state.appended);
        let what = match appended - stored {
            0 => "the close".to_owned(),
            unstored => format!("{unstored} of {appended} messages"),
        };
        drop(state);
        warn(&format!("the server has not confirmed {what} of a writer of {}: {error}", self.owner.stream));
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Debug for Queue {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue").field("form", &self.form).field("progress", &self.progress()).finish_non_exhaustive()
    }
}

//! The state that results from the messages of a stream: now, earlier, what changed between two positions, and when something became
//! true. Checkpoints are stored as snapshots.

mod difference;

use std::fmt::{self, Debug, Formatter};
use std::marker::PhantomData;
use std::sync::{Mutex, PoisonError};

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub use self::difference::{Difference, PathPart};
use crate::transport::error::code;
use crate::transport::exact;
use crate::{Error, Event, EventData, Offset, Position, Snapshot, Stream};

/// A checkpoint is published after this many messages.
const CHECKPOINT_MESSAGES: u64 = 1000;

/// The state of a stream, computed by a fold.
///
/// Remembers the newest state, so that only new messages are read for the next one.
pub struct State<S, T, F> {
    stream: Stream,
    initial: S,
    fold: F,
    /// The type of the snapshots that are checkpoints of this fold.
    checkpoint_type: Option<String>,
    newest: Mutex<Option<Folded<S>>>,
    message: PhantomData<fn(T)>,
}

/// A state and its position.
#[derive(Clone)]
struct Folded<S> {
    state: S,
    at: Offset,
    /// Messages since the last checkpoint.
    messages: u64,
}

impl Stream {
    /// The state that results from all messages: `fold` adds one message to the state.
    pub fn state<S, T, F>(&self, initial: S, fold: F) -> State<S, T, F>
    where
        S: Clone + Serialize + DeserializeOwned,
        T: DeserializeOwned,
        F: Fn(&mut S, T),
    {
        State::new(self.clone(), initial, fold)
    }
}

impl<S, T, F> State<S, T, F>
where
    S: Clone + Serialize + DeserializeOwned,
    T: DeserializeOwned,
    F: Fn(&mut S, T),
{
    pub(crate) fn new(stream: Stream, initial: S, fold: F) -> State<S, T, F> {
        let (checkpoint_type, newest) = (None, Mutex::default());
        State { stream, initial, fold, checkpoint_type, newest, message: PhantomData }
    }

    /// Stores the state as a snapshot now and then, so that other readers need not begin at the start of the stream. Change the name
    /// together with the fold: checkpoints with another name are not used. Needs the permission `manage`; without it, nothing is
    /// stored.
    #[must_use]
    pub fn checkpoints(self, name: &str) -> State<S, T, F> {
        let name = name.replace(['"', '\\'], "_");
        State { checkpoint_type: Some(format!("application/json; fold=\"{name}\"")), ..self }
    }

    /// The state after all messages.
    ///
    /// # Errors
    /// The stream cannot be read, a message has another form, or the beginning was trimmed and there is no checkpoint. Or the
    /// state is due as a checkpoint, and JSON would change it.
    pub async fn now(&self) -> Result<S, Error> {
        let mut folded = self.resume(None).await?;
        if folded.messages >= CHECKPOINT_MESSAGES {
            self.publish(&folded).await?;
            folded.messages = 0;
        }
        let state = folded.state.clone();
        *self.newest.lock().unwrap_or_else(PoisonError::into_inner) = Some(folded);
        Ok(state)
    }

    /// The state at a position: after all messages before an offset, or after the last message of a time.
    ///
    /// # Errors
    /// Those of [`State::now`].
    pub async fn at(&self, position: impl Into<Position>) -> Result<S, Error> {
        let end = match position.into() {
            Position::Start => return Ok(self.initial.clone()),
            Position::Now => return self.now().await,
            Position::Offset(end) => end,
            Position::Time(time) => match self.stream.offset_at(time).await? {
                Some(end) => end,
                None => return self.now().await,
            },
        };
        Ok(self.resume(Some(&end)).await?.state)
    }

    /// What differs between the states at two positions.
    ///
    /// # Errors
    /// Those of [`State::now`].
    pub async fn diff(&self, from: impl Into<Position>, to: impl Into<Position>) -> Result<Vec<Difference>, Error> {
        let json = |state: S| serde_json::to_value(state).map_err(|error| Error::invalid(error.to_string()));
        let (before, after): (Value, Value) = (json(self.at(from).await?)?, json(self.at(to).await?)?);
        Ok(difference::between(&before, &after))
    }

    /// The first event after which the state fulfils a condition.
    ///
    /// # Errors
    /// Those of [`State::now`]. Needs all messages: a checkpoint does not replace those that were trimmed.
    pub async fn first(&self, mut condition: impl FnMut(&S) -> bool) -> Result<Option<Event>, Error> {
        let mut state = self.initial.clone();
        let mut events = self.stream.read(self.begin().at);
        while let Some(event) = events.next().await.transpose()? {
            (self.fold)(&mut state, event.json()?);
            if condition(&state) {
                return Ok(Some(event));
            }
        }
        Ok(None)
    }

    fn begin(&self) -> Folded<S> {
        Folded { state: self.initial.clone(), at: Offset::start(), messages: 0 }
    }

    /// The state at an offset or at the tail. Continues from the newest state if it can.
    async fn resume(&self, end: Option<&Offset>) -> Result<Folded<S>, Error> {
        let until = end.map_or(Position::Now, Position::from);
        let newest = self.newest.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(newest) = newest.filter(|newest| end.is_none_or(|end| newest.at <= *end)) {
            match self.fold_until(newest, until.clone()).await {
                // The stream may be a new one with the same name. If it was only trimmed, its start is gone, too.
                Err(error) if error.has_code(code::OFFSET_GONE) => {}
                folded => return folded,
            }
        }
        let begin = self.checkpoint(&until).await?;
        self.fold_until(begin, until).await
    }

    /// The newest checkpoint until a position, or the initial state.
    async fn checkpoint(&self, until: &Position) -> Result<Folded<S>, Error> {
        let found = if self.checkpoint_type.is_some() { self.stream.snapshot_at(until.clone()).await? } else { None };
        // The messages can still give the state of a checkpoint that cannot be read.
        let read = |found: Snapshot| Some(Folded { state: found.json().ok()?, at: found.offset, messages: 0 });
        Ok(found.filter(|found| self.is_checkpoint(found)).and_then(read).unwrap_or_else(|| self.begin()))
    }

    fn is_checkpoint(&self, snapshot: &Snapshot) -> bool {
        self.checkpoint_type.as_ref().is_some_and(|wanted| *wanted == snapshot.content_type)
    }

    /// Folds messages up to `end`.
    async fn fold_until(&self, mut folded: Folded<S>, end: Position) -> Result<Folded<S>, Error> {
        let mut events = self.stream.read(&folded.at).to(end).snapshots(true);
        while let Some(event) = events.next().await.transpose()? {
            match &event.data {
                EventData::Snapshot(snapshot) if self.is_checkpoint(snapshot) => folded.state = snapshot.json()?,
                EventData::Snapshot(_) => return Err(trimmed(&event)),
                _ => (self.fold)(&mut folded.state, event.json()?),
            }
            folded.at = event.next.clone();
            folded.messages += 1;
        }
        Ok(folded)
    }

    /// Stores a checkpoint, unless JSON would change it.
    async fn publish(&self, folded: &Folded<S>) -> Result<(), Error> {
        let Some(content_type) = &self.checkpoint_type else { return Ok(()) };
        let state = exact::json(&folded.state).map_err(|why| {
            Error::invalid(format!("the state cannot be a checkpoint, because JSON does not keep it: {why}"))
        })?;
        // Another reader may have stored a newer one, or the token may not permit it: nothing depends on it.
        let _ = self.stream.publish(&folded.at, content_type, state).await;
        Ok(())
    }
}

impl<S, T, F> Debug for State<S, T, F> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("State").field("stream", &self.stream.name()).finish_non_exhaustive()
    }
}

/// The error of a state that needs the messages that a snapshot replaces.
fn trimmed(snapshot: &Event) -> Error {
    let why = "the snapshot there is no checkpoint of this state";
    Error::invalid(format!("the messages before {} were trimmed, and {why}", snapshot.next))
        .with_code(code::OFFSET_GONE)
}

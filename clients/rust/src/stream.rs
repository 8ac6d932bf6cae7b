//! A stream, and the ways to write, read and fold it.

mod append;
mod create;
mod folded;
mod info;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::FutureExt;
use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::append::Appends;
pub use self::create::{CreateOptions, Created, Settings};
pub use self::folded::Folded;
pub use self::info::{Info, Properties};
pub(crate) use self::info::{may_be_state, properties, refuse_state};
use crate::error::code;
use crate::request::{Repeat, Request, encoded, path_of};
use crate::transport::Transport;
use crate::{Client, Contents, Error, Events, Offset, Position, State, Writer, WriterOptions};

/// Times of records have this precision.
const MILLISECOND: Duration = Duration::from_millis(1);

/// A stream, which may not exist yet. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Stream {
    client: Client,
    name: Arc<str>,
    /// What an append creates a missing stream with.
    settings: Arc<Settings>,
}

/// How a stream is trimmed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use]
pub struct TrimOptions {
    loses_state: bool,
}

impl TrimOptions {
    /// Whether to trim also if the state of the stream's fold cannot be saved, and so becomes incomplete.
    pub fn lose_state(self, loses_state: bool) -> TrimOptions {
        TrimOptions { loses_state }
    }
}

impl Stream {
    pub(crate) fn new(client: Client, name: Arc<str>) -> Stream {
        Stream { client, name, settings: Arc::default() }
    }

    /// A handle whose appends and writers have the content type of these settings, and create a missing stream with them.
    #[must_use]
    pub fn with_settings(self, settings: Settings) -> Stream {
        Stream { settings: Arc::new(settings), ..self }
    }

    /// The name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The path at the server, for [`Request`].
    pub fn path(&self) -> String {
        path_of(self.client.named_bucket(), &self.name)
    }

    /// A writer with a name, which stays the same after a restart. Of two writers with the same name, the later
    /// one takes over.
    pub fn writer(&self, name: &str) -> Writer {
        self.writer_with(WriterOptions::default().name(name))
    }

    /// A writer with other settings.
    pub fn writer_with(&self, options: WriterOptions) -> Writer {
        Writer::new(self.clone(), options)
    }

    /// The events from a position up to the tail. If messages after it were trimmed, a read from an offset fails, and any
    /// other begins with an event that has [`Event::after_trim`](crate::Event::after_trim). See also [`Events::snapshots`].
    pub fn read(&self, from: impl Into<Position>) -> Events {
        Events::new(self.transport().clone(), self.path(), self.name.clone(), from.into(), false)
    }

    /// The events from a position on, also those that are stored later, until the stream is closed. Waits for a missing stream,
    /// unless `from` is an offset. [`Position::Now`] is the tail when the first event is requested, not when this method returns.
    pub fn follow(&self, from: impl Into<Position>) -> Events {
        Events::new(self.transport().clone(), self.path(), self.name.clone(), from.into(), true)
    }

    /// The last `count` events, and then all that are stored later, until the stream is closed. Waits for a missing stream.
    pub fn follow_last(&self, count: u64) -> Events {
        self.follow(Position::Start).newest(count)
    }

    /// The stored content from a position on, without the boundaries of records, until the stream is closed.
    pub fn contents(&self, from: impl Into<Position>) -> Contents {
        Contents::new(self.transport().clone(), self.path(), from.into(), true)
    }

    /// The state that results from all messages: `fold` adds one message to the state.
    pub fn state<S, T, F>(&self, initial: S, fold: F) -> State<S, T, F>
    where
        S: Clone + Serialize + DeserializeOwned,
        T: DeserializeOwned,
        F: Fn(&mut S, T),
    {
        State::new(self.clone(), initial, fold)
    }

    /// Closes the stream after the earlier appends and the accepted messages of its writers. Returns its end.
    ///
    /// # Errors
    /// The stream is missing, or the token does not permit it.
    pub async fn close(&self) -> Result<Offset, Error> {
        let mut request = Request::new(Method::POST, self.own_path()?, Repeat::Idempotent);
        request.headers.push(("stream-closed", "true".to_owned()));
        self.after_appends(self.transport().hedged().send(&request).boxed()).await?.next_offset()
    }

    /// Deletes the stream after the earlier appends and the accepted messages of its writers. Returns false if it did not exist.
    ///
    /// # Errors
    /// The token does not permit it, or the server was away for too long.
    pub async fn delete(&self) -> Result<bool, Error> {
        let request = Request::new(Method::DELETE, self.own_path()?, Repeat::Idempotent);
        match self.after_appends(self.transport().send(&request).boxed()).await {
            Err(error) if error.has_code(code::STREAM_NOT_FOUND) => Ok(false),
            response => response?.deleted().map(|_| true),
        }
    }

    /// Deletes the messages before an offset. Returns where the stream begins now: whole records are deleted.
    ///
    /// # Errors
    /// The stream is missing, the token does not permit it, or the state of its fold cannot be saved first (`state_not_saved`).
    pub async fn trim(&self, before: &Offset) -> Result<Offset, Error> {
        self.trim_with(before, &TrimOptions::default()).await
    }

    /// [`Stream::trim`] with options.
    ///
    /// # Errors
    /// Those of [`Stream::trim`].
    pub async fn trim_with(&self, before: &Offset, options: &TrimOptions) -> Result<Offset, Error> {
        let consent = if options.loses_state { "&lose-state=true" } else { "" };
        let path = format!("{}?before={}{consent}", self.own_path()?, encoded(before.as_str()));
        let response =
            self.transport().send(&Request::new(Method::DELETE, path, Repeat::Idempotent)).await?.deleted()?;
        Ok(response.header("stream-earliest-offset").map_or_else(|| before.clone(), Offset::from))
    }

    /// The offset after the last message of a time; `None` for the tail.
    pub(crate) async fn offset_at(&self, time: SystemTime) -> Result<Option<Offset>, Error> {
        match self.read(time.checked_add(MILLISECOND).unwrap_or(time)).limit(1).next().await.transpose()? {
            // Trimmed messages may be of a later time, too.
            Some(event) if event.after_trim => Err(Error::reported(
                code::OFFSET_GONE,
                format!("the time is before the beginning of {}, which was trimmed ({})", self.name, code::OFFSET_GONE),
            )),
            event => Ok(event.map(|event| event.offset)),
        }
    }

    /// The path for a change. With some names it would change a snapshot, a subscription or the bucket instead.
    pub(crate) fn own_path(&self) -> Result<String, Error> {
        let segments: Vec<&str> = self.name.split('/').collect();
        let is_other =
            matches!(segments[..], ["__ds", ..] | [_, .., "snapshot" | "bootstrap"] | [_, .., "snapshot", _]);
        if is_other || segments.iter().any(|segment| matches!(*segment, "" | "." | "..")) {
            let rule = "it cannot have an empty segment, `.` or `..`, begin with `__ds`, or end in `/snapshot`, \
                        `/snapshot/<x>` or `/bootstrap`";
            let message = format!("{:?} is not the name of a stream: {rule} ({})", self.name, code::INVALID_NAME);
            return Err(Error::reported(code::INVALID_NAME, message));
        }
        Ok(self.path())
    }

    /// Identifies the stream among those of all clients.
    pub(crate) fn url(&self) -> String {
        format!("{}{}", self.transport().base(), self.path())
    }

    /// A handle that retries without a time limit, unless the program has set one.
    pub(crate) fn patient_by_default(self) -> Stream {
        Stream { client: self.client.patient_by_default(), ..self }
    }

    /// The path of its `attributes` or `timers`.
    pub(crate) async fn resource_path(&self, resource: &str) -> Result<String, Error> {
        // A proxy may resolve `..`, and so change the name.
        self.own_path()?;
        let segments: Vec<String> = self.name.split('/').map(encoded).collect();
        Ok(format!("{}/__ds/{resource}/{}", self.client.bucket_path().await?, segments.join("/")))
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn transport(&self) -> &Transport {
        self.client.transport()
    }
}

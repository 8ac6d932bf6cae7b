//! A stream: its settings and properties, and the ways to write, read and fold it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::code;
use crate::request::{self, Repeat, Request, encoded, path_of};
use crate::transport::Transport;
use crate::{Contents, Error, ErrorKind, Events, Offset, Position, Snapshot, State, Writer, WriterOptions, snapshot};

/// A stream, which may not exist yet. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Stream {
    transport: Transport,
    bucket: Option<Arc<str>>,
    name: Arc<str>,
}

/// Settings of a new stream. What is `None` is left to the server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings {
    /// Media type. A stream of `application/json` has messages.
    pub content_type: Option<String>,
    /// Deletes the stream when it was not used for this time, in whole seconds.
    pub ttl: Option<Duration>,
    /// Deletes the stream at this time, such as `2030-01-31T12:00:00Z`.
    pub expires_at: Option<String>,
    /// Deletes records that are older, in whole seconds.
    pub max_age: Option<Duration>,
    /// Deletes the oldest records when the stream has more bytes.
    pub max_bytes: Option<u64>,
    /// Deletes records that the oldest kept snapshot covers.
    pub trims_at_snapshot: bool,
    /// How many snapshots the server keeps; by default only the newest.
    pub max_snapshots: Option<u32>,
    /// The fold of the bucket with which the server computes the state of the stream.
    pub fold: Option<String>,
    /// Creates a fork: a stream that begins with the records of this stream in the same bucket.
    pub fork_of: Option<String>,
    /// Where the fork leaves its source; by default at the tail.
    pub fork_offset: Option<Offset>,
}

/// The result of [`Stream::create`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Created {
    /// False if the stream existed with the same settings.
    pub is_new: bool,
    /// The end of the stream.
    pub next: Offset,
}

/// Properties of a stream.
#[derive(Debug, Clone)]
pub struct Properties(HeaderMap);

impl Properties {
    /// Media type.
    pub fn content_type(&self) -> &str {
        self.header("content-type").unwrap_or("application/octet-stream")
    }

    /// The end of the stream.
    pub fn next_offset(&self) -> Option<Offset> {
        self.header("stream-next-offset").map(Offset::from)
    }

    /// The beginning of a trimmed stream.
    pub fn earliest_offset(&self) -> Option<Offset> {
        self.header("stream-earliest-offset").map(Offset::from)
    }

    /// The offset of the newest snapshot.
    pub fn snapshot_offset(&self) -> Option<Offset> {
        self.header("stream-snapshot-offset").map(Offset::from)
    }

    /// Whether the stream accepts no more appends.
    pub fn is_closed(&self) -> bool {
        request::is(&self.0, "stream-closed")
    }

    /// Any header of the response; docs/api.md lists them.
    pub fn header(&self, name: &str) -> Option<&str> {
        request::text(&self.0, name)
    }
}

impl Stream {
    pub(crate) fn new(transport: Transport, bucket: Option<Arc<str>>, name: Arc<str>) -> Stream {
        Stream { transport, bucket, name }
    }

    /// The name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The path at the server, for [`Request`].
    pub fn path(&self) -> String {
        path_of(self.bucket.as_deref(), &self.name)
    }

    /// Creates the stream, unless it exists with the same settings. The first append of a [`Writer`] does this, too.
    ///
    /// # Errors
    /// The stream exists with other settings, or the token does not permit it.
    pub async fn create(&self, settings: &Settings) -> Result<Created, Error> {
        let mut request = Request::new(Method::PUT, self.path(), Repeat::Idempotent);
        request.headers = settings.headers(self.bucket.as_deref());
        let response = self.transport.send(&request).await?;
        Ok(Created { is_new: response.header("location").is_some(), next: response.next_offset()? })
    }

    /// The properties.
    ///
    /// # Errors
    /// The stream is missing, or the token does not permit reading.
    pub async fn properties(&self) -> Result<Properties, Error> {
        let response = match self.transport.send(&Request::new(Method::HEAD, self.path(), Repeat::Read)).await {
            // A response to HEAD has no body and so no error code. A read at the tail fails for the same reason, with a code.
            Err(error) if error.kind() == ErrorKind::Foreign && !error.is_temporary() => {
                let path = format!("{}?{}", self.path(), Position::Now.query());
                self.transport.send(&Request::new(Method::GET, path, Repeat::Read)).await?
            }
            response => response?,
        };
        Ok(Properties(response.headers))
    }

    /// A writer of JSON messages with a name, which stays the same after a restart. Of two writers with the same name, the later
    /// one takes over.
    pub fn writer(&self, name: &str) -> Writer {
        self.writer_with(WriterOptions::default().name(name))
    }

    /// A writer with other settings.
    pub fn writer_with(&self, options: WriterOptions) -> Writer {
        Writer::new(self.transport.clone(), self.path(), options)
    }

    /// The events from a position up to the tail.
    pub fn read(&self, from: impl Into<Position>) -> Events {
        Events::new(self.transport.clone(), self.path(), self.name.clone(), from.into(), false)
    }

    /// The events from a position on, also those that are stored later, until the stream is closed. Waits for a missing stream,
    /// unless `from` is an offset.
    pub fn follow(&self, from: impl Into<Position>) -> Events {
        Events::new(self.transport.clone(), self.path(), self.name.clone(), from.into(), true)
    }

    /// The stored content from a position on, without the boundaries of records, until the stream is closed.
    pub fn contents(&self, from: impl Into<Position>) -> Contents {
        Contents::new(self.transport.clone(), self.path(), from.into(), true)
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

    /// The newest snapshot, if there is one.
    ///
    /// # Errors
    /// The stream is missing, or the token does not permit reading.
    pub async fn snapshot(&self) -> Result<Option<Snapshot>, Error> {
        snapshot::read(&self.transport, &self.path(), None).await
    }

    pub(crate) async fn snapshot_before(&self, offset: &Offset) -> Result<Option<Snapshot>, Error> {
        snapshot::read(&self.transport, &self.path(), Some(offset)).await
    }

    /// Publishes a snapshot: the state of the stream up to an offset. Returns whether it is new.
    ///
    /// # Errors
    /// There is a newer snapshot, or another one at this offset.
    pub async fn publish(&self, at: &Offset, content_type: &str, state: impl Into<Bytes>) -> Result<bool, Error> {
        let path = format!("{}/snapshot/{}", self.path(), encoded(&at.to_string()));
        let mut request = Request::new(Method::PUT, path, Repeat::Idempotent);
        (request.headers, request.body) = (vec![("content-type", content_type.to_owned())], state.into());
        Ok(self.transport.send(&request).await?.header("location").is_some())
    }

    /// Closes the stream, so that it accepts no more appends. Returns its end. [`Writer::finish`] closes it after all messages.
    ///
    /// # Errors
    /// The stream is missing, or the token does not permit it.
    pub async fn close(&self) -> Result<Offset, Error> {
        let mut request = Request::new(Method::POST, self.path(), Repeat::Idempotent);
        request.headers.push(("stream-closed", "true".to_owned()));
        self.transport.send(&request).await?.next_offset()
    }

    /// Deletes the stream. Returns false if it did not exist.
    ///
    /// # Errors
    /// The token does not permit it, or the server was away for too long.
    pub async fn delete(&self) -> Result<bool, Error> {
        match self.transport.send(&Request::new(Method::DELETE, self.path(), Repeat::Idempotent)).await {
            Err(error) if error.has_code(code::STREAM_NOT_FOUND) => Ok(false),
            deleted => deleted.map(|_| true),
        }
    }

    /// Deletes the messages before an offset. Returns where the stream begins now: whole records are deleted.
    ///
    /// # Errors
    /// The stream is missing, or the token does not permit it.
    pub async fn trim(&self, before: &Offset) -> Result<Offset, Error> {
        let path = format!("{}?before={}", self.path(), encoded(before.known()));
        let response = self.transport.send(&Request::new(Method::DELETE, path, Repeat::Idempotent)).await?;
        Ok(response.header("stream-earliest-offset").map_or_else(|| before.clone(), Offset::from))
    }
}

impl Settings {
    fn headers(&self, bucket: Option<&str>) -> Vec<(&'static str, String)> {
        let seconds = |time: Option<Duration>| time.map(|time| time.as_secs().to_string());
        let fork = self.fork_offset.as_ref();
        let headers = [
            ("content-type", self.content_type.clone()),
            ("stream-ttl", seconds(self.ttl)),
            ("stream-expires-at", self.expires_at.clone()),
            ("stream-retention-max-age", seconds(self.max_age)),
            ("stream-retention-max-bytes", self.max_bytes.map(|bytes| bytes.to_string())),
            ("stream-retention-snapshot", self.trims_at_snapshot.then(|| "true".to_owned())),
            ("stream-retention-max-snapshots", self.max_snapshots.map(|count| count.to_string())),
            ("stream-fold", self.fold.clone()),
            ("stream-forked-from", self.fork_of.as_ref().map(|name| path_of(bucket, name))),
            ("stream-fork-offset", fork.map(|offset| offset.known().to_owned())),
            (
                "stream-fork-sub-offset",
                fork.map(Offset::skipped).filter(|count| *count > 0).map(|count| count.to_string()),
            ),
        ];
        headers.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }
}

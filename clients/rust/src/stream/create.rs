//! Creates streams and forks.

use std::time::Duration;

use bytes::Bytes;
use http::Method;
use serde::Serialize;

use crate::error::code;
use crate::message::{Encoded, JSON};
use crate::request::{Repeat, Request, path_of, present};
use crate::{ContentKind, Error, Offset, Position, Stream, attributes};

/// Settings of a new stream. What is `None` is left to the server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings {
    /// Media type. A stream of `application/json` has messages.
    pub content_type: Option<String>,
    /// Deletes the stream when it was not used for this time, in whole seconds. See also [`Settings::NO_TTL`].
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

/// A new stream: its settings, its first content, and whether that is all.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct CreateOptions {
    settings: Settings,
    body: Bytes,
    closed: bool,
    /// The value of their header.
    attributes: Option<String>,
    trimmed_bytes: u32,
}

impl CreateOptions {
    /// An empty, open stream with these settings.
    pub fn new(settings: Settings) -> CreateOptions {
        CreateOptions { settings, ..CreateOptions::default() }
    }

    /// The first messages: JSON, unless the settings have a type of text. They are stored only if the stream is new.
    ///
    /// # Errors
    /// There is no message, or one that cannot be stored.
    pub fn messages<T: Serialize>(mut self, messages: impl IntoIterator<Item = T>) -> Result<CreateOptions, Error> {
        let kind = ContentKind::of(self.settings.content_type.get_or_insert_with(|| JSON.to_owned()));
        Ok(CreateOptions { body: Encoded::many(kind, messages)?.body(kind), ..self })
    }

    /// The first content as it is. In a JSON stream, the elements of an array become messages.
    pub fn bytes(self, content: impl Into<Bytes>) -> CreateOptions {
        CreateOptions { body: content.into(), ..self }
    }

    /// The first attributes. Like the content, they are stored only if the stream is new.
    ///
    /// # Errors
    /// They are no JSON object.
    pub fn attributes<T: Serialize + ?Sized>(self, attributes: &T) -> Result<CreateOptions, Error> {
        Ok(CreateOptions { attributes: Some(attributes::in_ascii(&attributes::object(attributes)?)), ..self })
    }

    /// Lets the stream begin as if this many bytes had been trimmed, as the copy of a trimmed stream must. Excludes content.
    pub fn trimmed_bytes(self, trimmed_bytes: u32) -> CreateOptions {
        CreateOptions { trimmed_bytes, ..self }
    }

    /// Whether the stream is created closed.
    pub fn closed(self, closed: bool) -> CreateOptions {
        CreateOptions { closed, ..self }
    }
}

/// The result of [`Stream::create`] and of [`Client::undelete`](crate::Client::undelete).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Created {
    /// False if the stream existed with the same settings, or was undeleted before.
    pub is_new: bool,
    /// The end of the stream.
    pub next: Offset,
}

impl Stream {
    /// Creates the stream, unless it exists with the same settings. The first append does this, too.
    ///
    /// # Errors
    /// The stream exists with other settings, or the token does not permit it.
    pub async fn create(&self, settings: &Settings) -> Result<Created, Error> {
        self.create_with(&CreateOptions::new(settings.clone())).await
    }

    /// Creates the stream with content or attributes, or closed.
    ///
    /// # Errors
    /// Those of [`Stream::create`].
    pub async fn create_with(&self, options: &CreateOptions) -> Result<Created, Error> {
        let mut request = Request::new(Method::PUT, self.own_path()?, Repeat::Idempotent);
        request.headers = options.settings.headers(self.client.bucket_name().await?.as_deref());
        request.headers.extend(options.closed.then(|| ("stream-closed", "true".to_owned())));
        request.headers.extend(options.attributes.clone().map(|attributes| ("stream-attributes", attributes)));
        if options.trimmed_bytes > 0 {
            request.headers.push(("stream-trimmed-bytes", options.trimmed_bytes.to_string()));
        }
        request.body = options.body.clone();
        // The source of a fork can grow between the original and a copy.
        let is_hedged = options.body.is_empty() && options.settings.fork_of.is_none();
        let response = self.transport().hedged_if(is_hedged).send(&request).await?;
        Ok(Created { is_new: response.header("location").is_some(), next: response.next_offset()? })
    }

    /// Creates a stream in the same bucket that begins with the messages of this one before an offset, up to a time, or up to now.
    ///
    /// # Errors
    /// This stream is missing or was trimmed beyond the position, another stream has the name, or the token does not permit it.
    pub async fn fork(&self, name: &str, at: impl Into<Position>) -> Result<Stream, Error> {
        self.fork_with(name, at, &CreateOptions::default()).await?;
        let content_type = self.settings.content_type.clone();
        Ok(self.client.stream(name).with_settings(Settings { content_type, ..Settings::default() }))
    }

    /// Creates a fork with settings or content of its own.
    ///
    /// # Errors
    /// Those of [`Stream::fork`].
    pub async fn fork_with(
        &self,
        name: &str,
        at: impl Into<Position>,
        options: &CreateOptions,
    ) -> Result<Created, Error> {
        let fork_offset = match at.into() {
            Position::Start => Some(Offset::start()),
            Position::Now => None,
            Position::Offset(offset) => Some(offset),
            Position::Time(time) => self.offset_at(time).await?,
        };
        let settings = Settings { fork_of: Some(self.name.to_string()), fork_offset, ..options.settings.clone() };
        self.client.stream(name).create_with(&CreateOptions { settings, ..options.clone() }).await
    }

    /// Creates the stream for an append that did not find it.
    pub(crate) async fn create_missing(&self, content_type: &str) -> Result<(), Error> {
        let settings = Settings { content_type: Some(content_type.to_owned()), ..(*self.settings).clone() };
        match self.create(&settings).await {
            // Another client was faster. If its stream has another type, the append is refused.
            Err(error) if error.has_code(code::STREAM_EXISTS) => Ok(()),
            created => created.map(drop),
        }
    }

    /// The type of the appends of this handle.
    pub(crate) fn content_type(&self) -> &str {
        self.settings.content_type.as_deref().unwrap_or(JSON)
    }
}

impl Settings {
    /// The `ttl` of a stream that never expires, whatever the default of its bucket or the lifetime of its source.
    pub const NO_TTL: Duration = Duration::MAX;

    fn headers(&self, bucket: Option<&str>) -> Vec<(&'static str, String)> {
        let seconds = |time: Option<Duration>| time.map(|time| time.as_secs().to_string());
        let ttl = if self.ttl == Some(Settings::NO_TTL) { Some("none".to_owned()) } else { seconds(self.ttl) };
        let fork = self.fork_offset.as_ref();
        present([
            ("content-type", self.content_type.clone()),
            ("stream-ttl", ttl),
            ("stream-expires-at", self.expires_at.clone()),
            ("stream-retention-max-age", seconds(self.max_age)),
            ("stream-retention-max-bytes", self.max_bytes.map(|bytes| bytes.to_string())),
            ("stream-retention-snapshot", self.trims_at_snapshot.then(|| "true".to_owned())),
            ("stream-retention-max-snapshots", self.max_snapshots.map(|count| count.to_string())),
            ("stream-fold", self.fold.clone()),
            ("stream-forked-from", self.fork_of.as_ref().map(|name| path_of(bucket, name))),
            ("stream-fork-offset", fork.map(|offset| offset.as_str().to_owned())),
        ])
    }
}

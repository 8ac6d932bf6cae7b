//! Creates streams.

use std::time::Duration;

use bytes::Bytes;
use http::Method;
use serde::Serialize;

use crate::transport::error::code;
use crate::transport::request::{Repeat, Request, path_of, present};
use crate::write::attributes;
use crate::write::message::{Encoded, JSON};
use crate::{ContentKind, Error, Offset, Settings, Stream};

/// A new stream: its settings, its first content, and whether that is all.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct CreateOptions {
    pub(crate) settings: Settings,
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

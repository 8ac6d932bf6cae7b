//! Writers: each message is stored once and in order, or the writer reports an error.

mod exit;
mod fence;
mod liveness;
mod pipeline;
mod producer;
mod queue;
mod task;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;

pub(crate) use self::fence::Fence;
use self::liveness::Liveness;
use self::producer::Producer;
pub(crate) use self::producer::{producer_request, tail_if_stored};
pub use self::queue::Progress;
use self::queue::{Form, Owner, Queue};
pub(crate) use self::task::writers_settled;
use crate::write::message::Encoded;
use crate::{ContentKind, Error, Offset, Stream};

/// Memory for messages that are not stored yet.
const BUFFER_BYTES: usize = 4 << 20;

/// How a [`Writer`] works.
#[derive(Debug, Clone)]
pub struct WriterOptions {
    name: Option<String>,
    content_type: Option<String>,
    creates: bool,
    joins: bool,
    buffer_bytes: usize,
    warns: bool,
    abandon_after: Option<Duration>,
    sets_status: bool,
}

impl Default for WriterOptions {
    fn default() -> WriterOptions {
        WriterOptions {
            name: None,
            content_type: None,
            creates: true,
            joins: true,
            buffer_bytes: BUFFER_BYTES,
            warns: true,
            abandon_after: None,
            sets_status: false,
        }
    }
}

impl WriterOptions {
    /// The name of the writer, which stays the same after a restart. Of two writers with the same name, the later one takes over,
    /// and the earlier one fails. Without a name, a writer is independent of all others. A name has 1 to 256 printable
    /// characters of ASCII.
    #[must_use]
    pub fn name(self, name: impl Into<String>) -> WriterOptions {
        WriterOptions { name: Some(name.into()), ..self }
    }

    /// The type of the stream; by default that of the handle, or else `application/json`.
    #[must_use]
    pub fn content_type(self, content_type: impl Into<String>) -> WriterOptions {
        WriterOptions { content_type: Some(content_type.into()), ..self }
    }

    /// Whether the first append creates a missing stream; true by default.
    #[must_use]
    pub fn creates(self, creates: bool) -> WriterOptions {
        WriterOptions { creates, ..self }
    }

    /// Whether messages and texts that are appended at the same time are sent in one request; true by default. Texts then become one
    /// record. Otherwise each call is a request, as is always the case for other types.
    #[must_use]
    pub fn joins(self, joins: bool) -> WriterOptions {
        WriterOptions { joins, ..self }
    }

    /// Memory for messages that are not stored yet. A writer that has more than this makes its callers wait. An empty one accepts
    /// a message of any valid size.
    #[must_use]
    pub fn buffer_bytes(self, buffer_bytes: usize) -> WriterOptions {
        WriterOptions { buffer_bytes, ..self }
    }

    /// Whether a loss that no call has returned is reported on standard error, and makes the program exit with 1; true by default.
    /// Turn it off only in a program that reports [`Writer::progress`] itself.
    #[must_use]
    pub fn warns(self, warns: bool) -> WriterOptions {
        WriterOptions { warns, ..self }
    }

    /// Lets the server mark the stream as failed once the writer has been gone for this time: it appends
    /// `{"type":"abandoned"}` to a JSON stream, and sets the attributes `{"status":"failed","error":"abandoned"}`.
    ///
    /// The writer begins at once, also without a message. End it with [`Writer::finish`] or [`Writer::release`]: a
    /// dropped writer counts as gone. It retries without a time limit, unless its client was given a patience.
    #[must_use]
    pub fn abandon_after(self, time: Duration) -> WriterOptions {
        WriterOptions { abandon_after: Some(time), ..self }
    }

    /// Like [`WriterOptions::abandon_after`], and the writer also sets the attribute `status`: it is `running` until
    /// [`Writer::finish`] or [`Writer::release`] of the latest such writer, and then `done`.
    #[must_use]
    pub fn sets_status(self, abandon_after: Duration) -> WriterOptions {
        WriterOptions { sets_status: true, ..self.abandon_after(abandon_after) }
    }
}

/// Appends messages to a stream. Tasks can share a writer.
///
/// Appends are sent in the background, in batches. Call [`Writer::flush`] or [`Writer::finish`] before the program ends. A message
/// that was not stored is an error of this and each later call; if no call follows, a warning on standard error and the exit
/// code 1. A writer stops with the runtime of its first append.
#[derive(Debug)]
pub struct Writer {
    queue: Arc<Queue>,
    kind: ContentKind,
}

impl Stream {
    /// A writer with a name, which stays the same after a restart. Of two writers with the same name, the later
    /// one takes over.
    pub fn writer(&self, name: &str) -> Writer {
        self.writer_with(WriterOptions::default().name(name))
    }

    /// A writer with other settings.
    pub fn writer_with(&self, options: WriterOptions) -> Writer {
        Writer::with_fence(self.clone(), options, None)
    }
}

impl Writer {
    /// With a fence, the writer has its epoch, and lasts as long as its lease.
    pub(crate) fn with_fence(stream: Stream, options: WriterOptions, fence: Option<Arc<dyn Fence>>) -> Writer {
        let WriterOptions { name, content_type, creates, joins, buffer_bytes, warns, abandon_after, sets_status } =
            options;
        // A writer that gives up during an outage would be marked as gone.
        let stream = if abandon_after.is_some() { stream.patient_by_default() } else { stream };
        let content_type = content_type.unwrap_or_else(|| stream.content_type().to_owned());
        let kind = ContentKind::of(&content_type);
        let form = match kind {
            ContentKind::Json if joins => Form::Messages,
            ContentKind::Json => Form::Message,
            ContentKind::Text if joins => Form::Text,
            ContentKind::Text | ContentKind::Binary => Form::Records,
        };
        let invalid = name.as_deref().and_then(|name| producer::check_name(name).err());
        let idle = abandon_after.filter(|_| invalid.is_none());
        let liveness =
            idle.map(|idle| Arc::new(Liveness::new(stream.clone(), content_type.clone(), creates, idle, sets_status)));
        let owner = Owner {
            stream: stream.name().to_owned(),
            url: stream.url(),
            name: name.clone(),
            warns,
            fence: fence.clone(),
            liveness: liveness.clone(),
        };
        let producer = Producer::new(stream, content_type, name, creates, fence.as_deref(), liveness);
        let queue = Queue::new(form, buffer_bytes, owner, task::sending_to(producer));
        if let Some(error) = invalid {
            queue.fail(error);
        }
        if idle.is_some() {
            // Outside of a runtime, the first call starts the writer.
            let _ = queue.start();
        }
        Writer { queue, kind }
    }

    /// Another handle of a writer with a fence.
    pub(crate) fn share(&self) -> Writer {
        Writer { queue: self.queue.clone(), kind: self.kind }
    }

    /// Appends a message. Returns when the writer has taken it, and waits while the writer is full.
    ///
    /// # Errors
    /// The message cannot be JSON or is too large: then it is not appended, and the writer continues. Or an earlier message was not
    /// stored: then the writer has stopped.
    pub async fn append<T: Serialize + ?Sized>(&self, message: &T) -> Result<(), Error> {
        self.queue.push(Encoded::one(self.kind, message)?, false).await
    }

    /// Appends JSON messages or texts within one append: all or none, and nothing between them.
    ///
    /// # Errors
    /// Those of [`Writer::append`]. If one message is invalid, none is appended.
    pub async fn append_many<T: Serialize>(&self, messages: impl IntoIterator<Item = T>) -> Result<(), Error> {
        let messages = Encoded::many(self.kind, messages)?;
        self.queue.push(messages, false).await
    }

    /// Appends bytes as they are: text, a record, or the JSON text of one message.
    ///
    /// # Errors
    /// Those of [`Writer::append`].
    pub async fn append_bytes(&self, bytes: impl Into<Bytes>) -> Result<(), Error> {
        self.queue.push(Encoded::bytes(self.kind, bytes.into())?, false).await
    }

    /// Waits until all messages that were appended before are stored.
    ///
    /// # Errors
    /// If a message was not stored. [`Writer::progress`] says how many were.
    pub async fn flush(&self) -> Result<Progress, Error> {
        self.queue.flush().await
    }

    /// Closes the stream after all messages. Returns the offset of its end.
    ///
    /// # Errors
    /// If a message was not stored, or the stream was not closed.
    pub async fn finish(self) -> Result<Offset, Error> {
        self.end(None).await
    }

    /// Appends a last message and closes the stream, in one step unless the writer [sets the status](WriterOptions::sets_status).
    ///
    /// # Errors
    /// Those of [`Writer::append`] and [`Writer::finish`].
    pub async fn finish_with<T: Serialize + ?Sized>(self, last: &T) -> Result<Offset, Error> {
        let last = Encoded::one(self.kind, last)?;
        self.end(Some(last)).await
    }

    /// Ends the writer after all messages, and cancels the timer of [`WriterOptions::abandon_after`]. The stream stays
    /// open.
    ///
    /// # Errors
    /// If a message was not stored, or the timer was not cancelled.
    pub async fn release(self) -> Result<Progress, Error> {
        let progress = self.flush().await?;
        if let Some(liveness) = &self.queue.owner.liveness {
            self.queue.end();
            self.queue.stopped().await;
            liveness.cancel().await?;
        }
        Ok(progress)
    }

    /// What is stored so far.
    pub fn progress(&self) -> Progress {
        self.queue.progress()
    }

    /// Waits until a message could not be stored, and returns the reason. Use it to learn of a failure while nothing is appended.
    pub async fn failure(&self) -> Error {
        self.queue.failure().await
    }

    async fn end(self, mut last: Option<Encoded>) -> Result<Offset, Error> {
        // The status must follow the last message, and a closed stream refuses the timer that sets it.
        if let Some(liveness) = self.queue.owner.liveness.as_ref().filter(|liveness| liveness.sets_status()) {
            if let Some(last) = last.take() {
                self.queue.push(last, false).await?;
            }
            self.queue.flush().await?;
            Box::pin(liveness.cancel()).await?;
        }

        self.queue.push(last.unwrap_or_default(), true).await?;
        let next = self.queue.flush().await?.next;
        next.ok_or_else(|| Error::malformed("the server did not return the end of the stream"))
    }
}

/// The messages that were appended are still sent while the runtime runs, and before those of a later writer with the same name.
impl Drop for Writer {
    fn drop(&mut self) {
        if self.queue.owner.fence.is_none() {
            self.queue.end();
        }
    }
}

#[cfg(test)]
mod tests;

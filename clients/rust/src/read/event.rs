//! What readers receive: messages with their positions and times, snapshots, and changes of streams.

use std::any::Any;
use std::borrow::Cow;
use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::sync::Arc;
use std::time::SystemTime;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::transport::time;
use crate::{Attributes, Error, Offset, Snapshot};

/// An event of a stream.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Event {
    /// The name of the stream.
    pub stream: Arc<str>,
    /// The position of the event.
    pub offset: Offset,
    /// The position after the event: store it to continue there.
    pub next: Offset,
    /// When the event was stored; `None` if the server does not say.
    pub time: Option<SystemTime>,
    /// What happened.
    pub data: EventData,
    /// Whether this is the first message that a reader gets of a trimmed stream: those before it are gone.
    pub after_trim: bool,
    /// Of a match in a streamed text: its delta with those around it. See [`Filter::join`](crate::Filter::join).
    pub joined: Option<String>,
    /// Present if a worker has passed the event to its handler.
    pub(crate) delivery: Option<Arc<dyn Attachment>>,
}

/// What a worker adds to an event. Readers know nothing of it.
pub(crate) trait Attachment: Any + Debug + RefUnwindSafe + Send + Sync {}

/// The content of an [`Event`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum EventData {
    /// A message of a JSON stream, or the text of a record as a JSON string.
    Json(Bytes),
    /// A record of a stream that is neither JSON nor text.
    Binary(Bytes),
    /// Only with [`Events::snapshots`](crate::Events::snapshots): the messages after the last position were trimmed, and this
    /// state replaces everything before [`Event::next`].
    Snapshot(Snapshot),
    /// The stream was created.
    Created,
    /// The stream was closed.
    Closed,
    /// The beginning of the stream was trimmed, up to [`Event::offset`].
    Trimmed,
    /// The stream was deleted.
    Deleted,
    /// The reader was away for so long that deletions and trims of that time are unknown. No message of an existing stream is
    /// missing. The event has no stream and no offset.
    Skipped,
    /// All attributes of the stream, after its creation or a change. The event has no offset.
    Attributes(Attributes),
}

impl Event {
    /// Parses a line of a response to a read of this stream with `format=records`. `None` if it is no record.
    pub fn from_record(line: &Bytes, stream: &Arc<str>) -> Option<Event> {
        record(line, stream)
    }

    /// The message.
    ///
    /// # Errors
    /// If the message is not a `T`, or the event is not a message but, for example, a snapshot.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        let EventData::Json(json) = &self.data else { return Err(self.unexpected("no JSON message")) };
        serde_json::from_slice(json).map_err(|error| {
            Error::invalid(format!("the message at {} of {} has another form: {error}", self.offset, self.stream))
        })
    }

    /// The text of a record, or a message that is a string.
    ///
    /// # Errors
    /// If the event has none.
    pub fn text(&self) -> Result<String, Error> {
        match &self.data {
            EventData::Json(_) => self.json(),
            _ => Err(self.unexpected("no text")),
        }
    }

    /// The bytes of a record: of a stream that is neither JSON nor text, or of a text.
    ///
    /// # Errors
    /// If the event has none.
    pub fn bytes(&self) -> Result<Bytes, Error> {
        match &self.data {
            EventData::Binary(bytes) => Ok(bytes.clone()),
            _ => self.text().map(Bytes::from),
        }
    }

    fn unexpected(&self, what: &str) -> Error {
        let kind = match &self.data {
            EventData::Json(_) => "a message",
            EventData::Binary(_) => "bytes",
            EventData::Snapshot(_) => "a snapshot, because the messages before it were trimmed",
            EventData::Created => "the creation of the stream",
            EventData::Closed => "the end of the stream",
            EventData::Trimmed => "a trim",
            EventData::Deleted => "a deletion",
            EventData::Skipped => "a notice of skipped changes",
            EventData::Attributes(_) => "a change of attributes",
        };
        Error::invalid(format!("the event at {} of {} has {what}: it is {kind}", self.offset, self.stream))
    }
}

/// An event as the server sends it with `format=records`.
#[derive(Deserialize)]
struct Record<'a> {
    #[serde(borrow)]
    stream: Option<Cow<'a, str>>,
    #[serde(borrow)]
    offset: Cow<'a, str>,
    #[serde(borrow)]
    next: Cow<'a, str>,
    time: Option<Cow<'a, str>>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
    base64: Option<Cow<'a, str>>,
    joined: Option<String>,
}

/// The lines of a body that are not empty.
pub(crate) fn lines(body: &Bytes) -> impl Iterator<Item = Bytes> {
    body.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()).map(|line| body.slice_ref(line))
}

/// Parses a record. `None` if this is something else.
pub(crate) fn record(json: &Bytes, stream: &Arc<str>) -> Option<Event> {
    let Record { stream: name, offset, next, time, data, base64, joined } = serde_json::from_slice(json).ok()?;
    let data = match (data, base64) {
        (_, Some(base64)) => EventData::Binary(STANDARD.decode(&*base64).ok()?.into()),
        (Some(data), None) => EventData::Json(json.slice_ref(data.get().as_bytes())),
        // The message `null` looks like an absent field.
        (None, None) => EventData::Json(Bytes::from_static(b"null")),
    };
    Some(Event {
        stream: name
            .map_or_else(|| stream.clone(), |name| if *name == **stream { stream.clone() } else { name.into() }),
        offset: Offset::from(&*offset),
        next: Offset::from(&*next),
        time: time.and_then(|time| time::parse(&time)),
        data,
        after_trim: false,
        joined,
        delivery: None,
    })
}

#[cfg(test)]
mod tests;

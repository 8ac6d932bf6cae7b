//! Events of one stream, with their positions and times. Continues after lost connections where it was, and after trimmed messages
//! at the newest snapshot.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::BytesMut;
use futures_util::stream::{StreamExt, try_unfold};
use http::Method;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::time::{sleep, timeout};

use super::batches::Batches;
use super::contents::{Content, ContentKind, Contents};
use super::live::{Live, LiveEvent, PAUSE, SILENCE};
use crate::error::code;
use crate::event::record;
use crate::request::{Repeat, Request, is, next_offset, text};
use crate::transport::Transport;
use crate::{Error, ErrorKind, Event, EventData, Offset, Position, snapshot};

/// The type of a response with records. Servers without them ignore the parameter, and respond with the type of the stream.
const RECORDS: &str = "application/x-ndjson";
/// How many responses may break off, and how many snapshots may be trimmed, before an event arrives.
const ATTEMPTS_MAX: u32 = 20;
const SNAPSHOTS_MAX: u32 = 5;

/// What to read.
#[derive(Debug, Clone)]
struct Plan {
    path: String,
    stream: Arc<str>,
    from: Position,
    to: Option<Position>,
    /// The largest number of events.
    limit: Option<u64>,
    follows: bool,
}

/// The events of one stream: a [`futures::Stream`](futures_util::Stream) that ends after the first error.
pub struct Events {
    batches: Batches<(Transport, Plan), Event>,
}

impl Events {
    pub(crate) fn new(transport: Transport, path: String, stream: Arc<str>, from: Position, follows: bool) -> Events {
        let plan = Plan { path, stream, from, to: None, limit: None, follows };
        Events { batches: Batches::new((transport, plan)) }
    }

    /// Ends after this many events.
    #[must_use]
    pub fn limit(self, events: u64) -> Events {
        self.with(|plan| plan.limit = Some(events))
    }

    /// Ends before the event at this offset, or after the last event of this time.
    #[must_use]
    pub fn to(self, end: impl Into<Position>) -> Events {
        self.with(|plan| plan.to = Some(end.into()))
    }

    /// The next event; `None` at the end.
    pub async fn next(&mut self) -> Option<Result<Event, Error>> {
        StreamExt::next(self).await
    }

    /// All events. Do not use it for a stream that is followed, unless it is limited or will be closed.
    ///
    /// # Errors
    /// Those of the first event that could not be read.
    pub async fn into_vec(mut self) -> Result<Vec<Event>, Error> {
        let mut events = Vec::new();
        while let Some(event) = self.next().await {
            events.push(event?);
        }
        Ok(events)
    }

    fn with(mut self, change: impl FnOnce(&mut Plan)) -> Events {
        if let Some((_, plan)) = self.batches.plan() {
            change(plan);
        }
        self
    }
}

impl futures_util::Stream for Events {
    type Item = Result<Event, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Event, Error>>> {
        self.batches.poll_next(cx, |(transport, plan)| {
            let reader = Reader::new(transport.clone(), plan.clone());
            let next = async |mut reader: Reader| Ok(reader.next().await?.map(|events| (events, reader)));
            try_unfold(reader, next).boxed()
        })
    }
}

/// Reads batches of events.
struct Reader {
    transport: Transport,
    plan: Plan,
    position: Position,
    /// Events that the server returns again, and that come before the position.
    skipped: u32,
    /// Events before the end that come after the last offset that the server knows.
    last: u32,
    /// Whether the tail was reached, so that new events come from a live connection.
    is_live: bool,
    /// Whether a missing stream is waited for: a reader may come before the writer that creates the stream.
    waits_for_stream: bool,
    /// Connections, and snapshots, since something was received.
    attempts: u32,
    snapshots: u32,
    connection: Connection,
}

enum Connection {
    None,
    /// Records up to the tail.
    Records(Records),
    /// New records as they are stored.
    Live(Live),
    /// Content of a server without records.
    Contents(Contents),
    /// The stream is closed, or everything was read.
    End,
}

impl Reader {
    fn new(transport: Transport, mut plan: Plan) -> Reader {
        plan.follows &= plan.to != Some(Position::Now);
        let (position, skipped) = (plan.from.clone(), plan.from.skipped());
        let last = plan.to.as_ref().map_or(0, Position::skipped);
        let is_live = plan.follows && position == Position::Now;
        let waits_for_stream = plan.follows && !matches!(position, Position::Offset(_));
        let (attempts, snapshots, connection) = (0, 0, Connection::None);
        Reader { transport, plan, position, skipped, last, is_live, waits_for_stream, attempts, snapshots, connection }
    }

    /// The next events; `None` at the end.
    async fn next(&mut self) -> Result<Option<Vec<Event>>, Error> {
        while self.plan.limit != Some(0) {
            let read = match &mut self.connection {
                Connection::End => return Ok(None),
                Connection::None => self.connect().await.map(|()| Vec::new()),
                Connection::Records(_) => self.records().await,
                Connection::Live(_) => self.live().await,
                Connection::Contents(contents) => match contents.next().await {
                    Ok(Some(content)) if ends_within(&self.plan, &content) => {
                        if contents.is_by_record() {
                            return Err(Error::malformed("the server does not know the offset at which to end"));
                        }
                        self.connection = self.contents(true)?;
                        continue;
                    }
                    Ok(Some(content)) => self.events_of(&content),
                    Ok(None) => return Ok(None),
                    Err(error) => Err(error),
                },
            };
            let events = match read {
                Err(error) if error.has_code(code::OFFSET_GONE) => vec![self.snapshot(error).await?],
                read => self.accept(read?),
            };
            if !events.is_empty() {
                return Ok(Some(events));
            }
        }
        Ok(None)
    }

    /// Leaves out events before the position and after the end, and moves the position.
    fn accept(&mut self, mut events: Vec<Event>) -> Vec<Event> {
        if let Some(last) = events.last() {
            self.position = (&last.next).into();
            (self.attempts, self.snapshots) = (0, 0);
        }
        let skipped = events.len().min(self.skipped as usize);
        events.drain(..skipped);
        self.skipped -= skipped as u32;
        let last = &mut self.last;
        let is_after = |event: &Event| match &self.plan.to {
            Some(Position::Start) => true,
            Some(Position::Offset(end)) if event.offset.known() < end.known() => false,
            Some(Position::Offset(_)) => last.checked_sub(1).map(|left| *last = left).is_none(),
            Some(Position::Time(end)) => event.time.is_some_and(|time| time > *end),
            Some(Position::Now) | None => false,
        };
        if let Some(end) = events.iter().position(is_after) {
            events.truncate(end);
            self.connection = Connection::End;
        }
        if let Some(limit) = &mut self.plan.limit {
            events.truncate(usize::try_from(*limit).unwrap_or(usize::MAX));
            *limit -= events.len() as u64;
        }
        events
    }

    async fn connect(&mut self) -> Result<(), Error> {
        self.attempts += 1;
        if self.attempts > 1 {
            sleep(PAUSE).await;
        }
        let at = self.position.query();
        if self.is_live {
            // Only a stream that exists has a "now". Every record of one that is missing is new.
            let is_now = self.position == Position::Now;
            let wait = if self.waits_for_stream && !is_now { "&missing=wait" } else { "" };
            let path = format!("{}?{at}&live=sse&format=records{wait}", self.plan.path);
            self.connection = match Live::open(&self.transport, path).await {
                Err(error)
                    if is_now && (error.has_code(code::STREAM_NOT_FOUND) || error.has_code("bucket_not_found")) =>
                {
                    (self.attempts, self.position) = (0, Position::Start);
                    return Ok(());
                }
                live => Connection::Live(live?),
            };
            // The address is right, so a reader that follows a stream waits for the server however long it is away.
            self.transport = self.transport.patient();
            return Ok(());
        }
        // The limit spares the server work. This library counts, too.
        let limit = self.plan.limit.map(|limit| format!("&limit={}", limit.saturating_add(self.skipped.into())));
        let limit = limit.unwrap_or_default();
        let path = format!("{}?{at}&format=records{limit}", self.plan.path);
        let response = match self.transport.open(&Request::new(Method::GET, path, Repeat::Read)).await {
            Err(error) if error.has_code(code::STREAM_NOT_FOUND) && self.waits_for_stream => {
                // Every record of a stream that does not exist yet is a new one.
                (self.is_live, self.attempts, self.position) = (true, 0, Position::Start);
                return Ok(());
            }
            response => response?,
        };
        self.waits_for_stream = false;
        let headers = response.headers();
        self.connection = if text(headers, "content-type").is_some_and(|value| value.starts_with(RECORDS)) {
            let (next, is_tail) = (next_offset(headers)?, is(headers, "stream-up-to-date"));
            let is_closed = is(headers, "stream-closed");
            let (body, buffer) = (response.into_body(), BytesMut::new());
            Connection::Records(Records { body, buffer, is_complete: false, next, is_tail, is_closed })
        } else {
            let kind = text(headers, "content-type").map_or(ContentKind::Binary, ContentKind::of);
            self.contents(kind == ContentKind::Binary)?
        };
        Ok(())
    }

    /// The next events of a response with records.
    async fn records(&mut self) -> Result<Vec<Event>, Error> {
        let Connection::Records(records) = &mut self.connection else { return Ok(Vec::new()) };
        match records.read(&self.plan.stream).await? {
            Some(events) => return Ok(events),
            // The rest is requested again.
            None if !records.is_complete && self.attempts >= ATTEMPTS_MAX => {
                return Err(Error::new(
                    ErrorKind::Lost,
                    format!("{ATTEMPTS_MAX} responses broke off: read again later"),
                ));
            }
            None if !records.is_complete => self.connection = Connection::None,
            None => {
                let (next, is_tail, is_closed) = (records.next.clone(), records.is_tail, records.is_closed);
                (self.position, self.attempts) = (next.into(), 0);
                let is_end = is_tail && (is_closed || !self.plan.follows);
                self.is_live = is_tail;
                self.connection = if is_end { Connection::End } else { Connection::None };
            }
        }
        Ok(Vec::new())
    }

    /// The next events of a live connection.
    async fn live(&mut self) -> Result<Vec<Event>, Error> {
        let Connection::Live(live) = &mut self.connection else { return Ok(Vec::new()) };
        let received = live.events().await?;
        if received.is_empty() {
            self.connection = Connection::None;
        }
        let mut events: Vec<Event> = Vec::new();
        for (event, id) in received {
            match event {
                LiveEvent::Data(data) => match record(&data.into(), &self.plan.stream) {
                    Some(event) if id.is_empty() || id == event.next.to_string() => events.push(event),
                    // The server, or the gateway after a reconnect, does not know records.
                    _ => {
                        self.position = events.last().map_or_else(|| self.position.clone(), |last| (&last.next).into());
                        self.connection = self.contents(false)?;
                        break;
                    }
                },
                LiveEvent::Control(control) => {
                    if let Some(next) = &control.stream_next_offset {
                        self.position = Offset::from(&**next).into();
                    }
                    (self.attempts, self.waits_for_stream) = (0, false);
                    if control.stream_closed {
                        self.connection = Connection::End;
                        break;
                    }
                }
                // The response to the next request has the reason.
                LiveEvent::Error => (self.connection, self.attempts) = (Connection::None, 1),
                LiveEvent::Other(..) => {}
            }
        }
        Ok(events)
    }

    /// Reads the content of a server without records.
    fn contents(&self, by_record: bool) -> Result<Connection, Error> {
        if matches!((&self.position, &self.plan.to), (Position::Time(_), _) | (_, Some(Position::Time(_)))) {
            return Err(Error::malformed("the server does not know the times of records: use an offset"));
        }
        let transport = if self.plan.follows { self.transport.patient() } else { self.transport.clone() };
        let path = self.plan.path.clone();
        let contents = Contents::new(transport, path, self.position.clone(), self.plan.follows);
        Ok(Connection::Contents(if by_record { contents.by_record() } else { contents }))
    }

    /// The events in a part of the stream. Only the last one ends at an offset that the server knows.
    fn events_of(&mut self, content: &Content) -> Result<Vec<Event>, Error> {
        let begin = Offset::from(content.offset.known());
        self.position = (&content.next).into();
        let messages: Vec<EventData> = match content.kind {
            _ if content.bytes.is_empty() => Vec::new(),
            ContentKind::Json => {
                let messages: Vec<&RawValue> = serde_json::from_slice(&content.bytes)
                    .map_err(|error| Error::malformed(format!("the server did not send a JSON array: {error}")))?;
                let data = |message: &&RawValue| EventData::Json(content.bytes.slice_ref(message.get().as_bytes()));
                messages.iter().map(data).collect()
            }
            ContentKind::Text => match str::from_utf8(&content.bytes) {
                Ok(text) => vec![EventData::Json(Value::from(text).to_string().into())],
                Err(_) => vec![EventData::Binary(content.bytes.clone())],
            },
            ContentKind::Binary => vec![EventData::Binary(content.bytes.clone())],
        };
        let count = messages.len();
        let event = |(index, data): (usize, EventData)| Event {
            stream: self.plan.stream.clone(),
            offset: begin.plus(index as u32),
            next: if index + 1 == count { content.next.clone() } else { begin.plus(index as u32 + 1) },
            time: None,
            data,
        };
        Ok(messages.into_iter().enumerate().map(event).collect())
    }

    /// The newest snapshot, which replaces messages that were trimmed.
    async fn snapshot(&mut self, gone: Error) -> Result<Event, Error> {
        self.snapshots += 1;
        let found = match &self.plan.to {
            _ if self.snapshots > SNAPSHOTS_MAX => None,
            // A state after the end is not what the caller wants.
            Some(Position::Offset(end)) => {
                snapshot::read(&self.transport, &self.plan.path, None).await?.filter(|found| found.offset <= *end)
            }
            Some(Position::Start | Position::Time(_)) => None,
            Some(Position::Now) | None => snapshot::read(&self.transport, &self.plan.path, None).await?,
        };
        let snapshot = found.ok_or(gone)?;
        let (offset, next) = (snapshot.offset.clone(), snapshot.offset.clone());
        (self.position, self.skipped, self.connection) = ((&next).into(), 0, Connection::None);
        (self.attempts, self.plan.limit) = (0, self.plan.limit.map(|limit| limit - 1));
        let (stream, data) = (self.plan.stream.clone(), EventData::Snapshot(snapshot));
        Ok(Event { stream, offset, next, time: None, data })
    }
}

/// Whether the end is between two messages of a part whose messages have no offsets.
fn ends_within(plan: &Plan, content: &Content) -> bool {
    let Some(Position::Offset(end)) = &plan.to else { return false };
    content.offset.known() < end.known() && end.known() < content.next.known()
}

/// A response with one record on each line.
struct Records {
    body: Incoming,
    buffer: BytesMut,
    /// Whether the whole response was received.
    is_complete: bool,
    /// Where the stream continues after the whole response.
    next: Offset,
    is_tail: bool,
    is_closed: bool,
}

impl Records {
    /// The next events; `None` at the end of the response, or of the connection.
    async fn read(&mut self, stream: &Arc<str>) -> Result<Option<Vec<Event>>, Error> {
        loop {
            let bytes = match timeout(SILENCE, self.body.frame()).await {
                Ok(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
                // The last line may have no line feed. A part of a record means that the connection was lost.
                Ok(None) => {
                    let rest = self.buffer.split().freeze();
                    let last = record(&rest, stream);
                    self.is_complete = rest.is_empty() || last.is_some();
                    return Ok(last.map(|event| vec![event]));
                }
                Ok(Some(Err(_))) | Err(_) => return Ok(None),
            };
            self.buffer.extend_from_slice(&bytes);
            let Some(end) = bytes.iter().rposition(|byte| *byte == b'\n') else { continue };
            let lines = self.buffer.split_to(self.buffer.len() - bytes.len() + end + 1).freeze();
            let lines =
                lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()).map(|line| lines.slice_ref(line));
            let events: Option<Vec<Event>> = lines.map(|line| record(&line, stream)).collect();
            return events.map(Some).ok_or_else(|| Error::malformed("the server sent an invalid record"));
        }
    }
}

#[cfg(test)]
mod tests;

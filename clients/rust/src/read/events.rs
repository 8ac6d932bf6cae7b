//! Events of one stream, with their positions and times. Continues after lost connections where it was. A snapshot replaces
//! messages only if the caller has asked for that.

mod filtered;

use std::fmt::{self, Debug, Formatter};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use futures_util::stream::{StreamExt, try_unfold};
use http::Method;
use tokio::time::sleep;

use super::batches::Batches;
use super::live::{Live, LiveEvent, PAUSE, Watchdog};
use super::records::Records;
use crate::read::event::record;
use crate::read::info::{may_be_state, properties, refuse_state};
use crate::read::snapshot;
use crate::transport::Transport;
use crate::transport::error::code;
use crate::transport::request::{Repeat, Request, text};
use crate::{Error, ErrorKind, Event, EventData, Filter, Offset, Position, Snapshot, Stream};

/// The type of a response with records.
const RECORDS: &str = "application/x-ndjson";
/// How many responses may break off, and how many snapshots may be trimmed, before an event arrives.
const ATTEMPTS_MAX: u32 = 20;
const SNAPSHOTS_MAX: u32 = 5;
/// Times of records have this precision.
const MILLISECOND: Duration = Duration::from_millis(1);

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
    takes_snapshots: bool,
    filter: Filter,
    /// The number of last events to begin with, until they are read.
    newest: Option<u64>,
}

/// The events of one stream: a [`futures::Stream`](futures_util::Stream) that ends after the first error.
pub struct Events {
    batches: Batches<(Transport, Plan), Event>,
}

impl Stream {
    /// The events from a position up to the tail. If messages after it were trimmed, a read from an offset fails, and any
    /// other begins with an event that has [`Event::after_trim`]. See also [`Events::snapshots`].
    pub fn read(&self, from: impl Into<Position>) -> Events {
        Events::new(self, from.into(), false)
    }

    /// The events from a position on, also those that are stored later, until the stream is closed. Waits for a missing stream,
    /// unless `from` is an offset. [`Position::Now`] is the tail when the first event is requested, not when this method returns.
    pub fn follow(&self, from: impl Into<Position>) -> Events {
        Events::new(self, from.into(), true)
    }

    /// The last `count` events, and then all that are stored later, until the stream is closed. Waits for a missing stream.
    pub fn follow_last(&self, count: u64) -> Events {
        self.follow(Position::Start).newest(count)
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
}

impl Events {
    fn new(stream: &Stream, from: Position, follows: bool) -> Events {
        let (transport, path, stream) = (stream.transport().clone(), stream.path(), stream.name.clone());
        let filter = Filter::default();
        let plan =
            Plan { path, stream, from, to: None, limit: None, follows, takes_snapshots: false, filter, newest: None };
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

    /// Returns only messages that match. The server scans the stream, and [`Events::limit`] counts matches.
    #[must_use]
    pub fn matching(self, filter: Filter) -> Events {
        self.with(|plan| plan.filter = filter)
    }

    /// Whether the newest snapshot replaces trimmed messages, and all others before it; false by default. For a reader that
    /// computes a state: it must handle [`EventData::Snapshot`].
    #[must_use]
    pub fn snapshots(self, takes_snapshots: bool) -> Events {
        self.with(|plan| plan.takes_snapshots = takes_snapshots)
    }

    fn newest(self, events: u64) -> Events {
        self.with(|plan| plan.newest = Some(events))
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

impl Debug for Events {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").finish_non_exhaustive()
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
    /// The offset at which the connection began.
    requested: Option<Offset>,
    /// The beginning of a trimmed stream, until the first event tells the caller that earlier ones are gone.
    gap: Option<Offset>,
    /// Whether the server has accepted the end as an offset of this stream.
    has_checked_end: bool,
    /// Whether the tail was reached, so that new events come from a live connection.
    is_live: bool,
    /// Whether a missing stream is waited for: a reader may come before the writer that creates the stream.
    waits_for_stream: bool,
    /// Connections, and snapshots, since something was received.
    attempts: u32,
    snapshots: u32,
    connection: Connection,
    watchdog: Watchdog,
}

enum Connection {
    None,
    /// Records up to the tail.
    Records(Records),
    /// New records as they are stored.
    Live(Box<Live>),
    /// The stream is closed, or everything was read.
    End,
}

impl Reader {
    fn new(transport: Transport, mut plan: Plan) -> Reader {
        plan.follows &= plan.to != Some(Position::Now);
        let transport = if plan.follows { transport.following() } else { transport };
        let position = plan.from.clone();
        let is_live = plan.follows && position == Position::Now;
        let waits_for_stream = plan.follows && !matches!(position, Position::Offset(_));
        let (attempts, snapshots, connection) = (0, 0, Connection::None);
        Reader {
            transport,
            plan,
            position,
            requested: None,
            gap: None,
            has_checked_end: false,
            is_live,
            waits_for_stream,
            attempts,
            snapshots,
            connection,
            watchdog: Watchdog::default(),
        }
    }

    /// The next events; `None` at the end.
    async fn next(&mut self) -> Result<Option<Vec<Event>>, Error> {
        if let Some(count) = self.plan.newest.take() {
            return self.last_events(count).await.map(Some);
        }
        while self.plan.limit != Some(0) {
            let read = match &mut self.connection {
                Connection::End => return Ok(None),
                Connection::None => match self.connect().await {
                    Ok(Some(snapshot)) => return Ok(Some(vec![snapshot])),
                    connected => connected.map(|_| Vec::new()),
                },
                Connection::Records(_) => self.records().await,
                Connection::Live(_) => self.live().await,
            };
            let events = match read {
                Err(error) if error.has_code(code::OFFSET_GONE) => {
                    vec![self.snapshot(error.earliest_offset()).await?.ok_or(error)?]
                }
                read => {
                    let events = read?;
                    self.translate_end(events.last()).await?;
                    self.accept(events)?
                }
            };
            if !events.is_empty() {
                return Ok(Some(events));
            }
        }
        Ok(None)
    }

    /// Asks the server for the current offset of an end from before a restore. It refuses an end of another stream.
    async fn translate_end(&mut self, event: Option<&Event>) -> Result<(), Error> {
        let (Some(Position::Offset(end)), Some(event)) = (&self.plan.to, event) else { return Ok(()) };
        if end.is_comparable(&event.next) && (self.has_checked_end || end.has_same_check(&event.next)) {
            return Ok(());
        }

        let path = format!("{}?{}&format=records&limit=1", self.plan.path, Position::from(end).query());
        let response = self.transport.hedged().send(&Request::new(Method::GET, path, Repeat::Read)).await?;
        let current = match record(&response.body, &self.plan.stream) {
            Some(after) => after.offset,
            None => response.next_offset()?,
        };
        (self.plan.to, self.has_checked_end) = (Some(current.into()), true);
        Ok(())
    }

    /// Leaves out events after the end, and moves the position.
    fn accept(&mut self, mut events: Vec<Event>) -> Result<Vec<Event>, Error> {
        if let Some(repeated) = events.iter().find(|event| Some(&event.next) == self.requested.as_ref()) {
            return Err(Error::stuck(repeated.next.as_str()));
        }
        if let Some(first) = events.first_mut() {
            first.after_trim = self.gap.take().is_some_and(|earliest| self.is_filtered() || first.offset <= earliest);
        }
        if let Some(last) = events.last() {
            // A scan may have passed over later messages that do not match.
            let is_further = |at: &Offset| at.is_comparable(&last.next) && *at > last.next;
            if !(self.is_filtered() && matches!(&self.position, Position::Offset(at) if is_further(at))) {
                self.position = (&last.next).into();
            }
            (self.attempts, self.snapshots) = (0, 0);
        }
        self.end_if_passed();
        let is_after = |event: &Event| match &self.plan.to {
            Some(Position::Start) => true,
            Some(Position::Offset(end)) => event.offset >= *end,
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
        Ok(events)
    }

    /// Opens the next connection, or returns the snapshot that replaces the beginning of the stream.
    async fn connect(&mut self) -> Result<Option<Event>, Error> {
        self.attempts += 1;
        if self.attempts > 1 && !self.watchdog.has_alarm() {
            sleep(PAUSE).await;
        }
        if may_be_state(&self.plan.path) {
            match properties(&self.transport, &self.plan.path).await {
                // The server would not wait for this stream, but send the state of another one.
                Err(error) if error.has_code(code::STREAM_NOT_FOUND) && self.waits_for_stream => {
                    (self.position, self.transport) = (Position::Start, self.transport.patient());
                    return Ok(None);
                }
                found => drop(found?),
            }
        }
        self.requested = if let Position::Offset(offset) = &self.position { Some(offset.clone()) } else { None };
        if self.is_live { self.connect_live().await.map(|()| None) } else { self.connect_records().await }
    }

    async fn connect_live(&mut self) -> Result<(), Error> {
        // An event stream does not say that it begins after a trim, but it refuses this offset then.
        let at = if self.position == Position::Start { Position::from(Offset::start()) } else { self.position.clone() };
        // Only a stream that exists has a "now". Every record of one that is missing is new.
        let is_now = at == Position::Now;
        let wait = if self.waits_for_stream && !is_now { "&missing=wait" } else { "" };
        let path =
            format!("{}?{}&live=sse&format=records{wait}{}", self.plan.path, at.query(), self.plan.filter.query());
        match Live::open(&self.transport, &path, &mut self.watchdog).await {
            Err(error) if is_now && (error.has_code(code::STREAM_NOT_FOUND) || error.has_code("bucket_not_found")) => {
                (self.attempts, self.position) = (0, Position::Start);
            }
            Err(error) if error.has_code(code::OFFSET_GONE) && self.position == Position::Start => {
                (self.attempts, self.is_live) = (0, false);
            }
            live => {
                self.connection = Connection::Live(Box::new(live?.checked()?));
                // The address is right, so a reader that follows a stream waits for the server however long it is away.
                self.transport = self.transport.patient();
            }
        }
        Ok(())
    }

    async fn connect_records(&mut self) -> Result<Option<Event>, Error> {
        // The limit spares the server work. This library counts, too.
        let limit = self.plan.limit.map(|limit| format!("&limit={limit}"));
        let (limit, scan) = (limit.unwrap_or_default(), self.scan_query());
        let path = format!("{}?{}&format=records{limit}{scan}", self.plan.path, self.position.query());
        let transport = self.transport.hedged_if(!self.is_filtered());
        let response = match transport.open(&Request::new(Method::GET, path, Repeat::Read)).await {
            Err(error) if error.has_code(code::STREAM_NOT_FOUND) && self.waits_for_stream => {
                // Every record of a stream that does not exist yet is a new one.
                (self.is_live, self.attempts, self.position) = (true, 0, Position::Start);
                return Ok(None);
            }
            response => response?,
        };
        refuse_state(response.headers())?;
        self.waits_for_stream = false;
        if matches!(self.position, Position::Start | Position::Time(_)) {
            self.gap = text(response.headers(), "stream-earliest-offset").map(Offset::from);
        }
        let is_scanned = self.completes_scan(response.headers())?;
        if self.position == Position::Start
            && let Some(earliest) = self.gap.clone()
            && let Some(snapshot) = self.snapshot(Some(earliest)).await?
        {
            return Ok(Some(snapshot));
        }
        if !text(response.headers(), "content-type").is_some_and(|media| media.starts_with(RECORDS)) {
            return Err(Error::malformed("the server did not send records: check the URL"));
        }

        self.connection = Connection::Records(Records::new(response, is_scanned, self.transport.watch_sleeps())?);
        Ok(None)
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
                // The scan has reached the end of the read, which lies before the tail.
                let is_cut = records.is_scanned && !is_tail;
                if !is_tail && !is_cut && self.requested.as_ref().is_some_and(|begin| *begin == next) {
                    return Err(Error::stuck(next.as_str()));
                }
                (self.position, self.attempts) = (next.into(), 0);
                let is_end = is_cut || is_tail && (is_closed || !self.plan.follows);
                self.is_live = is_tail;
                self.connection = if is_end { Connection::End } else { Connection::None };
            }
        }
        Ok(Vec::new())
    }

    /// The next events of a live connection.
    async fn live(&mut self) -> Result<Vec<Event>, Error> {
        let Connection::Live(live) = &mut self.connection else { return Ok(Vec::new()) };
        let received = live.events(&mut self.watchdog).await?;
        if received.is_empty() {
            self.connection = Connection::None;
        }
        let mut events: Vec<Event> = Vec::new();
        for (event, _) in received {
            match event {
                LiveEvent::Data(data) => {
                    let event = record(&data.into(), &self.plan.stream);
                    events.push(event.ok_or_else(|| Error::malformed("the server sent an invalid record"))?);
                }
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

    /// Continues at the newest snapshot, if it replaces all messages that were trimmed: those before `earliest`.
    async fn snapshot(&mut self, earliest: Option<Offset>) -> Result<Option<Event>, Error> {
        self.snapshots += 1;
        let end = match &self.plan.to {
            _ if !self.plan.takes_snapshots || self.snapshots > SNAPSHOTS_MAX => return Ok(None),
            Some(Position::Start | Position::Time(_)) => return Ok(None),
            Some(Position::Offset(end)) => Some(end),
            Some(Position::Now) | None => None,
        };
        // A state after the end is not what the caller wants.
        let fits = |found: &Snapshot| {
            earliest.as_ref().is_none_or(|earliest| *earliest <= found.offset)
                && end.is_none_or(|end| found.offset <= *end)
        };
        let found = snapshot::read(&self.transport, &self.plan.path, &Position::Now).await?;
        let Some(snapshot) = found.filter(fits) else { return Ok(None) };
        let (offset, next) = (snapshot.offset.clone(), snapshot.offset.clone());
        (self.position, self.connection) = ((&next).into(), Connection::None);
        (self.attempts, self.gap, self.plan.limit) = (0, None, self.plan.limit.map(|limit| limit - 1));
        let (stream, data) = (self.plan.stream.clone(), EventData::Snapshot(snapshot));
        Ok(Some(Event { stream, offset, next, time: None, data, after_trim: false, joined: None, delivery: None }))
    }
}

#[cfg(test)]
mod tests;

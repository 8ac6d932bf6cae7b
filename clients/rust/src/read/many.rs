//! Events of many streams on one connection.

mod gaps;
mod marks;
mod names;
mod received;
mod resume;

use std::collections::BTreeSet;
use std::fmt::{self, Debug, Formatter};
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::{StreamExt, try_unfold};
use serde::Deserialize;
use tokio::time::sleep;

use self::names::Selection;
use self::received::Received;
use self::resume::{Resume, ResumePoint};
use super::batches::Batches;
use super::live::{Live, LiveEvent, PAUSE, Watchdog, parsed};
use crate::read::event::record;
use crate::transport::request::encoded;
use crate::{Attributes, Client, Error, Event, EventData, Filter, Offset, Position};

/// Which streams of a bucket to follow, and from where.
#[derive(Debug, Clone)]
#[must_use]
pub struct Follow {
    streams: Selection,
    from: Begin,
    with_changes: bool,
    with_attributes: bool,
    filter: Filter,
}

#[derive(Debug, Clone)]
enum Begin {
    At(Position),
    After(String),
}

/// Begins a position that is a time. Ids of servers have no `=`.
const AT: &str = "at=";

impl Begin {
    /// The text with which another reader begins here; `None` for now.
    fn text(&self) -> Option<String> {
        match self {
            Begin::After(id) => Some(id.clone()),
            Begin::At(Position::Start) => Some("start".to_owned()),
            Begin::At(time @ Position::Time(_)) => Some(time.query()),
            Begin::At(Position::Now | Position::Offset(_)) => None,
        }
    }
}

impl Follow {
    /// All streams whose names begin with `prefix`, also those that are created later.
    pub fn prefix(prefix: impl Into<String>) -> Follow {
        Follow::new(Some(prefix.into()))
    }

    /// These streams, which may not exist yet. If their names do not fit into a request, the reader follows prefixes of them and leaves
    /// out the other streams.
    pub fn streams<N: Into<String>>(names: impl IntoIterator<Item = N>) -> Follow {
        Follow::new(None).and_streams(names)
    }

    /// Also follows these streams.
    pub fn and_streams<N: Into<String>>(mut self, names: impl IntoIterator<Item = N>) -> Follow {
        self.streams.names.extend(names.into_iter().map(Into::into));
        self
    }

    /// Begins at the start of all streams or at a time, instead of now.
    pub fn from(self, position: impl Into<Position>) -> Follow {
        Follow { from: Begin::At(position.into()), ..self }
    }

    /// Continues after the event at which [`ManyEvents::resume`] returned this text.
    pub fn after(self, resume: &str) -> Follow {
        Follow { from: Begin::After(resume.to_owned()), ..self }
    }

    /// Also returns events about streams that were created, closed, trimmed or deleted, and [`EventData::Skipped`].
    pub fn with_changes(self) -> Follow {
        Follow { with_changes: true, ..self }
    }

    /// Also returns [`EventData::Attributes`] after a stream with attributes was created, and after they have changed.
    pub fn with_attributes(self) -> Follow {
        Follow { with_attributes: true, ..self }
    }

    /// Returns only messages that match. Other events are not filtered.
    pub fn matching(self, filter: Filter) -> Follow {
        Follow { filter, ..self }
    }

    fn new(prefix: Option<String>) -> Follow {
        let (streams, from) = (Selection { prefix, names: BTreeSet::new() }, Begin::At(Position::Now));
        Follow { streams, from, with_changes: false, with_attributes: false, filter: Filter::default() }
    }

    /// The parameters that choose events.
    fn choice(&self) -> String {
        self.filter.query() + if self.with_attributes { "&attributes=true" } else { "" }
    }

    /// Whether the caller wants an event that is no message.
    fn wants(&self, change: &Event) -> bool {
        if matches!(change.data, EventData::Attributes(_)) { self.with_attributes } else { self.with_changes }
    }
}

/// The events of many streams: a [`futures::Stream`](futures_util::Stream) that ends after the first error.
pub struct ManyEvents {
    batches: Batches<(Client, Follow), (Event, ResumePoint)>,
    resume: Resume,
}

impl Client {
    /// Follows many streams on one connection.
    pub fn follow(&self, streams: Follow) -> ManyEvents {
        let resume = if let Begin::After(resume) = &streams.from { Resume::parse(resume) } else { Resume::default() };
        ManyEvents { batches: Batches::new((self.following(), streams)), resume }
    }
}

impl ManyEvents {
    /// The next event; `None` after an error.
    pub async fn next(&mut self) -> Option<Result<Event, Error>> {
        StreamExt::next(self).await
    }

    /// Where to continue after the last event that was returned: store it, and pass it to [`Follow::after`]. `None` before the
    /// first event.
    pub fn resume(&self) -> Option<String> {
        self.resume.text()
    }
}

impl Debug for ManyEvents {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("ManyEvents").field("resume", &self.resume()).finish_non_exhaustive()
    }
}

impl futures_util::Stream for ManyEvents {
    type Item = Result<Event, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Event, Error>>> {
        let next = self.batches.poll_next(cx, |(client, streams)| {
            let reader = Reader::new(client.clone(), streams.clone());
            let next = async |mut reader: Reader| reader.next().await.map(|events| Some((events, reader)));
            try_unfold(reader, next).boxed()
        });
        next.map_ok(|(event, place)| {
            self.resume.pass(place);
            event
        })
    }
}

/// Reads batches of events.
struct Reader {
    client: Client,
    streams: Follow,
    connection: Option<Live>,
    /// Connections since something was received.
    attempts: u32,
    received: Received,
    watchdog: Watchdog,
}

/// The data of an event about a stream.
#[derive(Default, Deserialize)]
struct ChangeBody {
    stream: String,
    offset: String,
}

impl Reader {
    fn new(client: Client, mut streams: Follow) -> Reader {
        let mut received = Received::default();
        if let Begin::After(text) = &streams.from
            && let Resume { after: Some(after), streams: marks, gaps } = Resume::parse(text)
        {
            received = Received::new(marks, gaps);
            streams.from = Begin::After(after);
        }
        Reader { client, streams, connection: None, attempts: 0, received, watchdog: Watchdog::default() }
    }

    async fn next(&mut self) -> Result<Vec<(Event, ResumePoint)>, Error> {
        loop {
            let Some(live) = &mut self.connection else {
                self.connection = Some(self.connect().await?);
                continue;
            };

            let received = live.events(&mut self.watchdog).await?;
            if received.is_empty() {
                self.connection = None;
            }

            let events = self.accept(received)?;
            if !events.is_empty() {
                return Ok(events);
            }
        }
    }

    fn accept(&mut self, received: Vec<(LiveEvent, String)>) -> Result<Vec<(Event, ResumePoint)>, Error> {
        let mut events = Vec::new();
        for (event, id) in received {
            let event = match event {
                LiveEvent::Data(data) => {
                    let event = record(&data.into(), &"".into());
                    let event = event.ok_or_else(|| Error::malformed("the server sent an invalid record"))?;
                    (self.streams.streams.contains(&event) && self.received.add(&event))
                        .then(|| self.received.marked(event, !self.streams.filter.is_empty()))
                }
                LiveEvent::Other(kind, data) => change(&kind, &data)?.filter(|change| {
                    let is_wanted = self.streams.wants(change);
                    self.streams.streams.contains(change) && self.received.change(change, is_wanted) && is_wanted
                }),
                LiveEvent::Control(_) => {
                    self.received.end_repeats();
                    None
                }
                // The response to the next request has the reason.
                LiveEvent::Error => {
                    (self.connection, self.attempts) = (None, 1);
                    break;
                }
            };
            self.attempts = 0;
            let is_new = !id.is_empty() && !matches!(&self.streams.from, Begin::After(last) if *last == id);
            if is_new {
                self.streams.from = Begin::After(id);
                self.received.pass_id();
            }
            events.extend(event.map(|event| (event, self.received.place(self.streams.from.text()))));
        }
        Ok(events)
    }

    async fn connect(&mut self) -> Result<Live, Error> {
        self.attempts += 1;
        if self.attempts > 1 && !self.watchdog.has_alarm() {
            sleep(PAUSE).await;
        }
        let choice = self.streams.choice();
        let from = match &self.streams.from {
            Begin::After(resume) => match resume.strip_prefix(AT) {
                Some(time) => format!("&{AT}{}", encoded(time)),
                None => format!("&after={}", encoded(resume)),
            },
            Begin::At(Position::Start) => "&after=start".to_owned(),
            Begin::At(Position::Now) => String::new(),
            Begin::At(time @ Position::Time(_)) => format!("&{}", time.query()),
            Begin::At(Position::Offset(_)) => {
                return Err(Error::invalid(
                    "an offset belongs to one stream: follow many from the start, now or a time",
                ));
            }
        };
        let request = names::request(&self.client.bucket_path().await?, &self.streams.streams, &(from + &choice));
        let live = Live::request(self.client.transport(), request, &mut self.watchdog).await?.checked()?;

        self.client = self.client.patient();
        self.received.reconnect();
        Ok(live)
    }
}

#[derive(Deserialize)]
struct AttributesBody {
    stream: String,
    attributes: Attributes,
}

#[derive(Deserialize)]
struct SkippedBody {
    code: String,
    message: String,
    #[serde(default)]
    lost: bool,
}

/// An event about a stream; `None` for a type that this version does not know.
fn change(kind: &[u8], data: &[u8]) -> Result<Option<Event>, Error> {
    let change = match kind {
        b"created" => EventData::Created,
        b"closed" => EventData::Closed,
        b"trimmed" => EventData::Trimmed,
        b"deleted" => EventData::Deleted,
        b"attributes" => {
            let AttributesBody { stream, attributes } = parsed(data)?;
            return Ok(Some(event_of(ChangeBody { stream, offset: String::new() }, EventData::Attributes(attributes))));
        }
        b"skipped" => match parsed::<SkippedBody>(data)? {
            SkippedBody { code, .. } if code == "old_position" => EventData::Skipped,
            SkippedBody { lost: true, message, .. } => {
                crate::transport::error::warn(&message);
                return Ok(None);
            }
            // No program may miss messages without knowing.
            SkippedBody { code, message, .. } => return Err(Error::reported(&code, message)),
        },
        _ => return Ok(None),
    };
    Ok(Some(event_of(if kind == b"skipped" { ChangeBody::default() } else { parsed(data)? }, change)))
}

fn event_of(ChangeBody { stream, offset }: ChangeBody, data: EventData) -> Event {
    let offset = Offset::from(&*offset);
    Event {
        stream: stream.into(),
        next: offset.clone(),
        offset,
        time: None,
        data,
        after_trim: false,
        joined: None,
        delivery: None,
    }
}

#[cfg(test)]
mod tests;

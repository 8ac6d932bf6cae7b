//! Follows many streams of a server that does not support it on one connection: each stream has a connection of its own, and new
//! streams are found in the list of names.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use futures_util::stream::{BoxStream, SelectAll, StreamExt};
use tokio::time::{Instant, sleep_until};

use super::resume::Resume;
use super::{Begin, Follow, Selection};
use crate::error::code;
use crate::{Client, Error, Event, Offset, Position, Stream};

/// How often the names are listed.
const LIST_INTERVAL: Duration = Duration::from_secs(1);
/// The largest number of streams: each takes a connection.
const STREAMS_MAX: usize = 1000;

/// The connections.
pub(super) struct Separate {
    client: Client,
    streams: Selection,
    /// Where new streams begin.
    from: Position,
    /// Events, and the names of streams that failed.
    events: SelectAll<BoxStream<'static, Result<Event, (String, Error)>>>,
    /// Where streams continue, and those positions that the caller does not know yet.
    positions: BTreeMap<String, Offset>,
    learned: Vec<(String, Offset)>,
    /// The streams that are followed, or have ended.
    known: Vec<String>,
    list_at: Instant,
}

impl Separate {
    pub(super) async fn new(client: Client, follow: &Follow) -> Result<Separate, Error> {
        if follow.with_changes {
            return Err(Error::malformed("the server does not report changes of streams"));
        }
        let (from, positions) = match &follow.from {
            Begin::At(from) => (from.clone(), BTreeMap::new()),
            Begin::After(resume) if Resume::is_separate(resume) => (Position::Start, Resume::parse(resume).positions()),
            Begin::After(_) => {
                return Err(Error::malformed("the server does not support following many streams from this position"));
            }
        };
        let (streams, list_at) = (follow.streams.clone(), Instant::now() + LIST_INTERVAL);
        let (events, learned, known) = (SelectAll::new(), Vec::new(), Vec::new());
        let mut separate = Separate { client, streams, from, events, positions, learned, known, list_at };
        separate.find().await?;
        // A stream that appears later is new as a whole.
        separate.from = Position::Start;
        Ok(separate)
    }

    /// The next event of any stream, and positions of other streams that became known.
    pub(super) async fn next(&mut self) -> Result<(Event, Vec<(String, Offset)>), Error> {
        loop {
            let event = tokio::select! {
                Some(event) = self.events.next(), if !self.events.is_empty() => event,
                () = sleep_until(self.list_at) => {
                    self.find().await?;
                    self.list_at = Instant::now() + LIST_INTERVAL;
                    continue;
                }
            };
            match event {
                Ok(event) => return Ok((event, take(&mut self.learned))),
                // The stream was deleted. Another one with this name would be new.
                Err((name, error)) if error.has_code(code::STREAM_NOT_FOUND) || error.has_code("stream_gone") => {
                    self.known.retain(|known| *known != name);
                    self.positions.remove(&name);
                }
                Err((_, error)) => return Err(error),
            }
        }
    }

    /// Follows streams that are not followed yet.
    async fn find(&mut self) -> Result<(), Error> {
        let mut names: Vec<String> = self.streams.names.iter().cloned().collect();
        if let Some(prefix) = &self.streams.prefix {
            names.extend(self.client.list(prefix).await?);
        }
        for name in names {
            let Err(place) = self.known.binary_search(&name) else { continue };
            if self.known.len() == STREAMS_MAX {
                return Err(Error::malformed(format!(
                    "the server does not support following many streams on one connection, and there are more than {STREAMS_MAX}"
                )));
            }
            let stream = self.client.stream(&name);
            let from = match self.positions.get(&name) {
                Some(next) => next.into(),
                // The offset belongs to the positions even if no event follows.
                None if self.from == Position::Now => match tail_of(&stream).await? {
                    Some(tail) => {
                        self.learned.push((name.clone(), tail.clone()));
                        tail.into()
                    }
                    None => Position::Start,
                },
                None => self.from.clone(),
            };
            let failed = name.clone();
            let events = stream.follow(from).map(move |event| event.map_err(|error| (failed.clone(), error)));
            self.events.push(events.boxed());
            self.known.insert(place, name);
        }
        Ok(())
    }
}

/// The tail; `None` if the stream does not exist.
async fn tail_of(stream: &Stream) -> Result<Option<Offset>, Error> {
    let tail = match stream.properties().await {
        Err(error) if error.has_code(code::STREAM_NOT_FOUND) => return Ok(None),
        properties => properties?.next_offset(),
    };
    tail.ok_or_else(|| Error::malformed("the response has no Stream-Next-Offset header")).map(Some)
}

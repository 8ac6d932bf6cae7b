//! A live reader: counts events, checks their order, and resumes after a disconnect.

mod peers;

use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Run;
use super::events::{Event, Events};
use crate::Error;
use crate::args::Live;
use crate::client::Connection;
use crate::endpoint::Endpoint;
use crate::response::Head;
use crate::target::Target;

/// An event ends with its number (8 digits) and its time in microseconds (12 digits), short enough for a token.
pub(super) const EVENT_BYTES_MIN: usize = 20;
const NUMBER_BYTES: usize = 8;
/// The offset of the start of a stream.
const START: &str = "-1";
const BUFFER_BYTES: usize = 8 * 1024;
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);

/// An event of `bytes` bytes, one line of text.
pub(super) fn event(number: u64, sent: Duration, bytes: usize) -> Vec<u8> {
    let mut event = vec![b'x'; bytes - EVENT_BYTES_MIN];
    event.extend_from_slice(format!("{number:08}{:012}", sent.as_micros()).as_bytes());
    event
}

/// Parses the number and the time of an event.
fn parse_event(event: &[u8]) -> Option<(u64, Duration)> {
    let digits = std::str::from_utf8(event.get(event.len().checked_sub(EVENT_BYTES_MIN)?..)?).ok()?;
    let (number, sent) = digits.split_at_checked(NUMBER_BYTES)?;
    Some((number.parse().ok()?, Duration::from_micros(sent.parse().ok()?)))
}

/// Parses a control event: the next offset, and whether the reader is up to date.
fn parse_control(control: &[u8]) -> Option<(String, bool)> {
    let control: serde_json::Value = serde_json::from_slice(control).ok()?;
    let up_to_date = control.get("upToDate").is_some_and(|value| value == true);
    Some((control.get("streamNextOffset")?.as_str()?.to_owned(), up_to_date))
}

/// The state of a reader, which outlives its connections.
struct Reader {
    run: Arc<Run>,
    stream: usize,
    /// Where to resume: an offset, or the ID of the last entry from Redis.
    offset: String,
    /// The sequence number of the last message from NATS.
    sequence: u64,
    /// The number of the next event.
    next: u64,
    connected: bool,
    /// When the reader started, and whether it has received all events stored since.
    since: Instant,
    joined: bool,
}

/// After a pause, reads a stream from its start until the task is cancelled.
pub(super) async fn read(run: Arc<Run>, stream: usize, pause: Duration) {
    sleep(pause).await;
    let mut reader = Reader::new(run.clone(), stream);
    loop {
        // Failed connections show up as missing events.
        let _ = match (&run.endpoint, run.live) {
            (Endpoint::Http(target), Live::Sse) => reader.follow(target).await,
            (Endpoint::Http(target), Live::LongPoll) => reader.poll(target).await,
            (Endpoint::Redis(redis), _) => reader.follow_redis(redis).await,
            (Endpoint::Nats(nats), _) => reader.follow_nats(nats).await,
        };
        sleep(RECONNECT_PAUSE).await;
    }
}

impl Reader {
    fn new(run: Arc<Run>, stream: usize) -> Reader {
        Reader {
            run,
            stream,
            offset: START.to_owned(),
            sequence: 0,
            next: 0,
            connected: false,
            since: Instant::now(),
            joined: false,
        }
    }

    /// Opens a connection with a read that is answered at once.
    async fn connect(&mut self, target: &Target, live: &str) -> Result<(Connection, Head), Error> {
        let run = &self.run;
        let mut connection = target.connection_with(BUFFER_BYTES);
        let request = target.get(self.stream, &format!("?offset={}{live}", self.offset));
        let head = {
            // The semaphore is never closed, so a permit always comes.
            let _permit = run.connecting.acquire().await;
            connection.send(&request).await?
        };
        if head.status != 200 {
            return Err(Error::Status(head.status));
        }
        self.count_connection();
        Ok((connection, head))
    }

    fn count_connection(&mut self) {
        let counter = if self.connected { &self.run.reconnects } else { &self.run.connected };
        counter.fetch_add(1, Ordering::Relaxed);
        self.connected = true;
    }

    async fn follow(&mut self, target: &Target) -> Result<(), Error> {
        let (mut connection, mut head) = self.connect(target, "&live=sse").await?;
        let bytes = self.run.bytes;
        let mut events = Events::default();
        while let Some(piece) = connection.piece(&mut head.body).await? {
            let now = Instant::now();
            events.push(piece, |event| match event {
                Event::Data(data) => data.chunks(bytes).for_each(|event| self.deliver(event, now)),
                Event::Control(control) => {
                    if let Some((offset, up_to_date)) = parse_control(control) {
                        self.go_on(offset, up_to_date);
                    }
                }
            });
        }
        Ok(())
    }

    async fn poll(&mut self, target: &Target) -> Result<(), Error> {
        let (mut connection, mut head) = self.connect(target, "").await?;
        loop {
            let mut page = Vec::new();
            while let Some(piece) = connection.piece(&mut head.body).await? {
                page.extend_from_slice(piece);
            }
            let now = Instant::now();
            page.chunks(self.run.bytes).for_each(|event| self.deliver(event, now));
            if let Some(offset) = head.next_offset.take() {
                self.go_on(offset, head.up_to_date);
            }
            let live = if self.joined { "&live=long-poll" } else { "" };
            head = connection.send(&target.get(self.stream, &format!("?offset={}{live}", self.offset))).await?;
            if !matches!(head.status, 200 | 204) {
                return Err(Error::Status(head.status));
            }
        }
    }

    fn go_on(&mut self, offset: String, up_to_date: bool) {
        self.offset = offset;
        self.join(up_to_date);
    }

    fn join(&mut self, up_to_date: bool) {
        if up_to_date && !self.joined {
            self.joined = true;
            let mut tally = self.run.tally.lock().unwrap_or_else(PoisonError::into_inner);
            tally.joins.record(self.since.elapsed());
        }
    }

    fn deliver(&mut self, event: &[u8], now: Instant) {
        let run = &self.run;
        let parsed = parse_event(event).filter(|_| event.len() == run.bytes);
        let Some((number, sent)) = parsed.filter(|(number, _)| *number == self.next) else {
            run.misplaced.fetch_add(1, Ordering::Relaxed);
            // Only the gap counts as misplaced, not the events after it.
            self.next = parsed.map_or(self.next, |(number, _)| self.next.max(number + 1));
            return;
        };
        self.next = number + 1;
        run.delivered.fetch_add(1, Ordering::Relaxed);
        let sent = run.epoch + sent;
        let mut tally = run.tally.lock().unwrap_or_else(PoisonError::into_inner);
        // Events from before the reader started are not live.
        if sent >= tally.from && sent >= self.since {
            tally.latencies.record(now - sent);
            tally.measured += 1;
        }
    }
}

#[cfg(test)]
mod tests;

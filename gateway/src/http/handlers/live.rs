//! Live reads: long polls and event streams (SSE).

mod pace;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream;
use tokio::time::{sleep, timeout};
use ursula_common::error::Retry;
use ursula_common::verb::ReadFrom;
use ursula_common::{Error, Offset, StreamId, pieces};
use ursula_protocol::records::{self, Items};
use ursula_protocol::respond::{self, PageHead};
use ursula_protocol::sse::{self, DataKind};
use ursula_protocol::{Format, ReadParts, Reconnect, cursor};
use ursula_tokens::Token;

use super::Answer;
use super::read::page_alone;
use crate::app::App;
use crate::budget::Reservation;
use crate::cluster::pages::{Extent, Page};
use crate::live::hub::{Content, Form, Frame, Reader, Step};
use crate::live::outlet::Outlet;
pub(super) use pace::{Due, Pace};

/// Waits for bytes after the offset, the end of the stream, or the timeout.
pub(super) async fn long_poll(gateway: &Arc<App>, parts: &ReadParts) -> Answer<Body> {
    let extent = Extent::within(parts.limit, parts.format);
    let page = gateway.pages.read_within(&parts.key, parts.from, true, extent).await?;
    let cursor = next_cursor(gateway, parts.cursor);
    let tail = page.next;
    let no_new_data = |cursor, closed| respond::no_new_data(tail, cursor, closed).map(Body::from);
    // With a cursor the URL changes over time, so a cache may share the response between readers.
    let is_continued = parts.cursor.is_some();
    if page.next > page.start {
        let head = PageHead { is_continued, ..page.head(parts.from, Some(cursor)) };
        return Ok(page_alone(gateway, parts, &head, page));
    }
    if page.closed() {
        return Ok(no_new_data(cursor, true));
    }
    let mut reader = gateway.hub.follow(&parts.key, &page.info, parts.format, page.next);
    let waited = timeout(gateway.config.long_poll_timeout(), wait(gateway, &mut reader)).await;
    let cursor = next_cursor(gateway, parts.cursor);
    match waited {
        Err(_) | Ok(Wait::Draining) => Ok(no_new_data(cursor, false)),
        Ok(Wait::Step(Step::Frame(frame))) if frame.next == page.next => Ok(no_new_data(cursor, frame.closed)),
        Ok(Wait::Step(Step::Frame(_))) if parts.limit.is_some() => {
            let page = gateway.pages.read_within(&parts.key, ReadFrom::At(tail), false, extent).await?;
            if page.next == page.start {
                return Ok(no_new_data(cursor, false));
            }
            let head = PageHead { is_continued, ..page.head(parts.from, Some(cursor)) };
            Ok(page_alone(gateway, parts, &head, page))
        }
        Ok(Wait::Step(Step::Frame(frame))) => {
            let Content { data, records, .. } = frame.unread(tail);
            let page = page.with_content(frame.next, data, records);
            let head = PageHead {
                up_to_date: frame.up_to_date,
                closed: frame.closed,
                is_continued,
                ..page.head(parts.from, Some(cursor))
            };
            Ok(page_alone(gateway, parts, &head, page))
        }
        // The client retries with the same offset, which gives it a page.
        Ok(Wait::Step(Step::CatchUp)) => Ok(no_new_data(cursor, false)),
        Ok(Wait::Step(Step::Ended(error))) => Err(error.into()),
    }
}

enum Wait {
    Step(Step),
    Draining,
}

async fn wait(gateway: &Arc<App>, reader: &mut Reader) -> Wait {
    let mut draining = gateway.draining.subscribe();
    tokio::select! {
        step = reader.step() => Wait::Step(step),
        _ = draining.wait_for(|draining| *draining) => Wait::Draining,
    }
}

fn next_cursor(gateway: &Arc<App>, client: Option<u64>) -> u64 {
    let jitter = rand::random_range(1..=cursor::JITTER_SECONDS_MAX);
    cursor::next(gateway.clock.now(), client, jitter)
}

/// Reconnect delay that event streams send to clients, spread at random.
const RECONNECT: Range<Duration> = Duration::from_millis(50)..Duration::from_millis(200);
/// Messages or records that are converted to events at a time.
const ITEMS: usize = 1024;
/// What a limited event stream reads if the next records end within a character: that has at most four bytes.
const CHARACTER_BYTES: usize = 4;
/// Pause between two attempts to read a stream that is not readable yet.
const AWAIT_PAUSE: Range<Duration> = Duration::from_millis(100)..Duration::from_millis(200);

/// How long a client should wait before it reconnects.
pub(super) fn reconnect_delay() -> Duration {
    rand::random_range(RECONNECT)
}

/// Pages of event streams are small, so that no event is longer than clients accept, unless a single record is.
fn event_page(format: Format, limit: Option<u64>) -> Extent {
    Extent { bytes_max: sse::LINE_BYTES, limit, ..Extent::of(format) }
}

/// Sends stored and new records as server-sent events. An `EventSource` gives up after any status but 200, so
/// transient errors are waited out within the response.
/// The response ends when `token` expires.
pub(super) async fn events(
    gateway: &Arc<App>,
    parts: ReadParts,
    token: Option<Arc<Token>>,
    outlet: Option<Outlet>,
) -> Answer<Body> {
    if let Reconnect::AfterEnd { is_polyfill } = parts.reconnect {
        return Ok(sse::stop_reconnects(is_polyfill).map(Body::from));
    }
    let extent = event_page(parts.format, parts.limit);
    let first = gateway.pages.read_within(&parts.key, parts.from, true, extent).await;
    let (kind, stream, sent, state) = match first {
        Ok(page) => (page.kind(), page.info.id, page.start, ReadState::Page(Box::new(page))),
        // Placeholders until the stream is readable.
        Err(error) if is_transient(&error, &parts) => (DataKind::Text, StreamId(0), Offset::ZERO, ReadState::Await),
        Err(error) if parts.reconnect == Reconnect::EventSourceClient => {
            (DataKind::Text, StreamId(0), Offset::ZERO, ReadState::Failed(error))
        }
        Err(error) => return Err(error.into()),
    };
    let format = parts.format;
    let events = Events {
        gateway: gateway.clone(),
        form: Form { kind, format },
        left: parts.limit,
        outlet: outlet.filter(|_| parts.limit.is_none()),
        is_within_character: false,
        parts,
        stream,
        sent,
        state,
        opening: Some(sse::retry(reconnect_delay())),
        reserved: None,
        pace: Pace::new(gateway, token),
    };
    let chunks = stream::unfold(events, |mut events| async move {
        let chunk = events.next().await?;
        let chunk = match events.opening.take() {
            Some(opening) => [opening.as_bytes(), &chunk].concat().into(),
            None => chunk,
        };
        Some((Ok::<_, std::convert::Infallible>(chunk), events))
    });
    Ok(sse::response(kind, format).map(|()| Body::from_stream(chunks)))
}

/// Whether an event stream waits until the error is gone.
fn is_transient(error: &Error, parts: &ReadParts) -> bool {
    let is_missing = matches!(error, Error::StreamNotFound | Error::BucketNotFound);
    error.retry() == Retry::Later || (is_missing && parts.waits_for_stream && parts.reconnect == Reconnect::No)
}

/// Waits for the first page.
async fn await_first_page(gateway: &App, parts: &ReadParts) -> Result<Page, Error> {
    loop {
        sleep(rand::random_range(AWAIT_PAUSE)).await;
        // A read reserves memory for a page, so the loop describes the stream first.
        let read = match gateway.cluster.describe(&parts.key).await {
            Ok(_) => {
                let extent = event_page(parts.format, parts.limit);
                gateway.pages.read_within(&parts.key, parts.from, true, extent).await
            }
            Err(error) => Err(error),
        };
        match read {
            Err(error) if is_transient(&error, parts) => {}
            read => return read,
        }
    }
}

/// The state of one event stream.
struct Events {
    gateway: Arc<App>,
    form: Form,
    /// What is left of the limit.
    left: Option<u64>,
    /// The connection, if a relay may write to it.
    outlet: Option<Outlet>,
    /// Whether the last page ended before the end of its first character.
    is_within_character: bool,
    parts: ReadParts,
    /// The stream incarnation that is read. The name may belong to another incarnation by now.
    stream: StreamId,
    state: ReadState,
    /// The offset after the last event.
    sent: Offset,
    /// Sent before the first event.
    opening: Option<String>,
    /// The memory of the page that is being sent.
    reserved: Option<Reservation>,
    pace: Pace,
}

enum ReadState {
    /// Waits until the stream is readable.
    Await,
    /// Sends a page.
    Page(Box<Page>),
    /// Sends the rest of a page, with an event for each item.
    Items(Box<(Items, Page)>),
    /// Reads the next page.
    CatchUp,
    /// Has reached the tail and follows the feed.
    Follow(Box<Reader>),
    /// Reports an error, then ends.
    Failed(Error),
    /// Has sent its last event.
    Ended,
}

impl Events {
    /// The next bytes to send: whole events, or a comment. `None` ends the response.
    async fn next(&mut self) -> Option<Bytes> {
        // The previous page has been sent, since the connection asks for more.
        self.reserved = None;
        if let Some(event) = self.expired() {
            return Some(event);
        }
        loop {
            match std::mem::replace(&mut self.state, ReadState::Ended) {
                ReadState::Ended => return None,
                // The client reconnects, and waits again if needed.
                ReadState::Failed(error) if error.retry() == Retry::Later => return None,
                ReadState::Failed(error) => return Some(sse::error(&error)),
                ReadState::Await => {
                    if let Some(chunk) = self.await_stream().await? {
                        return Some(chunk);
                    }
                }
                ReadState::Page(page) => return Some(self.page(*page).0),
                ReadState::Items(rest) => {
                    let (items, page) = *rest;
                    return Some(self.items(items, page).0);
                }
                ReadState::CatchUp => {
                    let (key, from) = (&self.parts.key, ReadFrom::At(self.sent));
                    let read = self.gateway.pages.read_within(key, from, false, self.next_page()).await;
                    match read {
                        Ok(page) if page.info.id != self.stream => {
                            self.state = ReadState::Failed(Error::StreamNotFound);
                        }
                        // The client has something, and the next record exceeds the limit.
                        Ok(page) if self.left != self.parts.limit && self.left < Some(page.used) => return None,
                        Ok(page) => {
                            let (events, is_news) = self.page(page);
                            if is_news {
                                return Some(events);
                            }
                        }
                        Err(error) => self.state = ReadState::Failed(error),
                    }
                }
                ReadState::Follow(reader) => {
                    if let Some(chunk) = self.follow(reader).await? {
                        return Some(chunk);
                    }
                }
            }
        }
    }

    /// Waits until the stream is readable. Returns values like those of [`Events::follow`].
    async fn await_stream(&mut self) -> Option<Option<Bytes>> {
        self.state = ReadState::Await;
        if self.opening.is_some() {
            // The response head is sent together with the first bytes.
            return Some(Some(sse::HEARTBEAT));
        }
        let (gateway, parts) = (self.gateway.clone(), self.parts.clone());
        let arrived = tokio::select! {
            arrived = await_first_page(&gateway, &parts) => arrived,
            () = self.pace.interrupted() => return self.heartbeat(),
        };
        self.state = match arrived {
            // Base64 has to be announced in the response head, which has been sent. The client reconnects.
            Ok(page) if page.kind() == DataKind::Base64 && page.format == Format::Content => return None,
            Ok(page) => {
                (self.form.kind, self.stream) = (page.kind(), page.info.id);
                ReadState::Page(Box::new(page))
            }
            Err(error) => ReadState::Failed(error),
        };
        Some(None)
    }

    /// The page to read next.
    fn next_page(&self) -> Extent {
        let Form { format, .. } = self.form;
        match self.left {
            // Long text is divided into several events.
            None if self.form.divides_text() => Extent::of(format),
            Some(_) if self.is_within_character => Extent { bytes_max: CHARACTER_BYTES, ..event_page(format, None) },
            left => event_page(format, left),
        }
    }

    /// The events of a page, and whether they have data or the end. Sets the next state.
    fn page(&mut self, mut page: Page) -> (Bytes, bool) {
        if self.form.format == Format::Records {
            return self.items(page.take_items(), page);
        }
        let (up_to_date, closed) = (page.up_to_date(), page.closed());
        let stored = pieces::join(&page.pieces);
        let data = stored.slice(..self.form.frameable(&stored, closed));
        let content = Content { data, ..Content::none(page.start) };
        let frame = Frame::new(self.form, content, self.cursor(), up_to_date, closed);
        self.is_within_character = frame.data.is_empty() && !up_to_date;
        // The page has only the first bytes of a character. A feed that began after them would send this reader back to
        // the same page for ever.
        let from = if frame.data.is_empty() { page.next } else { frame.next };
        let used = if self.form.kind == DataKind::Json { page.used } else { frame.data.len() as u64 };
        self.sent = frame.next;
        self.end_page(page, from, used);
        (frame.events, !frame.data.is_empty() || closed)
    }

    /// The events of the next items of a page, like [`Events::page`].
    fn items(&mut self, mut items: Items, page: Page) -> (Bytes, bool) {
        let mut events = records::events(self.form.kind, items.by_ref().take(ITEMS)).into_bytes();
        let is_last = items.is_done();
        let (up_to_date, closed) = (is_last && page.up_to_date(), is_last && page.closed());
        let is_news = !events.is_empty() || closed;
        self.sent = items.position();
        events.extend_from_slice(&sse::control(self.sent, Some(self.cursor()), up_to_date, closed));
        if is_last {
            let (next, used) = (page.next, page.used);
            self.end_page(page, next, used);
        } else {
            self.state = ReadState::Items(Box::new((items, page)));
        }
        (events.into(), is_news)
    }

    /// Sets the state after a page that used `used` of the limit. A feed continues at `from`.
    fn end_page(&mut self, page: Page, from: Offset, used: u64) {
        self.left = self.left.map(|left| left.saturating_sub(used));
        self.state = if page.closed() || self.left == Some(0) {
            ReadState::Ended
        } else if page.up_to_date() {
            let reader = self.gateway.hub.follow(&self.parts.key, &page.info, self.form.format, from);
            ReadState::Follow(Box::new(reader))
        } else {
            ReadState::CatchUp
        };
        self.pace.sent();
        self.reserved = Some(page.reserved);
    }

    /// Waits for the next frame, a heartbeat or the end of the response. The outer `None` ends the response; the
    /// inner `None` continues with the next state.
    async fn follow(&mut self, mut reader: Box<Reader>) -> Option<Option<Bytes>> {
        let begins_whole = reader.next() == self.sent;
        let Some(step) = self.next_step(&mut reader).await else {
            self.state = ReadState::Follow(reader);
            return self.heartbeat();
        };
        let from = self.sent;
        match step {
            Step::CatchUp => self.state = ReadState::CatchUp,
            Step::Ended(error) => self.state = ReadState::Failed(error),
            Step::Frame(_) if !begins_whole => self.state = ReadState::CatchUp,
            // A page can end at the limit.
            Step::Frame(frame) if self.left.is_some() && !frame.data.is_empty() => self.state = ReadState::CatchUp,
            Step::Frame(frame) => {
                self.sent = frame.next;
                self.pace.sent();
                if !frame.closed {
                    self.state = ReadState::Follow(reader);
                }
                return Some(Some(self.frame(&frame, from)));
            }
        }
        Some(None)
    }

    /// Waits for a step that no relay can take for this reader. `None` if a heartbeat or the end may be due.
    async fn next_step(&mut self, reader: &mut Reader) -> Option<Step> {
        if let Some(outlet) = self.outlet.as_ref().filter(|_| reader.next() == self.sent && !self.has_own_cursor()) {
            let relayed = reader.relay(outlet, self.pace.interrupted()).await;
            self.sent = reader.next();
            if let Some(time) = relayed.sent_at {
                self.pace.sent_at(time);
            }
            if relayed.is_interrupted {
                return None;
            }
        }
        tokio::select! {
            step = reader.step() => Some(step),
            () = self.pace.interrupted() => None,
        }
    }

    /// Whether the client needs a later cursor than shared frames have.
    fn has_own_cursor(&self) -> bool {
        self.parts.cursor.is_some_and(|own| own >= cursor::next(self.gateway.clock.now(), None, 1))
    }

    /// The shared bytes of a frame, or own ones if the reader has received a part of it or has a cursor of its own.
    fn frame(&self, frame: &Frame, from: Offset) -> Bytes {
        if frame.start == from && !self.has_own_cursor() {
            return frame.events.clone();
        }
        Frame::new(self.form, frame.unread(from), self.cursor(), frame.up_to_date, frame.closed).events
    }

    /// A comment if the response was silent for a heartbeat interval. The outer `None` ends the response.
    fn heartbeat(&mut self) -> Option<Option<Bytes>> {
        match self.pace.due() {
            Due::Nothing => Some(None),
            Due::Heartbeat => Some(Some(sse::HEARTBEAT)),
            Due::End(last) => {
                self.state = ReadState::Ended;
                last.map(Some)
            }
        }
    }

    /// The last event if the token of the client has expired.
    fn expired(&mut self) -> Option<Bytes> {
        let last = self.pace.expired()?;
        self.state = ReadState::Ended;
        Some(last)
    }

    fn cursor(&self) -> u64 {
        next_cursor(&self.gateway, self.parts.cursor)
    }
}

#[cfg(test)]
mod tests;

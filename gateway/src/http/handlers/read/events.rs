//! Live reads: long polls and event streams (SSE).

pub(super) mod filtered;
mod opening;

use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use tokio::time::timeout;
use ursula_common::verb::ReadFrom;
use ursula_common::{Error, Offset, StreamId, pieces};
use ursula_protocol::records;
use ursula_protocol::respond::{self, PageHead};
use ursula_protocol::sse::{self, DataKind};
use ursula_protocol::{Format, ReadParts, Reconnect, cursor};

use super::Answer;
use super::event_stream::{self, End, EventSink};
use super::read::page_alone;
use crate::app::App;
use crate::cluster::pages::{Extent, Page, SpanError};
use crate::http::access::{Admission, Caller};
use crate::live::hub::{Content, Form, Frame, Reader, Step};
use crate::live::outlet::Outlet;
use opening::{Opening, await_stream, first_page, is_reported};

/// Waits for bytes after the offset, the end of the stream, or the timeout.
pub(super) async fn long_poll(gateway: &Arc<App>, parts: &ReadParts, caller: &Caller) -> Answer<Body> {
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
    let mut admission = gateway.access.admission(caller, gateway.clock.now());
    let waited = tokio::select! {
        biased;
        refusal = admission.refusal() => return Err(refusal.into()),
        waited = timeout(gateway.config.long_poll_timeout(), wait(gateway, &mut reader)) => waited,
    };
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

pub(super) enum Wait {
    Step(Step),
    Draining,
}

pub(super) async fn wait(gateway: &Arc<App>, reader: &mut Reader) -> Wait {
    let mut draining = gateway.draining.subscribe();
    tokio::select! {
        step = reader.step() => Wait::Step(step),
        _ = draining.wait_for(|draining| *draining) => Wait::Draining,
    }
}

pub(super) fn next_cursor(gateway: &Arc<App>, client: Option<u64>) -> u64 {
    let jitter = rand::random_range(1..=cursor::JITTER_SECONDS_MAX);
    cursor::next(gateway.clock.now(), client, jitter)
}

/// Messages or records that are converted to events at a time.
const ITEMS: usize = 1024;
/// What a limited event stream reads if the next records end within a character: that has at most four bytes.
const CHARACTER_BYTES: usize = 4;

/// Pages of event streams are small, so that no event is longer than clients accept, unless a single record is.
fn event_page(format: Format, limit: Option<u64>) -> Extent {
    Extent { bytes_max: sse::LINE_BYTES, limit, ..Extent::of(format) }
}

/// Sends stored and new records as server-sent events. An `EventSource` gives up after any status but 200, so
/// transient errors are waited out within the response.
pub(super) async fn events(
    gateway: &Arc<App>,
    parts: ReadParts,
    admission: Admission,
    outlet: Option<Outlet>,
) -> Answer<Body> {
    if let Reconnect::AfterEnd { is_polyfill } = parts.reconnect {
        return Ok(sse::stop_reconnects(is_polyfill).map(Body::from));
    }
    let first = match first_page(gateway, &parts).await {
        Err(error) if is_reported(&error, &parts) => return Err(error.into()),
        first => first.map(Box::new),
    };
    let (kind, format) = (first.as_ref().map_or(DataKind::Text, |first| first.page.kind()), parts.format);
    let coverage = first.as_ref().ok().and_then(|first| first.coverage);
    let mut response = event_stream::respond(gateway, admission, kind, format, |sink| {
        let mut source = StreamSource {
            gateway: gateway.clone(),
            sink,
            form: Form { kind, format },
            left: parts.limit,
            outlet: outlet.filter(|_| parts.limit.is_none()),
            is_within_character: false,
            parts,
            // Placeholders until the first page.
            stream: StreamId(0),
            sent: Offset::ZERO,
            end: None,
        };
        async move { source.run(first).await }
    });
    coverage.inspect(|coverage| coverage.add_to(response.headers_mut()));
    Ok(response)
}

/// The source of the events of one stream.
struct StreamSource {
    gateway: Arc<App>,
    sink: EventSink,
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
    /// The offset after the last event.
    sent: Offset,
    /// Where a read with `until` ends.
    end: Option<Offset>,
}

impl StreamSource {
    /// Sends pages up to the tail, then the frames of the feed, and pages again whenever the client falls behind. The futures
    /// that read pages are boxed, because this one is most of the memory of a reader that waits.
    async fn run(&mut self, first: Result<Box<Opening>, SpanError>) -> Result<(), End> {
        let mut reader = Box::pin(self.begin(first)).await?;
        loop {
            self.follow(&mut reader).await?;
            drop(reader);
            reader = Box::pin(self.catch_up()).await?;
        }
    }

    /// Sends the stream from its first page to the tail. Waits for the stream if it is not readable yet.
    async fn begin(&mut self, first: Result<Box<Opening>, SpanError>) -> Result<Reader, End> {
        let Opening { page, end, .. } = match first {
            Ok(opening) => *opening,
            Err(mut error) => loop {
                await_stream(&self.gateway, &mut self.sink, &mut self.parts, error).await?;
                match self.sink.wait(Box::pin(first_page(&self.gateway, &self.parts))).await? {
                    Ok(opening) => break opening,
                    Err(next) => error = next,
                }
            },
        };
        (self.form.kind, self.stream, self.end) = (page.kind(), page.info.id, end);
        match self.send_page(page, true).await? {
            Some(reader) => Ok(reader),
            None => Box::pin(self.catch_up()).await,
        }
    }

    /// Sends pages up to the tail.
    async fn catch_up(&mut self) -> Result<Reader, End> {
        loop {
            let (key, from) = (&self.parts.key, ReadFrom::At(self.sent));
            let extent = Extent { until: self.end, ..self.next_page() };
            let page = self.gateway.pages.read_within(key, from, false, extent).await?;
            if page.info.id != self.stream {
                return Err(Error::StreamNotFound.into());
            }
            // The client has something, and the next record exceeds the limit.
            if self.left != self.parts.limit && self.left < Some(page.used) {
                return Err(End(None));
            }
            if let Some(reader) = self.send_page(page, false).await? {
                return Ok(reader);
            }
        }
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

    /// Sends a page, whose memory stays reserved until the connection has taken it. A page without data or the end is sent only
    /// if it is the first. Returns a reader of the feed if the page reaches the tail.
    async fn send_page(&mut self, mut page: Page, is_first: bool) -> Result<Option<Reader>, End> {
        let last = match self.form.format {
            Format::Content => self.frame_content(&mut page),
            Format::Records => self.send_items(&mut page).await?,
        };
        self.left = self.left.map(|left| left.saturating_sub(last.used));
        let is_over = page.closed() || self.left == Some(0) || self.is_at_end(&page);
        let reader = (!is_over && page.up_to_date())
            .then(|| self.gateway.hub.follow(&self.parts.key, &page.info, self.form.format, last.feed_from));
        if is_first || last.has_data || page.closed() {
            self.sink.send(last.events).await?;
        }
        let last = (self.is_at_end(&page) && !page.closed()).then(|| sse::until_reached(page.next));
        if is_over { Err(End(last)) } else { Ok(reader) }
    }

    fn is_at_end(&self, page: &Page) -> bool {
        self.end.is_some_and(|end| page.next >= end)
    }

    /// Takes the content of a page.
    fn frame_content(&mut self, page: &mut Page) -> PageEnd {
        let (up_to_date, closed) = (page.up_to_date(), page.closed());
        let stored = pieces::join(&std::mem::take(&mut page.pieces));
        let data = stored.slice(..self.form.frameable(&stored, closed || self.is_at_end(page)));
        let content = Content { data, ..Content::none(page.start) };
        let frame = Frame::new(self.form, content, self.cursor(), up_to_date, closed);
        let has_data = !frame.data.is_empty();
        self.is_within_character = !has_data && !up_to_date;
        self.sent = frame.next;
        PageEnd {
            has_data,
            // The page may have only the first bytes of a character. A feed that began after them would send this reader
            // back to the same page for ever.
            feed_from: if has_data { frame.next } else { page.next },
            used: if self.form.kind == DataKind::Json { page.used } else { frame.data.len() as u64 },
            events: frame.events,
        }
    }

    /// Sends an event for each item of a page, except for the last piece.
    async fn send_items(&mut self, page: &mut Page) -> Result<PageEnd, End> {
        let mut items = page.take_items();
        loop {
            let mut events = records::events(self.form.kind, items.by_ref().take(ITEMS)).into_bytes();
            let (has_data, is_last) = (!events.is_empty(), items.is_done());
            let (up_to_date, closed) = (is_last && page.up_to_date(), is_last && page.closed());
            self.sent = items.position();
            events.extend_from_slice(&sse::control(self.sent, Some(self.cursor()), up_to_date, closed));
            if is_last {
                return Ok(PageEnd { events: events.into(), has_data, feed_from: page.next, used: page.used });
            }
            self.sink.send(events.into()).await?;
        }
    }

    /// Sends the frames of the feed. Returns when the client needs pages.
    async fn follow(&mut self, reader: &mut Reader) -> Result<(), End> {
        loop {
            let begins_whole = reader.next() == self.sent;
            let Some(step) = self.next_step(reader).await else {
                self.sink.keep_alive(None).await?;
                continue;
            };
            let frame = match step {
                Step::CatchUp => return Ok(()),
                Step::Ended(error) => return Err(error.into()),
                Step::Frame(_) if !begins_whole => return Ok(()),
                // A page can end at the limit.
                Step::Frame(frame) if self.left.is_some() && !frame.data.is_empty() => return Ok(()),
                Step::Frame(frame) => frame,
            };
            let (events, closed) = (self.frame(&frame, self.sent), frame.closed);
            self.sent = frame.next;
            drop(frame);
            if closed {
                return Err(End(Some(events)));
            }
            self.sink.send(events).await?;
        }
    }

    /// Waits for a step that no relay can take for this reader. `None` if a heartbeat or the end may be due. The relay has
    /// released the connection by then, so the two never write at the same time.
    async fn next_step(&mut self, reader: &mut Reader) -> Option<Step> {
        if let Some(outlet) = self.outlet.as_ref().filter(|_| reader.next() == self.sent && !self.has_own_cursor()) {
            let relayed = reader.relay(outlet, self.sink.interrupted()).await;
            self.sent = reader.next();
            if let Some(time) = relayed.sent_at {
                self.sink.relayed_at(time);
            }
            if relayed.is_interrupted {
                return None;
            }
        }
        tokio::select! {
            step = reader.step() => Some(step),
            () = self.sink.interrupted() => None,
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

    fn cursor(&self) -> u64 {
        next_cursor(&self.gateway, self.parts.cursor)
    }
}

/// The last events of a page, and what follows from it.
struct PageEnd {
    events: Bytes,
    has_data: bool,
    /// Where a feed continues.
    feed_from: Offset,
    /// How much of the limit the page has used.
    used: u64,
}

#[cfg(test)]
mod tests;

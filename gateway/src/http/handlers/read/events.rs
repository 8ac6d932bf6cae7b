//! The event stream (SSE) of one stream: renders the batches and frames of a read session.

use axum::body::Body;
use bytes::Bytes;
use ursula_common::{Error, Offset, pieces};
use ursula_protocol::sse::{self, DataKind};
use ursula_protocol::{Format, Namesake, Reconnect, cursor, records};

use super::missing::{await_stream, is_reported};
use super::session::{Batch, ReadSession};
use crate::cluster::pages::{Page, Span, SpanError};
use crate::http::access::{Admission, Caller};
use crate::http::handlers::answer::Answer;
use crate::http::handlers::event_stream::{self, End, EventSink};
use crate::live::hub::{Content, Form, Frame, Reader, Step};
use crate::live::outlet::Outlet;
use crate::services::scan::Matches;

/// Messages or records that are converted to events at a time.
const ITEMS: usize = 1024;

/// Sends stored and new records as server-sent events. An `EventSource` gives up after any status but 200, so
/// transient errors are waited out within the response.
pub(super) async fn serve(
    mut session: ReadSession,
    admission: Admission,
    outlet: Option<Outlet>,
    caller: &Caller,
) -> Answer<Body> {
    if let Reconnect::AfterEnd { is_polyfill } = session.parts.reconnect {
        return Ok(sse::stop_reconnects(is_polyfill).map(Body::from));
    }
    let heartbeat = session.parts.heartbeat;
    if let Some(answer) = event_stream::turn_away(&session.gateway, heartbeat, session.parts.reconnect) {
        return answer;
    }
    let first = match session.read().await {
        Err(error) if is_reported(&error, &session.parts) => return Err(error.into()),
        first => first,
    };
    let coverage = match &first {
        Ok(Batch::Page(_, coverage)) => *coverage,
        Ok(Batch::Matches(_, matches)) => session.parts.last.map(|_| matches.coverage),
        Err(_) => None,
    };
    let outlet = outlet.filter(|_| session.left.is_none() && !session.scans());
    let (gateway, Form { kind, format }) = (session.gateway.clone(), session.form);
    let lineage = session.lineage.clone();
    let namesake = first.as_ref().err().and_then(|_| Namesake::after(&Error::StreamNotFound, &session.parts.key));
    let namesake = namesake.filter(|other| caller.may_name(&other.0));
    let opening = Box::new(Opening { first, namesake });
    let mut response = event_stream::respond(&gateway, admission, heartbeat, kind, format, |sink| {
        let mut source = StreamSource { session, sink, outlet };
        async move { source.run(opening).await }
    });
    coverage.inspect(|coverage| coverage.add_to(response.headers_mut(), &lineage));
    Ok(response)
}

/// The source of the events of one stream.
struct StreamSource {
    session: ReadSession,
    sink: EventSink,
    /// The connection, if a relay may write to it.
    outlet: Option<Outlet>,
}

/// What only the beginning of a response needs.
struct Opening {
    first: Result<Batch, SpanError>,
    namesake: Option<Namesake>,
}

impl StreamSource {
    /// The futures that read batches are boxed, because this one is most of the memory of a reader that waits.
    async fn run(&mut self, opening: Box<Opening>) -> Result<(), End> {
        let mut reader = Box::pin(self.begin(opening)).await?;
        loop {
            self.follow(&mut reader).await?;
            drop(reader);
            reader = Box::pin(self.catch_up()).await?;
        }
    }

    /// Sends the stream from its first batch to the tail. Waits for the stream if it is not readable yet.
    async fn begin(&mut self, opening: Box<Opening>) -> Result<Reader, End> {
        let Opening { mut first, mut namesake } = *opening;
        let batch = loop {
            match first {
                Ok(batch) => break batch,
                Err(error) => {
                    let ReadSession { gateway, parts, .. } = &mut self.session;
                    await_stream(gateway, &mut self.sink, parts, error, namesake.take()).await?;
                }
            }
            first = self.sink.wait(Box::pin(self.session.read())).await?;
        };
        match self.send(batch, true).await? {
            Some(reader) => Ok(reader),
            None => Box::pin(self.catch_up()).await,
        }
    }

    /// Sends batches up to the tail.
    async fn catch_up(&mut self) -> Result<Reader, End> {
        loop {
            let batch = match self.session.scans() || self.session.parts.heartbeat.is_some() {
                true => self.sink.wait(Box::pin(self.session.read())).await??,
                false => self.session.read().await?,
            };
            if let Some(reader) = self.send(batch, false).await? {
                return Ok(reader);
            }
        }
    }

    /// Sends a batch. Returns a reader of the feed if it reaches the tail.
    async fn send(&mut self, batch: Batch, is_first: bool) -> Result<Option<Reader>, End> {
        match batch {
            Batch::Page(page, _) => self.send_page(page, is_first).await,
            Batch::Matches(span, matches) => self.send_matches(span, matches).await,
        }
    }

    /// Sends the matches of a scan, and the position after it.
    async fn send_matches(&mut self, span: Span, matches: Matches) -> Result<Option<Reader>, End> {
        let (mut items, next) = (matches.items.into_iter(), matches.coverage.next);
        self.session.left = self.session.left.map(|left| left - items.len() as u64);
        let (Form { kind, format }, cursor) = (self.session.form, self.session.cursor());
        let (up_to_date, closed) = (next >= span.info.tail, next >= span.info.tail && span.info.closed);
        loop {
            let after = (items.len() > ITEMS).then(|| items.as_slice()[ITEMS - 1].next);
            let mut events = records::separate_events(kind, format, items.by_ref().take(ITEMS), cursor);
            events.extend_from_slice(&match after {
                Some(after) => sse::control(after, Some(cursor), false, false),
                None => sse::control(self.session.lineage.show(next), Some(cursor), up_to_date, closed),
            });
            self.sink.send(events.into()).await?;
            if after.is_none() {
                break;
            }
        }
        self.end_after(next, closed)?;
        Ok((next >= span.end).then(|| self.session.join(span.info.id, &span.info.content_type, next)))
    }

    /// Sends a page, whose memory stays reserved until the connection has taken it. A page without data or the end is sent only
    /// if it is the first.
    async fn send_page(&mut self, mut page: Page, is_first: bool) -> Result<Option<Reader>, End> {
        // The client has something, and the next record exceeds the limit.
        if self.session.left != self.session.parts.limit && self.session.left < Some(page.used) {
            return Err(End(None));
        }
        let last = match self.session.form.format {
            Format::Content => self.frame_content(&mut page),
            Format::Records => self.send_items(&mut page).await?,
        };
        self.session.left = self.session.left.map(|left| left.saturating_sub(last.used));
        let goes_on = self.end_after(page.next, page.closed());
        let joins = goes_on.is_ok() && page.up_to_date();
        let reader = joins.then(|| self.session.join(page.info.id(), page.info.content_type(), last.feed_from));
        if is_first || last.has_data || page.closed() {
            self.sink.send(last.events).await?;
        }
        goes_on.map(|()| reader)
    }

    /// Ends the response if a batch up to `next` completes it.
    fn end_after(&self, next: Offset, closed: bool) -> Result<(), End> {
        if !closed && self.is_at_end(next) {
            return Err(End(Some(sse::until_reached(self.session.lineage.show(next)))));
        }
        if closed || self.session.left == Some(0) { Err(End(None)) } else { Ok(()) }
    }

    fn is_at_end(&self, next: Offset) -> bool {
        self.session.end.is_some_and(|end| next >= end)
    }

    /// Takes the content of a page.
    fn frame_content(&mut self, page: &mut Page) -> PageEnd {
        let (up_to_date, closed) = (page.up_to_date(), page.closed());
        let stored = pieces::join(&std::mem::take(&mut page.pieces));
        let data = stored.slice(..self.session.form.frameable(&stored, closed || self.is_at_end(page.next)));
        let content = Content { data, ..Content::none(page.start) };
        let frame =
            Frame::new(self.session.form, &self.session.lineage, content, self.session.cursor(), up_to_date, closed);
        let has_data = !frame.data.is_empty();
        self.session.is_within_character = !has_data && !up_to_date;
        self.session.position = frame.next;
        PageEnd {
            has_data,
            // The page may have only the first bytes of a character. A feed that began after them would send this reader
            // back to the same page for ever.
            feed_from: if has_data { frame.next } else { page.next },
            used: if self.session.form.kind == DataKind::Json { page.used } else { frame.data.len() as u64 },
            events: frame.events,
        }
    }

    /// Sends an event for each item of a page, except for the last piece.
    async fn send_items(&mut self, page: &mut Page) -> Result<PageEnd, End> {
        let mut items = page.take_items();
        loop {
            let mut events = records::events(self.session.form.kind, items.by_ref().take(ITEMS)).into_bytes();
            let (has_data, is_last) = (!events.is_empty(), items.is_done());
            let (up_to_date, closed) = (is_last && page.up_to_date(), is_last && page.closed());
            self.session.position = items.position();
            events.extend_from_slice(&self.control(up_to_date, closed));
            if is_last {
                return Ok(PageEnd { events: events.into(), has_data, feed_from: page.next, used: page.used });
            }
            self.sink.send(events.into()).await?;
        }
    }

    /// Sends the frames of the feed. Returns when the client needs a stored batch.
    async fn follow(&mut self, reader: &mut Reader) -> Result<(), End> {
        // A frame without a match has no events. So the feed can be further than the last event has said, or at the tail again.
        let (mut has_moved, mut sent_up_to_date, mut up_to_date) = (false, true, true);
        loop {
            let is_ahead = reader.next() != self.session.position;
            let Some(step) = self.next_step(reader).await else {
                // With its position, the client need not scan again after a reconnect.
                self.sink.keep_alive(has_moved.then(|| self.control(up_to_date, false))).await?;
                continue;
            };
            let Some(frame) = self.session.frame(step, is_ahead)? else { return Ok(()) };
            let (mut events, closed) = (self.events_of(&frame), frame.closed);
            has_moved |= frame.next > self.session.position;
            (self.session.position, up_to_date) = (frame.next, frame.up_to_date);
            drop(frame);
            if closed {
                return Err(End(Some(events)));
            }
            if events.is_empty() && up_to_date && !sent_up_to_date {
                events = self.control(true, false);
            }
            if !events.is_empty() {
                (has_moved, sent_up_to_date) = (false, up_to_date);
                self.sink.send(events).await?;
            }
        }
    }

    /// Waits for a step that no relay can take for this reader. `None` if a heartbeat or the end may be due. The relay has
    /// released the connection by then, so the two never write at the same time.
    async fn next_step(&mut self, reader: &mut Reader) -> Option<Step> {
        let is_in_step = reader.next() == self.session.position && self.session.form.is_shared();
        let can_relay = is_in_step && !self.has_own_cursor() && !self.sink.will_announce();
        if let Some(outlet) = self.outlet.as_ref().filter(|_| can_relay) {
            let relayed = reader.relay(outlet, self.sink.interrupted()).await;
            self.session.position = reader.next();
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
        self.session.parts.cursor.is_some_and(|own| own >= cursor::next(self.session.gateway.clock.now(), None, 1))
    }

    /// The shared bytes of a frame, or own ones if the reader has received a part of it or has a cursor of its own.
    fn events_of(&self, frame: &Frame) -> Bytes {
        let ReadSession { form, position, ref lineage, .. } = self.session;
        if self.session.scans() || (frame.start == position && !self.has_own_cursor()) {
            return frame.events.clone();
        }
        Frame::new(form, lineage, frame.unread(position), self.session.cursor(), frame.up_to_date, frame.closed).events
    }

    fn control(&self, up_to_date: bool, closed: bool) -> Bytes {
        sse::control(self.session.lineage.show(self.session.position), Some(self.session.cursor()), up_to_date, closed)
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

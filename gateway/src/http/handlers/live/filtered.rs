//! Event streams with a filter: scans up to the tail, then the frames that all readers with this filter share.

use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use ursula_common::limits::PAGE_BYTES_MAX;
use ursula_common::verb::ReadFrom;
use ursula_common::{Error, Offset};
use ursula_protocol::sse::{self, DataKind};
use ursula_protocol::{ReadParts, Reconnect, Until, records};

use super::opening::{await_stream, is_reported};
use super::{ITEMS, next_cursor};
use crate::app::App;
use crate::cluster::pages::{Span, SpanError};
use crate::http::access::Admission;
use crate::http::handlers::Answer;
use crate::http::handlers::event_stream::{self, End, EventSink};
use crate::http::handlers::read::scanned::{Scanned, scan};
use crate::http::quotas::{self, RequestQuotas};
use crate::live::hub::Step;

/// Sends what matches among the stored and new records.
pub(in crate::http::handlers) async fn events(
    gateway: &Arc<App>,
    parts: ReadParts,
    admission: Admission,
    quotas: Option<RequestQuotas>,
) -> Answer<Body> {
    if let Reconnect::AfterEnd { is_polyfill } = parts.reconnect {
        return Ok(sse::stop_reconnects(is_polyfill).map(Body::from));
    }
    let first = match next_scan(gateway, &parts, true, quotas.as_ref()).await {
        Err(error) if is_reported(&error, &parts) => return Err(error.into()),
        first => first.map(Box::new),
    };
    let kind = first.as_ref().map_or(DataKind::Text, |first| first.span.kind());
    let coverage = first.as_ref().ok().filter(|_| parts.last.is_some()).map(|first| first.matches.coverage);
    let mut response = event_stream::respond(gateway, admission, kind, parts.format, |sink| {
        let mut source = FilteredSource { gateway: gateway.clone(), sink, parts, quotas, next: Offset::ZERO };
        async move { source.run(first).await }
    });
    coverage.inspect(|coverage| coverage.add_to(response.headers_mut()));
    Ok(response)
}

/// Scans forwards only for a moment, so that the client gets matches and positions early.
async fn next_scan(
    gateway: &App,
    parts: &ReadParts,
    touch: bool,
    quotas: Option<&RequestQuotas>,
) -> Result<Scanned, SpanError> {
    let mut budget = gateway.scanner.budget().at_most(if parts.last.is_some() { usize::MAX } else { PAGE_BYTES_MAX });
    let scanned = scan(gateway, parts, touch, &mut budget).await;
    quotas::count_scan(quotas, budget.used());
    scanned
}

struct FilteredSource {
    gateway: Arc<App>,
    sink: EventSink,
    /// What remains of the request.
    parts: ReadParts,
    quotas: Option<RequestQuotas>,
    /// All matches before this offset were sent.
    next: Offset,
}

impl FilteredSource {
    /// The futures that scan are boxed, because this one is most of the memory of a reader that waits.
    async fn run(&mut self, first: Result<Box<Scanned>, SpanError>) -> Result<(), End> {
        let mut scanned = Box::pin(self.begin(first)).await?;
        let stream = scanned.span.info.id;
        loop {
            let span = self.send(scanned).await?;
            if self.next >= span.end {
                self.follow(&span).await?;
            }
            self.parts.from = ReadFrom::At(self.next);
            let scan = Box::pin(next_scan(&self.gateway, &self.parts, false, self.quotas.as_ref()));
            scanned = Box::new(self.sink.wait(scan).await??);
            if scanned.span.info.id != stream {
                return Err(Error::StreamNotFound.into());
            }
        }
    }

    async fn begin(&mut self, mut first: Result<Box<Scanned>, SpanError>) -> Result<Box<Scanned>, End> {
        loop {
            match first {
                Ok(scanned) => return Ok(scanned),
                Err(error) => await_stream(&self.gateway, &mut self.sink, &mut self.parts, error).await?,
            }
            first =
                self.sink.wait(next_scan(&self.gateway, &self.parts, true, self.quotas.as_ref())).await?.map(Box::new);
        }
    }

    /// Sends the matches of a scan and the position after it. Returns what was to be scanned, unless the response is complete.
    async fn send(&mut self, scanned: Box<Scanned>) -> Result<Box<Span>, End> {
        let Scanned { span, matches } = *scanned;
        let (mut items, next) = (matches.items.into_iter(), matches.coverage.next);
        let parts = &mut self.parts;
        (parts.last, parts.limit) = (None, parts.limit.map(|left| left - items.len() as u64));
        parts.until = parts.until.map(|_| Until::Offset("until", span.end));
        self.next = next;
        let (up_to_date, cursor) = (next >= span.info.tail, next_cursor(&self.gateway, parts.cursor));
        let closed = up_to_date && span.info.closed;
        loop {
            let after = items
                .as_slice()
                .get(..ITEMS)
                .filter(|_| items.len() > ITEMS)
                .and_then(<[_]>::last)
                .map(|item| item.next);
            let mut events =
                records::separate_events(span.kind(), self.parts.format, items.by_ref().take(ITEMS), cursor);
            events.extend_from_slice(&match after {
                Some(after) => sse::control(after, Some(cursor), false, false),
                None => sse::control(next, Some(cursor), up_to_date, closed),
            });
            self.sink.send(events.into()).await?;
            if after.is_none() {
                break;
            }
        }
        match self.parts.until {
            _ if closed => Err(End(None)),
            Some(_) if next >= span.end => Err(End(Some(sse::until_reached(next)))),
            _ if self.parts.limit == Some(0) => Err(End(None)),
            _ => Ok(Box::new(span)),
        }
    }

    /// Sends the frames of the feed that have matches. Returns when the client needs a scan.
    async fn follow(&mut self, Span { key, info, .. }: &Span) -> Result<(), End> {
        let mut reader = self.gateway.hub.follow_matches(key, info, self.parts.format, &self.parts.filter, self.next);
        // What the last event has said, and whether the feed has reached the tail since.
        let (mut reported, mut reported_up_to_date, mut up_to_date) = (self.next, true, true);
        loop {
            let step = tokio::select! {
                step = reader.step() => step,
                () = self.sink.interrupted() => {
                    // With its position, the client need not scan again after a reconnect.
                    self.sink.keep_alive((self.next > reported).then(|| self.control(up_to_date))).await?;
                    continue;
                }
            };
            let frame = match step {
                Step::CatchUp => return Ok(()),
                Step::Ended(error) => return Err(error.into()),
                Step::Frame(frame) => frame,
            };
            let has_events = !frame.events.is_empty();
            // A scan can begin within a frame, and end at the limit.
            if has_events && (frame.start != self.next || self.parts.limit.is_some()) {
                return Ok(());
            }
            (self.next, up_to_date) = (frame.next, frame.up_to_date);
            if frame.closed {
                return Err(End(Some(frame.events.clone())));
            }
            if has_events || (up_to_date && !reported_up_to_date) {
                let events = if has_events { frame.events.clone() } else { self.control(true) };
                drop(frame);
                (reported, reported_up_to_date) = (self.next, up_to_date);
                self.sink.send(events).await?;
            }
        }
    }

    fn control(&self, up_to_date: bool) -> Bytes {
        sse::control(self.next, Some(next_cursor(&self.gateway, self.parts.cursor)), up_to_date, false)
    }
}

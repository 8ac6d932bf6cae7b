//! Reads with one response: plain ones, and long polls.

use axum::body::Body;
use http::header::CACHE_CONTROL;
use http::{HeaderValue, Response};
use tokio::time::{Instant, sleep_until};
use ursula_common::compression::compress;
use ursula_protocol::respond::{self, PageHead};
use ursula_protocol::sse::DataKind;
use ursula_protocol::{Format, Live};

use super::session::{Batch, ReadSession};
use super::whole;
use crate::cluster::pages::{self, Page, Span};
use crate::http::access::Caller;
use crate::http::handlers::answer::Answer;
use crate::http::server::response_body::hold_until_sent;
use crate::live::hub::Content;
use crate::services::scan::Matches;

/// The bytes that show whether a page can be compressed.
const SAMPLE_BYTES: usize = 8 << 10;

/// Marks a response whose body would hardly get shorter.
#[derive(Debug, Clone, Copy)]
pub(super) struct Incompressible;

/// Responds with the first batch. A long poll waits until a batch or a frame has something, the stream ends, or its time is over.
pub(super) async fn serve(mut session: ReadSession, caller: &Caller, may_compress: bool) -> Answer<Body> {
    if session.parts.live == Live::LongPoll && session.parts.until.is_none() {
        return long_poll(&mut session, caller).await;
    }
    let mut response = match session.read().await? {
        Batch::Page(page, _) => pages_to_end(&session, page, may_compress),
        Batch::Matches(span, matches) => scanned(&session, &span, matches),
    };

    // A cache may keep a page for half of the time to live, which only a renewal guarantees.
    if !session.parts.renews_ttl {
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
    Ok(response)
}

async fn long_poll(session: &mut ReadSession, caller: &Caller) -> Answer<Body> {
    let gateway = session.gateway.clone();
    let deadline = Instant::now() + gateway.config.long_poll_timeout();
    let mut admission = gateway.access.admission(caller, gateway.clock.system_time());
    let mut has_waited = false;
    loop {
        let batch = match session.read().await? {
            Batch::Page(page, _) if page.next > page.start => {
                return Ok(polled(session, page.up_to_date(), page.closed(), page));
            }
            Batch::Page(page, _) if page.closed() || has_waited => return Ok(no_new_data(session, page.closed())),
            Batch::Matches(span, matches) if !matches.items.is_empty() || matches.coverage.has_more => {
                return Ok(scanned(session, &span, matches));
            }
            Batch::Matches(span, _) if span.info.closed => return Ok(no_new_data(session, true)),
            batch => batch,
        };
        let mut reader = session.join(batch.stream(), batch.content_type(), session.position);
        let mut draining = gateway.draining.subscribe();
        let frame = loop {
            let step = tokio::select! {
                biased;
                refusal = admission.refusal() => return Err(refusal.into()),
                step = reader.step() => step,
                _ = draining.wait_for(|draining| *draining) => return Ok(no_new_data(session, false)),
                () = sleep_until(deadline) => return Ok(no_new_data(session, false)),
            };
            match session.frame(step, false)? {
                Some(frame) if frame.events.is_empty() => session.position = frame.next,
                frame => break frame,
            }
        };
        match (batch, frame) {
            (Batch::Page(page, _), Some(frame)) if frame.next > page.next => {
                let Content { data, records, .. } = frame.unread(page.next);
                return Ok(polled(
                    session,
                    frame.up_to_date,
                    frame.closed,
                    page.with_content(frame.next, data, records),
                ));
            }
            (Batch::Page(..), Some(frame)) => return Ok(no_new_data(session, frame.closed)),
            _ if Instant::now() >= deadline || *draining.borrow() => return Ok(no_new_data(session, false)),
            _ => has_waited = true,
        }
    }
}

fn no_new_data(session: &ReadSession, closed: bool) -> Response<Body> {
    let tail = session.lineage.show(session.position);
    let mut response = respond::no_new_data(tail, session.cursor(), closed).map(Body::from);
    if session.scans() {
        respond::has_more(response.headers_mut(), false);
    }
    response
}

/// The response of a long poll with data.
fn polled(session: &ReadSession, up_to_date: bool, closed: bool, page: Page) -> Response<Body> {
    // With a cursor the URL changes over time, so a cache may share the response between readers.
    let is_continued = session.parts.cursor.is_some();
    let head = PageHead { up_to_date, closed, is_continued, ..page.head(session.parts.from, Some(session.cursor())) };
    page_alone(session, &head, page)
}

/// The response that begins with a page. Without a limit it continues to the end of the read.
fn pages_to_end(session: &ReadSession, mut page: Page, may_compress: bool) -> Response<Body> {
    let ReadSession { gateway, parts, end: until, .. } = session;
    page.has_raw_bytes = parts.takes_raw_bytes && page.kind() == DataKind::Base64;
    let is_incompressible = may_compress && is_incompressible(&page);

    let end = until.unwrap_or(page.tail_at_least());
    let (is_limited, is_short) = (parts.limit.is_some(), page.next < end);
    let mut response = if is_short && !is_limited {
        let head = page.whole_head(parts.from, end);
        let body = |is_wanted| match is_wanted {
            true => whole::body_until(gateway.clone(), parts.key.clone(), page, end, parts.renews_ttl),
            false => Body::empty(),
        };
        respond::page_head(&head, &parts.if_none_match, gateway.clock.now()).map(body)
    } else {
        let head = PageHead { is_continued: is_limited && !page.up_to_date(), ..page.head(parts.from, None) };
        page_alone(session, &head, page)
    };
    if until.is_some() {
        respond::has_more(response.headers_mut(), is_short && is_limited);
    }
    if is_incompressible {
        response.extensions_mut().insert(Incompressible);
    }
    response
}

/// Whether a compressor would gain little, as with media or encrypted data. Judges by the first bytes.
fn is_incompressible(page: &Page) -> bool {
    if page.kind() != DataKind::Base64 {
        return false;
    }

    let sample: Vec<u8> = page.pieces.iter().flatten().copied().take(SAMPLE_BYTES).collect();
    sample.len() == SAMPLE_BYTES && compress(&sample).is_none_or(|frame| frame.len() > SAMPLE_BYTES / 10 * 9)
}

/// The response with a single page.
fn page_alone(ReadSession { gateway, parts, .. }: &ReadSession, head: &PageHead, page: Page) -> Response<Body> {
    let now = gateway.clock.now();
    if page.format == Format::Records {
        let body = |is_wanted| match is_wanted {
            true => whole::lines(gateway.clone(), parts.key.clone(), page, head.next, parts.renews_ttl),
            false => Body::empty(),
        };
        return respond::page_head(head, &parts.if_none_match, now).map(body);
    }
    let mut response = respond::page(head, &parts.if_none_match, now, &page.pieces);
    hold_until_sent(&mut response, page.reserved);
    response.map(pages::body)
}

fn scanned(session: &ReadSession, span: &Span, Matches { items, coverage, reserved }: Matches) -> Response<Body> {
    let ReadSession { gateway, parts, .. } = session;
    gateway.metrics.delivered_bytes.increment(items.iter().map(|item| item.data.len() as u64).sum());
    let cursor = (parts.live == Live::LongPoll).then(|| session.cursor());
    let body = pages::lazy_body(respond::scanned_body(span.kind(), parts.format, items), reserved);
    respond::scanned(&span.info, parts.format, coverage, cursor).map(|()| body)
}

//! Reads with `last` or a filter that have one response: plain ones and long polls.

use std::sync::Arc;

use axum::body::Body;
use http::Response;
use tokio::time::{Instant, timeout_at};
use ursula_common::Error;
use ursula_common::verb::ReadFrom;
use ursula_protocol::{Live, ProtocolError, ReadParts, respond};

use crate::app::App;
use crate::cluster::pages::{self, Span, SpanError};
use crate::http::access::Caller;
use crate::http::handlers::Answer;
use crate::http::handlers::live::{Wait, next_cursor, wait};
use crate::http::quotas::{self, RequestQuotas};
use crate::live::hub::Step;
use crate::services::scan::{Direction, Matches, ScanBudget};

/// A part of a stream, and what matches in it.
pub(in crate::http::handlers) struct Scanned {
    /// What was to be scanned.
    pub(in crate::http::handlers) span: Span,
    pub(in crate::http::handlers) matches: Matches,
}

/// Scans what a request means: backwards if it has `last`. Counts as an access if `touch`.
pub(in crate::http::handlers) async fn scan(
    gateway: &App,
    parts: &ReadParts,
    touch: bool,
    budget: &mut ScanBudget,
) -> Result<Scanned, SpanError> {
    let span = gateway.pages.span(&parts.key, parts.from, parts.until, touch).await?;
    if !parts.filter.applies_to(span.kind()) {
        return Err(SpanError::Refused(ProtocolError::NotJson));
    }
    let (direction, count) = match parts.last {
        Some(last) => (Direction::Backward, last),
        None => (Direction::Forward, parts.limit.unwrap_or(u64::MAX)),
    };
    let matches = gateway.scanner.scan(&span, &parts.filter, direction, count, budget).await?;
    Ok(Scanned { span, matches })
}

pub(super) async fn serve(
    gateway: &Arc<App>,
    parts: &ReadParts,
    caller: &Caller,
    quotas: Option<&RequestQuotas>,
) -> Answer<Body> {
    let deadline = Instant::now() + gateway.config.long_poll_timeout();
    let counted_scan = async |parts: &ReadParts, touch: bool| {
        let mut budget = gateway.scanner.budget();
        let scanned = scan(gateway, parts, touch, &mut budget).await;
        quotas::count_scan(quotas, budget.used());
        scanned
    };
    let mut scanned = counted_scan(parts, true).await?;
    let mut admission = gateway.access.admission(caller, gateway.clock.now());
    loop {
        let Scanned { span: Span { key, info, .. }, matches } = &scanned;
        let waits = parts.live == Live::LongPoll && parts.until.is_none();
        if !waits || !matches.items.is_empty() || matches.coverage.has_more {
            return Ok(response(gateway, parts, scanned));
        }
        let no_match = |next, closed| {
            let mut response = respond::no_new_data(next, next_cursor(gateway, parts.cursor), closed).map(Body::from);
            respond::has_more(response.headers_mut(), false);
            response
        };
        let mut next = matches.coverage.next;
        if info.closed {
            return Ok(no_match(next, true));
        }
        let mut reader = gateway.hub.follow_matches(key, info, parts.format, &parts.filter, next);
        loop {
            let waited = tokio::select! {
                biased;
                refusal = admission.refusal() => return Err(refusal.into()),
                waited = timeout_at(deadline, wait(gateway, &mut reader)) => waited,
            };
            match waited {
                Err(_) | Ok(Wait::Draining) => return Ok(no_match(next, false)),
                Ok(Wait::Step(Step::Ended(error))) => return Err(error.into()),
                Ok(Wait::Step(Step::Frame(frame))) if frame.events.is_empty() => next = frame.next,
                Ok(Wait::Step(Step::Frame(_) | Step::CatchUp)) if Instant::now() >= deadline => {
                    return Ok(no_match(next, false));
                }
                Ok(Wait::Step(Step::Frame(_) | Step::CatchUp)) => break,
            }
        }
        let stream = info.id;
        scanned = counted_scan(&ReadParts { from: ReadFrom::At(next), last: None, ..parts.clone() }, false).await?;
        if scanned.span.info.id != stream {
            return Err(Error::StreamNotFound.into());
        }
    }
}

fn response(gateway: &Arc<App>, parts: &ReadParts, Scanned { span, matches }: Scanned) -> Response<Body> {
    let Matches { items, coverage, reserved } = matches;
    gateway.metrics.delivered_bytes.increment(items.iter().map(|item| item.data.len() as u64).sum());
    let cursor = (parts.live == Live::LongPoll).then(|| next_cursor(gateway, parts.cursor));
    let body = pages::lazy_body(respond::scanned_body(span.kind(), parts.format, items), reserved);
    respond::scanned(&span.info, parts.format, coverage, cursor).map(|()| body)
}

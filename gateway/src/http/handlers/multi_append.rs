//! The handler of a request that appends to many streams. Each line has the permissions, the quotas, the audit and the metrics of a
//! plain append.

use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use http::Response;
use http::request::Parts;
use tokio::time::{Instant, timeout};
use ursula_common::Error;
use ursula_protocol::multi_append::{Line, MultiAppendParts, Outcome, Results};

use super::answer::Answer;
use super::appender::Appender;
use super::upload::read_body;
use crate::app::App;
use crate::http::access::Caller;
use crate::http::requests::Operation;

/// The number of a line, and its outcome once it has one.
type Slot = (usize, Option<Outcome>);

pub(super) async fn serve(
    gateway: &Arc<App>,
    parts: MultiAppendParts,
    caller: &Caller,
    head: &Parts,
    body: Body,
) -> Answer {
    let since = Instant::now();
    let appender = Appender { gateway, caller, head };
    let mut upload = read_body(gateway, &parts.bucket, head, body).await?;
    let lines = parts.lines(&upload.bytes)?;

    let lines_bytes = lines.iter().map(|(_, line)| line.as_ref().map_or(0, memory_of)).sum();
    if !upload.reserved.grow(lines_bytes) {
        return Err(Error::Overloaded.into());
    }

    let mut slots: Vec<Slot> = Vec::with_capacity(lines.len());
    // All ops are submitted in one poll, so those of a group share a frame and an entry.
    let mut pending = FuturesUnordered::new();
    for (index, (number, line)) in lines.into_iter().enumerate() {
        match line.and_then(|line| appender.admit(&line, index == 0).map(|()| line)) {
            Ok(line) => {
                pending.push(appender.apply(line).map(move |outcome| (index, outcome)));
                slots.push((number, None));
            }
            Err(rejection) => slots.push((number, Some(Outcome { result: Err(rejection.into()), is_created: false }))),
        }
    }
    let collect = async {
        while let Some((index, outcome)) = pending.next().await {
            slots[index].1 = Some(outcome);
        }
    };
    match parts.wait {
        // The ops of the other lines go on.
        Some(wait) => timeout(wait, collect).await.unwrap_or_default(),
        None => collect.await,
    }
    Ok(respond(&appender, &slots, since))
}

/// The memory that a line needs until it has its result. For a token that is far more than its text.
fn memory_of(line: &Line) -> usize {
    if line.create.is_some() || line.append.closes() { 8 << 10 } else { 3 << 10 }
}

/// Counts each result as an append, so that rates and alerts are the same with plain appends. Logs the first failure.
fn respond(appender: &Appender<'_>, slots: &[Slot], since: Instant) -> Response<Bytes> {
    let gateway = appender.gateway;
    let took = since.elapsed();
    let mut body = Results::with_capacity(slots.len());
    for (number, outcome) in slots {
        let Some(outcome) = outcome else {
            gateway.metrics.late_lines.increment(1);
            continue;
        };
        gateway.metrics.answered(Operation::Append, outcome.status(), took);
        body.add(*number, outcome);
    }
    let mut refusals = slots.iter().filter_map(|(_, outcome)| outcome.as_ref()?.result.as_ref().err());
    if let Some(failure) = refusals.find(|refusal| refusal.is_own_failure()) {
        gateway.failures.note(appender.info(), since, Some(failure));
    }
    body.finish()
}

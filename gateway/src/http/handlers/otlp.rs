//! The handler of OTLP. Each trace of a request has the permissions and the audit of a line in an append to many streams.
//!
//! A rate limit never refuses a part of a request, because the exporter would repeat the stored part with each attempt. A request
//! of which nothing is stored is an error, because exporters hardly report a partial success.

mod body;

use std::sync::Arc;

use axum::body::Body;
use futures_util::{StreamExt, stream};
use http::request::Parts;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use ursula_common::Error;
use ursula_common::limits::LINES_MAX;
use ursula_protocol::Refusal;
use ursula_protocol::multi_append::{Line, Outcome};
use ursula_protocol::otlp::{Batch, OtlpParts, Trace};

use super::answer::Answer;
use super::appender::Appender;
use crate::app::App;
use crate::http::access::Caller;
use crate::http::requests::Operation;

/// The appends of one request that are in flight. Appends of other clients queue behind them.
const IN_FLIGHT_BYTES_MAX: usize = 4 << 20;
/// What an update of attributes counts for, so that a request reads at most 32 pages at a time.
const UPDATE_BYTES: u32 = 128 << 10;

/// What became of the events of one stream.
struct Exported {
    count: u64,
    /// The number of the events that are missing, and why.
    failure: Option<(u64, Refusal)>,
}

pub(super) async fn serve(gateway: &Arc<App>, parts: OtlpParts, caller: &Caller, head: &Parts, body: Body) -> Answer {
    let OtlpParts { encoding, signal, .. } = parts;
    let (Batch { traces, mut rejected, .. }, _memory) = body::read(gateway, parts, head, body).await?;
    let in_flight = &Semaphore::new(IN_FLIGHT_BYTES_MAX);
    let appender = &Appender { gateway, caller, head };
    let each = traces
        .into_iter()
        .map(|trace| async move { (trace.labels.key.name.clone(), store(appender, in_flight, trace).await) });
    let mut results = stream::iter(each.collect::<Vec<_>>()).buffer_unordered(LINES_MAX);
    let mut stored = 0;
    let mut refusal = None::<Refusal>;
    while let Some((name, Exported { count, failure })) = results.next().await {
        stored += count;
        let Some((missing, cause)) = failure else { continue };
        rejected.add_refused(missing, name.as_str(), &cause);
        if refusal.as_ref().is_none_or(|first| !first.is_own_failure()) {
            refusal = Some(cause);
        }
    }
    gateway.metrics.otlp_stored.increment(stored);
    if refusal.as_ref().is_none_or(|refusal| !refusal.is_own_failure()) {
        gateway.metrics.otlp_rejected.increment(rejected.count);
    }
    match refusal {
        Some(refusal) if stored == 0 || refusal.is_own_failure() => Err(refusal.into()),
        None if stored == 0 && rejected.count > 0 => Err(rejected.into_error().into()),
        _ => Ok(rejected.into_response(encoding, signal)),
    }
}

async fn store(appender: &Appender<'_>, in_flight: &Semaphore, Trace { lines, labels }: Trace) -> Exported {
    let (total, mut count) = (lines.iter().map(|(_, count)| count).sum::<u64>(), 0);
    let storing = async {
        lines.iter().try_for_each(|(line, _)| appender.permit(line))?;
        let exists = match appender.gateway.cluster.describe(&labels.key).await {
            Ok(_) => true,
            Err(Error::StreamNotFound) => false,
            Err(error) => return Err(Refusal::from(error)),
        };
        // A stream that is created with all its events has their attributes.
        let mut is_described = true;
        let first_attributes = lines.first().and_then(|(line, _)| line.create.as_ref()?.attributes());
        let begins_running = first_attributes.is_some_and(|attributes| labels.may_be_abandoned(attributes));
        for (line, events) in lines {
            let _permit = in_flight.acquire_many(line.data.size().min(IN_FLIGHT_BYTES_MAX) as u32).await;
            is_described &= append(appender, line, exists).await?;
            count += events;
        }
        if !is_described {
            let _permit = in_flight.acquire_many(UPDATE_BYTES).await;
            Box::pin(appender.gateway.outlines.update(labels)).await?;
        } else if begins_running {
            Box::pin(appender.gateway.outlines.watch_new(&labels)).await;
        }
        Ok(())
    };
    let refusal = storing.await.err();
    // If only the attributes have no room, the events are stored all the same.
    let failure = refusal.filter(|refusal| count < total || refusal.is_own_failure());
    Exported { count, failure: failure.map(|refusal| (total - count, refusal)) }
}

/// A new stream is created with its events, so a refusal leaves no empty run behind. Returns whether the stream is new.
async fn append(appender: &Appender<'_>, mut line: Line, exists: bool) -> Result<bool, Refusal> {
    let since = Instant::now();
    let created = match line.create.take().filter(|_| !exists) {
        Some(create) => appender.create(*create, line.data.clone()).await,
        None => Ok(false),
    };
    let outcome = match created {
        Ok(true) => return Ok(true),
        Ok(false) => Box::pin(appender.apply(line)).await,
        Err(refusal) => Outcome { result: Err(refusal), is_created: false },
    };
    appender.gateway.metrics.answered(Operation::Append, outcome.status(), since.elapsed());
    outcome.result.map(|_| false)
}

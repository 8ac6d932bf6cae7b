//! The handler of OTLP. Each trace of a request has the permissions and the audit of a line in an append to many streams.

mod body;

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::Response;
use http::request::Parts;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use ursula_common::Error;
use ursula_common::limits::{LINE_BYTES_MAX, LINES_MAX};
use ursula_protocol::is_own_failure;
use ursula_protocol::multi_append::{Line, Outcome};
use ursula_protocol::otlp::{self, Batch, Encoding, OtlpParts, Trace};

use super::answer::{Answer, HandlerError};
use super::multi_append::Shared;
use crate::app::App;
use crate::http::access::Caller;
use crate::http::requests::Operation;

/// The appends of one request that are in flight. Appends of other clients queue behind them.
const IN_FLIGHT_BYTES_MAX: usize = 4 << 20;
/// What an update of attributes counts for, so that a request reads at most 32 pages at a time.
const UPDATE_BYTES: u32 = 128 << 10;

/// What became of the events of one stream.
struct Stored {
    count: u64,
    /// The number of the events that are missing, and why.
    failure: Option<(u64, Response<Bytes>)>,
}

pub(super) async fn serve(gateway: &Arc<App>, parts: OtlpParts, caller: &Caller, head: &Parts, body: Body) -> Answer {
    let OtlpParts { encoding, signal, .. } = parts;
    let (Batch { traces, mut rejected, .. }, _memory) = body::read(gateway, parts, head, body).await?;
    let in_flight = &Semaphore::new(IN_FLIGHT_BYTES_MAX);
    let shared = &Shared { gateway, caller, head };
    let each = traces
        .into_iter()
        .map(|trace| async move { (trace.labels.key.name.clone(), store(shared, in_flight, trace).await) });
    let mut results = stream::iter(each.collect::<Vec<_>>()).buffer_unordered(LINES_MAX);
    let (mut stored, mut refusal) = (0, None::<Response<Bytes>>);
    while let Some((name, Stored { count, failure })) = results.next().await {
        stored += count;
        let Some((missing, response)) = failure else { continue };
        rejected.add_refused(missing, name.as_str(), &response);
        if refusal.as_ref().is_none_or(|first| !is_own_failure(first.status())) {
            refusal = Some(response);
        }
    }
    gateway.metrics.otlp_stored.increment(stored);
    if refusal.as_ref().is_none_or(|refusal| !is_own_failure(refusal.status())) {
        gateway.metrics.otlp_rejected.increment(rejected.count);
    }
    match refusal {
        Some(refusal) if stored == 0 || is_own_failure(refusal.status()) => Err(HandlerError(refusal)),
        None if stored == 0 && rejected.count > 0 => Err(rejected.into_error().into()),
        _ => Ok(rejected.into_response(encoding, signal)),
    }
}

async fn store(shared: &Shared<'_>, in_flight: &Semaphore, Trace { lines, labels }: Trace) -> Stored {
    let (total, mut count) = (lines.iter().map(|(_, count)| count).sum::<u64>(), 0);
    let storing = async {
        lines.iter().try_for_each(|(line, _)| shared.permit(line))?;
        let exists = match shared.gateway.cluster.describe(&labels.key).await {
            Ok(_) => true,
            Err(Error::StreamNotFound) => false,
            Err(error) => return Err(HandlerError::from(error)),
        };
        // A stream that is created with all its events has their attributes.
        let mut is_described = true;
        for (line, events) in lines {
            let _permit = in_flight.acquire_many(line.data.size().min(IN_FLIGHT_BYTES_MAX) as u32).await;
            is_described &= append(shared, line, exists).await?;
            count += events;
        }
        if !is_described {
            let _permit = in_flight.acquire_many(UPDATE_BYTES).await;
            Box::pin(shared.gateway.outlines.update(labels)).await?;
        }
        Ok(())
    };
    let refusal = storing.await.err().map(|HandlerError(response)| response);
    // If only the attributes have no room, the events are stored all the same.
    let failure = refusal.filter(|refusal| count < total || is_own_failure(refusal.status()));
    Stored { count, failure: failure.map(|refusal| (total - count, refusal)) }
}

/// A new stream is created with its events, so a refusal leaves no empty run behind. Returns whether the stream is new.
async fn append(shared: &Shared<'_>, mut line: Line, exists: bool) -> Result<bool, HandlerError> {
    let since = Instant::now();
    let created = match line.create.take().filter(|_| !exists) {
        Some(create) => shared.create(*create, line.data.clone()).await,
        None => Ok(false),
    };
    let outcome = match created {
        Ok(true) => return Ok(true),
        Ok(false) => shared.apply(line).await.0,
        Err(refusal) => refusal,
    };
    shared.gateway.metrics.answered(Operation::Append, outcome.status(), since.elapsed());
    if let Outcome::Answered(response) = outcome { Err(HandlerError(*response)) } else { Ok(false) }
}

/// Gives an error the form of OTLP, wherever it arose.
pub(super) async fn refusal(encoding: Encoding, response: Response<Body>) -> Response<Body> {
    let (head, body) = response.into_parts();
    let body = to_bytes(body, LINE_BYTES_MAX).await.unwrap_or_default();
    otlp::refusal(encoding, Response::from_parts(head, body)).map(Body::from)
}

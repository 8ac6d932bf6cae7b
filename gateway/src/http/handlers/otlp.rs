//! The handler of OTLP. Each trace of a request has the permissions and the audit of a line in an append to many streams.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::Response;
use http::request::Parts;
use tokio::time::Instant;
use ursula_common::Error;
use ursula_common::limits::{LINE_BYTES_MAX, LINES_MAX};
use ursula_protocol::is_own_failure;
use ursula_protocol::multi_append::{Line, Outcome};
use ursula_protocol::otlp::{self, Batch, Encoding, OtlpParts, Trace};

use super::answer::{Answer, HandlerError};
use super::multi_append::Shared;
use super::upload::{Upload, read_body};
use crate::app::App;
use crate::http::access::Caller;
use crate::http::quotas::RequestQuotas;
use crate::http::requests::Operation;

/// How often the attributes of a stream are read again because another request has changed them.
const PATCH_ATTEMPTS_MAX: usize = 8;

/// What became of the events of one stream.
struct Stored {
    count: u64,
    /// The number of the events that are missing, and why.
    failure: Option<(u64, Response<Bytes>)>,
}

pub(super) async fn serve(gateway: &Arc<App>, parts: OtlpParts, caller: &Caller, head: &Parts, body: Body) -> Answer {
    let Upload { bytes: body, mut reserved } = read_body(gateway, parts.bucket(), head, body).await?;
    let Batch { traces, mut rejected, bytes } = parts.batch(&body)?;
    let growth = bytes.saturating_sub(body.len());
    drop(body);
    if !reserved.grow(growth) {
        return Err(Error::Overloaded.into());
    }
    // A refusal in the middle would make the exporter send the stored part again, so later requests pay for this one.
    if let Some(quotas) = head.extensions.get::<RequestQuotas>() {
        quotas.owe(traces.len().saturating_sub(1) as u64, growth as u64);
    }
    let shared = &Shared { gateway, caller, head };
    let each =
        traces.into_iter().map(|trace| async move { (trace.labels.key.name.clone(), store(shared, trace).await) });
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
        _ => Ok(rejected.into_response(parts.encoding, parts.signal)),
    }
}

async fn store(shared: &Shared<'_>, Trace { lines, labels }: Trace) -> Stored {
    let (total, mut count) = (lines.iter().map(|(_, count)| count).sum::<u64>(), 0);
    let storing = async {
        lines.iter().try_for_each(|(line, _)| shared.permit(line))?;
        let mut present = match shared.gateway.cluster.describe(&labels.key).await {
            Err(Error::StreamNotFound) => None,
            found => Some(found?.attributes.unwrap_or_default()),
        };
        let mut is_new = false;
        for (line, events) in lines {
            is_new |= append(shared, line, present.is_some()).await?;
            count += events;
        }
        for _ in 0..PATCH_ATTEMPTS_MAX {
            let attributes = match present.take() {
                _ if is_new => return Ok(()),
                Some(attributes) => attributes,
                None => shared.gateway.cluster.describe(&labels.key).await?.attributes.unwrap_or_default(),
            };
            let Some(patch) = labels.patch(&attributes) else { return Ok(()) };
            match shared.gateway.cluster.submit(&patch).await {
                Err(Error::AttributesMismatch) => {}
                result => return Ok(result.map(drop)?),
            }
        }
        Err(HandlerError::from(Error::Overloaded))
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

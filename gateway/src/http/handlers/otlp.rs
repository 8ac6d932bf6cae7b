//! The handler of OTLP. Each trace of a request is a line of an append to many streams.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::Response;
use http::request::Parts;
use tokio::time::Instant;
use ursula_common::Error;
use ursula_common::limits::{LINE_BYTES_MAX, LINES_MAX};
use ursula_protocol::multi_append::Outcome;
use ursula_protocol::otlp::{self, Batch, Encoding, Labels, OtlpParts, Trace};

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
#[derive(Default)]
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
        if refusal.as_ref().is_none_or(|first| !otlp::is_temporary(first.status())) {
            refusal = Some(response);
        }
    }
    gateway.metrics.otlp_stored.increment(stored);
    if refusal.as_ref().is_none_or(|refusal| !otlp::is_temporary(refusal.status())) {
        gateway.metrics.otlp_rejected.increment(rejected.count);
    }
    match refusal {
        Some(refusal) if stored == 0 || otlp::is_temporary(refusal.status()) => Err(HandlerError(refusal)),
        None if stored == 0 && rejected.count > 0 => Err(rejected.into_error().into()),
        _ => Ok(rejected.into_response(parts.encoding, parts.signal)),
    }
}

async fn store(shared: &Shared<'_>, Trace { lines, labels }: Trace) -> Stored {
    let (mut stored, mut is_new) = (Stored::default(), false);
    let total: u64 = lines.iter().map(|(_, count)| count).sum();
    for (line, count) in lines {
        let since = Instant::now();
        let (outcome, is_created) = match shared.permit(&line) {
            Ok(()) => shared.apply(line).await,
            Err(refusal) => (Outcome::Answered(Box::new(HandlerError::from(refusal).0)), false),
        };
        shared.gateway.metrics.answered(Operation::Append, outcome.status(), since.elapsed());
        is_new |= is_created;
        if let Outcome::Answered(response) = outcome {
            return Stored { failure: Some((total - stored.count, *response)), ..stored };
        }
        stored.count += count;
    }
    if !is_new && let Err(HandlerError(response)) = label(shared.gateway, &labels).await {
        // The events are stored, also if the attributes have no room. Otherwise the next attempt corrects them.
        stored.failure = otlp::is_temporary(response.status()).then_some((0, response));
    }
    stored
}

async fn label(gateway: &App, labels: &Labels) -> Result<(), HandlerError> {
    for _ in 0..PATCH_ATTEMPTS_MAX {
        let present = gateway.cluster.describe(&labels.key).await?.attributes.unwrap_or_default();
        let Some(patch) = labels.patch(&present) else { return Ok(()) };
        match gateway.cluster.submit(&patch).await {
            Err(Error::AttributesMismatch) => {}
            result => return Ok(result.map(drop)?),
        }
    }
    Err(Error::Overloaded.into())
}

/// Gives an error the form of OTLP, wherever it arose.
pub(super) async fn refusal(encoding: Encoding, response: Response<Body>) -> Response<Body> {
    let (head, body) = response.into_parts();
    let body = to_bytes(body, LINE_BYTES_MAX).await.unwrap_or_default();
    otlp::refusal(encoding, Response::from_parts(head, body)).map(Body::from)
}

//! Requests of tokens and buckets with quotas: counts them, and refuses what exceeds a quota at little cost.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use http::request::Parts;
use http::{HeaderMap, Version};
use http_body::Body as _;
use tokio::time::sleep;
use ursula_common::{BucketName, Error};
use ursula_protocol::{self as protocol, ControlAction, Live, ProtocolError, Quota, Request, sse};

use super::answer::{Answer, closing, headers_of};
use super::dispatch::handle;
use super::upload;
use crate::app::App;
use crate::http::access::Caller;
use crate::http::origin::Peer;
use crate::http::quotas::{Limits, Owner, RequestKind, RequestQuotas};
use crate::http::server::places::{ConnectionPlace, Held, User};

/// A refusal is sent after this time: a client that ignores `Retry-After` sends its next request at once.
const REFUSAL_DELAY: Duration = Duration::from_millis(100);

/// The quotas of a request; `None` if there are none.
pub(super) async fn quotas(gateway: &App, request: &Request, caller: &Caller) -> Option<RequestQuotas> {
    let bucket = counted_bucket(request);
    let settings = match bucket {
        Some(bucket) => gateway.cluster.known_bucket_settings(bucket).await,
        None => None,
    };
    let token = caller.token().map(|token| (Owner::of(token), Limits::from(&token.limits)));
    let bucket = bucket.zip(settings).map(|(bucket, settings)| (Owner::Bucket(bucket), Limits::from(&settings.limits)));
    let kind = if matches!(request, Request::RenewTimer(_)) { RequestKind::Renewals } else { RequestKind::Ordinary };
    gateway.quotas.find(kind, token, bucket)
}

/// The bucket whose quotas and share of the connections count a request. They do not count requests for the bucket itself, so
/// that its quotas can always be changed, nor those for the keys of webhooks, which need no token.
fn counted_bucket(request: &Request) -> Option<&BucketName> {
    request.bucket().filter(|_| is_counted(request))
}

pub(super) fn is_counted(request: &Request) -> bool {
    match request {
        Request::CreateBucket(_)
        | Request::ChangeBucket(..)
        | Request::DescribeBucket(_)
        | Request::BucketUsage(_)
        | Request::DeleteBucket(_) => false,
        Request::Control(parts) => parts.action != ControlAction::Jwks,
        _ => true,
    }
}

/// Handles a request if it is within its quotas.
pub(super) async fn serve(
    gateway: &Arc<App>,
    quotas: RequestQuotas,
    request: Request,
    peer: Option<Peer>,
    caller: &Caller,
    mut head: Parts,
    body: Body,
) -> Answer<Body> {
    let live = liveness(&request);
    let permits = match quotas.take(!body.is_end_stream(), live != Live::No) {
        Ok(permits) => permits,
        Err(exceeded) => return refuse(gateway, &quotas, exceeded, live, &head, body).await,
    };
    quotas.attach_to(&mut head.extensions);
    let mut answer = handle(gateway, Ok(request), peer, caller, head, body).await;
    quotas.add_to(headers_of(&mut answer));
    if let Ok(response) = &mut answer
        && !permits.is_empty()
    {
        response.extensions_mut().insert(permits);
    }
    answer
}

pub(super) fn liveness(request: &Request) -> Live {
    match request {
        Request::Read(parts) => parts.live,
        Request::Follow(_) => Live::Sse,
        Request::State(parts) if parts.is_live => Live::Sse,
        Request::Control(parts) if parts.is_wait() => Live::LongPoll,
        _ => Live::No,
    }
}

/// The bucket of a request has its share of the places already.
pub(super) struct NoPlace;

/// Counts a request and its connection in the shares of its bucket. A request over HTTP/2 gets a place of its own.
pub(super) fn take_place(place: &ConnectionPlace, request: &Request, version: Version) -> Result<Held, NoPlace> {
    let Some(bucket) = counted_bucket(request) else { return Ok(Held::default()) };
    let user = User { bucket: bucket.clone(), is_live: liveness(request) != Live::No };
    if version < Version::HTTP_2 {
        return if place.count_for(&user) { Ok(Held::default()) } else { Err(NoPlace) };
    }

    // The connection has room for writers beside its readers.
    if !place.count_for(&User { is_live: false, ..user.clone() }) {
        return Err(NoPlace);
    }
    place.for_http2_request(&user).ok_or(NoPlace)
}

/// The answer to a request that has got no place.
pub(super) fn refuse_place(gateway: &App, head: &Parts) -> Answer<Body> {
    gateway.metrics.connections_refused.increment(1);
    if !protocol::accepts_events(&head.headers) {
        return closing(Err(Error::Overloaded.into()));
    }

    // An `EventSource` gives up after any status but 200.
    let pause = Duration::from_secs(1).mul_f64(rand::random_range(1.0..3.0));
    closing(Ok(sse::come_back(pause, &Error::Overloaded).map(Body::from)))
}

async fn refuse(
    gateway: &App,
    quotas: &RequestQuotas,
    exceeded: Quota,
    live: Live,
    head: &Parts,
    body: Body,
) -> Answer<Body> {
    let skipped =
        upload::skip_at_most(upload::SKIPPED_BYTES_MAX, &head.headers, body, gateway.config.body_timeout()).await;
    sleep(REFUSAL_DELAY).await;
    let wait = exceeded.wait.max(Duration::from_secs(1));
    let mut limits = HeaderMap::new();
    quotas.add_exceeded_to(&mut limits, &exceeded);
    let rejection = ProtocolError::QuotaExceeded(exceeded);
    let mut answer = match live == Live::Sse && protocol::accepts_events(&head.headers) {
        // At different times, so that not all of them come back together.
        true => Ok(sse::come_back(wait.mul_f64(rand::random_range(1.0..1.5)), &rejection).map(Body::from)),
        false => Err(rejection.into()),
    };
    headers_of(&mut answer).extend(limits);
    if skipped { answer } else { closing(answer) }
}

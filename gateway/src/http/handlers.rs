//! Handles client requests: `ursula_protocol` parses a request, the cluster executes it, and `ursula_protocol` builds
//! the response.

mod attributes;
mod buckets;
mod console;
mod deletions;
mod encoding;
mod event_stream;
mod find;
mod folds;
mod follow;
mod limited;
mod live;
mod producers;
mod read;
mod snapshots;
mod state;
mod streams;
mod subscriptions;
mod upload;

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request as HttpRequest, State};
use bytes::Bytes;
use futures_util::future::Either;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue, Response, Version};
use tokio::time::Instant;
use ursula_common::limits::APPEND_BYTES_MAX;
use ursula_common::metrics::OpenGauge;
use ursula_common::traces::{Span, TRACEPARENT};
use ursula_common::{BucketName, Error};
use ursula_protocol::{self as protocol, Context, ErrorCode, ProtocolError, Request, respond};

use crate::app::App;
use crate::cluster::pages::SpanError;
use crate::cluster::traced;
use crate::http::access::Caller;
use crate::http::audit::AuditLine;
use crate::http::failures::RequestInfo;
use crate::http::origin::Peer;
use crate::http::quotas::{self, RequestQuotas};
use crate::http::requests::Operation;

/// The outcome of a handler.
type Answer<B = Bytes> = Result<Response<B>, HandlerError>;

/// An error response.
#[derive(Debug)]
struct HandlerError(Response<Bytes>);

impl From<Error> for HandlerError {
    /// Only errors of appends depend on the request.
    fn from(error: Error) -> HandlerError {
        HandlerError(protocol::error(&error, Context::default()))
    }
}

impl From<ProtocolError> for HandlerError {
    fn from(rejection: ProtocolError) -> HandlerError {
        HandlerError(protocol::rejection(&rejection))
    }
}

impl From<SpanError> for HandlerError {
    fn from(error: SpanError) -> HandlerError {
        match error {
            SpanError::Cluster(error) => error.into(),
            SpanError::Refused(rejection) => rejection.into(),
        }
    }
}

impl HandlerError {
    /// A reply of another kind than its op has leaves the outcome unknown.
    fn unexpected_reply() -> HandlerError {
        Error::OutcomeUnknown.into()
    }

    /// Closes the connection after the response.
    fn closing(self) -> HandlerError {
        HandlerError(upload::closing(self.0))
    }
}

/// The response of a handler.
fn respond_with<B: Into<Body>>(answer: Answer<B>) -> Response<Body> {
    match answer {
        Ok(response) => response.map(Into::into),
        Err(HandlerError(response)) => response.map(Body::from),
    }
}

/// Serves one client request. `peer` is where the request came from. `ursula_protocol` interprets the path, so there
/// is no router.
pub(crate) async fn serve(gateway: &Arc<App>, peer: Option<Peer>, request: HttpRequest) -> Response<Body> {
    let since = Instant::now();
    let _in_flight = OpenGauge::new(gateway.metrics.requests_under_way.clone());
    let (mut head, body) = request.into_parts();
    let in_query = protocol::take_query_token(&mut head.uri);
    let is_private = !matches!(in_query, Ok(None)) || head.headers.contains_key(AUTHORIZATION);
    let info = RequestInfo::new(&gateway.trusted, peer, &head);
    let origin = gateway.cors.origin(&head.headers);
    let host = if head.version == Version::HTTP_11 { protocol::check_host(&head.headers) } else { Ok(()) };
    let allowed = host.and_then(|()| origin.as_ref().map_or(Ok(()), |origin| gateway.cors.check(&head.method, origin)));
    let parsed = allowed.and_then(|()| parse(gateway, &head));
    let parsed = match state::may_be_state(&head) {
        true => Box::pin(state::resolve(gateway, parsed, &head, in_query.as_ref().ok().cloned().flatten())).await,
        false => parsed,
    };
    let (operation, chooses_events) = (Operation::of(&parsed), parsed.as_ref().is_ok_and(Request::chooses_events));
    // The console has a policy of its own.
    let needs_sandbox = head.method.is_safe() && gateway.config.has_sandbox() && operation != Operation::Console;
    let (parsed, caller) = match (parsed, in_query) {
        (parsed, Ok(_)) if gateway.access.is_open() => (parsed, Caller::Anybody),
        (Ok(request), Ok(in_query)) => match admit(gateway, &request, &head.headers, in_query).await {
            Ok(caller) => (Ok(request), caller),
            Err(rejection) => (Err(rejection), Caller::Anybody),
        },
        (Err(rejection), _) | (Ok(_), Err(rejection)) => (Err(rejection), Caller::Anybody),
    };
    let quotas = match &parsed {
        Ok(request) => limited::quotas(gateway, request, &caller).await,
        Err(_) => None,
    };
    let line = match gateway.config.has_audit_log() {
        true => parsed.as_ref().ok().and_then(|request| AuditLine::of(request, &head.headers, &caller, &info)),
        false => None,
    };
    let traceparent = match gateway.config.otlp_endpoint {
        Some(_) => head.headers.get(TRACEPARENT).and_then(|parent| parent.to_str().ok()),
        None => None,
    };
    let mut response = match (gateway.traces.request(operation.name(), traceparent), line) {
        (None, None) => dispatch(gateway, parsed, quotas, peer, &caller, head, body).await,
        (span, line) => {
            let app = gateway.clone();
            let answer = Box::pin(async move { dispatch(&app, parsed, quotas, peer, &caller, head, body).await });
            Box::pin(gateway.audit.record(line, trace(span, answer))).await
        }
    };
    if chooses_events {
        respond::confirm_choice(&mut response);
    }
    if is_private {
        respond::keep_private(response.headers_mut());
    }
    if needs_sandbox {
        respond::sandbox(response.headers_mut());
    }
    if let Some(origin) = origin {
        gateway.cors.apply(origin, response.headers_mut());
    }
    gateway.metrics.answered(operation, response.status(), since);
    // A failed readiness probe is not an error, and probes repeat.
    if operation == Operation::Probe { response } else { gateway.failures.note(info, since, response) }
}

/// Parses a request. Without the console, its paths name nothing.
fn parse(gateway: &App, head: &http::request::Parts) -> Result<Request, ProtocolError> {
    match protocol::parse(&head.method, &head.uri, &head.headers) {
        Ok(Request::Console(_)) if !gateway.config.console => Err(console::refusal(head.uri.path())),
        parsed => parsed,
    }
}

/// Authenticates a request on a server with tokens, and checks the permissions that its head needs.
async fn admit(
    gateway: &App,
    request: &Request,
    headers: &HeaderMap,
    in_query: Option<String>,
) -> Result<Caller, ProtocolError> {
    let checked = match (gateway.access.admit(request, headers, in_query, gateway.clock.now()).await, request) {
        (Ok(caller), Request::Control(parts)) => {
            Box::pin(subscriptions::admit(gateway, parts, &caller)).await.map(|()| caller)
        }
        (checked, _) => checked,
    };
    checked.inspect_err(|refusal| gateway.metrics.access_refused(refusal.code()))
}

/// Handles a request as a part of a trace, if it has a span.
async fn trace(span: Option<Span>, answer: impl Future<Output = Response<Body>>) -> Response<Body> {
    let Some(mut span) = span else { return answer.await };
    let response = traced::scope(span.traceparent(), answer).await;
    span.note("http.response.status_code", i64::from(protocol::status_number(response.status())));
    if protocol::is_own_failure(response.status()) {
        span.fail(response.extensions().get::<ErrorCode>().map_or("unknown", |code| code.0));
    }
    response
}

/// Handles a request within its quotas. Most requests have none. Not an `async fn`, whose future would contain the
/// request a second time.
fn dispatch<'a>(
    gateway: &'a Arc<App>,
    parsed: Result<Request, ProtocolError>,
    quotas: Option<RequestQuotas>,
    peer: Option<Peer>,
    caller: &'a Caller,
    head: http::request::Parts,
    body: Body,
) -> impl Future<Output = Response<Body>> + 'a {
    match (quotas, parsed) {
        (Some(quotas), Ok(request)) => {
            Either::Left(Box::pin(limited::serve(gateway, quotas, request, peer, caller, head, body)))
        }
        (_, parsed) => Either::Right(handle(gateway, parsed, peer, caller, head, body)),
    }
}

async fn handle(
    gateway: &Arc<App>,
    parsed: Result<Request, ProtocolError>,
    peer: Option<Peer>,
    caller: &Caller,
    mut head: http::request::Parts,
    body: Body,
) -> Response<Body> {
    match parsed {
        Ok(Request::Append(parts)) => respond_with(streams::append(gateway, parts, &head, body).await),
        // A future is as large as the largest future that it awaits, and is copied when the request begins. So the
        // rest is boxed.
        parsed => {
            if let Some(peer) = peer {
                head.extensions.insert(peer);
            }
            Box::pin(handle_any(gateway, parsed, caller, head, body)).await
        }
    }
}

/// Calls the handler of a request.
async fn handle_any(
    gateway: &Arc<App>,
    parsed: Result<Request, ProtocolError>,
    caller: &Caller,
    head: http::request::Parts,
    mut body: Body,
) -> Response<Body> {
    let skipped_bytes_max = match &parsed {
        Ok(Request::Append(_) | Request::Create(_) | Request::PublishSnapshot(_) | Request::PushFold(_)) => None,
        Ok(Request::PatchAttributes(_)) => None,
        Ok(Request::Control(parts)) if parts.takes_body() => None,
        _ if gateway.access.is_open() || caller.token().is_some() => Some(APPEND_BYTES_MAX),
        _ => Some(upload::SKIPPED_BYTES_MAX),
    };
    let time = gateway.config.body_timeout();
    let is_reusable = match skipped_bytes_max {
        Some(bytes_max) => upload::skip_at_most(bytes_max, &head.headers, std::mem::take(&mut body), time).await,
        None => true,
    };
    let response = match parsed {
        Err(rejection) => respond_with::<Bytes>(Err(rejection.into())),
        Ok(Request::Health) => respond::health().map(Body::from),
        Ok(Request::Ready) => ready(gateway).map(Body::from),
        Ok(Request::Preflight) => protocol::preflight(&head.headers).map(Body::from),
        Ok(Request::Console(parts)) => respond_with(console::serve(&parts).map_err(Into::into)),
        Ok(Request::DescribeCluster) => respond_with(describe_cluster(gateway).await),
        Ok(Request::ListBuckets(parts)) => respond_with(buckets::list_buckets(gateway, &parts, caller).await),
        Ok(Request::CreateBucket(parts)) => respond_with(buckets::create(gateway, parts, &head).await),
        Ok(Request::ChangeBucket(bucket, change)) => respond_with(buckets::change(gateway, bucket, change).await),
        Ok(Request::DescribeBucket(bucket)) => respond_with(buckets::describe(gateway, bucket).await),
        Ok(Request::DeleteBucket(bucket)) => respond_with(buckets::delete(gateway, bucket).await),
        Ok(Request::List(list)) => respond_with(buckets::list(gateway, list, caller).await),
        Ok(Request::ListDetails(parts)) => respond_with(Box::pin(find::list(gateway, parts, caller)).await),
        Ok(Request::Search(parts)) => respond_with(Box::pin(find::search(gateway, parts, caller, &head)).await),
        Ok(Request::Attributes(key)) => respond_with(attributes::read(gateway, &key).await),
        Ok(Request::PatchAttributes(parts)) => respond_with(attributes::patch(gateway, parts, &head, body).await),
        Ok(Request::Follow(parts)) => respond_with(follow::events(gateway, parts, caller).await),
        Ok(Request::Create(parts)) => respond_with(streams::create(gateway, parts, caller, &head, body).await),
        Ok(Request::Append(parts)) => respond_with(streams::append(gateway, parts, &head, body).await),
        Ok(Request::Read(parts)) if state::may_be_state(&head) => {
            state::explain_missing(read::serve(gateway, parts, caller, head).await)
        }
        Ok(Request::Read(parts)) => read::serve(gateway, parts, caller, head).await,
        Ok(Request::Head(key)) => respond_with(streams::head(gateway, key, caller, &head).await),
        Ok(Request::Trim(trim)) => respond_with(streams::trim(gateway, trim).await),
        Ok(Request::Delete(key)) => respond_with(streams::delete(gateway, key).await),
        Ok(Request::ListDeleted(parts)) => respond_with(deletions::list(gateway, parts, caller).await),
        Ok(Request::Undelete(parts)) => respond_with(Box::pin(deletions::undelete(gateway, parts, caller)).await),
        Ok(Request::Erase(parts)) => respond_with(Box::pin(deletions::erase(gateway, parts, caller)).await),
        Ok(Request::DescribeErasure(_, id)) => respond_with(deletions::describe(gateway, id).await),
        Ok(Request::PublishSnapshot(parts)) => respond_with(snapshots::publish(gateway, parts, &head, body).await),
        Ok(Request::ReadSnapshot(parts)) => respond_with(snapshots::read(gateway, &parts, &head).await),
        Ok(Request::HeadSnapshot(parts)) => respond_with(snapshots::head(gateway, &parts, &head).await),
        Ok(Request::ListSnapshots(key)) => respond_with(snapshots::list(gateway, &key).await),
        Ok(Request::RemoveSnapshot(remove)) => respond_with(snapshots::remove(gateway, remove).await),
        Ok(Request::Bootstrap(key, form)) => respond_with(snapshots::bootstrap(gateway, key, form).await),
        Ok(Request::PushFold(parts)) => respond_with(folds::push(gateway, parts, &head, body).await),
        Ok(Request::ListFolds(bucket)) => respond_with(folds::list(gateway, &bucket, caller).await),
        Ok(Request::DescribeFold(bucket, fold)) => respond_with(folds::describe(gateway, &bucket, &fold, caller).await),
        Ok(Request::RemoveFold(bucket, fold)) => respond_with(folds::remove(gateway, &bucket, &fold).await),
        Ok(Request::State(parts)) => respond_with(state::read(gateway, parts, caller, &head).await),
        Ok(Request::Preview(parts)) => respond_with(Box::pin(state::preview(gateway, &parts)).await),
        Ok(Request::Control(parts)) => respond_with(subscriptions::serve(gateway, parts, caller, &head, body).await),
    };
    if is_reusable { response } else { upload::closing(response) }
}

/// Reads a whole body within the share of its bucket, decompressed if the client compressed it.
async fn read_body(
    gateway: &App,
    bucket: &BucketName,
    head: &http::request::Parts,
    mut body: Body,
) -> Result<upload::Upload, HandlerError> {
    let budget = gateway.uploads.share(bucket);
    if encoding::is_encoded(&head.headers) {
        body = encoding::decode(&head.headers, body, &budget, None);
    }
    upload::read(&budget, quotas::count_bytes(&head.extensions, body), gateway.config.body_timeout()).await
}

/// Refuses a request that came without TLS to an address that needs it, and closes the connection.
pub(crate) fn require_https() -> Response<Body> {
    respond_with::<Bytes>(Err(HandlerError::from(ProtocolError::HttpsRequired).closing()))
}

/// Serves `/health` and `/ready` on the operations listener.
pub(crate) async fn serve_probe(State(gateway): State<Arc<App>>, request: HttpRequest) -> Response<Body> {
    let (head, _) = request.into_parts();
    respond_with(match protocol::parse(&head.method, &head.uri, &head.headers) {
        Ok(Request::Health) => Ok(respond::health()),
        Ok(Request::Ready) => Ok(ready(&gateway)),
        Ok(_) => Err(ProtocolError::NotFound.into()),
        Err(rejection) => Err(rejection.into()),
    })
}

fn ready(gateway: &App) -> Response<Bytes> {
    respond::ready(if gateway.is_leaving() {
        respond::Readiness::Stopping
    } else if gateway.cluster.is_ready() && gateway.access.is_ready() {
        respond::Readiness::Ready
    } else if gateway.cluster.is_disconnected() {
        respond::Readiness::Disconnected
    } else {
        respond::Readiness::Starting
    })
}

async fn describe_cluster(gateway: &App) -> Answer {
    Ok(gateway.health.get().await?.response())
}

/// The URL of a created resource.
fn location(gateway: &App, head: &http::request::Parts) -> Option<HeaderValue> {
    let forwarded = gateway.trusted.scheme(head.extensions.get().copied(), &head.headers);
    let scheme = forwarded.or(gateway.tls.is_some().then_some("https"));
    respond::location(gateway.config.public_url.as_deref(), scheme, &head.uri, &head.headers)
}

#[cfg(test)]
mod tests;

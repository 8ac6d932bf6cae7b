//! Handles client requests: `ursula_protocol` parses a request, the cluster executes it, and `ursula_protocol` builds
//! the response.

mod answer;
mod appender;
mod attributes;
mod buckets;
mod compression;
pub(crate) mod console;
mod deletions;
mod dispatch;
mod encoding;
mod erasures;
mod event_stream;
mod find;
mod folds;
mod follow;
mod limited;
mod multi_append;
mod otlp;
pub(crate) mod probes;
mod producers;
mod read;
mod retention;
mod snapshots;
mod state;
mod streams;
mod subscriptions;
mod timers;
mod top;
mod upload;

use std::pin::pin;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request as HttpRequest, State};
use bytes::Bytes;
use futures_util::future::Either;
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{HeaderMap, Response, Version};
use ursula_common::metrics::OpenGauge;
use ursula_common::traces::{Span, TRACEPARENT};
use ursula_protocol::headers::WANT_SERVER_TIMING;
use ursula_protocol::otlp::Encoding;
use ursula_protocol::{self as protocol, Live, ProtocolError, Request, RequestOrigin, respond};

use crate::app::App;
use crate::cluster::traced;
use crate::http::access::Caller;
use crate::http::audit::AuditLine;
use crate::http::failures::{REQUEST_ID, RequestInfo};
use crate::http::observer::{Observation, Observed};
use crate::http::origin::Peer;
use crate::http::quotas::RequestQuotas;
use crate::http::requests::Operation;
use crate::http::server::places::{ConnectionPlace, Held};
use crate::http::server::response_body::hold_until_sent;
use crate::live::outlet::Outlet;
use crate::services::traffic::Account;
use crate::timing::{Phase, Stopwatch, waiting};
use answer::{Answer, HandlerError, closing, effect_of, respond_with};
use dispatch::{handle, skip_body};
use limited::NoPlace;

/// Serves one request of the protocol. `place` is that of its connection.
pub(crate) async fn serve(gateway: &Arc<App>, place: Option<&ConnectionPlace>, request: HttpRequest) -> Response<Body> {
    let _in_flight = OpenGauge::new(gateway.metrics.requests_under_way.clone());
    let (mut head, body) = request.into_parts();
    let peer = place.and_then(|place| place.peer);
    let (parsed, caller, mut exchange) = admit(gateway, peer, &mut head).await;
    let body = exchange.observation.observed().receive(body);

    // After the check of the token, so that no stranger can use up the share of a bucket.
    let taken = match (place, &parsed) {
        (Some(place), Ok(request)) => limited::take_place(place, request, head.version),
        _ => Ok(Held::default()),
    };
    let request_place = match taken {
        Ok(request_place) => request_place,
        Err(NoPlace) => return finish(gateway, &mut exchange, limited::refuse_place(gateway, &head)),
    };

    let observed = exchange.observation.observed();
    let quotas = match &parsed {
        Ok(request) => {
            observed.stopwatch.time(Some(Phase::Nodes), pin!(limited::quotas(gateway, request, &caller))).await
        }
        Err(_) => None,
    };
    let audited = parsed.as_ref().ok().filter(|_| gateway.config.has_audit_log());
    let line = audited.and_then(|request| AuditLine::of(request, &head.headers, &caller, &observed.info));
    // Boxed, because it would take room in the future of every append.
    let span = start_span(gateway, observed.operation, &head.headers).map(Box::new);
    let unnamed = observed.unnamed_phase();
    let answer = match (span, line) {
        (None, None) => {
            let answer = pin!(dispatch(gateway, parsed, quotas, peer, &caller, head, body));
            observed.stopwatch.time(unnamed, answer).await
        }
        (span, line) => {
            let app = gateway.clone();
            let answer = Box::pin(async move { dispatch(&app, parsed, quotas, peer, &caller, head, body).await });
            let mut answer = Box::pin(gateway.audit.record(line, trace(span.map(|span| *span), answer), effect_of));
            observed.stopwatch.time(unnamed, answer.as_mut()).await
        }
    };

    let mut response = finish(gateway, &mut exchange, answer);
    for reservation in request_place.into_iter().flatten() {
        hold_until_sent(&mut response, reservation);
    }
    response
}

/// The handler of a fixed path, which needs neither a body nor a storage node.
pub(crate) type FixedHandler = fn(&App, &Request) -> Result<Response<Bytes>, ProtocolError>;

/// Serves a `GET` or `HEAD` of a fixed path. It is checked, traced and counted like a request of the protocol, but has
/// no quota and no line in the audit log.
pub(crate) async fn serve_fixed(
    gateway: &App,
    peer: Option<Peer>,
    request: HttpRequest,
    handler: FixedHandler,
) -> Response<Body> {
    let _in_flight = OpenGauge::new(gateway.metrics.requests_under_way.clone());
    let (mut head, body) = request.into_parts();
    let (parsed, caller, mut exchange) = admit(gateway, peer, &mut head).await;
    let span = start_span(gateway, exchange.observation.observed().operation, &head.headers);
    let answer = async {
        let is_reusable = skip_body(gateway, &caller, &head.headers, body).await;
        let answer = parsed.and_then(|request| handler(gateway, &request));
        let answer = respond_with(answer.map_err(HandlerError::from));
        if is_reusable { answer } else { closing(answer) }
    };
    let answer = trace(span, answer).await;
    finish(gateway, &mut exchange, answer)
}

/// What is kept of a request for its response.
struct Exchange<'a> {
    observation: Observation<'a>,
    /// The connection, if a relay may write to it.
    outlet: Option<Outlet>,
    wants_timing: bool,
    origin: Option<RequestOrigin>,
    /// Whether it has a token.
    is_private: bool,
    chooses_events: bool,
    needs_sandbox: bool,
    /// That of a request of OTLP, whose errors have another form.
    otlp: Option<Encoding>,
}

/// Parses a request, and checks its host, its origin and its token.
async fn admit<'a>(
    gateway: &'a App,
    peer: Option<Peer>,
    head: &mut Parts,
) -> (Result<Request, ProtocolError>, Caller, Exchange<'a>) {
    let mut stopwatch = Stopwatch::start();
    let in_query = protocol::take_query_token(&mut head.uri);
    let origin = gateway.cors.origin(&head.headers);
    let host = if head.version == Version::HTTP_11 { protocol::check_host(&head.headers) } else { Ok(()) };
    let allowed = host.and_then(|()| origin.as_ref().map_or(Ok(()), |origin| gateway.cors.check(&head.method, origin)));
    let mut parsed = allowed.and_then(|()| parse(gateway, head));
    if state::may_be_state(head) {
        let mut resolved = Box::pin(state::resolve(gateway, parsed, head, in_query.as_ref().ok().cloned().flatten()));
        parsed = stopwatch.time(None, resolved.as_mut()).await;
    }

    let operation = Operation::of(&parsed);
    let observed = Observed::new(RequestInfo::new(&gateway.trusted, peer, head), operation, stopwatch);
    let mut exchange = Exchange {
        observation: Observation::new(&gateway.observer, observed),
        outlet: if operation == Operation::Sse { head.extensions.get().cloned() } else { None },
        wants_timing: false,
        origin,
        is_private: !matches!(in_query, Ok(None)) || head.headers.contains_key(AUTHORIZATION),
        chooses_events: parsed.as_ref().is_ok_and(Request::chooses_events),
        // The console has a policy of its own.
        needs_sandbox: head.method.is_safe() && gateway.config.has_sandbox() && operation != Operation::Console,
        otlp: if let Ok(Request::Otlp(parts)) = &parsed { Some(parts.encoding) } else { None },
    };

    let observed = exchange.observation.observed();
    let caller = match (&parsed, in_query) {
        (Err(_), _) => return (parsed, Caller::Anybody, exchange),
        (Ok(_), Err(rejection)) => Err(rejection),
        (Ok(_), Ok(_)) if gateway.access.is_open() => Ok(Caller::Anybody),
        (Ok(request), Ok(in_query)) => {
            let caller = pin!(waiting(Phase::Token, authenticate(gateway, request, &head.headers, in_query)));
            observed.stopwatch.time(None, caller).await
        }
    };
    let caller = match caller {
        Ok(caller) => caller,
        Err(rejection) => return (Err(rejection), Caller::Anybody, exchange),
    };

    if let Ok(request) = &parsed {
        observed.account = account(request, &caller);
        observed.needs_success = caller.token().is_none() && !gateway.access.is_open();
        observed.is_live = limited::liveness(request) != Live::No;
    }
    exchange.wants_timing = head.headers.contains_key(WANT_SERVER_TIMING);
    (parsed, caller, exchange)
}

/// Whose traffic a request is. The same requests count as for quotas.
fn account(request: &Request, caller: &Caller) -> Option<Account> {
    let (bucket, stream) = request.target().filter(|_| limited::is_counted(request))?;
    Some(Account { bucket: bucket.clone(), stream: stream.cloned(), subject: caller.subject().cloned() })
}

/// Renders a refusal, adds the headers that depend only on the request, and counts the response.
fn finish(gateway: &App, exchange: &mut Exchange<'_>, answer: Answer<Body>) -> Response<Body> {
    let Exchange { wants_timing, is_private, chooses_events, needs_sandbox, otlp, .. } = *exchange;
    let Observed { info, operation, stopwatch, .. } = exchange.observation.observed();
    let (operation, since) = (*operation, stopwatch.started());

    let refusal = answer.as_ref().err().map(|error| &error.refusal);
    // A failed readiness probe is not an error, and probes repeat.
    let request_id = if operation == Operation::Probe { None } else { gateway.failures.note(info, since, refusal) };
    let mut response = answer.unwrap_or_else(|error| error.render(otlp));
    if let Some(id) = request_id {
        response.headers_mut().insert(REQUEST_ID, id);
    }
    if chooses_events {
        respond::confirm_choice(&mut response);
    }
    if is_private {
        respond::keep_private(response.headers_mut());
    }
    if needs_sandbox {
        respond::sandbox(response.headers_mut());
    }
    if let Some(origin) = exchange.origin.take() {
        gateway.cors.apply(origin, response.headers_mut());
    }

    let took = stopwatch.read();
    if wants_timing {
        let phases = stopwatch.times().named().filter(|(_, time)| !time.is_zero());
        respond::add_timing(response.headers_mut(), phases.chain([("total", took)]));
    }
    gateway.metrics.answered(operation, response.status(), took);
    exchange.observation.respond(&mut response, took, exchange.outlet.take());
    response
}

/// Parses a request. Without the console, its paths name nothing.
fn parse(gateway: &App, head: &Parts) -> Result<Request, ProtocolError> {
    match protocol::parse(&head.method, &head.uri, &head.headers) {
        Ok(Request::Console(_)) if !gateway.config.console => Err(console::refusal(head.uri.path())),
        parsed => parsed,
    }
}

/// Authenticates a request on a server with tokens, and checks the permissions that its head needs.
async fn authenticate(
    gateway: &App,
    request: &Request,
    headers: &HeaderMap,
    in_query: Option<String>,
) -> Result<Caller, ProtocolError> {
    let checked = match (gateway.access.admit(request, headers, in_query, gateway.clock.system_time()).await, request) {
        (Ok(caller), Request::Control(parts)) => {
            Box::pin(subscriptions::admit(gateway, parts, &caller)).await.map(|()| caller)
        }
        (checked, _) => checked,
    };
    checked.inspect_err(|refusal| gateway.metrics.access_refused(refusal.code()))
}

/// The span of a request, if it is traced.
fn start_span(gateway: &App, operation: Operation, headers: &HeaderMap) -> Option<Span> {
    let traceparent = gateway.config.otlp_endpoint.as_ref().and_then(|_| headers.get(TRACEPARENT)?.to_str().ok());
    gateway.traces.request(operation.name(), traceparent)
}

/// Handles a request as a part of a trace, if it has a span.
async fn trace(span: Option<Span>, answer: impl Future<Output = Answer<Body>>) -> Answer<Body> {
    let Some(mut span) = span else { return answer.await };
    let answer = traced::scope(span.traceparent(), answer).await;
    let status = answer.as_ref().map_or_else(|error| error.refusal.status(), Response::status);
    span.note("http.response.status_code", i64::from(protocol::status_number(status)));
    if let Err(HandlerError { refusal, .. }) = &answer
        && refusal.is_own_failure()
    {
        span.fail(refusal.code());
    }
    answer
}

/// Handles a request within its quotas. Most requests have none. Not an `async fn`, whose future would contain the
/// request a second time.
fn dispatch<'a>(
    gateway: &'a Arc<App>,
    parsed: Result<Request, ProtocolError>,
    quotas: Option<RequestQuotas>,
    peer: Option<Peer>,
    caller: &'a Caller,
    head: Parts,
    body: Body,
) -> impl Future<Output = Answer<Body>> + 'a {
    match (quotas, parsed) {
        (Some(quotas), Ok(request)) => {
            Either::Left(Box::pin(limited::serve(gateway, quotas, request, peer, caller, head, body)))
        }
        (_, parsed) => Either::Right(handle(gateway, parsed, peer, caller, head, body)),
    }
}

/// Refuses a request that came without the required TLS or for another host, and closes the connection.
pub(crate) fn refuse_connection(rejection: ProtocolError) -> Response<Body> {
    HandlerError::from(rejection).closing().render(None)
}

/// Serves `/health` and `/ready` on the operations listener.
pub(crate) async fn serve_probe(State(gateway): State<Arc<App>>, request: HttpRequest) -> Response<Body> {
    let (head, _) = request.into_parts();
    let answer = protocol::parse(&head.method, &head.uri, &head.headers).and_then(|request| match request {
        Request::Health => probes::health(&gateway, &request),
        Request::Ready => probes::ready(&gateway, &request),
        _ => Err(ProtocolError::NotFound),
    });
    answer.unwrap_or_else(|rejection| protocol::rejection(&rejection)).map(Body::from)
}

#[cfg(test)]
mod tests;

//! The listener for operators: `/metrics`, `/health`, `/ready`, `/settings`, `/process` and `/log`.

use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST, ORIGIN, WWW_AUTHENTICATE};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tracing::debug;
use ursula_common::metrics::CONTENT_TYPE as METRICS;
use ursula_common::operations_token::OperationsRequest;
use ursula_common::task::spawn;
use ursula_common::workers::accept;
use ursula_common::{logs, process};

use crate::server::node::Node;

/// Time for a client to send its request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves operators on `listener` until it is dropped. Boxed, so that only this crate compiles the server.
#[inline(never)]
pub fn serve(node: Node, listener: TcpListener) -> BoxFuture<'static, ()> {
    Box::pin(accept_loop(node, listener))
}

async fn accept_loop(node: Node, listener: TcpListener) {
    let address = listener.local_addr().map_or(Ipv4Addr::UNSPECIFIED.into(), |address| address.ip());

    loop {
        let (socket, _) = accept(&listener).await;
        let node = node.clone();
        spawn(async move {
            let service = service_fn(move |request| answer(node.clone(), address, request));
            let mut server = http1::Builder::new();
            server.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).keep_alive(false);
            if let Err(error) = server.serve_connection(TokioIo::new(socket), service).await {
                debug!(%error, "an operations connection failed");
            }
        });
    }
}

async fn answer(node: Node, listener: IpAddr, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
    if request.headers().contains_key(ORIGIN) && !request.method().is_safe() {
        let mut response = Response::new(Full::from("web pages may not change anything at this address\n"));
        *response.status_mut() = StatusCode::FORBIDDEN;
        return Ok(response);
    }
    let [host, authorization] =
        [HOST, AUTHORIZATION].map(|name| request.headers().get(name).map(HeaderValue::as_bytes));
    let asked = OperationsRequest { listener, path: request.uri().path(), host, authorization };
    if let Err(problem) = node.operations_token().admit(asked) {
        let mut response = Response::new(Full::from(format!("{problem}\n")));
        *response.status_mut() = StatusCode::UNAUTHORIZED;
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"ursula\""));
        return Ok(response);
    }
    let (status, body) = match request.uri().path() {
        "/metrics" => (StatusCode::OK, node.render_metrics()),
        "/health" => (StatusCode::OK, "ok\n".to_owned()),
        "/ready" if node.is_ready() => (StatusCode::OK, node.readiness_text()),
        "/ready" => (StatusCode::SERVICE_UNAVAILABLE, node.why_not_ready()),
        "/settings" => (StatusCode::OK, node.settings()),
        "/process" => (StatusCode::OK, process::page()),
        "/log" if request.method() == Method::PUT => match logs::set_filter(request.uri().query()) {
            Ok(said) => (StatusCode::OK, said),
            Err(problem) => (StatusCode::BAD_REQUEST, format!("the query parameter filter {problem}\n")),
        },
        "/log" => (StatusCode::OK, logs::recent()),
        _ => (StatusCode::NOT_FOUND, "try /metrics, /health, /ready, /settings, /process or /log\n".to_owned()),
    };
    let mut response = Response::new(Full::from(body));
    *response.status_mut() = status;
    let text = if request.uri().path() == "/metrics" { METRICS } else { "text/plain; charset=utf-8" };
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(text));
    Ok(response)
}

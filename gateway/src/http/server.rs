//! Serves a gateway on its sockets until shutdown, then drains the connections.

mod busy_poll;
pub(crate) mod lingering;
mod operations;
mod oversized;
pub(crate) mod places;
mod proxy;
mod public;
pub(crate) mod response_body;
mod tls;
mod watchdog;
mod when_woken;

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, OptionFuture};
use http::header::{CONNECTION, CONTENT_LENGTH};
use http::{HeaderValue, Method, Version};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tracing::{debug, info, warn};
use ursula_common::metrics::OpenGauge;
use ursula_common::resources::Resources;
use ursula_common::task::spawn;
use ursula_common::workers::Workers;
use ursula_protocol::ProtocolError;
use ursula_webhooks::Socket;

use crate::app::{App, Gateway};
use crate::http::handlers;
use crate::http::origin::Peer;
use crate::live::outlet::SharedSocket;
use lingering::LingeringSocket;
use operations::Operations;
use oversized::ExplainedRefusals;
use places::{ConnectionPlace, ConnectionPlaces};
use public::Public;
use response_body::ResponseBody;
use tls::Opened;
use watchdog::{Limits, Watchdog, WatchedRequests, WatchedWrites};
use when_woken::when_woken;

/// The largest request head. The limit of 100 headers is hyper's default: an explicit one slows its parser.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// The bytes that the system accepts for a client beyond those that are on their way.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 64 << 10;
/// Concurrent requests on one HTTP/2 connection.
const HTTP2_STREAMS_MAX: u32 = 1000;
/// Interval of pings on HTTP/2 connections, and the time to answer one.
const HTTP2_PING: Duration = Duration::from_secs(20);
/// How long a gateway that stops tries to add its last traffic to the totals of the buckets.
const LAST_COUNT_TIME: Duration = Duration::from_secs(1);

/// Tells connections of clients to drain. Each has a receiver until it ends.
type Open = watch::Sender<bool>;

/// What a connection gives access to.
#[derive(Clone)]
enum Access {
    Clients(Public),
    Operators(Operations),
    /// Each request is refused, because the client did not use TLS.
    Nothing,
}

impl Access {
    async fn answer(&self, place: Option<&Arc<ConnectionPlace>>, request: Request<Body>) -> Response<Body> {
        match self {
            Access::Clients(public) => public.answer(place, request).await,
            Access::Operators(operations) => Box::pin(operations.clone().answer(request)).await,
            Access::Nothing => handlers::refuse_connection(ProtocolError::HttpsRequired),
        }
    }
}

/// Serves clients on `listener` and operators on `operations` until `shutdown` completes. Client connections are
/// spread over `workers`.
///
/// # Errors
/// None at this time: a failing listener is retried.
pub async fn serve(
    gateway: Gateway,
    listener: TcpListener,
    operations: TcpListener,
    workers: Workers,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    let gateway = gateway.app();
    gateway.subscriptions.start();
    let operators = Access::Operators(Operations::new(gateway));
    let operations = spawn(accept_all(gateway.clone(), operations, Workers::here(), operators, None));
    let clients = Access::Clients(Public::new(gateway));
    let open = Open::new(false);
    let shutdown = async {
        shutdown.await;
        gateway.leaving.store(true, Ordering::Relaxed);
        gateway.subscriptions.leave().await;
        tokio::time::sleep(gateway.config.drain_delay()).await;
    };
    tokio::select! {
        () = accept_all(gateway.clone(), listener, workers, clients, Some(open.clone())) => {}
        () = shutdown => {}
    }
    gateway.draining.send_replace(true);
    drain(gateway, open).await;
    let _ = tokio::time::timeout(LAST_COUNT_TIME, gateway.observer.traffic.finish()).await;
    gateway.traces.clone().stop().await;
    operations.abort();
    Ok(())
}

/// Lets connections finish their requests. Live reads end because the gateway is draining.
async fn drain(gateway: &App, open: Open) {
    info!(connections = open.receiver_count(), "draining");
    open.send_replace(true);
    let time = gateway.config.drain_timeout();
    let finished = async {
        open.closed().await;
        gateway.audit.finished().await;
    };
    if tokio::time::timeout(time, finished).await.is_err() {
        warn!("closing connections that did not finish in time");
    }
}

/// Boxed, so that the handlers are compiled only in this crate, and not again in each that awaits [`serve`].
#[inline(never)]
fn accept_all(
    gateway: Arc<App>,
    listener: TcpListener,
    workers: Workers,
    access: Access,
    open: Option<Open>,
) -> BoxFuture<'static, ()> {
    Box::pin(accept_loop(gateway, listener, workers, access, open))
}

async fn accept_loop(gateway: Arc<App>, listener: TcpListener, workers: Workers, access: Access, open: Option<Open>) {
    let is_for_clients = open.is_some();
    let places = match is_for_clients {
        true => ConnectionPlaces::new(gateway.config.client_connections()),
        false => ConnectionPlaces::new(Resources::of_process().side_sockets()),
    };
    let server = Arc::new(server());

    loop {
        let (socket, from, mut place) = places.accept(&listener).await;
        limit_unsent_bytes(&socket);
        // Converted, so that the runtime that serves the connection can register it.
        let Ok(socket) = socket.into_std() else { continue };
        // A load balancer sends the header also before its health checks of the operations listener, where operators
        // send none. With preserved client addresses (`preserve_client_ip` of AWS), the load balancer does not appear
        // as a trusted proxy. In both cases the header is optional.
        let optional = gateway.config.proxy_protocol;
        let announced = is_for_clients && optional && gateway.trusted.trusts(from.ip());
        let drain = open.as_ref().map(Open::subscribe);
        let mut connection =
            Connection { gateway: gateway.clone(), server: server.clone(), place: None, access: access.clone(), drain };
        let counted = OpenGauge::new(gateway.metrics.connections.clone());
        workers.next().spawn(async move {
            let Ok(mut socket) = TcpStream::from_std(socket) else { return };
            let gateway = &connection.gateway;
            let mut peer = Peer(from.ip());
            if announced {
                match proxy::take(&mut socket, gateway.config.header_timeout()).await {
                    Ok(client) => peer = client.map_or(peer, Peer),
                    Err(error) => {
                        debug!(%from, %error, "closed a connection without a PROXY protocol header");
                        gateway.metrics.unannounced.increment(1);
                        return;
                    }
                }
            } else if optional && let Err(error) = proxy::skip(&mut socket, gateway.config.header_timeout()).await {
                debug!(%from, %error, "closed a connection without a request");
                return;
            }
            place.peer = Some(peer);
            connection.place = Some(Arc::new(place));
            if is_for_clients && connection.gateway.tls.is_some() {
                // Boxed, so that connections without TLS need no memory for it.
                Box::pin(connection.serve_tls(socket)).await;
            } else {
                connection.serve(socket).await;
            }
            drop(counted);
        });
    }
}

/// The system would otherwise buffer megabytes for each slow client, which count for the memory of a container.
#[cfg(target_os = "linux")]
fn limit_unsent_bytes(socket: &TcpStream) {
    // The connection works without the option, too.
    let _ = socket2::SockRef::from(socket).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
}

#[cfg(not(target_os = "linux"))]
fn limit_unsent_bytes(_: &TcpStream) {}

fn server() -> auto::Builder<TokioExecutor> {
    let mut server = auto::Builder::new(TokioExecutor::new());
    server.http1().max_buf_size(HEAD_BYTES_MAX).half_close(false);
    server
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(HTTP2_PING)
        .keep_alive_timeout(HTTP2_PING)
        .max_concurrent_streams(HTTP2_STREAMS_MAX)
        // A proxy may cancel all requests that it can have open. More at once are a rapid reset, and end the connection.
        .max_pending_accept_reset_streams(HTTP2_STREAMS_MAX as usize)
        .max_header_list_size(HEAD_BYTES_MAX as u32);
    server
}

/// Serves clients on one connection of any kind until it ends.
pub async fn serve_socket<S>(gateway: Gateway, socket: S)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    serve_boxed_socket(gateway.app().clone(), Box::new(socket)).await;
}

/// Boxed, so that the crate of the caller does not compile the server again.
#[inline(never)]
fn serve_boxed_socket(gateway: Arc<App>, socket: Socket) -> BoxFuture<'static, ()> {
    let access = Access::Clients(Public::new(&gateway));
    let connection = Connection { gateway, server: Arc::new(server()), place: None, access, drain: None };

    Box::pin(connection.serve(socket))
}

/// What serves the requests of a connection.
struct Connection {
    gateway: Arc<App>,
    server: Arc<auto::Builder<TokioExecutor>>,
    /// `None` for a connection that no listener has accepted.
    place: Option<Arc<ConnectionPlace>>,
    access: Access,
    drain: Option<watch::Receiver<bool>>,
}

impl Connection {
    /// Serves a connection without TLS.
    async fn serve<S>(self, socket: S)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let watchdog = self.watchdog();
        let socket = self.watch(socket, &watchdog);
        self.serve_http(Box::new(socket), watchdog).await;
    }

    /// Serves a connection after a TLS handshake.
    async fn serve_tls(mut self, socket: TcpStream) {
        let watchdog = self.watchdog();
        let make_way = async {
            match &self.place {
                Some(place) => place.wanted_after(watchdog::CROWDED_IDLE).await,
                None => std::future::pending().await,
            }
        };
        let opened = tokio::select! {
            biased;
            opened = tls::open(&self.gateway, socket, |socket| self.watch(socket, &watchdog)) => opened,
            () = make_way => None,
        };

        match opened {
            Some(Opened::Tls(socket)) => self.serve_http(socket, watchdog).await,
            Some(Opened::Plain(socket)) => {
                self.access = Access::Nothing;
                self.serve_http(Box::new(socket), watchdog).await;
            }
            None => {}
        }
    }

    fn watchdog(&self) -> Watchdog {
        let config = &self.gateway.config;
        Watchdog::new(Limits {
            header: config.header_timeout(),
            idle: config.idle_timeout(),
            write: config.write_timeout(),
        })
    }

    fn watch<S>(&self, socket: S, watchdog: &Watchdog) -> WatchedWrites<LingeringSocket<S>>
    where
        S: AsyncRead + Unpin + Send + 'static,
    {
        WatchedWrites::new(LingeringSocket::new(socket, self.gateway.linger_pool.clone()), watchdog)
    }

    /// All kinds of sockets have one type here, so the HTTP server is compiled once.
    async fn serve_http(self, socket: Socket, watchdog: Watchdog) {
        let Connection { gateway, server, place, access, mut drain } = self;
        let (socket, outlet) = SharedSocket::new(socket);
        let socket = ExplainedRefusals::new(WatchedRequests::new(socket, &watchdog), gateway.clone());
        let (activity, shared) = (watchdog.clone(), Arc::new((gateway, access, place.clone())));
        let service = service_fn(move |mut request: Request<Incoming>| {
            // Only HTTP/1.1 has chunked responses.
            if request.method() == Method::GET && request.version() == Version::HTTP_11 {
                request.extensions_mut().insert(outlet.clone());
            }
            let (in_flight, shared) = (activity.request(), shared.clone());
            // Boxed: hyper would copy the whole future for each request, and keep its memory between requests.
            Box::pin(async move {
                let (gateway, access, place) = &*shared;
                let is_http1 = request.version() < Version::HTTP_2;
                let is_head = request.method() == Method::HEAD;
                let mut response = access.answer(place.as_ref(), request.map(Body::new)).await;
                if is_head && !is_http1 {
                    remove_body(&mut response);
                }
                if is_http1 && (gateway.is_leaving() || is_wanted(place.as_deref())) {
                    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                }
                let (mut head, body) = response.into_parts();
                let body = ResponseBody::new(body, in_flight, &mut head.extensions);
                Ok::<_, Infallible>(Response::from_parts(head, body))
            })
        });
        let mut connection = pin!(server.serve_connection(TokioIo::new(socket), service).into_owned());
        let mut expired = pin!(when_woken(watchdog.expired(|| is_wanted(place.as_deref()))));
        let must_end = async {
            tokio::select! {
                biased;
                Some(()) = async { drain.as_mut()?.wait_for(|drains| *drains).await.ok().map(drop) } => Some(()),
                Some(()) = OptionFuture::from(place.as_deref().map(ConnectionPlace::refused)) => Some(()),
                else => None,
            }
        };
        let mut draining = pin!(when_woken(must_end).fuse());
        loop {
            tokio::select! {
                biased;
                Some(()) = &mut draining => connection.as_mut().graceful_shutdown(),
                () = &mut expired => return debug!("closed a connection after a timeout"),
                result = &mut connection => return result.unwrap_or_else(|error| debug!(%error, "connection failed")),
            }
        }
    }
}

fn is_wanted(place: Option<&ConnectionPlace>) -> bool {
    place.is_some_and(ConnectionPlace::is_wanted)
}

/// Keeps only the length of the body, for a `HEAD`. hyper does that for HTTP/1, but not for HTTP/2.
fn remove_body(response: &mut Response<Body>) {
    let body = std::mem::take(response.body_mut());
    if let Some(bytes) = body.size_hint().exact().filter(|bytes| *bytes > 0) {
        response.headers_mut().entry(CONTENT_LENGTH).or_insert(HeaderValue::from(bytes));
    }
}

#[cfg(test)]
mod tests;

//! The connections of a client: which one a request takes, and when connections that may be silent are retired.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http::Extensions;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::{CaptureConnection, HttpInfo, capture_connection};
use hyper_util::client::legacy::{Client, Error};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::ClientConfig;
use tokio::time::Instant;

use super::connector::Connector;
use super::sleep::Sleeps;

/// An HTTP/2 connection is probed after this time without a response, and given up after this time without an answer.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// An HTTP/1 connection is closed after this time without a request. It has no probes, and may die without a word.
const HTTP1_IDLE_MAX: Duration = Duration::from_secs(5);
/// The HTTP/1 pool is retired at most this often. Its successor holds connections that have answered after the fault,
/// and a balancer could lead new ones to the dead gateway again.
const HTTP1_TRUST: Duration = Duration::from_secs(10);
/// For this time after it began or answered, the HTTP/2 connection outlasts the silence of other connections.
const HTTP2_TRUST: Duration = Duration::from_millis(500);

type Pool = Arc<Client<HttpsConnector<Connector>, Full<Bytes>>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    /// A connection for each request in flight.
    Http1,
    /// One connection, on which requests arrive in the order in which they were sent.
    Http2,
}

/// A shared pool for each protocol.
#[derive(Debug)]
pub(super) struct Pools {
    pub(super) connector: Connector,
    pub(super) sleeps: Arc<Sleeps>,
    http1: PoolHolder,
    http2: PoolHolder,
}

/// Holds the shared pool of a protocol, and builds new ones.
#[derive(Debug)]
struct PoolHolder {
    https: HttpsConnector<Connector>,
    is_http2_only: bool,
    idle_max: Option<Duration>,
    trust: Duration,
    current: Mutex<Current>,
}

#[derive(Debug, Default)]
struct Current {
    /// Built by the first request.
    pool: Option<Pool>,
    trusted_at: Option<Instant>,
    /// The number of [`Sleeps::gaps`] at the last request.
    gaps: u64,
}

/// The way of one attempt: its pool, and then its connection.
#[derive(Debug)]
pub(super) struct Route {
    pub(super) protocol: Protocol,
    pool: Pool,
    connection: OnceLock<CaptureConnection>,
}

impl Pools {
    pub(super) fn new(tls: &ClientConfig, uses_tls: bool) -> Pools {
        let connector = Connector::default();
        let builder = || HttpsConnectorBuilder::new().with_tls_config(tls.clone()).https_or_http();
        let http1 = PoolHolder {
            https: builder().enable_http1().wrap_connector(connector.clone()),
            is_http2_only: false,
            idle_max: Some(HTTP1_IDLE_MAX),
            trust: HTTP1_TRUST,
            current: Mutex::default(),
        };
        let http2 = PoolHolder {
            https: builder().enable_all_versions().wrap_connector(connector.clone()),
            // With TLS, the version is negotiated.
            is_http2_only: !uses_tls,
            idle_max: None,
            trust: HTTP2_TRUST,
            current: Mutex::default(),
        };
        Pools { connector, sleeps: Arc::new(Sleeps::new()), http1, http2 }
    }

    /// A route through the shared pool, which is a new one after a sleep.
    pub(super) fn shared(&self, protocol: Protocol) -> Arc<Route> {
        let (slot, gaps) = (self.slot(protocol), self.sleeps.gaps());
        let mut current = slot.current();
        if current.gaps < gaps {
            *current = Current { gaps, ..Current::default() };
        }

        Route::new(protocol, current.pool.get_or_insert_with(|| slot.build()).clone())
    }

    /// A route through a new connection.
    pub(super) fn fresh(&self, protocol: Protocol) -> Arc<Route> {
        Route::new(protocol, self.slot(protocol).build())
    }

    pub(super) async fn send(
        &self,
        route: &Route,
        mut request: http::Request<Full<Bytes>>,
    ) -> Result<http::Response<Incoming>, Error> {
        route.connection.get_or_init(|| capture_connection(&mut request));
        let response = route.pool.request(request).await?;
        if route.protocol == Protocol::Http2 {
            let mut current = self.http2.current();
            if current.serves(route) {
                current.trusted_at = Some(Instant::now());
            }
        }
        Ok(response)
    }

    /// Keeps later requests off the connection of a route, and if possible off its address.
    pub(super) fn leave(&self, route: &Route) {
        if let Some(address) = route.address() {
            self.connector.avoid(address);
        }
        if let Some(captured) = route.connection.get()
            && let Some(connection) = &*captured.connection_metadata()
        {
            connection.poison();
        }
    }

    /// Retires the shared pools, because a connection was silent. Requests in flight keep their connections.
    pub(super) fn retire(&self) {
        for slot in [&self.http1, &self.http2] {
            let mut current = slot.current();
            if !current.is_trusted(slot.trust) {
                current.replace(None);
            }
        }
    }

    /// The same after a copy has won, whose connection then serves later requests.
    pub(super) fn retire_for(&self, silent: &Route, winner: &Route) {
        let slot = self.slot(winner.protocol);
        let mut current = slot.current();
        let is_silent = silent.protocol == Protocol::Http2 && current.serves(silent);
        if is_silent || current.pool.is_none() || !current.is_trusted(slot.trust) {
            current.replace(Some(winner.pool.clone()));
        }
        drop(current);
        self.retire();
    }

    fn slot(&self, protocol: Protocol) -> &PoolHolder {
        match protocol {
            Protocol::Http1 => &self.http1,
            Protocol::Http2 => &self.http2,
        }
    }
}

impl PoolHolder {
    fn build(&self) -> Pool {
        let mut builder = Client::builder(TokioExecutor::new());
        builder.timer(TokioTimer::new()).pool_timer(TokioTimer::new());
        if let Some(idle_max) = self.idle_max {
            builder.pool_idle_timeout(idle_max);
        }
        builder.http2_only(self.is_http2_only);
        builder.http2_keep_alive_interval(PROBE_INTERVAL).http2_keep_alive_timeout(PROBE_TIMEOUT);
        Arc::new(builder.build(self.https.clone()))
    }

    fn current(&self) -> MutexGuard<'_, Current> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Current {
    fn serves(&self, route: &Route) -> bool {
        self.pool.as_ref().is_some_and(|pool| Arc::ptr_eq(pool, &route.pool))
    }

    fn is_trusted(&self, trust: Duration) -> bool {
        self.trusted_at.is_some_and(|at| at.elapsed() < trust)
    }

    fn replace(&mut self, pool: Option<Pool>) {
        self.pool = pool;
        self.trusted_at = Some(Instant::now());
    }
}

impl Route {
    fn new(protocol: Protocol, pool: Pool) -> Arc<Route> {
        Arc::new(Route { protocol, pool, connection: OnceLock::new() })
    }

    pub(super) fn has_pool_of(&self, other: &Route) -> bool {
        Arc::ptr_eq(&self.pool, &other.pool)
    }

    /// `None` until the attempt has a connection.
    pub(super) fn address(&self) -> Option<SocketAddr> {
        let mut extensions = Extensions::new();
        self.connection.get()?.connection_metadata().as_ref()?.get_extras(&mut extensions);
        peer(&extensions)
    }
}

/// The address of the server, from the extensions of a response or a connection.
pub(crate) fn peer(extensions: &Extensions) -> Option<SocketAddr> {
    extensions.get::<HttpInfo>().map(HttpInfo::remote_addr)
}

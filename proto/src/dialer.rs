//! [`Dialer`]: opens channels to storage nodes, with TLS if the cluster uses it.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::sync::{Arc, Weak};

use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tower::{ServiceExt, service_fn};
use tracing::warn;
use ursula_common::logs::LoggedReasons;
use ursula_tls::{ClusterTls, explain, is_final, is_without_tls};

use crate::channel::{CONNECT_TIMEOUT, ChannelError, NodeChannel, endpoint, over, remote};
use crate::connection::Connection;

/// The TLS settings for new channels, if there are any. Cheap to clone.
#[derive(Clone, Default)]
pub struct Dialer(Option<Arc<TlsDialer>>);

type Failure = Box<dyn Error + Send + Sync>;
/// Held by each open connection without TLS.
type PlainGuard = Option<Arc<()>>;

struct TlsDialer {
    tls: ClusterTls,
    tcp: HttpConnector,
    /// Nodes with an open connection without TLS. As long as there is one, the node is the same process, and TLS would fail
    /// again.
    plain: Mutex<BTreeMap<Arc<str>, Weak<()>>>,
    logged: LoggedReasons,
}

impl Dialer {
    /// Uses no TLS if `tls` is `None`.
    pub fn new(tls: Option<ClusterTls>) -> Dialer {
        let mut tcp = HttpConnector::new();
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let dialer = |tls| TlsDialer { tls, tcp, plain: Mutex::default(), logged: LoggedReasons::default() };
        Dialer(tls.map(|tls| Arc::new(dialer(tls))))
    }

    /// A channel to `address` (`host:port`). It connects on first use, and reconnects when the connection is lost.
    ///
    /// # Errors
    /// If `address` is not a host and a port.
    pub fn channel(&self, address: &str) -> Result<NodeChannel, ChannelError> {
        let Some(dialer) = self.0.clone() else { return remote(address) };
        let name: Arc<str> = address.into();
        let connector = service_fn(move |uri: Uri| {
            let (dialer, name) = (dialer.clone(), name.clone());
            async move { dialer.connect(name, uri).await.map(TokioIo::new) }
        });
        Ok(over(endpoint(address)?.connect_with_connector_lazy(connector)))
    }
}

impl TlsDialer {
    async fn connect(&self, address: Arc<str>, uri: Uri) -> Result<Connection<PlainGuard>, Failure> {
        if let Some(guard) = self.plain_connection(&address) {
            return Ok(Connection::plain(self.socket(uri).await?, Some(guard)));
        }
        let error = match self.tls.connect(self.socket(uri.clone()).await?).await {
            Ok(stream) => return Ok(Connection::tls(stream, None)),
            Err(error) => error,
        };
        let reason = explain(&error);
        // A proxy accepts connections for a node that is restarting, and closes them. Without TLS, a connection that is opened at
        // the wrong moment would stay.
        if self.tls.is_required() || !is_final(&error) {
            return Err(reason.into());
        }
        if !is_without_tls(&error) && self.logged.is_due(&address, &reason) {
            warn!(%address, reason, "a node is called without TLS, because TLS with it fails");
        }
        let socket = self.socket(uri).await?;
        Ok(Connection::plain(socket, Some(self.remember_plain(address))))
    }

    async fn socket(&self, uri: Uri) -> Result<TcpStream, Failure> {
        Ok(self.tcp.clone().oneshot(uri).await?.into_inner())
    }

    fn plain_connection(&self, address: &str) -> Option<Arc<()>> {
        self.plain.lock().get(address)?.upgrade()
    }

    fn remember_plain(&self, address: Arc<str>) -> Arc<()> {
        let mut plain = self.plain.lock();
        plain.retain(|_, open| open.strong_count() > 0);
        // Another connection may have been faster.
        plain.get(&address).and_then(Weak::upgrade).unwrap_or_else(|| {
            let guard = Arc::new(());
            plain.insert(address, Arc::downgrade(&guard));
            guard
        })
    }
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dialer").field("tls", &self.0.is_some()).finish()
    }
}

#[cfg(test)]
mod tests;

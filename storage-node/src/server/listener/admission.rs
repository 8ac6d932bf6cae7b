//! Admits connections of gateways, other nodes and operators. One port serves TLS and plain HTTP/2: the first byte tells them
//! apart, and the settings decide what is refused.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, FuturesUnordered};
use futures_util::{Stream, StreamExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tracing::warn;
use ursula_common::logs::LoggedReasons;
use ursula_common::metrics::OpenGauge;
use ursula_proto::Connection;
use ursula_tls::{ClusterTls, WITHOUT_TLS, explain};

use super::inadequate_security;
use crate::metrics::{Metrics, Refusal};
use crate::server::node::Node;

/// Time for a process to begin and finish the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Handshakes in progress on each core; further connections wait.
const HANDSHAKES_MAX: usize = 1024;
/// The first byte of a TLS connection. HTTP/2 begins with the letter P.
const TLS_HANDSHAKE: u8 = 0x16;

/// Decides which connections the port accepts. Cheap to clone.
#[derive(Clone)]
pub(super) struct Admission {
    tls: Option<ClusterTls>,
    metrics: Arc<Metrics>,
    logged: Arc<LoggedReasons>,
}

/// A connection that counts as open until it is dropped.
type Admitted = Connection<OpenGauge>;

impl Admission {
    pub(super) fn new(node: &Node) -> Admission {
        Admission { tls: node.tls(), metrics: node.metrics().clone(), logged: Arc::default() }
    }

    /// The admitted ones of the accepted `sockets`. Slow handshakes delay no others. Ends with `sockets`.
    pub(super) fn connections(
        self,
        sockets: mpsc::Receiver<std::net::TcpStream>,
    ) -> impl Stream<Item = io::Result<Admitted>> + Send {
        stream::unfold((self, sockets, FuturesUnordered::new()), async |(admission, mut sockets, mut handshakes)| {
            loop {
                tokio::select! {
                    socket = sockets.recv(), if handshakes.len() < HANDSHAKES_MAX => {
                        handshakes.push(admission.clone().admit(socket?));
                    }
                    Some(admitted) = handshakes.next() => {
                        if let Some(connection) = admitted {
                            return Some((Ok(connection), (admission, sockets, handshakes)));
                        }
                    }
                }
            }
        })
    }

    /// `None` if the connection is refused, or closed already.
    async fn admit(self, socket: std::net::TcpStream) -> Option<Admitted> {
        let socket = TcpStream::from_std(socket).ok()?;
        let Some(tls) = &self.tls else { return Some(self.plain(socket)) };
        let from = socket.peer_addr().ok()?.ip();
        let (refusal, reason) = match timeout(HANDSHAKE_TIMEOUT, self.negotiate(tls, socket)).await {
            Ok(Ok(admitted)) => return admitted,
            Ok(Err(refused)) => refused,
            Err(_) => {
                let seconds = HANDSHAKE_TIMEOUT.as_secs();
                (Refusal::Timeout, format!("it did not finish the TLS handshake within {seconds} s"))
            }
        };
        self.metrics.connections.refused(refusal);
        if self.logged.is_due(&from.to_string(), &reason) {
            warn!(%from, reason, "a connection is refused");
        }
        None
    }

    async fn negotiate(&self, tls: &ClusterTls, socket: TcpStream) -> Result<Option<Admitted>, (Refusal, String)> {
        let mut first = [0];
        match socket.peek(&mut first).await {
            // Load balancers check a port by opening and closing a connection.
            Ok(0) | Err(_) => Ok(None),
            Ok(_) if first[0] == TLS_HANDSHAKE => match tls.accept(socket).await {
                Ok(stream) => Ok(Some(Connection::tls(stream, OpenGauge::new(self.metrics.connections.tls.clone())))),
                Err(error) => Err((Refusal::Handshake, explain(&error))),
            },
            Ok(_) if tls.is_required() => {
                inadequate_security::tell(socket).await;
                Err((Refusal::Plain, format!("{WITHOUT_TLS}, which `cluster_tls` requires")))
            }
            Ok(_) => Ok(Some(self.plain(socket))),
        }
    }

    fn plain(&self, socket: TcpStream) -> Admitted {
        Connection::plain(socket, OpenGauge::new(self.metrics.connections.plain.clone()))
    }
}

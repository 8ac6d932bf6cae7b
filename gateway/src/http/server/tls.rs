//! Performs the TLS handshake of clients within a time limit, and counts the handshakes that fail.

use std::io;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::debug;
use ursula_tls::{Acceptor, HandshakeFailure, ServerStream};

use crate::app::App;

/// The first byte of a TLS connection: the type of a record with handshake messages. No HTTP request begins with it.
const HANDSHAKE_RECORD: u8 = 22;

/// A new connection to an address with TLS.
pub(super) enum Opened<S: AsyncRead + AsyncWrite + Unpin> {
    Tls(Box<ServerStream<S>>),
    /// The client speaks plain HTTP.
    Plain(S),
}

/// Performs the handshake. `None` if it failed, or if the gateway stops: then nothing was requested yet. `wrap` adds to the
/// socket what belongs between the network and TLS.
pub(super) async fn open<S: AsyncRead + AsyncWrite + Unpin>(
    gateway: &App,
    socket: TcpStream,
    wrap: impl FnOnce(TcpStream) -> S,
) -> Option<Opened<S>> {
    let acceptor = gateway.tls.as_ref()?;
    let mut draining = gateway.draining.subscribe();
    let opened = tokio::select! {
        opened = timeout(gateway.config.header_timeout(), handshake(acceptor, socket, wrap)) => {
            opened.unwrap_or_else(|late| Err(late.into()))
        }
        _ = draining.wait_for(|draining| *draining) => return None,
    };
    let failure = match &opened {
        Ok(Some(Opened::Plain(_))) => Some(HandshakeFailure::NotTls),
        Ok(Some(Opened::Tls(_)) | None) => None,
        Err(error) => {
            debug!(%error, "a TLS handshake failed");
            Some(HandshakeFailure::of(error))
        }
    };
    if let Some(failure) = failure {
        gateway.metrics.handshake_failed(failure);
    }
    opened.ok().flatten()
}

/// `None` if the client closed the connection without sending anything, as some health checks do.
async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    acceptor: &Acceptor,
    socket: TcpStream,
    wrap: impl FnOnce(TcpStream) -> S,
) -> io::Result<Option<Opened<S>>> {
    let mut first = [0];
    if socket.peek(&mut first).await? == 0 {
        return Ok(None);
    }
    match first[0] {
        HANDSHAKE_RECORD => acceptor.accept(wrap(socket)).await.map(|socket| Some(Opened::Tls(Box::new(socket)))),
        _ => Ok(Some(Opened::Plain(wrap(socket)))),
    }
}

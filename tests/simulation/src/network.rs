//! Simulated connections for gRPC and webhooks.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, Stream, stream};
use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;
use tower::service_fn;
use turmoil::net::{TcpListener, TcpStream};
use ursula_gateway::{Network, Socket};
use ursula_proto::{ChannelError, NodeChannel};
use ursula_soak::{Gateways, Listener, Opening};

use crate::gateway;

/// The port of storage nodes and gateways.
pub(crate) const PORT: u16 = 4438;

/// The host of the load.
pub(crate) const CLIENTS: &str = "clients";

/// The address of a host.
pub(crate) fn address(host: &str) -> String {
    format!("{host}:{PORT}")
}

/// A channel to `address` with the limits of production.
pub(crate) fn connect(address: &str) -> Result<NodeChannel, ChannelError> {
    let connector = service_fn(|uri: Uri| async move {
        let authority = uri.authority().map_or("", |authority| authority.as_str()).to_owned();
        TcpStream::connect(authority).await.map(TokioIo::new)
    });
    Ok(ursula_proto::over(ursula_proto::endpoint(address)?.connect_with_connector_lazy(connector)))
}

/// The first gateways, as clients reach them.
pub(crate) fn gateways(count: usize) -> Gateways {
    let gateways = Gateways::new(Box::new(|address| {
        Box::pin(async move { Ok(Box::new(TcpStream::connect(address).await?) as Box<dyn ursula_soak::Socket>) })
    }));
    gateways.set((0..count).map(|index| Some(address(&gateway::host(index)))).collect());
    gateways
}

/// A listener on this host.
pub(crate) async fn listen() -> io::Result<TcpListener> {
    TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).await
}

/// The receiver of webhooks on this host, which must be [`CLIENTS`].
pub(crate) async fn listen_for_webhooks() -> io::Result<Listener> {
    let listener = Arc::new(listen().await?);
    let accept = move || -> Opening {
        let listener = listener.clone();
        Box::pin(async move { Ok(Box::new(listener.accept().await?.0) as Box<dyn ursula_soak::Socket>) })
    };
    Ok(Listener { url: format!("http://localhost:{PORT}"), accept: Box::new(accept) })
}

/// The network of webhooks. The receiver has no TLS, so gateways know it as `localhost`; it is on the simulated host of the load.
pub(crate) struct ToClients;

impl Network for ToClients {
    fn resolve<'a>(&'a self, _: &'a str, port: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        async move { Ok(vec![(Ipv4Addr::LOCALHOST, port).into()]) }.boxed()
    }

    fn connect(&self, to: SocketAddr) -> BoxFuture<'_, io::Result<Socket>> {
        async move { Ok(Box::new(TcpStream::connect((CLIENTS, to.port())).await?) as Socket) }.boxed()
    }
}

/// The connections that a listener accepts.
pub(crate) fn incoming(listener: TcpListener) -> impl Stream<Item = io::Result<Accepted>> {
    stream::unfold(listener, |listener| async {
        let accepted = listener.accept().await.map(|(socket, _)| Accepted(socket));
        Some((accepted, listener))
    })
}

/// An accepted connection.
pub(crate) struct Accepted(TcpStream);

impl Connected for Accepted {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Accepted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

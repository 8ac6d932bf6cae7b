//! Serves a node on its sockets until shutdown.

mod admission;
mod inadequate_security;

use std::future::pending;
use std::io;
use std::time::Duration;

use futures_util::Stream;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tonic::transport::Server;
use tonic::transport::server::{Connected, Router};
use ursula_common::task::spawn;
use ursula_common::workers::accept;

use crate::server::node::Node;
use admission::Admission;

/// HTTP/2 windows, as those of the client in `ursula-proto`.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 32 << 20;
/// Limit of calls on a gateway's connection: its lane, tails and reads.
const CALLS_MAX: u32 = 100_000;
/// Interval of connection probes. A connection without a reply within [`KEEP_ALIVE_TIMEOUT`] ends. Otherwise the
/// tails of a vanished machine would keep streams alive.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(20);
/// Time for open lanes and tails to end after a shutdown signal.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Serves gRPC on `listener` and operators on `operations`. Stops the node when `shutdown` resolves.
///
/// # Errors
/// If the log failed.
pub async fn serve(
    node: Node,
    listener: TcpListener,
    operations: TcpListener,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    let operations = spawn(crate::server::operations::serve(node.clone(), operations));
    let (drain, drained) = oneshot::channel();
    let ended = until_stopped(&node, serve_on_workers(&node, &listener, drained), drain, shutdown).await;
    operations.abort();
    ended
}

/// Serves gRPC on a stream of connections. Stops the node when `shutdown` resolves or the log fails.
///
/// # Errors
/// If no more connections can arrive, or the log failed.
pub async fn serve_on<S>(
    node: Node,
    incoming: impl Stream<Item = io::Result<S>>,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
{
    let (drain, drained) = oneshot::channel::<()>();
    let server = router(&node).serve_with_incoming_shutdown(incoming, async { drop(drained.await) });
    until_stopped(&node, async { server.await.map_err(io::Error::other) }, drain, shutdown).await
}

fn router(node: &Node) -> Router {
    Server::builder()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(CALLS_MAX)
        // A search cancels hundreds of reads at once. By default, 20 that are not accepted yet end the connection.
        .http2_max_pending_accept_reset_streams(Some(CALLS_MAX as usize))
        // Frames for calls that have ended are normal, and a limit would count them for the life of the connection.
        .http2_max_local_error_reset_streams(None)
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .add_routes(node.routes())
}

/// Distributes connections over the core threads, each with its own server, until `drained` resolves. Open
/// connections then finish their calls.
async fn serve_on_workers(node: &Node, listener: &TcpListener, drained: oneshot::Receiver<()>) -> io::Result<()> {
    let (mut servers, admission) = (JoinSet::new(), Admission::new(node));
    let serve = |worker: &Handle| {
        let (sockets, taken) = mpsc::channel(1);
        let incoming = admission.clone().connections(taken);
        // When its channel closes, a server finishes its open connections.
        servers.spawn_on(router(node).serve_with_incoming_shutdown(incoming, pending()), worker);
        sockets
    };
    let workers: Vec<_> = node.workers().all().iter().map(serve).collect();
    let accept_all = async {
        for worker in workers.iter().cycle() {
            let (socket, _) = accept(listener).await;
            if let Ok(socket) = socket.into_std() {
                // The server ends only with its core.
                drop(worker.send(socket).await);
            }
        }
    };
    tokio::select! { () = accept_all => {}, _ = drained => {} }
    drop(workers);
    while let Some(ended) = servers.join_next().await {
        ended.map_err(io::Error::other)?.map_err(io::Error::other)?;
    }
    Ok(())
}

/// Runs a server until it ends or the node must stop. Dropping `drain` starts the graceful shutdown.
async fn until_stopped(
    node: &Node,
    server: impl Future<Output = io::Result<()>>,
    drain: oneshot::Sender<()>,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    tokio::pin!(server);
    let ended = tokio::select! {
        ended = &mut server => ended,
        () = async { shutdown.await; node.transfer_leadership().await } => {
            drop(drain);
            tokio::select! {
                ended = tokio::time::timeout(DRAIN_TIMEOUT, server) => ended.unwrap_or(Ok(())),
                never = node.keep_transferring_leadership() => match never {},
            }
        }
        // A node without a log cannot answer, so its clients must not wait.
        () = node.log_failed() => Ok(()),
    };
    node.stop().await?;
    ended
}

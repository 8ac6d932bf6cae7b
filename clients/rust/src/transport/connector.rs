//! Opens TCP connections. Tries the addresses of a name with a short stagger, and remembers which of them work.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{sleep, timeout};

/// Timeout of a connection.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The next address is tried after this time, while earlier attempts continue.
const STAGGER: Duration = Duration::from_millis(250);
/// How many failed addresses are remembered.
const FAILED_MAX: usize = 32;

/// Clones share what they know about addresses.
#[derive(Debug, Clone, Default)]
pub(super) struct Connector(Arc<Mutex<Ranking>>);

#[derive(Debug, Default)]
struct Ranking {
    /// The address of the last new connection.
    working: Option<SocketAddr>,
    /// The latest failure is the last.
    failed: VecDeque<SocketAddr>,
}

impl Connector {
    /// New connections try this address last.
    pub(super) fn avoid(&self, address: SocketAddr) {
        let mut ranking = self.ranking();
        ranking.failed.retain(|failed| *failed != address);
        ranking.failed.push_back(address);
        if ranking.failed.len() > FAILED_MAX {
            ranking.failed.pop_front();
        }
    }

    /// New connections try this address first.
    pub(super) fn prefer(&self, address: SocketAddr) {
        let mut ranking = self.ranking();
        ranking.failed.retain(|failed| *failed != address);
        ranking.working = Some(address);
    }

    async fn connect(self, uri: Uri) -> io::Result<TokioIo<TcpStream>> {
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let default_port = if uri.scheme_str() == Some("https") { 443 } else { 80 };
        let addresses = lookup_host((host, uri.port_u16().unwrap_or(default_port))).await?.collect();
        let socket = timeout(CONNECT_TIMEOUT, self.first_of(addresses, TcpStream::connect)).await??;
        socket.set_nodelay(true)?;
        Ok(TokioIo::new(socket))
    }

    /// The first connection that opens, or else the first error.
    async fn first_of<T, F>(&self, mut addresses: Vec<SocketAddr>, open: impl Fn(SocketAddr) -> F) -> io::Result<T>
    where
        F: Future<Output = io::Result<T>>,
    {
        self.ranking().sort(&mut addresses);
        let mut untried = addresses.iter().copied();
        let mut attempts = FuturesUnordered::new();
        let mut first_error = None;
        loop {
            if let Some(address) = untried.next() {
                let opening = open(address);
                attempts.push(async move { (address, opening.await) });
            }
            let finished = tokio::select! {
                biased;
                finished = attempts.next() => finished,
                () = sleep(STAGGER), if untried.len() > 0 => continue,
            };
            match finished {
                Some((address, Ok(socket))) => {
                    for overtaken in addresses.iter().take_while(|earlier| **earlier != address) {
                        self.avoid(*overtaken);
                    }
                    // A frozen process still accepts connections, so this does not cancel a failure.
                    self.ranking().working = Some(address);
                    return Ok(socket);
                }
                Some((_, Err(error))) => first_error = first_error.or(Some(error)),
                None => return Err(first_error.unwrap_or_else(|| io::Error::other("the name has no address"))),
            }
        }
    }

    fn ranking(&self) -> MutexGuard<'_, Ranking> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<TcpStream>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().connect(uri))
    }
}

impl Ranking {
    fn sort(&self, addresses: &mut [SocketAddr]) {
        addresses.sort_by_key(|address| {
            let failure = self.failed.iter().position(|failed| failed == address);
            (failure, self.working != Some(*address))
        });
    }
}

#[cfg(test)]
mod tests;

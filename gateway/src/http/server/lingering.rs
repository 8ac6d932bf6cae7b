//! Lingering close: makes the last response arrive when the client is still sending. A socket that is closed with
//! unread bytes resets the connection, and the client loses the response. So the write side is closed first, and
//! further bytes are discarded for a while (RFC 9112, section 9.6).

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use metrics::Gauge;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use ursula_common::metrics::OpenGauge;
use ursula_common::resources::Resources;

/// Limits of one lingering connection.
const TIME_MAX: Duration = Duration::from_secs(30);
const BYTES_MAX: usize = 1 << 30;
/// A client that is silent for this long has read the response, or never will.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// Size of the read buffer.
const PART_BYTES: usize = 64 << 10;

/// The lingering connections of a gateway. Further ones are closed at once.
#[derive(Clone)]
pub(crate) struct LingerPool {
    places: Arc<Semaphore>,
    gauge: Gauge,
}

impl LingerPool {
    pub(crate) fn new(gauge: Gauge) -> LingerPool {
        LingerPool { places: Arc::new(Semaphore::new(Resources::of_process().side_sockets())), gauge }
    }

    /// Discards what still arrives on a socket whose write side is closed, if the pool has a place.
    fn linger<S: AsyncRead + Unpin + Send + 'static>(&self, socket: S) {
        let (Ok(runtime), Ok(place)) = (Handle::try_current(), self.places.clone().try_acquire_owned()) else { return };
        let counted = OpenGauge::new(self.gauge.clone());
        runtime.spawn(async move {
            let _ = timeout(TIME_MAX, discard(socket)).await;
            drop((place, counted));
        });
    }
}

async fn discard<S: AsyncRead + Unpin>(mut socket: S) {
    let (mut part, mut bytes) = (Vec::with_capacity(PART_BYTES), 0);
    while bytes < BYTES_MAX {
        part.clear();
        match timeout(SILENCE_MAX, socket.read_buf(&mut part)).await {
            Ok(Ok(read)) if read > 0 => bytes += read,
            _ => return,
        }
    }
}

/// A socket that lingers when it is dropped after its write side was closed, unless the client has closed its side.
pub(super) struct LingeringSocket<S: AsyncRead + Unpin + Send + 'static> {
    /// `None` only while it is dropped.
    socket: Option<S>,
    linger_pool: LingerPool,
    is_write_closed: bool,
    is_peer_closed: bool,
}

impl<S: AsyncRead + Unpin + Send + 'static> LingeringSocket<S> {
    pub(super) fn new(socket: S, linger_pool: LingerPool) -> LingeringSocket<S> {
        LingeringSocket { socket: Some(socket), linger_pool, is_write_closed: false, is_peer_closed: false }
    }

    fn socket(&mut self) -> io::Result<Pin<&mut S>> {
        self.socket.as_mut().map(Pin::new).ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}

impl<S: AsyncRead + Unpin + Send + 'static> Drop for LingeringSocket<S> {
    fn drop(&mut self) {
        if let Some(socket) = self.socket.take().filter(|_| self.is_write_closed && !self.is_peer_closed) {
            self.linger_pool.linger(socket);
        }
    }
}

impl<S: AsyncRead + Unpin + Send + 'static> AsyncRead for LingeringSocket<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(self.socket()?.poll_read(cx, buffer))?;
        self.is_peer_closed = buffer.filled().len() == before && buffer.remaining() > 0;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> AsyncWrite for LingeringSocket<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.socket()?.poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket()?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.socket()?.poll_shutdown(cx))?;
        self.is_write_closed = true;
        Poll::Ready(Ok(()))
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.as_ref().is_some_and(AsyncWrite::is_write_vectored)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.socket()?.poll_write_vectored(cx, parts)
    }
}

#[cfg(test)]
mod tests;

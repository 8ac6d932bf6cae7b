//! Lets another task write chunks of a response to an HTTP/1.1 connection, without waking the task of the connection. Knows
//! nothing of streams. See `docs/adr/0031-relays-write-to-sockets.md`.
//!
//! hyper and the [`Outlet`] share the socket. Two rules keep their bytes in order:
//! - The outlet writes only after hyper has flushed everything that the response body gave it.
//! - hyper writes only after the rest of the outlet's last chunk.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The side of a socket that hyper uses.
pub(crate) struct SharedSocket<S> {
    shared: Arc<Mutex<Shared<S>>>,
}

/// Writes to the connection of a chunked response while its body is pending. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Outlet(Arc<Mutex<Shared<dyn AsyncWrite + Send + Unpin>>>);

struct Shared<S: ?Sized> {
    /// Whether no bytes wait in hyper, in `rest` or in TLS.
    is_flushed: bool,
    /// What the socket has not accepted of the outlet's last chunk.
    rest: Bytes,
    /// The error of a write of the outlet, which hyper gets with its next write or flush.
    failure: Option<io::ErrorKind>,
    socket: S,
}

/// Bytes of a body in the chunked transfer coding, ready for any number of connections.
pub(crate) struct EncodedChunk(Bytes);

/// The result of [`Outlet::send`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sent {
    /// The kernel has the whole chunk.
    Whole,
    /// The chunk is part of the response. The caller must wake the task of the connection, which sends the rest or fails.
    Queued,
    /// Nothing was written, because earlier bytes wait.
    Refused,
}

impl EncodedChunk {
    /// Joins pieces to one chunk. `None` without bytes: an empty chunk would end the response.
    pub(crate) fn new<'a>(pieces: impl Iterator<Item = &'a [u8]> + Clone) -> Option<EncodedChunk> {
        let length = Some(pieces.clone().map(<[u8]>::len).sum::<usize>()).filter(|length| *length > 0)?;
        let mut chunk = format!("{length:X}\r\n").into_bytes();
        chunk.reserve_exact(length + 2);
        pieces.for_each(|piece| chunk.extend_from_slice(piece));
        chunk.extend_from_slice(b"\r\n");
        Some(EncodedChunk(chunk.into()))
    }
}

impl Outlet {
    /// Refuses chunks until hyper has flushed. The response body must call this whenever it begins to wait.
    pub(crate) fn require_flush(&self) {
        lock(&self.0).is_flushed = false;
    }

    /// Writes a chunk without waiting.
    pub(crate) fn send(&self, EncodedChunk(chunk): &EncodedChunk) -> Sent {
        let mut shared = lock(&self.0);
        if !shared.is_flushed {
            return Sent::Refused;
        }
        shared.rest = chunk.clone();
        // No other waker is replaced: hyper does not wait for a flushed socket.
        match shared.poll_flush(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Ok(())) => return Sent::Whole,
            Poll::Ready(Err(error)) => shared.failure = Some(error.kind()),
            Poll::Pending => {}
        }
        Sent::Queued
    }
}

impl<S: AsyncWrite + Unpin + ?Sized> Shared<S> {
    /// Writes what the outlet has left. Precedes each other use of the write side.
    fn poll_rest(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_flushed = false;
        if let Some(failure) = self.failure {
            return Poll::Ready(Err(failure.into()));
        }
        while !self.rest.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(cx, &self.rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                // An empty slice would keep the memory of the chunk.
                written if written == self.rest.len() => self.rest = Bytes::new(),
                written => self.rest.advance(written),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_rest(cx))?;
        ready!(Pin::new(&mut self.socket).poll_flush(cx))?;
        self.is_flushed = true;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Send + Unpin + 'static> SharedSocket<S> {
    pub(crate) fn new(socket: S) -> (SharedSocket<S>, Outlet) {
        let shared = Arc::new(Mutex::new(Shared { is_flushed: false, rest: Bytes::new(), failure: None, socket }));
        (SharedSocket { shared: shared.clone() }, Outlet(shared))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for SharedSocket<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut lock(&self.shared).socket).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for SharedSocket<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut shared = lock(&self.shared);
        ready!(shared.poll_rest(cx))?;
        Pin::new(&mut shared.socket).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut shared = lock(&self.shared);
        ready!(shared.poll_rest(cx))?;
        Pin::new(&mut shared.socket).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        lock(&self.shared).socket.is_write_vectored()
    }

    /// hyper calls this at the end of each poll of the connection, once its own buffer is empty.
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        lock(&self.shared).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut shared = lock(&self.shared);
        ready!(shared.poll_rest(cx))?;
        Pin::new(&mut shared.socket).poll_shutdown(cx)
    }
}

fn lock<S: ?Sized>(shared: &Mutex<Shared<S>>) -> MutexGuard<'_, Shared<S>> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

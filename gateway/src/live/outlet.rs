//! Lets another task write chunks of a response to an HTTP/1.1 connection, without waking the task of the connection. Knows
//! nothing of streams.
//!
//! hyper and the [`Outlet`] share the socket. Two rules keep their bytes in order:
//! - The outlet writes only after hyper has flushed everything that the response body gave it.
//! - hyper writes only after the rest of the outlet's last chunk.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf, Bytes};
use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A connection of any kind.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Socket for S {}

/// The side of a socket that hyper uses.
pub(crate) struct SharedSocket<S> {
    /// The socket until the outlet needs it. Most connections never need a lock.
    own: Option<S>,
    outlet: Outlet,
}

/// Writes to the connection of a chunked response while its body is pending. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Outlet(Arc<OutletState>);

struct OutletState {
    /// Whether the next flush moves the socket to `shared`.
    is_wanted: AtomicBool,
    shared: Mutex<Shared>,
}

struct Shared {
    /// Whether no bytes wait in hyper, in `rest` or in TLS.
    is_flushed: bool,
    /// What the socket has not accepted of the outlet's last chunk.
    rest: Bytes,
    /// The error of a write of the outlet, which hyper gets with its next write or flush.
    failure: Option<io::ErrorKind>,
    socket: Box<dyn Socket>,
    /// See [`Outlet::take_sent_bytes`].
    sent_bytes: u64,
}

/// Bytes of a body in the chunked transfer coding, ready for any number of connections.
pub(crate) struct EncodedChunk {
    encoded: Bytes,
    body_bytes: u64,
}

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
        // With spare capacity, `Bytes` would allocate again.
        let digits = length.ilog(16) as usize + 1;
        let mut chunk = Vec::with_capacity(digits + length + "\r\n\r\n".len());
        io::Write::write_fmt(&mut chunk, format_args!("{length:X}\r\n")).ok()?;
        pieces.for_each(|piece| chunk.extend_from_slice(piece));
        chunk.extend_from_slice(b"\r\n");
        Some(EncodedChunk { encoded: chunk.into(), body_bytes: length as u64 })
    }
}

impl Outlet {
    /// Refuses chunks until hyper has flushed. The response body must call this whenever it begins to wait.
    pub(crate) fn require_flush(&self) {
        self.0.is_wanted.store(true, Ordering::Relaxed);
        self.lock().is_flushed = false;
    }

    /// Writes a chunk without waiting.
    pub(crate) fn send(&self, chunk: &EncodedChunk) -> Sent {
        let mut shared = self.lock();
        if !shared.is_flushed {
            return Sent::Refused;
        }

        shared.sent_bytes += chunk.body_bytes;

        // No other waker is replaced: hyper does not wait for a flushed socket.
        match shared.poll_send(&mut Context::from_waker(Waker::noop()), &chunk.encoded) {
            Poll::Ready(Ok(())) => return Sent::Whole,
            Poll::Ready(Err(error)) => shared.failure = Some(error.kind()),
            Poll::Pending => {}
        }
        Sent::Queued
    }

    /// The bytes of the body that it has sent since the last call.
    pub(crate) fn take_sent_bytes(&self) -> u64 {
        std::mem::take(&mut self.lock().sent_bytes)
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.shared.lock()
    }
}

impl Shared {
    /// Writes a chunk to a flushed socket, and keeps what the socket does not accept.
    fn poll_send(&mut self, cx: &mut Context<'_>, chunk: &Bytes) -> Poll<io::Result<()>> {
        self.is_flushed = false;

        let written = match Pin::new(&mut self.socket).poll_write(cx, chunk)? {
            Poll::Ready(written) => written,
            Poll::Pending => 0,
        };
        self.rest = chunk.slice(written..);
        self.poll_flush(cx)
    }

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

impl<S: Socket> SharedSocket<S> {
    pub(crate) fn new(socket: S) -> (SharedSocket<S>, Outlet) {
        let unused = Box::new(tokio::io::empty());
        let shared = Shared { is_flushed: false, rest: Bytes::new(), failure: None, socket: unused, sent_bytes: 0 };
        let outlet = Outlet(Arc::new(OutletState { is_wanted: AtomicBool::new(false), shared: Mutex::new(shared) }));
        (SharedSocket { own: Some(socket), outlet: outlet.clone() }, outlet)
    }

    /// Uses the write side, after the rest of the outlet's last chunk.
    fn poll_writer<T>(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut dyn Socket>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if let Some(socket) = &mut self.own {
            return write(Pin::new(socket), cx);
        }
        let mut shared = self.outlet.lock();
        ready!(shared.poll_rest(cx))?;
        write(Pin::new(&mut *shared.socket), cx)
    }
}

impl<S: Socket> AsyncRead for SharedSocket<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match &mut self.own {
            Some(socket) => Pin::new(socket).poll_read(cx, buffer),
            None => Pin::new(&mut self.outlet.lock().socket).poll_read(cx, buffer),
        }
    }
}

impl<S: Socket> AsyncWrite for SharedSocket<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_writer(cx, |socket, cx| socket.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_writer(cx, |socket, cx| socket.poll_write_vectored(cx, parts))
    }

    fn is_write_vectored(&self) -> bool {
        self.own.as_ref().map_or_else(|| self.outlet.lock().socket.is_write_vectored(), S::is_write_vectored)
    }

    /// hyper calls this at the end of each poll of the connection, once its own buffer is empty.
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let SharedSocket { own, outlet } = self.get_mut();
        if let Some(socket) = own.take_if(|_| outlet.0.is_wanted.load(Ordering::Relaxed)) {
            outlet.lock().socket = Box::new(socket);
        }
        match own {
            Some(socket) => Pin::new(socket).poll_flush(cx),
            None => outlet.lock().poll_flush(cx),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_writer(cx, |socket, cx| socket.poll_shutdown(cx))
    }
}

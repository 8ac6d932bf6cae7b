//! Closes connections that send no request, do not finish a request head, or do not read their response. Each
//! connection has one timer that fires rarely, instead of one that is set and cleared for each request. Requests do not read
//! the clock: a limit counts from the first check after them.
//!
//! Blocked writes are measured below TLS, because TLS buffers bytes that the client has not read.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, sleep};

use super::busy_poll::BusyPoll;

/// The timeouts of a connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// From the first byte of a request head to its end.
    pub(super) header: Duration,
    /// From the end of a response to the first byte of the next request.
    pub(super) idle: Duration,
    /// While the client does not accept any of the bytes to send.
    pub(super) write: Duration,
}

/// The longest interval between two checks, and so the precision of the limits.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// The longest idle time, and the longest TLS handshake, while other connections wait for a place.
pub(super) const CROWDED_IDLE: Duration = Duration::from_secs(2);

/// Tracks the activity of one connection.
#[derive(Debug, Clone)]
pub(super) struct Watchdog(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    limits: Limits,
    opened_at: Instant,
    /// Requests whose response is not sent completely.
    requests: AtomicUsize,
    /// Whether bytes have arrived since the last request.
    head_begun: AtomicBool,
    /// Whether `requests` or `head_begun` has changed since the last check, or a blocked client has accepted bytes.
    was_active: AtomicBool,
    /// Since when the client accepts no bytes, in milliseconds after `opened_at`; [`NEVER`] while it does.
    blocked_since_ms: AtomicU64,
    /// On HTTP/2, frames arrive between requests, so bytes do not mark the start of a head.
    is_http2: AtomicBool,
}

const NEVER: u64 = u64::MAX;
/// The first bytes of an HTTP/2 connection.
const HTTP2_PREFACE: &[u8] = b"PRI ";

impl Inner {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.opened_at.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn touch(&self) {
        self.was_active.store(true, Ordering::Relaxed);
    }

    /// Whether the connection is idle between two requests. Never true for HTTP/2.
    fn waits_for_request(&self) -> bool {
        self.requests.load(Ordering::Relaxed) == 0
            && !self.head_begun.load(Ordering::Relaxed)
            && !self.is_http2.load(Ordering::Relaxed)
    }

    /// The time until a limit is exceeded; `None` if none applies. `active_at` is the last check that found activity.
    fn time_left(&self, active_at: &mut Instant, is_crowded: bool) -> Option<Duration> {
        // Checked first: hyper may still send the end of a response whose body it has taken.
        let blocked_since = self.blocked_since_ms.load(Ordering::Relaxed);
        if blocked_since != NEVER {
            let waited = Duration::from_millis(self.now_ms().saturating_sub(blocked_since));
            return Some(self.limits.write.saturating_sub(waited));
        }
        if self.requests.load(Ordering::Acquire) > 0 {
            return None;
        }
        if self.was_active.swap(false, Ordering::Relaxed) {
            *active_at = Instant::now();
        }
        let idle = if is_crowded { self.limits.idle.min(CROWDED_IDLE) } else { self.limits.idle };
        let limit = if self.head_begun.load(Ordering::Relaxed) { self.limits.header } else { idle };
        Some(limit.saturating_sub(active_at.elapsed()))
    }

    fn record_write<T>(&self, written: &Poll<T>) {
        let blocked = self.blocked_since_ms.load(Ordering::Relaxed) != NEVER;
        match written {
            Poll::Ready(_) if blocked => {
                self.blocked_since_ms.store(NEVER, Ordering::Relaxed);
                self.touch();
            }
            Poll::Pending if !blocked => self.blocked_since_ms.store(self.now_ms(), Ordering::Relaxed),
            _ => {}
        }
    }
}

impl Watchdog {
    /// Tracks a connection that opens now.
    pub(super) fn new(limits: Limits) -> Watchdog {
        Watchdog(Arc::new(Inner {
            limits,
            opened_at: Instant::now(),
            requests: AtomicUsize::new(0),
            head_begun: AtomicBool::new(false),
            was_active: AtomicBool::new(false),
            blocked_since_ms: AtomicU64::new(NEVER),
            is_http2: AtomicBool::new(false),
        }))
    }

    /// Records a request. It is in flight until the returned guard is dropped.
    pub(super) fn request(&self) -> InFlightRequest {
        self.0.requests.fetch_add(1, Ordering::Relaxed);
        self.0.head_begun.store(false, Ordering::Relaxed);
        InFlightRequest(self.0.clone())
    }

    /// Returns when the connection has exceeded a limit. `is_crowded` tells whether other connections wait for its place.
    pub(super) async fn expired(&self, is_crowded: impl Fn() -> bool) {
        let Limits { header, idle, write } = self.0.limits;
        let interval = (header.min(idle).min(write) / 4).clamp(Duration::from_millis(10), CHECK_INTERVAL_MAX);
        // The time of a TLS handshake does not count.
        let mut active_at = Instant::now();
        loop {
            match self.0.time_left(&mut active_at, is_crowded()).unwrap_or(interval) {
                Duration::ZERO => return,
                left => sleep(left.min(interval)).await,
            }
        }
    }
}

/// Keeps a request in flight until it is dropped.
pub(super) struct InFlightRequest(Arc<Inner>);

impl Drop for InFlightRequest {
    fn drop(&mut self) {
        self.0.touch();
        self.0.requests.fetch_sub(1, Ordering::Release);
    }
}

/// Reports the bytes of requests to the watchdog. With TLS it reads from the decrypted side.
#[derive(Debug)]
pub(super) struct WatchedRequests<S> {
    socket: S,
    watchdog: Watchdog,
    busy_poll: BusyPoll,
}

impl<S> WatchedRequests<S> {
    pub(super) fn new(socket: S, watchdog: &Watchdog) -> WatchedRequests<S> {
        let busy_poll = BusyPoll::new();
        WatchedRequests { socket, watchdog: watchdog.clone(), busy_poll }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WatchedRequests<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.socket).poll_read(cx, buffer))?;
        let WatchedRequests { watchdog: Watchdog(inner), busy_poll, .. } = &mut *self;
        let read = &buffer.filled()[before..];
        if read.starts_with(HTTP2_PREFACE) && inner.requests.load(Ordering::Relaxed) == 0 {
            inner.is_http2.store(true, Ordering::Relaxed);
        }
        if !read.is_empty() && inner.waits_for_request() {
            inner.head_begun.store(true, Ordering::Relaxed);
            inner.touch();
            busy_poll.request_began();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WatchedRequests<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // hyper flushes at the end of each poll of the connection.
        if self.watchdog.0.waits_for_request() {
            self.busy_poll.wait_for_request(cx);
        }
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, parts)
    }
}

/// Reports to the watchdog whether the client accepts bytes. It writes to the network directly: TLS has a buffer, which accepts
/// bytes that the client does not.
#[derive(Debug)]
pub(super) struct WatchedWrites<S> {
    socket: S,
    watchdog: Watchdog,
}

impl<S> WatchedWrites<S> {
    pub(super) fn new(socket: S, watchdog: &Watchdog) -> WatchedWrites<S> {
        WatchedWrites { socket, watchdog: watchdog.clone() }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WatchedWrites<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WatchedWrites<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write(cx, bytes);
        self.watchdog.0.record_write(&written);
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write_vectored(cx, parts);
        self.watchdog.0.record_write(&written);
        written
    }
}

#[cfg(test)]
mod tests;

//! Explains why a request head is too large. hyper refuses such a request itself, with an empty body, and has no hook for that. So
//! this replaces hyper's response on its way to the socket.

mod origin;

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};
use ursula_protocol::ProtocolError;

use super::HEAD_BYTES_MAX;
use crate::app::App;
use origin::OriginSearch;

/// How hyper's responses begin. The second is for a long URL that arrived at once. No handler has these statuses.
const STATUS_LINES: [&[u8]; 2] = [b"HTTP/1.1 431 ", b"HTTP/1.1 414 "];
/// How long a refusal waits for the rest of the head, which has the origin if the URL is what is too long.
const ORIGIN_WAIT: Duration = Duration::from_secs(1);

/// A socket on which the refusal of an oversized head has a body.
pub(super) struct ExplainedRefusals<S> {
    socket: S,
    gateway: Arc<App>,
    /// The bytes that were read since the last write.
    unanswered: usize,
    /// The origin of the request in these bytes. `None` if responses do not depend on it.
    origin: Option<OriginSearch>,
    /// Present while the refusal waits for the origin.
    deadline: Option<Pin<Box<Sleep>>>,
    /// What the socket has not accepted of the replacement.
    rest: Bytes,
}

impl<S: AsyncRead + AsyncWrite + Unpin> ExplainedRefusals<S> {
    pub(super) fn new(socket: S, gateway: Arc<App>) -> ExplainedRefusals<S> {
        let origin = gateway.cors.origin(&http::HeaderMap::new()).map(|_| OriginSearch::default());
        ExplainedRefusals { socket, gateway, unanswered: 0, origin, deadline: None, rest: Bytes::new() }
    }

    /// Replaces `bytes` if they are the refusal. Only the first bytes after a large request can be that, so the content of a stream is
    /// not mistaken for it. The head may have begun together with an earlier request.
    fn replaces(&mut self, bytes: &[u8]) -> bool {
        let is_refusal = std::mem::take(&mut self.unanswered) >= HEAD_BYTES_MAX / 2
            && STATUS_LINES.iter().any(|line| bytes.starts_with(line))
            && bytes.ends_with(b"\r\n\r\n");
        if is_refusal {
            self.deadline = Some(Box::pin(sleep(ORIGIN_WAIT)));
        } else if let Some(origin) = &mut self.origin {
            *origin = OriginSearch::default();
        }
        is_refusal
    }

    /// Reads on until the origin is known, or cannot be.
    fn poll_origin(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let (Some(origin), Some(deadline)) = (&mut self.origin, &mut self.deadline) else { return Poll::Ready(()) };
        while !origin.is_over() && deadline.as_mut().poll(cx).is_pending() {
            let mut bytes = [0; 4096];
            let mut buffer = ReadBuf::new(&mut bytes);
            match ready!(Pin::new(&mut self.socket).poll_read(cx, &mut buffer)) {
                Ok(()) if !buffer.filled().is_empty() => origin.read(buffer.filled()),
                Ok(()) | Err(_) => break,
            }
        }
        Poll::Ready(())
    }

    fn poll_rest(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_origin(cx));
        if self.deadline.take().is_some() {
            self.rest = refusal(&self.gateway, &self.origin.take().unwrap_or_default().headers());
        }
        while !self.rest.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(cx, &self.rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.rest.advance(written),
            }
        }
        Poll::Ready(Ok(()))
    }
}

/// The whole response.
fn refusal(gateway: &App, request: &http::HeaderMap) -> Bytes {
    let (mut head, body) = ursula_protocol::rejection(&ProtocolError::HeadTooLarge).into_parts();
    if let Some(origin) = gateway.cors.origin(request) {
        gateway.cors.apply(origin, &mut head.headers);
    }
    let start = format!("HTTP/1.1 {}\r\nconnection: close\r\ncontent-length: {}\r\n", head.status, body.len());
    let mut response = start.into_bytes();
    for (name, value) in &head.headers {
        response.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
    }
    [&response, &b"\r\n"[..], &body].concat().into()
}

impl<S: AsyncRead + Unpin> AsyncRead for ExplainedRefusals<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        // hyper checks the size of a head only between reads, and its buffer can have more room. So one read ends at the limit.
        let limit = match HEAD_BYTES_MAX.saturating_sub(self.unanswered) {
            0 => u64::MAX,
            left => left as u64,
        };
        let mut limited = (&mut self.socket).take(limit);

        let before = buffer.filled().len();
        ready!(Pin::new(&mut limited).poll_read(cx, buffer))?;

        self.unanswered = self.unanswered.saturating_add(buffer.filled().len() - before);
        if let Some(origin) = &mut self.origin {
            origin.read(&buffer.filled()[before..]);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for ExplainedRefusals<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.replaces(bytes) {
            true => Poll::Ready(Ok(bytes.len())),
            false => Pin::new(&mut self.socket).poll_write(cx, bytes),
        }
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match parts.first() {
            Some(first) if self.replaces(first) => Poll::Ready(Ok(first.len())),
            _ => Pin::new(&mut self.socket).poll_write_vectored(cx, parts),
        }
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_rest(cx))?;
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_rest(cx))?;
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

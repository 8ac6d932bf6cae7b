//! Response bodies on their way to the connection.
//!
//! They are sent with ordinary writes. `vmsplice` does not report when the kernel has finished with a page, so a reused page
//! could show a client another stream. `sendfile` would need the hot buffer in a file, and neither helps with TLS.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::{Buf, Bytes};
use http::{Extensions, Response};
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use ursula_common::budget::Reservation;

use super::watchdog::InFlightRequest;
use crate::http::quotas::ReaderPermits;

/// The largest chunk given to the connection at once. Each write ends with a short segment and wakes the client.
const CHUNK_BYTES_MAX: usize = 1 << 20;
/// The largest chunk that may be the last one, which the connection keeps after the reservation has ended.
const LAST_CHUNK_BYTES_MAX: usize = 256 << 10;

/// The reservations of a response, as one of its extensions.
#[derive(Clone, Default)]
struct Reservations(Vec<Arc<Reservation>>);

/// Keeps a reservation until the client has received the body of a response.
pub(crate) fn hold_until_sent<B>(response: &mut Response<B>, reservation: Reservation) {
    let reservations: &mut Reservations = response.extensions_mut().get_or_insert_default();
    reservations.0.push(Arc::new(reservation));
}

/// A response body that keeps its request in flight, and holds its reservations and the permits of a live reader.
/// It hands out limited chunks: hyper buffers all that it can get, and would drop the body long before the client has received
/// it.
pub(super) struct ResponseBody {
    body: Body,
    /// The rest of the last frame of `body`.
    rest: Bytes,
    _in_flight: InFlightRequest,
    _reservations: Option<Reservations>,
    _permits: Option<ReaderPermits>,
}

impl ResponseBody {
    /// `extensions` are those of the response.
    pub(super) fn new(body: Body, in_flight: InFlightRequest, extensions: &mut Extensions) -> ResponseBody {
        ResponseBody {
            body,
            rest: Bytes::new(),
            _in_flight: in_flight,
            _reservations: extensions.remove(),
            _permits: extensions.remove(),
        }
    }
}

impl HttpBody for ResponseBody {
    type Data = Chunk;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Chunk>, axum::Error>>> {
        let mut chunk = Chunk::default();
        // A body with a known size is complete, so its frames may be joined. Events are flushed one by one.
        let left = HttpBody::size_hint(&*self).exact().map(|left| usize::try_from(left).unwrap_or(usize::MAX));
        let before_last = left.unwrap_or(0).saturating_sub(LAST_CHUNK_BYTES_MAX);
        let bytes_max = before_last.clamp(LAST_CHUNK_BYTES_MAX, CHUNK_BYTES_MAX);
        loop {
            if self.rest.is_empty() {
                match Pin::new(&mut self.body).poll_frame(cx) {
                    // Responses have no trailers.
                    Poll::Ready(Some(frame)) => self.rest = frame?.into_data().unwrap_or_default(),
                    _ if chunk.has_remaining() => break,
                    Poll::Ready(None) => return Poll::Ready(None),
                    Poll::Pending => return Poll::Pending,
                }
            }
            let len = self.rest.len().min(bytes_max - chunk.remaining());
            chunk.push(self.rest.split_to(len));
            if left.is_none() || chunk.remaining() == bytes_max {
                break;
            }
        }
        Poll::Ready(Some(Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let (body, rest) = (HttpBody::size_hint(&self.body), self.rest.len() as u64);
        let mut hint = SizeHint::new();
        hint.set_lower(body.lower() + rest);
        if let Some(upper) = body.upper() {
            hint.set_upper(upper + rest);
        }
        hint
    }
}

/// Pieces that are sent with one system call. A single piece, such as an event, needs no allocation.
#[derive(Debug, Default)]
pub(super) struct Chunk {
    first: Bytes,
    others: VecDeque<Bytes>,
    len: usize,
}

impl Chunk {
    fn push(&mut self, piece: Bytes) {
        self.len += piece.len();
        match self.first.is_empty() {
            true => self.first = piece,
            false => self.others.push_back(piece),
        }
    }
}

impl Buf for Chunk {
    fn remaining(&self) -> usize {
        self.len
    }

    fn chunk(&self) -> &[u8] {
        &self.first
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let pieces = std::iter::once(&self.first).chain(&self.others).filter(|piece| !piece.is_empty());
        slices.iter_mut().zip(pieces).map(|(slice, piece)| *slice = IoSlice::new(piece)).count()
    }

    fn advance(&mut self, mut bytes: usize) {
        self.len -= bytes;
        while bytes >= self.first.len() {
            bytes -= self.first.len();
            let Some(next) = self.others.pop_front() else {
                self.first.clear();
                return;
            };
            self.first = next;
        }
        self.first.advance(bytes);
    }
}

#[cfg(test)]
mod tests;

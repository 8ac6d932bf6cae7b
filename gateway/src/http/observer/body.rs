//! The body of a response that is large or has no end: counts its bytes, and continues the phases of its request.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};

use super::{Observed, Observer};
use crate::live::outlet::Outlet;
use crate::services::traffic::{Account, OpenResponse};
use crate::timing::Phase;

/// Frames are counted in pieces of this size, as the connection takes them. So an abandoned response does not count in full.
const PIECE_BYTES: usize = 256 << 10;

pub(super) struct ObservedBody {
    body: Body,
    /// What is left of its last frame.
    rest: Bytes,
    observer: Arc<Observer>,
    open: Arc<OpenResponse>,
    /// `None` once an event stream has caught up: from then on it mostly waits, and needs no memory for that.
    observed: Option<Box<Observed>>,
}

impl ObservedBody {
    pub(super) fn new(
        body: Body,
        observer: Arc<Observer>,
        observed: Observed,
        account: Account,
        outlet: Option<Outlet>,
    ) -> ObservedBody {
        let is_event_stream = observed.is_live && body.size_hint().exact().is_none();
        let open = observer.traffic.open(account, is_event_stream, outlet);

        ObservedBody { body, rest: Bytes::new(), observer, open, observed: Some(Box::new(observed)) }
    }

    fn end_timing(&mut self) {
        if let Some(mut observed) = self.observed.take() {
            let took = observed.stopwatch.read();
            self.observer.explain(&observed, took);
        }
    }
}

impl HttpBody for ObservedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let ObservedBody { body, rest, open, observed, .. } = &mut *self;
        let mut poll = || poll_piece(body, rest, cx);
        let polled = match observed {
            Some(observed) => observed.stopwatch.poll(observed.unnamed_phase(), poll),
            None => poll(),
        };

        let Poll::Ready(frame) = &polled else {
            if observed.as_ref().is_some_and(|observed| observed.stopwatch.phase() == Phase::Idle) {
                self.end_timing();
            }
            return polled;
        };

        let bytes = frame.iter().flatten().find_map(Frame::data_ref).map_or(0, |data| data.len() as u64);
        open.add_sent(bytes);
        if let Some(observed) = observed {
            observed.sent_bytes += bytes;
            observed.stopwatch.enter(Phase::Send);
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint() + SizeHint::with_exact(self.rest.len() as u64)
    }
}

impl Drop for ObservedBody {
    fn drop(&mut self) {
        self.end_timing();
        self.observer.traffic.close(&self.open);
    }
}

fn poll_piece(
    body: &mut Body,
    rest: &mut Bytes,
    cx: &mut Context<'_>,
) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
    let first_piece = |rest: &mut Bytes| rest.split_to(rest.len().min(PIECE_BYTES));
    if !rest.is_empty() {
        return Poll::Ready(Some(Ok(Frame::data(first_piece(rest)))));
    }

    Pin::new(body).poll_frame(cx).map_ok(|frame| {
        frame.map_data(|data| {
            *rest = data;
            first_piece(rest)
        })
    })
}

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

pub(super) struct ObservedBody {
    body: Body,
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

        ObservedBody { body, observer, open, observed: Some(Box::new(observed)) }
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
        let ObservedBody { body, open, observed, .. } = &mut *self;
        let mut poll = || Pin::new(&mut *body).poll_frame(cx);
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
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for ObservedBody {
    fn drop(&mut self) {
        self.end_timing();
        self.observer.traffic.close(&self.open);
    }
}

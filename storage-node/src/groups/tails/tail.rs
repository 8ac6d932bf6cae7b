//! One tail on its core: its position and its credit, and whether new bytes go into the shared frame.

use std::sync::{Arc, Weak};

use ursula_common::wire::reply;
use ursula_common::{Error, GroupId, Offset, RecordEnd, StreamId};
use ursula_proto::v1;
use ursula_proto::v1::tail_end::Reason;

use super::outbox::{CHANGE_BYTES, Outbox};
use crate::groups::hot::{Ends, HotBuffer};

/// More bytes would delay the other tails of the call, so the gateway reads them as a page.
pub(super) const CHANGE_DATA_MAX: u64 = 64 << 10;

/// A tail that is dropped before its end tells its gateway that this node cannot serve it.
#[derive(Debug)]
pub(crate) struct Tail {
    /// The stream incarnation.
    pub(crate) stream: StreamId,
    /// Its number in its call.
    number: u64,
    next: Offset,
    credit_bytes: u64,
    with_records: bool,
    /// Whether the gateway waits to hear that it is up to date, even without new bytes.
    wants_status: bool,
    outbox: Arc<Outbox>,
    /// Has no owner once either side has ended the tail.
    guard: Weak<()>,
}

/// The call's side of a tail. Dropping it closes the tail.
pub(crate) type TailGuard = Arc<()>;

/// Where a stream ends now.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StreamEnd {
    pub(crate) offset: Offset,
    pub(crate) is_closed: bool,
}

/// The replica that sends changes.
pub(crate) struct Source<'a> {
    pub(crate) hot: &'a HotBuffer,
    pub(crate) group: GroupId,
    /// Whether its state certainly includes all acknowledged ops.
    pub(crate) is_confirmed: bool,
}

impl Tail {
    pub(crate) fn new(
        number: u64,
        request: &v1::TailRequest,
        credit_bytes: u64,
        outbox: Arc<Outbox>,
    ) -> (Tail, TailGuard) {
        let guard = TailGuard::default();
        let tail = Tail {
            stream: StreamId(request.stream_id),
            number,
            next: Offset(request.from),
            credit_bytes,
            with_records: request.with_records,
            wants_status: request.tell_up_to_date,
            outbox,
            guard: Arc::downgrade(&guard),
        };
        (tail, guard)
    }

    /// The offset after the last change.
    pub(crate) fn next(&self) -> Offset {
        self.next
    }

    /// Whether the node has ended the tail, or the gateway has closed it.
    pub(crate) fn has_ended(&self) -> bool {
        self.guard.strong_count() == 0
    }

    /// Sends all that the gateway lacks as one change, or else ends the tail. `end` must not be before its position.
    pub(crate) fn send(&mut self, end: StreamEnd, source: &Source<'_>) {
        let bytes = end.offset.0 - self.next.0;
        let has_news = bytes > 0 || end.is_closed || (self.wants_status && source.is_confirmed);
        if !has_news || self.has_ended() {
            return;
        }

        let pieces = source.hot.since(source.group, self.stream, self.next);
        if bytes > CHANGE_DATA_MAX || (bytes > 0 && pieces.is_none()) {
            return self.end(Some(Reason::ReadUntil(end.offset.0)));
        }

        let change = v1::TailChange {
            tail: self.number,
            start: self.next.0,
            bytes,
            closed: end.is_closed,
            // Every replica that knows of the close knows the end of the stream.
            up_to_date: end.is_closed || source.is_confirmed,
            records: self.records(source),
        };
        if !self.outbox.add(change, pieces.into_iter().flatten()) {
            return self.end(None);
        }

        self.next = end.offset;
        self.wants_status = false;
        self.credit_bytes = self.credit_bytes.saturating_sub(bytes + CHANGE_BYTES as u64);

        if end.is_closed {
            self.guard = Weak::new();
        } else if self.credit_bytes == 0 {
            self.end(None);
        }
    }

    /// Ends the tail with an error.
    pub(crate) fn fail(mut self, error: Error) {
        self.end(Some(failure(error)));
    }

    fn end(&mut self, reason: Option<Reason>) {
        if !self.has_ended() {
            self.guard = Weak::new();
            self.outbox.end(v1::TailEnd { tail: self.number, reason });
        }
    }

    fn records(&self, source: &Source<'_>) -> Vec<v1::Record> {
        if !self.with_records {
            return Vec::new();
        }

        let range = source.hot.read(source.group, self.stream, self.next, None, usize::MAX, Ends::All);
        range.ends.into_iter().map(|RecordEnd { end, time }| v1::Record { end: end.0, time_ms: time.0 }).collect()
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        if !self.has_ended() {
            self.end(Some(failure(Error::Unavailable)));
        }
    }
}

fn failure(error: Error) -> Reason {
    Reason::Failure(reply::encode(&Err(error)).into())
}

//! The next frame of a call for tails. All cores add to it, and the call takes it when its connection has room.

use std::task::{Context, Poll, Waker};

use metrics::Gauge;
use parking_lot::{Mutex, MutexGuard};
use ursula_proto::v1;

/// A frame with this many bytes of changes takes no further one. Each tail can still add its end.
pub(super) const FRAME_BYTES_MAX: usize = 2 << 20;
/// What a change counts beside its data and its records.
pub(super) const CHANGE_BYTES: usize = 64;

/// See the documentation of the module.
#[derive(Debug)]
pub(crate) struct Outbox {
    next: Mutex<NextFrame>,
    /// The bytes of changes in all outboxes of the node.
    gauge: Gauge,
}

#[derive(Debug, Default)]
struct NextFrame {
    /// Without its data.
    frame: v1::TailFrame,
    data: Vec<u8>,
    /// The memory of the changes.
    bytes: usize,
    /// The call, while it waits for a frame.
    waker: Option<Waker>,
}

impl Outbox {
    pub(crate) fn new(gauge: Gauge) -> Outbox {
        Outbox { next: Mutex::default(), gauge }
    }

    /// Tells the gateway that the order for a tail has arrived.
    pub(crate) fn accept(&self, tail: u64) {
        let mut next = self.next.lock();
        next.frame.accepted.push(tail);
        wake(next);
    }

    /// Adds a change with its bytes. Returns `false` if the frame is full.
    pub(super) fn add<'a>(&self, change: v1::TailChange, pieces: impl Iterator<Item = &'a [u8]>) -> bool {
        let mut next = self.next.lock();
        if next.bytes >= FRAME_BYTES_MAX {
            return false;
        }

        let bytes = CHANGE_BYTES + change.bytes as usize + size_of_val(change.records.as_slice());
        next.bytes += bytes;
        self.gauge.increment(bytes as f64);

        pieces.for_each(|piece| next.data.extend_from_slice(piece));
        next.frame.changes.push(change);
        wake(next);
        true
    }

    pub(super) fn end(&self, end: v1::TailEnd) {
        let mut next = self.next.lock();
        next.frame.ends.push(end);
        wake(next);
    }

    /// Takes the frame, once it has anything.
    pub(crate) fn poll_frame(&self, context: &Context<'_>) -> Poll<v1::TailFrame> {
        let mut next = self.next.lock();
        let v1::TailFrame { accepted, changes, ends, .. } = &next.frame;
        if accepted.is_empty() && changes.is_empty() && ends.is_empty() {
            next.waker = Some(context.waker().clone());
            return Poll::Pending;
        }

        let NextFrame { frame, data, bytes, .. } = std::mem::take(&mut *next);
        self.gauge.decrement(bytes as f64);
        Poll::Ready(v1::TailFrame { data: data.into(), ..frame })
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        self.gauge.decrement(self.next.get_mut().bytes as f64);
    }
}

fn wake(mut next: MutexGuard<'_, NextFrame>) {
    let waker = next.waker.take();
    drop(next);

    if let Some(waker) = waker {
        waker.wake();
    }
}

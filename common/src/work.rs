//! Counts the work of a computation whose size a client chooses, and divides it into slices.
//!
//! The computation is a future that waits for nothing but its [`Meter`]. Each poll does one slice, so the caller decides on which
//! thread the next one runs, and whether it runs at all. A unit of work is a look at one byte: about a nanosecond.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

/// The work of one slice: about as much as it costs to wake another thread.
pub const SLICE: usize = 32 << 10;

/// The work of one computation.
#[derive(Debug, Default)]
pub struct Meter {
    used: usize,
    /// The work before the current slice.
    before_slice: usize,
}

impl Meter {
    /// All work so far.
    pub fn used(&self) -> usize {
        self.used
    }

    /// Counts work that was done, and pauses if that completes a slice.
    pub fn spend(&mut self, work: usize) -> impl Future<Output = ()> + use<> {
        self.used = self.used.saturating_add(work);
        let mut pauses = self.used - self.before_slice >= SLICE;
        if pauses {
            self.before_slice = self.used;
        }
        poll_fn(move |context| {
            if !std::mem::take(&mut pauses) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
    }
}

/// Does the next slice of a computation. Returns its result after the last one.
pub fn advance<F: Future + ?Sized>(computation: Pin<&mut F>) -> Option<F::Output> {
    match computation.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => Some(result),
        Poll::Pending => None,
    }
}

/// Does all slices at once. Only for input that is known to be small.
pub fn finish<T>(computation: impl Future<Output = T>) -> T {
    let mut computation = pin!(computation);
    loop {
        if let Some(result) = advance(computation.as_mut()) {
            return result;
        }
    }
}

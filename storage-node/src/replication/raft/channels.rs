//! Channels for a single thread. openraft sends itself a dozen messages for each entry, most without a waiting reader.
//! The thread-safe channels of tokio would cost a tenth of an append.

mod mpsc;
mod oneshot;
mod watch;

use std::cell::{Cell, RefCell};
use std::task::{Context, Waker};

pub(super) use {mpsc::Mpsc, oneshot::Oneshot, watch::Watch};

/// Tasks that wait for the other end of a channel.
#[derive(Debug, Default)]
struct Waiters {
    wakers: RefCell<Vec<Waker>>,
    /// The other end is dropped.
    closed: Cell<bool>,
}

impl Waiters {
    fn add(&self, context: &Context<'_>) {
        let mut wakers = self.wakers.borrow_mut();
        if !wakers.iter().any(|waker| waker.will_wake(context.waker())) {
            wakers.push(context.waker().clone());
        }
    }

    fn wake(&self) {
        // Waking a task may drop it, and with it ends of channels: the list must not be borrowed meanwhile.
        let next = || self.wakers.borrow_mut().pop();
        while let Some(waker) = next() {
            waker.wake();
        }
    }

    fn close(&self) {
        self.closed.set(true);
        self.wake();
    }

    fn is_closed(&self) -> bool {
        self.closed.get()
    }
}

//! Polls a future only after it has been woken. The task of a connection is woken several times for each request, and would
//! poll its timer and the signal to drain each time.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

/// The waker of the future.
struct Signal {
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::SeqCst);
        self.task.wake();
    }
}

/// Awaits a future. Other wake-ups of the task cost two comparisons.
pub(super) async fn when_woken<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    let signal = Arc::new(Signal { is_woken: AtomicBool::new(true), task: AtomicWaker::new() });
    let waker = Waker::from(signal.clone());
    let mut registered = Waker::noop().clone();
    poll_fn(|cx| {
        if !signal.is_woken.load(Ordering::SeqCst) && registered.will_wake(cx.waker()) {
            return Poll::Pending;
        }
        // In this order, a wake-up either reaches the task or precedes the poll.
        signal.is_woken.swap(false, Ordering::SeqCst);
        registered.clone_from(cx.waker());
        signal.task.register(&registered);
        future.as_mut().poll(&mut Context::from_waker(&waker))
    })
    .await
}

#[cfg(test)]
mod tests;

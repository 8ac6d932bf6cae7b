//! Ends the sync cycle of a core with one flush: its log, links and lanes wait until none of its tasks is ready, and then
//! each writes once. Needs no hook of a thread, so it is the same in a simulation.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;
use futures_util::{Stream, StreamExt, stream};
use tokio::task::{LocalSet, yield_now};

/// A core that is never idle flushes after this many polls of its task set. Each runs up to 61 tasks.
const BUSY_POLLS_MAX: u32 = 4;

thread_local! {
    /// The tasks that wait for the flush of the core that is running. `None` outside of a core.
    static WAITING: RefCell<Option<Vec<Waker>>> = const { RefCell::new(None) };
}

/// Runs the tasks of a core until all have ended.
pub(super) async fn run_with_flushes(tasks: LocalSet) {
    let ready = Arc::<Ready>::default();
    let mut core = CoreTasks { tasks, waker: ready.clone().into(), ready, waiting: Vec::new(), busy_polls: 0 };
    poll_fn(|context| core.poll(context)).await;
}

/// Waits for the next flush of the calling core.
pub(crate) async fn next_flush() {
    let is_deferred = poll_fn(|context| Poll::Ready(defer(context.waker()))).await;
    if is_deferred {
        let mut is_woken = false;
        poll_fn(|_| if std::mem::replace(&mut is_woken, true) { Poll::Ready(()) } else { Poll::Pending }).await;
    } else {
        yield_now().await;
    }
}

/// A stream whose reader learns only at the flush of a core of what that core has put into it.
pub(crate) fn read_at_flush<S: Stream + Unpin>(mut items: S) -> impl Stream<Item = S::Item> {
    let reader = Arc::<Deferred>::default();
    let waker = Waker::from(reader.clone());

    stream::poll_fn(move |context| {
        reader.0.register(context.waker());
        items.poll_next_unpin(&mut Context::from_waker(&waker))
    })
}

/// Wakes a task at the next flush. Returns false outside of a core.
fn defer(waker: &Waker) -> bool {
    // The variable is gone if a task is dropped while its thread ends.
    let deferred = WAITING.try_with(|waiting| waiting.borrow_mut().as_mut().map(|waiting| waiting.push(waker.clone())));
    deferred.is_ok_and(|deferred| deferred.is_some())
}

/// Wakes its task at the flush of the core that has caused it.
#[derive(Default)]
struct Deferred(AtomicWaker);

impl Wake for Deferred {
    fn wake(self: Arc<Self>) {
        if let Some(task) = self.0.take().filter(|task| !defer(task)) {
            task.wake();
        }
    }
}

/// Notes that a task of the core is ready.
#[derive(Default)]
struct Ready {
    is_set: AtomicBool,
    runner: AtomicWaker,
}

impl Wake for Ready {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_set.store(true, Ordering::SeqCst);
        self.runner.wake();
    }
}

struct CoreTasks {
    tasks: LocalSet,
    ready: Arc<Ready>,
    /// Sets `ready`.
    waker: Waker,
    waiting: Vec<Waker>,
    /// Polls since the last flush.
    busy_polls: u32,
}

impl CoreTasks {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        // The runner is woken at the end, and only if tasks are still ready then.
        drop(self.ready.runner.take());

        let mut ended = self.poll_tasks();
        if ended.is_pending() && self.flush_if_due() && self.is_ready() {
            // The writer of the log is one of the tasks. It need not wait for the sockets.
            ended = self.poll_tasks();
            self.flush_if_due();
        }

        self.ready.runner.register(context.waker());
        if self.is_ready() {
            context.waker().wake_by_ref();
        }
        ended
    }

    fn poll_tasks(&mut self) -> Poll<()> {
        self.ready.is_set.store(false, Ordering::SeqCst);
        self.busy_polls += 1;

        let outer = WAITING.replace(Some(std::mem::take(&mut self.waiting)));
        let ended = Pin::new(&mut self.tasks).poll(&mut Context::from_waker(&self.waker));
        self.waiting = WAITING.replace(outer).unwrap_or_default();
        ended
    }

    /// Returns whether it has flushed.
    fn flush_if_due(&mut self) -> bool {
        if self.is_ready() && self.busy_polls < BUSY_POLLS_MAX {
            return false;
        }

        self.busy_polls = 0;
        self.waiting.drain(..).for_each(Waker::wake);
        true
    }

    fn is_ready(&self) -> bool {
        self.ready.is_set.load(Ordering::SeqCst)
    }
}

impl Drop for CoreTasks {
    /// Readers outside of the core must not wait for a flush that never comes.
    fn drop(&mut self) {
        self.waiting.drain(..).for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests;

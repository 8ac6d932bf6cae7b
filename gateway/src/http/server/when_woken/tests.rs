//! When the future is polled, and which task is woken.

use std::sync::atomic::AtomicUsize;

use futures_util::FutureExt;
use tokio::sync::oneshot;

use super::*;

/// Counts the wake-ups of a task.
#[derive(Default)]
struct Task(AtomicUsize);

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

fn poll<F: Future + Unpin>(future: &mut F, waker: &Waker) -> Poll<F::Output> {
    future.poll_unpin(&mut Context::from_waker(waker))
}

#[test]
fn polls_only_after_a_wake_up() {
    let (sender, mut receiver) = oneshot::channel();
    let polls = AtomicUsize::new(0);
    let mut future = pin!(when_woken(poll_fn(|cx| {
        polls.fetch_add(1, Ordering::Relaxed);
        receiver.poll_unpin(cx)
    })));
    let task = Arc::<Task>::default();
    let waker = Waker::from(task.clone());
    assert!((0..10).all(|_| poll(&mut future, &waker).is_pending()));
    assert_eq!(polls.load(Ordering::Relaxed), 1);
    sender.send(7).expect("a receiver");
    assert_eq!(task.0.load(Ordering::Relaxed), 1);
    assert_eq!(poll(&mut future, &waker), Poll::Ready(Ok(7)));
}

#[test]
fn wakes_the_task_that_polled_last() {
    let (sender, receiver) = oneshot::channel();
    let mut future = pin!(when_woken(receiver));
    let tasks = [Arc::<Task>::default(), Arc::default()];
    for task in &tasks {
        assert!(poll(&mut future, &Waker::from(task.clone())).is_pending());
    }
    sender.send(()).expect("a receiver");
    assert_eq!(tasks.map(|task| task.0.load(Ordering::Relaxed)), [0, 1]);
}

//! Lets the work of modules pause, so that its thread can serve others. The futures of this crate wait for nothing else: they are
//! ready to continue whenever they are pending.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use ursula_common::clock::{Clock, SystemClock};

/// Is pending once.
pub(crate) async fn pause() {
    let mut has_paused = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_paused, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Adds the time of the work to `busy`. Its pauses do not count.
pub(crate) async fn timed<T>(busy: &mut Duration, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    poll_fn(|context| {
        let since = SystemClock.now();
        let result = work.as_mut().poll(context);
        *busy += Duration::from_millis(SystemClock.now().0.saturating_sub(since.0));
        result
    })
    .await
}

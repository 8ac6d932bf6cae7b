//! Runs the work of a program on the background threads in short quanta, so that other work need not wait for its end.

use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::time::Instant;
use ursula_common::Error;

use crate::platform::Executor;

/// After this time, the work goes to the end of the queue at its next pause.
const QUANTUM_TIME: Duration = Duration::from_millis(20);

/// Runs a future of `ursula_folds`. `ran` learns for how long each quantum occupied a thread.
pub(super) async fn run<T: Send + 'static>(
    threads: &Executor,
    work: impl Future<Output = T> + Send + 'static,
    ran: impl Fn(Duration),
) -> Result<T, Error> {
    let mut work = Box::pin(work);
    loop {
        let quantum = threads.run(move || {
            let since = Instant::now();
            loop {
                let result = work.as_mut().poll(&mut Context::from_waker(Waker::noop()));
                if result.is_ready() || since.elapsed() >= QUANTUM_TIME {
                    return (work, result, since.elapsed());
                }
            }
        });
        let (rest, result, time) = quantum.await.ok_or(Error::Unavailable)?;
        ran(time);
        match result {
            Poll::Ready(result) => return Ok(result),
            Poll::Pending => work = rest,
        }
    }
}

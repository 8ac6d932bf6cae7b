//! The deadline of a request, which moves while its bytes do. The caller sets it, and a store reports the bytes. So a slow
//! line completes a large object, and a store that hangs is given up.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task_local;
use tokio::time::{Instant, timeout_at};

/// Fewer bytes do not move a deadline, so that a trickle does not last for ever.
const STEP_BYTES: usize = 4 << 10;

task_local! {
    static CURRENT: Movement;
}

/// The deadline of one request. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Movement(Arc<Mutex<Inner>>);

#[derive(Debug)]
struct Inner {
    deadline: Instant,
    /// What is left after each step.
    patience: Duration,
    /// Since the last step.
    bytes: usize,
}

impl Movement {
    pub(crate) fn new(deadline: Instant, patience: Duration) -> Movement {
        Movement(Arc::new(Mutex::new(Inner { deadline, patience, bytes: 0 })))
    }

    /// That of the request which this task is making.
    #[cfg(any(test, feature = "s3"))]
    pub(crate) fn current() -> Option<Movement> {
        CURRENT.try_with(Movement::clone).ok()
    }

    /// Reports bytes that were sent or received.
    pub(crate) fn add(&self, bytes: usize) {
        let mut inner = self.0.lock();
        inner.bytes += bytes;

        if inner.bytes >= STEP_BYTES {
            inner.bytes = 0;
            inner.deadline = Instant::now() + inner.patience;
        }
    }

    /// `None` if the deadline comes first.
    pub(crate) async fn limit<T>(&self, request: impl Future<Output = T>) -> Option<T> {
        let mut request = pin!(CURRENT.scope(self.clone(), request));
        let deadline = || self.0.lock().deadline;

        loop {
            match timeout_at(deadline(), &mut request).await {
                Ok(answer) => return Some(answer),
                Err(_) if deadline() <= Instant::now() => return None,
                Err(_) => {}
            }
        }
    }
}

//! Lets the changes of one path follow each other in the order of their calls.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// What the calls of a client share.
#[derive(Debug)]
pub(crate) struct CallOrder {
    /// Tells the calls of this client from those of all others.
    pub(crate) id: u128,
    calls: AtomicU64,
    /// The paths that calls change or wait for. A lock is granted in the order of the calls.
    queues: Mutex<BTreeMap<String, CallQueue>>,
}

#[derive(Debug, Default)]
struct CallQueue {
    lock: Arc<tokio::sync::Mutex<()>>,
    calls: usize,
}

/// The place of a call in the queue of a path.
pub(crate) struct QueuedCall<'a> {
    order: &'a CallOrder,
    path: &'a str,
    pub(crate) lock: Arc<tokio::sync::Mutex<()>>,
}

impl CallOrder {
    pub(crate) fn new() -> CallOrder {
        CallOrder { id: rand::random(), calls: AtomicU64::new(0), queues: Mutex::default() }
    }

    pub(crate) fn queue<'a>(&'a self, path: &'a str) -> QueuedCall<'a> {
        let mut queues = self.queues();
        let queue = queues.entry(path.to_owned()).or_default();
        queue.calls += 1;
        QueuedCall { order: self, path, lock: queue.lock.clone() }
    }

    /// A number that is greater than that of each earlier call.
    pub(crate) fn next_number(&self) -> u64 {
        self.calls.fetch_add(1, Ordering::Relaxed)
    }

    fn queues(&self) -> MutexGuard<'_, BTreeMap<String, CallQueue>> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for QueuedCall<'_> {
    fn drop(&mut self) {
        let mut queues = self.order.queues();
        match queues.get_mut(self.path) {
            Some(others) if others.calls > 1 => others.calls -= 1,
            _ => drop(queues.remove(self.path)),
        }
    }
}

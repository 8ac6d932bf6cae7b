//! Signs of progress of a read that waits for packs. A read that waits for anything else gives none, and neither does a
//! node that gets nothing from the store: gateways must leave such a node.
//!
//! The bytes of all readers count, because reads share GETs and queue behind each other. A single GET that hangs is
//! ended by the timeouts of the store.

use std::cell::Cell;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::mpsc;
use tokio::task_local;
use tokio::time::{Instant, timeout};

/// The time between two signs; well below the hedge delay of gateways.
const INTERVAL: Duration = Duration::from_millis(100);

task_local! {
    static SIGNS: mpsc::Sender<()>;
    static WAITED: Cell<Duration>;
}

/// Runs a read, and sends its signs of progress while the channel has room.
pub(crate) fn with_signs<F: Future>(signs: mpsc::Sender<()>, read: F) -> impl Future<Output = F::Output> {
    SIGNS.scope(signs, read)
}

/// Runs a read. Also returns how long it has waited for packs.
pub(crate) fn with_waited<F: Future>(read: F) -> impl Future<Output = (F::Output, Duration)> {
    WAITED.scope(Cell::default(), read.map(|done| (done, WAITED.get().get())))
}

/// Waits for packs. `received` counts the bytes that readers have got from the store.
pub(super) async fn await_packs<T>(received: &AtomicU64, packs: impl Future<Output = T>) -> T {
    let mut packs = pin!(packs);
    let Ok(signs) = SIGNS.try_with(Clone::clone) else { return packs.await };
    let since = Instant::now();
    loop {
        let before = received.load(Ordering::Relaxed);
        if let Ok(found) = timeout(INTERVAL, &mut packs).await {
            let _ = WAITED.try_with(|waited| waited.update(|time| time + since.elapsed()));
            return found;
        }
        if received.load(Ordering::Relaxed) != before {
            // A sign that is still pending has the same effect.
            let _ = signs.try_send(());
        }
    }
}

#[cfg(test)]
mod tests;

//! Counts what clients ask of a core, so that background work can tell whether it competes with them.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

/// The requests that a core has received, and the ops of clients that its replicas have applied. Clones share the count.
#[derive(Debug, Clone, Default)]
pub(crate) struct Demand(Rc<Cell<u64>>);

/// The count at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DemandMark(u64);

/// A core is idle after this time without demand.
const IDLE_AFTER: Duration = Duration::from_millis(20);

impl Demand {
    pub(crate) fn note(&self) {
        self.0.update(|count| count.wrapping_add(1));
    }

    pub(crate) fn mark(&self) -> DemandMark {
        DemandMark(self.0.get())
    }

    /// Leaves the core to clients for up to `pause`, but only while they use it: not at all without demand since `mark`.
    pub(crate) async fn give_way(&self, mut mark: DemandMark, pause: Duration) {
        let end = Instant::now() + pause;

        while self.mark() != mark && Instant::now() < end {
            mark = self.mark();
            sleep(IDLE_AFTER.min(end - Instant::now())).await;
        }
    }
}

#[cfg(test)]
mod tests;

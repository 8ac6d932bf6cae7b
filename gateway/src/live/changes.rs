//! Clients that follow many streams: one feed for each group of the cluster, whatever the number of readers and streams.
//!
//! ```text
//! group feeds -> table: which selections contain the stream? -> changes of a selection, framed once -> its readers
//! ```
//!
//! A reader has a position in each group. What it needs from before the feeds, or did not take in time, it reads from the
//! storage nodes at its own speed (`missing.rs`).
//!
//! Invariant: the id of an event has the positions of its client, which has everything before them and nothing after them.

mod feeds;
mod framing;
pub(crate) mod index;
mod missing;
mod piece;
mod read_index;
mod reader;
mod search;
mod selected;
mod table;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use ursula_common::budget::Budget;
use ursula_common::task::spawn;
use ursula_common::{Clock, Error, Selection};
use ursula_protocol::follow::events::EventChoice;

use crate::cluster::Cluster;
use crate::cluster::pages::PageReader;
use crate::metrics::Metrics;
use crate::platform::FilterScheduler;
use read_index::ReadIndexes;
pub(crate) use reader::{CLOCKS_DIFFER, Reader, Start};
use table::SelectionTable;

/// Interval in which storage nodes are asked to remember changes, and unused selections are removed.
const KEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The changes of all groups, for all readers of a gateway. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ChangeHub(Arc<Inner>);

struct Inner {
    table: Mutex<SelectionTable>,
    /// Counts new selections and new feeds.
    news: watch::Sender<u64>,
    read_indexes: ReadIndexes,
    cluster: Cluster,
    pages: PageReader,
    /// The memory for events that readers have not taken.
    budget: Budget,
    scheduler: FilterScheduler,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
}

impl ChangeHub {
    /// `budget` limits the buffered events.
    pub(crate) fn new(
        cluster: Cluster,
        pages: PageReader,
        budget: Budget,
        scheduler: FilterScheduler,
        clock: Arc<dyn Clock>,
        metrics: Arc<Metrics>,
    ) -> ChangeHub {
        let (table, news, read_indexes) = (Mutex::default(), watch::channel(0).0, ReadIndexes::default());
        ChangeHub(Arc::new(Inner { table, news, read_indexes, cluster, pages, budget, scheduler, clock, metrics }))
    }

    /// Updates the metric of selections.
    pub(crate) fn report(&self) {
        self.0.metrics.selections.set(self.table().len() as f64);
    }

    /// Follows a selection. The first reader opens the feeds.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the cluster is not known yet.
    pub(crate) async fn follow(
        &self,
        selection: Selection,
        choice: EventChoice,
        start: Start,
    ) -> Result<Reader, Error> {
        let groups = self.0.cluster.data_groups().await?;
        let (reader, started) = {
            let mut table = self.table();
            let started = table.start(groups, self.0.clock.now());
            let joined = table.join(&selection, &choice, &self.0.budget);
            // Under the lock, since selections without readers may be removed.
            (Reader::new(self.clone(), joined, start), started)
        };
        if let Some(run) = started {
            spawn(feeds::run(self.clone(), groups, run));
        }
        self.notify();
        Ok(reader)
    }

    fn notify(&self) {
        self.0.news.send_modify(|count| *count = count.wrapping_add(1));
    }

    fn table(&self) -> MutexGuard<'_, SelectionTable> {
        self.0.table.lock()
    }
}

#[cfg(test)]
mod tests;

//! Runs the merges of a replica within the room of its disk. A merge that fails does not hold up those of newer tables.
//!
//! Room is reserved beforehand, because only the next checkpoint frees the inputs of a merge.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant;
use tracing::{debug, warn};
use ursula_common::task::spawn_local;

use super::FAILED_PAUSE;
use crate::disk::data_dir::DataDir;
use crate::disk::tables::{Merge, Merged};
use crate::groups::replica::Group;
use crate::groups::replica::state::GroupState;

/// The pause after a failed merge is this many times as long as the attempt, up to a limit.
const BACKOFF_FACTOR: u32 = 4;
const BACKOFF_MAX: Duration = Duration::from_secs(300);
/// A merge leaves this part of its result free, for checkpoints and other merges.
const MARGIN_PART: u64 = 16;

/// The oldest tables of a stack, which merges leave out for a while after a failure.
#[derive(Default)]
pub(super) struct Deferral {
    tables: Cell<usize>,
    until: Cell<Option<Instant>>,
}

impl Deferral {
    fn tables(&self) -> usize {
        if self.until.get().is_some_and(|until| Instant::now() < until) { self.tables.get() } else { 0 }
    }

    fn extend(&self, tables: usize, until: Instant) {
        self.tables.set(self.tables().max(tables));
        self.until.set(self.until.get().max(Some(until)));
    }
}

impl Group {
    /// Starts the merges that are due.
    pub(super) fn start_merges(self: &Rc<Self>, is_tight: bool) {
        let state = self.state.borrow();
        if !self.tables.is_rewriting.get()
            && let Some(merge) = state.tables().next_merge(self.tables.deferred_streams.tables(), is_tight)
        {
            let group = self.clone();
            spawn_local(async move {
                group.defer_on_failure(&group.tables.deferred_streams, merge.oldest(), group.merge_streams(merge)).await
            });
        }
        if let Some(index) = state.record_index().cloned()
            && let Some(chains) = index.chains(self.id)
            && let Some(merge) = chains.next_merge(self.tables.deferred_chains.tables(), is_tight)
        {
            let group = self.clone();
            spawn_local(async move {
                let deferral = &group.tables.deferred_chains;
                if let Some(merged) = group.defer_on_failure(deferral, merge.oldest(), group.merge(merge)).await {
                    index.merged(group.id, &merged);
                }
            });
        }
    }

    async fn defer_on_failure<T>(
        &self,
        deferral: &Deferral,
        oldest: usize,
        merging: impl Future<Output = io::Result<T>>,
    ) -> Option<T> {
        let began = Instant::now();
        match merging.await {
            Ok(merged) => Some(merged),
            Err(_) if self.closed.get() => None,
            Err(error) => {
                warn!(group = %self.id, %error, "cannot merge tables; retrying");
                deferral.extend(oldest + 1, retry_at(began));
                None
            }
        }
    }

    /// Merges tables of streams. Returns whether the state has taken the result.
    ///
    /// # Errors
    /// Of the kind `StorageFull` if the disk has no room for the result, or for the next checkpoint beside it.
    pub(super) async fn merge_streams(&self, merge: Merge) -> io::Result<bool> {
        let merged = self.merge(merge).await?;
        let reversal = self.disk_is_tight().then(|| merged.reversal()).flatten();
        let taken = self.take_or_reverse(&merged, reversal.as_ref()).await;
        self.state.borrow().background().shared.runtime.discard((merged, reversal));
        taken
    }

    /// Only a checkpoint frees the merged tables, and it must first flush what has changed since the merge began. On a tight
    /// disk the result may take the room for that, for good. So the merge is reversed if a checkpoint fails.
    async fn take_or_reverse(&self, merged: &Merged, reversal: Option<&Merged>) -> io::Result<bool> {
        if !GroupState::take_merged(&self.state, merged).await {
            return Ok(false);
        }
        if let Some(reversal) = reversal
            && !self.checkpoint_without_inputs(merged).await
        {
            GroupState::take_merged(&self.state, reversal).await;
            return Err(io::Error::new(io::ErrorKind::StorageFull, "no checkpoint fits beside the result of a merge"));
        }
        Ok(true)
    }

    /// Waits for a checkpoint that names none of the merged tables. Returns `false` if one fails, or the replica stops.
    async fn checkpoint_without_inputs(&self, merged: &Merged) -> bool {
        let store = self.state.borrow().tables().store().clone();
        let failures = store.failed_checkpoints();
        while merged.has_durable_input(&store) {
            if store.failed_checkpoints() > failures {
                return false;
            }
            if self.admit_checkpoint_to_free_space() {
                self.replica.checkpoint().await;
            }
            if self.pause().await.is_none() {
                return false;
            }
        }
        true
    }

    /// # Errors
    /// Of the kind `StorageFull` if the disk has no room for the result.
    async fn merge(&self, merge: Merge) -> io::Result<Merged> {
        let background = self.state.borrow().background();
        let _permit = background.shared.merge_permit(merge.bytes(), self.disk_is_full()).await;
        let uses_files = self.state.borrow().tables().store().uses_files();
        // A smaller result stays in memory.
        let writes_file = uses_files && merge.bytes() >= background.shared.sizes.section_bytes as u64;
        if let Some(dir) = self.dir.as_ref().filter(|_| writes_file) {
            self.check_room(dir, &merge).await?;
        }
        debug!(situation = "merges_of_tables", group = %self.id, bytes = merge.bytes(), "tables are merged");
        let merge = self.run_steps(merge).await?;
        background.write(move || merge.finish()).await
    }

    /// If the inputs would not fit once more, a dry run finds the size of the result.
    async fn check_room(&self, dir: &DataDir, merge: &Merge) -> io::Result<()> {
        let with_margin = |bytes: u64| bytes + bytes / MARGIN_PART;
        if with_margin(merge.bytes()) <= upkeep_room(dir).await? {
            return Ok(());
        }
        let needed = with_margin(self.run_steps(merge.dry_run()).await?.written_bytes());
        let room = upkeep_room(dir).await?;
        if needed <= room {
            return Ok(());
        }
        self.state.borrow().background().shared.count(|metrics| &metrics.failures, 1);
        let advice = format!("a merge needs {needed} bytes, and the disk has {room}: enlarge it, or delete streams");
        Err(io::Error::new(io::ErrorKind::StorageFull, advice))
    }

    async fn run_steps(&self, mut merge: Merge) -> io::Result<Merge> {
        let background = self.state.borrow().background();
        let mut has_more = true;
        while has_more {
            if self.closed.get() {
                return Err(io::Error::other("the replica was removed"));
            }
            (has_more, merge) = background.write(move || Ok((merge.step()?, merge))).await?;
        }
        Ok(merge)
    }
}

/// When to repeat a merge that has just failed.
pub(super) fn retry_at(began: Instant) -> Instant {
    Instant::now() + (BACKOFF_FACTOR * began.elapsed()).clamp(FAILED_PAUSE, BACKOFF_MAX)
}

async fn upkeep_room(dir: &DataDir) -> io::Result<u64> {
    let log = dir.log().clone();
    dir.blocking(move || Ok(log.space()?.upkeep_room)).await
}

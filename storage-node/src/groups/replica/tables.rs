//! The background work for the tables of a replica: flushes, merges, the deletion of their files, the scrub, and the rewrite for a purge.

mod merges;
mod scrub;

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tracing::warn;
use ursula_common::task::spawn_local;

use super::Group;
use super::state::GroupState;
use crate::disk::data_dir::DataDir;
use crate::disk::tables::{Table, TableStore, Tables};
use merges::{Deferral, retry_at};

/// Pause after work has failed.
const FAILED_PAUSE: Duration = Duration::from_secs(2);
/// The shortest interval of the checkpoints that only serve to free space.
const FREEING_INTERVAL: Duration = Duration::from_secs(2);

/// What is in progress.
#[derive(Default)]
pub(super) struct TableWork {
    is_flushing: Cell<bool>,
    is_sweeping: Cell<bool>,
    /// A purge waits to merge all tables, so no other merge of them begins.
    is_rewriting: Cell<bool>,
    pub(in crate::groups) paused_until: Cell<Option<Instant>>,
    /// When the last checkpoint began that served to free space.
    freed_at: Cell<Option<Instant>>,
    deferred_streams: Deferral,
    deferred_chains: Deferral,
}

impl Group {
    /// Starts the work that is due.
    pub(crate) fn maintain_tables(self: &Rc<Self>) {
        let state = self.state.borrow();
        let (tables, record_index) = (state.tables(), state.record_index());
        let (store, chains) = (tables.store(), record_index.and_then(|index| index.chains(self.id)));
        store.report_usage(&self.all_tables());
        let is_tight = self.disk_is_tight();
        self.start_merges(is_tight);
        if is_tight {
            self.checkpoint_to_free_space(store);
        }
        if self.tables.paused_until.get().is_some_and(|until| Instant::now() < until) {
            return;
        }
        let memory_bytes = tables.memory_bytes() + chains.as_ref().map_or(0, |chains| chains.tables.memory_bytes());
        let frees_much = memory_bytes > store.shared.group_budget_bytes as u64
            || store.replaced_bytes() > store.shared.large_bytes();
        let is_due = state.streams().is_flush_due() || (store.uses_files() && frees_much);
        if is_due && !self.tables.is_flushing.replace(true) {
            self.spawn_work("flush", async |group| {
                let flushed = group.flush().await;
                group.tables.is_flushing.set(false);
                flushed
            });
        }
        // The checkpoint that is being sent may name files that a later one does not.
        let is_held = record_index.is_some_and(|index| index.is_held(self.id));
        if !is_held && store.has_garbage() && !self.tables.is_sweeping.replace(true) {
            let (store, background) = (store.clone(), state.background());
            self.spawn_work("delete", async move |group| {
                let swept = background.write(move || store.sweep()).await;
                group.tables.is_sweeping.set(false);
                swept
            });
        }
    }

    /// Deleted streams, log entries and merged tables free their space only after a checkpoint. While appends are
    /// refused, nothing else makes one due.
    fn checkpoint_to_free_space(self: &Rc<Self>, store: &TableStore) {
        let has_new_entries = self.replica.checkpointed() < self.replica.applied();
        let frees_space = store.replaced_bytes() > 0 || (has_new_entries && self.disk_is_full());
        if frees_space && self.admit_checkpoint_to_free_space() {
            let group = self.clone();
            spawn_local(async move { group.replica.checkpoint().await });
        }
    }

    /// Whether a checkpoint that only serves to free space may begin now. If so, the next one has to wait.
    fn admit_checkpoint_to_free_space(&self) -> bool {
        if self.tables.freed_at.get().is_some_and(|at| at.elapsed() < FREEING_INTERVAL) {
            return false;
        }
        self.tables.freed_at.set(Some(Instant::now()));
        true
    }

    fn disk_is_tight(&self) -> bool {
        self.dir.as_ref().and_then(DataDir::space).is_some_and(|space| space.is_tight)
    }

    /// The tables of streams, and those of the record index.
    pub(crate) fn all_tables(&self) -> Vec<Arc<Table>> {
        let state = self.state.borrow();
        let chains = state.record_index().and_then(|index| index.chains(self.id)).map(|chains| chains.tables);
        chains.iter().chain([state.tables()]).flat_map(Tables::iter).cloned().collect()
    }

    fn spawn_work(self: &Rc<Self>, what: &'static str, work: impl AsyncFnOnce(&Group) -> io::Result<()> + 'static) {
        let group = self.clone();
        spawn_local(async move {
            if let Err(error) = work(&group).await
                && !group.closed.get()
            {
                warn!(group = %group.id, %error, "cannot {what} tables; retrying");
                group.tables.paused_until.set(Some(Instant::now() + FAILED_PAUSE));
            }
        });
    }

    /// With files, each flush is part of a checkpoint, so that a restart applies few entries.
    pub(in crate::groups) async fn flush(&self) -> io::Result<()> {
        if self.state.borrow().tables().store().uses_files() {
            self.replica.checkpoint().await;
            return Ok(());
        }
        GroupState::flush(&self.state).await.map(drop)
    }

    /// Leaves no file of a table with anything that was removed or replaced before the checkpoint. `None` if the replica has stopped.
    pub(in crate::groups) async fn rewrite_tables(&self) -> Option<()> {
        loop {
            let began = Instant::now();
            let rewritten = self.try_rewrite().await;
            match rewritten.inspect_err(|error| warn!(group = %self.id, %error, "cannot rewrite tables")) {
                Ok(true) => break,
                Ok(false) => self.pause().await?,
                // The merges of other groups may make room. A new attempt of the purge would take new segments.
                Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                    let until = retry_at(began);
                    while Instant::now() < until {
                        self.pause().await?;
                    }
                }
                Err(_) => return None,
            }
        }
        GroupState::drop_cache(&self.state).await;
        let store = self.state.borrow().tables().store().clone();
        let old = store.numbers();
        loop {
            let (mut left, used) = (&old & &store.numbers(), self.all_tables());
            used.into_iter().filter_map(|table| table.number()).for_each(|number| _ = left.remove(&number));
            if left.is_empty() {
                return Some(());
            }
            if store.replaced_bytes() > 0 {
                self.replica.checkpoint().await;
            }
            self.pause().await?;
        }
    }

    /// Returns `false` if other work came in between.
    async fn try_rewrite(&self) -> io::Result<bool> {
        if !GroupState::flush(&self.state).await?.1 {
            return Ok(false);
        }
        self.tables.is_rewriting.set(true);
        let merge = loop {
            let tables = self.state.borrow().tables().clone();
            // A reversal would replace a single table by older ones.
            if tables.iter().len() <= 1 && !tables.is_merging() {
                break None;
            }
            match tables.full_merge() {
                None if self.pause().await.is_some() => {}
                merge => break merge,
            }
        };
        self.tables.is_rewriting.set(false);
        match merge {
            Some(merge) => self.merge_streams(merge).await,
            None => Ok(!self.closed.get()),
        }
    }
}

//! The background work for the tables of a replica: flushes, merges, the deletion of their files, the scrub, and the rewrite for a purge.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::{debug, warn};
use ursula_common::task::spawn_local;
use ursula_common::{FeatureLevel, GroupId};

use super::Group;
use super::state::GroupState;
use crate::tables::{Merge, Merged, Table, Tables};

/// Pause after work has failed.
const FAILED_PAUSE: Duration = Duration::from_secs(2);
/// The shortest pause of the scrub, whatever its rate is.
const SCRUB_PAUSE_MIN: Duration = Duration::from_millis(100);

/// What is in progress.
#[derive(Default)]
pub(super) struct TableWork {
    is_flushing: Cell<bool>,
    is_sweeping: Cell<bool>,
    /// A purge waits to merge all tables, so no other merge of them begins.
    is_rewriting: Cell<bool>,
    paused_until: Cell<Option<Instant>>,
}

impl Group {
    /// Starts the work that is due.
    pub(crate) fn maintain_tables(self: &Rc<Self>) {
        if self.tables.paused_until.get().is_some_and(|until| Instant::now() < until) {
            return;
        }
        let state = self.state.borrow();
        let (tables, record_index) = (state.tables(), state.record_index());
        let (store, chains) = (tables.store(), record_index.and_then(|index| index.chains(self.id)));
        // The meta group has no streams.
        if self.id != GroupId::META && self.feature_level() >= FeatureLevel::TABLES {
            store.use_files();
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
        if let Some(merge) = (!self.tables.is_rewriting.get()).then(|| tables.due_merge()).flatten() {
            self.spawn_work("merge", async |group| group.merge_streams(merge).await.map(drop));
        }
        if let Some((merge, index)) = chains.and_then(|chains| chains.due_merge()).zip(record_index.cloned()) {
            self.spawn_work("merge", async move |group| {
                group.merge(merge).await.map(|merged| index.merged(group.id, &merged))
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
    async fn flush(&self) -> io::Result<()> {
        if self.state.borrow().tables().store().uses_files() {
            self.replica.checkpoint().await;
            return Ok(());
        }
        GroupState::flush(&self.state).await.map(drop)
    }

    /// Returns whether the state has taken the result.
    async fn merge_streams(&self, merge: Merge) -> io::Result<bool> {
        let merged = self.merge(merge).await?;
        let is_taken = GroupState::take_merged(&self.state, &merged).await;
        self.state.borrow().background().shared.runtime.discard(merged);
        Ok(is_taken)
    }

    async fn merge(&self, mut merge: Merge) -> io::Result<Merged> {
        let (store, background) = (self.state.borrow().tables().store().clone(), self.state.borrow().background());
        let _turn = background.shared.merge_turn(merge.bytes()).await;
        // A large table must not take the space that votes and deletions need on a full disk.
        if let Some(dir) = self.dir.as_ref().filter(|_| merge.bytes() >= background.shared.large_bytes()) {
            let needed = merge.bytes() + dir.log().reserved_bytes();
            let no_room = move || {
                io::Error::new(io::ErrorKind::StorageFull, format!("the disk has less than {needed} free bytes"))
            };
            background.write(move || store.has_room(needed).then_some(()).ok_or_else(no_room)).await?;
        }
        debug!(situation = "merges_of_tables", group = %self.id, bytes = merge.bytes(), "tables are merged");
        let mut has_more = true;
        while has_more {
            if self.closed.get() {
                return Err(io::Error::other("the replica was removed"));
            }
            (has_more, merge) = background.write(move || Ok((merge.step()?, merge))).await?;
        }
        background.write(move || merge.finish()).await
    }

    /// Leaves no file of a table with anything that was removed or replaced before the checkpoint. `None` if the replica has stopped.
    pub(super) async fn rewrite_tables(&self) -> Option<()> {
        while !self
            .try_rewrite()
            .await
            .inspect_err(|error| warn!(group = %self.id, %error, "cannot rewrite tables"))
            .ok()?
        {
            self.pause().await?;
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
            if tables.iter().len() <= 1 {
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

    /// Verifies the files of tables again and again. `bytes_per_second` is not 0.
    pub(crate) async fn scrub_tables(self: Rc<Self>, bytes_per_second: u64) {
        let background = self.state.borrow().background();
        let bytes_max = background.shared.sizes.section_bytes;
        let pause = Duration::from_millis(bytes_max as u64 * 1000 / bytes_per_second).max(SCRUB_PAUSE_MIN);
        loop {
            sleep(pause).await;
            // A merge reads its tables anyway, and the scrub must not keep their files.
            let tables: Vec<_> =
                self.all_tables().iter().filter(|table| table.number().is_some()).map(Arc::downgrade).collect();
            for table in tables {
                let mut at = 0;
                while let Some(table) = table.upgrade().filter(|table| at < table.bytes()) {
                    let Ok(bytes) = background.read(move || Ok(table.verified(at, bytes_max)?.len() as u64)).await
                    else {
                        break;
                    };
                    background.shared.count(|metrics| &metrics.scrubbed_bytes, bytes);
                    at += bytes;
                    sleep(pause).await;
                }
            }
        }
    }
}

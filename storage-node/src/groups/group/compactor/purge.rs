//! The part of a purge in the object store: rewrites every object with removed data, then waits until the replaced objects
//! and all orphans are deleted. The state of the group says which of the two remains; a new leader begins that part again.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use ursula_cold::pack::PackId;
use ursula_common::packs::PackRef;
use ursula_common::verb::{Op, PurgeStep};
use ursula_common::{ClusterId, Millis};
use ursula_stream_core::{GroupPurge, StorePurge};

use super::{Compactor, Failed, OBJECTS_AT_ONCE};
use crate::history::compaction::Kept;

/// Limits of the pause before objects that remain are tried or listed again.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// What this leader has done for one part of a purge.
#[derive(Default)]
pub(super) struct PurgeWork {
    part: GroupPurge,
    /// Objects that are not checked yet.
    left: Option<Vec<PackRef>>,
    /// Objects that could not be rewritten.
    stuck: Vec<PackRef>,
    /// The newest pack when this leader began to wait for deletions.
    newest: Option<u64>,
    has_listed: bool,
    paused_until: Option<Instant>,
}

impl Compactor {
    /// The grace period of replaced objects and orphans. The deadline of erasures may shorten it.
    pub(super) fn grace(&self) -> Duration {
        let options = self.object_store.compaction();
        match self.group.state.borrow().streams().purge().store {
            StorePurge::Rewrite | StorePurge::Delete(_) => options.erasure_grace,
            StorePurge::Done => options.grace,
        }
    }

    /// Takes the next step of a purge, if there is one.
    pub(super) async fn purge(&mut self, cluster: ClusterId) -> Result<(), Failed> {
        let part = self.group.state.borrow().streams().purge();
        if part != self.purge.part {
            self.purge = PurgeWork { part, ..PurgeWork::default() };
            self.leader.purge_obstacle.replace(None);
        }
        match part.store {
            _ if self.purge.paused_until.is_some_and(|until| Instant::now() < until) => Ok(()),
            StorePurge::Rewrite => self.rewrite(cluster, part.number).await,
            StorePurge::Delete(until) => self.await_deletions(part.number, until).await,
            StorePurge::Done => Ok(()),
        }
    }

    async fn rewrite(&mut self, cluster: ClusterId, purge: Millis) -> Result<(), Failed> {
        let mut left = match self.purge.left.take() {
            Some(left) => left,
            None => self.objects_to_check().await?,
        };
        let kept = Arc::new(self.kept().await?);
        for _ in 0..OBJECTS_AT_ONCE {
            let Some(object) = left.pop() else { break };
            if !self.rewrite_one(cluster, object, kept.clone()).await? {
                self.purge.stuck.push(object);
            }
        }
        if left.is_empty() {
            left = std::mem::take(&mut self.purge.stuck);
            let Some(first) = left.first() else {
                return self.leader.propose(Op::Purge(PurgeStep::Rewritten(purge))).await.then_some(()).ok_or(Failed);
            };
            let id = PackId::of(self.group.id, first);
            self.pause_purge(format!(
                "object {id} cannot be rewritten: it is damaged or cannot be read, or compaction pauses or lacks room"
            ));
        }
        self.purge.left = Some(left);
        Ok(())
    }

    /// Waits until packs record every removal before the mark, and the newest object has nothing of it.
    async fn objects_to_check(&self) -> Result<Vec<PackRef>, Failed> {
        // A pack that was planned before the mark adds its removed streams to the queue when it is committed.
        for _ in 0..2 {
            let turn = self.group.state.borrow().streams().last_turn();
            self.await_offload(turn, self.newest().unwrap_or_default()).await.map_err(|_| Failed)?;
        }
        // The oldest is taken first, so that converted rows find references in the rows before them.
        let packs = self.catalogue();
        self.object_store.build(move || packs.iter().rev().skip(1).copied().collect()).await.map_err(|_| Failed)
    }

    /// Returns whether the packs of an object are free of removed data. Any later merge makes them so.
    async fn rewrite_one(&mut self, cluster: ClusterId, object: PackRef, kept: Arc<Kept>) -> Result<bool, Failed> {
        let group = self.group.id;
        if self.counts(&object) {
            match self.object_store.ask(|store| async move { kept.usage(&*store, group, &object).await }).await {
                Ok(usage) if !usage.has_garbage() => return Ok(true),
                Ok(usage) => self.merge(cluster, vec![object], usage.garbage_bytes).await?,
                Err(error) if error.defective().is_some() => self.suspect(&object),
                Err(error) => return Err(self.failed(error)),
            }
        }
        Ok(!self.counts(&object))
    }

    async fn await_deletions(&mut self, purge: Millis, until: Millis) -> Result<(), Failed> {
        // While the time of the group is ahead of the clock, later replacements have the time `until`, too.
        self.purge.newest = self.purge.newest.or(self.newest());
        let oldest = self.group.state.borrow().streams().replaced_objects().next().map(|it| (it.at, it.newest));
        let has_replaced = oldest.is_some_and(|(at, newest)| at <= until && Some(newest) <= self.purge.newest);
        // The first listing begins the grace period of orphans.
        if has_replaced && self.purge.has_listed {
            return Ok(());
        }
        let listed = self.list().await?;
        self.remove_orphans(listed.others, self.newest().unwrap_or_default()).await?;
        self.purge.has_listed = true;
        if has_replaced {
            return Ok(());
        }
        let Some(orphan) = self.orphans.keys().next() else {
            return self.leader.propose(Op::Purge(PurgeStep::Deleted(purge))).await.then_some(()).ok_or(Failed);
        };
        match self.is_kept_told.get() {
            true => self.pause_purge(format!("the store refuses to delete objects, such as {orphan}")),
            false => self.pause_purge(format!("the orphan {orphan} is in its grace period")),
        }
        Ok(())
    }

    fn pause_purge(&mut self, obstacle: String) {
        self.purge.paused_until = Some(Instant::now() + (self.grace() / 4).clamp(PAUSE_MIN, PAUSE_MAX));
        self.leader.purge_obstacle.replace(Some(obstacle));
    }
}

//! The part of a purge in the object store: rewrites the objects with erased data, then waits until the replaced objects
//! and all orphans are deleted, also as versions. The state of the group says which of the two remains; a new leader begins that part again.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;
use tracing::{debug, warn};
use ursula_cold::pack::PackId;
use ursula_cold::store::StoreError;
use ursula_common::packs::PackRef;
use ursula_common::verb::{GarbageStep, Op, PurgeStep};
use ursula_common::{ClusterId, Fingerprints, Millis, PackSet};
use ursula_stream_core::{GROUP_RANGES_MAX, GroupPurge, StorePurge};

use crate::groups::leader::compactor::check::Damaged;
use crate::groups::leader::compactor::merge::{Rewrite, Rewritten};
use crate::groups::leader::compactor::{Compactor, Failed, OBJECTS_AT_ONCE};
use crate::history::compaction::Kept;

/// Limits of the pause before objects that remain are tried or listed again.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// What this leader has done for one part of a purge.
#[derive(Default)]
pub(in crate::groups) struct PurgeWork {
    part: GroupPurge,
    /// Objects that are not checked yet.
    left: Option<Vec<PackRef>>,
    /// Objects that could not be rewritten.
    stuck: Vec<PackRef>,
    /// The newest pack when this leader began to wait for deletions.
    newest: Option<u64>,
    has_listed: bool,
    /// Once versions have stayed: when the newest one was written that may have erased data.
    versions_until: Option<i64>,
    paused_until: Option<Instant>,
}

/// What tells erased data from other garbage.
struct Sieve {
    kept: Arc<Kept>,
    erased: Fingerprints,
    /// The packs that must lose all garbage.
    doubtful: PackSet,
}

/// What has become of an object.
enum Checked {
    /// It has no erased data.
    Clean,
    Missing,
    Damaged,
    Rewritten(Rewrite, Rewritten),
}

impl Compactor {
    /// The grace period of replaced objects and orphans. The deadline of erasures may shorten it.
    pub(in crate::groups) fn grace(&self) -> Duration {
        let options = self.object_store.compaction();
        match self.group.state.borrow().streams().purge().store {
            StorePurge::Rewrite | StorePurge::Delete(_) => options.erasure_grace,
            StorePurge::Done => options.grace,
        }
    }

    /// Takes the next step of a purge, if there is one. Returns whether another one can follow at once.
    pub(in crate::groups) async fn purge(&mut self, cluster: ClusterId) -> Result<bool, Failed> {
        let part = self.group.state.borrow().streams().purge();
        if part != self.purge.part {
            self.purge = PurgeWork { part, ..PurgeWork::default() };
            self.leader.purge_obstacle.replace(None);
        }
        match part.store {
            _ if self.purge.paused_until.is_some_and(|until| Instant::now() < until) => Ok(false),
            StorePurge::Rewrite => self.rewrite(cluster, part.number).await.map(|()| true),
            StorePurge::Delete(until) => self.await_deletions(part.number, until).await.map(|()| false),
            StorePurge::Done => Ok(false),
        }
    }

    async fn rewrite(&mut self, cluster: ClusterId, purge: Millis) -> Result<(), Failed> {
        let mut left = match self.purge.left.take() {
            Some(left) => left,
            None => self.objects_to_check().await?,
        };

        // The oldest are taken first, so that converted rows find references in the rows before them.
        let objects: Vec<PackRef> = left.iter().rev().take(OBJECTS_AT_ONCE).copied().collect();
        let checked = self.rewrite_some(cluster, &objects).await;
        if checked.is_ok() {
            left.truncate(left.len() - objects.len());
        }
        let is_last = left.is_empty();
        self.purge.left = Some(left);
        self.purge.stuck.extend(checked?);
        if !is_last {
            return Ok(());
        }

        let stuck = std::mem::take(&mut self.purge.stuck);
        let Some(obstacle) = stuck.iter().find(|object| !self.may_postpone(object)) else {
            return self.end_rewriting(purge, &stuck).await;
        };

        let id = PackId::of(self.group.id, obstacle);
        self.pause_purge(format!(
            "object {id} cannot be rewritten: it is damaged or cannot be read, or compaction pauses or lacks room"
        ));
        self.purge.left = Some(stuck);
        Ok(())
    }

    /// Whether an object waits for an operator. The erasures of other streams must not.
    fn may_postpone(&self, object: &PackRef) -> bool {
        let is_beyond_repair = self.checks.damaged.get(&object.last).is_some_and(Damaged::has_failed_repair);
        is_beyond_repair && self.garbage_index().is_some()
    }

    async fn end_rewriting(&mut self, purge: Millis, postponed: &[PackRef]) -> Result<(), Failed> {
        // After a failure, the objects are checked again.
        self.purge.left = Some(postponed.to_vec());

        let packs: PackSet = postponed.iter().map(|object| object.first..=object.last).collect();
        if self.garbage_index().is_some_and(|index| !(packs.is_empty() && index.postponed().is_empty())) {
            self.propose(Op::Garbage(GarbageStep::Postpone(packs.limited(GROUP_RANGES_MAX)))).await?;
        }
        self.propose(Op::Purge(PurgeStep::Rewritten(purge))).await
    }

    /// The objects that may have erased data, the newest first.
    async fn objects_to_check(&self) -> Result<Vec<PackRef>, Failed> {
        // The index learns of a trim when a pack records it.
        self.await_removals().await?;

        let packs = if self.garbage_index().is_some() {
            self.propose(Op::Garbage(GarbageStep::Select)).await?;
            let index = self.garbage_index().ok_or(Failed)?;
            let select = move || index.packs_of(index.erased()).union(index.postponed());
            let packs = self.object_store.build(select).await.map_err(|_| Failed)?;

            // The selection has streams that were removed a moment ago.
            if !packs.is_empty() {
                self.await_removals().await?;
            }
            packs
        } else {
            PackSet::of(1..=PackSet::END)
        };

        let catalogue = self.catalogue();
        let objects = move || {
            let replaceable = catalogue.iter().rev().skip(1);
            replaceable.filter(|object| packs.overlaps(object.first..=object.last)).copied().collect()
        };
        self.object_store.build(objects).await.map_err(|_| Failed)
    }

    /// Waits until packs record every removal so far, and the newest object has nothing of these streams.
    async fn await_removals(&self) -> Result<(), Failed> {
        // A pack that was planned earlier adds its removed streams to the queue when it is committed.
        for _ in 0..2 {
            let ticket = self.group.state.borrow().streams().last_ticket();
            self.await_offload(ticket, self.newest().unwrap_or_default()).await.map_err(|_| Failed)?;
        }
        Ok(())
    }

    /// Returns the objects that may still have erased data. Any later merge removes that, too.
    async fn rewrite_some(&mut self, cluster: ClusterId, objects: &[PackRef]) -> Result<Vec<PackRef>, Failed> {
        let sieve = Sieve {
            kept: Arc::new(self.kept().await?),
            erased: self.garbage_index().map_or_else(Fingerprints::everything, |index| index.erased().clone()),
            doubtful: self.garbage_index().map(|index| index.doubtful()).unwrap_or_default(),
        };
        let options = self.object_store.compaction();
        let has_room_for_all = self.has_room(u64::from(options.erasure_objects) * options.object_bytes).await;

        // No rewrite is cancelled, because its upload would go on.
        let check = |object: &PackRef| self.rewrite_one(cluster, *object, &sieve, has_room_for_all);
        let results = join_all(objects.iter().map(check)).await;

        let mut stuck = Vec::new();
        for (object, checked) in objects.iter().zip(results) {
            match checked? {
                Checked::Clean => continue,
                Checked::Missing if self.skip_if_missing(object).await? => continue,
                Checked::Missing | Checked::Damaged => self.suspect(object),
                Checked::Rewritten(rewrite, result) => self.note_rewrite(&rewrite, result).await,
            }
            if self.counts(object) {
                stuck.push(*object);
            }
        }
        Ok(stuck)
    }

    async fn rewrite_one(
        &self,
        cluster: ClusterId,
        object: PackRef,
        sieve: &Sieve,
        may_run_beside_others: bool,
    ) -> Result<Checked, Failed> {
        if !self.counts(&object) {
            return Ok(Checked::Clean);
        }
        let permit = match may_run_beside_others {
            true => self.object_store.erasure_permit().await,
            false => self.object_store.compaction_permit().await,
        };

        let findings = match self.findings(&sieve.kept, PackId::of(self.group.id, &object), object.bytes).await {
            Ok(findings) => findings,
            Err(StoreError::NotFound(_)) => return Ok(Checked::Missing),
            Err(error) if error.defective().is_some() => return Ok(Checked::Damaged),
            Err(error) => return Err(self.failed(error)),
        };

        let everything = Fingerprints::everything();
        let is_doubtful = sieve.doubtful.overlaps(object.first..=object.last);
        if !findings.has_erased(if is_doubtful { &everything } else { &sieve.erased }) {
            if findings.usage.has_garbage() {
                debug!(situation = "spared_objects", group = %self.group.id, "an erasure leaves other garbage");
            }
            return Ok(Checked::Clean);
        }

        let rewrite = Rewrite::of(vec![object], findings.usage.garbage_bytes);
        let result = self.write_merged(cluster, rewrite.clone(), permit).await?;
        Ok(Checked::Rewritten(rewrite, result))
    }

    /// A missing object without a version has no erased data. If an operator puts it back, the next purge removes its garbage.
    async fn skip_if_missing(&self, object: &PackRef) -> Result<bool, Failed> {
        let is_missing = self.checks.damaged.get(&object.last).is_some_and(|damaged| damaged.defect.is_missing);
        let is_missing = is_missing && !self.may_have_version(object).await?;

        if is_missing && self.garbage_index().is_some() {
            self.propose(Op::Garbage(GarbageStep::Suspect(PackSet::of(object.first..=object.last)))).await?;
        }
        Ok(is_missing)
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
        // Later orphans have no erased data.
        if self.purge.versions_until.is_some() {
            return self.end_deletions(purge).await;
        }

        let listed = self.list().await?;
        self.remove_orphans(&listed, self.newest().unwrap_or_default()).await?;
        self.purge.has_listed = true;
        if has_replaced {
            return Ok(());
        }
        let Some(orphan) = self.orphans.keys().next() else { return self.end_deletions(purge).await };
        match self.is_kept_told.get() {
            true => self.pause_purge(format!("the store refuses to delete objects, such as {orphan}")),
            false => self.pause_purge(format!("the orphan {orphan} is in its grace period")),
        }
        Ok(())
    }

    /// Ends the part of the group, unless the store keeps versions of the deleted objects.
    async fn end_deletions(&mut self, purge: Millis) -> Result<(), Failed> {
        let remains = self.remove_versions(self.purge.versions_until).await?;
        let Some(refusal) = remains.refusal else {
            return self.propose(Op::Purge(PurgeStep::Deleted(purge))).await;
        };

        let obstacle = format!("versions of deleted objects may have erased data: {refusal}");
        if self.purge.versions_until.is_none() {
            warn!(group = %self.group.id, "an erasure stays pending, because {obstacle}");
        }
        self.purge.versions_until =
            Some(self.purge.versions_until.map_or(remains.newest, |until| until.min(remains.newest)));
        self.pause_purge(obstacle);
        Ok(())
    }

    fn pause_purge(&mut self, obstacle: String) {
        self.purge.paused_until = Some(Instant::now() + (self.grace() / 4).clamp(PAUSE_MIN, PAUSE_MAX));
        self.leader.purge_obstacle.replace(Some(obstacle));
    }
}

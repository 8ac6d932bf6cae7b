//! A copy that is made while its source serves. Each pass copies what the source has got since the last one, and removes what it
//! has lost. Must not decide when the source stops. See `docs/adr/0081-a-copy-follows-its-source.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use ursula_cold::history::Object;
use ursula_common::cluster::Cluster;
use ursula_common::verb::ImportRun;
use ursula_common::{Clock, GroupId, PackSet};
use ursula_proto::AdminClient;

use super::copy::{Copier, CopyOptions};
use super::ids::Ids;
use super::{Backup, BackupError, Guide, Plan, Restore, Store};
use crate::runtime;

/// A source that compacts can look damaged for a moment. So many passes in a row prove damage.
const DAMAGED_PASSES_MAX: u32 = 5;

/// The two ends of a copy.
pub struct Ends<'a, G> {
    /// Reports progress and decides on waits.
    pub guide: &'a G,
    /// The clock of this machine.
    pub clock: &'a dyn Clock,
    /// The store of the old cluster, and its URL. A copy continues only from the same one.
    pub from: (Arc<dyn Store>, &'a str),
    /// The store of the new cluster.
    pub to: Arc<dyn Store>,
    /// The new cluster.
    pub cluster: Cluster,
    /// Any node of it.
    pub node: AdminClient,
    /// See [`Restore::memory_bytes`].
    pub memory_bytes: u64,
}

/// A copy, between its passes.
pub struct CopyAhead<'a, G> {
    ends: Ends<'a, G>,
    backup: Backup,
    ids: Ids,
    /// `None` before the first pass.
    follower: Option<Follower>,
    damaged_passes: u32,
}

/// Copies the bytes of a backup that changes.
pub(super) struct Follower {
    pub(super) copier: Copier,
    /// The packs of each old group that may have bytes to copy.
    pending: BTreeMap<GroupId, PackSet>,
    /// Whether an object was deleted before it was copied.
    lacks_object: bool,
}

/// The state of a copy after a pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pass {
    /// The next pass has work already.
    Behind,
    /// It has all that the source had when the pass began.
    CaughtUp,
    /// That, and the source has stopped its writes: the copy can be [finished](CopyAhead::finish).
    Final,
}

impl<'a, G: Guide> CopyAhead<'a, G> {
    /// A copy of a backup, which may be outdated. Changes nothing yet.
    ///
    /// # Errors
    /// If the ids of the streams have no room.
    pub fn new(ends: Ends<'a, G>, backup: Backup) -> Result<CopyAhead<'a, G>, G::Failure> {
        let no_room = "the ids of the streams have no room for another copy made ahead: restore after `stop-writes`";
        let ids = Ids::fixed(&backup, ends.from.1).ok_or_else(|| ends.guide.refused(no_room.to_owned()))?;

        Ok(CopyAhead { ends, backup, ids, follower: None, damaged_passes: 0 })
    }

    /// The content of the source, as of the last pass.
    pub fn backup(&self) -> &Backup {
        &self.backup
    }

    /// Brings the copy up to date. From the first pass on, the new cluster serves no streams.
    ///
    /// # Errors
    /// Those of the guide. The copy must be dropped then; a new one continues it.
    pub async fn pass(&mut self) -> Result<Pass, G::Failure> {
        self.read_source().await?;

        if let Some(damage) = self.backup.damages.first() {
            self.damaged_passes += 1;
            return match self.damaged_passes < DAMAGED_PASSES_MAX {
                true => Ok(Pass::Behind),
                false => Err(self.failed(BackupError::SourceDamaged(damage.what.clone()))),
            };
        }
        self.damaged_passes = 0;

        let plan = Plan::provisional(&self.backup, &self.ends.cluster, self.ids.clone());
        let follower = match self.follower.take() {
            Some(follower) => follower,
            None => self.begin(&plan).await?,
        };
        let follower = self.follower.insert(follower);

        let Ends { guide, clock, from, .. } = &self.ends;
        follower.copier.set_times(clock.now(), None);
        let copied = follower.copy(&from.0, plan, |line| guide.progress(line)).await;
        copied.map_err(|error| guide.refused(error.to_string()))?;

        Ok(if follower.lacks_object {
            Pass::Behind
        } else if self.backup.is_final() {
            Pass::Final
        } else {
            Pass::CaughtUp
        })
    }

    /// Reads what the source has got since the last pass, and copies nothing.
    ///
    /// # Errors
    /// Those of the guide.
    pub async fn read_source(&mut self) -> Result<(), G::Failure> {
        let (store, _) = &self.ends.from;
        let read = match &mut self.follower {
            Some(follower) => follower.update(store, &mut self.backup).await,
            None => self.backup.update(store, false, &mut |_| Ok(())).await.map(drop),
        };
        read.map_err(|error| self.failed(error))
    }

    /// The plan for the streams, as of the last pass.
    ///
    /// # Errors
    /// Those of the guide.
    pub fn plan(&self) -> Result<Plan, G::Failure> {
        Plan::with_ids(&self.backup, &Default::default(), &self.ends.cluster, self.ids.clone())
            .map_err(|error| self.failed(error))
    }

    /// Gives the new cluster the streams of the [plan](CopyAhead::plan). Returns false if an earlier run had completed.
    ///
    /// # Errors
    /// Those of the guide.
    ///
    /// # Panics
    /// If the last pass was not [`Pass::Final`].
    pub async fn finish(mut self, plan: &Plan) -> Result<bool, G::Failure> {
        let follower = self.follower.take().filter(|_| self.backup.is_final());
        let Follower { copier, .. } = follower.expect("invariant: the last pass was final");

        self.restore(plan).work_with(copier, self.ends.clock).await
    }

    async fn begin(&self, provisional: &Plan) -> Result<Follower, G::Failure> {
        // Groups that an earlier run has completed know the id of its last plan.
        let import = match self.backup.is_final() {
            true => self.plan()?.import(),
            false => provisional.copy_id(None).map_err(BackupError::from),
        };
        let run = ImportRun { import: import.map_err(|error| self.failed(error))?, attempt: runtime::random() };
        let begun = self.restore(provisional).begin_all(run).await?;

        let options = CopyOptions::new(self.ends.clock.now(), None, self.ends.memory_bytes);
        let copier = Copier::begin(self.ends.to.clone(), provisional, &begun, options).await;
        Ok(Follower::new(copier.map_err(|error| self.failed(error))?, &self.backup))
    }

    fn restore<'b>(&'b self, plan: &'b Plan) -> Restore<'b, G> {
        let Ends { guide, from, node, memory_bytes, .. } = &self.ends;
        Restore { guide, node: node.clone(), from: &from.0, backup: &self.backup, plan, memory_bytes: *memory_bytes }
    }

    fn failed(&self, error: BackupError) -> G::Failure {
        self.ends.guide.refused(error.to_string())
    }
}

impl Follower {
    pub(super) fn new(copier: Copier, backup: &Backup) -> Follower {
        let pending = backup.groups.keys().map(|group| (*group, PackSet::of(1..=PackSet::END))).collect();
        Follower { copier, pending, lacks_object: false }
    }

    /// Brings the backup up to date, and notes what that means for the copy.
    pub(super) async fn update(&mut self, from: &Arc<dyn Store>, backup: &mut Backup) -> Result<(), BackupError> {
        let lists_all = std::mem::take(&mut self.lacks_object);
        let added = backup.update(from, lists_all, &mut |old| self.copier.suspect(old)).await?;

        for (group, packs) in added {
            self.add_pending(group, &packs);
        }
        Ok(())
    }

    /// Copies the pending packs, and scrubs the copy.
    pub(super) async fn copy(
        &mut self,
        from: &Arc<dyn Store>,
        plan: Plan,
        tell: impl Fn(&str),
    ) -> Result<(), BackupError> {
        let is_pending = |object: &Object| {
            let id = object.head.id;
            self.pending.get(&id.group).is_some_and(|packs| packs.overlaps(id.first..=id.last))
        };
        let objects = plan.objects().into_iter().filter(is_pending).collect();

        self.copier.set_plan(plan);
        let left = self.copier.copy_objects(from, objects, tell).await?;

        self.pending.clear();
        self.lacks_object = left.lacks_object;
        for (group, ranges) in left.packs {
            self.add_pending(group, &ranges.into_iter().collect());
        }
        self.copier.scrub().await
    }

    fn add_pending(&mut self, group: GroupId, packs: &PackSet) {
        let pending = self.pending.entry(group).or_default();
        *pending = pending.union(packs);
    }
}

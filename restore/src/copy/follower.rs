//! Copies the bytes of a backup that changes, and remembers what is left for the next pass.

use std::collections::BTreeMap;
use std::sync::Arc;

use ursula_cold::history::Object;
use ursula_cold::store::Store;
use ursula_common::{GroupId, Millis, PackSet};

use super::Copier;
use crate::error::BackupError;
use crate::plan::{Plan, Rewind};
use crate::source::Backup;

/// A copy between its passes.
pub(crate) struct Follower {
    pub(crate) copier: Copier,
    /// The packs of each old group that may have bytes to copy.
    pending: BTreeMap<GroupId, PackSet>,
    /// Whether an object was deleted before it was copied.
    pub(crate) lacks_object: bool,
}

impl Follower {
    pub(crate) fn new(copier: Copier, backup: &Backup) -> Follower {
        let pending = backup.groups.keys().map(|group| (*group, PackSet::of(1..=PackSet::END))).collect();
        Follower { copier, pending, lacks_object: false }
    }

    /// Brings the backup up to date, and notes what that means for the copy.
    pub(crate) async fn update(&mut self, from: &Arc<dyn Store>, backup: &mut Backup) -> Result<(), BackupError> {
        let lists_all = std::mem::take(&mut self.lacks_object);
        let added = backup.update(from, lists_all, &mut |old| self.copier.suspect(old)).await?;

        for (group, packs) in added {
            self.add_pending(group, &packs);
        }
        Ok(())
    }

    /// Copies the pending packs, and scrubs the copy.
    pub(crate) async fn copy(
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

    /// After the last pass: takes out of the copy what the final plan leaves out.
    pub(crate) async fn conclude(
        self,
        plan: &Plan,
        now: Millis,
        rewind: Option<Rewind>,
    ) -> Result<Copier, BackupError> {
        let mut copier = self.copier;
        copier.set_times(now, rewind);
        copier.set_plan(plan.clone());

        copier.suspect_unrestored()?;
        copier.scrub().await?;
        Ok(copier)
    }

    fn add_pending(&mut self, group: GroupId, packs: &PackSet) {
        let pending = self.pending.entry(group).or_default();
        *pending = pending.union(packs);
    }
}

//! Replaces objects by one without their garbage. Must not choose the objects.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::OwnedSemaphorePermit;
use tracing::error;
use ursula_cold::pack::{PackId, Packed};
use ursula_cold::retry::RetryingStore;
use ursula_common::packs::PackRef;
use ursula_common::verb::MergePacks;
use ursula_common::{ClusterId, StreamId};

use super::{Compactor, Failed};
use crate::groups::leader::upload;
use crate::history::compaction::{Merge, MergeError};
use crate::runtime;

/// An object that has lost this part is planned again at once, and others with the next round.
const SHRUNK_PART: u64 = 4;

/// Consecutive objects that become one.
#[derive(Clone)]
pub(in crate::groups) struct Rewrite {
    pub(super) run: Vec<PackRef>,
    /// The result is smaller by about this much.
    pub(in crate::groups) garbage_bytes: u64,
    /// See [`Merge::outdated_removals`].
    pub(super) outdated_removals: BTreeSet<StreamId>,
}

/// How a rewrite has ended.
pub(in crate::groups) enum Rewritten {
    Replaced,
    /// There is no room for the result, or for further replaced objects.
    Postponed,
    /// The objects with these nonces cannot be merged, until the next round.
    Refused(Vec<u64>),
}

impl Rewrite {
    pub(in crate::groups) fn of(run: Vec<PackRef>, garbage_bytes: u64) -> Rewrite {
        Rewrite { run, garbage_bytes, outdated_removals: BTreeSet::new() }
    }
}

impl Compactor {
    /// Does a rewrite while the node does no other.
    pub(in crate::groups) async fn merge(&mut self, cluster: ClusterId, rewrite: Rewrite) -> Result<(), Failed> {
        let alone = self.object_store.compaction_permit().await;
        let result = self.write_merged(cluster, rewrite.clone(), alone).await?;

        self.note_rewrite(&rewrite, result).await;
        Ok(())
    }

    /// The part of a rewrite that can run beside others. [`Compactor::note_rewrite`] must follow.
    pub(in crate::groups) async fn write_merged(
        &self,
        cluster: ClusterId,
        rewrite: Rewrite,
        permit: OwnedSemaphorePermit,
    ) -> Result<Rewritten, Failed> {
        let run = rewrite.run.clone();
        let (Some(first), Some(last)) = (run.first(), run.last()) else { return Ok(Rewritten::Postponed) };

        // At the limit of replaced objects the merge would be refused, and leave an orphan.
        let op = self.group.state.borrow().streams().merge_op(run.len());
        let Some(op) = op else { return Ok(Rewritten::Postponed) };
        let run_bytes: u64 = run.iter().map(|object| object.bytes).sum();
        if !self.has_room(run_bytes.saturating_sub(rewrite.garbage_bytes)).await {
            return Ok(Rewritten::Postponed);
        }

        let id = PackId { group: self.group.id, first: first.first, last: last.last, nonce: runtime::random() };
        let Packed { body, hash, .. } = match self.make(cluster, id, rewrite).await? {
            Ok(made) => made,
            Err(MergeError::Store(error)) => return Err(self.failed(error)),
            Err(MergeError::NotYet) => return Ok(Rewritten::Refused(run.iter().map(|object| object.nonce).collect())),
            Err(MergeError::Object { nonce, reason }) => {
                error!(group = %self.group.id, "{reason}; the object is not merged");
                run.iter().filter(|object| object.nonce == nonce).for_each(|object| self.suspect(object));
                return Ok(Rewritten::Refused(vec![nonce]));
            }
        };

        let bytes = body.len() as u64;
        if !self.object_store.record_result(upload(&self.object_store, id, body, permit).await) {
            return Err(Failed);
        }

        let PackId { first, last, nonce, .. } = id;
        let object = PackRef { first, last, nonce, bytes, hash };
        let merge = MergePacks { replaced: run.clone(), object };
        if !self.leader.propose(op(Box::new(merge))).await {
            // No state refers to the new object: it is an orphan.
            return Err(Failed);
        }
        Ok(Rewritten::Replaced)
    }

    pub(in crate::groups) async fn note_rewrite(&mut self, rewrite: &Rewrite, result: Rewritten) {
        match result {
            Rewritten::Postponed => return,
            Rewritten::Refused(nonces) => return self.refused.extend(nonces),
            Rewritten::Replaced => self.group.metrics.object_store.merged.increment(rewrite.run.len() as u64),
        }

        // The object may fit to its neighbours now.
        if rewrite.garbage_bytes * SHRUNK_PART > rewrite.run[0].bytes {
            self.planning.revisit(rewrite.run[0].first - 1);
        }
        // An operator may have put a damaged object back.
        self.forget_damage(&rewrite.run).await;
    }

    async fn make(
        &self,
        cluster: ClusterId,
        id: PackId,
        rewrite: Rewrite,
    ) -> Result<Result<Packed, MergeError>, Failed> {
        let now = self.group.now();
        let kept = self.kept().await?;
        let packs = self.catalogue();

        let make = |store: Arc<RetryingStore>| async move {
            let Rewrite { run, outdated_removals, .. } = &rewrite;
            Merge { cluster, id, run, packs: &packs, kept: &kept, outdated_removals, now }.make(&*store).await
        };
        Ok(self.object_store.ask(make).await)
    }
}

//! Compaction and garbage collection of the objects of a group, on its leader. Merges small objects into large ones,
//! rewrites objects without their deleted and trimmed data, and deletes replaced objects from the store. Apply
//! decides which objects count; nothing is deleted before that is known.
//!
//! An object that no state refers to (an orphan) comes from a deposed leader or a failed merge. It is deleted only if
//! two listings with `gc_grace_ms` between them contain it, and if it covers packs before the newest: then no leader
//! can commit it any more.

pub(in crate::groups) mod check;
mod grace;
mod listing;
pub(in crate::groups) mod merge;
mod planning;
mod repair;
mod round;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::warn;
use ursula_cold::pack::PackId;
use ursula_cold::store::StoreError;
use ursula_common::ClusterId;
use ursula_common::packs::{Catalogue, PackRef};
use ursula_common::verb::Op;
use ursula_stream_core::GarbageIndex;

use super::Leader;
use crate::groups::purge::store::PurgeWork;
use crate::groups::replica::Group;
use crate::history::compaction::{Findings, Kept};
use crate::history::object_store::ObjectStore;
use check::Checks;
use grace::Sighting;
use listing::Listing;
use merge::Rewrite;
use planning::Planning;
use round::Round;

/// Interval between checks for work.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Pause after a failure; doubled each time.
const FAILED_PAUSE_MIN: Duration = Duration::from_secs(10);
const FAILED_PAUSE_MAX: Duration = Duration::from_secs(600);
/// Objects that are checked or deleted in one step.
pub(in crate::groups) const OBJECTS_AT_ONCE: usize = 32;
/// Limit of remembered orphans; others wait for the next round.
const ORPHANS_MAX: usize = 10_000;

/// In a store on a full disk, rounds have this interval, and rewrite objects of which this part is garbage.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(10);
const FULL_DISK_GARBAGE_PART: u64 = 16;

/// A round of deletions ends when the store retains this many objects. The oldest are tried first.
const KEPT_MAX: usize = 32;

/// The state of compaction in one term. Its observations are valid only while leadership is uninterrupted.
pub(in crate::groups) struct Compactor {
    pub(in crate::groups) leader: Rc<Leader>,
    pub(in crate::groups) group: Rc<Group>,
    pub(in crate::groups) object_store: ObjectStore,
    /// Nonces of objects that cannot be merged, until the next round.
    refused: BTreeSet<u64>,
    planning: Planning,
    round: Option<Round>,
    /// Orphans, and when each was first seen.
    pub(in crate::groups) orphans: BTreeMap<PackId, Instant>,
    sighting: Sighting,
    /// Whether a warning about retained objects was logged.
    pub(in crate::groups) is_kept_told: Cell<bool>,
    pub(in crate::groups) checks: Checks,
    pub(in crate::groups) purge: PurgeWork,
}

/// Result of deleting an object.
enum Removal {
    Done,
    /// The store retains the object; a later attempt may succeed.
    Kept,
    Failed,
}

/// A failure that was logged; a later attempt may succeed.
pub(in crate::groups) struct Failed;

impl Compactor {
    pub(super) fn new(leader: Rc<Leader>, object_store: ObjectStore) -> Compactor {
        Compactor {
            group: leader.group.clone(),
            leader,
            object_store,
            refused: BTreeSet::new(),
            planning: Planning::new(),
            round: None,
            orphans: BTreeMap::new(),
            sighting: Sighting::default(),
            is_kept_told: Cell::new(false),
            checks: Checks::default(),
            purge: PurgeWork::default(),
        }
    }

    /// Runs until the term ends.
    pub(super) async fn run(mut self) {
        let mut pause = LOOK_INTERVAL;
        loop {
            sleep(pause).await;
            let Some(cluster) = self.object_store.cluster().filter(|_| self.group.may_change_store()) else { continue };

            pause = match self.step(cluster).await {
                Ok(pause) => pause,
                Err(Failed) => (2 * pause).clamp(FAILED_PAUSE_MIN, FAILED_PAUSE_MAX),
            };
        }
    }

    /// Does some of each kind of work. Returns the pause before the next step.
    async fn step(&mut self, cluster: ClusterId) -> Result<Duration, Failed> {
        let Some(newest) = self.newest() else { return Ok(LOOK_INTERVAL) };
        // The prefix may belong to another cluster, whose objects must not be deleted.
        if !self.object_store.is_claimed(cluster, true).await {
            return Err(Failed);
        }
        // A check that fails at one object must not stop the work on others.
        let checked = self.check(cluster).await;
        self.remove_replaced(newest).await?;
        let has_merged = self.merge_small(cluster, newest).await?;
        self.look_around(newest).await?;
        self.collect(cluster).await?;
        let has_purged = self.purge(cluster).await?;
        checked?;
        Ok(if has_merged || has_purged { Duration::ZERO } else { LOOK_INTERVAL })
    }

    pub(in crate::groups) fn catalogue(&self) -> Arc<Catalogue> {
        self.group.state.borrow().streams().catalogue().cloned().unwrap_or_default()
    }

    pub(in crate::groups) fn garbage_index(&self) -> Option<GarbageIndex> {
        self.group.state.borrow().streams().garbage_index().cloned()
    }

    pub(in crate::groups) async fn propose(&self, op: Op) -> Result<(), Failed> {
        self.leader.propose(op).await.then_some(()).ok_or(Failed)
    }

    /// Number of the newest pack; `None` if there is none.
    pub(in crate::groups) fn newest(&self) -> Option<u64> {
        self.group.state.borrow().streams().catalogue()?.newest().map(|newest| newest.last)
    }

    /// Deletes replaced objects after the grace period, once a newer pack records the replacement.
    async fn remove_replaced(&mut self, newest: u64) -> Result<(), Failed> {
        let (now, grace) = (self.group.now(), self.grace());
        let due: Vec<PackRef> = {
            let state = self.group.state.borrow();
            let replaced = || state.streams().replaced_objects();
            let aged_before = self.sighting.aged_before(replaced().next().map(|oldest| oldest.newest), newest, grace);
            let due = replaced().take_while(|known| {
                known.newest < newest && (now.since(known.at) >= grace || known.newest < aged_before)
            });
            due.map(|known| known.object).take(OBJECTS_AT_ONCE).collect()
        };
        let (mut gone, mut count) = (Vec::with_capacity(due.len()), 0);
        for object in due {
            match self.delete(PackId::of(self.group.id, &object)).await {
                Removal::Done => count += 1,
                // Without its record the object is an orphan and is deleted as one later.
                Removal::Kept => {}
                // An uncertain result is retried.
                Removal::Failed => break,
            }
            gone.push(object);
        }
        if !gone.is_empty() && self.leader.propose(Op::ConfirmDeleted(gone)).await {
            self.group.metrics.object_store.deleted.increment(count);
        }
        Ok(())
    }

    /// Reports a failure of the store.
    pub(in crate::groups) fn failed(&self, error: StoreError) -> Failed {
        self.object_store.record_result::<()>(Err(error));
        Failed
    }

    async fn delete(&self, id: PackId) -> Removal {
        match self.object_store.delete(id.name()).await {
            Err(error @ StoreError::Retained { .. }) => {
                if !self.is_kept_told.replace(true) {
                    warn!("{error}; replaced objects are deleted as soon as the store allows it");
                }
                Removal::Kept
            }
            outcome => match self.object_store.record_result(outcome) {
                true => {
                    self.leader.pack_health.forget_garbage(|nonce| nonce == id.nonce);
                    Removal::Done
                }
                false => Removal::Failed,
            },
        }
    }

    /// Does the next merge of the plan. Returns whether there was one.
    async fn merge_small(&mut self, cluster: ClusterId, newest: u64) -> Result<bool, Failed> {
        // Such a merge frees nothing, and needs its room twice for the grace period.
        if self.is_on_full_disk() {
            return Ok(false);
        }
        let Some(run) = self.next_run(newest).await? else { return Ok(false) };
        let first = run[0];
        self.merge(cluster, Rewrite::of(run, 0)).await?;
        Ok(!self.counts(&first))
    }

    /// Ranges that packs must retain, for streams that were in packs before this call.
    pub(in crate::groups) async fn kept(&self) -> Result<Kept, Failed> {
        let runtime = self.group.state.borrow().background().shared.runtime.clone();
        self.group.inspect(|state| Kept::of(state, runtime)).await.map_err(|_| Failed)
    }

    pub(in crate::groups) async fn findings(
        &self,
        kept: &Arc<Kept>,
        id: PackId,
        bytes: u64,
    ) -> Result<Findings, StoreError> {
        let kept = kept.clone();
        self.object_store.ask(|store| async move { kept.examine(&*store, id, bytes).await }).await
    }

    /// Deletes orphans and begins a round, if that is due.
    async fn look_around(&mut self, newest: u64) -> Result<(), Failed> {
        let now = Instant::now();
        let compaction = self.object_store.compaction();
        let next_round = &self.leader.shared.next_round;
        let due = next_round.get().unwrap_or(now + compaction.purge.interval.min(compaction.grace));
        next_round.set(Some(if self.is_on_full_disk() { due.min(now + FULL_DISK_INTERVAL) } else { due }));
        if now < due || self.round.is_some() {
            return Ok(());
        }
        let listed = self.list().await?;
        self.compare_listing(&listed.differing).await?;
        // An object that was replaced, and that the listing lacks, is gone: its deletion may have had no answer.
        self.leader.pack_health.forget_garbage(|nonce| !listed.nonces.contains(&nonce));
        self.remove_orphans(&listed, newest).await?;
        self.refused.clear();
        if self.orphans.is_empty() {
            self.is_kept_told.set(false);
        }
        self.planning.revisit(1);
        self.begin_round(listed.others).await?;
        let wait = if self.orphans.is_empty() {
            compaction.purge.interval
        } else {
            compaction.purge.interval.min(compaction.grace)
        };
        self.leader.shared.next_round.set(Some(Instant::now() + wait));
        Ok(())
    }

    pub(in crate::groups) async fn list(&self) -> Result<Listing, Failed> {
        let group = self.group.id;
        let packs = self.catalogue();
        let listed = self.object_store.ask(|store| async move { Listing::read(&*store, group, &packs).await }).await;
        listed.map_err(|error| self.failed(error))
    }

    pub(in crate::groups) async fn remove_orphans(&mut self, listed: &Listing, newest: u64) -> Result<(), Failed> {
        let group = self.group.id;
        // A confirmed leader knows all objects that count. No merge of this term is in flight, because this task would run it.
        if !self.group.state.borrow().leadership_is_confirmed() {
            return Err(Failed);
        }
        let (now, grace) = (Instant::now(), self.grace());
        let seen = std::mem::take(&mut self.orphans);
        let mut due = Vec::new();
        {
            let state = self.group.state.borrow();
            let packs = state.streams().catalogue().cloned().unwrap_or_default();
            let replaced: BTreeSet<u64> = state.streams().replaced_objects().map(|known| known.object.nonce).collect();
            for id in listed.others.keys().copied().filter(|id| id.last < newest) {
                let counts = packs.find(id.last).is_some_and(|object| PackId::of(group, object) == id);
                if counts || replaced.contains(&id.nonce) {
                    continue;
                }
                let since = seen.get(&id).copied().unwrap_or(now);
                if now - since >= grace && seen.contains_key(&id) {
                    due.push(id);
                } else if self.orphans.len() < ORPHANS_MAX {
                    self.orphans.insert(id, since);
                }
            }
        }
        let mut kept = 0;
        for id in due {
            // Objects that were not tried, or that the store retains, stay due.
            let removal = if kept < KEPT_MAX { self.delete(id).await } else { Removal::Kept };
            match removal {
                Removal::Done => self.group.metrics.object_store.orphans.increment(1),
                Removal::Kept => {
                    kept += 1;
                    self.orphans.insert(id, seen.get(&id).copied().unwrap_or(now));
                }
                Removal::Failed => return Err(Failed),
            }
        }
        Ok(())
    }

    /// Whether a new object leaves room for packs and checkpoints. Replaced objects are deleted only after another
    /// pack, so a store that has filled its disk would never shrink.
    pub(in crate::groups) async fn has_room(&self, bytes: u64) -> bool {
        let may_share_disk = self.object_store.compaction().may_share_disk;
        let Some(dir) = self.group.dir.as_ref().filter(|_| may_share_disk) else { return true };
        let log = dir.log().clone();
        let needed = bytes + log.segment_bytes() / 4;
        dir.blocking(move || log.space()).await.is_ok_and(|space| needed <= space.free)
    }

    fn is_on_full_disk(&self) -> bool {
        self.object_store.compaction().may_share_disk && self.group.disk_is_full()
    }

    pub(in crate::groups) fn counts(&self, object: &PackRef) -> bool {
        self.catalogue().find(object.last) == Some(object)
    }
}

//! Compaction and garbage collection of the objects of a group, on its leader. Merges small objects into large ones,
//! rewrites objects without their deleted and trimmed data, and deletes replaced objects from the store. Apply
//! decides which objects count; nothing is deleted before that is known.
//!
//! An object that no state refers to (an orphan) comes from a deposed leader or a failed merge. It is deleted only if
//! two listings with `gc_grace_ms` between them contain it, and if it covers packs before the newest: then no leader
//! can commit it any more.

mod check;
mod grace;
mod listing;
mod planning;
mod purge;
mod repair;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::{error, warn};
use ursula_cold::pack::{PackId, Packed};
use ursula_cold::retry::RetryingStore;
use ursula_cold::store::{Store, StoreError};
use ursula_common::ClusterId;
use ursula_common::packs::{Catalogue, PackRef};
use ursula_common::verb::{MergePacks, Op};

use super::leader::upload;
use super::{Group, Leader};
use crate::history::compaction::{Kept, Merge, MergeError};
use crate::history::garbage::Usage;
use crate::history::object_store::ObjectStore;
use crate::runtime;
use check::Checks;
use grace::Sighting;
use listing::Listing;
use planning::Planning;
use purge::PurgeWork;

/// Interval between checks for work.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Pause after a failure; doubled each time.
const FAILED_PAUSE_MIN: Duration = Duration::from_secs(10);
const FAILED_PAUSE_MAX: Duration = Duration::from_secs(600);
/// Objects that are checked or deleted in one step.
const OBJECTS_AT_ONCE: usize = 32;
/// Limit of remembered orphans; others wait for the next round.
const ORPHANS_MAX: usize = 10_000;

/// In a store on a full disk, rounds have this interval, and rewrite objects of which this part is garbage.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(10);
const FULL_DISK_GARBAGE_PART: u64 = 16;

/// A round of deletions ends when the store retains this many objects. The oldest are tried first.
const KEPT_MAX: usize = 32;

/// The state of compaction in one term. Its observations are valid only while leadership is uninterrupted.
pub(super) struct Compactor {
    leader: Rc<Leader>,
    group: Rc<Group>,
    object_store: ObjectStore,
    /// Nonces of objects that cannot be merged, until the next round.
    refused: BTreeSet<u64>,
    planning: Planning,
    /// The packs whose objects this round still has to check.
    left: Range<u64>,
    /// Orphans, and when each was first seen.
    orphans: BTreeMap<PackId, Instant>,
    sighting: Sighting,
    /// Whether a warning about retained objects was logged.
    is_kept_told: Cell<bool>,
    checks: Checks,
    purge: PurgeWork,
}

/// Result of deleting an object.
enum Removal {
    Done,
    /// The store retains the object; a later attempt may succeed.
    Kept,
    Failed,
}

/// A failure that was logged; a later attempt may succeed.
struct Failed;

impl Compactor {
    pub(super) fn new(leader: Rc<Leader>, object_store: ObjectStore) -> Compactor {
        Compactor {
            group: leader.group.clone(),
            leader,
            object_store,
            refused: BTreeSet::new(),
            planning: Planning::new(),
            left: 0..0,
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
            let Some(cluster) = self.object_store.cluster() else { continue };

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
        self.renew(cluster).await?;
        self.purge(cluster).await.and(checked)?;
        Ok(if has_merged { Duration::ZERO } else { LOOK_INTERVAL })
    }

    fn catalogue(&self) -> Arc<Catalogue> {
        self.group.state.borrow().streams().catalogue().cloned().unwrap_or_default()
    }

    /// Number of the newest pack; `None` if there is none.
    fn newest(&self) -> Option<u64> {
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
    fn failed(&self, error: StoreError) -> Failed {
        self.object_store.record_result::<()>(Err(error));
        Failed
    }

    async fn delete(&self, id: PackId) -> Removal {
        let name = id.name();
        match self.object_store.ask(|store| async move { store.delete(&name).await }).await {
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
        self.merge(cluster, run, 0).await?;
        Ok(!self.counts(&first))
    }

    /// Merges these objects into one, which is smaller by `garbage_bytes`. Does nothing if there is no room for it.
    async fn merge(&mut self, cluster: ClusterId, run: Vec<PackRef>, garbage_bytes: u64) -> Result<(), Failed> {
        let (Some(first), Some(last)) = (run.first(), run.last()) else { return Ok(()) };
        // At the limit of replaced objects the merge would be refused, and leave an orphan.
        let op = self.group.state.borrow().streams().merge_op(run.len(), self.group.feature_level());
        let Some(op) = op else { return Ok(()) };
        let id = PackId { group: self.group.id, first: first.first, last: last.last, nonce: runtime::random() };
        let one = self.object_store.compaction_permit().await;
        let run_bytes: u64 = run.iter().map(|object| object.bytes).sum();
        if !self.has_room(run_bytes.saturating_sub(garbage_bytes)).await {
            return Ok(());
        }
        let now = self.group.now();
        let kept = self.kept().await?;
        let version = self.group.pack_version();
        let packs = self.catalogue();
        let made = {
            let run = run.clone();
            let make = |store: Arc<RetryingStore>| async move {
                Merge { cluster, version, id, run: &run, packs: &packs, kept: &kept, now }.make(&*store).await
            };
            self.object_store.ask(make).await
        };
        let Packed { body, hash, .. } = match made {
            Ok(made) => made,
            Err(MergeError::Store(error)) => return Err(self.failed(error)),
            Err(MergeError::NotYet) => {
                self.refused.extend(run.iter().map(|object| object.nonce));
                return Ok(());
            }
            Err(MergeError::Object { nonce, reason }) => {
                error!(group = %self.group.id, "{reason}; the object is not merged");
                run.iter().filter(|object| object.nonce == nonce).for_each(|object| self.suspect(object));
                self.refused.insert(nonce);
                return Ok(());
            }
        };
        let bytes = body.len() as u64;
        if !self.object_store.record_result(upload(&self.object_store, id, body, one).await) {
            return Err(Failed);
        }
        let PackId { first, last, nonce, .. } = id;
        let object = PackRef { first, last, nonce, bytes, hash };
        let count = run.len() as u64;
        let merge = MergePacks { replaced: run.clone(), object };
        if !self.leader.propose(op(Box::new(merge))).await {
            // No state refers to the new object: it is an orphan.
            return Err(Failed);
        }
        self.group.metrics.object_store.merged.increment(count);
        if garbage_bytes > 0 {
            // The object may fit to its neighbours now.
            self.planning.revisit(first - 1);
        }
        // An operator may have put a damaged object back.
        self.forget_damage(&run).await;
        Ok(())
    }

    /// Ranges that packs must retain, for streams that were in packs before this call.
    async fn kept(&self) -> Result<Kept, Failed> {
        let runtime = self.group.state.borrow().background().shared.runtime.clone();
        self.group.inspect(|state| Kept::of(state, runtime)).await.map_err(|_| Failed)
    }

    /// Begins a round: deletes orphans, and schedules a check of all objects.
    async fn look_around(&mut self, newest: u64) -> Result<(), Failed> {
        let now = Instant::now();
        let compaction = self.object_store.compaction();
        let next_round = &self.leader.shared.next_round;
        let due = next_round.get().unwrap_or(now + compaction.purge.interval.min(compaction.grace));
        next_round.set(Some(if self.is_on_full_disk() { due.min(now + FULL_DISK_INTERVAL) } else { due }));
        if now < due || !self.left.is_empty() {
            return Ok(());
        }
        let listed = self.list().await?;
        self.compare_listing(&listed.differing).await?;
        // An object that was replaced, and that the listing lacks, is gone: its deletion may have had no answer.
        self.leader.pack_health.forget_garbage(|nonce| !listed.nonces.contains(&nonce));
        self.remove_orphans(listed.others, newest).await?;
        self.refused.clear();
        if self.orphans.is_empty() {
            self.is_kept_told.set(false);
        }
        self.planning.revisit(1);
        self.left = 1..newest;
        let wait = if self.orphans.is_empty() {
            compaction.purge.interval
        } else {
            compaction.purge.interval.min(compaction.grace)
        };
        self.leader.shared.next_round.set(Some(Instant::now() + wait));
        Ok(())
    }

    async fn list(&self) -> Result<Listing, Failed> {
        let group = self.group.id;
        let packs = self.catalogue();
        let listed = self.object_store.ask(|store| async move { Listing::read(&*store, group, &packs).await }).await;
        listed.map_err(|error| self.failed(error))
    }

    async fn remove_orphans(&mut self, listed: Vec<PackId>, newest: u64) -> Result<(), Failed> {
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
            for id in listed.into_iter().filter(|id| id.last < newest) {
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

    /// Checks some objects of this round, and rewrites those whose garbage is due.
    async fn renew(&mut self, cluster: ClusterId) -> Result<(), Failed> {
        if self.left.is_empty() {
            return Ok(());
        }
        let kept = Arc::new(self.kept().await?);
        for _ in 0..OBJECTS_AT_ONCE {
            let Some(object) = self.left.next().and_then(|pack| self.catalogue().find(pack).copied()) else { break };
            self.left.start = object.last + 1;
            let (group, kept) = (self.group.id, kept.clone());
            match self.object_store.ask(|store| async move { kept.usage(&*store, group, &object).await }).await {
                // The next round checks an object that replaced this one.
                Ok(usage) if usage.has_garbage() && self.counts(&object) => {
                    self.leader.pack_health.found_garbage(object.nonce, usage.garbage_bytes);
                    let is_due = self.is_rewrite_due(&usage);
                    if is_due && !self.refused.contains(&object.nonce) {
                        self.merge(cluster, vec![object], usage.garbage_bytes).await?;
                    }
                }
                Ok(_) => {}
                Err(error) if error.defective().is_some() => self.suspect(&object),
                Err(error) => return Err(self.failed(error)),
            }
        }
        Ok(())
    }

    fn is_rewrite_due(&self, usage: &Usage) -> bool {
        let frees_disk = self.is_on_full_disk() && usage.garbage_bytes * FULL_DISK_GARBAGE_PART > usage.bytes;
        frees_disk || self.object_store.compaction().purge.is_due(usage, self.group.now())
    }

    /// Whether a new object leaves room for packs and checkpoints. Replaced objects are deleted only after another
    /// pack, so a store that has filled its disk would never shrink.
    async fn has_room(&self, bytes: u64) -> bool {
        let may_share_disk = self.object_store.compaction().may_share_disk;
        let Some(dir) = self.group.dir.as_ref().filter(|_| may_share_disk) else { return true };
        let log = dir.log().clone();
        let needed = bytes + log.segment_bytes() / 4;
        dir.blocking(move || log.space()).await.is_ok_and(|space| needed <= space.free)
    }

    fn is_on_full_disk(&self) -> bool {
        self.object_store.compaction().may_share_disk && self.group.disk_is_full()
    }

    fn counts(&self, object: &PackRef) -> bool {
        self.catalogue().find(object.last) == Some(object)
    }
}

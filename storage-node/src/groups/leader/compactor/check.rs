//! Finds missing and damaged objects of a group, and reports them until they are repaired.
//!
//! Listings, reads and merges only raise a suspicion. An object is damaged when the object itself was read and
//! differs from the catalogue of a confirmed leader, or when a working store does not give it. A marker in the store
//! then tells the next leader to verify it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use tracing::{error, info, warn};
use ursula_cold::pack::{PackId, list_accepted, list_marked};
use ursula_cold::store::Store;
use ursula_common::ClusterId;
use ursula_common::packs::PackRef;

use super::{Compactor, Failed, OBJECTS_AT_ONCE};
use crate::history::compaction::rebuild::{Defect, RebuildError, verify};
use crate::runtime;

/// Pause after a failed repair; doubled each time.
const REPAIR_PAUSE_MIN: Duration = Duration::from_secs(2);
const REPAIR_PAUSE_MAX: Duration = Duration::from_secs(3600);
/// A suspect that was intact is not verified again for this time.
const INTACT_TIME: Duration = Duration::from_secs(10);
/// While objects are damaged, the store is asked this often whether their loss is accepted.
const ACCEPTANCES_INTERVAL: Duration = Duration::from_secs(5);
/// A new leader scrubs its first object after at most this time, so that restarts do not prevent the scrub.
const FIRST_SCRUB_DELAY: Duration = Duration::from_secs(3600);

/// The checks during one leadership.
#[derive(Default)]
pub(in crate::groups) struct Checks {
    /// By the last pack of each object.
    pub(in crate::groups) damaged: BTreeMap<u64, Damaged>,
    /// When each recent suspect was found intact, by its last pack.
    intact: BTreeMap<u64, Instant>,
    /// The nonces of those whose loss an operator has accepted, and when that was read.
    pub(super) accepted: BTreeSet<u64>,
    acceptances_read: Option<Instant>,
    /// When this leader read the markers.
    began: Option<Instant>,
    /// The first pack of the object that was scrubbed last, and when.
    scrubbed: Option<(u64, Instant)>,
}

/// An object that waits for its repair.
pub(in crate::groups) struct Damaged {
    pub(in crate::groups) object: PackRef,
    pub(in crate::groups) defect: Defect,
    /// Why the last repair failed.
    obstacle: Option<String>,
    next_repair: Instant,
    pause: Duration,
}

impl Damaged {
    pub(in crate::groups) fn has_failed_repair(&self) -> bool {
        self.obstacle.is_some()
    }
}

impl Compactor {
    /// Verifies some objects, and tries one repair.
    pub(super) async fn check(&mut self, cluster: ClusterId) -> Result<(), Failed> {
        if !self.group.state.borrow().leadership_is_confirmed() {
            return Ok(());
        }
        if self.checks.began.is_none() {
            self.read_markers().await?;
            self.checks.began = Some(Instant::now());
        }
        self.verify_suspects().await?;
        self.scrub().await?;
        self.read_acceptances().await?;
        self.repair_next(cluster).await
    }

    /// Suspects the objects that a listing lacks, or has with another size. The listing may be stale.
    pub(super) async fn compare_listing(&self, differing: &[PackRef]) -> Result<(), Failed> {
        for object in differing {
            let id = PackId::of(self.group.id, object);
            match self.object_store.ask(|store| async move { store.size(&id.name()).await }).await {
                Ok(bytes) if bytes == object.bytes => {}
                Err(error) if error.defective().is_none() => return Err(self.failed(error)),
                Ok(_) | Err(_) => self.suspect(object),
            }
        }
        Ok(())
    }

    pub(in crate::groups) fn suspect(&self, object: &PackRef) {
        self.leader.pack_health.suspects.borrow_mut().insert(object.last);
    }

    /// Suspects the objects that earlier leaders found damaged.
    async fn read_markers(&self) -> Result<(), Failed> {
        let group = self.group.id;
        let marked = self.object_store.ask(|store| async move { list_marked(&*store, group).await }).await;
        for id in marked.map_err(|error| self.failed(error))? {
            match self.catalogue().find(id.last).filter(|object| object.nonce == id.nonce) {
                Some(object) if self.verify(*object).await?.is_some() => self.suspect(object),
                _ => self.delete_marker(id).await,
            }
        }
        Ok(())
    }

    /// A marker that stays costs the next leader one verification.
    async fn delete_marker(&self, id: PackId) {
        for name in [id.acceptance(), id.marker()] {
            drop(self.object_store.delete(name).await);
        }
    }

    async fn verify_suspects(&mut self) -> Result<(), Failed> {
        self.checks.intact.retain(|_, since| since.elapsed() < INTACT_TIME);
        let suspects: Vec<u64> = {
            let suspects = self.leader.pack_health.suspects.borrow();
            suspects
                .iter()
                .filter(|pack| !self.checks.intact.contains_key(*pack))
                .take(OBJECTS_AT_ONCE)
                .copied()
                .collect()
        };
        for pack in suspects {
            let object = self.catalogue().find(pack).copied();
            if let Some(object) = object.filter(|object| !self.checks.damaged.contains_key(&object.last))
                && !self.examine(object).await?
            {
                self.checks.intact.insert(pack, Instant::now());
            }
            self.leader.pack_health.suspects.borrow_mut().remove(&pack);
        }
        Ok(())
    }

    /// Verifies the next object if that is due. A pass goes from the newest object to the oldest, so new packs do not
    /// prolong it. It begins anywhere, because a leader does not know how far the last one came.
    async fn scrub(&mut self) -> Result<(), Failed> {
        let (Some(interval), Some(began)) = (self.object_store.compaction().scrub, self.checks.began) else {
            return Ok(());
        };
        let packs = self.catalogue();
        let count = packs.count().max(1);
        let pause = interval.div_f64(count as f64);
        let object = match self.checks.scrubbed {
            Some((first, at)) if at.elapsed() >= pause => packs.find(first - 1).or(packs.newest()),
            None if began.elapsed() >= pause.min(FIRST_SCRUB_DELAY) => {
                packs.iter().nth((runtime::random() % count as u64) as usize)
            }
            Some(_) | None => None,
        };
        let Some(object) = object.filter(|object| self.object_store.admit_scrub(object.bytes)) else { return Ok(()) };
        // The pass goes on even if the store always fails at this object.
        self.checks.scrubbed = Some((object.first, Instant::now()));
        if !self.checks.damaged.contains_key(&object.last) {
            self.examine(*object).await?;
        }
        self.group.metrics.object_store.scrubbed_bytes.increment(object.bytes);
        Ok(())
    }

    /// Verifies an object and records the result. Returns whether it is damaged.
    async fn examine(&mut self, object: PackRef) -> Result<bool, Failed> {
        let id = PackId::of(self.group.id, &object);
        let Some(defect) = self.verify(object).await? else {
            if self.checks.damaged.contains_key(&object.last) {
                info!(group = %id.group, "object {id} is no longer missing or damaged");
                self.forget_damage(&[object]).await;
            }
            return Ok(false);
        };
        let (next_repair, pause) = (Instant::now(), REPAIR_PAUSE_MIN);
        let known = self.checks.damaged.entry(object.last).or_insert_with(|| {
            error!(group = %id.group, "{}; trying to store it again", defect.reason);
            Damaged { object, defect: defect.clone(), obstacle: None, next_repair, pause }
        });
        known.defect = defect;
        self.publish_damage();
        let name = id.marker();
        let put = self.object_store.ask(|store| async move { store.put(&name, Bytes::from_static(b"\n")).await }).await;
        put.map(|_| true).map_err(|error| self.failed(error))
    }

    /// The defect of an object that counts.
    async fn verify(&self, object: PackRef) -> Result<Option<Defect>, Failed> {
        let group = self.group.id;
        let _one = self.object_store.compaction_permit().await;
        match self.object_store.ask(|store| async move { verify(&*store, group, &object).await }).await {
            // A newer leader may have replaced and deleted the object.
            Ok(Some(_)) if !self.group.state.borrow().leadership_is_confirmed() => Err(Failed),
            Ok(defect) => Ok(defect.filter(|_| self.counts(&object))),
            Err(error) => Err(self.failed(error)),
        }
    }

    /// Repairs the newest object that is due: the log most likely has its bytes.
    async fn repair_next(&mut self, cluster: ClusterId) -> Result<(), Failed> {
        let now = Instant::now();
        let due = self.checks.damaged.values().rev().find(|damaged| damaged.next_repair <= now);
        let Some(object) = due.map(|damaged| damaged.object) else { return Ok(()) };
        // An operator may have put the object back.
        if !self.examine(object).await? {
            return Ok(());
        }
        let id = PackId::of(self.group.id, &object);
        let obstacle = match self.repair(cluster, object).await {
            Ok(replaced) if self.checks.accepted.contains(&object.nonce) => {
                warn!(group = %id.group, "object {id} is replaced without the bytes whose loss an operator has accepted");
                self.forget_damage(&replaced).await;
                return Ok(());
            }
            Ok(replaced) => {
                info!(group = %id.group, "the content of object {id} is stored again");
                let count = self.forget_damage(&replaced).await;
                self.group.metrics.object_store.repaired.increment(count);
                return Ok(());
            }
            Err(RebuildError::Other(other, reason)) => {
                self.suspect(&other);
                reason
            }
            Err(error) => error.to_string(),
        };
        let Some(damaged) = self.checks.damaged.get_mut(&object.last) else { return Ok(()) };
        if damaged.obstacle.as_ref() != Some(&obstacle) {
            error!(group = %id.group, "cannot store object {id} again: {obstacle}; `ursula backup verify` lists what is lost, and \
                `ursula backup accept-loss` gives it up");
        }
        damaged.obstacle = Some(obstacle);
        damaged.next_repair = Instant::now() + damaged.pause;
        damaged.pause = (2 * damaged.pause).min(REPAIR_PAUSE_MAX);
        self.publish_damage();
        Ok(())
    }

    /// Looks which losses an operator has accepted. That can end the obstacle of any repair.
    async fn read_acceptances(&mut self) -> Result<(), Failed> {
        let is_due = self.checks.acceptances_read.is_none_or(|read| read.elapsed() >= ACCEPTANCES_INTERVAL);
        if !is_due || self.checks.damaged.is_empty() {
            return Ok(());
        }

        let group = self.group.id;
        let listed = self.object_store.ask(|store| async move { list_accepted(&*store, group).await }).await;
        self.checks.acceptances_read = Some(Instant::now());

        let is_damaged = |id: &PackId| self.checks.damaged.get(&id.last).is_some_and(|it| it.object.nonce == id.nonce);
        let listed = listed.map_err(|error| self.failed(error))?;
        let accepted: BTreeSet<u64> = listed.into_iter().filter(is_damaged).map(|id| id.nonce).collect();

        if !accepted.is_subset(&self.checks.accepted) {
            for damaged in self.checks.damaged.values_mut() {
                (damaged.next_repair, damaged.pause) = (Instant::now(), REPAIR_PAUSE_MIN);
            }
        }
        self.checks.accepted = accepted;
        Ok(())
    }

    /// Ends the reports about these objects. Returns how many of them were damaged.
    pub(super) async fn forget_damage(&mut self, objects: &[PackRef]) -> u64 {
        let mut count = 0;
        for object in objects {
            if self.checks.damaged.remove(&object.last).is_some() {
                self.checks.accepted.remove(&object.nonce);
                self.publish_damage();
                self.delete_marker(PackId::of(self.group.id, object)).await;
                count += 1;
            }
        }
        count
    }

    fn publish_damage(&self) {
        let sentence = |Damaged { defect, obstacle, .. }: &Damaged| match obstacle {
            Some(obstacle) => format!("{}, and cannot be stored again: {obstacle}", defect.reason),
            None => format!("{}; the leader tries to store it again", defect.reason),
        };
        self.leader.pack_health.damaged.replace(self.checks.damaged.values().map(sentence).collect());
    }
}

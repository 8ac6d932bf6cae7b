//! A round of garbage collection: reads the objects that may have garbage, from the oldest to the newest, and rewrites those
//! that are due. At its end the index of garbage forgets the objects that are clean.
//!
//! The record of a removal is needed while any earlier object in the store has its stream, because a restore would bring that
//! back. Replaced objects and orphans count, too.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use tracing::debug;
use ursula_cold::pack::PackId;
use ursula_cold::store::StoreError;
use ursula_common::packs::PackRef;
use ursula_common::verb::{GarbageStep, Op};
use ursula_common::{ClusterId, PackSet, StreamId};
use ursula_stream_core::{GROUP_RANGES_MAX, GarbageIndex};

use super::merge::Rewrite;
use super::{Compactor, FULL_DISK_GARBAGE_PART, Failed, OBJECTS_AT_ONCE};
use crate::history::compaction::{Findings, Kept};
use crate::history::garbage::{RemovedStreams, Usage};

/// About the size of the record of a removal.
const REMOVAL_BYTES: u64 = 12;
/// Such records are no reason for a rewrite while they are fewer than this, or less than this part of their object.
const REMOVALS_MIN: usize = 16;
const REMOVALS_PART: u64 = 256;

/// A round that has begun.
pub(super) struct Round {
    /// See [`GarbageIndex::rounds`]; `None` if the index has nothing to forget.
    number: Option<u64>,
    /// The packs to read.
    packs: PackSet,
    /// The pack at which it continues.
    next: u64,
    /// The newest pack at its beginning. It ends before the object with that.
    newest: u64,
    /// The packs in which it leaves garbage.
    left: Vec<RangeInclusive<u64>>,
    /// What the objects have that it has read.
    removed: RemovedStreams,
    /// Objects of its listing that do not count, and that it has not read, with their sizes.
    others: BTreeMap<PackId, u64>,
    /// The nonces of all objects that it has read.
    read: BTreeSet<u64>,
}

impl Compactor {
    /// `others` are the listed objects that are not in the catalogue.
    pub(super) async fn begin_round(&mut self, others: BTreeMap<PackId, u64>) -> Result<(), Failed> {
        let index = self.garbage_index();
        let newest = self.newest().unwrap_or_default();
        let number = index.as_ref().filter(|index| index.entries() > 0).map(GarbageIndex::rounds);

        let packs = move || index.map_or_else(|| PackSet::of(1..=newest), |index| index.packs());
        let packs = self.object_store.build(packs).await.map_err(|_| Failed)?;

        let (left, removed, read) = Default::default();
        self.round = Some(Round { number, packs, next: 1, newest, left, removed, others, read });
        Ok(())
    }

    /// Takes the next step of the round, if there is one.
    pub(in crate::groups) async fn collect(&mut self, cluster: ClusterId) -> Result<(), Failed> {
        let Some(mut round) = self.round.take() else { return Ok(()) };

        let has_ended = self.collect_some(cluster, &mut round).await;
        if let Ok(true) = has_ended {
            return self.end_round(round).await;
        }

        self.round = Some(round);
        has_ended.map(drop)
    }

    /// Returns whether these were the last objects.
    async fn collect_some(&mut self, cluster: ClusterId, round: &mut Round) -> Result<bool, Failed> {
        let kept = Arc::new(self.kept().await?);

        for _ in 0..OBJECTS_AT_ONCE {
            let object = round.packs.first_from(round.next).and_then(|pack| self.catalogue().find(pack).copied());
            let Some(object) = object.filter(|object| object.last < round.newest) else {
                round.next = object.map_or(round.newest, |object| object.first);
                return Ok(true);
            };

            // After a failure, the round goes on with the next object.
            round.next = object.last + 1;
            round.left.push(object.first..=object.last);
            if self.collect_one(cluster, round, object, &kept).await? {
                round.left.pop();
            }
        }
        Ok(false)
    }

    /// Returns whether the object, or the one that has replaced it, needs no further round.
    async fn collect_one(
        &mut self,
        cluster: ClusterId,
        round: &mut Round,
        object: PackRef,
        kept: &Arc<Kept>,
    ) -> Result<bool, Failed> {
        let findings = match self.findings(kept, PackId::of(self.group.id, &object), object.bytes).await {
            Ok(findings) => findings,
            Err(error) => {
                round.removed.add_all();
                error.defective().ok_or_else(|| self.failed(error.clone()))?;
                self.suspect(&object);
                return Ok(false);
            }
        };

        let has_removals = is_worth_a_rewrite(findings.removals.len().saturating_sub(1), &object);
        let may_be_rewritten = has_removals || (findings.usage.has_garbage() && self.is_rewrite_due(&findings.usage));
        let outdated = match may_be_rewritten && findings.removals.len() > 1 {
            true => self.outdated_removals(round, &object, &findings, kept).await,
            false => BTreeSet::new(),
        };
        round.removed.add(&findings.removed_streams);
        round.read.insert(object.nonce);

        let mut usage = findings.usage;
        if is_worth_a_rewrite(outdated.len(), &object) {
            usage.bytes += REMOVAL_BYTES * outdated.len() as u64;
            usage.garbage_bytes += REMOVAL_BYTES * outdated.len() as u64;
        }
        let must_wait =
            |removals: usize| findings.has_pending_removal || is_worth_a_rewrite(removals.saturating_sub(1), &object);
        if !usage.has_garbage() {
            return Ok(!must_wait(findings.removals.len()));
        }
        if !self.counts(&object) {
            return Ok(false);
        }

        self.leader.pack_health.found_garbage(object.nonce, usage.garbage_bytes);
        if !self.is_rewrite_due(&usage) || self.refused.contains(&object.nonce) {
            return Ok(false);
        }
        if !outdated.is_empty() {
            debug!(situation = "dropped_removals", group = %self.group.id, "a rewrite drops records of removals");
        }

        let removals_left = findings.removals.len() - outdated.len();
        let rewrite = Rewrite { run: vec![object], garbage_bytes: usage.garbage_bytes, outdated_removals: outdated };
        self.merge(cluster, rewrite).await?;
        Ok(!self.counts(&object) && !must_wait(removals_left))
    }

    /// The removals in an object whose streams no earlier object has.
    async fn outdated_removals(
        &self,
        round: &mut Round,
        object: &PackRef,
        findings: &Findings,
        kept: &Arc<Kept>,
    ) -> BTreeSet<StreamId> {
        for (id, bytes) in self.unread_others(round, object) {
            match self.findings(kept, id, bytes).await {
                Ok(other) => round.removed.add(&other.removed_streams),
                Err(StoreError::NotFound(_)) => {}
                Err(_) => round.removed.add_all(),
            }
            round.read.insert(id.nonce);
        }

        // The lowest one stays. It tells a restore of an earlier time that streams are missing: see `restore/src/source/point.rs`.
        let outdated = findings.removals.iter().copied().filter(|stream| !round.removed.may_have(*stream));
        outdated.skip(1).collect()
    }

    /// Replaced objects and orphans that begin before an object.
    fn unread_others(&self, round: &mut Round, object: &PackRef) -> BTreeMap<PackId, u64> {
        let mut others: BTreeMap<PackId, u64> = round.others.extract_if(.., |id, _| id.first < object.first).collect();

        let state = self.group.state.borrow();
        let replaced = state.streams().replaced_objects().map(|replaced| &replaced.object);
        let earlier = replaced.filter(|replaced| replaced.first < object.first);
        others.extend(earlier.map(|replaced| (PackId::of(self.group.id, replaced), replaced.bytes)));

        others.retain(|id, _| !round.read.contains(&id.nonce));
        others
    }

    async fn end_round(&self, round: Round) -> Result<(), Failed> {
        let Some(number) = round.number else { return Ok(()) };

        let unread = round.next.min(round.newest)..=PackSet::END;
        let left = PackSet::from_iter(round.left.into_iter().chain([unread])).limited(GROUP_RANGES_MAX);
        self.propose(Op::Garbage(GarbageStep::EndRound { round: number, left })).await
    }

    fn is_rewrite_due(&self, usage: &Usage) -> bool {
        let frees_disk = self.is_on_full_disk() && usage.garbage_bytes * FULL_DISK_GARBAGE_PART > usage.bytes;
        frees_disk || self.object_store.compaction().purge.is_due(usage, self.group.now())
    }
}

fn is_worth_a_rewrite(removals: usize, object: &PackRef) -> bool {
    removals >= REMOVALS_MIN && REMOVAL_BYTES * removals as u64 * REMOVALS_PART > object.bytes
}

//! Stores the content of a missing or damaged object again, under a new name. The new object replaces the old one as
//! a merged object does, and only if it has every byte that streams still need, or an operator has accepted the loss.

use std::collections::BTreeSet;
use std::iter::successors;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use ursula_cold::pack::{Builder, PackId, Packed};
use ursula_cold::store::StoreError;
use ursula_common::ClusterId;
use ursula_common::packs::PackRef;
use ursula_common::verb::MergePacks;

use super::Compactor;
use super::check::Damaged;
use crate::groups::leader::upload;
use crate::history::compaction::rebuild::{Assembly, Need, Rebuild, RebuildError, Salvage};
use crate::runtime;

/// One repair replaces at most this many times `store_object_bytes`, and reads as much of replaced objects.
const SPAN_OBJECTS: u64 = 4;
/// How long a repair waits for the offload, and how often it looks.
const OFFLOAD_TIMEOUT: Duration = Duration::from_secs(60);
const OFFLOAD_POLL: Duration = Duration::from_millis(50);

impl Compactor {
    /// Returns the objects that were replaced.
    pub(super) async fn repair(&self, cluster: ClusterId, object: PackRef) -> Result<Vec<PackRef>, RebuildError> {
        let lost = &self.checks.accepted;
        let is_accepted = lost.contains(&object.nonce);
        let run = if is_accepted { self.lost_run(object, lost) } else { self.unreadable_run(object)? };
        let (first, last) = (run[0].first, run[run.len() - 1].last);
        let bytes = run.iter().map(|object| object.bytes).sum::<u64>().min(self.span_bytes_max().max(object.bytes));

        // The gaps of the new object reach back over earlier objects that are lost, too.
        let is_earlier = |damaged: &&Damaged| !damaged.defect.has_tables && damaged.object.last < first;
        let earlier = self.checks.damaged.values().filter(is_earlier).map(|damaged| damaged.object.nonce);
        let lost = is_accepted.then(|| earlier.filter(|nonce| lost.contains(nonce)).collect());

        let state = self.group.state.borrow().streams().clone();
        // At the limit of replaced objects the new one would be an orphan.
        let op = state.merge_op(run.len()).ok_or(RebuildError::NotCommitted)?;
        self.await_offload(state.last_ticket(), last).await?;

        let (group, now) = (self.group.id, self.group.now());
        let id = PackId { group, first, last, nonce: runtime::random() };
        let rebuild = Rebuild { cluster, id, now, packs: self.catalogue(), lost };
        let (survey, rebuild) = self
            .object_store
            .ask(|store| async move { rebuild.survey(&*store).await.map(|survey| (survey, rebuild)) })
            .await?;
        let lay_out = move || state.read(|state| rebuild.layout(state, &survey));
        let background = self.group.state.borrow().background();
        let layout = background.read(lay_out).await.map_err(RebuildError::Table)??;
        let one = self.object_store.compaction_permit().await;
        let sources = self.sources(&run, id);
        let salvage =
            self.object_store.ask(|store| async move { Salvage::read(&*store, group, &sources).await }).await?;
        let assembly = self.fill(Box::new(Assembly::new(layout, salvage)), bytes + self.span_bytes_max()).await?;
        let built = self.object_store.build(move || assembly.finish()).await;
        let Packed { body, hash, .. } = built.map_err(|error| StoreError::Unavailable(error.to_string()))?;
        let object = PackRef { first, last, nonce: id.nonce, bytes: body.len() as u64, hash };
        upload(&self.object_store, id, body, one).await?;
        let merge = MergePacks { replaced: run.clone(), object };
        self.leader.propose(op(Box::new(merge))).await.then_some(run).ok_or(RebuildError::NotCommitted)
    }

    /// An object, and its neighbours as far as they are lost, too.
    fn lost_run(&self, object: PackRef, lost: &BTreeSet<u64>) -> Vec<PackRef> {
        let packs = self.catalogue();
        let lost_at = |pack: u64| packs.find(pack).copied().filter(|object| lost.contains(&object.nonce));

        let mut run: Vec<PackRef> = successors(Some(object), |later| lost_at(later.first - 1)).collect();
        run.reverse();
        run.extend(successors(lost_at(object.last + 1), |earlier| lost_at(earlier.last + 1)));
        run
    }

    /// The content of an object follows from the tables of all others, so those without tables are rebuilt together.
    fn unreadable_run(&self, object: PackRef) -> Result<Vec<PackRef>, RebuildError> {
        let unreadable =
            self.checks.damaged.values().filter(|damaged| !damaged.defect.has_tables && self.counts(&damaged.object));
        let (first, last) = unreadable.fold((object.first, object.last), |(first, last), damaged| {
            (first.min(damaged.object.first), last.max(damaged.object.last))
        });

        let run: Vec<PackRef> =
            self.catalogue().iter().filter(|object| (first..=last).contains(&object.last)).copied().collect();
        let bytes: u64 = run.iter().map(|object| object.bytes).sum();
        if run.len() > 1 && bytes > self.span_bytes_max() {
            return Err(RebuildError::TooLarge(bytes));
        }
        Ok(run)
    }

    fn span_bytes_max(&self) -> u64 {
        (SPAN_OBJECTS * self.object_store.compaction().object_bytes).min(Builder::BYTES_MAX as u64)
    }

    /// Waits until packs have the changes up to a ticket, and a pack follows `last`: the newest object cannot be replaced.
    pub(in crate::groups) async fn await_offload(&self, ticket: u64, last: u64) -> Result<(), RebuildError> {
        let deadline = Instant::now() + OFFLOAD_TIMEOUT;
        while self.newest() <= Some(last) || !self.group.state.borrow().streams().has_offloaded_tickets(ticket) {
            if Instant::now() >= deadline {
                return Err(RebuildError::NotYet);
            }
            self.leader.pack_health.wants_pack.set(true);
            sleep(OFFLOAD_POLL).await;
        }
        Ok(())
    }

    /// Objects that may have the bytes: the damaged ones, and those that they replaced and that are not deleted yet.
    fn sources(&self, run: &[PackRef], id: PackId) -> Vec<PackRef> {
        let state = self.group.state.borrow();
        let replaced = state.streams().replaced_objects().map(|replaced| replaced.object);
        let replaced: Vec<PackRef> = replaced.filter(|object| (id.first..=id.last).contains(&object.last)).collect();
        let mut bytes = 0;
        let newest = replaced.into_iter().rev().take_while(|object| {
            bytes += object.bytes;
            bytes <= self.span_bytes_max()
        });
        let is_missing =
            |object: &PackRef| self.checks.damaged.get(&object.last).is_some_and(|it| it.defect.is_missing);
        run.iter().copied().filter(|object| !is_missing(object)).chain(newest).collect()
    }

    /// Adds the records of all gaps, from objects or else from memory and the log. Compresses outside of the core.
    async fn fill(&self, mut assembly: Box<Assembly>, bytes_max: u64) -> Result<Box<Assembly>, RebuildError> {
        let mut logged = None;
        loop {
            let step = async move { assembly.step(logged).await.map(|need| (need, assembly)) };
            let need;
            (need, assembly) = self.object_store.ask(|_| step).await?;
            // The size of the replaced objects is no bound if the new one has an earlier format.
            if assembly.bytes() > bytes_max {
                return Err(RebuildError::TooLarge(assembly.bytes()));
            }
            logged = match need {
                Need::Step => None,
                Need::Log(stream, range) => {
                    Some(self.group.own_records(stream, range.start, range.end).await.unwrap_or_default())
                }
                Need::Nothing => return Ok(assembly),
            };
        }
    }
}

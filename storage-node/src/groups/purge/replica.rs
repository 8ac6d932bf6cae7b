//! The part of a replica in a purge: its leader marks the log, and each replica gives up its old segments. The object store
//! is the work of `store.rs`.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::sleep;
use tracing::debug;
use ursula_common::verb::{MarkErasure, Op, PurgeStep};
use ursula_common::{Fingerprints, GroupId, Millis, SagaId};
use ursula_stream_core::StorePurge;
use ursula_wal::{Needed, NeededBytes, SegmentId};

use crate::disk::record_index::Chain;
use crate::groups::replica::Group;

/// Interval of the checks while a replica waits for its log.
const POLL: Duration = Duration::from_millis(50);
/// A failed fork ends with a release, so the sagas are awaited twice.
const SETTLE_ROUNDS: u8 = 2;
/// Only a wrong clock puts the time of a group this far ahead of the clocks.
const FAR_AHEAD: Duration = Duration::from_secs(60);

/// What a replica remembers of the last purge. A new replica of the group begins again.
#[derive(Debug, Default)]
pub(in crate::groups) struct PurgeProgress {
    /// The purge, the last saga that it waits for, and how often it has waited.
    settling: Cell<(Millis, SagaId, u8)>,
    /// The purge whose mark was applied before the segments were sealed.
    prepared: Cell<Millis>,
    /// The purge for which the log was released, and how often the state was restored until then. A later snapshot can bring tables
    /// that its sender has not rewritten yet.
    released: Cell<(Millis, u64)>,
}

impl Group {
    /// Whether this replica has applied the mark of a purge. The meta group has no names of streams, and needs none.
    pub(crate) fn is_marked(&self, purge: Millis) -> bool {
        self.id == GroupId::META || self.state.borrow().streams().purge().number >= purge
    }

    /// Whether this replica knows that no earlier saga can still send the name of a removed stream to another group.
    pub(crate) fn is_settled(&self, purge: Millis) -> bool {
        let state = self.state.borrow();
        if self.is_marked(purge) || !state.leadership_is_confirmed() {
            return self.is_marked(purge);
        }
        let (known, mut last, mut rounds) = self.purge.settling.get();
        if known != purge {
            (last, rounds) = (state.streams().last_saga(), 0);
        }
        while rounds < SETTLE_ROUNDS && !state.streams().has_fork_sagas(last) {
            (last, rounds) = (state.streams().last_saga(), rounds + 1);
        }
        self.purge.settling.set((purge, last, rounds));
        rounds == SETTLE_ROUNDS
    }

    /// Proposes the mark of a purge, if this replica leads. Without names, a purge of the store is for all streams.
    pub(crate) fn mark(&self, purge: Millis, with_store: bool, erased: Option<Fingerprints>) {
        let Some(leader) = self.leader().filter(|_| !self.is_marked(purge)) else { return };

        leader.enqueue(match erased {
            Some(erased) => Op::MarkErasure(MarkErasure { purge, erased }),
            None if with_store => Op::Purge(PurgeStep::MarkWithStore(purge)),
            None => Op::Purge(PurgeStep::Mark(purge)),
        });
    }

    /// What the group still has to do in the object store after the mark, and what its leader waits for.
    pub(crate) fn store_purge(&self) -> (StorePurge, Option<String>) {
        let store = self.state.borrow().streams().purge().store;
        if matches!(store, StorePurge::Delete(_)) && self.ahead() > FAR_AHEAD {
            debug!(situation = "purges_ahead_of_the_clock", group = %self.id, "objects were replaced at a future time");
        }
        (store, self.leader().and_then(|leader| leader.purge_obstacle.borrow().clone()))
    }

    /// Notes that the segments will be sealed for a purge. Returns `false` if that is too early.
    pub(crate) fn prepare_release(&self, purge: Millis) -> bool {
        let is_marked = self.is_marked(purge);
        self.purge.prepared.set(if is_marked { purge } else { Millis(0) });
        is_marked
    }

    /// Whether [`Group::release_log`] has succeeded for a purge.
    pub(crate) fn has_released_log(&self, purge: Millis) -> bool {
        let (released, restored) = self.purge.released.get();
        released >= purge && self.state.borrow().record_index().is_none_or(|index| index.restored(self.id) == restored)
    }

    /// Writes a checkpoint, rewrites the tables, and purges the entries in the sealed segments before `before`. Returns the bytes of
    /// streams that the replica still needs there; `None` if it was not prepared, or has stopped.
    pub(crate) async fn release_log(&self, purge: Millis, before: SegmentId) -> Option<Needed> {
        let index = self.state.borrow().record_index().cloned().filter(|_| self.purge.prepared.get() == purge)?;
        let last = SegmentId(before.0.saturating_sub(1));
        while !self.replica.is_settled(last) || !index.is_indexed_before(before) {
            self.pause().await?;
        }
        let (restored, applied) = (index.restored(self.id), self.replica.applied());
        while self.replica.checkpointed() < applied || index.is_held(self.id) {
            self.checkpoint_until(applied).await?;
        }
        self.rewrite_tables().await?;
        let (chains, streams, applied) =
            (index.chains(self.id)?, self.state.borrow().streams().clone(), self.replica.applied());
        // A restart, or a replica that gets a snapshot, must not look for other bytes than these.
        while self.replica.checkpointed() < applied {
            self.checkpoint_until(applied).await?;
        }
        // That includes offloaded bytes, whose release is no entry of the log.
        while self.replica.checkpointed_release() < chains.spans.first && index.restored(self.id) == restored {
            debug!(situation = "releases_during_purges", group = %self.id, "the checkpoint refers to released bytes");
            self.replica.checkpoint().await;
            self.pause().await?;
        }
        while self.replica.oldest_entry().is_some_and(|oldest| oldest < before) || index.is_held(self.id) {
            self.replica.purge(last).await;
            self.pause().await?;
        }
        index.journal().sync().await.ok()?;
        self.purge.released.set((purge, restored));
        let (group, background) = (self.id, self.state.borrow().background());
        let mut streams = background.read(move || Ok(streams.by_id())).await.ok()?;
        let needed = chains.newest_first().filter_map(move |chain| {
            let needed = |(stream, Chain { newest, .. })| {
                Ok(streams.get(stream)?.map(|bounds| NeededBytes { group, stream, from: bounds.floor.0, newest }))
            };
            chain.and_then(needed).transpose()
        });
        Some(Box::new(needed))
    }

    /// Starts a checkpoint unless the last one has an entry, and pauses.
    async fn checkpoint_until(&self, index: Option<u64>) -> Option<()> {
        if self.replica.checkpointed() < index {
            self.replica.checkpoint().await;
        }
        self.pause().await
    }

    /// `None` if the replica has stopped.
    pub(in crate::groups) async fn pause(&self) -> Option<()> {
        sleep(POLL).await;
        (!self.closed.get()).then_some(())
    }
}

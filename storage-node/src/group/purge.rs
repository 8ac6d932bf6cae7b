//! The part of a replica in a purge: its leader marks the log, and each replica gives up its old segments. The object store
//! is the work of `compactor/purge.rs`.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::time::Duration;

use tokio::task::yield_now;
use tokio::time::sleep;
use tracing::debug;
use ursula_common::verb::{Op, PurgeStep};
use ursula_common::{GroupId, Millis, Offset, SagaId, StreamId, StreamKey};
use ursula_stream_core::{State, StorePurge};
use ursula_wal::{NeededBytes, SegmentId};

use super::Group;

/// Streams that are visited before a scan yields.
const STREAMS_AT_ONCE: usize = 4096;
/// Interval of the checks while a replica waits for its log.
const POLL: Duration = Duration::from_millis(50);
/// A failed fork ends with a release, so the sagas are awaited twice.
const SETTLE_ROUNDS: u8 = 2;
/// Only a wrong clock puts the time of a group this far ahead of its leader.
const FAR_AHEAD: Duration = Duration::from_secs(60);

/// What a replica remembers of the last purge. A new replica of the group begins again.
#[derive(Debug, Default)]
pub(super) struct PurgeProgress {
    /// The purge, the last saga that it waits for, and how often it has waited.
    settling: Cell<(Millis, SagaId, u8)>,
    /// The purge whose mark was applied before the segments were sealed.
    prepared: Cell<Millis>,
    /// The purge for which the log was released.
    released: Cell<Millis>,
    /// What keeps the leader from purging the object store.
    pub(super) store_obstacle: RefCell<Option<String>>,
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

    /// Proposes the mark of a purge, if this replica leads.
    pub(crate) fn mark(&self, purge: Millis, with_store: bool) {
        if !self.is_marked(purge) && self.replica.leads() {
            self.enqueue_own(Op::Purge(if with_store {
                PurgeStep::MarkWithStore(purge)
            } else {
                PurgeStep::Mark(purge)
            }));
        }
    }

    /// What the group still has to do in the object store after the mark, and what its leader waits for.
    pub(crate) fn store_purge(&self) -> (StorePurge, Option<String>) {
        let store = self.state.borrow().streams().purge().store;
        if matches!(store, StorePurge::Delete(until) if until.since(self.clock.now()) > FAR_AHEAD)
            && self.replica.leads()
        {
            debug!(situation = "purges_ahead_of_the_clock", group = %self.id, "objects were replaced at a future time");
        }
        (store, self.purge.store_obstacle.borrow().clone())
    }

    /// Notes that the segments will be sealed for a purge. Returns `false` if that is too early.
    pub(crate) fn prepare_release(&self, purge: Millis) -> bool {
        let is_marked = self.is_marked(purge);
        self.purge.prepared.set(if is_marked { purge } else { Millis(0) });
        is_marked
    }

    /// Whether [`Group::release_log`] has succeeded for a purge.
    pub(crate) fn has_released_log(&self, purge: Millis) -> bool {
        self.purge.released.get() >= purge
    }

    /// Writes a checkpoint, and purges the entries in the sealed segments before `before`. Returns the bytes of streams that
    /// the replica still needs there; `None` if it was not prepared, or has stopped.
    pub(crate) async fn release_log(&self, purge: Millis, before: SegmentId) -> Option<Vec<NeededBytes>> {
        let index = self.state.borrow().record_index().cloned().filter(|_| self.purge.prepared.get() == purge)?;
        let last = SegmentId(before.0.saturating_sub(1));
        // A stream that the scan misses keeps all its bytes.
        let floors: HashMap<StreamId, Offset> = self.scan(State::floors).await.into_iter().collect();
        while !self.replica.is_settled(last) || !index.is_indexed_before(before) {
            self.pause().await?;
        }
        let (places, applied) = (index.places(self.id), self.replica.applied());
        // A restart, or a replica that gets a snapshot, must not look for other bytes than these.
        while self.replica.checkpointed() < applied {
            self.replica.checkpoint().await;
            self.pause().await?;
        }
        while self.replica.oldest_entry().is_some_and(|oldest| oldest < before) || index.is_held(self.id) {
            self.replica.purge(last).await;
            self.pause().await?;
        }
        index.journal().sync().await.ok()?;
        self.purge.released.set(purge);
        let needed = places.streams.into_iter().filter_map(|(stream, places)| {
            let from = floors.get(&stream).map_or(0, |floor| floor.0);
            Some(NeededBytes { group: self.id, stream, from, newest: places.newest? })
        });
        let mut needed: Vec<NeededBytes> = needed.collect();
        needed.sort_unstable_by_key(|needed| needed.stream);
        Some(needed)
    }

    async fn pause(&self) -> Option<()> {
        sleep(POLL).await;
        (!self.closed.get()).then_some(())
    }

    /// An offset of each stream. Yields on the way, so it can miss a stream that is renamed meanwhile.
    pub(super) async fn scan(&self, part: ScanPart) -> Vec<(StreamId, Offset)> {
        let (mut streams, mut after) = (Vec::new(), None);
        loop {
            let (more, next) = part(self.state.borrow().streams(), after.as_ref(), STREAMS_AT_ONCE);
            streams.extend(more);
            if next.is_none() {
                return streams;
            }
            after = next;
            yield_now().await;
        }
    }
}

/// See [`State::floors`].
type ScanPart = fn(&State, Option<&StreamKey>, usize) -> (Vec<(StreamId, Offset)>, Option<StreamKey>);

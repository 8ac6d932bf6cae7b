//! State of a group on its core: the pure state machine, the stored bytes, tails, and recent changes.
//!
//! Invariant: within an entry, bytes are stored first, then tails get them, then replies are sent. So a client that knows
//! of an append can read it. `group/stored.rs` reads bytes that have left memory.

mod flush;
mod machine;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;
use ursula_common::cluster::Cluster;
use ursula_common::verb::{Lifetime, OpResult, StreamInfo};
use ursula_common::{CommitPosition, Error, GroupId, Millis, Offset, Record, SagaId, StreamId, StreamKey};
use ursula_stream_core::{Evicted, Loaded, Message, State, TimerProgress};

use super::background::Background;
use crate::disk::journal::Journal;
use crate::disk::record_index::{GroupIndex, LoggedEntry, RecordIndex, TimeHit};
use crate::disk::tables::Tables;
use crate::groups::changes::RecentChanges;
use crate::groups::demand::Demand;
use crate::groups::hot::{Ends, HotBuffer, Range};
use crate::groups::tails::{Source, StreamEnd, Tail, Tails};

/// State of a group.
pub(crate) struct GroupState {
    pub(in crate::groups) group: GroupId,
    /// It must not read tables: see `group/lookups.rs`.
    pub(in crate::groups) streams: State,
    /// See [`Sizes::has_twin`](crate::Sizes::has_twin).
    twin: Option<State>,
    /// Held while an entry is decided on a copy of `streams`, which then replaces them. A change of their tables would be lost.
    deciding: Rc<Mutex<()>>,
    phase: Phase,
    hot: Rc<RefCell<HotBuffer>>,
    /// That of its core.
    pub(crate) demand: Demand,
    /// Index of records in the log, if there is a log on disk.
    record_index: Option<RecordIndex>,
    /// Takes the reports of damage of this replica.
    pub(in crate::groups) journal: Option<Journal>,
    /// Why the next entry cannot be applied, after several attempts.
    apply_failure: Option<std::io::Error>,
    tails: Tails,
    /// Index of the last applied entry; 0 if it is not known. In memory, entries are counted here.
    pub(in crate::groups) applied: u64,
    /// Present while gateways follow many streams.
    changes: Option<Box<RecentChanges>>,
    outgoing: Vec<Message>,
    finished: Vec<(SagaId, OpResult)>,
    /// Receiver of cluster changes, if this is the meta group.
    pub(in crate::groups) cluster: Option<watch::Sender<Option<Arc<Cluster>>>>,
    /// See [`GroupState::set_leadership_check`].
    proof: Box<dyn Fn() -> Result<(), Error>>,
}

/// Where a replica is in its life.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Starting,
    Running,
    Removed,
}

impl GroupState {
    /// State of a new group in memory.
    pub(crate) fn in_memory(
        group: GroupId,
        data_groups: u32,
        hot: Rc<RefCell<HotBuffer>>,
        tables: Tables,
        now: Millis,
    ) -> GroupState {
        // Reserves a million streams for each millisecond of an earlier process.
        let first = StreamId(now.0 << 20);
        GroupState::new(group, State::new(group, data_groups).with_first_stream(first), hot, tables, None)
    }

    /// State of a group with a log on disk, before any entry is applied.
    pub(crate) fn on_disk(
        group: GroupId,
        data_groups: u32,
        hot: Rc<RefCell<HotBuffer>>,
        tables: Tables,
        record_index: RecordIndex,
    ) -> GroupState {
        record_index.restore(group, Some(GroupIndex::new(tables.clone())));
        GroupState::new(group, State::new(group, data_groups), hot, tables, Some(record_index))
    }

    pub(in crate::groups) fn new(
        group: GroupId,
        streams: State,
        hot: Rc<RefCell<HotBuffer>>,
        tables: Tables,
        record_index: Option<RecordIndex>,
    ) -> GroupState {
        let shared = tables.store().shared.clone();
        let twin = shared.sizes.has_twin.then(|| streams.clone());
        let mut streams = streams.with_tables(Arc::new(tables), shared.group_budget_bytes);
        streams.forbid_reads();
        let (tails, outgoing, finished) = (Tails::default(), Vec::new(), Vec::new());
        let proof = Box::new(|| Err(Error::NOT_HERE));
        let (applied, changes) = (0, None);
        GroupState {
            group,
            streams,
            hot,
            demand: Demand::default(),
            journal: record_index.as_ref().map(|index| index.journal().pinned()),
            apply_failure: None,
            record_index,
            tails,
            applied,
            changes,
            twin,
            deciding: Rc::default(),
            phase: Phase::Starting,
            outgoing,
            finished,
            cluster: None,
            proof,
        }
    }

    /// Sets the check that the replica leads. While it succeeds, tails may learn that they are up to date. Initially
    /// it fails. The replica has started then.
    pub(crate) fn set_leadership_check(&mut self, proof: impl Fn() -> Result<(), Error> + 'static) {
        (self.proof, self.phase) = (Box::new(proof), Phase::Running);
    }

    /// See [`State::finish_timer_scan`].
    pub(crate) fn finish_timer_scan(&mut self, progress: &TimerProgress) {
        self.streams.finish_timer_scan(progress);
    }

    /// Whether applied state certainly includes all acknowledged ops.
    pub(crate) fn leadership_is_confirmed(&self) -> bool {
        (self.proof)().is_ok()
    }

    /// Why the next entry cannot be applied, after several attempts.
    pub(crate) fn apply_failure(&self) -> Option<&std::io::Error> {
        self.apply_failure.as_ref()
    }

    /// Lets an entry that waits for a table fail. The stop of the replica may wait for it.
    pub(crate) fn begin_removal(&mut self) {
        self.phase = Phase::Removed;
    }

    /// Publishes cluster changes to `listener`.
    pub(crate) fn publish_cluster_to(&mut self, listener: watch::Sender<Option<Arc<Cluster>>>) {
        self.cluster = Some(listener);
    }

    /// Frees everything when the replica is removed.
    pub(crate) fn clear(&mut self) {
        self.phase = Phase::Removed;
        self.replace_bytes(None);
        self.tails.end_all(&Error::NOT_HERE);
        self.changes = None;
    }

    /// Remembers recent changes from now on, until this time at least.
    pub(crate) fn keep_changes(&mut self, until: Instant) {
        let is_known = self.record_index.is_none() || self.applied > 0;
        let applied = is_known.then(|| CommitPosition { index: self.applied, time: self.streams.now() });
        self.changes.get_or_insert_with(|| Box::new(RecentChanges::new(applied, until))).keep(until);
    }

    /// Recent changes, if they are kept.
    pub(crate) fn changes(&self) -> Option<&RecentChanges> {
        self.changes.as_deref()
    }

    /// Forgets recent changes that no gateway asks for.
    pub(crate) fn drop_unused_changes(&mut self) {
        self.changes.take_if(|changes| changes.is_unused());
    }

    /// Forgets recent changes that name erased streams.
    pub(crate) fn forget_erased_changes(&mut self) {
        self.changes.iter_mut().for_each(|changes| changes.forget_erased());
    }

    /// Replaces the index of records by `places`, and frees the hot buffer.
    fn replace_bytes(&mut self, places: Option<GroupIndex>) {
        self.hot.borrow_mut().remove_group(self.group);
        if let Some(record_index) = &self.record_index {
            record_index.restore(self.group, places);
        }
    }

    fn publish_cluster(&self) {
        let Some(listener) = &self.cluster else { return };
        let now = self.streams.cluster();
        let version = |cluster: Option<&Arc<Cluster>>| cluster.map(|cluster| cluster.version);
        listener.send_if_modified(|known| {
            let news = version(known.as_ref()) != version(now);
            if news {
                *known = now.cloned();
            }
            news
        });
    }

    /// The pure state machine. Its streams are only for [`Group::ask`](super::Group::ask) and the like.
    pub(crate) fn streams(&self) -> &State {
        &self.streams
    }

    /// The tables of its streams.
    pub(crate) fn tables(&self) -> &Tables {
        Tables::of(&self.streams)
    }

    /// Runs calls for its tables that block.
    pub(crate) fn background(&self) -> Background {
        let journal = self.journal.clone();
        Background { group: self.group, shared: self.tables().store().shared.clone(), journal }
    }

    /// Caches streams that were read from tables.
    pub(crate) fn remember(&mut self, loaded: Loaded) {
        let evicted = self.streams.remember(loaded);
        self.discard(evicted);
    }

    pub(in crate::groups) fn discard(&self, evicted: Evicted) {
        if !evicted.is_empty() {
            self.tables().store().shared.runtime.discard(evicted);
        }
    }

    pub(crate) fn waiting_tails(&self) -> usize {
        self.tails.len()
    }

    /// Reserves memory for an op; see [`HotBuffer::reserve`].
    pub(crate) fn reserve(&self, bytes: usize) -> bool {
        self.hot.borrow_mut().reserve(bytes)
    }

    /// Frees memory from [`GroupState::reserve`].
    pub(crate) fn release(&self, bytes: usize) {
        self.hot.borrow_mut().release(bytes);
    }

    /// Bytes of one incarnation in the hot buffer; see [`HotBuffer::read`].
    pub(crate) fn read_hot(
        &self,
        stream: StreamId,
        from: Offset,
        until: Option<Offset>,
        bytes_max: usize,
        ends: Ends,
    ) -> Range {
        self.hot.borrow().read(self.group, stream, from, until, bytes_max, ends)
    }

    /// The first record in the hot buffer at or after a commit time; see [`HotBuffer::find_time`].
    pub(crate) fn find_hot(&self, stream: StreamId, time: Millis) -> Option<TimeHit> {
        self.hot.borrow().find_time(self.group, stream, time)
    }

    /// Whole records in the hot buffer, up to the first that ends at or after `until`; see [`HotBuffer::records`].
    pub(crate) fn hot_records(&self, stream: StreamId, from: Offset, until: Offset) -> Vec<Record> {
        self.hot.borrow().records(self.group, stream, from, until)
    }

    /// The record in the hot buffer that contains `at`; see [`HotBuffer::record_at`].
    pub(crate) fn hot_record(&self, stream: StreamId, at: Offset) -> Option<(Offset, Offset)> {
        self.hot.borrow().record_at(self.group, stream, at)
    }

    /// Index of records in the log.
    pub(crate) fn record_index(&self) -> Option<&RecordIndex> {
        self.record_index.as_ref()
    }

    /// Sends a tail what it lacks, and keeps it for later entries. `info` describes its stream as it is now.
    pub(crate) fn open_tail(&mut self, key: &StreamKey, info: Result<StreamInfo, Error>, mut tail: Tail) {
        let from = tail.next();
        let info = match info {
            Ok(info) if info.id != tail.stream => Err(Error::StreamNotFound),
            Ok(info) if from < info.earliest => Err(info.offset_gone()),
            Ok(info) if from > info.tail => Err(Error::OffsetInvalid),
            Ok(info) if info.fork.as_ref().is_some_and(|fork| from < fork.at) => Err(Error::OffsetInvalid),
            info => info,
        };
        let info = match info {
            Ok(info) => info,
            // A lagging replica may not know the stream or its newest bytes yet.
            Err(error) => return tail.fail((self.proof)().err().unwrap_or(error)),
        };

        let is_confirmed = self.leadership_is_confirmed();
        let end = StreamEnd { offset: info.tail, is_closed: info.closed };
        tail.send(end, &Source { hot: &self.hot.borrow(), group: self.group, is_confirmed });

        if !tail.has_ended() {
            self.tails.add(key, matches!(info.lifetime, Lifetime::Ttl(_)), tail);
        }
    }

    /// Takes the messages to other groups since the last call.
    pub(crate) fn take_outgoing(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.outgoing)
    }

    /// Takes the sagas that finished since the last call.
    pub(crate) fn take_finished(&mut self) -> Vec<(SagaId, OpResult)> {
        std::mem::take(&mut self.finished)
    }

    /// Tailed streams with a sliding time to live.
    pub(crate) fn tailed_sliding(&self) -> Vec<StreamKey> {
        self.tails.sliding().cloned().collect()
    }

    /// Makes the gateways open their tails again, at another replica if there is one.
    pub(crate) fn end_waiting_tails(&mut self) {
        self.tails.end_all(&Error::Unavailable);
    }

    /// See [`Tails::forget_abandoned`].
    pub(crate) fn forget_abandoned_tails(&mut self) -> Vec<StreamKey> {
        self.tails.forget_abandoned()
    }

    /// Sends the tails what the current entry has changed.
    fn send_changes(&mut self) {
        if self.tails.has_changes() {
            let is_confirmed = self.leadership_is_confirmed();
            self.tails.send_changes(&Source { hot: &self.hot.borrow(), group: self.group, is_confirmed });
        }
    }

    fn appended(&mut self, stream: StreamId, at: Offset, time: Millis, data: Bytes, entry: Option<&LoggedEntry>) {
        self.hot.borrow_mut().append(self.group, stream, at, time, &data);
        self.tails.note_append(stream, Offset(at.0 + data.len() as u64));
        if let (Some(record_index), Some(entry)) = (&self.record_index, entry) {
            record_index.add(self.group, stream, at, &Record { time, data }, entry);
        }
    }

    fn removed(&mut self, stream: StreamId) {
        self.hot.borrow_mut().remove(self.group, stream);
        if let Some(record_index) = &self.record_index {
            record_index.remove(self.group, stream);
        }
    }
}

#[cfg(test)]
mod tests;

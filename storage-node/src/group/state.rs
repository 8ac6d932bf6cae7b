//! State of a group on its core: the pure state machine, the stored bytes, waiting tails, and recent changes.
//!
//! Invariant: within an entry, bytes are stored first, then tails wake, then replies are sent. So a client that knows
//! of an append can read it. `group/stored.rs` reads bytes that have left memory.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::Instant;
use ursula_common::cluster::Cluster;
use ursula_common::verb::{Lifetime, Op, OpResult, StreamInfo};
use ursula_common::{CommitPosition, Error, GroupId, Millis, Offset, Record, SagaId, StreamId, StreamKey};
use ursula_stream_core::{Answer, Command, Effect, Message, State, StreamRange};

use crate::changes::RecentChanges;
use crate::checkpoint::StateParts;
use crate::hot::{Ends, HotBuffer, Range};
use crate::raft::StateMachine;
use crate::record_index::{GroupIndex, LoggedEntry, RecordIndex, TimeHit};
use crate::tails::{TailPage, TailWaiter, Tails};

/// State of a group.
pub(crate) struct GroupState {
    group: GroupId,
    streams: State,
    hot: Rc<RefCell<HotBuffer>>,
    /// Index of records in the log, if there is a log on disk.
    record_index: Option<RecordIndex>,
    tails: Tails,
    /// Index of the last applied entry; 0 if it is not known. In memory, entries are counted here.
    applied: u64,
    /// Present while gateways follow many streams.
    changes: Option<Box<RecentChanges>>,
    /// See [`GroupState::watch_renames`].
    renamed: Option<Vec<StreamId>>,
    outgoing: Vec<Message>,
    finished: Vec<(SagaId, OpResult)>,
    /// Receiver of cluster changes, if this is the meta group.
    cluster: Option<watch::Sender<Option<Arc<Cluster>>>>,
    /// See [`GroupState::set_leadership_check`].
    proof: Box<dyn Fn() -> Result<(), Error>>,
}

impl GroupState {
    /// State of a new group in memory.
    pub(crate) fn in_memory(group: GroupId, data_groups: u32, hot: Rc<RefCell<HotBuffer>>, now: Millis) -> GroupState {
        // Reserves a million streams for each millisecond of an earlier process.
        let first = StreamId(now.0 << 20);
        GroupState::new(group, State::new(group, data_groups).with_first_stream(first), hot, None)
    }

    /// State of a group with a log on disk, before any entry is applied.
    pub(crate) fn on_disk(
        group: GroupId,
        data_groups: u32,
        hot: Rc<RefCell<HotBuffer>>,
        record_index: RecordIndex,
    ) -> GroupState {
        GroupState::new(group, State::new(group, data_groups), hot, Some(record_index))
    }

    fn new(
        group: GroupId,
        streams: State,
        hot: Rc<RefCell<HotBuffer>>,
        record_index: Option<RecordIndex>,
    ) -> GroupState {
        let (tails, outgoing, finished) = (Tails::default(), Vec::new(), Vec::new());
        let proof = Box::new(|| Err(Error::NOT_HERE));
        let (applied, changes) = (0, None);
        GroupState {
            group,
            streams,
            hot,
            record_index,
            tails,
            applied,
            changes,
            renamed: None,
            outgoing,
            finished,
            cluster: None,
            proof,
        }
    }

    /// Sets the check that the replica leads. While it succeeds, tails may learn that they are up to date. Initially
    /// it fails.
    pub(crate) fn set_leadership_check(&mut self, proof: impl Fn() -> Result<(), Error> + 'static) {
        self.proof = Box::new(proof);
    }

    /// Whether applied state certainly includes all acknowledged ops.
    pub(crate) fn leadership_is_confirmed(&self) -> bool {
        (self.proof)().is_ok()
    }

    /// Publishes cluster changes to `listener`.
    pub(crate) fn publish_cluster_to(&mut self, listener: watch::Sender<Option<Arc<Cluster>>>) {
        self.cluster = Some(listener);
    }

    /// Frees everything when the replica is removed.
    pub(crate) fn clear(&mut self) {
        self.replace_bytes(GroupIndex::default());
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

    /// Collects the streams that are kept or undeleted from now on: a scan by names that takes several steps can miss them.
    pub(crate) fn watch_renames(&mut self) {
        self.renamed = Some(Vec::new());
    }

    /// Ends [`GroupState::watch_renames`]. `None` if the state was replaced meanwhile.
    pub(crate) fn take_renames(&mut self) -> Option<Vec<StreamId>> {
        self.renamed.take()
    }

    /// Replaces the index of records by `places`, and frees the hot buffer.
    fn replace_bytes(&mut self, places: GroupIndex) {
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

    /// Describes a stream; `inherited` is the incarnation that a fork refers to.
    pub(crate) fn info(&self, key: &StreamKey, inherited: Option<StreamId>, now: Millis) -> Result<StreamInfo, Error> {
        match inherited {
            Some(id) => self.streams.info_for_fork(key, id),
            None => self.streams.info(key, now),
        }
    }

    /// The pure state machine.
    pub(crate) fn streams(&self) -> &State {
        &self.streams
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

    /// Whether to check that all replicas know [`Op::EvictProducers`]; see [`State::take_eviction_request`].
    pub(crate) fn take_eviction_request(&mut self) -> bool {
        self.streams.take_eviction_request()
    }

    /// Streams with bytes that are not offloaded, and the offset of the first of them; `None` without an offload.
    pub(crate) fn unoffloaded(&self) -> Option<HashMap<StreamId, Offset>> {
        self.streams.offload_lag().map(|_| self.streams.unoffloaded().collect())
    }

    /// The record in the hot buffer that contains `at`; see [`HotBuffer::record_at`].
    pub(crate) fn hot_record(&self, stream: StreamId, at: Offset) -> Option<(Offset, Offset)> {
        self.hot.borrow().record_at(self.group, stream, at)
    }

    /// Index of records in the log.
    pub(crate) fn record_index(&self) -> Option<&RecordIndex> {
        self.record_index.as_ref()
    }

    /// Answers `waiter` when the stream has bytes after its offset, has ended, or is gone. Returns the waiter if its
    /// bytes are not in memory.
    pub(crate) fn wait(
        &mut self,
        key: &StreamKey,
        now: Millis,
        waiter: TailWaiter,
    ) -> Option<(TailWaiter, StreamInfo)> {
        let info = match self.streams.info(key, now) {
            Ok(info) if info.id != waiter.stream => Err(Error::StreamNotFound),
            Ok(info) if waiter.from < info.earliest => Err(info.offset_gone()),
            Ok(info) if waiter.from > info.tail => Err(Error::OffsetInvalid),
            Ok(info) if info.fork.as_ref().is_some_and(|fork| waiter.from < fork.at) => Err(Error::OffsetInvalid),
            info => info,
        };
        let info = match info {
            Ok(info) => info,
            Err(error) => {
                // A lagging replica may not know the stream or its newest bytes yet.
                waiter.answer(Err((self.proof)().err().unwrap_or(error)));
                return None;
            }
        };
        if waiter.from < info.tail || info.closed || (waiter.tell_up_to_date && self.leadership_is_confirmed()) {
            return self.answer(waiter, info);
        }
        self.tails.add(info.id, key, matches!(info.lifetime, Lifetime::Ttl(_)), waiter);
        None
    }

    /// Answers a waiter if its bytes are in memory; otherwise returns it.
    fn answer(&self, waiter: TailWaiter, info: StreamInfo) -> Option<(TailWaiter, StreamInfo)> {
        let range = self.read_hot(info.id, waiter.from, None, waiter.bytes_max, waiter.ends);
        if range.pieces.is_empty() && waiter.from < info.tail {
            return Some((waiter, info));
        }
        let page = TailPage::new(waiter.from, range, &info, || self.leadership_is_confirmed());
        waiter.answer(Ok(page));
        None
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

    /// Drops tails whose reader is gone.
    pub(crate) fn forget_abandoned_tails(&mut self) {
        self.tails.forget_abandoned();
    }

    fn wake(&mut self, stream: StreamId, now: Millis) {
        let Some((key, waiters)) = self.tails.take(stream) else { return };
        let info = self.streams.info(&key, now).ok().filter(|info| info.id == stream);
        for waiter in waiters {
            match &info {
                Some(info) if waiter.from < info.earliest => {
                    waiter.answer(Err(info.offset_gone()));
                }
                // These readers waited at the tail, so the new bytes are in memory.
                Some(info) => drop(self.answer(waiter, info.clone())),
                None => waiter.answer(Err(Error::StreamNotFound)),
            }
        }
    }

    fn appended(&mut self, stream: StreamId, at: Offset, data: Bytes, entry: Option<&LoggedEntry>) {
        // The commit time of the record.
        let time = self.streams.now();
        self.hot.borrow_mut().append(self.group, stream, at, time, &data);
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

impl StateMachine for GroupState {
    fn apply(&mut self, commands: Vec<Command>, entry: Option<&LoggedEntry>) -> Vec<Answer> {
        let now = commands.last().map_or(Millis(0), |command| command.at);
        self.applied = entry.map_or(self.applied + 1, |entry| entry.index);
        if let Some(changes) = &mut self.changes {
            changes.begin(self.applied, self.streams.now());
        }
        let mut effects = Vec::new();
        let mut woken = BTreeSet::new();
        let mut ended = Vec::new();
        let mut answers = Vec::with_capacity(commands.len());
        for command in commands {
            let appended_to = match &command.op {
                Op::Append(append) if self.changes.is_some() => Some(append.key.clone()),
                _ => None,
            };
            if let (Op::Erase(stream), Some(changes)) = (&command.op, &mut self.changes) {
                changes.note_erasure(&stream.key);
            }
            answers.push(self.streams.apply(command, &mut effects));
            for effect in effects.drain(..) {
                match effect {
                    Effect::Appended { stream, at, bytes } => {
                        if let Some(changes) = &mut self.changes {
                            let record = (at, Offset(at.0 + bytes.len() as u64));
                            changes.appended(stream, record, appended_to.as_ref(), self.streams.now());
                        }
                        self.appended(stream, at, bytes, entry);
                        woken.insert(stream);
                    }
                    Effect::Event { key, stream, event } => {
                        if let Some(changes) = &mut self.changes {
                            changes.happened(key, stream, event, self.streams.now());
                        }
                    }
                    Effect::Trimmed { stream, to } => self.hot.borrow_mut().trim(self.group, stream, to),
                    Effect::Closed { stream } => drop(woken.insert(stream)),
                    Effect::Detached { stream } => ended.push((stream, Error::StreamGone)),
                    Effect::Renamed { stream } => {
                        self.renamed.iter_mut().for_each(|renamed| renamed.push(stream));
                        ended.push((stream, Error::StreamNotFound));
                    }
                    Effect::Removed { stream } => {
                        self.removed(stream);
                        ended.push((stream, Error::StreamNotFound));
                    }
                    Effect::Send(message) => self.outgoing.push(message),
                    Effect::Finished { saga, outcome } => self.finished.push((saga, outcome)),
                }
            }
        }
        // A stream that ended may have received its last bytes in this entry.
        woken.into_iter().for_each(|stream| self.wake(stream, now));
        ended.into_iter().for_each(|(stream, error)| self.tails.end(stream, &error));
        if let Some(changes) = &mut self.changes {
            changes.finish(self.streams.now());
        }
        self.hot.borrow_mut().evict();
        self.publish_cluster();
        answers
    }

    fn freeze(&self) -> StateParts {
        let frozen = self.streams.freeze();
        Box::new(move |put| frozen.encode_chunks().try_for_each(|part| put(&part)))
    }

    fn places(&self) -> GroupIndex {
        self.record_index.as_ref().map(|record_index| record_index.places(self.group)).unwrap_or_default()
    }

    fn unoffloaded_ranges(state: &Bytes) -> io::Result<Vec<StreamRange>> {
        Ok(State::decode(state.clone()).map_err(io::Error::other)?.unoffloaded_ranges().collect())
    }

    fn restore(&mut self, state: Bytes, places: GroupIndex) -> io::Result<()> {
        self.streams = State::decode(state).map_err(io::Error::other)?;
        self.replace_bytes(places);
        self.tails.end_all(&Error::Unavailable);
        (self.applied, self.renamed) = (0, None);
        if let Some(changes) = &mut self.changes {
            changes.restart();
        }
        self.publish_cluster();
        Ok(())
    }
}

#[cfg(test)]
mod tests;

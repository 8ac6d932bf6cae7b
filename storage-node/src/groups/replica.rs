//! A group on its core: queues ops, proposes them in batches, and replies.
//!
//! While a proposal is in flight, further ops wait and then form one entry. A busier group has larger batches,
//! without a timer.

mod background;
mod lookups;
mod outdated;
mod queue;
mod rules;
pub(crate) mod state;
pub(crate) mod store_check;
mod tables;
mod time;

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::vec::IntoIter;

use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use ursula_common::budget::Budget;
use ursula_common::cluster::Cluster;
use ursula_common::verb::{Lifetime, Op, StreamInfo, TimerChange};
use ursula_common::{Error, FeatureLevel, GroupId, InternalKind, StreamKey};
use ursula_stream_core::{Answer, Command, Proposed};

use crate::disk::data_dir::DataDir;
use crate::groups::leader::Leader;
use crate::groups::leader::held_replies::Subject;
use crate::groups::proposal::{Proposal, ReplyTo};
use crate::groups::purge::replica::PurgeProgress;
use crate::history::object_store::ObjectStore;
use crate::metrics::Metrics;
use crate::replicas::Activity;
use crate::replication::fitness::Fitness;
use crate::replication::raft::Replica;
use lookups::TableReadPermits;
use outdated::StoreComparison;
pub(crate) use queue::memory_for_bodies;
use queue::{Batch, Queue, Room};
use state::GroupState;
use tables::TableWork;
use time::{Anchor, Times};

/// Limit of ops in an entry.
const BATCH_OPS_MAX: usize = 1024;
/// An entry is closed when its bodies reach this size.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// Or this part of a segment of the log, which is less only with the tiny segments of tests.
const BATCH_SEGMENT_PART: u64 = 6;

/// A group on its core.
pub(crate) struct Group {
    pub(crate) id: GroupId,
    pub(crate) state: Rc<RefCell<GroupState>>,
    pub(crate) replica: Replica<GroupState>,
    /// Its tasks own it.
    pub(super) leader: RefCell<Weak<Leader>>,
    pub(super) purge: PurgeProgress,
    comparison: StoreComparison,
    tables: TableWork,
    anchor: Cell<Option<Anchor>>,
    permits: TableReadPermits,
    queue: RefCell<Queue>,
    queued: Notify,
    /// Memory for what reads fetch from the log and from packs, which all groups of the node share.
    pub(super) read_memory: Budget,
    /// Since when the current batch has been waiting for its commit.
    pub(super) proposing_since: Cell<Option<Instant>>,
    activity: Cell<Activity>,
    pub(super) closed: Cell<bool>,
    /// See [`Group::set_stalled`].
    pub(super) stalled: Cell<bool>,
    /// See [`Group::set_tables_full`].
    are_tables_full: Cell<bool>,
    /// The cluster as the meta group of this node has it.
    cluster: watch::Receiver<Option<Arc<Cluster>>>,
    /// The feature level that other nodes reported.
    reported_level: watch::Receiver<FeatureLevel>,
    /// The data directory, if there is one.
    pub(super) dir: Option<DataDir>,
    /// The object store, if there is one.
    pub(super) object_store: Option<ObjectStore>,
    fitness: Fitness,
    pub(super) metrics: Arc<Metrics>,
}

impl Group {
    pub(crate) fn new(
        id: GroupId,
        state: Rc<RefCell<GroupState>>,
        replica: Replica<GroupState>,
        dir: Option<DataDir>,
        object_store: Option<ObjectStore>,
        fitness: Fitness,
        metrics: Arc<Metrics>,
    ) -> Group {
        Group {
            id,
            state,
            replica,
            leader: RefCell::default(),
            purge: PurgeProgress::default(),
            comparison: StoreComparison::default(),
            tables: TableWork::default(),
            anchor: Cell::new(None),
            permits: TableReadPermits::default(),
            queue: RefCell::new(Queue::new(id, memory_for_bodies(usize::MAX))),
            read_memory: Budget::new(usize::MAX),
            queued: Notify::new(),
            proposing_since: Cell::new(None),
            activity: Cell::default(),
            closed: Cell::new(false),
            stalled: Cell::new(false),
            are_tables_full: Cell::new(false),
            cluster: watch::channel(None).1,
            reported_level: watch::channel(FeatureLevel::NONE).1,
            dir,
            object_store,
            fitness,
            metrics,
        }
    }

    /// Lets the group know its cluster. Without one it has no feature level.
    #[must_use]
    pub(crate) fn with_cluster(
        self,
        cluster: watch::Receiver<Option<Arc<Cluster>>>,
        reported_level: watch::Receiver<FeatureLevel>,
    ) -> Group {
        Group { cluster, reported_level, ..self }
    }

    /// Limits the memory for the bodies of queued ops, and for reads.
    #[must_use]
    pub(crate) fn with_memory(self, bodies: Budget, read_memory: Budget) -> Group {
        Group { queue: RefCell::new(Queue::new(self.id, bodies)), read_memory, ..self }
    }

    /// Queues an op for the next entry, or refuses it because of load. Apply decides everything else.
    pub(crate) fn enqueue(&self, proposal: Proposal) {
        self.enqueue_into(proposal, None);
    }

    /// The same for the next `count` of some ops that have arrived together.
    pub(crate) fn enqueue_all(&self, proposals: &mut IntoIter<Proposal>, count: usize) {
        let room = self.queue.borrow().reserve_shared(&proposals.as_slice()[..count]);

        for proposal in proposals.take(count) {
            self.enqueue_into(proposal, room.as_ref());
        }
    }

    fn enqueue_into(&self, proposal: Proposal, shared: Option<&Room>) {
        if let Err((reply, error)) = self.admit_into(proposal, shared) {
            reply.send(Err(error));
        }
    }

    pub(super) fn admit(&self, proposal: Proposal) -> Result<(), (ReplyTo, Error)> {
        self.admit_into(proposal, None)
    }

    /// Without a `shared` room, the op reserves its own.
    fn admit_into(&self, proposal: Proposal, shared: Option<&Room>) -> Result<(), (ReplyTo, Error)> {
        if self.closed.get() {
            return Err((proposal.reply, Error::NOT_HERE));
        }
        if let Some(error) = self.level_refusal(&proposal.op) {
            return Err((proposal.reply, error));
        }
        let (ack, is_limited) = match proposal.op.stream_key() {
            Some(key) => self.state.borrow().streams().bucket_rules(&key.bucket),
            None => Default::default(),
        };
        if let Some(error) = self.store_refusal(&proposal, ack) {
            self.metrics.refused_store.increment(1);
            return Err((proposal.reply, error));
        }
        if is_limited && let Some(missing) = self.missing_allotment(&proposal) {
            let Some(leader) = self.leader() else { return Err((proposal.reply, Error::NOT_HERE)) };
            leader.wait_for_allotment(missing, proposal);
            return Ok(());
        }
        let bytes = proposal.op.body_bytes();
        let mut queue = self.queue.borrow_mut();
        let room = shared.cloned().or_else(|| queue.reserve(&proposal.op));
        let Some(room) = room.filter(|_| !self.outruns_offload(&proposal.op)) else {
            self.metrics.refused_overloaded.increment(1);
            return Err((proposal.reply, Error::Overloaded));
        };
        let has_room_for_stream = !(self.are_tables_full.get() && self.adds_stream(&proposal.op));
        if !has_room_for_stream || (bytes > 0 && !self.state.borrow().reserve(bytes)) {
            self.metrics.refused_memory.increment(1);
            return Err((proposal.reply, Error::MemoryFull));
        }
        if self.disk_is_full() && self.needs_disk_space(&proposal.op) {
            self.state.borrow().release(bytes);
            self.metrics.refused_disk.increment(1);
            return Err((proposal.reply, Error::DiskFull));
        }
        queue.push(proposal, room);
        self.queued.notify_one();
        Ok(())
    }

    /// Whether an op is refused on a full disk.
    fn needs_disk_space(&self, op: &Op) -> bool {
        match op {
            // An erasure must remove names from subscriptions.
            Op::Append(append) if InternalKind::of(&append.key.name) == Some(InternalKind::Subscription) => false,
            // New streams would use up the reserve even without content. A repeated creation still gets its answer.
            Op::Create(create) if create.body.is_empty() => self.adds_stream(op),
            Op::ChangeTimer(op) => matches!(op.change, TimerChange::Set(_)),
            _ => op.body_bytes() > 0,
        }
    }

    /// Whether an op of a client is known to create a stream that does not exist yet.
    fn adds_stream(&self, op: &Op) -> bool {
        let Op::Create(create) = op else { return false };
        if !create.key.name.kind().is_visible() {
            return false;
        }

        let known = self.state.borrow().streams().attempt(|streams| streams.info(&create.key, self.now()));
        matches!(known, Ok(Err(Error::StreamNotFound)))
    }

    /// Records regularly whether tables in memory have reached their limit. New streams are refused meanwhile.
    pub(crate) fn set_tables_full(&self, are_full: bool) {
        self.are_tables_full.set(are_full);
    }

    pub(super) fn disk_is_full(&self) -> bool {
        self.dir.as_ref().is_some_and(DataDir::is_disk_full)
    }

    /// Renews the sliding time to live of a stream, unless it was renewed recently.
    pub(crate) fn touch(&self, key: &StreamKey, info: &StreamInfo) {
        if matches!(info.lifetime, Lifetime::Ttl(_))
            && let Some(leader) = self.leader()
        {
            leader.touch_if(key, |streams, now| streams.needs_touch(key, now));
        }
    }

    /// Drops what applied entries have left for a leader. A later one finds its work in the state.
    pub(crate) fn drop_effects(&self) {
        drop(self.state.borrow_mut().take_outgoing());
        drop(self.state.borrow_mut().take_finished());
    }

    /// Records regularly whether the replica cannot apply what its group commits. Then no tail or feed may wait here:
    /// its gateway could not tell that from a quiet stream.
    pub(crate) fn set_stalled(&self, stalled: bool) {
        self.stalled.set(stalled);
        if stalled {
            self.state.borrow_mut().end_waiting_tails();
        }
    }

    /// Refuses new and queued ops.
    pub(crate) fn close(&self) {
        self.closed.set(true);
        let queued = self.queue.borrow_mut().take(usize::MAX, usize::MAX).proposals;
        self.state.borrow().release(body_bytes(&queued));
        queued.into_iter().for_each(|proposal| proposal.reply.send(Err(Error::NOT_HERE)));
        self.end_term();
    }

    /// See [`Activity`].
    pub(crate) fn activity(&self) -> Activity {
        self.activity.get()
    }

    /// Counts entries, requests and bytes as [`Activity`].
    pub(crate) fn add_activity(&self, more: Activity) {
        self.activity.update(|work| Activity {
            entries: work.entries + more.entries,
            requests: work.requests + more.requests,
            bytes: work.bytes + more.bytes,
        });
    }

    /// Number of queued ops.
    pub(crate) fn queue_len(&self) -> usize {
        self.queue.borrow().len()
    }

    /// Proposes queued ops in batches while the group runs.
    pub(crate) async fn run(&self) {
        loop {
            while self.queue_len() == 0 {
                self.queued.notified().await;
            }
            self.await_comparison().await;
            self.proposing_since.set(Some(Instant::now()));
            self.replica.log_idle().await;
            let times = self.time_of_next_entry().await;
            let batch = self.take_batch();
            // The group may have been closed in the meantime.
            if !batch.proposals.is_empty() {
                self.propose(batch, times).await;
            }
            self.proposing_since.set(None);
        }
    }

    fn take_batch(&self) -> Batch {
        let segment_part = self.dir.as_ref().map(|dir| dir.log().segment_bytes() / BATCH_SEGMENT_PART);
        let bytes_max = segment_part.map_or(BATCH_BYTES_MAX, |part| BATCH_BYTES_MAX.min(part as usize));
        self.queue.borrow_mut().take(BATCH_OPS_MAX, bytes_max)
    }

    async fn propose(&self, Batch { proposals: mut batch, memory }: Batch, times: Times) {
        let at = times.group;
        let reserved = body_bytes(&batch);

        let is_outdated = |proposal: &mut Proposal| proposal.term.is_some_and(|term| !self.is_current_term(term));
        batch.extract_if(.., is_outdated).for_each(|proposal| proposal.reply.send(Err(Error::NOT_HERE)));
        if batch.is_empty() {
            self.state.borrow().release(reserved);
            return;
        }

        let mut replies = Vec::with_capacity(batch.len());
        let mut commands = Proposed::with_capacity(batch.len());

        // No op may see the time of this entry with the skew of an earlier one.
        for op in self.clock_op(times).into_iter().chain(self.begin_rules()) {
            replies.push((ReplyTo::Discard, None));
            commands.push(Command { at, origin: None, op }, None);
        }

        for Proposal { origin, op, encoded, reply, .. } in batch {
            if matches!(*op, Op::Expire | Op::Maintenance(_))
                && let Some(leader) = self.leader()
            {
                leader.expiring.set(false);
            }
            replies.push((reply, self.subject(&op)));
            commands.push(Command { at, origin, op: *op }, encoded);
        }

        self.metrics.batch_ops.record(replies.len() as f64);
        self.add_activity(Activity { entries: 1, requests: replies.len() as u64, bytes: reserved as u64 });
        match self.replica.commit(commands).await {
            Ok(answers) => {
                let answered = replies.into_iter().zip(answers);
                answered.for_each(|((reply, subject), answer)| self.answer(reply, subject, answer));
            }
            Err(error) => replies.into_iter().for_each(|(reply, _)| reply.send(Err(error.clone()))),
        }
        self.state.borrow().release(reserved);
        drop(memory);

        if let Some(leader) = self.leader() {
            leader.after_entry();
        }
    }

    fn answer(&self, reply: ReplyTo, subject: Option<Subject>, answer: Answer) {
        match answer {
            Answer::Done(result) => self.reply_or_hold(reply, result, subject),
            Answer::Pending(saga) => match self.leader() {
                Some(leader) => leader.wait_for_saga(saga, reply, subject),
                None => reply.send(Err(Error::OutcomeUnknown)),
            },
        }
    }
}

fn body_bytes<'a>(batch: impl IntoIterator<Item = &'a Proposal>) -> usize {
    batch.into_iter().map(|proposal| proposal.op.body_bytes()).sum()
}

#[cfg(test)]
mod tests;

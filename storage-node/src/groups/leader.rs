//! A leader's term as an object. It is created at an election and ends with the term, so nothing in it asks whether the
//! replica still leads.
//!
//! For example, a leader uploads a pack and is deposed meanwhile. Its offloader is cancelled, the upload ends by itself
//! and leaves an orphan, and the replies that waited for the pack get `outcome_unknown`. If the offloader had already
//! queued the commit of the pack, the group drops that op, because it names a term that is over.

pub(super) mod compactor;
pub(super) mod held_replies;
mod maintenance;
pub(super) mod offloader;
mod outbox;
mod pack_health;
mod quota;
mod timers;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::Instant;
use ursula_cold::pack::PackId;
use ursula_cold::store::StoreError;
use ursula_common::task::spawn_local;
use ursula_common::verb::{Op, OpResult};
use ursula_common::{Error, SagaId, StreamKey};
use ursula_stream_core::Destination;

use crate::groups::leader::compactor::Compactor;
use crate::groups::leader::held_replies::{HeldReply, Subject};
use crate::groups::leader::offloader::Offloader;
use crate::groups::leader::pack_health::PackHealth;
use crate::groups::leader::quota::AllotmentQueue;
use crate::groups::leader::timers::TimerWork;
use crate::groups::proposal::{Proposal, ReplyTo};
use crate::groups::replica::Group;
use crate::history::object_store::ObjectStore;

/// Proposes an op to another group, on any node.
pub(crate) type Deliver = Box<dyn Fn(&Destination, Op) -> LocalBoxFuture<'static, OpResult>>;

/// Receiver of the result of a saga, and what the result is about.
type SagaWaiter = (ReplyTo, Option<Subject>);

/// The state and the tasks of one term.
pub(crate) struct Leader {
    group: Rc<Group>,
    term: u64,
    shared: Rc<AllTerms>,
    has_ended: watch::Sender<bool>,

    /// Receivers of results that come when their saga finishes.
    saga_waiters: RefCell<BTreeMap<SagaId, Vec<SagaWaiter>>>,
    /// Messages of the outbox that wait for their replies.
    pub(super) messages_in_flight: RefCell<BTreeSet<(SagaId, u32)>>,
    /// Ops that wait for a larger allotment of a quota.
    allotment_queue: RefCell<AllotmentQueue>,

    /// Replies that wait for an offload.
    held: RefCell<Vec<HeldReply>>,
    /// Notified when a reply starts to wait for an offload.
    offload_wanted: Notify,
    /// While the offload is far behind: how many streams may still be created, and until when that holds.
    creations_left: Cell<Option<(usize, Instant)>>,
    pub(crate) pack_health: PackHealth,
    /// What keeps the compactor from purging the object store.
    pub(super) purge_obstacle: RefCell<Option<String>>,

    timers: TimerWork,
    /// Wakes the task of the maintenance, unless that is at work.
    maintenance_due: Notify,
    /// Whether an op is about to be proposed that moves the time of the group.
    pub(super) expiring: Cell<bool>,
}

/// What the terms of one replica share. If each term began its own schedule, frequent elections would postpone the work
/// for ever.
struct AllTerms {
    deliver: Deliver,
    /// When this replica last tried to store a pack, or else when it started.
    last_pack: Cell<Instant>,
    /// The start of the compactor's next round, which checks all objects.
    next_round: Cell<Option<Instant>>,
}

impl Group {
    /// Gives each term in which the replica leads its [`Leader`]. Never returns.
    pub(crate) async fn follow_terms(self: Rc<Self>, deliver: Deliver) {
        let shared = Rc::new(AllTerms { deliver, last_pack: Cell::new(Instant::now()), next_round: Cell::new(None) });
        let mut known = None;

        loop {
            known = self.replica.leading_term_other_than(known).await;
            self.end_term();

            if let Some(term) = known.filter(|_| !self.closed.get()) {
                let leader = Leader::start(self.clone(), term, shared.clone());
                self.leader.replace(Rc::downgrade(&leader));
            }
        }
    }

    /// The leader, if that is this replica.
    pub(crate) fn leader(&self) -> Option<Rc<Leader>> {
        self.leader.borrow().upgrade()
    }

    /// Whether the work of this term may still be proposed. Raft knows of its end a moment before the [`Leader`].
    pub(super) fn is_current_term(&self, term: u64) -> bool {
        let has_leader = self.leader().is_some_and(|leader| leader.term == term);
        has_leader && self.replica.leading_term() == Some(term)
    }

    pub(super) fn end_term(&self) {
        if let Some(leader) = self.leader.replace(Weak::new()).upgrade() {
            leader.end();
        }
    }
}

impl Leader {
    /// The tasks own the leader, so it is dropped with the last of them.
    fn start(group: Rc<Group>, term: u64, shared: Rc<AllTerms>) -> Rc<Leader> {
        let leader = Rc::new(Leader {
            group,
            term,
            shared,
            has_ended: watch::Sender::new(false),
            saga_waiters: RefCell::default(),
            messages_in_flight: RefCell::default(),
            allotment_queue: RefCell::default(),
            held: RefCell::default(),
            offload_wanted: Notify::new(),
            creations_left: Cell::new(None),
            pack_health: PackHealth::default(),
            purge_obstacle: RefCell::default(),
            timers: TimerWork::default(),
            maintenance_due: Notify::new(),
            expiring: Cell::new(false),
        });

        leader.spawn(leader.clone().run_maintenance());
        leader.spawn(leader.clone().run_timers());
        if let Some(object_store) = &leader.group.object_store {
            leader.spawn(Offloader::new(leader.clone(), object_store.clone()).run());
            leader.spawn(Compactor::new(leader.clone(), object_store.clone()).run());
        }
        leader
    }

    /// Cancels the tasks, and answers all waiters. They retry at the next leader, which continues the sagas.
    pub(super) fn end(&self) {
        self.has_ended.send_replace(true);

        for (reply, _) in self.saga_waiters.take().into_values().flatten() {
            reply.send(Err(Error::OutcomeUnknown));
        }
        self.refuse_held();
        self.refuse_waiting_ops();
    }

    /// Runs a task until it returns, or the term ends.
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + 'static) {
        let mut has_ended = self.has_ended.subscribe();
        let work = Box::pin(work);

        spawn_local(async move {
            tokio::select! {
                biased;
                _ = has_ended.wait_for(|has_ended| *has_ended) => {}
                () = work => {}
            }
        });
    }

    /// Starts the work that is due. The core calls this regularly. `left` are streams whose last live reader has left.
    pub(crate) fn maintain(self: &Rc<Self>, has_gateway: bool, left: &[StreamKey]) {
        self.wake_maintenance();
        self.watch_availability(has_gateway);
        self.wake_timers();
        self.send_unanswered_messages();
        self.touch_tailed(left);

        self.drop_abandoned_held();
        self.drop_abandoned_ops();
    }

    /// Answers the sagas that an entry has finished, and starts the work that it has caused.
    pub(super) fn after_entry(self: &Rc<Self>) {
        let finished = self.group.state.borrow_mut().take_finished();
        for (saga, result) in finished {
            let waiters = self.saga_waiters.borrow_mut().remove(&saga);
            for (reply, subject) in waiters.into_iter().flatten() {
                self.group.reply_or_hold(reply, result.clone(), subject);
            }
        }

        self.send_new_messages();
        self.wake_timers();
    }

    pub(super) fn wait_for_saga(&self, saga: SagaId, reply: ReplyTo, subject: Option<Subject>) {
        self.saga_waiters.borrow_mut().entry(saga).or_default().push((reply, subject));
    }

    /// Queues an op for this term, if there is room. Its result is dropped.
    pub(super) fn enqueue(&self, op: Op) -> bool {
        self.group.admit(self.proposal(op, ReplyTo::Discard)).is_ok()
    }

    /// Proposes an op in this term. Returns whether it succeeded.
    pub(super) async fn propose(&self, op: Op) -> bool {
        self.result_of(op).await.is_ok()
    }

    pub(super) async fn result_of(&self, op: Op) -> OpResult {
        let (reply, answer) = oneshot::channel();
        self.group.enqueue(self.proposal(op, ReplyTo::Task(reply)));
        answer.await.unwrap_or(Err(Error::OutcomeUnknown))
    }

    pub(super) fn proposal(&self, op: Op, reply: ReplyTo) -> Proposal {
        Proposal { term: Some(self.term), ..Proposal::new(self.group.id, op, reply) }
    }
}

/// Stores an object, and holds `permit` meanwhile. The upload outlives a cancelled caller: a request that is cut off could
/// leave a part of the object behind.
pub(super) async fn upload(
    object_store: &ObjectStore,
    id: PackId,
    body: Bytes,
    permit: impl Sized + 'static,
) -> Result<(), StoreError> {
    let object_store = object_store.clone();
    let task = spawn_local(async move {
        let stored = object_store.put(id, body).await;
        drop(permit);
        stored
    });

    task.await.unwrap_or_else(|error| Err(StoreError::Unavailable(error.to_string())))
}

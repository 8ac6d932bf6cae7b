//! Sagas: work that needs other groups. A saga is a state and the messages that it waits for. A message is
//! repeated until it is answered, so receivers must accept late and repeated ones. This file stores and numbers
//! sagas; the files of their verbs decide.

use std::collections::{BTreeMap, BTreeSet};

use ursula_common::error::{Outcome, Retry};
use ursula_common::verb::{Ack, AcquireFork, BucketStep, Create, ForkRef, Op, Reply, SagaStep};
use ursula_common::{BucketName, Error, GroupId, SagaId, StreamId, StreamKey};

use crate::quota::pool::{self, CollectSaga};
use crate::state::Caller;
use crate::{Destination, Effect, Message, State, bucket, fork};

/// Largest number of sagas that clients wait for.
const WAITING_MAX: usize = 4096;
/// Limit for the first content of forks that wait for their source, in bytes. The largest append always fits.
const WAITING_BYTES_MAX: usize = 32 << 20;

/// Work that needs other groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Saga {
    /// A fork that waits for its source.
    Fork(Box<ForkSaga>),
    /// A reference that is given back. No client waits for it.
    Release(ForkRef),
    /// A bucket that is created or removed.
    Bucket(BucketSaga),
    /// Unused parts of a quota that groups give back.
    Collect(CollectSaga),
}

/// A fork that waits for its source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ForkSaga {
    /// The client's request; it names a source.
    pub(crate) create: Create,
    /// The id that the fork will get.
    pub(crate) id: StreamId,
    pub(crate) caller: Caller,
}

/// A bucket that is created, changed or removed in every group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BucketSaga {
    pub(crate) bucket: BucketName,
    /// When ops in the bucket are acknowledged.
    pub(crate) ack: Ack,
    /// For how many seconds it keeps deleted streams.
    pub(crate) keep_deleted: Option<u32>,
    pub(crate) default_ttl: Option<u32>,
    /// Whether the bucket has a quota of streams or stored bytes.
    pub(crate) is_limited: bool,
    pub(crate) phase: Phase,
    pub(crate) order: u64,
    /// Groups that have not answered yet; never empty.
    pub(crate) waiting: BTreeSet<GroupId>,
    /// A group refused to drop the bucket, because it holds streams.
    pub(crate) refused: bool,
    pub(crate) caller: Caller,
}

/// What the groups are asked to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Create,
    Remove,
    /// The bucket comes back everywhere, because a group refused to drop it.
    Restore,
    /// The groups learn a new setting. The bucket is not busy meanwhile, and other sagas may run for it.
    Change,
}

/// The sagas of a group.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sagas {
    pub(crate) running: BTreeMap<SagaId, Saga>,
    /// The last number that was assigned, to a saga or to a step for a bucket.
    pub(crate) last: u64,
    /// Number of sagas that clients wait for.
    pub(crate) waiting: usize,
    /// Size of the first content that they hold.
    pub(crate) waiting_bytes: usize,
}

impl Sagas {
    /// Whether there is room for another saga that a client waits for.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        self.waiting < WAITING_MAX && self.waiting_bytes + bytes <= WAITING_BYTES_MAX
    }

    /// Adds a saga under a new id.
    pub(crate) fn start(&mut self, saga: Saga) -> SagaId {
        let id = SagaId(self.new_number());
        self.insert(id, saga);
        id
    }

    /// A number that no saga, and no step for a bucket, had before.
    pub(crate) fn new_number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    /// Adds a saga under its id.
    pub(crate) fn insert(&mut self, id: SagaId, saga: Saga) {
        let (waiting, bytes) = saga.weight();
        self.waiting += waiting;
        self.waiting_bytes += bytes;
        self.running.insert(id, saga);
    }

    /// Removes a saga.
    pub(crate) fn end(&mut self, id: SagaId) -> Option<Saga> {
        let saga = self.running.remove(&id)?;
        let (waiting, bytes) = saga.weight();
        self.waiting -= waiting;
        self.waiting_bytes -= bytes;
        Some(saga)
    }

    /// The forks of this name that wait for their sources.
    pub(crate) fn forks_named(&self, key: &StreamKey) -> Vec<(SagaId, ForkSaga)> {
        let waiting = self.running.iter().rev().filter(|(_, saga)| !matches!(saga, Saga::Release(_)));
        let named = waiting.take(self.waiting).filter_map(|(id, saga)| match saga {
            Saga::Fork(fork) if fork.create.key == *key => Some((*id, (**fork).clone())),
            _ => None,
        });
        named.collect()
    }

    /// The messages of a saga that are not answered yet.
    pub(crate) fn messages(&self, id: SagaId) -> impl Iterator<Item = Message> {
        self.running.get(&id).into_iter().flat_map(move |saga| saga.messages(id))
    }
}

impl Saga {
    /// Number of clients that wait for the saga, and size of the content that it holds.
    pub(crate) fn weight(&self) -> (usize, usize) {
        match self {
            Saga::Fork(fork) => (1, fork.create.body.len()),
            Saga::Bucket(_) | Saga::Collect(_) => (1, 0),
            Saga::Release(_) => (0, 0),
        }
    }

    fn messages(&self, saga: SagaId) -> Vec<Message> {
        let to_stream = |to, op| vec![Message { saga, message: 0, to: Destination::Stream(to), op }];
        match self {
            Saga::Fork(fork) => fork.acquire().map_or(Vec::new(), |op| {
                let source = op.fork_ref.source.clone();
                to_stream(source, Op::AcquireFork(op))
            }),
            Saga::Release(fork_ref) => to_stream(fork_ref.source.clone(), Op::ReleaseFork(fork_ref.clone())),
            Saga::Bucket(bucket) => bucket.waiting.iter().map(|group| bucket.message(saga, *group)).collect(),
            Saga::Collect(collect) => collect.messages(saga),
        }
    }
}

impl ForkSaga {
    fn acquire(&self) -> Option<AcquireFork> {
        let from = self.create.fork.as_ref()?;
        Some(AcquireFork {
            fork_ref: ForkRef { source: from.source.clone(), fork: self.create.key.clone(), fork_id: self.id },
            offset: from.offset,
            sub_offset: from.sub_offset,
            content_type: self.create.content_type.clone(),
            cut: None,
        })
    }
}

impl BucketSaga {
    fn message(&self, saga: SagaId, group: GroupId) -> Message {
        let step = BucketStep {
            bucket: self.bucket.clone(),
            order: self.order,
            ack: self.ack,
            keep_deleted: self.keep_deleted,
            default_ttl: self.default_ttl,
        };
        let install = if self.is_limited { Op::InstallLimitedBucket } else { Op::InstallBucket };
        let (message, op) = match self.phase {
            Phase::Create | Phase::Change => (2 * group.0, install(step)),
            Phase::Remove => (2 * group.0, Op::DropBucket(step)),
            // Another number, so that a late answer to the earlier phase is not taken for an answer to this
            // one.
            Phase::Restore => (2 * group.0 + 1, install(step)),
        };
        Message { saga, message, to: Destination::Group(group), op }
    }

    /// The group that got this message, if the saga still waits for its answer.
    pub(crate) fn awaited(&self, message: u32) -> Option<GroupId> {
        let group = GroupId(message / 2);
        let phase = message % 2 == u32::from(self.phase == Phase::Restore);
        (phase && self.waiting.contains(&group)).then_some(group)
    }
}

impl State {
    /// All messages without an answer, for a new leader or a retry.
    pub fn outbox(&self) -> impl Iterator<Item = Message> {
        self.sagas.running.iter().flat_map(|(id, saga)| saga.messages(*id))
    }
}

/// Takes the answer to a message. An answer that no saga waits for changes nothing.
pub(crate) fn step(state: &mut State, step: SagaStep, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let SagaStep { saga, message, outcome } = step;
    let decided = match &outcome {
        Ok(_) => true,
        Err(error) => error.retry() != Retry::Later && error.outcome() == Outcome::NotApplied,
    };
    // Without a decision, the message stays in the outbox and is sent again.
    match state.sagas.running.get(&saga) {
        Some(Saga::Fork(_)) if decided && message == 0 => fork::on_source_reply(state, saga, outcome, effects),
        Some(Saga::Release(_)) if decided && message == 0 => drop(state.sagas.end(saga)),
        Some(Saga::Bucket(_)) if decided => bucket::on_group_reply(state, saga, message, outcome, effects),
        Some(Saga::Collect(_)) if decided => pool::on_group_reply(state, saga, message, outcome, effects),
        _ => return Ok(Reply::Done),
    }
    state.mark_group_changed();
    Ok(Reply::Done)
}

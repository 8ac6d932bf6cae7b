//! The ops of a group that wait for their entry, in order, with a share of its limits for each bucket. Must not look at the
//! state of the group.

use std::collections::VecDeque;
use std::rc::Rc;

use ursula_common::budget::{Budget, Limits, Reservation};
use ursula_common::verb::Op;
use ursula_common::{BucketName, GroupId};

use crate::groups::proposal::Proposal;

/// Queued ops of one bucket in a group.
pub(super) const QUEUE_OPS_MAX: usize = 16 << 10;
/// The bytes of their bodies, and of those that are being committed.
pub(super) const QUEUE_BYTES_MAX: usize = 64 << 20;
/// Ops with more bytes reserve their room one by one, so that the limits stay exact.
const SHARED_ROOM_BYTES_MAX: usize = 256 << 10;

/// See the documentation of the module.
pub(super) struct Queue {
    group: GroupId,
    ops: VecDeque<Queued>,
    places: Budget,
    /// Memory for bodies, which the groups of a core share.
    bodies: Budget,
}

/// What an op takes of the limits. Small ops that arrive together share it, and return it with the last of them.
#[derive(Clone)]
pub(super) struct Room {
    places: Rc<Reservation>,
    memory: Option<Rc<Reservation>>,
}

struct Queued {
    proposal: Proposal,
    room: Room,
}

/// The ops of one entry.
pub(super) struct Batch {
    pub(super) proposals: Vec<Proposal>,
    /// The memory of their bodies.
    pub(super) memory: Vec<Rc<Reservation>>,
}

/// The memory for the bodies of ops in the queues of a core. A part is a group, so a stalled group does not stop the others.
pub(crate) fn memory_for_bodies(bytes: usize) -> Budget {
    Budget::with_limits(Limits::elastic(bytes).with_part(QUEUE_BYTES_MAX))
}

impl Queue {
    pub(in crate::groups) fn new(group: GroupId, bodies: Budget) -> Queue {
        let places = Budget::with_limits(Limits::elastic_for_one(QUEUE_OPS_MAX));
        Queue { group, ops: VecDeque::new(), places, bodies }
    }

    pub(in crate::groups) fn len(&self) -> usize {
        self.ops.len()
    }

    pub(super) fn ops(&self) -> impl Iterator<Item = &Op> {
        self.ops.iter().map(|queued| &*queued.proposal.op)
    }

    /// Reserves room for an op; `None` if the queue, or the share of its bucket, is full.
    pub(in crate::groups) fn reserve(&self, op: &Op) -> Option<Room> {
        self.reserve_for(bucket_of(op), 1, op.body_bytes())
    }

    /// Reserves one room for all ops, if they are small and of one bucket.
    pub(super) fn reserve_shared(&self, proposals: &[Proposal]) -> Option<Room> {
        let bucket = bucket_of(&proposals.first()?.op);
        let ops = || proposals.iter().map(|proposal| &*proposal.op);
        let bytes = ops().map(Op::body_bytes).sum();

        let can_share = bytes <= SHARED_ROOM_BYTES_MAX && ops().all(|op| bucket_of(op) == bucket);
        can_share.then(|| self.reserve_for(bucket, proposals.len(), bytes))?
    }

    fn reserve_for(&self, bucket: Option<&BucketName>, ops: usize, bytes: usize) -> Option<Room> {
        let places = Rc::new(self.places.share_if_any(bucket).try_reserve(ops)?);
        if bytes == 0 {
            return Some(Room { places, memory: None });
        }

        let memory = self.bodies.share_if_any(bucket).part(self.group).try_reserve(bytes)?;
        Some(Room { places, memory: Some(Rc::new(memory)) })
    }

    #[inline]
    pub(in crate::groups) fn push(&mut self, proposal: Proposal, room: Room) {
        self.ops.push_back(Queued { proposal, room });
    }

    /// Takes at most `ops_max` of the oldest ops. The last one may go beyond `bytes_max`.
    pub(in crate::groups) fn take(&mut self, ops_max: usize, bytes_max: usize) -> Batch {
        let ops = ops_max.min(self.len());
        let mut batch = Batch { proposals: Vec::with_capacity(ops), memory: Vec::with_capacity(ops) };
        let mut bytes = 0;

        while batch.proposals.len() < ops_max
            && bytes < bytes_max
            && let Some(Queued { proposal, room }) = self.ops.pop_front()
        {
            bytes += proposal.op.body_bytes();
            batch.proposals.push(proposal);
            batch.memory.extend(room.memory);
            drop(room.places);
        }
        batch
    }
}

fn bucket_of(op: &Op) -> Option<&BucketName> {
    op.stream_key().map(|key| &key.bucket)
}

//! The callers' side of the lanes: reserves memory for a batch, encodes its ops into one buffer, and chooses its dispatcher.

use std::sync::Arc;

use bytes::Bytes;
use tokio::time::{Instant, timeout_at};
use ursula_common::budget::Reservation;
use ursula_common::verb::{Op, OpResult};
use ursula_common::{BucketName, Error, wire};

use super::batch::{Batch, ReplyTo, Results};
use super::window::Pending;
use super::{Lanes, SESSION_BYTES_MAX, SessionKey};
use crate::cluster::traced;
use crate::timing::{Phase, waiting};

/// The memory of a pending op beside its body.
const OP_OVERHEAD_BYTES: usize = 256;
/// With more pending bytes than this, quiet buckets take the bypass.
const BUSY_BYTES: usize = SESSION_BYTES_MAX;
/// A bucket is quiet while it has at most this many pending bytes.
const QUIET_BYTES_MAX: usize = 64 << 10;

/// A batch on its way to its session.
#[derive(Debug)]
pub(super) struct Submitted {
    pub(super) to: SessionKey,
    pub(super) bucket: Option<BucketName>,
    pub(super) batch: Arc<Batch>,
    pub(super) ops: Vec<Pending>,
}

impl Lanes {
    /// Submits one op, and waits for its result.
    ///
    /// # Errors
    /// Those of [`Lanes::submit_batch`] and of its results.
    pub(crate) async fn submit(&self, to: SessionKey, core: usize, op: &Op, deadline: Instant) -> OpResult {
        let mut results = self.submit_batch(to, core, &[op], deadline).await?;
        let (_, result) = waiting(Phase::Nodes, results.next()).await.expect("invariant: each op gets a result");
        result
    }

    /// Submits at least one op of one bucket. `core` is that of their group.
    ///
    /// The result of an op may be the error of its group; [`Error::NotLeader`] if the group no longer exists;
    /// [`Error::Overloaded`] if too many ops are pending; at the `deadline` [`Error::Unavailable`] if no node can have applied the
    /// op, and otherwise [`Error::OutcomeUnknown`].
    ///
    /// # Errors
    /// [`Error::Overloaded`] if the ops have got no memory until the deadline; [`Error::Unavailable`] if the gateway stops.
    pub(crate) async fn submit_batch(
        &self,
        to: SessionKey,
        core: usize,
        ops: &[&Op],
        deadline: Instant,
    ) -> Result<Results, Error> {
        let since = Instant::now();
        let bucket = ops[0].stream_key().map(|key| key.bucket.clone());
        let share = self.budget.share_if_any(bucket.as_ref()).part(to);
        let memory = share.reserve(ops.iter().map(|op| memory_of(op)).sum());
        let mut memory = waiting(Phase::Memory, timeout_at(deadline, memory)).await.map_err(|_| Error::Overloaded)?;

        let (buffer, ends) = wire::encode_ops(ops);
        memory.force_resize(buffer.len().max(memory.units()));

        let queue = if self.takes_bypass(&memory) { &*self.bypass } else { &self.queues[core % self.queues.len()] };
        let batch = Batch::new(ops.len(), memory, traced::parent(), self.pending_ops.clone());

        let (mut rest, mut start) = (Bytes::from(buffer), 0);
        let mut pending = Vec::with_capacity(ops.len());
        for (index, end) in ends.into_iter().enumerate() {
            let op = rest.split_to(end - start);
            let bytes = memory_of(ops[index]).max(op.len());
            let reply = ReplyTo::new(batch.clone(), index);

            pending.push(Pending { op, bytes, since, deadline, reply, unknown_attempts: 0, attempt: None });
            start = end;
        }

        queue.send(Submitted { to, bucket, batch: batch.clone(), ops: pending }).map_err(|_| Error::Unavailable)?;
        Ok(Results(batch))
    }

    fn takes_bypass(&self, memory: &Reservation) -> bool {
        self.budget.used() > BUSY_BYTES && memory.held_by_bucket() <= QUIET_BYTES_MAX
    }
}

fn memory_of(op: &Op) -> usize {
    op.body_bytes() + OP_OVERHEAD_BYTES
}

//! Ops that wait for a larger allotment of a quota, and the requests for it.
//!
//! An op that does not fit into the allotment of its group is not proposed: its body would be written to the log in vain.
//! Its reply waits until the meta group has given more, and then makes the gateway send the op again, or until nothing is
//! left of the quota. Then the refusal is proposed in place of the op: another attempt may be under way, and must not
//! succeed after that. `storage-node/core/src/quota.rs` explains the allotments.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use ursula_common::limits::QUOTA_WAIT;
use ursula_common::verb::{ClusterQuota, Op, Reply, SetAllotment};
use ursula_common::{BucketName, Error, GroupId};
use ursula_stream_core::{Destination, MissingAllotment, Origin};

use super::Leader;
use crate::groups::proposal::{Proposal, ReplyTo};
use crate::groups::replica::Group;

/// Pause after a request that the meta group could not answer.
const RETRY_PAUSE: Duration = Duration::from_millis(10);
/// Pause after nothing was left of a quota. However many ops a client sends, it causes no more requests than this.
const EXCEEDED_PAUSE: Duration = Duration::from_millis(50);

type Key = (BucketName, ClusterQuota);

/// Ops that wait for an allotment. Bounded like all waiting replies: see [`ReplyTo`].
#[derive(Default)]
pub(super) struct AllotmentQueue {
    /// Each entry has a task.
    ops: BTreeMap<Key, Vec<WaitingOp>>,
}

/// An op without its content.
struct WaitingOp {
    missing: MissingAllotment,
    origin: Option<Origin>,
    since: Instant,
    reply: ReplyTo,
}

impl Group {
    /// What an op in a bucket with quotas lacks of them. A repeated op gets its first answer instead.
    pub(in crate::groups) fn missing_allotment(
        &self,
        Proposal { op, origin, .. }: &Proposal,
    ) -> Option<MissingAllotment> {
        let state = self.state.borrow();
        // If its stream is not in memory, apply refuses the op for now, and the next attempt finds the stream.
        let missing = state.streams().attempt(|streams| streams.missing_allotment(op)).ok()??;
        let is_known = origin.is_some_and(|origin| state.streams().has_result(&origin));
        // Another node may lead and have a larger allotment. Then this one cannot propose the op.
        (!is_known && state.leadership_is_confirmed()).then_some(missing)
    }
}

impl Leader {
    /// Lets an op wait for a larger allotment.
    pub(in crate::groups) fn wait_for_allotment(
        self: &Rc<Self>,
        missing: MissingAllotment,
        Proposal { origin, reply, .. }: Proposal,
    ) {
        let key = (missing.bucket.clone(), missing.quota);
        let ops = &mut self.allotment_queue.borrow_mut().ops;
        if !ops.contains_key(&key) {
            self.spawn(self.clone().request_allotment(key.clone()));
        }

        ops.entry(key).or_default().push(WaitingOp { missing, origin, since: Instant::now(), reply });
    }

    /// Number of ops that wait for a larger allotment.
    pub(crate) fn allotment_queue_len(&self) -> usize {
        self.allotment_queue.borrow().ops.values().map(Vec::len).sum()
    }

    /// Requests larger allotments from the meta group while ops wait for them.
    async fn request_allotment(self: Rc<Self>, key: Key) {
        while let Some(missing) = self.next_missing(&key) {
            let request = self.group.state.borrow().streams().ask_allotment(&missing);
            let Some(request) = request else {
                // The bucket has no such quota any more.
                self.retry_fitting(&key);
                continue;
            };
            let asked = Instant::now();
            match timeout(
                QUOTA_WAIT,
                (self.shared.deliver)(&Destination::Group(GroupId::META), Op::AskAllotment(request)),
            )
            .await
            {
                Ok(Ok(Reply::Allotment(allotment))) => {
                    let (bucket, quota) = key.clone();
                    match self.propose(Op::SetAllotment(SetAllotment { bucket, quota, allotment })).await {
                        true => self.retry_fitting(&key),
                        false => sleep(RETRY_PAUSE).await,
                    }
                }
                Ok(Ok(Reply::QuotaLeft(left))) => {
                    self.refuse_exceeding(&key, left, asked);
                    sleep(EXCEEDED_PAUSE).await;
                }
                _ => sleep(RETRY_PAUSE).await,
            }
            let late = self.take_waiting(&key, |op| op.since.elapsed() >= QUOTA_WAIT);
            late.into_iter().for_each(|op| op.reply.send(Err(Error::QuotaPending)));
        }
    }

    /// What the first waiting op lacks; removes the entry if no op waits.
    fn next_missing(&self, key: &Key) -> Option<MissingAllotment> {
        let ops = &mut self.allotment_queue.borrow_mut().ops;
        let next = ops.get(key).and_then(|waiting| waiting.first()).map(|op| op.missing.clone());
        if next.is_none() {
            ops.remove(key);
        }
        next
    }

    /// Makes the gateway send as many ops again as fit into the allotment now.
    fn retry_fitting(&self, key: &Key) {
        let mut unused = self.group.state.borrow().streams().unused_allotment(&key.0, key.1).unwrap_or(u64::MAX);
        let fitting = self.take_waiting(key, |op| {
            let rest = unused.checked_sub(op.missing.amount);
            unused = rest.unwrap_or(unused);
            rest.is_some()
        });
        fitting.into_iter().for_each(|op| op.reply.send(Err(Error::QuotaPending)));
    }

    /// Refuses the ops that did not fit when this much of the quota was left outside of the group.
    fn refuse_exceeding(&self, key: &Key, left: u64, asked: Instant) {
        let unused = self.group.state.borrow().streams().unused_allotment(&key.0, key.1).unwrap_or(u64::MAX);
        let room = unused.saturating_add(left);
        // Room may have become free before later ops arrived.
        let exceeding = self.take_waiting(key, |op| op.since <= asked && op.missing.amount > room);
        for WaitingOp { missing, origin, reply, .. } in exceeding {
            self.group.metrics.refused_quota.increment(1);
            let op = Op::RefuseForQuota(missing.quota);
            self.group.enqueue(Proposal { origin, ..self.proposal(op, reply) });
        }
    }

    /// Removes and returns the waiting ops that `is_chosen` accepts.
    fn take_waiting(&self, key: &Key, mut is_chosen: impl FnMut(&WaitingOp) -> bool) -> Vec<WaitingOp> {
        let ops = &mut self.allotment_queue.borrow_mut().ops;
        ops.get_mut(key).map_or(Vec::new(), |waiting| waiting.extract_if(.., |op| is_chosen(op)).collect())
    }

    /// Refuses all waiting ops at the end of the term: the next leader can propose them.
    pub(super) fn refuse_waiting_ops(&self) {
        let all: Vec<_> = self.allotment_queue.borrow_mut().ops.values_mut().map(std::mem::take).collect();
        all.into_iter().flatten().for_each(|op| op.reply.send(Err(Error::NOT_HERE)));
    }

    /// Drops waiting ops whose gateway is gone.
    pub(super) fn drop_abandoned_ops(&self) {
        let waiting = &mut self.allotment_queue.borrow_mut().ops;
        waiting.values_mut().for_each(|ops| ops.retain(|op| !op.reply.is_abandoned()));
    }
}

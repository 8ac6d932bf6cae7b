//! Paces the expiry and the jobs of a group on its leader. All appends wait while an entry is applied, so the streams of
//! such work are loaded before it is proposed.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use ursula_common::task::spawn_local;
use ursula_common::verb::{EraseUnchanged, Op};
use ursula_common::{Error, Millis, StreamKey};
use ursula_stream_core::View;

use super::Leader;
use crate::groups::proposal::Proposal;
use crate::groups::replica::Group;

/// After a batch, clients have the group for this many times as long as the batch took.
const PAUSE_FACTOR: u32 = 7;
/// The longest pause, so that maintenance proceeds under any load.
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// Pause after a table has failed.
const FAILED_PAUSE: Duration = Duration::from_secs(2);

impl Leader {
    /// Starts to propose the maintenance that is due, unless that is in progress.
    pub(in crate::groups) fn wake_maintenance(&self) {
        if !self.group.due_maintenance().is_empty() {
            self.maintenance_due.notify_waiters();
        }
    }

    pub(super) async fn run_maintenance(self: Rc<Self>) {
        loop {
            self.maintenance_due.notified().await;
            let result = self.propose_batches().await;
            self.expiring.set(false);

            if result.is_err() {
                sleep(FAILED_PAUSE).await;
            }
        }
    }

    /// Proposes batches until none is left, or one is refused.
    async fn propose_batches(&self) -> Result<(), Error> {
        loop {
            let began = Instant::now();
            for op in self.group.due_maintenance() {
                self.expiring.set(true);
                self.group.load_for(&op).await?;
                if !self.propose(op).await {
                    return Ok(());
                }
            }
            if !self.group.has_maintenance_left() {
                return Ok(());
            }
            self.expiring.set(true);
            sleep(self.group.pause_after_batch(began)).await;
        }
    }

    /// Renews the time to live of tailed streams, and of those whose last reader has `left`: a live reader keeps a stream alive.
    pub(super) fn touch_tailed(&self, left: &[StreamKey]) {
        let keys = self.group.state.borrow().tailed_sliding();
        keys.iter().for_each(|key| self.touch_if(key, |streams, now| streams.needs_touch_while_tailed(key, now)));
        left.iter().for_each(|key| self.touch_if(key, |streams, now| streams.needs_touch(key, now)));
    }

    /// If the stream is not in memory, the op loads it.
    pub(in crate::groups) fn touch_if(&self, key: &StreamKey, is_due: impl FnOnce(&View<'_>, Millis) -> bool) {
        if self.group.state.borrow().streams().attempt(|streams| is_due(streams, self.group.now())).unwrap_or(true) {
            self.enqueue(Op::Touch(key.clone()));
        }
    }
}

impl Group {
    /// Queues an op once memory has the streams that it removes. Such ops come by the million, and for old streams.
    pub(crate) fn load_and_enqueue(self: Rc<Self>, proposal: Proposal) {
        let is_retry = proposal.origin.is_some_and(|origin| self.state.borrow().streams().has_result(&origin));
        if is_retry || self.leader().is_none() || !self.state.borrow().streams().needs_tables() {
            return self.enqueue(proposal);
        }
        spawn_local(async move {
            match self.load_for(&proposal.op).await {
                Ok(()) => self.enqueue(proposal),
                // This replica could not apply the entry, nor any after it.
                Err(error) => proposal.reply.send(Err(error)),
            }
        });
    }

    /// How long clients have the group before the next batch.
    pub(super) fn pause_after_batch(&self, began: Instant) -> Duration {
        // Each batch adds to the next pack, and the commit of a large one would make appends wait.
        let pause = if self.has_many_waiting_streams() { PAUSE_MAX } else { began.elapsed() * PAUSE_FACTOR };
        pause.min(PAUSE_MAX)
    }

    fn due_maintenance(&self) -> Vec<Op> {
        let state = self.state.borrow();
        let streams = state.streams();

        // The entry of one rule brings the others.
        let mut ops = self.missing_rules();
        ops.truncate(1);

        if streams.stats().maintenance_jobs > 0 {
            ops.push(Op::Maintenance(state.tables().store().shared.sizes.batch_streams));
        }
        if streams.next_expiry().is_some_and(|at| at <= self.now()) || self.is_skew_outdated() {
            ops.push(Op::Expire);
        }
        ops
    }

    /// Deadlines after the last entry wait for the next start, so that they share an entry.
    fn has_maintenance_left(&self) -> bool {
        let state = self.state.borrow();
        let has_expired = state.streams().next_expiry().is_some_and(|at| at <= state.streams().now());
        self.due_maintenance().iter().any(|op| *op != Op::Expire || has_expired)
    }

    async fn load_for(&self, op: &Op) -> Result<(), Error> {
        let now = self.now();
        match op {
            Op::Expire | Op::CollectAllotment(_) => self.load_found(move |streams| streams.expiring_streams(now)).await,
            Op::Maintenance(_) => self.load_found(|streams| streams.maintenance_streams()).await,
            Op::Delete(key) => self.ask(|streams| drop(streams.info(key, now))).await,
            Op::Erase(stream) | Op::EraseUnchanged(EraseUnchanged { stream, .. }) => {
                self.ask(|streams| drop(streams.info_for_fork(&stream.key, stream.id))).await
            }
            _ => Ok(()),
        }
    }

    async fn load_found(&self, find: impl FnOnce(&View<'_>) -> Vec<StreamKey> + Send + 'static) -> Result<(), Error> {
        let keys = self.inspect(find).await.map_err(|error| self.unreadable(&error))?;
        if keys.is_empty() {
            return Ok(());
        }
        self.load(keys).await
    }
}

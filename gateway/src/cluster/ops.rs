//! Submits ops: finds their group and their session, and submits again those that were refused only for the moment. The lanes
//! repeat ops without an answer.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use tokio::time::Instant;
use ursula_common::limits::{FRAME_BYTES_MAX, QUOTA_WAIT};
use ursula_common::verb::{Op, OpResult};
use ursula_common::{BucketName, Error, GroupId};

use super::Cluster;
use super::lanes::{SessionClass, SessionKey};
use super::upgrade::UpgradeWait;
use super::view::View;

/// Appends for one group that become a batch.
struct Appends<'a> {
    ops: Vec<&'a Op>,
    /// The caller's number for each.
    numbers: Vec<usize>,
    body_bytes: usize,
}

impl Cluster {
    /// Submits an op on a stream or a bucket.
    ///
    /// # Errors
    /// The error of the group, or [`Error::Unavailable`] or [`Error::OutcomeUnknown`] after `op_timeout`.
    pub(crate) async fn submit(&self, op: &Op) -> OpResult {
        self.submit_until(op, Instant::now() + self.0.op_timeout).await
    }

    /// Submits appends to streams of one bucket, in a batch for each group. Calls `on_result` with the index and the
    /// result of each as soon as it has one, which is the same as from [`Cluster::submit`].
    pub(crate) async fn submit_appends<'a>(
        &self,
        bucket: &BucketName,
        ops: impl ExactSizeIterator<Item = &'a Op>,
        on_result: &(impl Fn(usize, OpResult) + Sync),
    ) {
        let now = Instant::now();
        let deadline = now + self.0.op_timeout;
        let class = self.session_class(bucket, now);
        let view = match self.view(deadline).await {
            Ok(view) => view,
            Err(error) => return (0..ops.len()).for_each(|number| on_result(number, Err(error.clone()))),
        };

        // Most groups get about their share.
        let capacity = 2 * ops.len() / view.groups().count().max(1) + 1;
        let mut by_group: BTreeMap<GroupId, Appends<'_>> = BTreeMap::new();
        let mut batches = Vec::new();
        let mut waiting_for_level = Vec::new();

        for (number, op) in ops.enumerate() {
            if op.feature_level() > view.feature_level {
                waiting_for_level.push((number, op));
                continue;
            }
            let Some(group) = group_of(&view, op) else {
                on_result(number, Err(Error::Unavailable));
                continue;
            };

            let batch = by_group.entry(group).or_insert_with(|| Appends::with_capacity(capacity));
            batch.push(number, op);
            if batch.body_bytes >= FRAME_BYTES_MAX {
                batches.extend(by_group.remove_entry(&group));
            }
        }
        batches.extend(by_group);

        // Each batch waits for its own memory, so a stalled group delays no other.
        let submit =
            |(group, batch)| self.submit_batch((group, class), view.core_of(group), batch, deadline, on_result);
        join_all(batches.into_iter().map(submit)).await;

        let submit_alone = |(number, op)| async move { on_result(number, self.submit_until(op, deadline).await) };
        join_all(waiting_for_level.into_iter().map(submit_alone)).await;
    }

    async fn submit_batch(
        &self,
        to: SessionKey,
        core: usize,
        Appends { ops, numbers, .. }: Appends<'_>,
        deadline: Instant,
        on_result: &(impl Fn(usize, OpResult) + Sync),
    ) {
        let mut results = match self.0.lanes.submit_batch(to, core, &ops, deadline).await {
            Ok(results) => results,
            Err(error) => return numbers.into_iter().for_each(|number| on_result(number, Err(error.clone()))),
        };

        let mut refused = Vec::new();
        while let Some((index, result)) = results.next().await {
            if self.may_succeed_now(&result, deadline) {
                refused.push((numbers[index], ops[index]));
            } else {
                on_result(numbers[index], result);
            }
        }

        let submit_again = |(number, op)| async move { on_result(number, self.submit_until(op, deadline).await) };
        join_all(refused.into_iter().map(submit_again)).await;
    }

    async fn submit_until(&self, op: &Op, deadline: Instant) -> OpResult {
        let now = Instant::now();
        let of_bucket = op.stream_key().map_or(SessionClass::Local, |key| self.session_class(&key.bucket, now));
        let class = of_bucket.max(SessionClass::of(op));
        let (needed, mut level_wait) = (op.feature_level(), UpgradeWait::since(now));

        loop {
            let view = self.view(deadline).await?;
            // A node that lacks the level would end the lane when it receives the op.
            if needed > view.feature_level {
                Box::pin(level_wait.pause()).await?;
                continue;
            }

            let group = group_of(&view, op).ok_or(Error::Unavailable)?;
            match self.0.lanes.submit((group, class), view.core_of(group), op, deadline).await {
                result if self.may_succeed_now(&result, deadline) => {}
                // The leader learns of a level or begins a rule a moment after this gateway.
                Err(Error::UpgradePending) => Box::pin(level_wait.pause()).await?,
                result => return result,
            }
        }
    }

    /// Whether an op with this result was not applied, and is submitted again at once.
    fn may_succeed_now(&self, result: &OpResult, deadline: Instant) -> bool {
        match result {
            // The group is gone: the topology has changed.
            Err(Error::NotLeader { .. }) => Instant::now() < deadline,
            // The group may have a larger part of the quota now.
            Err(Error::QuotaPending) => Instant::now() + QUOTA_WAIT.min(self.0.op_timeout / 2) < deadline,
            _ => false,
        }
    }
}

impl<'a> Appends<'a> {
    fn with_capacity(ops: usize) -> Appends<'a> {
        Appends { ops: Vec::with_capacity(ops), numbers: Vec::with_capacity(ops), body_bytes: 0 }
    }

    fn push(&mut self, number: usize, op: &'a Op) {
        self.ops.push(op);
        self.numbers.push(number);
        self.body_bytes += op.body_bytes();
    }
}

/// The group that decides an op, if it has replicas.
#[inline]
fn group_of(view: &View, op: &Op) -> Option<GroupId> {
    let group = match op.stream_key() {
        Some(key) => view.group_of(key)?,
        None => GroupId::META,
    };
    view.placement(group).map(|_| group)
}

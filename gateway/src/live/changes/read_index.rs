//! The read index of each group: a position after everything that was acknowledged before a reader asked. A feed may lag, so
//! only this position tells a reader when it is up to date. Readers that ask at the same time share one call.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tracing::debug;
use ursula_common::backoff::Backoff;
use ursula_common::{CommitPosition, Error};

use super::ChangeHub;
use super::feeds::group_id;

/// The last answer of each group.
#[derive(Default)]
pub(super) struct ReadIndexes {
    /// Counts the calls that have begun.
    calls: AtomicU64,
    /// Each is locked during a call.
    answers: Mutex<BTreeMap<usize, Arc<tokio::sync::Mutex<Answer>>>>,
}

#[derive(Default)]
struct Answer {
    call: u64,
    position: CommitPosition,
}

/// Requests for the read indexes of groups. They run as tasks, so that a slow client holds up no other one.
pub(super) struct IndexRequests(JoinSet<(usize, CommitPosition)>);

impl IndexRequests {
    /// Asks until each group has answered, or until the requests are dropped.
    pub(super) fn new(hub: &ChangeHub, groups: impl IntoIterator<Item = usize>) -> IndexRequests {
        let after_call = hub.0.read_indexes.calls.load(Ordering::SeqCst);
        let request = |group| {
            let hub = hub.clone();
            async move { (group, hub.read_index_after(group, after_call).await) }
        };
        IndexRequests(groups.into_iter().map(request).collect())
    }

    pub(super) fn is_done(&self) -> bool {
        self.0.is_empty()
    }

    /// The next group that has answered. Waits for ever if all have. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<(usize, CommitPosition), Error> {
        match self.0.join_next().await {
            Some(answer) => answer.map_err(|_| Error::Unavailable),
            None => std::future::pending().await,
        }
    }
}

impl ChangeHub {
    /// Waits for the read index of a group.
    pub(super) async fn read_index(&self, group: usize) -> Result<CommitPosition, Error> {
        Ok(IndexRequests::new(self, [group]).next().await?.1)
    }

    /// The answer to a call that began after the call with this number.
    async fn read_index_after(&self, group: usize, after_call: u64) -> CommitPosition {
        let ReadIndexes { calls, answers } = &self.0.read_indexes;
        let answer = answers.lock().entry(group).or_default().clone();
        let (mut answer, mut backoff) = (answer.lock().await, Backoff::NODES);
        while answer.call <= after_call {
            let call = calls.fetch_add(1, Ordering::SeqCst) + 1;
            match self.0.cluster.read_index(group_id(group)).await {
                Ok(position) => *answer = Answer { call, position },
                Err(error) => {
                    debug!(group = %group_id(group), %error, "a group did not report its read index");
                    backoff.wait().await;
                }
            }
        }
        answer.position
    }
}

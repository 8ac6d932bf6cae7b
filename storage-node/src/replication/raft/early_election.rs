//! Replaces a crashed leader as soon as the promises to it end, without the election timeout after them.
//!
//! A failed connection proves no death, so nothing here shortens a promise. The follower only asks for pre-votes earlier,
//! and a voter that still hears the leader refuses them.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};
use tracing::debug;
use ursula_common::task::spawn_local;
use ursula_common::{GroupId, NodeId};

use super::config::PROMISE;
use super::{Raft, Replica, StateMachine};
use crate::replication::peers::Peers;

/// The promises of other followers end a moment later if they heard the leader later.
const MARGIN: Duration = Duration::from_millis(10);
/// Time between the attempts of two followers, against split votes.
const SPACING: Duration = Duration::from_millis(50);
/// Attempts of each follower. Together they outlast the interval of heartbeats, by which promises can differ.
const ROUNDS: u32 = 3;

/// The attempts of one replica.
#[derive(Default)]
pub(super) struct EarlyElection {
    /// The last request of the leader before the attempts were planned.
    planned_after: Cell<Option<Instant>>,
    attempts: RefCell<Option<AbortHandle>>,
}

impl EarlyElection {
    /// Ends the attempts, because another replica stands for election.
    pub(super) fn give_way(&self) {
        if let Some(attempts) = self.attempts.take() {
            attempts.abort();
        }
    }
}

impl<M: StateMachine> Replica<M> {
    /// Plans an election for the end of the promise if the node of the leader accepts no connection. Must be called
    /// regularly. `shared_order` returns the order of the next leaders, if the group shares it with others.
    pub(crate) fn watch_leader(
        &self,
        group: GroupId,
        peers: &Peers,
        shared_order: impl FnOnce() -> Option<Vec<NodeId>>,
    ) {
        let lead = self.lead();
        let Some(leader) = lead.leader.filter(|leader| peers.is_down(*leader)) else { return };
        let Some(heard_at) = self.leader_heard_at.get() else { return };
        // A replica that lacks acknowledged entries must not stand.
        if self.forgotten.get().is_some() {
            return;
        }
        // After the promise, the election timeout runs, and attempts would no longer be spaced.
        if heard_at.elapsed() > PROMISE || self.early_election.planned_after.get() == Some(heard_at) {
            return;
        }
        let voters = self.voters().pop().unwrap_or_default();
        let followers = voters.into_iter().filter(|node| *node != leader).collect();
        let followers = in_order(followers, group, shared_order());
        let Some(rank) = followers.iter().position(|node| *node == peers.node()) else { return };

        let (rank, count) = (rank as u32, followers.len() as u32);
        let first_at = heard_at + PROMISE + MARGIN + SPACING * rank;
        let attempts = spawn_local(stand(self.raft.clone(), lead.term, first_at, SPACING * count));
        self.early_election.give_way();
        self.early_election.planned_after.set(Some(heard_at));
        self.early_election.attempts.replace(Some(attempts.abort_handle()));
    }
}

/// The followers in the order of their attempts. Groups without a shared order spread over them.
fn in_order(mut followers: Vec<NodeId>, group: GroupId, shared_order: Option<Vec<NodeId>>) -> Vec<NodeId> {
    if let Some(order) = shared_order {
        followers.sort_by_key(|node| order.iter().position(|other| other == node).unwrap_or(usize::MAX));
    } else {
        let shift = group.0 as usize % followers.len().max(1);
        followers.rotate_right(shift);
    }
    followers
}

/// Asks for pre-votes in each round until a later term begins.
async fn stand<M: StateMachine>(raft: Raft<M>, term: u64, first_at: Instant, interval: Duration) {
    for round in 0..ROUNDS {
        sleep_until(first_at + interval * round).await;
        // The metrics would not show a vote that is still being stored.
        let current = raft.with_raft_state(|state| state.vote_ref().leader_id.term).await;
        if current.ok() != Some(term) {
            return;
        }
        debug!(situation = "early_elections", "the leader accepts no connection");
        let with_pre_vote = true;
        // Fails only if the replica has stopped.
        let _ = raft.trigger().elect(with_pre_vote).await;
    }
}

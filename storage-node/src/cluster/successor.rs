//! Chooses the next leader of a group. Pure; every transfer of leadership takes its target from [`Members::successors`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ursula_common::NodeId;

use crate::replicas::ReplicaStatus;

/// A member without a reply for several heartbeats may be down.
pub(super) const SILENT_MAX: Duration = Duration::from_secs(2);
/// Largest replication lag of a member that counts as caught up.
pub(super) const LAG_MAX: u64 = 256;
/// A member gets no transfer after this many recent failures: each one stops the group until an election.
const FAILED_TRANSFERS_MAX: u32 = 3;

/// What the leader knows about a member. The default is a node that is no member.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct ReplicaHealth {
    pub(super) reachable: bool,
    /// Entries of the leader that it lacks.
    pub(super) lag: u64,
    /// Its next entry has left the log of the leader.
    pub(super) needs_snapshot: bool,
    /// It has lost data.
    pub(super) damaged: bool,
    /// Its node has a [reason](crate::replication::fitness::Reason) not to lead.
    pub(super) unfit: bool,
    /// Its node is drained or removed.
    pub(super) draining: bool,
    pub(super) failed_transfers: u32,
}

impl ReplicaHealth {
    /// The part that the status of the leader `me` tells.
    pub(super) fn of_replication(node: NodeId, me: NodeId, status: &ReplicaStatus) -> ReplicaHealth {
        if node == me {
            return ReplicaHealth { reachable: true, ..ReplicaHealth::default() };
        }
        let Some(progress) = status.progress.get(&node) else { return ReplicaHealth::default() };
        ReplicaHealth {
            reachable: progress.silent.is_some_and(|silent| silent <= SILENT_MAX),
            lag: status.last.saturating_sub(progress.matched),
            needs_snapshot: progress.needs_snapshot,
            ..ReplicaHealth::default()
        }
    }

    pub(super) fn is_within(&self, lag_max: u64) -> bool {
        self.reachable && !self.needs_snapshot && self.lag <= lag_max
    }
}

/// The members of a group, as its leader `me` sees them.
#[derive(Debug, Clone)]
pub(super) struct Members {
    pub(super) me: NodeId,
    /// Sets of voters: two during a joint change, none before the group is initialized.
    pub(super) voters: Vec<BTreeSet<NodeId>>,
    /// Of each voter and learner.
    pub(super) health: BTreeMap<NodeId, ReplicaHealth>,
}

/// Why a voter cannot take over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// It is unreachable or has not caught up.
    Behind,
    /// It would give the leadership away again.
    Damaged,
    /// It is unfit, and [mutes](crate::replication::fitness::muting) its replica.
    Refuses,
    TransfersFail,
}

impl Members {
    pub(super) fn health(&self, node: NodeId) -> ReplicaHealth {
        self.health.get(&node).copied().unwrap_or_default()
    }

    /// The voters that can take over now, the best first. `placement` has the desired voters. The ranks are:
    ///
    /// 1. fewer failed transfers, so that candidates take turns;
    /// 2. fit before unfit;
    /// 3. those that stay in the group before those that leave it;
    /// 4. active before draining;
    /// 5. the order of the placement.
    pub(super) fn successors(&self, placement: &[NodeId]) -> Vec<NodeId> {
        // A joint change must be finished first.
        let [voters] = &self.voters[..] else { return Vec::new() };
        let others = voters.iter().copied().filter(|node| *node != self.me);
        let mut successors: Vec<NodeId> = others.filter(|node| self.obstacle(*node).is_none()).collect();
        successors.sort_by_key(|node| {
            let health = self.health(*node);
            let place = placement.iter().position(|placed| placed == node);
            (health.failed_transfers, health.unfit, place.is_none(), health.draining, place)
        });
        successors
    }

    pub(super) fn obstacle(&self, node: NodeId) -> Option<Obstacle> {
        let health = self.health(node);
        if !health.is_within(LAG_MAX) {
            Some(Obstacle::Behind)
        } else if health.damaged {
            Some(Obstacle::Damaged)
        } else if health.unfit && self.has_fit_quorum() && !self.health(self.me).damaged {
            Some(Obstacle::Refuses)
        } else if health.failed_transfers >= FAILED_TRANSFERS_MAX {
            Some(Obstacle::TransfersFail)
        } else {
            None
        }
    }

    fn has_fit_quorum(&self) -> bool {
        let is_fit = |node: &&NodeId| self.health(**node).reachable && !self.health(**node).unfit;
        self.voters.iter().all(|voters| voters.iter().filter(is_fit).count() > voters.len() / 2)
    }
}

//! Collects the health of the members of a group that is led here. Asks no other node, and decides nothing.

use ursula_common::NodeId;
use ursula_common::cluster::{Cluster, NodeState};

use super::ClusterController;
use super::successor::{Members, ReplicaHealth};
use crate::replicas::ReplicaStatus;

impl ClusterController {
    /// The members without their failed transfers, which only the reconciler knows.
    pub(super) fn members(&self, cluster: &Cluster, status: &ReplicaStatus) -> Members {
        let health = status.members().into_iter().map(|node| (node, self.health(node, cluster, status)));
        Members { me: self.me(), voters: status.voters.clone(), health: health.collect() }
    }

    fn health(&self, node: NodeId, cluster: &Cluster, status: &ReplicaStatus) -> ReplicaHealth {
        let fitness = self.hosting().fitness();
        let mut health = ReplicaHealth::of_replication(node, self.me(), status);
        health.draining = cluster.nodes.get(&node).is_none_or(|known| known.state != NodeState::Active);
        if node == self.me() {
            health.damaged = self.hosting().refused().contains_key(&status.group);
            health.unfit = !fitness.is_fit();
        } else {
            health.damaged = fitness.is_damaged(node, status.group);
            health.unfit = fitness.is_unfit(node);
        }
        health
    }
}

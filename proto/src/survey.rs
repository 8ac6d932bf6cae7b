//! The state of a cluster at one moment, as its nodes report it, and what is wrong with it. Pure: commands and gateways ask the
//! nodes, and judge the answers here, so that both report the same.

pub mod erasures;
mod problems;
mod quorum;
pub mod zones;

use std::collections::{BTreeMap, BTreeSet};

use ursula_common::cluster::{Cluster, GroupRecord};
use ursula_common::{Error, GroupId, NodeId};

use crate::admin::v1::{GroupStatus, NodeStatus, Role};
pub use problems::{Problem, Runbook};
pub use quorum::{Need, RECOVERS};

/// The cluster, and the status of each node.
#[derive(Debug, Clone)]
pub struct Survey {
    /// The newest desired state that a node knows.
    pub cluster: Cluster,
    /// The members, each with its status or the reason why it does not answer.
    pub nodes: BTreeMap<NodeId, Result<NodeStatus, String>>,
}

impl Survey {
    /// Combines what was answered at the addresses of the members of a cluster.
    ///
    /// # Errors
    /// [`Error::Malformed`] if a node's state of the cluster cannot be decoded.
    pub fn new(mut cluster: Cluster, mut nodes: BTreeMap<NodeId, Result<NodeStatus, String>>) -> Result<Survey, Error> {
        for (id, answer) in &mut nodes {
            let incarnation = cluster.nodes.get(id).map(|known| known.incarnation);
            if answer.as_ref().is_ok_and(|status| status.node != id.0 || Some(status.incarnation) != incarnation) {
                *answer = Err("another node, or one with an emptied data directory, is at its address".to_owned());
            }
        }
        for status in nodes.values().flatten() {
            if let Some(newer) = status.known_cluster()?
                && newer.id == cluster.id
                && newer.version > cluster.version
            {
                cluster = newer;
            }
        }
        Ok(Survey { cluster, nodes })
    }

    /// The status of a node, if it answers.
    pub fn status(&self, node: NodeId) -> Option<&NodeStatus> {
        self.nodes.get(&node)?.as_ref().ok()
    }

    /// The status of a replica.
    pub fn replica(&self, node: NodeId, group: GroupId) -> Option<&GroupStatus> {
        let status = self.nodes.get(&node)?.as_ref().ok()?;
        status.hosted.iter().find(|hosted| hosted.group == group.0)
    }

    /// The leader of a group, if it has a quorum, and the status of its replica.
    pub fn leader(&self, group: GroupId) -> Option<(NodeId, &GroupStatus)> {
        let replicas = self.nodes.keys().filter_map(|node| Some((*node, self.replica(*node, group)?)));
        let leads = |status: &GroupStatus| status.role() == Role::Leader && !status.lost;
        replicas.filter(|(_, status)| leads(status)).max_by_key(|(_, status)| status.term)
    }

    /// A group without a leader whose majority answers, so that an election will succeed soon.
    pub fn electing(&self) -> Option<GroupId> {
        let elects = |(group, record): (&GroupId, &GroupRecord)| {
            let up = record.replicas.iter().filter(|node| self.replica(**node, *group).is_some()).count();
            (self.leader(*group).is_none() && up > record.replicas.len() / 2).then_some(*group)
        };
        self.cluster.groups.iter().find_map(elects)
    }

    /// Why a node refuses to serve a replica, if it does.
    pub fn refusal(&self, node: NodeId, group: GroupId) -> Option<&str> {
        let status = self.nodes.get(&node)?.as_ref().ok()?;
        status.refused.iter().find(|refused| refused.group == group.0).map(|refused| refused.reason.as_str())
    }

    /// Whether a node answers.
    pub fn answers(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(Result::is_ok)
    }

    /// `Ok` if a group has its desired members; otherwise the change in progress.
    ///
    /// # Errors
    /// The change, or what prevents it.
    pub fn in_place(&self, group: GroupId) -> Result<(), String> {
        let Some((_, leader)) = self.leader(group) else { return Err("it has no leader".to_owned()) };
        let goal = self.cluster.groups.get(&group).map(|record| record.replicas.iter().copied().collect());
        let voters = voters(leader);
        let learners: BTreeSet<NodeId> = leader.learners.iter().map(|node| NodeId(*node)).collect();
        if leader.voters.len() == 1 && goal == Some(voters) && learners == self.cluster.learners(group) {
            return Ok(());
        }
        Err(if leader.task.is_empty() { "its members are changing".to_owned() } else { leader.task.clone() })
    }

    /// `Ok` if every group has its desired members.
    ///
    /// # Errors
    /// The progress, and the change in one group.
    pub fn all_in_place(&self) -> Result<(), String> {
        let groups = || self.cluster.groups.keys();
        let missing: Vec<(GroupId, String)> =
            groups().filter_map(|group| Some((*group, self.in_place(*group).err()?))).collect();
        let Some((group, what)) = missing.first() else { return Ok(()) };
        let done = groups().count() - missing.len();
        Err(format!("{done} of {} groups are in place; group {group}: {what}", groups().count()))
    }

    /// The groups that a node leads.
    pub fn led_by(&self, node: NodeId) -> Vec<GroupId> {
        let leads = |group: &GroupId| self.leader(*group).is_some_and(|(leader, _)| leader == node);
        self.cluster.groups.keys().copied().filter(leads).collect()
    }
}

/// The voters of a group; during a change, the old and the new ones.
pub fn voters(status: &GroupStatus) -> BTreeSet<NodeId> {
    status.voters.iter().flat_map(|voters| &voters.nodes).map(|node| NodeId(*node)).collect()
}

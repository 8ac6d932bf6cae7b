//! Checks before a change: pure functions whose refusals say what to do.

use std::collections::BTreeSet;

use ursula_common::cluster::NodeState;
use ursula_common::{GroupId, NodeId};
use ursula_proto::admin::v1::NodeStatus;
use ursula_proto::survey::Need;
use ursula_proto::{PROTOCOL, PROTOCOL_MIN};

use super::NodeAt;
use super::view::{View, voters};
use crate::failure::Failure;

/// Copies of the data in a cluster with enough nodes.
const REPLICAS: usize = 3;

/// Whether a node has the id that the user gave, and a protocol version that this program supports.
pub(super) fn is_named_node(at: &NodeAt, status: &NodeStatus) -> Result<(), Failure> {
    let NodeAt { id, address } = at;
    if status.node != id.0 {
        return Err(Failure::refused(format!(
            "the node at {address} is node {}, not {id}: correct the id or the address",
            status.node
        )));
    }
    status.check_release().map_err(Failure::refused)?;
    if status.protocol < PROTOCOL_MIN || status.protocol_min > PROTOCOL {
        return Err(Failure::refused(format!(
            "node {id} runs version {} with protocol {} to {}, and this program supports {PROTOCOL_MIN} to {PROTOCOL}: \
             use the same version of both",
            status.version, status.protocol_min, status.protocol
        )));
    }
    Ok(())
}

/// Whether the protocol versions of all nodes overlap.
pub(super) fn are_compatible(nodes: &[NodeStatus]) -> Result<(), Failure> {
    let oldest = nodes.iter().min_by_key(|node| node.protocol);
    let newest = nodes.iter().max_by_key(|node| node.protocol_min);
    match (oldest, newest) {
        (Some(oldest), Some(newest)) if oldest.protocol < newest.protocol_min => Err(Failure::refused(format!(
            "node {} runs version {} and node {} version {}, which are not compatible: use the same version for all nodes",
            oldest.node, oldest.version, newest.node, newest.version
        ))),
        _ => Ok(()),
    }
}

/// Whether a new node supports everything that the cluster may use.
pub(super) fn has_feature_level(view: &View, new: &NodeStatus) -> Result<(), Failure> {
    let level = view.cluster.feature_level;
    if new.feature_level >= level.0 {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "the cluster has feature level {level}, and node {} only {}: start it with the version of the others, and without a \
         lower `feature_level_max`",
        new.node, new.feature_level
    )))
}

/// The state of a node, unless it was removed or never existed.
pub(super) fn member(view: &View, node: NodeId) -> Result<NodeState, Failure> {
    let known = view.cluster.nodes.get(&node).filter(|known| known.state != NodeState::Removed);
    known.map(|known| known.state).ok_or_else(|| {
        let members: Vec<String> = view.cluster.members().map(|node| node.to_string()).collect();
        Failure::refused(format!("there is no node {node} in the cluster: it has nodes {}", members.join(", ")))
    })
}

/// The nodes that drain, also replaced ones.
pub(super) fn draining(view: &View) -> impl Iterator<Item = NodeId> {
    view.cluster.member_records().filter(|(_, node)| node.state == NodeState::Draining).map(|(id, _)| id)
}

/// Refuses a change of the placement while a node is drained, since it could not take its share of the groups.
pub(super) fn no_node_is_drained(view: &View, but: Option<NodeId>) -> Result<(), Failure> {
    match draining(view).find(|node| Some(*node) != but) {
        None => Ok(()),
        Some(node) => Err(Failure::refused(format!(
            "node {node} is drained: run `ursula cluster undrain {node}` first, or `ursula cluster remove-node {node}`"
        ))),
    }
}

/// Whether the remaining nodes can hold all copies of the data.
pub(super) fn enough_nodes(view: &View, after: &BTreeSet<NodeId>) -> Result<(), Failure> {
    let data = view.cluster.groups.iter().filter(|(group, _)| **group != GroupId::META);
    let copies = data.map(|(_, record)| record.replicas.len()).max().unwrap_or(1).min(REPLICAS);
    if after.len() >= copies {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "the data has {copies} copies, and only {} nodes would remain: add a node first with `ursula cluster add-node`, or use \
         `ursula cluster replace-node`",
        after.len()
    )))
}

/// Whether every group has a leader, a quorum and an undamaged replica, as changes of members need.
pub(super) fn groups_can_change(view: &View) -> Result<(), Failure> {
    view.majorities(view.cluster.groups.keys(), None).map_err(Failure::refused)
}

/// Whether every group can commit entries.
pub(super) fn groups_can_commit(view: &View) -> Result<(), Failure> {
    all_have(view, Need::Quorum, None)
}

/// Whether each group has a majority of undamaged voters without `node`.
pub(super) fn have_majority_without_node(view: &View, node: NodeId) -> Result<(), Failure> {
    all_have(view, Need::WholeQuorum, Some(node))
}

/// `Ok` unless a group would need a voter for its majority without `node` that is still catching up after a restart.
pub(super) fn others_have_caught_up(view: &View, node: NodeId) -> Result<(), String> {
    for group in view.cluster.groups.keys() {
        let Some((_, leader)) = view.leader(*group) else { continue };
        let voters = voters(leader);
        if !voters.contains(&node) {
            continue;
        }

        // A replica is not listed while it replays its log.
        let is_behind = |other: &NodeId| view.replica(*other, *group).is_none_or(|replica| replica.catching_up);
        let running = voters.iter().copied().filter(|other| *other != node && view.answers(*other));
        let (behind, ready): (Vec<NodeId>, Vec<NodeId>) = running.partition(is_behind);

        let has_majority = 2 * ready.len() > voters.len();
        if !has_majority && let Some(other) = behind.first() {
            return Err(format!("node {other} is catching up in group {group}, which needs it without node {node}"));
        }
    }

    Ok(())
}

/// Whether the replica of a group at `node` can be deleted and copied again.
pub(super) fn can_rebuild(view: &View, group: GroupId, node: NodeId) -> Result<(), Failure> {
    view.check(group, Need::QuorumAndCopy, Some(node)).map_err(Failure::refused)
}

fn all_have(view: &View, need: Need, without: Option<NodeId>) -> Result<(), Failure> {
    view.cluster.groups.keys().try_for_each(|group| view.check(*group, need, without)).map_err(Failure::refused)
}

/// Whether a node has no replica of any group any more.
pub(super) fn is_free(view: &View, node: NodeId) -> bool {
    let member = |group: &GroupId| {
        let leader = view.leader(*group).map(|(_, leader)| leader);
        leader.is_none_or(|leader| voters(leader).contains(&node) || leader.learners.contains(&node.0))
    };
    !view.cluster.groups.keys().any(member)
}

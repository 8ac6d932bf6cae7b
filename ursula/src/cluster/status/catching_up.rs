//! Reports nodes that answer after a restart, but cannot stand in for another node yet.

use ursula_common::{GroupId, NodeId};

use crate::cluster::view::View;

/// Names the groups that a node still replays, or whose leader is ahead of it. Groups without a leader, with changing members or
/// with a refused replica have reports of their own.
pub(super) fn report(view: &View, node: NodeId) -> Option<String> {
    let is_behind = |group: &&GroupId| {
        view.cluster.hosts(node, **group)
            && view.in_place(**group).is_ok()
            && view.refusal(node, **group).is_none()
            && view.replica(node, **group).is_none_or(|replica| replica.catching_up)
    };
    let groups: Vec<String> = view.cluster.groups.keys().filter(is_behind).map(GroupId::to_string).collect();
    let groups = (!groups.is_empty()).then(|| groups.join(", "))?;
    Some(format!("node {node} is catching up in group {groups}: wait before you stop another node"))
}

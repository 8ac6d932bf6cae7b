//! Completes joins: gives new nodes their share of the groups, and removes the nodes that they replace. Pure.
//!
//! Several nodes may decide at once, because each change names the version of the cluster that it was planned for.

use std::collections::BTreeSet;

use ursula_common::cluster::{Cluster, ClusterChange, NodeState, Placement};
use ursula_common::placement::plan::{changes, replication_factor};
use ursula_common::{GroupId, NodeId};
use ursula_proto::survey::{Survey, zones};

/// Whether a node has no replica of a group with streams.
pub(super) fn is_idle(cluster: &Cluster, node: NodeId) -> bool {
    cluster.groups_of(node).all(|group| group == GroupId::META)
}

/// Whether [`next`] may have something to do. Spares the survey in a settled cluster.
pub(super) fn has_work(cluster: &Cluster) -> bool {
    let nodes: BTreeSet<NodeId> = cluster.active().collect();
    cluster.replaced().next().is_some()
        || nodes.iter().any(|node| is_idle(cluster, *node))
            && employs_idle_node(cluster, &changes(&nodes, &cluster.zones(), &cluster.placement()))
}

/// The next change of the cluster, if one is needed, or what it waits for.
pub(super) fn next(survey: &Survey) -> Result<Option<ClusterChange>, String> {
    let cluster = &survey.cluster;
    let replaced: BTreeSet<NodeId> = cluster.replaced().collect();
    let (active, leaving): (Vec<NodeId>, Vec<NodeId>) =
        replaced.iter().partition(|node| cluster.active().any(|active| active == **node));
    // A new node that does not follow the meta group must not hold up the others.
    let (nodes, late): (BTreeSet<NodeId>, BTreeSet<NodeId>) = cluster
        .active()
        .filter(|node| !replaced.contains(node))
        .partition(|node| !is_idle(cluster, *node) || follows(survey, *node));

    // Before the replacement is there, the groups would move to other nodes, and then again.
    if let Some(node) = active.first().filter(|_| nodes.iter().any(|node| is_idle(cluster, *node))) {
        return Ok(Some(ClusterChange::SetNodeState { node: *node, state: NodeState::Draining }));
    }
    if nodes.is_empty() {
        return Err("no node can take groups".to_owned());
    }
    let moves = changes(&nodes, &zones::of(survey, None), &cluster.placement());
    if leaving.iter().any(|node| cluster.groups_of(*node).next().is_some()) {
        return place(survey, &nodes, moves);
    }
    if let Some(node) = leaving.first() {
        survey.all_in_place().map_err(|progress| format!("replacing node {node}: {progress}"))?;
        return Ok(Some(ClusterChange::SetNodeState { node: *node, state: NodeState::Removed }));
    }
    if employs_idle_node(cluster, &moves) {
        survey.all_in_place().map_err(|progress| format!("a new node gets its groups next: {progress}"))?;
        return place(survey, &nodes, moves);
    }
    match (late.first(), active.first()) {
        (Some(node), _) => Err(format!("node {node} is fetching the state of the cluster")),
        (None, Some(node)) => Err(format!("waiting for the replacement of node {node}")),
        (None, None) => Ok(None),
    }
}

/// The change that makes `moves`, which spread the groups over `nodes`.
fn place(survey: &Survey, nodes: &BTreeSet<NodeId>, moves: Placement) -> Result<Option<ClusterChange>, String> {
    let cluster = &survey.cluster;
    if let Some(node) = cluster.drained().next() {
        return Err(format!("node {node} is drained: groups move after it is undrained or removed"));
    }
    let copies = cluster.groups.get(&GroupId(1)).map_or(1, |record| record.replicas.len());
    if replication_factor(nodes.len()) < replication_factor(copies) {
        return Err(format!("the data has {copies} copies, and only {} nodes can take groups", nodes.len()));
    }
    let is_down = |node: &NodeId| !follows(survey, *node);
    if let Some(node) = receivers(cluster, &moves).find(is_down) {
        return Err(format!("node {node} should get groups, and does not answer"));
    }
    Ok(Some(ClusterChange::Place(moves)))
}

fn employs_idle_node(cluster: &Cluster, moves: &Placement) -> bool {
    moves
        .iter()
        .filter(|(group, _)| **group != GroupId::META)
        .flat_map(|(_, nodes)| nodes)
        .any(|node| is_idle(cluster, *node))
}

/// The nodes that get a new replica.
fn receivers(cluster: &Cluster, moves: &Placement) -> impl Iterator<Item = NodeId> {
    moves
        .iter()
        .flat_map(move |(group, nodes)| nodes.iter().copied().filter(move |node| !cluster.has_replica(*node, *group)))
}

/// Whether a node answers, and has entries of the meta group.
fn follows(survey: &Survey, node: NodeId) -> bool {
    survey.replica(node, GroupId::META).is_some_and(|meta| !meta.voters.is_empty())
}

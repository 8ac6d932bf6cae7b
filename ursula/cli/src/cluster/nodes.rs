//! The commands that change the nodes of a cluster. Each checks the cluster first, refuses changes that would lose data or a
//! majority, and can be run again after an interruption.

use std::cell::Cell;
use std::collections::BTreeSet;

use serde_json::json;
use tokio::time::Instant;
use ursula_common::cluster::{ClusterChange, NewNode, NodeState, unused_address};
use ursula_common::{GroupId, NodeId, Zones};
use ursula_proto::admin::v1::{NodeStatus, Peer, ReachRequest};

use super::change::{ELECTION_TIMEOUT, Worker, all_in_place, moves};
use super::view::{View, client, describe_new};
use super::{NodeAt, checks, zones};
use crate::advice::Advice;
use crate::failure::Failure;

pub(super) async fn add(worker: &Worker<'_>, address: &str, new: &NodeAt) -> Result<(), Failure> {
    let view = worker.look(address).await?;
    checks::groups_can_change(&view)?;
    checks::no_node_is_drained(&view, None)?;
    let status = new_node_status(&view, new).await?;
    if let Some(holder) = holder(&view, new) {
        let replace =
            Advice::new("cluster replace-node").operand(holder).flag("--node", format!("{}={}", new.id, new.address));
        return Err(Failure::refused(format!(
            "{} is the address of node {holder}: if that node is lost, replace it with `{replace}`",
            new.address
        )));
    }
    let nodes: BTreeSet<NodeId> = view.cluster.members().chain([new.id]).collect();
    let zones = zones::of(&view, Some(&status));
    worker.warn(&nodes, &zones, &view.cluster.placement());
    let what = format!("adding node {}; {}", new.id, text_of_moves(&view, &nodes, &zones));
    if worker.dry_run {
        return done(worker, &format!("dry run: {what}"), new.id);
    }
    worker.output.progress(&what);
    let view = join_node(worker, view, new, &status).await?;
    let view = worker.place(view, None).await?;
    worker.until(view, all_in_place).await?;
    done(worker, &format!("node {} is in the cluster and has its share of the groups", new.id), new.id)
}

pub(super) async fn remove(worker: &Worker<'_>, address: &str, old: NodeId) -> Result<(), Failure> {
    let view = worker.look(address).await?;
    if is_removed(&view, old) {
        return done(worker, &format!("node {old} was already removed"), old);
    }
    checks::member(&view, old)?;
    checks::no_node_is_drained(&view, Some(old))?;
    let nodes: BTreeSet<NodeId> = view.cluster.members().filter(|node| *node != old).collect();
    checks::enough_nodes(&view, &nodes)?;
    checks::groups_can_change(&view)?;
    let zones = zones::of(&view, None);
    worker.warn(&nodes, &zones, &view.cluster.placement());
    if worker.dry_run {
        let what = format!("dry run: removing node {old} for good; {}", text_of_moves(&view, &nodes, &zones));
        return done(worker, &what, old);
    }
    remove_node(worker, view, old).await?;
    done(worker, &format!("node {old} is removed: its process can be stopped and its data directory deleted"), old)
}

pub(super) async fn replace(worker: &Worker<'_>, address: &str, old: NodeId, new: &NodeAt) -> Result<(), Failure> {
    let view = worker.look(address).await?;
    if old == new.id {
        return Err(Failure::refused(format!("the new node needs another id than the old one, which has {old}")));
    }
    if is_removed(&view, old) && view.cluster.members().any(|node| node == new.id) {
        return done(worker, &format!("node {} has already replaced node {old}", new.id), new.id);
    }
    checks::member(&view, old)?;
    checks::no_node_is_drained(&view, Some(old))?;
    checks::groups_can_change(&view)?;
    let status = new_node_status(&view, new).await?;
    let holder = holder(&view, new);
    if let Some(holder) = holder.filter(|holder| *holder != old) {
        return Err(Failure::refused(format!(
            "{} is the address of node {holder}: give the new node another address",
            new.address
        )));
    }
    let nodes: BTreeSet<NodeId> = view.cluster.members().chain([new.id]).filter(|node| *node != old).collect();
    let zones = zones::of(&view, Some(&status));
    worker.warn(&nodes, &zones, &view.cluster.placement());
    let what = format!("replacing node {old} by node {}; {}", new.id, text_of_moves(&view, &nodes, &zones));
    if worker.dry_run {
        return done(worker, &format!("dry run: {what}"), new.id);
    }
    worker.output.progress(&what);
    // The new node answers at the address of the old one, which must not be called there any more.
    let view = match holder {
        Some(old) => {
            worker.propose(view, ClusterChange::SetNodeAddress { node: old, address: unused_address(old) }).await?
        }
        None => view,
    };
    let view = join_node(worker, view, new, &status).await?;
    remove_node(worker, view, old).await?;
    done(worker, &format!("node {} has replaced node {old}, whose data can be deleted", new.id), new.id)
}

/// Spreads the groups over the zones, and evenly over all nodes.
pub(super) async fn rebalance(worker: &Worker<'_>, address: &str) -> Result<(), Failure> {
    let view = worker.look(address).await?;
    checks::groups_can_change(&view)?;
    checks::no_node_is_drained(&view, None)?;
    let nodes: BTreeSet<NodeId> = view.cluster.members().collect();
    let zones = zones::of(&view, None);
    worker.warn(&nodes, &zones, &view.cluster.placement());
    let is_even = moves(&view, &nodes, &zones).is_empty();
    let what = text_of_moves(&view, &nodes, &zones);
    let text = match (is_even, worker.dry_run) {
        (true, _) => "the groups are distributed evenly: nothing has to move".to_owned(),
        (false, true) => format!("dry run: {what}"),
        (false, false) => {
            worker.output.progress(&what);
            let view = worker.place(view, None).await?;
            worker.until(view, all_in_place).await?;
            format!("the groups are distributed evenly: {what}")
        }
    };
    worker.output.result(&text, &json!({ "dry_run": worker.dry_run, "message": text }));
    Ok(())
}

pub(super) async fn drain(worker: &Worker<'_>, address: &str, node: NodeId) -> Result<(), Failure> {
    let view = worker.look(address).await?;
    checks::member(&view, node)?;
    if view.cluster.active().all(|active| active == node) {
        return Err(Failure::refused(format!(
            "node {node} is the last node that can lead: add a node first, or undrain one"
        )));
    }
    checks::have_majority_without_node(&view, node)?;
    // A drained node that still runs counts for the majority.
    for other in checks::draining(&view).filter(|other| *other != node && view.answers(*other)) {
        worker.output.progress(&format!("warning: node {other} is drained too: stop only one node at a time"));
    }
    if worker.dry_run {
        let groups = view.led_by(node).len();
        return done(worker, &format!("dry run: moving the leadership of {groups} groups away from node {node}"), node);
    }
    let change = ClusterChange::SetNodeState { node, state: NodeState::Draining };
    let view = worker.propose(view, change).await?;
    let elections_end = Cell::new(None);
    let can_stop = |view: &View| {
        is_drained(view, node, &elections_end)?;
        checks::others_have_caught_up(view, node)
    };
    worker.until(view, can_stop).await?;

    let text =
        format!("node {node} leads no group and can be stopped; `ursula cluster undrain {node}` lets it lead again");
    done(worker, &text, node)
}

/// `Ok` if a node leads nothing, and the elections since then have ended or timed out. A transfer ends with an election, which can
/// need the vote of this node, or return the group to it. `elections_end` is the state between the calls.
pub(super) fn is_drained(view: &View, node: NodeId, elections_end: &Cell<Option<Instant>>) -> Result<(), String> {
    if let groups @ 1.. = view.led_by(node).len() {
        elections_end.set(None);
        return Err(format!("node {node} still leads {groups} groups"));
    }
    let end = elections_end.get().unwrap_or_else(|| Instant::now() + ELECTION_TIMEOUT);
    elections_end.set(Some(end));
    let electing = view.electing().filter(|_| Instant::now() < end);
    electing.map_or(Ok(()), |group| Err(format!("group {group} is electing a leader")))
}

pub(super) async fn undrain(worker: &Worker<'_>, address: &str, node: NodeId) -> Result<(), Failure> {
    let view = View::take(&worker.dialer, address).await?;
    checks::member(&view, node)?;
    if worker.dry_run {
        return done(worker, &format!("dry run: node {node} may lead again"), node);
    }
    worker.propose(view, ClusterChange::SetNodeState { node, state: NodeState::Active }).await?;
    done(worker, &format!("node {node} is active and will lead groups again in a moment"), node)
}

/// Prints the result of a command.
pub(super) fn done(worker: &Worker<'_>, text: &str, node: NodeId) -> Result<(), Failure> {
    worker.output.result(text, &json!({ "node": node.0, "dry_run": worker.dry_run, "message": text }));
    Ok(())
}

fn is_removed(view: &View, node: NodeId) -> bool {
    view.cluster.nodes.get(&node).is_some_and(|known| known.state == NodeState::Removed)
}

fn text_of_moves(view: &View, nodes: &BTreeSet<NodeId>, zones: &Zones) -> String {
    let placement = moves(view, nodes, zones);
    let new = |(group, replicas): (&GroupId, &Vec<NodeId>)| {
        let now = view.cluster.groups.get(group).map_or(&[][..], |record| &record.replicas);
        replicas.iter().filter(|node| !now.contains(node)).count()
    };
    let replicas: usize = placement.iter().map(new).sum();
    format!("{replicas} new replicas, {} of {} groups change", placement.len(), view.cluster.groups.len())
}

/// The member that has the address of a new node.
pub(super) fn holder(view: &View, new: &NodeAt) -> Option<NodeId> {
    let has = |node: &NodeId| view.cluster.nodes.get(node).is_some_and(|known| *known.address == *new.address);
    view.cluster.members().find(|node| *node != new.id && has(node))
}

/// The status of a node that is to join, or the reason why it cannot.
async fn new_node_status(view: &View, new: &NodeAt) -> Result<NodeStatus, Failure> {
    let NodeAt { id, address } = new;
    let status = describe_new(&view.dialer, new).await?;
    checks::is_named_node(new, &status)?;
    check_data_dirs(view, &status)?;
    let mut all: Vec<NodeStatus> = view.nodes.values().flatten().cloned().collect();
    all.push(status.clone());
    checks::are_compatible(&all)?;
    checks::has_feature_level(view, &status)?;
    if is_removed(view, *id) {
        return Err(Failure::refused(format!(
            "node {id} was removed, and ids are never reused: start it with an empty data directory and another id"
        )));
    }
    let known = view.cluster.nodes.get(id).filter(|known| known.incarnation != status.incarnation);
    if known.is_some() {
        return Err(Failure::refused(format!(
            "node {id} is in the cluster already, with another data directory: start it with that directory, or with a new id \
             and replace the old node with `ursula cluster replace-node {id}`"
        )));
    }
    if let Some(known) = view.cluster.nodes.get(id).filter(|known| *known.address != **address) {
        return Err(Failure::refused(format!(
            "node {id} is in the cluster already, at {}: if it has moved, run `{}`",
            known.address,
            Advice::new("cluster set-address").flag("--node", format!("{id}={address}"))
        )));
    }
    let groups = view.cluster.data_groups();
    if status.groups != groups {
        return Err(Failure::refused(format!(
            "node {id} is set up for {} groups, and the cluster has {groups}: start it with groups = {groups} and an \
             empty data directory",
            status.groups
        )));
    }
    check_reachable(view, new, &status).await?;
    match status.cluster_id()? {
        Some(own) if own != view.cluster.id => Err(Failure::refused(format!(
            "node {id} belongs to cluster {own}, not to {}: start it with an empty data directory",
            view.cluster.id
        ))),
        _ => Ok(status),
    }
}

/// Refuses nodes without a data directory: each is a cluster of its own.
fn check_data_dirs(view: &View, new: &NodeStatus) -> Result<(), Failure> {
    match view.nodes.values().flatten().chain([new]).find(|status| status.disk.is_none()) {
        None => Ok(()),
        Some(NodeStatus { node, .. }) => Err(Failure::refused(format!(
            "node {node} has no data directory, so it is a cluster of its own: start the nodes of a cluster with `--data-dir \
             DIRECTORY`, and create the cluster with `ursula cluster init`"
        ))),
    }
}

/// Checks that the nodes of the cluster reach a new node at its address. A node that does not answer counts as yes.
pub(super) async fn check_reachable(view: &View, new: &NodeAt, status: &NodeStatus) -> Result<(), Failure> {
    for node in view.nodes.iter().filter(|(node, answer)| **node != new.id && answer.is_ok()).map(|(node, _)| node) {
        let address = view.cluster.nodes.get(node).map_or("", |known| &known.address);
        let request = ReachRequest { address: new.address.clone(), incarnation: status.incarnation };
        let answer = client(&view.dialer, address).map_err(Failure::refused)?.reach(request).await;
        if let Some(reason) = answer.ok().map(|answer| answer.into_inner().reason).filter(|reason| !reason.is_empty()) {
            return Err(Failure::refused(format!(
                "node {node} cannot reach node {} at {} ({reason}): use an address that all nodes and gateways can reach, and \
                 check the firewalls between them",
                new.id, new.address
            )));
        }
    }
    Ok(())
}

/// Makes a node a member and waits until it follows the meta group.
async fn join_node(worker: &Worker<'_>, view: View, new: &NodeAt, status: &NodeStatus) -> Result<View, Failure> {
    let meta = view.cluster.groups.get(&GroupId::META).map_or(&[][..], |record| &record.replicas);
    let peer = |node: &NodeId| {
        let known = view.cluster.nodes.get(node)?;
        Some(Peer { node: node.0, address: known.address.to_string(), incarnation: known.incarnation })
    };
    let voters: Vec<Peer> = meta.iter().filter_map(peer).collect();
    worker.join(&new.address, status, view.cluster.id, &voters, false).await?;
    let node = NewNode { id: new.id, address: new.address.as_str().into(), incarnation: status.incarnation };
    let view = worker.propose(view, ClusterChange::AddNode(node)).await?;
    let id = new.id;
    let follows = |view: &View| {
        let follows = view.replica(id, GroupId::META).is_some_and(|meta| !meta.voters.is_empty());
        if follows { Ok(()) } else { Err(format!("node {id} is fetching the state of the cluster")) }
    };
    let view = worker.until(view, follows).await?;
    worker.until(view, |view| zones::are_recorded(view, &[id].into())).await
}

/// Moves all groups away from a node, and removes it.
async fn remove_node(worker: &Worker<'_>, view: View, old: NodeId) -> Result<(), Failure> {
    let nodes = view.cluster.members().filter(|node| *node != old).collect();
    let what = text_of_moves(&view, &nodes, &zones::of(&view, None));
    worker.output.progress(&format!("removing node {old}; {what}"));
    let set = |state| ClusterChange::SetNodeState { node: old, state };
    let view = worker.propose(view, set(NodeState::Draining)).await?;
    let view = worker.place(view, Some(old)).await?;
    let view = worker.until(view, all_in_place).await?;
    let view = worker.propose(view, set(NodeState::Removed)).await?;
    let free = |view: &View| match checks::is_free(view, old) {
        true => Ok(()),
        false => Err(format!("the meta group is removing node {old}")),
    };
    worker.until(view, free).await.map(drop)
}

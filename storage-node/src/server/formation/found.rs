//! Founds a cluster while no peer knows one. Pure.
//!
//! The id of the cluster is derived from the data directories of all listed nodes, a directory joins one cluster for good, and
//! the meta group is created only after all have joined. So a second cluster needs a new directory at every address.
//!
//! With only a majority, two emptied nodes of three would found a second cluster beside the survivor.

use std::collections::BTreeSet;

use ursula_common::cluster::{ClusterChange, ClusterOp, Form, NewNode, Placement};
use ursula_common::placement::{SlotTable, plan::plan};
use ursula_common::{ClusterId, GroupId, NodeId, Zones};
use ursula_proto::admin::v1::{GroupStatus, NodeStatus, Role};

use super::join::check_protocol;
use super::{Answer, Step, own_position, silent_peers};
use crate::cluster::Identity;

/// The next step of this node, or what it waits for. `answers` are those of `peers`.
pub(super) fn next(me: &Identity, peers: &[String], answers: &[Answer]) -> Result<Step, String> {
    let position = own_position(me.incarnation, peers, answers)?;
    if let Some(silent) = silent_peers(peers, answers) {
        return Err(silent);
    }
    let statuses: Vec<&NodeStatus> = answers.iter().flatten().collect();
    let founder = |(id, (address, status)): (u64, (&String, &&NodeStatus))| NewNode {
        id: NodeId(id),
        address: address.as_str().into(),
        incarnation: status.incarnation,
    };
    let founders: Vec<NewNode> = (1..).zip(peers.iter().zip(&statuses)).map(founder).collect();
    let cluster = ClusterId::of_founders(&founders, me.groups);
    for (address, status) in peers.iter().zip(&statuses) {
        check_cluster(cluster, address, status)?;
    }
    for (address, status) in peers.iter().zip(&statuses) {
        check_settings(me, peers, address, status)?;
    }
    if founders.iter().map(|node| node.incarnation).collect::<BTreeSet<_>>().len() < founders.len() {
        return Err("two addresses of `peers` lead to one data directory, or to copies of one".to_owned());
    }

    let exists = statuses.iter().filter_map(|status| meta_group(status)).any(|meta| !is_pristine(meta));
    let id = founders[position].id;
    match me.cluster {
        None if exists => return Err("this data directory is an outdated copy: empty it".to_owned()),
        None if me.node != id => return Ok(Step::Renumber(id)),
        None => return Ok(Step::Join(cluster, founders)),
        Some(_) => {}
    }
    let Some(own) = meta_group(statuses[position]) else { return Ok(Step::Join(cluster, founders)) };
    if let Some((address, _)) = peers.iter().zip(&statuses).find(|(_, status)| meta_group(status).is_none()) {
        return Err(format!("waiting for {address} to join"));
    }

    let form = form(cluster, founders, &statuses, me.groups);
    if !exists && position == 0 {
        let voters = form.placement.get(&GroupId::META).into_iter().flatten().copied().collect();
        return Ok(Step::CreateMetaGroup(voters));
    }
    if own.role() != Role::Leader {
        return Err("waiting for the leader of the meta group".to_owned());
    }
    Ok(Step::Propose(peers[position].as_str().into(), ClusterOp { version: None, change: ClusterChange::Form(form) }))
}

/// Refuses to found a cluster while a peer belongs to another one.
fn check_cluster(cluster: ClusterId, address: &str, status: &NodeStatus) -> Result<(), String> {
    match status.cluster_id().map_err(|error| format!("{address}: {error}"))? {
        Some(other) if other != cluster => Err(format!(
            "{address} belongs to cluster {other}, which has no quorum or was not formed completely: start its nodes with \
             their data directories, and with their first `peers` if it is new"
        )),
        Some(_) | None => Ok(()),
    }
}

/// A node with other settings would derive another id, and both would wait for ever.
fn check_settings(me: &Identity, peers: &[String], address: &str, status: &NodeStatus) -> Result<(), String> {
    check_protocol(address, status)?;
    if status.peers != peers {
        return Err(format!(
            "{address} has other `peers` than this node, [{}]: give all nodes the same list, in the same order",
            status.peers.join(", ")
        ));
    }
    if status.groups != me.groups {
        return Err(format!(
            "{address} is set up for {} groups, and this node for {}: start all nodes with the same `groups`; a node whose \
             number changes needs an empty data directory",
            status.groups, me.groups
        ));
    }
    Ok(())
}

fn form(cluster: ClusterId, nodes: Vec<NewNode>, statuses: &[&NodeStatus], groups: u32) -> Form {
    let zone = |(node, status): (&NewNode, &&NodeStatus)| Some((node.id, status.zone.as_deref()?.parse().ok()?));
    let zones: Zones = nodes.iter().zip(statuses).filter_map(zone).collect();
    let new: Placement = (0..=groups).map(|group| (GroupId(group), Vec::new())).collect();
    let placement = plan(&nodes.iter().map(|node| node.id).collect(), &zones, &new);
    Form { cluster, nodes, slots: SlotTable::spread(groups), placement }
}

fn meta_group(status: &NodeStatus) -> Option<&GroupStatus> {
    status.hosted.iter().find(|hosted| hosted.group == GroupId::META.0)
}

/// Whether a replica has neither an entry nor a vote.
fn is_pristine(replica: &GroupStatus) -> bool {
    replica.term == 0 && replica.voters.is_empty()
}

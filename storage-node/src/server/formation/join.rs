//! Joins a cluster that exists, as a new node or as the replacement of the node that had this address. Pure.
//!
//! The node gets an id that was never used and starts without a vote, so nothing that a lost directory had promised is
//! forgotten. It belongs to the cluster only after the cluster has recorded it: until then it can take another id.

use std::collections::BTreeMap;

use ursula_common::NodeId;
use ursula_common::cluster::{Cluster, ClusterChange, NewNode, NodeState, unused_address};
use ursula_proto::admin::v1::NodeStatus;
use ursula_proto::survey::Survey;
use ursula_proto::{PROTOCOL, PROTOCOL_MIN};

use super::{Answer, Step, own_position, proposal};
use crate::cluster::Identity;
use crate::config::PEERS_MAX;

/// A node counts as gone if no leader has heard from it for this time. A name can lead to two machines for a while.
const GONE_AFTER_MS: u64 = 2000;

/// The newest state of a cluster that the peers report.
pub(super) fn reported_cluster(peers: &[String], answers: &[Answer]) -> Result<Option<Cluster>, String> {
    let mut newest: Option<(&String, Cluster)> = None;
    for (address, answer) in peers.iter().zip(answers) {
        let Ok(status) = answer else { continue };
        let Some(cluster) = status.known_cluster().map_err(|error| format!("{address}: {error}"))? else { continue };
        match &newest {
            Some((other, known)) if known.id != cluster.id => {
                return Err(format!(
                    "{other} belongs to cluster {} and {address} to {}: name the nodes of one cluster in `peers`",
                    known.id, cluster.id
                ));
            }
            Some((_, known)) if known.version >= cluster.version => {}
            Some(_) | None => newest = Some((address, cluster)),
        }
    }
    Ok(newest.map(|(_, cluster)| cluster))
}

/// The next step of this node, or what it waits for. `answers` are those of `peers`, and `members` those at the addresses that
/// `cluster` records.
pub(super) fn next(
    me: &Identity,
    peers: &[String],
    answers: &[Answer],
    members: BTreeMap<NodeId, Answer>,
    cluster: Cluster,
) -> Result<Step, String> {
    if let Some(own) = me.cluster {
        return Err(match own == cluster.id {
            true => "fetching the state of the cluster".to_owned(),
            false => format!("this node belongs to cluster {own}, and its peers to {}", cluster.id),
        });
    }
    let position = own_position(me.incarnation, peers, answers)?;
    let address = peers[position].as_str();
    // The cluster may know this machine by another name.
    let is_me = |answer: &Answer| answer.as_ref().is_ok_and(|status| status.incarnation == me.incarnation);
    let found_at = members.iter().find(|(_, answer)| is_me(answer)).map(|(node, _)| *node);
    let survey = Survey::new(cluster, members).map_err(|error| error.to_string())?;
    let cluster = &survey.cluster;

    if let Some((id, _)) = cluster.nodes.iter().find(|(_, node)| node.incarnation == me.incarnation) {
        return recorded(me, *id, cluster);
    }
    check_settings(me, &survey)?;
    let has_address = |node: &NodeId| cluster.nodes.get(node).is_some_and(|known| *known.address == *address);
    let is_current = |node: &NodeId| cluster.current().any(|(id, _)| id == *node);
    let former = cluster.members().find(has_address).or(found_at.filter(is_current));
    let waits = |reason: String| match former {
        Some(former) => format!("cannot replace node {former} yet: {reason}"),
        None => format!("cannot join yet: {reason}"),
    };
    survey.majorities(cluster.groups.keys(), former).map_err(waits)?;
    if let Some(former) = former {
        check_gone(&survey, former, peers, answers).map_err(waits)?;
        return proposal(&survey, ClusterChange::SetNodeAddress { node: former, address: unused_address(former) });
    }
    let id = unused_id(cluster, position);
    if me.node != id {
        return Ok(Step::Renumber(id));
    }
    proposal(&survey, ClusterChange::AddNode(NewNode { id, address: address.into(), incarnation: me.incarnation }))
}

/// The step of a node whose data directory the cluster has recorded as `id`.
fn recorded(me: &Identity, id: NodeId, cluster: &Cluster) -> Result<Step, String> {
    // Groups go only to nodes that have joined, so this is a copy from before that. It has forgotten its votes.
    let is_removed = cluster.nodes.get(&id).is_some_and(|node| node.state == NodeState::Removed);
    if is_removed || cluster.groups_of(id).next().is_some() {
        return Err(format!("this data directory is an outdated copy of that of node {id}: empty it"));
    }
    if me.node != id {
        return Ok(Step::Renumber(id));
    }
    let member = |id: NodeId| {
        let node = cluster.nodes.get(&id)?;
        Some(NewNode { id, address: node.address.clone(), incarnation: node.incarnation })
    };
    Ok(Step::Join(cluster.id, cluster.members().filter_map(member).collect()))
}

/// The smallest unused id that ends with the position in the list: 3, 103, 203.
fn unused_id(cluster: &Cluster, position: usize) -> NodeId {
    let mut id = NodeId(position as u64 + 1);
    while cluster.nodes.contains_key(&id) {
        id.0 += PEERS_MAX as u64 + 1;
    }
    id
}

/// Refuses to replace a node that still runs with its data directory.
fn check_gone(survey: &Survey, former: NodeId, peers: &[String], answers: &[Answer]) -> Result<(), String> {
    let incarnation = survey.cluster.nodes.get(&former).map(|node| node.incarnation);
    let is_former = |answer: &Answer| answer.as_ref().is_ok_and(|status| Some(status.incarnation) == incarnation);
    if let Some((address, _)) = peers.iter().zip(answers).find(|(_, answer)| is_former(answer)) {
        return Err(format!("it runs at {address}: record that with `ursula cluster set-address`"));
    }
    let leaders = survey.cluster.groups.keys().filter_map(|group| survey.leader(*group));
    let mut progress = leaders.flat_map(|(_, leader)| &leader.progress).filter(|progress| progress.node == former.0);
    if survey.answers(former) || progress.any(|progress| progress.silent_ms.is_some_and(|ms| ms < GONE_AFTER_MS)) {
        return Err("it has answered a moment ago".to_owned());
    }
    Ok(())
}

/// Refuses a node that could not serve the groups of the cluster.
fn check_settings(me: &Identity, survey: &Survey) -> Result<(), String> {
    let (groups, level) = (survey.cluster.data_groups(), survey.cluster.feature_level);
    if me.groups != groups {
        return Err(format!(
            "this node is set up for {} groups, and the cluster has {groups}: start it with groups = {groups} and an empty data \
             directory",
            me.groups
        ));
    }
    if me.feature_level < level {
        return Err(format!(
            "the cluster has feature level {level}, and this node only {}: start it with the version of the others, and \
             without a lower `feature_level_max`",
            me.feature_level
        ));
    }
    survey.nodes.values().flatten().try_for_each(|status| check_protocol(&format!("node {}", status.node), status))
}

/// Whether this node has a protocol version in common with another one.
pub(super) fn check_protocol(name: &str, status: &NodeStatus) -> Result<(), String> {
    status.check_release()?;
    if status.protocol < PROTOCOL_MIN || status.protocol_min > PROTOCOL {
        return Err(format!("{name} runs version {}, which is not compatible with that of this node", status.version));
    }
    Ok(())
}

//! `ursula cluster init`: claims nodes, creates the meta group and commits the state of the new cluster. An earlier run that was
//! interrupted may have done some of the steps.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::json;
use tokio::time::timeout;
use ursula_common::cluster::{Cluster, ClusterChange, ClusterOp, Form, NewNode, Placement};
use ursula_common::placement::SlotTable;
use ursula_common::placement::plan::plan;
use ursula_common::{ClusterId, Error, GroupId, NodeId};
use ursula_proto::Dialer;
use ursula_proto::admin::v1::{NodeStatus, Peer, StoreOwnerRequest};

use super::change::{Worker, all_in_place};
use super::view::{View, client, describe_new};
use super::{NodeAt, checks, zones};
use crate::advice::shell_flag;
use crate::failure::Failure;

/// The longest wait for the object store of the nodes.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// The address and status of each node.
type Asked = BTreeMap<NodeId, (String, NodeStatus)>;

pub(super) async fn init(
    worker: &Worker<'_>,
    nodes: &[NodeAt],
    groups: Option<u32>,
    without_replication: bool,
) -> Result<(), Failure> {
    let asked = ask(&worker.dialer, nodes).await?;
    let groups = groups_of(&asked, groups)?;
    let cluster = cluster_of(&asked)?;
    if cluster.is_none() {
        names_all_peers(&asked)?;
        store_is_unused(&worker.dialer, &asked).await?;
        is_not_a_pair(&asked, without_replication)?;
    }
    let ids: BTreeSet<NodeId> = asked.keys().copied().collect();
    let new: Placement = (0..=groups).map(|group| (GroupId(group), Vec::new())).collect();
    let zones = zones::reported(asked.values().map(|(_, status)| status));
    let placement = plan(&ids, &zones, &new);
    worker.warn(&ids, &zones, &placement);
    let copies = placement.get(&GroupId(1)).map_or(0, Vec::len);
    let text = format!(
        "{}, {}, {} of everything",
        counted(asked.len(), "node", "nodes"),
        counted(groups as usize, "group", "groups"),
        counted(copies, "copy", "copies"),
    );
    if worker.dry_run {
        let value = json!({ "dry_run": true, "nodes": asked.len(), "groups": groups, "copies": copies });
        worker.output.result(&format!("dry run: creating a cluster of {text}"), &value);
        return Ok(());
    }
    // Nodes remember the id of an interrupted run.
    let cluster = cluster.unwrap_or_else(|| ClusterId(rand::random()));
    worker.output.progress(&format!("cluster {cluster}: {text}"));
    claim(worker, &asked, cluster, &placement).await?;
    form(worker, &asked, cluster, groups, placement).await?;
    let (address, _) = asked.values().next().ok_or_else(|| Failure::refused("no nodes"))?;
    let view = View::take(&worker.dialer, address).await?;
    let view = worker.until(view, all_in_place).await?;
    worker.until(view, |view| zones::are_recorded(view, &ids)).await?;
    let seeds: Vec<&str> = asked.values().map(|(address, _)| address.as_str()).collect();
    let flags: Vec<String> = seeds.iter().map(|address| shell_flag("--node", address)).collect();
    let value = json!({ "cluster": cluster.to_string(), "nodes": seeds, "groups": groups, "copies": copies });
    let next = format!("cluster {cluster} is ready; start gateways with:\n  ursula-gateway {}", flags.join(" "));
    worker.output.result(&next, &value);
    Ok(())
}

async fn ask(dialer: &Dialer, nodes: &[NodeAt]) -> Result<Asked, Failure> {
    let mut asked = Asked::new();
    for at in nodes {
        let NodeAt { id, address } = at;
        let status = describe_new(dialer, at).await?;
        checks::is_named_node(at, &status)?;
        let twice = || Failure::refused(format!("node {id} or its address {address} is given twice"));
        if asked.values().any(|(known, other)| known == address || other.incarnation == status.incarnation)
            || asked.insert(*id, (address.clone(), status)).is_some()
        {
            return Err(twice());
        }
    }
    let all: Vec<NodeStatus> = asked.values().map(|(_, status)| status.clone()).collect();
    checks::are_compatible(&all)?;
    Ok(asked)
}

fn counted(count: usize, singular: &str, plural: &str) -> String {
    format!("{count} {}", if count == 1 { singular } else { plural })
}

/// Refuses two nodes, which look safer than one and are not.
fn is_not_a_pair(asked: &Asked, without_replication: bool) -> Result<(), Failure> {
    if asked.len() != 2 || without_replication {
        return Ok(());
    }

    Err(Failure::refused(
        "two nodes keep a single replica of each stream, so the loss of either disk would lose data: add a third --node, or \
         accept that with --without-replication",
    ))
}

/// Refuses a part of the nodes that a list of peers names. The others may be a cluster already, or be about to form one.
fn names_all_peers(asked: &Asked) -> Result<(), Failure> {
    let Some((node, (_, status))) = asked.iter().find(|(_, (_, status))| status.peers.len() > asked.len()) else {
        return Ok(());
    };
    Err(Failure::refused(format!(
        "node {node} has {} `peers`, and forms its cluster with them: start all of them, and see its /ready for what it waits \
         for. For a cluster from `init`, start it without `peers`",
        status.peers.len()
    )))
}

/// Refuses nodes whose object store has the data of an earlier cluster. A store that does not answer is no obstacle.
async fn store_is_unused(dialer: &Dialer, asked: &Asked) -> Result<(), Failure> {
    let Some((address, _)) = asked.values().find(|(_, status)| status.store_failing.is_some()) else { return Ok(()) };
    let mut node = client(dialer, address).map_err(Failure::refused)?;
    let Ok(Ok(reply)) = timeout(STORE_TIMEOUT, node.store_owner(StoreOwnerRequest {})).await else { return Ok(()) };
    let Ok(owner) = ursula_proto::cluster_id(&reply.into_inner().cluster) else { return Ok(()) };
    Err(Failure::refused(format!(
        "the object store belongs to cluster {owner}: start its nodes with their data directories. If these are lost, choose \
         another prefix in `store`, and after `init` run `ursula restore --from` with the old one"
    )))
}

/// The number of groups for which all nodes are set up.
fn groups_of(asked: &Asked, wanted: Option<u32>) -> Result<u32, Failure> {
    let mut statuses = asked.values().map(|(_, status)| status);
    let first = statuses.next().ok_or_else(|| Failure::refused("a cluster needs at least one node: --node"))?;
    let (node, groups) = (first.node, first.groups);
    if let Some(other) = statuses.find(|status| status.groups != groups) {
        return Err(Failure::refused(format!(
            "node {node} is set up for {groups} groups and node {} for {}: start all nodes with the same `groups`; a node \
             whose number changes needs an empty data directory",
            other.node, other.groups
        )));
    }
    match wanted.filter(|wanted| *wanted != groups) {
        Some(wanted) => Err(Failure::refused(format!(
            "the nodes are set up for {groups} groups, not for {wanted}: start them with groups = {wanted} and empty \
             data directories, or omit --groups"
        ))),
        None => Ok(groups),
    }
}

/// The id of a cluster that an interrupted run began to create.
fn cluster_of(asked: &Asked) -> Result<Option<ClusterId>, Failure> {
    let mut found: Option<(NodeId, ClusterId)> = None;
    for (node, (_, status)) in asked {
        let Some(own) = status.cluster_id()? else { continue };
        match found {
            Some((other, known)) if known != own => {
                return Err(Failure::refused(format!(
                    "node {other} belongs to cluster {known} and node {node} to {own}: give nodes of one cluster, or \
                     start the others with empty data directories"
                )));
            }
            _ => found = Some((*node, own)),
        }
        if let Some(cluster) = status.known_cluster()? {
            let named: BTreeSet<NodeId> = asked.keys().copied().collect();
            are_known(asked, &cluster)?;
            let members: BTreeSet<NodeId> = cluster.members().collect();
            if let Some(stranger) = named.symmetric_difference(&members).next() {
                return Err(Failure::refused(format!(
                    "node {node} is in cluster {own}, which exists already and {} node {stranger}: change it with `ursula \
                     cluster add-node` and `remove-node`",
                    if members.contains(stranger) { "also has" } else { "does not have" }
                )));
            }
        }
    }
    Ok(found.map(|(_, cluster)| cluster))
}

/// Refuses nodes that have another data directory than the members with their ids.
fn are_known(asked: &Asked, cluster: &Cluster) -> Result<(), Failure> {
    let is_another = |(id, (_, status)): &(&NodeId, &(String, NodeStatus))| {
        cluster.nodes.get(id).is_some_and(|known| known.incarnation != status.incarnation)
    };
    match asked.iter().find(is_another) {
        None => Ok(()),
        Some((id, _)) => Err(Failure::refused(format!(
            "cluster {} exists already and knows node {id} with another data directory: start the node with that directory, or \
             replace it with `ursula cluster replace-node`",
            cluster.id
        ))),
    }
}

async fn claim(worker: &Worker<'_>, asked: &Asked, cluster: ClusterId, placement: &Placement) -> Result<(), Failure> {
    let meta = placement.get(&GroupId::META).cloned().unwrap_or_default();
    let voter = |node: &NodeId| {
        let (address, status) = asked.get(node)?;
        Some(Peer { node: node.0, address: address.clone(), incarnation: status.incarnation })
    };
    let voters: Vec<Peer> = meta.iter().filter_map(voter).collect();
    // The node that creates the meta group comes last: until then, the cluster does not exist.
    let others = asked.iter().filter(|(node, _)| meta.first() != Some(node));
    let first = asked.iter().filter(|(node, _)| meta.first() == Some(node));
    for (node, (address, status)) in others.chain(first) {
        worker.join(address, status, cluster, &voters, meta.first() == Some(node)).await?;
        worker.output.progress(&format!("node {node} at {address} has joined"));
    }
    Ok(())
}

async fn form(
    worker: &Worker<'_>,
    asked: &Asked,
    cluster: ClusterId,
    groups: u32,
    placement: Placement,
) -> Result<(), Failure> {
    let node = |(id, (address, status)): (&NodeId, &(String, NodeStatus))| NewNode {
        id: *id,
        address: address.as_str().into(),
        incarnation: status.incarnation,
    };
    let nodes = asked.iter().map(node).collect();
    let form = Form { cluster, nodes, slots: SlotTable::spread(groups), placement };
    let op = ClusterOp { version: None, change: ClusterChange::Form(form) };
    // No node knows the leader yet, so all are tried in turn.
    for (address, _) in asked.values().cycle() {
        let mut client = client(&worker.dialer, address).map_err(Failure::refused)?;
        match ursula_proto::propose(&mut client, op.clone(), false).await {
            Ok(()) => break,
            Err(Error::NotLeader { .. } | Error::Unavailable | Error::OutcomeUnknown) => {
                worker.output.progress("the meta group is electing a leader");
                worker.pause("the meta group has no leader: a majority of the nodes must answer").await?;
            }
            Err(error) => return Err(error.into()),
        }
    }
    worker.output.progress("the cluster exists");
    Ok(())
}

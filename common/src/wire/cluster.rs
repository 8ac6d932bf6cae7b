//! Converts the messages for the cluster and its changes.

use std::sync::Arc;

use prost::Message;

use super::cluster_op::Change;
use super::field::{Field, fields, messages};
use super::{ClusterOp, Group, Groups, Node};
use crate::cluster::{self, ClusterChange, ClusterId, GroupRecord, NewNode, NodeRecord, NodeState};
use crate::limits::ADDRESS_BYTES_MAX;
use crate::placement::SlotTable;
use crate::{Error, FeatureLevel, GroupId, NodeId, Zone};

pub use super::Cluster;

/// Encodes a cluster.
pub fn encode(cluster: &cluster::Cluster) -> Vec<u8> {
    Cluster::from(cluster).encode_to_vec()
}

/// Decodes a cluster.
///
/// # Errors
/// [`Error::Malformed`] for anything that [`encode`] does not write.
pub fn decode(bytes: bytes::Bytes) -> Result<cluster::Cluster, Error> {
    Cluster::decode(bytes).map_err(|_| Error::Malformed)?.try_into()
}

messages! {
    Cluster = cluster::Cluster { id, version, nodes, slots, groups, feature_level };

    Form = cluster::Form { cluster, nodes, slots, placement };
}

impl From<&cluster::Cluster> for Cluster {
    fn from(cluster: &cluster::Cluster) -> Cluster {
        cluster.clone().into()
    }
}

impl From<cluster::ClusterOp> for ClusterOp {
    fn from(op: cluster::ClusterOp) -> ClusterOp {
        let just = |id: NodeId| Node { id: id.0, ..Node::default() };
        let change = match op.change {
            ClusterChange::Form(form) => Change::Form(form.into_wire()),
            ClusterChange::AddNode(node) => Change::AddNode(node.into_wire()),
            ClusterChange::SetNodeState { node, state } => {
                Change::SetNodeState(Node { state: state.into_wire(), ..just(node) })
            }
            ClusterChange::SetNodeAddress { node, address } => {
                Change::SetNodeAddress(Node { address: address.into_wire(), ..just(node) })
            }
            ClusterChange::SetNodeZone { node, zone } => {
                Change::SetNodeZone(Node { zone: zone.into_wire(), ..just(node) })
            }
            ClusterChange::Place(placement) => Change::Place(Groups { groups: placement.into_wire() }),
            ClusterChange::Begin(groups) => {
                let group = |group: GroupId| Group { id: group.0, begun: true, ..Group::default() };
                Change::Begin(Groups { groups: groups.into_iter().map(group).collect() })
            }
            ClusterChange::RaiseFeatureLevel(level) => Change::RaiseFeatureLevel(level.0),
        };
        ClusterOp { version: op.version, change: Some(change) }
    }
}

impl TryFrom<ClusterOp> for cluster::ClusterOp {
    type Error = Error;

    fn try_from(op: ClusterOp) -> Result<cluster::ClusterOp, Error> {
        let change = match op.change.ok_or(Error::Malformed)? {
            Change::Form(form) => ClusterChange::Form(Field::from_wire(form)?),
            Change::AddNode(node) => ClusterChange::AddNode(Field::from_wire(node)?),
            Change::SetNodeState(Node { id, state, .. }) => {
                ClusterChange::SetNodeState { node: NodeId(id), state: Field::from_wire(state)? }
            }
            Change::SetNodeAddress(Node { id, address, .. }) => {
                ClusterChange::SetNodeAddress { node: NodeId(id), address: address_from_wire(address)? }
            }
            Change::SetNodeZone(Node { id, zone, .. }) => {
                ClusterChange::SetNodeZone { node: NodeId(id), zone: Field::from_wire(zone)? }
            }
            Change::Place(Groups { groups }) => ClusterChange::Place(Field::from_wire(groups)?),
            Change::Begin(Groups { groups }) => {
                ClusterChange::Begin(groups.into_iter().map(|group| GroupId(group.id)).collect())
            }
            Change::RaiseFeatureLevel(level) => ClusterChange::RaiseFeatureLevel(FeatureLevel(level)),
        };
        Ok(cluster::ClusterOp { version: op.version, change })
    }
}

fields! {
    FeatureLevel as u32: |level| level.0, |level| Some(FeatureLevel(level));
    Zone as String: |zone| zone.as_str().to_owned(), |name| name.parse().ok();
    ClusterId as Vec<u8>: |id| id.0.to_be_bytes().to_vec(),
        |bytes| bytes.try_into().ok().map(|bytes| ClusterId(u128::from_be_bytes(bytes)));
    NodeState as u32: |state| match state {
        NodeState::Active => 0,
        NodeState::Draining => 1,
        NodeState::Removed => 2,
    }, |state| [NodeState::Active, NodeState::Draining, NodeState::Removed].get(usize::try_from(state).ok()?).copied();
    SlotTable as Vec<u32>: |slots| slots.groups().iter().map(|group| group.0).collect(),
        |slots| SlotTable::from_groups(slots.into_iter().map(GroupId).collect());
    NewNode as Node: |node| Node {
        id: node.id.0,
        address: node.address.into_wire(),
        incarnation: node.incarnation,
        state: 0,
        zone: None,
    }, |node| Some(NewNode {
        id: NodeId(node.id),
        address: address_from_wire(node.address).ok()?,
        incarnation: node.incarnation,
    });
    (NodeId, NodeRecord) as Node: |(id, node)| Node {
        id: id.0,
        address: node.address.into_wire(),
        incarnation: node.incarnation,
        state: node.state.into_wire(),
        zone: node.zone.into_wire(),
    }, |node| {
        let (address, state) = (address_from_wire(node.address).ok()?, Field::from_wire(node.state).ok()?);
        let zone = Field::from_wire(node.zone).ok()?;
        Some((NodeId(node.id), NodeRecord { address, incarnation: node.incarnation, state, zone }))
    };
    (GroupId, GroupRecord) as Group:
        |(id, group)| Group { id: id.0, replicas: group.replicas.into_wire(), begun: group.begun },
        |group| Some((
            GroupId(group.id),
            GroupRecord { replicas: Field::from_wire(group.replicas).ok()?, begun: group.begun },
        ));
    (GroupId, Vec<NodeId>) as Group:
        |(id, replicas)| Group { id: id.0, replicas: replicas.into_wire(), begun: false },
        |group| Some((GroupId(group.id), Field::from_wire(group.replicas).ok()?));
}

fn address_from_wire(address: String) -> Result<Arc<str>, Error> {
    if address.len() > ADDRESS_BYTES_MAX { Err(Error::Malformed) } else { Ok(address.into()) }
}

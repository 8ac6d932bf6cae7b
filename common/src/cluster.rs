//! The cluster as the meta group records it: its nodes, and the desired replicas of each group. Plain data; the rules
//! for changes are in `stream-core`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::placement::SlotTable;
use crate::{FeatureLevel, GroupId, NodeId, Zone, Zones};

/// The identity of a cluster: random, or derived from the random incarnations of its first nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(pub u128);

impl ClusterId {
    /// The id that exactly these nodes, in this order, derive for a cluster with this number of groups.
    pub fn of_founders(nodes: &[NewNode], groups: u32) -> ClusterId {
        let lines = nodes.iter().map(|node| format!("{} {} {}\n", node.id.0, node.address, node.incarnation));
        let text: String = lines.chain([groups.to_string()]).collect();
        ClusterId(xxhash_rust::xxh3::xxh3_128(text.as_bytes()))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl FromStr for ClusterId {
    type Err = String;

    fn from_str(text: &str) -> Result<ClusterId, String> {
        let digits = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let number = u128::from_str_radix(text, 16).ok().filter(|_| digits);
        number.map(ClusterId).ok_or_else(|| "a cluster id has 32 hexadecimal digits".to_owned())
    }
}

/// The role of a node in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeState {
    /// Has replicas, and may lead groups.
    Active,
    /// Keeps its replicas, gets no new ones, and should lead no group.
    Draining,
    /// Removed from the cluster for ever.
    Removed,
}

impl NodeState {
    /// The name in output for people and programs.
    pub fn name(self) -> &'static str {
        match self {
            NodeState::Active => "active",
            NodeState::Draining => "draining",
            NodeState::Removed => "removed",
        }
    }
}

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeRecord {
    /// `host:port` of its gRPC listener; empty only for a single node inside another process.
    pub address: Arc<str>,
    /// Identifies its data directory.
    pub incarnation: u64,
    /// Its role.
    pub state: NodeState,
    /// The zone that the node reported last.
    pub zone: Option<Zone>,
}

/// The address of a node whose own address belongs to its replacement now. Nothing listens there: it is port 1 of a loopback
/// address.
pub fn unused_address(node: NodeId) -> Arc<str> {
    let [.., high, low] = node.0.to_be_bytes();
    format!("127.255.{high}.{low}:1").into()
}

/// A node to add.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewNode {
    /// Its identity.
    pub id: NodeId,
    /// See [`NodeRecord::address`].
    pub address: Arc<str>,
    /// See [`NodeRecord::incarnation`].
    pub incarnation: u64,
}

/// The desired replicas of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupRecord {
    /// The nodes with a voting replica. The first one is the preferred leader.
    pub replicas: Vec<NodeId>,
    /// Whether the group has ever elected a leader. Until then the first node initializes the group, and the replicas
    /// must not change.
    pub begun: bool,
}

/// The desired replicas of each group, the preferred leader first.
pub type Placement = BTreeMap<GroupId, Vec<NodeId>>;

/// The state of the cluster in the meta group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cluster {
    /// Which cluster this is.
    pub id: ClusterId,
    /// Increases by 1 with each change, from 1.
    pub version: u64,
    /// All nodes. Removed ones stay, so that no id is used again.
    pub nodes: BTreeMap<NodeId, NodeRecord>,
    /// The group of each slot.
    pub slots: SlotTable,
    /// All groups, with the meta group.
    pub groups: BTreeMap<GroupId, GroupRecord>,
    /// What every node supports.
    pub feature_level: FeatureLevel,
}

impl Cluster {
    /// The number of groups that hold streams.
    pub fn data_groups(&self) -> u32 {
        u32::try_from(self.groups.len().saturating_sub(1)).unwrap_or(u32::MAX)
    }

    /// The nodes that were not removed.
    pub fn members(&self) -> impl Iterator<Item = NodeId> {
        self.member_records().map(|(id, _)| id)
    }

    /// The [members](Cluster::members) with their records.
    pub fn member_records(&self) -> impl Iterator<Item = (NodeId, &NodeRecord)> {
        self.nodes.iter().filter(|(_, node)| node.state != NodeState::Removed).map(|(id, node)| (*id, node))
    }

    /// The nodes that may lead groups and get new replicas.
    pub fn active(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().filter(|(_, node)| node.state == NodeState::Active).map(|(id, _)| *id)
    }

    /// The members whose address was given to a replacement, and that are not removed yet.
    pub fn replaced(&self) -> impl Iterator<Item = NodeId> {
        self.member_records().filter(|(id, node)| node.address == unused_address(*id)).map(|(id, _)| id)
    }

    /// The members that are not [replaced](Cluster::replaced), and so have an address of their own.
    pub fn current(&self) -> impl Iterator<Item = (NodeId, &NodeRecord)> {
        self.member_records().filter(|(id, node)| node.address != unused_address(*id))
    }

    /// The draining nodes that wait for an operator. A replaced node drains too, but is removed without one.
    pub fn drained(&self) -> impl Iterator<Item = NodeId> {
        self.current().filter(|(_, node)| node.state == NodeState::Draining).map(|(id, _)| id)
    }

    /// The zones of the nodes that were not removed.
    pub fn zones(&self) -> Zones {
        self.member_records().filter_map(|(id, node)| Some((id, node.zone.clone()?))).collect()
    }

    /// The nodes with a learner of a group. The meta group has a learner on every node without a vote, so that each
    /// node knows the cluster.
    pub fn learners(&self, group: GroupId) -> BTreeSet<NodeId> {
        if group != GroupId::META {
            return BTreeSet::new();
        }
        self.members().filter(|node| !self.has_replica(*node, group)).collect()
    }

    /// Whether a node should have a voting replica of a group.
    pub fn has_replica(&self, node: NodeId, group: GroupId) -> bool {
        self.groups.get(&group).is_some_and(|record| record.replicas.contains(&node))
    }

    /// Whether a node should have a replica of a group, voter or learner.
    pub fn hosts(&self, node: NodeId, group: GroupId) -> bool {
        self.has_replica(node, group)
            || group == GroupId::META && self.nodes.get(&node).is_some_and(|known| known.state != NodeState::Removed)
    }

    /// The groups of which a node should have a voting replica.
    pub fn groups_of(&self, node: NodeId) -> impl Iterator<Item = GroupId> {
        self.groups.iter().filter(move |(_, record)| record.replicas.contains(&node)).map(|(group, _)| *group)
    }

    /// The desired replicas of all groups.
    pub fn placement(&self) -> Placement {
        self.groups.iter().map(|(group, record)| (*group, record.replicas.clone())).collect()
    }
}

/// A change of the cluster, decided by the meta group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterOp {
    /// The version that the change was planned for. The change is refused if the cluster has another version.
    pub version: Option<u64>,
    /// The change. Repeating a change succeeds and has no effect.
    pub change: ClusterChange,
}

/// The kinds of changes of a [`ClusterOp`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterChange {
    /// Forms the cluster, once.
    Form(Form),
    /// Adds a node without replicas.
    AddNode(NewNode),
    /// Changes the role of a node.
    SetNodeState {
        /// The node.
        node: NodeId,
        /// Its new role.
        state: NodeState,
    },
    /// Changes the address of a node.
    SetNodeAddress {
        /// The node.
        node: NodeId,
        /// See [`NodeRecord::address`].
        address: Arc<str>,
    },
    /// Records the zone of a node, which proposes this itself. Moves no replica.
    SetNodeZone {
        /// The node.
        node: NodeId,
        /// Its setting.
        zone: Option<Zone>,
    },
    /// Changes the desired replicas of the groups that are named.
    Place(Placement),
    /// Records that groups have elected their first leader. Proposed by the nodes that lead them.
    Begin(BTreeSet<GroupId>),
    /// Records that every node supports this level. Proposed by the leader of the meta group, for the version whose nodes it has asked.
    RaiseFeatureLevel(FeatureLevel),
}

/// A cluster to form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Form {
    /// Its id.
    pub cluster: ClusterId,
    /// Its nodes.
    pub nodes: Vec<NewNode>,
    /// The group of each slot.
    pub slots: SlotTable,
    /// The replicas of all groups, from group 0 (the meta group, which runs already) to the last one without a gap.
    pub placement: Placement,
}

#[cfg(test)]
mod tests;

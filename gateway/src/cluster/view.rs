//! The cluster as a gateway sees it: nodes, groups and leaders. Pure: callers pass in what nodes report, and this
//! module decides which report is newer.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;
use ursula_common::placement::SlotTable;
use ursula_common::{ClusterId, Error, FeatureLevel, GroupId, NodeId, StreamKey};
use ursula_proto::{ChannelError, NodeChannel, v1};

use crate::cluster::link::NodeLink;

/// An immutable view of the cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct View {
    version: u64,
    pub(crate) feature_level: FeatureLevel,
    /// Whether every group has had a leader at the same moment since the gateway started.
    pub(crate) had_all_leaders: bool,
    /// The cores of the node that sent the topology; 0 if it does not say.
    cores: u32,
    /// `None` before the first topology.
    cluster: Option<ClusterId>,
    slots: Option<Arc<SlotTable>>,
    groups: BTreeMap<GroupId, Placement>,
    nodes: BTreeMap<NodeId, NodeLink>,
}

/// The replicas and the leader of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Placement {
    /// Never empty.
    pub(crate) replicas: Vec<NodeId>,
    /// The believed leader, and the latest term that is known.
    pub(crate) leader: Option<NodeId>,
    pub(crate) term: u64,
}

/// Opens a channel to the node at an address (`host:port`).
pub type Connect = dyn Fn(&str) -> Result<NodeChannel, ChannelError> + Send + Sync;

/// The current view, shared by all parts of a gateway. Cheap to clone.
#[derive(Clone)]
pub(crate) struct SharedView {
    current: Arc<watch::Sender<Arc<View>>>,
    connect: Arc<Connect>,
}

impl SharedView {
    pub(crate) fn new(connect: Arc<Connect>) -> SharedView {
        SharedView { current: Arc::new(watch::channel(Arc::default()).0), connect }
    }

    pub(crate) fn get(&self) -> Arc<View> {
        self.current.borrow().clone()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<View>> {
        self.current.subscribe()
    }

    /// Merges a topology that the node behind `sender` sent.
    ///
    /// # Errors
    /// [`Error::Malformed`] if it is inconsistent, [`Error::ClusterRefused`] if it belongs to another cluster.
    pub(crate) fn merge(&self, message: &v1::Topology, sender: &NodeLink) -> Result<(), Error> {
        let mut result = Ok(());
        // Under the lock, so that it overwrites no new route or leader.
        self.current.send_if_modified(|view| {
            match view.merged(message, sender, &*self.connect) {
                Ok(mut merged) => {
                    merged.note_leaders();
                    *view = Arc::new(merged);
                }
                Err(error) => result = Err(error),
            }
            result.is_ok()
        });
        result
    }

    /// Makes the next topology replace the current one, whatever its version.
    pub(crate) fn forget_version(&self) {
        self.current.send_modify(|view| Arc::make_mut(view).version = 0);
    }

    /// Records that `from` does not lead a group, and its hint at the leader.
    pub(crate) fn observe_leader(&self, group: GroupId, from: NodeId, leader: Option<NodeId>, term: u64) {
        self.change(group, |placement| placement.observe_leader(from, leader, term));
    }

    /// Records that `node` leads a group, since it applied an op. Returns the latest known term.
    pub(crate) fn confirm_leader(&self, group: GroupId, node: NodeId) -> u64 {
        self.change(group, |placement| placement.leader = Some(node));
        self.get().placement(group).map_or(0, |placement| placement.term)
    }

    /// Records that `node` believes to lead a group in this term.
    pub(crate) fn observe_claim(&self, group: GroupId, node: NodeId, term: u64) {
        let claim = Placement { replicas: Vec::new(), leader: Some(node), term };
        self.change(group, |placement| placement.take_newer_leader(&claim));
    }

    /// Sends the calls to `node` through `via`, or directly. Returns whether that is a change.
    pub(crate) fn set_route(&self, node: NodeId, via: Option<NodeId>) -> bool {
        self.current.send_if_modified(|view| {
            let Some(link) = view.route(node, via).filter(|_| view.via(node) != via) else { return false };
            Arc::make_mut(view).nodes.insert(node, link);
            true
        })
    }

    /// Returns when the route to `node` is no longer `via`. Calls on the old route may never be answered.
    pub(crate) async fn rerouted(&self, node: NodeId, via: Option<NodeId>) {
        // Cannot fail, because this holds the sender.
        drop(self.subscribe().wait_for(|view| view.via(node) != via).await);
    }

    /// Waits until [`View::led_term`] is later than `known`, and returns it.
    pub(crate) async fn elected_after(&self, group: GroupId, known: Option<u64>) -> Option<u64> {
        self.subscribe().wait_for(|view| view.led_term(group) > known).await.ok()?.led_term(group)
    }

    /// Reconnects because the address now belongs to another node: machines and containers reuse addresses, sometimes
    /// while a connection is being opened. `None` if there is no other channel.
    pub(crate) fn reconnect(&self, node: NodeId) -> Option<NodeLink> {
        let view = self.get();
        let (known, cluster) = (view.link(node)?, view.cluster?);
        let channel = (self.connect)(known.address()).ok()?;
        let link = NodeLink::new(known.address().to_owned(), channel).with_identity(cluster, node);
        self.current.send_if_modified(|view| {
            let is_known = view.nodes.contains_key(&node);
            if is_known {
                Arc::make_mut(view).nodes.insert(node, link.clone());
            }
            is_known
        });
        Some(link)
    }

    fn change(&self, group: GroupId, change: impl FnOnce(&mut Placement)) {
        self.current.send_if_modified(|view| {
            let Some(before) = view.groups.get(&group) else { return false };
            let mut placement = before.clone();
            change(&mut placement);
            // A leader without an address is unusable until a topology names it.
            placement.leader.take_if(|leader| !view.nodes.contains_key(leader));
            let changed = placement != *before;
            if changed {
                let view = Arc::make_mut(view);
                view.groups.insert(group, placement);
                view.note_leaders();
            }
            changed
        });
    }
}

impl View {
    /// The newest known topology version; 0 if there is none.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// The id of the cluster, if it has one.
    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }

    pub(crate) fn is_known(&self) -> bool {
        self.slots.is_some()
    }

    /// The group of a stream.
    pub(crate) fn group_of(&self, key: &StreamKey) -> Option<GroupId> {
        self.slots.as_ref().map(|slots| slots.group_of(key))
    }

    /// The core of a group, as far as all nodes have the same number of cores.
    pub(crate) fn core_of(&self, group: GroupId) -> usize {
        (group.0 % self.cores.max(1)) as usize
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.groups.keys().copied()
    }

    /// The number of groups without a known leader.
    pub(crate) fn leaderless(&self) -> usize {
        self.groups.values().filter(|placement| placement.leader.is_none()).count()
    }

    fn note_leaders(&mut self) {
        self.had_all_leaders |= self.leaderless() == 0;
    }

    pub(crate) fn placement(&self, group: GroupId) -> Option<&Placement> {
        self.groups.get(&group)
    }

    /// The term of a group, if its leader is known.
    pub(crate) fn led_term(&self, group: GroupId) -> Option<u64> {
        let placement = self.placement(group)?;
        placement.leader.map(|_| placement.term)
    }

    pub(crate) fn link(&self, node: NodeId) -> Option<&NodeLink> {
        self.nodes.get(&node)
    }

    /// The node that forwards the calls to `node`, if they are not direct.
    pub(crate) fn via(&self, node: NodeId) -> Option<NodeId> {
        self.link(node)?.via()
    }

    /// A link to `node` through `via`, or a direct one. `None` if a node or the id of the cluster is unknown.
    pub(crate) fn route(&self, node: NodeId, via: Option<NodeId>) -> Option<NodeLink> {
        let link = self.link(node)?;
        Some(match via {
            _ if via == link.via() => link.clone(),
            Some(via) => link.forwarded(self.cluster?, node, via, self.link(via)?),
            None => link.with_identity(self.cluster?, node),
        })
    }

    pub(crate) fn links(&self) -> impl Iterator<Item = (NodeId, &NodeLink)> {
        self.nodes.iter().map(|(node, link)| (*node, link))
    }

    /// Merges a topology: the newer version wins, and for each group the leader of the later term.
    fn merged(&self, message: &v1::Topology, sender: &NodeLink, connect: &Connect) -> Result<View, Error> {
        let slots = ursula_proto::slot_table(message)?;
        let cluster = Some(&message.cluster).filter(|id| !id.is_empty());
        let cluster = cluster.map(|id| ursula_proto::cluster_id(id)).transpose()?;
        // A single in-memory node becomes another cluster at every start. Several nodes never lose their cluster id
        // together.
        let is_new_cluster = cluster != self.cluster;
        if is_new_cluster && self.nodes.len() > 1 {
            let name = |id: Option<ClusterId>| id.map_or("none".to_owned(), |id| id.to_string());
            let reason = format!(
                "it belongs to cluster {}, this gateway serves {}: restart the gateway if that cluster replaces this one",
                name(cluster),
                name(self.cluster)
            );
            return Err(Error::ClusterRefused { reason: reason.into() });
        }
        let links = LinkSource { known: self, cluster, sender, connect };
        let received = View {
            version: message.version,
            feature_level: FeatureLevel(message.feature_level),
            had_all_leaders: self.had_all_leaders,
            cores: message.cores,
            cluster,
            nodes: message.nodes.iter().map(|node| links.to(node)).collect::<Result<_, _>>()?,
            groups: BTreeMap::new(),
            slots: Some(Arc::new(slots)),
        };
        let groups = message.groups.iter().map(|group| received.group(group)).collect::<Result<_, _>>()?;
        let received = View { groups, ..received };
        if is_new_cluster {
            return Ok(received);
        }
        let (mut merged, leaders) =
            if received.version >= self.version { (received, self) } else { (self.clone(), &received) };
        for (group, placement) in &mut merged.groups {
            if let Some(other) = leaders.groups.get(group) {
                placement.take_newer_leader(other);
            }
            placement.leader.take_if(|leader| !merged.nodes.contains_key(leader));
        }
        Ok(merged)
    }

    fn group(&self, group: &v1::Group) -> Result<(GroupId, Placement), Error> {
        let known = |id: &u64| Some(NodeId(*id)).filter(|id| self.nodes.contains_key(id));
        let replicas: Vec<NodeId> = group.replicas.iter().filter_map(known).collect();
        if replicas.is_empty() {
            return Err(Error::Malformed);
        }
        let leader = group.leader.as_ref().and_then(known);
        Ok((GroupId(group.id), Placement { replicas, leader, term: group.term }))
    }
}

/// Provides the links to the nodes of a topology.
struct LinkSource<'a> {
    known: &'a View,
    cluster: Option<ClusterId>,
    /// The link to the node that sent the topology.
    sender: &'a NodeLink,
    connect: &'a Connect,
}

impl LinkSource<'_> {
    /// Reuses the link, and with it the connections, of a known node whose address has not changed.
    fn to(&self, node: &v1::NodeAddress) -> Result<(NodeId, NodeLink), Error> {
        let LinkSource { known, cluster, sender, connect } = *self;
        let (id, address) = (NodeId(node.id), node.address.as_str());
        let address = if address.is_empty() { sender.address() } else { address };
        if let Some(link) = known.link(id).filter(|link| link.address() == address && known.cluster == cluster) {
            return Ok((id, link.clone()));
        }
        let link = match address == sender.address() {
            true => sender.clone(),
            false => NodeLink::new(address.to_owned(), connect(address).map_err(|_| Error::Malformed)?),
        };
        Ok((id, cluster.map_or(link.clone(), |cluster| link.with_identity(cluster, id))))
    }
}

impl Placement {
    /// The replicas, leader first; `shift` rotates the order of the others.
    pub(crate) fn candidates(&self, shift: usize) -> Vec<NodeId> {
        let others = self.replicas.iter().copied().filter(|node| Some(*node) != self.leader);
        let mut order: Vec<NodeId> = others.collect();
        let count = order.len().max(1);
        order.rotate_left(shift % count);
        order.splice(..0, self.leader);
        order
    }

    fn take_newer_leader(&mut self, other: &Placement) {
        if other.term > self.term || (other.term == self.term && self.leader.is_none()) {
            (self.leader, self.term) = (other.leader, other.term);
        }
    }

    fn observe_leader(&mut self, from: NodeId, leader: Option<NodeId>, term: u64) {
        if self.leader == Some(from) {
            // A leader knows best that it stepped down. If it reports an older term, it lost its memory and with it
            // the group.
            (self.leader, self.term) = (leader, term);
        } else {
            self.take_newer_leader(&Placement { replicas: Vec::new(), leader, term });
        }
    }
}

#[cfg(test)]
mod tests;

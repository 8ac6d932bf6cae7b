//! Knows which data directories exist and what their nodes last reported, and checks the rules of formation. Pure.
//!
//! - No second cluster forms while a directory of a formed one survives.
//! - Within a cluster, an id belongs to one directory, and a directory has one id.
//! - A node is replaced only if its directory is lost.
//! - No node is added while a group has lost its quorum for good.

use std::collections::{BTreeMap, BTreeSet};

use ursula_common::cluster::{Cluster, NodeState};
use ursula_common::placement::plan::{replicas_of_meta, replication_factor};
use ursula_common::{ClusterId, GroupId, NodeId};
use ursula_proto::admin::v1::{GroupStatus, NodeStatus};
use ursula_proto::survey::{Survey, zones};

/// The model of the directories at a list of addresses. A host is an index into that list.
pub struct Model {
    addresses: Vec<String>,
    /// The current directory of each host.
    directories: Vec<Directory>,
    /// Lost directories, in the order of their loss.
    lost: Vec<Directory>,
    /// The newest state of each cluster, in the order of their formation.
    clusters: Vec<Cluster>,
    /// The incarnation of each id.
    owners: BTreeMap<(ClusterId, NodeId), u64>,
}

#[derive(Default)]
struct Directory {
    /// The number of directories that were lost before this one existed.
    losses_before: usize,
    status: Option<NodeStatus>,
    /// The last report of each stored replica that knows any voters.
    replicas: BTreeMap<GroupId, GroupStatus>,
}

impl Directory {
    fn incarnation(&self) -> Option<u64> {
        self.status.as_ref().map(|status| status.incarnation)
    }

    fn cluster(&self) -> Option<ClusterId> {
        self.status.as_ref()?.cluster_id().ok()?
    }

    /// Its replica of a group, if that knows any voters.
    fn replica(&self, cluster: ClusterId, group: GroupId) -> Option<&GroupStatus> {
        self.replicas.get(&group).filter(|_| self.cluster() == Some(cluster))
    }

    /// A node that starts reports its replicas only after it has opened them. So one that is missing counts as deleted only
    /// if the state that the node knows has moved it away.
    fn update_replicas(&mut self, status: &NodeStatus, known: Option<&Cluster>) {
        self.replicas.retain(|group, _| known.is_none_or(|cluster| cluster.hosts(NodeId(status.node), *group)));
        let reported = status.hosted.iter().filter(|hosted| !hosted.voters.is_empty());
        self.replicas.extend(reported.map(|hosted| (GroupId(hosted.group), hosted.clone())));
    }
}

/// How far a directory has come on its way into the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Waiting,
    /// No member has its address.
    AddressIsFree,
    /// The cluster has recorded it.
    Recorded,
    /// It has stored that it belongs to the cluster.
    Joined,
    /// It should have replicas.
    Placed,
    /// The cluster is complete.
    Done,
}

impl Model {
    /// All directories are empty.
    pub fn new(addresses: Vec<String>) -> Model {
        let directories = addresses.iter().map(|_| Directory::default()).collect();
        Model { addresses, directories, lost: Vec::new(), clusters: Vec::new(), owners: BTreeMap::new() }
    }

    /// Takes the status of a node. Returns whether the node has taken a step: its id, cluster, state or members have changed.
    ///
    /// # Errors
    /// The rule that is violated.
    pub fn observe(&mut self, host: usize, status: NodeStatus) -> Result<bool, String> {
        let before = self.directories[host].status.replace(status.clone());
        let members = |status: &NodeStatus| -> Vec<_> {
            status.hosted.iter().map(|hosted| (hosted.group, hosted.voters.clone(), hosted.learners.clone())).collect()
        };
        let is_same = |before: &NodeStatus| {
            (before.node, &before.cluster, &before.state) == (status.node, &status.cluster, &status.state)
                && members(before) == members(&status)
        };
        if before.as_ref().is_some_and(is_same) {
            return Ok(false);
        }
        if before.is_some_and(|before| !before.cluster.is_empty() && before.cluster != status.cluster) {
            return Err(format!("the directory at {} has left its cluster", self.addresses[host]));
        }
        if let Some(cluster) = self.directories[host].cluster() {
            self.own(cluster, NodeId(status.node), status.incarnation)?;
        }
        let known = status.known_cluster().map_err(|error| error.to_string())?;
        self.directories[host].update_replicas(&status, known.as_ref());
        if let Some(cluster) = known {
            self.learn(cluster)?;
        }
        self.check_one_cluster().map(|()| true)
    }

    /// These hosts get empty directories at the same moment.
    pub fn lose(&mut self, hosts: &[usize]) {
        let losses_before = self.lost.len() + hosts.len();
        for host in hosts {
            let empty = Directory { losses_before, ..Directory::default() };
            self.lost.push(std::mem::replace(&mut self.directories[*host], empty));
        }
    }

    /// Whether the cluster is what the first `listed` hosts should end with: one active member for each, and no other; every
    /// group on the right number of nodes and zones, and in place.
    ///
    /// # Errors
    /// The first thing that is missing.
    pub fn check_complete(&self, listed: usize) -> Result<(), String> {
        let cluster = self.cluster().ok_or("no cluster is formed")?;
        let mut answers = BTreeMap::new();
        for (host, address) in self.addresses.iter().enumerate().take(listed) {
            let id = self.id(host).ok_or_else(|| format!("the node at {address} is no member"))?;
            let record = &cluster.nodes[&id];
            if record.state != NodeState::Active || *record.address != **address {
                return Err(format!("node {id} at {address} is {} at {}", record.state.name(), record.address));
            }
            answers.insert(id, self.directories[host].status.clone().ok_or_else(String::new));
        }
        if let Some(former) = cluster.members().find(|id| !answers.contains_key(id)) {
            return Err(format!("node {former} is not removed"));
        }
        let survey = Survey::new(cluster.clone(), answers).map_err(|error| error.to_string())?;
        survey.all_in_place()?;
        check_placement(&survey)
    }

    /// The cluster, if it is formed and a directory of it survives.
    pub(super) fn cluster(&self) -> Option<&Cluster> {
        self.clusters.last().filter(|cluster| self.directories.iter().any(|dir| dir.cluster() == Some(cluster.id)))
    }

    /// Whether every group has had a leader.
    pub(super) fn has_begun(&self) -> bool {
        self.cluster().is_some_and(|cluster| cluster.groups.values().all(|record| record.begun))
    }

    /// Whether the directory of a host belongs to a cluster, formed or not.
    pub(super) fn is_claimed(&self, host: usize) -> bool {
        self.directories[host].cluster().is_some()
    }

    /// The id under which the cluster has recorded the directory of a host.
    pub(super) fn id(&self, host: usize) -> Option<NodeId> {
        let incarnation = self.directories[host].incarnation()?;
        self.cluster()?.nodes.iter().find(|(_, node)| node.incarnation == incarnation).map(|(id, _)| *id)
    }

    pub(super) fn stage(&self, host: usize, listed: usize) -> Stage {
        let Some(cluster) = self.cluster() else { return Stage::Waiting };
        match self.id(host) {
            None if cluster.members().any(|id| *cluster.nodes[&id].address == *self.addresses[host]) => Stage::Waiting,
            None => Stage::AddressIsFree,
            Some(_) if !self.is_claimed(host) => Stage::Recorded,
            Some(_) if self.check_complete(listed).is_ok() => Stage::Done,
            Some(id) if cluster.groups_of(id).next().is_none() => Stage::Joined,
            Some(_) => Stage::Placed,
        }
    }

    /// The members whose directories are lost, if those of `victims` are lost too.
    pub(super) fn lost_members(&self, victims: &[usize]) -> BTreeSet<NodeId> {
        let spared = (0..self.directories.len()).filter(|host| !victims.contains(host));
        let intact: BTreeSet<NodeId> = spared.filter_map(|host| self.id(host)).collect();
        self.cluster().iter().flat_map(|cluster| cluster.members()).filter(|id| !intact.contains(id)).collect()
    }

    /// Whether every group certainly keeps a quorum if these directories are lost: among its desired voters, and among those
    /// that any replica knows.
    pub(super) fn survives(&self, victims: &[usize]) -> bool {
        let Some(cluster) = self.cluster() else { return false };
        let mut lost = self.lost_members(victims);
        lost.extend(cluster.nodes.iter().filter(|(_, node)| node.state == NodeState::Removed).map(|(id, _)| *id));
        cluster.groups.iter().all(|(group, record)| {
            let mut replicas = self.directories.iter().filter_map(|dir| dir.replica(cluster.id, *group));
            is_majority_left(record.replicas.iter().copied(), &lost)
                && replicas.all(|replica| has_quorum(replica, &lost))
        })
    }

    fn own(&mut self, cluster: ClusterId, id: NodeId, incarnation: u64) -> Result<(), String> {
        if *self.owners.entry((cluster, id)).or_insert(incarnation) != incarnation {
            return Err(format!("the id {id} belongs to two directories"));
        }
        match self.owners.iter().find(|((of, other), owner)| *of == cluster && *other != id && **owner == incarnation) {
            Some(((_, other), _)) => Err(format!("one directory has the ids {other} and {id}")),
            None => Ok(()),
        }
    }

    /// Takes a state of a cluster, and checks what is new in it.
    fn learn(&mut self, cluster: Cluster) -> Result<(), String> {
        for (id, node) in &cluster.nodes {
            self.own(cluster.id, *id, node.incarnation)?;
        }
        let Some(place) = self.clusters.iter().position(|known| known.id == cluster.id) else {
            self.clusters.push(cluster);
            return Ok(());
        };
        let known = &self.clusters[place];
        if known.version == cluster.version && *known != cluster {
            return Err(format!("cluster {} has two states with version {}", cluster.id, cluster.version));
        }
        if known.version >= cluster.version {
            return Ok(());
        }
        for (id, node) in &cluster.nodes {
            if !known.nodes.contains_key(id) {
                self.check_added(&cluster, *id)?;
            }
            let host = self.directories.iter().position(|dir| dir.incarnation() == Some(node.incarnation));
            if host.is_some_and(|host| node.state != NodeState::Active || *node.address != *self.addresses[host]) {
                return Err(format!("node {id} is replaced, although its directory is intact"));
            }
        }
        self.clusters[place] = cluster;
        Ok(())
    }

    /// Only losses from before the new directory existed count: the node may have asked the others before a later one.
    fn check_added(&self, cluster: &Cluster, id: NodeId) -> Result<(), String> {
        let incarnation = Some(cluster.nodes[&id].incarnation);
        let added = self.directories.iter().chain(&self.lost).find(|dir| dir.incarnation() == incarnation);
        let added = added.ok_or_else(|| format!("node {id} has a directory that never existed"))?;
        let (gone, lost_later) = self.lost.split_at(added.losses_before);
        let is_gone = |incarnation| gone.iter().any(|dir| dir.incarnation() == Some(incarnation));
        let lost = cluster.nodes.iter().filter(|(_, node)| is_gone(node.incarnation)).map(|(id, _)| *id).collect();
        for group in cluster.groups.keys() {
            let mut replicas =
                self.directories.iter().chain(lost_later).filter_map(|dir| dir.replica(cluster.id, *group));
            if !replicas.any(|replica| has_quorum(replica, &lost)) {
                return Err(format!("node {id} is added, although group {group} has no quorum"));
            }
        }
        Ok(())
    }

    fn check_one_cluster(&self) -> Result<(), String> {
        let Some((newest, earlier)) = self.clusters.split_last() else { return Ok(()) };
        for (address, directory) in self.addresses.iter().zip(&self.directories) {
            if let Some(first) = earlier.iter().find(|cluster| directory.cluster() == Some(cluster.id)) {
                return Err(format!(
                    "a second cluster {} is formed, while {address} belongs to {}",
                    newest.id, first.id
                ));
            }
        }
        Ok(())
    }
}

fn has_quorum(replica: &GroupStatus, lost: &BTreeSet<NodeId>) -> bool {
    replica.voters.iter().all(|voters| is_majority_left(voters.nodes.iter().copied().map(NodeId), lost))
}

fn is_majority_left(voters: impl ExactSizeIterator<Item = NodeId>, lost: &BTreeSet<NodeId>) -> bool {
    let all = voters.len();
    voters.filter(|voter| !lost.contains(voter)).count() > all / 2
}

/// Checks the desired replicas of a cluster whose members all answer.
fn check_placement(survey: &Survey) -> Result<(), String> {
    let (cluster, nodes, zones) = (&survey.cluster, survey.nodes.len(), zones::of(survey, None));
    for (group, record) in cluster.groups.iter().filter(|(group, _)| **group != GroupId::META) {
        let distinct: BTreeSet<_> = record.replicas.iter().filter_map(|node| zones.get(node)).collect();
        let copies = replication_factor(nodes);
        if record.replicas.len() != copies || !zones.is_empty() && distinct.len() != copies {
            return Err(format!("group {group} is on the nodes {:?}, in the zones {distinct:?}", record.replicas));
        }
    }
    // With fewer replicas than nodes, a new node gets nothing, and so changes nothing.
    if cluster.data_groups() as usize * replication_factor(nodes) < nodes {
        return Ok(());
    }
    if let Some(idle) = cluster.members().find(|id| cluster.groups_of(*id).all(|group| group == GroupId::META)) {
        return Err(format!("node {idle} has no streams"));
    }
    match cluster.groups[&GroupId::META].replicas.len() {
        voters if voters == replicas_of_meta(nodes) => Ok(()),
        voters => Err(format!("the meta group has {voters} voters on {nodes} nodes")),
    }
}

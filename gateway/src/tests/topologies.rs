//! Clusters of fake nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use ursula_common::placement::SLOTS;
use ursula_proto::{NodeChannel, v1};

use super::fake::FakeNode;
use crate::cluster::view::Connect;

/// Nodes 1 to `count`, which all have group 1, and a function that connects to them.
pub(crate) fn nodes(count: u64) -> (Vec<FakeNode>, Arc<Connect>) {
    let nodes: Vec<FakeNode> = (1..=count).map(FakeNode::numbered).collect();
    let channels: BTreeMap<String, NodeChannel> =
        nodes.iter().map(|node| (address(node.id().0), node.channel())).collect();
    let connect = move |address: &str| match channels.get(address) {
        Some(channel) => Ok(channel.clone()),
        None => ursula_proto::remote(address),
    };
    (nodes, Arc::new(connect))
}

pub(crate) fn address(node: u64) -> String {
    format!("node-{node}:1")
}

/// One node with group 1 for all streams, and the meta group.
pub(crate) fn topology(version: u64) -> v1::Topology {
    let mut topology = topology_of(version, &[7], Some(7), 1);
    topology.nodes[0].address = String::new();
    topology
}

/// Nodes that all have group 1 for all streams, and the meta group.
pub(crate) fn topology_of(version: u64, nodes: &[u64], leader: Option<u64>, term: u64) -> v1::Topology {
    v1::Topology {
        cores: 1,
        cluster: Default::default(),
        version,
        feature_level: ursula_common::FeatureLevel::LATEST.0,
        slots: vec![1; usize::from(SLOTS)],
        groups: [0, 1].map(|id| v1::Group { id, replicas: nodes.to_vec(), leader, term }).to_vec(),
        nodes: nodes.iter().map(|id| v1::NodeAddress { id: *id, address: address(*id) }).collect(),
    }
}

//! Says which nodes fail together. A node without a zone counts as a zone of its own, so it restricts no placement.

use std::collections::BTreeSet;

use crate::{NodeId, Zones};

/// The failure domains of some nodes. Nodes and domains are numbered in the order of the ids.
pub(super) struct Domains {
    /// The domain of each node: the number of its first node.
    of_node: Vec<usize>,
}

impl Domains {
    pub(super) fn new(nodes: &[NodeId], zones: &Zones) -> Domains {
        let first = |(number, node): (usize, &NodeId)| {
            let zone = zones.get(node);
            nodes.iter().position(|other| zone.is_some() && zones.get(other) == zone).unwrap_or(number)
        };
        Domains { of_node: nodes.iter().enumerate().map(first).collect() }
    }

    pub(super) fn of(&self, node: usize) -> usize {
        self.of_node[node]
    }

    pub(super) fn nodes(&self) -> usize {
        self.of_node.len()
    }

    pub(super) fn count(&self) -> usize {
        self.of_node.iter().collect::<BTreeSet<_>>().len()
    }

    /// The number of nodes in a domain.
    pub(super) fn size(&self, domain: usize) -> usize {
        self.of_node.iter().filter(|other| **other == domain).count()
    }

    /// How many of a group's `replicas` are in its fullest domain, if they are spread as widely as possible.
    pub(super) fn replicas_in_one(&self, replicas: usize) -> usize {
        let room = |limit: usize| (0..self.nodes()).map(|domain| self.size(domain).min(limit)).sum::<usize>();
        (1..replicas).find(|limit| room(*limit) >= replicas).unwrap_or(replicas)
    }
}

/// Whether a group with so many replicas has no quorum without `lost` of them.
pub(super) fn loses_quorum(replicas: usize, lost: usize) -> bool {
    replicas - lost <= replicas / 2
}

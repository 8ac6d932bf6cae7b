//! The zones of a cluster as commands see them.

use std::collections::BTreeSet;

use ursula_common::{GroupId, NodeId, Zone};
use ursula_proto::admin::v1::NodeStatus;
pub(super) use ursula_proto::survey::zones::{Findings, of, reported};

use super::view::View;

/// `Ok` if the cluster has recorded the zone of each of `nodes` that answers.
pub(super) fn are_recorded(view: &View, nodes: &BTreeSet<NodeId>) -> Result<(), String> {
    let knows = |status: &NodeStatus| {
        // A node with a damaged replica of the meta group learns no changes, and so proposes none.
        view.refusal(NodeId(status.node), GroupId::META).is_some() || {
            let record = view.cluster.nodes.get(&NodeId(status.node));
            record.is_none_or(|record| record.zone.as_ref().map(Zone::as_str) == status.zone.as_deref())
        }
    };
    let mut answers = nodes.iter().filter_map(|node| view.nodes.get(node)?.as_ref().ok());
    match answers.find(|status| !knows(status)) {
        Some(status) => Err(format!("the cluster is recording the zone of node {}", status.node)),
        None => Ok(()),
    }
}

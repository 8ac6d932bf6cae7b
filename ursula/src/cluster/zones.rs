//! The zones of a cluster as commands see them, and the weaknesses of its placement in sentences.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use ursula_common::cluster::Placement;
use ursula_common::placement::review::{Review, review};
use ursula_common::{FeatureLevel, GroupId, NodeId, Zone, Zones};
use ursula_proto::admin::v1::NodeStatus;

use super::view::View;

/// The zones that nodes report about themselves.
pub(super) fn reported<'a>(nodes: impl IntoIterator<Item = &'a NodeStatus>) -> Zones {
    let zone = |status: &NodeStatus| Some((NodeId(status.node), status.zone.as_deref()?.parse().ok()?));
    nodes.into_iter().filter_map(zone).collect()
}

/// The zones of the members and of a node that is about to join. What a node reports is newer than the record of the cluster,
/// which has no zones before its feature level has risen.
pub(super) fn of(view: &View, new: Option<&NodeStatus>) -> Zones {
    let mut zones = view.cluster.zones();
    zones.retain(|node, _| !view.answers(*node));
    zones.extend(reported(view.nodes.values().flatten().chain(new)));
    zones
}

/// `Ok` if the cluster has recorded the zone of each of `nodes` that answers, or cannot before its feature level rises.
pub(super) fn are_recorded(view: &View, nodes: &BTreeSet<NodeId>) -> Result<(), String> {
    let has_level = |answer: &Result<NodeStatus, String>| {
        answer.as_ref().is_ok_and(|status| FeatureLevel(status.feature_level) >= FeatureLevel::FIRST)
    };
    let can_record = view.cluster.feature_level >= FeatureLevel::FIRST || view.nodes.values().all(has_level);
    let knows = |status: &NodeStatus| {
        // A node with a damaged replica of the meta group learns no changes, and so proposes none.
        view.refusal(NodeId(status.node), GroupId::META).is_some() || {
            let record = view.cluster.nodes.get(&NodeId(status.node));
            record.is_none_or(|record| record.zone.as_ref().map(Zone::as_str) == status.zone.as_deref())
        }
    };
    let mut answers = nodes.iter().filter_map(|node| view.nodes.get(node)?.as_ref().ok());
    match answers.find(|status| can_record && !knows(status)) {
        Some(status) => Err(format!("the cluster is recording the zone of node {}", status.node)),
        None => Ok(()),
    }
}

/// The weaknesses of a placement.
pub(super) struct Findings {
    pub(super) review: Review,
    nodes: usize,
    groups: usize,
}

impl Findings {
    pub(super) fn new(nodes: &BTreeSet<NodeId>, zones: &Zones, placement: &Placement) -> Findings {
        let groups = placement.len().saturating_sub(1);
        Findings { review: review(nodes, zones, placement), nodes: nodes.len(), groups }
    }

    /// Those of the desired placement of a cluster.
    pub(super) fn of(view: &View) -> Findings {
        Findings::new(&view.cluster.members().collect(), &of(view, None), &view.cluster.placement())
    }

    /// For each zone, the groups that its loss would stop.
    pub(super) fn risks(&self) -> Vec<String> {
        let mut by_zone: BTreeMap<&Zone, Vec<GroupId>> = BTreeMap::new();
        for (group, zone) in &self.review.stopped_by {
            by_zone.entry(zone).or_default().push(*group);
        }
        by_zone.iter().map(|(zone, groups)| format!("the loss of zone {zone} would stop {}", named(groups))).collect()
    }

    /// What an operator can mend, and how.
    pub(super) fn problems(&self) -> Vec<String> {
        let Review { crowded, lacks_third_zone, without_zone, nodes_beyond_groups, stopped_by: _ } = &self.review;
        let Findings { nodes, groups, .. } = self;
        let mut problems = Vec::new();
        if !crowded.is_empty() {
            problems
                .push(format!("too many replicas share a zone in {}: run `ursula cluster rebalance`", named(crowded)));
        }
        if *lacks_third_zone {
            problems.push(
                "the nodes are in only two zones, so the loss of one stops groups: add a node in a third zone"
                    .to_owned(),
            );
        }
        if !without_zone.is_empty() {
            problems.push(format!(
                "no zone is known for {}, so replicas may share one: set `zone` on all nodes, then run `ursula cluster \
                 rebalance`",
                list("node", without_zone)
            ));
        }
        if *nodes_beyond_groups > 0 {
            problems.push(format!(
                "too few groups for the nodes: only {groups} of {nodes} nodes can lead streams. Remove nodes, or restore into \
                 a cluster with more `groups`"
            ));
        }
        problems
    }
}

fn named(groups: &[GroupId]) -> String {
    let name = |group: &GroupId| if *group == GroupId::META { "meta".to_owned() } else { group.to_string() };
    list("group", &groups.iter().map(name).collect::<Vec<_>>())
}

/// Such as "node 1" or "nodes 1, 2".
fn list(noun: &str, items: &[impl Display]) -> String {
    let names: Vec<String> = items.iter().map(ToString::to_string).collect();
    format!("{noun}{} {}", if names.len() == 1 { "" } else { "s" }, names.join(", "))
}

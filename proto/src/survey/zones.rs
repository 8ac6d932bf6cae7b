//! The zones of a cluster, and the weaknesses of its placement in sentences.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use ursula_common::cluster::Placement;
use ursula_common::placement::review::{Review, review};
use ursula_common::{GroupId, NodeId, Zone, Zones};

use super::Survey;
use crate::admin::v1::NodeStatus;

/// The zones that nodes report about themselves.
pub fn reported<'a>(nodes: impl IntoIterator<Item = &'a NodeStatus>) -> Zones {
    let zone = |status: &NodeStatus| Some((NodeId(status.node), status.zone.as_deref()?.parse().ok()?));
    nodes.into_iter().filter_map(zone).collect()
}

/// The zones of the members and of a node that is about to join. What a node reports is newer than the record of the cluster.
pub fn of(survey: &Survey, new: Option<&NodeStatus>) -> Zones {
    let mut zones = survey.cluster.zones();
    zones.retain(|node, _| !survey.answers(*node));
    zones.extend(reported(survey.nodes.values().flatten().chain(new)));
    zones
}

/// The weaknesses of a placement.
pub struct Findings {
    /// What the review of the placement found.
    pub review: Review,
    nodes: usize,
    groups: usize,
    /// Whether there are several nodes, and a group is on only one of them.
    lacks_replication: bool,
    /// Whether a replaced node is still counted, so that advice would be wrong.
    is_replacing: bool,
}

impl Findings {
    /// Those of any placement on these nodes.
    pub fn new(nodes: &BTreeSet<NodeId>, zones: &Zones, placement: &Placement) -> Findings {
        let groups = placement.len().saturating_sub(1);
        let lacks_replication = nodes.len() > 1 && placement.values().any(|replicas| replicas.len() == 1);

        let review = review(nodes, zones, placement);
        Findings { review, nodes: nodes.len(), groups, lacks_replication, is_replacing: false }
    }

    /// Those of the desired placement of a cluster.
    pub fn of(survey: &Survey) -> Findings {
        let found = Findings::new(&survey.cluster.members().collect(), &of(survey, None), &survey.cluster.placement());
        Findings { is_replacing: survey.cluster.replaced().next().is_some(), ..found }
    }

    /// For each zone, the groups that its loss would stop.
    pub fn risks(&self) -> Vec<String> {
        let mut by_zone: BTreeMap<&Zone, Vec<GroupId>> = BTreeMap::new();
        for (group, zone) in &self.review.stopped_by {
            by_zone.entry(zone).or_default().push(*group);
        }
        by_zone.iter().map(|(zone, groups)| format!("the loss of zone {zone} would stop {}", named(groups))).collect()
    }

    /// What an operator can mend, and how.
    pub fn problems(&self) -> Vec<String> {
        let Review { crowded, lacks_third_zone, without_zone, nodes_beyond_groups, stopped_by: _ } = &self.review;
        let Findings { nodes, groups, .. } = self;
        let mut problems = Vec::new();
        if self.is_replacing {
            return problems;
        }
        if self.lacks_replication {
            let remedy = if *nodes == 2 { "add a third node" } else { "run `ursula cluster rebalance`" };
            problems.push(format!("streams have a single replica, so the loss of one disk loses data: {remedy}"));
        }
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

//! Finds the weaknesses of a placement, for `ursula cluster status` and for metrics. Pure, and cheap: it makes no plan.

use std::collections::{BTreeMap, BTreeSet};

use super::plan::replication_factor;
use super::spread::{Domains, loses_quorum};
use crate::cluster::Placement;
use crate::{GroupId, NodeId, Zone, Zones};

/// With fewer zones, one of them has a quorum of each group.
const ZONES_MIN: usize = 3;

/// The weaknesses of a placement. An operator can mend all of them but `stopped_by`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Review {
    /// The groups that the loss of one zone would stop, with that zone.
    pub stopped_by: BTreeMap<GroupId, Zone>,
    /// Those of them that a new plan spreads over more zones.
    pub crowded: Vec<GroupId>,
    /// Whether replicated groups have exactly two zones. A cluster in one zone is not meant to survive its loss.
    pub lacks_third_zone: bool,
    /// The nodes without a zone, if others have one.
    pub without_zone: Vec<NodeId>,
    /// How many nodes can lead no streams for lack of groups, and are not needed as replicas of one group either.
    pub nodes_beyond_groups: usize,
}

/// Reviews the placement of all groups on `nodes`.
pub fn review(nodes: &BTreeSet<NodeId>, zones: &Zones, placement: &Placement) -> Review {
    let ids: Vec<NodeId> = nodes.iter().copied().collect();
    let (domains, copies) = (Domains::new(&ids, zones).count(), replication_factor(ids.len()));
    let groups = placement.keys().filter(|group| **group != GroupId::META).count();
    let has_zones = ids.iter().any(|node| zones.contains_key(node));
    let mut review = Review {
        lacks_third_zone: copies > 1 && domains == ZONES_MIN - 1,
        without_zone: ids.iter().copied().filter(|node| has_zones && !zones.contains_key(node)).collect(),
        nodes_beyond_groups: if copies > 1 { ids.len().saturating_sub(groups.max(copies)) } else { 0 },
        ..Review::default()
    };
    for (group, replicas) in placement {
        let of_replicas = || replicas.iter().filter_map(|node| zones.get(node));
        let counted = of_replicas().map(|zone| (of_replicas().filter(|other| *other == zone).count(), zone));
        let Some((count, zone)) = counted.max().filter(|(count, _)| loses_quorum(replicas.len(), *count)) else {
            continue;
        };
        review.stopped_by.insert(*group, zone.clone());
        if domains >= ZONES_MIN || review.lacks_third_zone && count == replicas.len() {
            review.crowded.push(*group);
        }
    }
    review
}

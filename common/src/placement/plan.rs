//! Plans the replicas of all groups for a set of nodes. Pure and deterministic.
//!
//! If the nodes without a zone counted as one zone, the first node that gets a zone would attract every group.

use std::collections::BTreeSet;

use super::flow::share_out;
use super::spread::{Domains, loses_quorum};
use crate::cluster::Placement;
use crate::{GroupId, NodeId, Zones};

/// Voting replicas of a group with streams. Two replicas would be less available than one, because both are needed for
/// a quorum.
pub fn replication_factor(nodes: usize) -> usize {
    if nodes >= 3 { 3 } else { 1 }
}

/// Voting replicas of the meta group, unless zones need fewer. The other nodes have a learner.
pub fn replicas_of_meta(nodes: usize) -> usize {
    if nodes >= 5 { 5 } else { replication_factor(nodes) }
}

/// Assigns the groups of `now` to `nodes`.
///
/// - No node has two replicas of a group.
/// - The replicas of a group are in as many zones as possible. A node without a zone counts as a zone of its own.
/// - The numbers of replicas of any two nodes differ by at most 1, or as little as the zones allow. So do their numbers of
///   preferred leaders (the first of each list).
/// - As few replicas and leaders move as these rules allow. A new group has no replicas in `now`.
///
/// # Panics
/// If there are no nodes.
pub fn plan(nodes: &BTreeSet<NodeId>, zones: &Zones, now: &Placement) -> Placement {
    let ids: Vec<NodeId> = nodes.iter().copied().collect();
    assert!(!ids.is_empty(), "groups need at least one node");
    let domains = Domains::new(&ids, zones);
    let data: Vec<(GroupId, &Vec<NodeId>)> =
        now.iter().map(|(group, replicas)| (*group, replicas)).filter(|(group, _)| *group != GroupId::META).collect();

    let options: Vec<Vec<(usize, bool)>> =
        data.iter().map(|(_, replicas)| ids.iter().map(|id| replicas.contains(id)).enumerate().collect()).collect();
    let placed = share_out(&options, &domains, replication_factor(ids.len()));

    let to_lead = |((_, replicas), placed): (&(GroupId, &Vec<NodeId>), &Vec<usize>)| {
        let leads = |holder: &usize| (*holder, replicas.first() == Some(&ids[*holder]));
        placed.iter().map(leads).collect()
    };
    let options: Vec<Vec<(usize, bool)>> = data.iter().zip(&placed).map(to_lead).collect();
    let leaders = share_out(&options, &domains, 1);

    let mut plan = Placement::new();
    if let Some(replicas) = now.get(&GroupId::META) {
        plan.insert(GroupId::META, plan_meta(&ids, &domains, replicas));
    }
    for (((group, replicas), placed), leader) in data.into_iter().zip(placed).zip(leaders) {
        let placed: Vec<NodeId> = placed.into_iter().map(|holder| ids[holder]).collect();
        let leader = leader.into_iter().map(|holder| ids[holder]);
        let kept = replicas.iter().filter(|id| placed.contains(id)).copied();
        plan.insert(group, distinct(leader.chain(kept).chain(placed.iter().copied())));
    }
    plan
}

/// The groups that [`plan`] changes.
///
/// # Panics
/// If there are no nodes.
pub fn changes(nodes: &BTreeSet<NodeId>, zones: &Zones, now: &Placement) -> Placement {
    plan(nodes, zones, now).into_iter().filter(|(group, replicas)| now.get(group) != Some(replicas)).collect()
}

/// Spreads the voters of the meta group over the zones, and moves as few of them as that allows.
fn plan_meta(nodes: &[NodeId], domains: &Domains, now: &[NodeId]) -> Vec<NodeId> {
    let survives = |voters: &usize| !loses_quorum(*voters, domains.replicas_in_one(*voters));
    let most = replicas_of_meta(nodes.len());
    // With zones of 3, 1 and 1 nodes, three voters survive the loss of each zone, and five do not.
    let voters = [most, replication_factor(nodes.len())].into_iter().find(survives).unwrap_or(most);

    let mut preferred = distinct(now.iter().filter(|id| nodes.contains(id)).chain(nodes).copied());
    let domain = |id: &NodeId| nodes.binary_search(id).map(|node| domains.of(node));
    let earlier_in_zone =
        |place: usize| preferred[..place].iter().filter(|other| domain(other) == domain(&preferred[place])).count();
    let mut places: Vec<usize> = (0..preferred.len()).collect();
    places.sort_by_cached_key(|place| earlier_in_zone(*place));
    let chosen: BTreeSet<NodeId> = places.into_iter().take(voters).map(|place| preferred[place]).collect();
    preferred.retain(|id| chosen.contains(id));
    preferred
}

fn distinct(ids: impl Iterator<Item = NodeId>) -> Vec<NodeId> {
    let mut seen = BTreeSet::new();
    ids.filter(|id| seen.insert(*id)).collect()
}

#[cfg(test)]
mod tests;

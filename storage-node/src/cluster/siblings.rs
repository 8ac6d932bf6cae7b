//! The groups that share a core and their replicas. With one leader they also share syncs and frames (ADR 0050). Only
//! says which node that leader should be; `load.rs` says when they co-locate there.

use std::collections::BTreeMap;

use ursula_common::cluster::Cluster;
use ursula_common::{GroupId, NodeId};

use crate::replicas::Leads;
use crate::replication::fitness::Fitness;
use crate::runtime::core_of;

/// Groups with streams.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Siblings {
    pub(super) groups: Vec<GroupId>,
    /// Their replicas in the order in which they should lead.
    pub(crate) leaders: Vec<NodeId>,
}

impl Siblings {
    /// The siblings of a group with the group itself, as a node with `own_cores` sees them. `None` if it has none.
    ///
    /// The replica with the fewest cores decides, so that all of them agree.
    pub(crate) fn of(cluster: &Cluster, group: GroupId, own_cores: usize, fitness: &Fitness) -> Option<Siblings> {
        let replicas = &cluster.groups.get(&group)?.replicas;
        let reported = replicas.iter().filter_map(|node| fitness.cores_of(*node));
        let cores = reported.fold(own_cores, usize::min);

        Siblings::on_cores(cluster, group, cores)
    }

    /// Each set of siblings in turn gets the replica that leads the fewest groups so far.
    fn on_cores(cluster: &Cluster, group: GroupId, cores: usize) -> Option<Siblings> {
        if cores == 0 {
            return None;
        }
        let (sets, lone): (Vec<_>, Vec<_>) = sets_of(cluster, cores).partition(|set| set.groups.len() > 1);

        let mut led: BTreeMap<NodeId, usize> = BTreeMap::new();
        for home in lone.iter().filter_map(|set| cluster.groups[&set.groups[0]].replicas.first()) {
            *led.entry(*home).or_default() += 1;
        }

        for mut set in sets {
            let first = (0..set.leaders.len()).min_by_key(|place| led.get(&set.leaders[*place]))?;
            set.leaders.rotate_left(first);
            if set.groups.contains(&group) {
                return (set.leaders.len() > 1).then_some(set);
            }
            *led.entry(set.leaders[0]).or_default() += set.groups.len();
        }
        None
    }

    /// Whether one node leads all of them.
    pub(crate) fn are_colocated(&self, leads: &Leads) -> bool {
        let leader = |group: &GroupId| leads.get(group).and_then(|lead| lead.leader);
        let first = leader(&self.groups[0]);

        first.is_some() && self.groups.iter().all(|group| leader(group) == first)
    }
}

/// All groups with streams, by core and replicas.
fn sets_of(cluster: &Cluster, cores: usize) -> impl Iterator<Item = Siblings> {
    let mut sets: BTreeMap<(usize, Vec<NodeId>), Vec<GroupId>> = BTreeMap::new();
    for (group, record) in cluster.groups.iter().filter(|(group, _)| **group != GroupId::META) {
        let mut replicas = record.replicas.clone();
        replicas.sort_unstable();
        sets.entry((core_of(*group, cores), replicas)).or_default().push(*group);
    }

    sets.into_iter().map(|((_, leaders), groups)| Siblings { groups, leaders })
}

#[cfg(test)]
mod tests;

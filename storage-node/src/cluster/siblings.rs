//! The groups that share a core and their replicas. With one leader they also share syncs and frames (ADR 0050). Only
//! says which node that leader should be; `load.rs` says when they gather there.

use ursula_common::cluster::{Cluster, GroupRecord};
use ursula_common::{GroupId, NodeId};

use crate::replicas::Leads;
use crate::replication::fitness::Fitness;
use crate::runtime::core_of;

/// At least two groups with streams.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Siblings {
    pub(super) groups: Vec<GroupId>,
    /// Their replicas in the order in which they should lead. Each core begins with another node.
    pub(crate) leaders: Vec<NodeId>,
}

impl Siblings {
    /// The siblings of a group with the group itself, as a node with `own_cores` sees them.
    ///
    /// The replica with the fewest cores decides, so that all of them agree. A node that reports no cores would hand
    /// groups back, so there are no siblings while it runs.
    pub(crate) fn of(cluster: &Cluster, group: GroupId, own_cores: usize, fitness: &Fitness) -> Option<Siblings> {
        let replicas = &cluster.groups.get(&group)?.replicas;
        let reported = replicas.iter().filter_map(|node| fitness.cores_of(*node));
        let cores = reported.fold(own_cores, usize::min);

        Siblings::on_cores(cluster, group, cores)
    }

    fn on_cores(cluster: &Cluster, group: GroupId, cores: usize) -> Option<Siblings> {
        let mut leaders = sorted_replicas(cluster.groups.get(&group)?);
        if cores == 0 || group == GroupId::META || leaders.len() < 2 {
            return None;
        }

        let core = core_of(group, cores);
        let on_core = cluster.groups.iter().filter(|(id, _)| **id != GroupId::META && core_of(**id, cores) == core);
        let same_replicas = on_core.filter(|(_, record)| sorted_replicas(record) == leaders);
        let groups: Vec<GroupId> = same_replicas.map(|(id, _)| *id).collect();

        let first = core % leaders.len();
        leaders.rotate_left(first);
        (groups.len() > 1).then_some(Siblings { groups, leaders })
    }

    /// Whether one node leads all of them.
    pub(crate) fn are_gathered(&self, leads: &Leads) -> bool {
        let leader = |group: &GroupId| leads.get(group).and_then(|lead| lead.leader);
        let first = leader(&self.groups[0]);

        first.is_some() && self.groups.iter().all(|group| leader(group) == first)
    }
}

fn sorted_replicas(record: &GroupRecord) -> Vec<NodeId> {
    let mut replicas = record.replicas.clone();
    replicas.sort_unstable();
    replicas
}

#[cfg(test)]
mod tests;

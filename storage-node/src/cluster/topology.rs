//! The topology for gateways: the cluster as applied here, with all known leaders.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, stream};
use tokio::sync::watch;
use tokio::time::sleep;
use ursula_common::cluster::{Cluster, GroupRecord, NodeRecord, NodeState};
use ursula_common::{Error, GroupId, NodeId};
use ursula_proto::{cluster_id_bytes, v1};

use super::ClusterController;
use crate::replicas::{Lead, Leads};

/// Interval of empty messages while nothing changes.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// Streams the current topology and every later one. Ends when the node is no longer a member.
///
/// # Errors
/// [`Error::Unavailable`] if no cluster is known here, or the node was removed from it.
pub(crate) fn watch(controller: &ClusterController) -> Result<impl Stream<Item = v1::Topology> + Send + use<>, Error> {
    let watcher = Watcher {
        me: controller.me(),
        cores: controller.hosting().identity().cores,
        cluster: controller.hosting().cluster(),
        own: controller.hosting().leads(),
        reported: controller.0.reported_leads.subscribe(),
        sent: None,
    };
    watcher.now().ok_or(Error::Unavailable)?;
    Ok(stream::unfold(watcher, Watcher::next))
}

struct Watcher {
    me: NodeId,
    cores: usize,
    cluster: watch::Receiver<Option<Arc<Cluster>>>,
    own: watch::Receiver<Leads>,
    reported: watch::Receiver<Leads>,
    sent: Option<v1::Topology>,
}

impl Watcher {
    async fn next(mut self) -> Option<(v1::Topology, Watcher)> {
        loop {
            let now = self.now()?;
            if self.sent.as_ref() != Some(&now) {
                self.sent = Some(now.clone());
                return Some((now, self));
            }
            let running = tokio::select! {
                changed = self.cluster.changed() => changed.is_ok(),
                changed = self.own.changed() => changed.is_ok(),
                changed = self.reported.changed() => changed.is_ok(),
                () = sleep(HEARTBEAT) => return Some((v1::Topology::default(), self)),
            };
            if !running {
                return None;
            }
        }
    }

    /// The current topology; `None` if this node is not a member.
    fn now(&self) -> Option<v1::Topology> {
        let cluster = self.cluster.borrow().clone()?;
        let member = cluster.nodes.get(&self.me).is_some_and(|node| node.state != NodeState::Removed);
        member.then(|| topology(&cluster, self.cores, &newest(&self.own.borrow(), &self.reported.borrow())))
    }
}

fn newest(own: &Leads, reported: &Leads) -> Leads {
    let mut leads = own.clone();
    for (group, lead) in reported {
        let known = leads.entry(*group).or_default();
        *known = (*known).max(*lead);
    }
    leads
}

fn topology(cluster: &Cluster, cores: usize, leads: &BTreeMap<GroupId, Lead>) -> v1::Topology {
    let group = |(id, record): (&GroupId, &GroupRecord)| {
        let lead = leads.get(id).copied().unwrap_or_default();
        v1::Group {
            id: id.0,
            replicas: record.replicas.iter().map(|node| node.0).collect(),
            leader: lead.leader.map(|node| node.0),
            term: lead.term,
        }
    };
    let node = |(id, record): (NodeId, &NodeRecord)| v1::NodeAddress { id: id.0, address: record.address.to_string() };
    v1::Topology {
        version: cluster.version,
        feature_level: cluster.feature_level.0,
        cluster: cluster_id_bytes(cluster.id),
        slots: cluster.slots.groups().iter().map(|group| group.0).collect(),
        groups: cluster.groups.iter().map(group).collect(),
        nodes: cluster.member_records().map(node).collect(),
        cores: cores as u32,
    }
}

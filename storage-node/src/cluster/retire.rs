//! Deletes replicas that no longer belong here. Only the leader can confirm that a replica may go: until it has
//! changed the members, the quorum may need this replica.

use std::time::Duration;

use tokio::time::timeout;
use ursula_common::cluster::Cluster;
use ursula_common::{Error, GroupId, NodeId};
use ursula_proto::{admin::v1 as admin, admin_client};

use super::ClusterController;
use crate::disk::data_dir::Tombstone;
use crate::replication::peers::is_followed;

/// Longest wait for a node. It is asked again later.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Fences the replica while `confirm` asks the leader whether it may be deleted. Otherwise the replica could be added
/// again and acknowledge entries that are then deleted. It stays fenced if the leader confirms.
pub(super) async fn fenced(
    controller: &ClusterController,
    group: GroupId,
    confirm: impl Future<Output = Option<Tombstone>>,
) -> Option<Tombstone> {
    controller.hosting().hold(group, true).await.ok()?;
    let forgotten = confirm.await;
    if forgotten.is_none() {
        // An error means that the core has stopped, and the replica with it.
        let _ = controller.hosting().hold(group, false).await;
    }
    forgotten
}

/// Deletes a replica that [`fenced`] returned.
///
/// # Errors
/// If a part of it is left. The replica takes part in its group again, if it can.
pub(super) async fn forget(controller: &ClusterController, forgotten: Tombstone) -> Result<(), Error> {
    let done = controller.hosting().forget(forgotten).await;
    if done.is_err() {
        let _ = controller.hosting().hold(GroupId(forgotten.group), false).await;
    }
    done
}

/// Asks the nodes of the group until its leader confirms that this node is not a member. Returns the end of the
/// leader's log.
pub(super) async fn confirmed_by_members(
    controller: &ClusterController,
    cluster: &Cluster,
    group: GroupId,
) -> Option<Tombstone> {
    let me = controller.me();
    let own = controller.hosting().status(group).await?;
    let record = cluster.groups.get(&group)?;
    for node in record.replicas.iter().filter(|node| **node != me) {
        let Some(answer) = ask(controller, *node).await else { continue };
        if let Some(status) = answer.hosted.iter().find(|status| confirms_removal(status, group, own.lead.term, me)) {
            return Some(forgotten(status));
        }
    }
    None
}

/// Asks all known nodes until a leader with a quorum of replies confirms that this node is not a member. Returns the
/// end of that leader's log. The replica here may have lost its term, so a leader that may be deposed does not count.
pub(super) async fn confirmed_by_quorum(controller: &ClusterController, group: GroupId) -> Option<Tombstone> {
    let own = controller.hosting().status(group).await.map_or(0, |own| own.lead.term);
    for peer in controller.hosting().remembered() {
        let Some(answer) = ask(controller, peer.node).await else { continue };
        // This replica may have the last copy of what a damaged leader has lost.
        if answer.refused.iter().any(|refused| refused.group == group.0) {
            continue;
        }
        let confirms_removal = |status: &&admin::GroupStatus| confirms_removal(status, group, own, controller.me());
        if let Some(status) =
            answer.hosted.iter().filter(confirms_removal).find(|status| is_followed(status, peer.node, controller.me()))
        {
            return Some(forgotten(status));
        }
    }
    None
}

fn forgotten(leader: &admin::GroupStatus) -> Tombstone {
    Tombstone { group: leader.group, term: leader.term, last: leader.last }
}

/// The cluster as another node knows it.
pub(super) async fn cluster_of(controller: &ClusterController, node: NodeId) -> Option<Cluster> {
    ask(controller, node).await?.known_cluster().ok().flatten()
}

/// The status of a node, or `None` if it does not reply in time.
pub(super) async fn ask(controller: &ClusterController, node: NodeId) -> Option<admin::NodeStatus> {
    let mut client = admin_client(controller.hosting().channel(node)?);
    let answer = timeout(ANSWER_TIMEOUT, client.describe(admin::DescribeRequest {})).await;
    answer.ok()?.ok().map(tonic::Response::into_inner)
}

/// Whether this is a leader that has removed `me`. A leader of an earlier term may not know that the node was added
/// again.
fn confirms_removal(status: &admin::GroupStatus, group: GroupId, term: u64, me: NodeId) -> bool {
    let members = status.voters.iter().flat_map(|voters| &voters.nodes).chain(&status.learners);
    status.group == group.0
        && status.role() == admin::Role::Leader
        && status.term >= term
        && status.voters.len() == 1
        && !members.into_iter().any(|node| *node == me.0)
}

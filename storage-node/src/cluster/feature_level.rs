//! Raises the feature level of the cluster when every node and every connected gateway supports a higher one. Acts only at
//! the leader of the meta group.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;
use tracing::info;
use ursula_common::cluster::{Cluster, ClusterChange, ClusterOp};
use ursula_common::{FeatureLevel, GroupId};

use super::{ClusterController, retire};

/// Pause between attempts while a server has an earlier version, or a node does not answer.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs until the cluster has the level of this node.
pub(super) async fn run(controller: ClusterController) {
    let (mut changes, own) = (controller.hosting().cluster(), controller.hosting().identity().feature_level);
    loop {
        let cluster = changes.borrow_and_update().clone();
        match cluster {
            Some(cluster) if cluster.feature_level >= own => return,
            Some(cluster) if controller.leader(GroupId::META) == Some(controller.me()) => {
                raise(&controller, &cluster, own).await;
            }
            Some(_) | None => {}
        }
        tokio::select! {
            () = sleep(PAUSE) => {}
            changed = changes.changed() => if changed.is_err() { return },
        }
    }
}

/// The level that a node and its gateways support. A gateway of 0.5.0 would refuse the offsets of level 5.
fn usable(of_node: FeatureLevel, has_old_gateway: bool) -> FeatureLevel {
    if has_old_gateway { of_node.min(FeatureLevel::FLOOR) } else { of_node }
}

async fn raise(controller: &ClusterController, cluster: &Cluster, own: FeatureLevel) {
    let others = cluster.members().filter(|node| *node != controller.me());
    let answers = join_all(others.map(|node| async move {
        let status = retire::ask(controller, node).await.filter(|status| status.node == node.0);
        status.map_or(FeatureLevel::NONE, |status| usable(FeatureLevel(status.feature_level), status.has_old_gateway))
    }));
    let level = answers.await.into_iter().fold(usable(own, controller.has_old_gateway()), FeatureLevel::min);
    // A node that is down must come back with a release that supports the floor.
    let level = level.max(FeatureLevel::FLOOR);

    // With the version, the change is refused if a node was added meanwhile.
    let op = ClusterOp { version: Some(cluster.version), change: ClusterChange::RaiseFeatureLevel(level) };
    if level > cluster.feature_level && controller.hosting().propose(op).await.is_ok() {
        info!(%level, "the feature level has risen: earlier releases cannot run in this cluster any more");
    }
}

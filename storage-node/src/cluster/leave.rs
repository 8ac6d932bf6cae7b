//! Transfers leadership away from a node that is about to stop, so that its groups need no election.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;
use tracing::warn;
use ursula_common::GroupId;

use super::ClusterController;
use super::step::Goal;
use crate::replicas::ReplicaCommand;

/// Groups that are still led here after this time elect a leader.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

impl ClusterController {
    /// Transfers every group that is led here to its best successor, if there is one.
    pub(crate) async fn transfer_leadership(&self) {
        let all = join_all(self.hosting().hosted().into_iter().map(|group| self.transfer_group(group)));
        if timeout(TRANSFER_TIMEOUT, all).await.is_err() {
            warn!("some groups are still led by this node: they elect another leader");
        }
    }

    async fn transfer_group(&self, group: GroupId) {
        let hosting = self.hosting();
        let Some(status) = hosting.status(group).await.filter(|status| status.leads()) else { return };
        let Some(cluster) = self.cluster() else { return };
        let Some(Goal { mut placement, .. }) = Goal::of(&cluster, group) else { return };
        // Spreads the groups over successors that are equally good.
        placement.retain(|node| *node != self.me());
        let turn = group.0 as usize % placement.len().max(1);
        placement.rotate_left(turn);
        let successors = self.members(&cluster, &status).successors(&placement);
        let Some(successor) = successors.first() else { return };
        if let Err(error) = hosting.command(group, ReplicaCommand::TransferLeader(*successor)).await {
            warn!(%group, %error, "the leadership transfer failed");
        }
    }
}

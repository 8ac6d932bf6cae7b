//! Transfers leadership away from a node that is about to stop, so that its groups need no election.

use std::convert::Infallible;
use std::future::pending;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;
use tracing::warn;
use ursula_common::cluster::Cluster;
use ursula_common::{GroupId, NodeId};

use super::ClusterController;
use super::step::Goal;
use crate::replicas::ReplicaCommand;

/// Groups that are still led here after this time elect a leader.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

impl ClusterController {
    /// Transfers every group that is led here to its best successor, if there is one.
    pub(crate) async fn transfer_leadership(&self) {
        self.0.is_stopping.store(true, Ordering::Relaxed);

        let Some(cluster) = self.cluster() else { return };
        // All are chosen before the first transfer, which would separate siblings.
        let hosted = self.hosting().hosted().into_iter();
        let orders: Vec<_> = hosted.filter_map(|group| Some((group, self.next_leaders(&cluster, group)?))).collect();

        let all = join_all(orders.iter().map(|(group, order)| self.transfer_group(&cluster, *group, order)));
        if timeout(TRANSFER_TIMEOUT, all).await.is_err() {
            warn!("some groups are still led by this node: they elect another leader");
        }
    }

    /// Passes on each group that comes here while the node stops. Another leader may have chosen it just before.
    pub(crate) async fn keep_transferring_leadership(&self) -> Infallible {
        let mut leads = self.hosting().leads();
        loop {
            self.transfer_leadership().await;
            if leads.changed().await.is_err() {
                break;
            }
        }

        pending().await
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.0.is_stopping.load(Ordering::Relaxed)
    }

    /// The order among successors that are equally good. Co-located siblings stay together, and other groups spread.
    fn next_leaders(&self, cluster: &Cluster, group: GroupId) -> Option<Vec<NodeId>> {
        let leads = self.hosting().leads().borrow().clone();
        if let Some(siblings) = self.siblings(cluster, group).filter(|siblings| siblings.are_colocated(&leads)) {
            return Some(siblings.leaders);
        }

        let Goal { mut placement, .. } = Goal::of(cluster, group)?;
        placement.retain(|node| *node != self.me());
        let shift = group.0 as usize % placement.len().max(1);
        placement.rotate_left(shift);
        Some(placement)
    }

    async fn transfer_group(&self, cluster: &Cluster, group: GroupId, order: &[NodeId]) {
        let hosting = self.hosting();
        let Some(status) = hosting.status(group).await.filter(|status| status.leads()) else { return };
        let successors = self.members(cluster, &status).successors(order);
        let Some(successor) = successors.first() else { return };
        if let Err(error) = hosting.command(group, ReplicaCommand::TransferLeader(*successor)).await {
            warn!(%group, %error, "the leadership transfer failed");
        }
    }
}

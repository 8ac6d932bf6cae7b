//! Recreates refused replicas, as `ursula cluster repair` does.

use tokio::time::{sleep, timeout};
use ursula_proto::admin::v1::{ForgetRequest, NodeStatus, SetAsideRequest};

use super::{Operator, PATIENCE, PAUSE, is_in_place, leader_of};

impl Operator {
    /// Takes one step for each refused replica.
    pub(super) async fn repair(&self, all: &[NodeStatus]) {
        for status in all {
            for refused in &status.refused {
                self.repair_step(all, status.node, refused.group).await;
            }
        }
    }

    pub(super) async fn await_damage(&self, node: u64) {
        while self.known(node).await.refused.is_empty() {
            sleep(PAUSE).await;
        }
    }

    pub(super) async fn rebuild(&self, node: u64) {
        for refused in self.known(node).await.refused {
            while !self.repair_step(&self.describe_all().await, node, refused.group).await {
                sleep(PAUSE).await;
            }
        }
        loop {
            let all = self.describe_all().await;
            if Self::newest(&all).is_some_and(|cluster| is_in_place(&cluster, &all)) {
                return;
            }
            sleep(PAUSE).await;
        }
    }

    /// Returns whether the node has confirmed its new replica.
    async fn repair_step(&self, all: &[NodeStatus], node: u64, group: u32) -> bool {
        let Some((leader, led)) = leader_of(all, group) else { return false };
        let aside = timeout(PATIENCE, self.client(leader).set_aside(SetAsideRequest { group, node })).await;
        let is_member = match &led.voters[..] {
            [only] => only.nodes.contains(&node) || led.learners.contains(&node),
            _ => true,
        };
        if is_member || !matches!(aside, Ok(Ok(_))) {
            return false;
        }
        matches!(timeout(PATIENCE, self.client(node).forget(ForgetRequest { group })).await, Ok(Ok(_)))
    }
}

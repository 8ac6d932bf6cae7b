//! Records the zone of this node in the cluster, so that it is known while the node is down. Moves no replica.
//!
//! Only operators move replicas, so a wrong setting cannot start a copy of all data.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tracing::info;
use ursula_common::Zone;
use ursula_common::cluster::{ClusterChange, ClusterOp, NodeState};

use super::ClusterController;

/// Pause between attempts while the meta group has no leader.
const PAUSE: Duration = Duration::from_secs(1);
/// The longest wait for the leader of the meta group.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs as long as the node: the first states after a start may be old ones from its log.
pub(super) async fn run(controller: ClusterController) {
    let mut changes = controller.hosting().cluster();
    loop {
        // The id is final once a cluster is known.
        let (known, me) = (changes.borrow_and_update().clone(), controller.hosting().identity());
        let change = ClusterChange::SetNodeZone { node: me.node, zone: me.zone.clone() };
        let outdated = known.filter(|cluster| {
            let record = cluster.nodes.get(&me.node).filter(|record| record.state != NodeState::Removed);
            record.is_some_and(|record| record.zone != me.zone)
        });
        if let Some(cluster) = &outdated {
            // With the version, a proposal of an earlier process that arrives late cannot undo a newer one.
            let op = ClusterOp { version: Some(cluster.version), change };
            if let Ok(Ok(_)) = timeout(PROPOSE_TIMEOUT, controller.propose(op)).await {
                info!(zone = me.zone.as_ref().map(Zone::as_str), "the cluster knows the zone of this node");
            }
        }
        tokio::select! {
            biased;
            changed = changes.changed() => if changed.is_err() { return },
            () = sleep(PAUSE), if outdated.is_some() => {}
        }
    }
}

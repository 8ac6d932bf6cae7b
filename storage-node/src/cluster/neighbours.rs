//! Follows another node: the leaders that it reports for groups that are not hosted here, and whether it should lead.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use ursula_common::{GroupId, Millis, NodeId};
use ursula_proto::{admin, admin_client, node_client, v1, with_gateway_level};

use super::ClusterController;
use crate::replicas::Lead;
use crate::replication::fitness::{PeerReport, Reading};

/// Pause between attempts to reach a node.
const PAUSE: Duration = Duration::from_millis(500);
/// A node without any message for this time is gone: it sends one every second.
const SILENT_MAX: Duration = Duration::from_secs(5);

/// How often a node is asked for its fitness, and the longest wait for the reply.
const CONDITION_INTERVAL: Duration = Duration::from_secs(1);
const CONDITION_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval until the first node has replied. Until then, a leader may not know the time for its entries.
const FIRST_CONDITION_INTERVAL: Duration = Duration::from_millis(100);

/// Runs as long as the node is in the cluster.
pub(super) async fn follow(controller: ClusterController, node: NodeId) {
    tokio::join!(follow_leaders(&controller, node), follow_condition(&controller, node));
}

async fn follow_condition(controller: &ClusterController, node: NodeId) {
    let fitness = controller.hosting().fitness();
    loop {
        if let Some(channel) = controller.hosting().channel(node) {
            let mut client = admin_client(channel);
            let asked = Instant::now();
            let answer = timeout(CONDITION_TIMEOUT, client.condition(admin::v1::ConditionRequest {})).await;
            match answer {
                // This process was paused, so it is unknown when the other clock was read.
                Ok(Ok(_)) if asked.elapsed() > CONDITION_TIMEOUT => {}
                Ok(Ok(condition)) => {
                    let at = asked + asked.elapsed() / 2;
                    fitness.record_report(node, report(condition.into_inner(), at));
                }
                // No reply: its last report expires by itself.
                Ok(Err(_)) | Err(_) => {}
            }
        }
        sleep(if fitness.has_reports() { CONDITION_INTERVAL } else { FIRST_CONDITION_INTERVAL }).await;
    }
}

/// `at` is when the other node has probably read its clock.
fn report(condition: admin::v1::ConditionReply, at: Instant) -> PeerReport {
    PeerReport {
        clock: condition.clock_ms.map(|time| Reading { time: Millis(time), at }),
        clock_jump_ms: condition.clock_jump_ms,
        damaged: condition.damaged_groups.into_iter().map(GroupId).collect(),
        usual_sync: condition.sync_us.map(Duration::from_micros),
        cores: condition.cores as usize,
        catching_up: condition.catching_up,
        ..PeerReport::new(condition.unfit.is_empty())
    }
}

async fn follow_leaders(controller: &ClusterController, node: NodeId) {
    loop {
        if let Some(channel) = controller.hosting().channel(node) {
            let request = with_gateway_level(tonic::Request::new(v1::WatchTopologyRequest { have_version: 0 }));
            let call = timeout(SILENT_MAX, async { node_client(channel).watch_topology(request).await });
            if let Ok(Ok(news)) = call.await {
                let mut news = news.into_inner();
                while let Ok(Ok(Some(topology))) = timeout(SILENT_MAX, news.message()).await {
                    take(controller, &topology);
                }
            }
        }
        sleep(PAUSE).await;
    }
}

/// Keeps the newest leader of each group. A node passes on only what is new to it, so reports do not circulate.
fn take(controller: &ClusterController, topology: &v1::Topology) {
    controller.0.reported_leads.send_if_modified(|leads| {
        let mut is_news = false;
        for group in &topology.groups {
            let lead = Lead { term: group.term, leader: group.leader.map(NodeId) };
            let known = leads.entry(GroupId(group.id)).or_default();
            if lead > *known {
                *known = lead;
                is_news = true;
            }
        }
        is_news
    });
}

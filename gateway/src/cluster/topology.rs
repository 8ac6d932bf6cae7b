//! Follows the topology at one storage node, and switches to another node when that one is gone, silent or stale.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use tracing::{debug, info, warn};
use ursula_common::{Error, FeatureLevel};
use ursula_proto::{below_floor_level, explain, needs_tls};

use super::outage::Outage;
use crate::cluster::link::NodeLink;
use crate::cluster::view::SharedView;

/// Pause before the next node.
const PAUSE: Duration = Duration::from_millis(200);
/// Nodes send a message at least every second. A node that is silent for this long is considered dead.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// Minimum time at one node before a leaderless group makes the gateway look for newer information at another node.
const FOLLOW_MIN: Duration = Duration::from_secs(1);

/// Rounds in which every node must report an older topology before the gateway accepts it.
const STALE_ROUNDS_MAX: usize = 3;

/// What following one node achieved.
#[derive(Debug)]
enum FollowResult {
    /// The node gave no topology, for this reason.
    Failed(String),
    Fresh,
    Stale,
}

/// The task that keeps the shared view up to date.
pub(super) struct TopologyFollower {
    pub(super) seeds: Vec<NodeLink>,
    pub(super) views: SharedView,
    /// Notified when a group has had no leader for a while.
    pub(super) leaderless: Arc<Notify>,
}

impl TopologyFollower {
    /// Follows one node after another until the task is aborted.
    pub(super) async fn run(self) {
        let mut last: Option<NodeLink> = None;
        let (mut failures, mut stale, mut outage) = (0, 0, Outage::default());
        loop {
            let view = self.views.get();
            let known: Vec<&NodeLink> = view.links().map(|(_, link)| link).collect();
            let seeds: Vec<&NodeLink> = self.seeds.iter().collect();
            // Seeds are for the first contact, and for when all known nodes have moved.
            let index = failures % (known.len() + seeds.len()).max(1);
            let Some(link) = next_after(if index < known.len() { known } else { seeds }, last.as_ref()) else { return };
            let nodes = self.addresses();
            (failures, stale) = match self.follow(&link, &mut outage).await {
                FollowResult::Fresh => (0, 0),
                FollowResult::Stale => (0, stale + 1),
                FollowResult::Failed(reason) => {
                    outage.note(&nodes, link.address(), reason);
                    (failures + 1, stale)
                }
            };
            if stale > STALE_ROUNDS_MAX * self.views.get().links().count() {
                // No node knows a topology this new: the cluster was created again.
                self.views.forget_version();
                stale = 0;
            }
            last = Some(link);
            sleep(PAUSE).await;
        }
    }

    /// The addresses of all known nodes and seeds.
    fn addresses(&self) -> Vec<String> {
        let view = self.views.get();
        let links = view.links().map(|(_, link)| link).chain(&self.seeds);
        links.map(|link| link.address().to_owned()).collect()
    }

    /// Follows one node until it fails, or another node may know more.
    async fn follow(&self, link: &NodeLink, outage: &mut Outage) -> FollowResult {
        let mut news = match timeout(SILENCE_MAX, link.watch_topology(0)).await {
            Ok(Ok(news)) => news,
            Ok(Err(status)) => return FollowResult::Failed(reason(&status)),
            Err(_) => return FollowResult::Failed(format!("no answer within {} s", SILENCE_MAX.as_secs())),
        };
        if let Ok(Err(refusal)) = timeout(SILENCE_MAX, link.check_release()).await {
            return FollowResult::Failed(refusal);
        }

        let since = Instant::now();
        let mut result = FollowResult::Failed("it does not know the cluster yet".to_owned());
        let mut is_below_floor = false;
        loop {
            let message = tokio::select! {
                message = timeout(SILENCE_MAX, news.message()) => message,
                () = self.leaderless.notified() => {
                    if since.elapsed() > FOLLOW_MIN && self.views.get().links().count() > 1 {
                        debug!(node = link.address(), "asking another node for the leader");
                        return result;
                    }
                    continue;
                }
            };
            let message = match message {
                Ok(Ok(Some(message))) => message,
                Ok(Err(status)) if matches!(result, FollowResult::Failed(_)) => {
                    return FollowResult::Failed(reason(&status));
                }
                _ => return result,
            };
            let is_keep_alive = message.version == 0;
            if is_keep_alive && is_below_floor {
                return result;
            }
            if is_keep_alive {
                continue;
            }

            // A new cluster, and one that was stopped for its upgrade, reach the floor in a moment.
            let level = FeatureLevel(message.feature_level);
            is_below_floor = level < FeatureLevel::FLOOR;
            if is_below_floor {
                result = FollowResult::Failed(below_floor_level("its cluster", level));
                continue;
            }

            let known = self.views.get().version();
            match self.views.merge(&message, link) {
                Ok(()) if message.version < known => {
                    debug!(node = link.address(), message.version, known, "ignored an older topology");
                    return FollowResult::Stale;
                }
                Ok(()) => {
                    result = FollowResult::Fresh;
                    outage.end();
                    if message.version > known {
                        info!(node = link.address(), message.version, groups = message.groups.len(), "topology");
                    }
                }
                Err(Error::ClusterRefused { reason }) => {
                    warn!(node = link.address(), "ignoring a node: {reason}");
                    return FollowResult::Failed(reason.to_string());
                }
                Err(error) => warn!(node = link.address(), %error, "ignored an invalid topology"),
            }
        }
    }
}

/// Why a call failed.
fn reason(status: &Status) -> String {
    let is_http = ["grpc-status header missing", "protocol error"].iter().any(|sign| status.message().contains(sign));
    if is_http && !needs_tls(status) {
        return "this is an HTTP listener, not the `listen` address of a storage node".to_owned();
    }
    explain(status)
}

/// The link after the last one used, in circular order.
fn next_after(links: Vec<&NodeLink>, last: Option<&NodeLink>) -> Option<NodeLink> {
    let place = last.and_then(|last| links.iter().position(|link| link.address() == last.address()));
    let next = place.map_or(0, |place| (place + 1) % links.len());
    links.get(next).map(|link| (*link).clone())
}

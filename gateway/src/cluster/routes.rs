//! Pings every node, and keeps a working route to it in the view: the direct one, or else through one other node.
//!
//! The answers also tell which node leads what. A gateway with only live readers would otherwise depend on the one node
//! whose topology it follows, which may be cut off or outdated.
//!
//! Shorter timeouts would fail requests on loaded machines, but a second route is harmless after a false alarm. Moving the leader
//! would not help two gateways that miss different nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{MissedTickBehavior, interval, timeout};
use tracing::{info, warn};
use ursula_common::task::spawn;
use ursula_common::{GroupId, NodeId};

use super::contact::ContactWatch;
use super::link::NodeLink;
use super::view::SharedView;

const PING_INTERVAL: Duration = Duration::from_millis(400);
/// A route without an answer in this time may be broken. A node that pauses for half a second keeps its route.
const PATIENCE: Duration = Duration::from_millis(700);
/// A late answer still shows that the gateway is not disconnected.
const PING_TIMEOUT: Duration = Duration::from_secs(5);
/// The last chance of the direct route when another one has answered: the node may have been down or paused.
const LAST_CHANCE: Duration = Duration::from_millis(150);
/// Direct answers in a row that end the forwarding. Each change of the route opens all tails at the node again.
const RETURN_AFTER_PINGS: u32 = 10;

/// The task that watches all routes.
#[derive(Clone)]
pub(super) struct Routes {
    views: SharedView,
    contact: Arc<ContactWatch>,
}

impl Routes {
    pub(super) fn new(views: SharedView, contact: Arc<ContactWatch>) -> Routes {
        Routes { views, contact }
    }

    /// Runs until the task is aborted.
    pub(super) async fn run(self) {
        let is_known = self.views.subscribe().wait_for(|view| view.is_known()).await.is_ok();
        if is_known {
            let responses = || self.views.get().links().map(|(_, link)| link.responses()).sum();
            tokio::join!(self.contact.watch_silence(responses), self.watch_nodes());
        }
    }

    /// Keeps one task for each node of the view.
    async fn watch_nodes(&self) {
        let mut news = self.views.subscribe();
        let mut tasks = JoinSet::new();
        let mut watched = BTreeMap::<NodeId, AbortHandle>::new();
        loop {
            let view = news.borrow_and_update().clone();
            for (_, task) in watched.iter().filter(|(node, _)| view.link(**node).is_none()) {
                task.abort();
            }
            watched.retain(|node, _| view.link(*node).is_some());
            while tasks.try_join_next().is_some() {}
            for (node, _) in view.links() {
                watched.entry(node).or_insert_with(|| tasks.spawn(self.clone().watch_node(node)));
            }
            if news.changed().await.is_err() {
                return;
            }
        }
    }

    async fn watch_node(self, node: NodeId) {
        let mut ticks = interval(PING_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut direct_answers = 0;
        loop {
            ticks.tick().await;
            let via = self.views.get().via(node);
            if !self.answers(node, via, PATIENCE).await {
                direct_answers = 0;
                self.replace_route(node).await;
            } else if via.is_some() && self.answers(node, None, PATIENCE).await {
                direct_answers += 1;
            } else {
                direct_answers = 0;
            }
            if direct_answers == RETURN_AFTER_PINGS {
                self.change_route(node, None);
            }
        }
    }

    /// Looks for another route after a late ping. A route that delivers responses meanwhile is only busy, and stays: a
    /// change would send all its ops and reads again.
    async fn replace_route(&self, node: NodeId) {
        let Some(link) = self.views.get().link(node).cloned() else { return };
        let responses = link.responses();

        let found = self.find_route(node).await;
        if link.responses() == responses {
            self.change_route(node, found);
        }
    }

    /// A node through which `node` answers. `None` if there is none, or if it answers directly after all.
    async fn find_route(&self, node: NodeId) -> Option<NodeId> {
        let view = self.views.get();
        let mut tries = FuturesUnordered::new();
        for (other, link) in view.links() {
            if other != node && link.via().is_none() {
                tries.push(async move { (other, self.answers(node, Some(other), PATIENCE).await) });
            }
        }
        while let Some((other, has_answered)) = tries.next().await {
            if has_answered {
                let is_direct = self.answers(node, None, LAST_CHANCE).await;
                return if is_direct { None } else { Some(other) };
            }
        }
        None
    }

    fn change_route(&self, node: NodeId, via: Option<NodeId>) {
        if !self.views.set_route(node, via) {
            return;
        }
        match via {
            Some(via) => warn!(%node, %via, "the link to a storage node is broken: another node forwards its calls"),
            None => info!(%node, "a storage node is called directly again"),
        }
    }

    /// Whether a node answers in time on this route.
    async fn answers(&self, node: NodeId, via: Option<NodeId>, patience: Duration) -> bool {
        let Some(link) = self.views.get().route(node, via) else { return false };
        let ping = spawn(self.clone().ping(node, link));
        matches!(timeout(patience, ping).await, Ok(Ok(true)))
    }

    async fn ping(self, node: NodeId, link: NodeLink) -> bool {
        let Ok(Ok(reply)) = timeout(PING_TIMEOUT, link.ping()).await else { return false };

        self.contact.answered(reply.has_quorum);
        for led in reply.led {
            self.views.observe_claim(GroupId(led.group), node, led.term);
        }
        true
    }
}

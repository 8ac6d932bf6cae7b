//! Starts new rules of the state machine when all replicas know them. A replica of an earlier version would decide
//! commands in another way, or could not read them, and its state would diverge.
//!
//! A new op names its feature level, and needs nothing here. The rules from before there were levels each have an op that starts
//! them, because a cluster without a level may have nodes that know only some.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;
use ursula_cold::pack::Version;
use ursula_common::task::spawn_local;
use ursula_common::verb::Op;
use ursula_common::{Error, FeatureLevel, NodeId};

use super::Group;
use crate::peers::Peers;

/// Pause between two attempts to exempt internal streams, while a replica does not support that or does not answer.
const EXEMPTION_PAUSE: Duration = Duration::from_millis(500);

impl Group {
    /// The level of the cluster, as far as this node knows. It may be higher already.
    pub(crate) fn feature_level(&self) -> FeatureLevel {
        let applied = self.cluster.borrow().as_ref().map_or(FeatureLevel::NONE, |cluster| cluster.feature_level);
        applied.max(*self.reported_level.borrow())
    }

    /// Whether the meta group accepts settings of buckets. If not, the leader finds out soon whether all nodes know them.
    pub(crate) fn request_bucket_settings(&self) -> bool {
        let is_enabled = self.state.borrow().streams().bucket_settings_enabled();
        self.settings_wanted.set(!is_enabled);
        is_enabled
    }

    /// Whether the meta group knows that every node supports streams with several snapshots. If not, the leader finds out
    /// soon.
    pub(crate) fn request_max_snapshots(&self) -> bool {
        let is_enabled = self.state.borrow().streams().max_snapshots_enabled();
        self.max_snapshots_wanted.set(!is_enabled);
        is_enabled
    }

    /// Notes that quotas are used, so internal streams should no longer count in them.
    pub(super) fn request_exemption(&self) {
        if !self.state.borrow().streams().exempts_internal_streams() {
            self.exemption_wanted.notify_one();
        }
    }

    /// Takes internal streams out of the quotas as soon as that is wanted: the next op may be refused because of them.
    pub(crate) async fn exempt_internal_streams(self: Rc<Self>, peers: Peers) {
        loop {
            self.exemption_wanted.notified().await;
            if self.replica.leads() && !self.state.borrow().streams().exempts_internal_streams() {
                self.start_rule(&peers, Op::ExemptInternalStreams, self.members()).await;
                sleep(EXEMPTION_PAUSE).await;
            }
        }
    }

    /// Refuses an op that some replica may be unable to read. Only the leader can find out; another replica cannot propose
    /// the op anyway, and says so.
    pub(super) fn rule_refusal(&self, op: &Op) -> Option<Error> {
        let needed = op.feature_level();
        let is_early = needed > FeatureLevel::NONE && needed > self.feature_level() && self.replica.leads();
        let configures = matches!(op, Op::ConfigureBucket(_)) && self.replica.leads();
        (is_early || configures && !self.request_bucket_settings()).then_some(Error::UpgradePending)
    }

    /// Proposes the ops that start wanted rules, each after all other replicas have confirmed that they know it.
    pub(crate) fn start_wanted_rules(self: &Rc<Self>, peers: &Peers) {
        if self.state.borrow_mut().take_eviction_request() {
            self.spawn_rule(peers, Op::EvictProducers, self.members());
        }
        // These concern every group, so a node must know them even if it has no replica of this group.
        if self.settings_wanted.take() {
            self.spawn_rule(peers, Op::EnableBucketSettings, self.all_nodes());
        }
        if self.max_snapshots_wanted.take() {
            self.spawn_rule(peers, Op::EnableMaxSnapshots, self.all_nodes());
        }
    }

    fn all_nodes(&self) -> BTreeSet<NodeId> {
        let state = self.state.borrow();
        let nodes = state.streams().cluster().into_iter().flat_map(|cluster| cluster.members());
        nodes.chain(self.members()).collect()
    }

    fn members(&self) -> BTreeSet<NodeId> {
        self.replica.status(self.id).members()
    }

    fn spawn_rule(self: &Rc<Self>, peers: &Peers, start: Op, nodes: BTreeSet<NodeId>) {
        let (group, peers) = (self.clone(), peers.clone());
        spawn_local(async move { group.start_rule(&peers, start, nodes).await });
    }

    /// Lets packs contain commit times, if all replicas can read them.
    pub(super) async fn enable_pack_times(&self, peers: &Peers) {
        self.start_rule(peers, Op::EnablePackTimes, self.members()).await;
    }

    /// The format of the next packs.
    pub(super) fn pack_version(&self) -> Version {
        if self.feature_level() >= FeatureLevel::UPKEEP {
            Version::V3
        } else if self.state.borrow().streams().pack_times_enabled() {
            Version::V2
        } else {
            Version::V1
        }
    }

    /// If a node does not answer, the next request for the rule triggers another attempt.
    async fn start_rule(&self, peers: &Peers, start: Op, nodes: BTreeSet<NodeId>) {
        // With a level, every node knows these rules, also one that is down.
        let has_level = self.feature_level() >= FeatureLevel::FIRST;
        let others = nodes.into_iter().filter(|node| !has_level && *node != peers.node());
        let answers = join_all(others.map(|node| peers.knows(self.id, node, &start))).await;
        if answers.into_iter().all(|knows| knows == Some(true)) {
            self.propose_own(start).await;
        }
    }
}

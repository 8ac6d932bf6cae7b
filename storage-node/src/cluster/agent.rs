//! Follows the desired state: connects to the nodes, hosts the groups that belong here, and creates new groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};
use tracing::{error, info, warn};
use ursula_common::backoff::Backoff;
use ursula_common::cluster::{Cluster, GroupRecord, NodeState};
use ursula_common::{ClusterId, FeatureLevel, GroupId, NodeId};

use super::{ClusterController, feature_level, neighbours, reconciler, retire, zone};
use crate::disk::data_dir::{Peer, Standing};
use crate::replicas::ReplicaCommand;

/// Interval of retries, and of checks for decisions of other nodes.
const TICK: Duration = Duration::from_secs(1);

/// Pauses between attempts to start a replica.
const REFUSED: Backoff = Backoff::from_millis(1000, 60_000);

/// How often the leader of the meta group is asked whether this node is still a member. It sends nothing to removed
/// nodes.
const MEMBER_PAUSE: Duration = Duration::from_secs(5);

/// Runs as long as the node.
pub(super) async fn run(controller: ClusterController) {
    let mut cluster = controller.hosting().cluster();
    let mut agent = Agent {
        controller,
        tasks: JoinSet::new(),
        groups: BTreeMap::new(),
        nodes: BTreeMap::new(),
        refused: BTreeMap::new(),
        asked: Instant::now(),
    };
    agent.tasks.spawn(feature_level::run(agent.controller.clone()));
    agent.tasks.spawn(zone::run(agent.controller.clone()));
    agent.resume().await;
    loop {
        let known = cluster.borrow_and_update().clone();
        let known = match agent.reported_cluster(known.as_ref()).await {
            Some(news) => Some(news),
            None => known,
        };
        if let Some(known) = known {
            agent.follow(&known).await;
        }
        let running = tokio::select! {
            () = sleep(TICK) => true,
            changed = cluster.changed() => changed.is_ok(),
        };
        if !running {
            return;
        }
    }
}

struct Agent {
    controller: ClusterController,
    /// The tasks of `groups` and `nodes`, and those of the feature level and the zone; they end with the agent.
    tasks: JoinSet<()>,
    /// The reconcilers of the groups that are hosted here.
    groups: BTreeMap<GroupId, AbortHandle>,
    /// The tasks that follow other nodes.
    nodes: BTreeMap<NodeId, AbortHandle>,
    /// Groups that could not be started: the time of the next attempt, and the pause after it.
    refused: BTreeMap<GroupId, (Instant, Backoff)>,
    /// When the leader of the meta group was last asked for the cluster.
    asked: Instant,
}

impl Agent {
    /// Starts the replicas of the last process. The others may need the votes of this node before the meta group can
    /// say what the cluster is.
    async fn resume(&mut self) {
        let hosting = self.controller.hosting();
        if hosting.identity().cluster.is_none() {
            return;
        }
        let others = hosting.remembered();
        hosting.connect(&others);
        let groups: BTreeSet<GroupId> = std::iter::once(GroupId::META).chain(hosting.stored()).collect();
        // A replica may lead before the last one has started, and then needs the time of the others.
        for peer in others {
            self.follow_node(peer.node);
        }
        for group in groups {
            self.host(group).await;
        }
    }

    /// The cluster as other nodes report it, if this node cannot learn it from its own meta group: that replica is
    /// damaged, or was removed while the node was down.
    async fn reported_cluster(&mut self, known: Option<&Arc<Cluster>>) -> Option<Arc<Cluster>> {
        let hosting = self.controller.hosting();
        let (me, own) = (self.controller.me(), hosting.identity().cluster?);
        let meta = hosting.leads().borrow().get(&GroupId::META).copied().unwrap_or_default();
        if let Some(leader) = meta.leader {
            if leader != me && self.asked.elapsed() >= MEMBER_PAUSE {
                self.asked = Instant::now();
                self.learn_of_removal(leader, own).await;
            }
            return None;
        }
        let mut newest = known.cloned();
        for peer in hosting.remembered() {
            let Some(cluster) = retire::cluster_of(&self.controller, peer.node).await else { continue };
            if cluster.id == own && newest.as_ref().is_none_or(|newest| newest.version < cluster.version) {
                newest = Some(Arc::new(cluster));
            }
        }
        if !hosting.hosted().contains(&GroupId::META) {
            hosting.learn_level(newest.as_ref().map_or(FeatureLevel::NONE, |cluster| cluster.feature_level));
            self.controller.set_reported_cluster(newest.clone());
            return newest;
        }
        newest.filter(|cluster| cluster.nodes.get(&me).is_some_and(|node| node.state == NodeState::Removed))
    }

    /// Learns from the leader of the meta group whether this node was removed.
    async fn learn_of_removal(&self, leader: NodeId, own: ClusterId) {
        let Some(cluster) = retire::cluster_of(&self.controller, leader).await.filter(|cluster| cluster.id == own)
        else {
            return;
        };
        let me = self.controller.me();
        let is_removed =
            |cluster: &Cluster| cluster.nodes.get(&me).is_some_and(|node| node.state == NodeState::Removed);
        let known = self.controller.hosting().cluster().borrow().clone();
        if is_removed(&cluster) && !known.is_some_and(|known| is_removed(&known)) {
            warn!("this node was removed from the cluster: stop it, and delete its data directory");
            self.controller.hosting().learn(Arc::new(cluster));
        }
    }

    async fn follow(&mut self, cluster: &Arc<Cluster>) {
        let identity = self.controller.hosting().identity();
        if identity.cluster != Some(cluster.id) {
            let own = identity.cluster.map_or("none".to_owned(), |own| own.to_string());
            error!(own, meta = %cluster.id, "the meta group here belongs to another cluster: it is ignored");
            return;
        }
        if self.controller.hosting().cluster().borrow().is_some()
            && let Err(error) = self.controller.hosting().stand(Standing::Member).await
        {
            warn!(%error, "the membership of this node could not be stored; it is retried");
        }
        self.connect(cluster, identity.node).await;
        for (group, record) in &cluster.groups {
            if cluster.hosts(identity.node, *group) {
                self.host(*group).await;
                // With a reported cluster it is unknown whether the group exists by now.
                if self.controller.hosting().cluster().borrow().is_some() {
                    self.create_if_new(*group, record, identity.node).await;
                }
            }
        }
        let hosted = self.controller.hosting().hosted();
        for group in hosted.into_iter().filter(|group| !cluster.hosts(identity.node, *group)) {
            self.retire(cluster, group).await;
        }
    }

    async fn connect(&mut self, cluster: &Cluster, me: NodeId) {
        let peer = |node: NodeId| {
            let known = cluster.nodes.get(&node)?;
            Some(Peer { node, address: known.address.clone(), incarnation: known.incarnation })
        };
        // Removed nodes stay connected until every leader has removed them.
        let mut ids: BTreeSet<NodeId> = cluster.members().collect();
        ids.extend(self.not_yet_removed(cluster).await);
        ids.remove(&me);
        let others: Vec<Peer> = ids.iter().copied().filter_map(peer).collect();
        let hosting = self.controller.hosting();
        hosting.connect(&others);
        if hosting.remembered() != others
            && let Err(error) = hosting.remember(others.clone()).await
        {
            warn!(%error, "the addresses of the other nodes could not be stored");
        }
        self.nodes.retain(|node, task| {
            let stays = ids.contains(node);
            if !stays {
                task.abort();
            }
            stays
        });
        for node in ids {
            self.follow_node(node);
        }
    }

    fn follow_node(&mut self, node: NodeId) {
        let Agent { controller, tasks, nodes, .. } = self;
        nodes.entry(node).or_insert_with(|| tasks.spawn(neighbours::follow(controller.clone(), node)));
    }

    /// Nodes that were removed from the cluster but are still members of a group that is hosted here.
    async fn not_yet_removed(&self, cluster: &Cluster) -> BTreeSet<NodeId> {
        let removed = |node: &NodeId| !cluster.members().any(|member| member == *node);
        if !self.nodes.keys().any(removed) {
            return BTreeSet::new();
        }
        let hosting = self.controller.hosting();
        let mut members = BTreeSet::new();
        for group in hosting.hosted() {
            members.extend(hosting.status(group).await.map(|status| status.members()).unwrap_or_default());
        }
        members.retain(removed);
        members
    }

    async fn host(&mut self, group: GroupId) {
        let hosting = self.controller.hosting();
        if !hosting.hosted().contains(&group) {
            let refused = self.refused.get(&group).copied();
            if refused.is_some_and(|(next, _)| Instant::now() < next) {
                return;
            }
            // The engine has logged the reason.
            if hosting.host(group).await.is_err() {
                let mut backoff = refused.map_or(REFUSED, |(_, backoff)| backoff);
                self.refused.insert(group, (Instant::now() + backoff.next_limit(), backoff));
                return;
            }
        }
        self.refused.remove(&group);
        let Agent { controller, tasks, groups, .. } = self;
        groups.entry(group).or_insert_with(|| tasks.spawn(reconciler::run(controller.clone(), group)));
    }

    /// Creates a new group. Only the first node of its placement does so, once, and the placement does not change
    /// before. So there is never a second group with the same number.
    async fn create_if_new(&self, group: GroupId, record: &GroupRecord, me: NodeId) {
        let hosting = self.controller.hosting();
        if record.begun || record.replicas.first() != Some(&me) {
            return;
        }
        if !hosting.status(group).await.is_some_and(|status| status.pristine) {
            return;
        }
        let voters = record.replicas.iter().copied().collect();
        match hosting.command(group, ReplicaCommand::Initialize(voters)).await {
            Ok(()) => info!(%group, "group created"),
            Err(error) => warn!(%group, %error, "a group could not be created; it is retried"),
        }
    }

    /// Deletes the replica of a group that belongs elsewhere, after its leader has removed this node.
    async fn retire(&mut self, cluster: &Cluster, group: GroupId) {
        if retire::confirmed_by_members(&self.controller, cluster, group).await.is_none() {
            return;
        }
        let Some(forgotten) =
            retire::fenced(&self.controller, group, retire::confirmed_by_members(&self.controller, cluster, group))
                .await
        else {
            return;
        };
        if let Some(reconciler) = self.groups.remove(&group) {
            reconciler.abort();
        }
        self.controller.set_task(group, None);
        // The standing is stored before the meta group is deleted: otherwise its log would look lost.
        if group == GroupId::META
            && let Err(error) = self.controller.hosting().stand(Standing::Removed).await
        {
            return warn!(%error, "the removal of this node could not be stored; it is retried");
        }
        match retire::forget(&self.controller, forgotten).await {
            Ok(()) => info!(%group, "the group was moved to other nodes; its replica here is deleted"),
            Err(error) => warn!(%group, %error, "a replica could not be deleted; it is retried"),
        }
    }
}

//! The operator of a cluster: forms it, drains, adds and removes nodes. Executes orders in sequence, and retries each
//! until it succeeds.

mod repair;

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use ursula_common::cluster::{Cluster, ClusterChange, ClusterOp, Form, NewNode, NodeState, Placement};
use ursula_common::placement::{SlotTable, plan::plan};
use ursula_common::{ClusterId, FeatureLevel, GroupId, NodeId, Zones};
use ursula_proto::admin::v1::{DescribeRequest, GroupStatus, JoinRequest, NodeStatus, Peer, Role};
use ursula_proto::{AdminClient, admin_client, cluster_id_bytes};

use crate::{network, replicas};

/// An order for the operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    /// Forms a cluster of the first nodes.
    Form {
        /// Number of nodes.
        nodes: u64,
        /// Number of groups with streams.
        groups: u32,
    },
    /// Waits until every member knows of this feature level, or of a higher one.
    AwaitLevel(FeatureLevel),
    /// Moves leadership away from a node, and allows it again later.
    Drain(u64),
    /// Adds a node.
    Add(u64),
    /// Adds a node without moving groups to it.
    Admit(u64),
    /// Removes a node.
    Remove(u64),
    /// Waits until a node has a caught-up voter of each of its groups.
    Heal(u64),
    /// Repairs replicas for a moment, and notes what erasures wait for.
    Tend,
    /// Waits until a node reports a damaged replica.
    AwaitDamage(u64),
    /// Repairs each damaged replica of a node once, and waits until it votes again.
    Rebuild(u64),
    /// Finds the leader among the nodes that answer within this time.
    Look(Duration),
    /// Waits until every node hosts its groups, and all replicas have the same bytes.
    Inspect {
        /// Skips this node, whose files are damaged.
        except: Option<u64>,
    },
}

/// Sends orders to the operator.
#[derive(Clone)]
pub(crate) struct OperatorHandle {
    orders: mpsc::UnboundedSender<Order>,
    /// Number of unfinished orders.
    open: Arc<AtomicUsize>,
    trouble: Trouble,
    leads: Arc<Mutex<Leads>>,
}

/// The leader and the term of each group with streams.
pub(crate) type Leads = BTreeMap<u32, (u64, u64)>;

/// The current obstacle, for messages.
type Trouble = Arc<Mutex<Option<String>>>;

impl OperatorHandle {
    /// The node that led most groups with streams at the last [`Order::Look`].
    pub(crate) fn leader(&self) -> Option<u64> {
        let leaders: Vec<u64> = self.leads().into_values().map(|(node, _)| node).collect();
        let groups_of = |node: &u64| leaders.iter().filter(|leader| *leader == node).count();
        leaders.iter().copied().max_by_key(|node| (groups_of(node), *node))
    }

    /// The leaders at the last [`Order::Look`].
    pub(crate) fn leads(&self) -> Leads {
        self.leads.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn order(&self, order: Order) {
        self.open.fetch_add(1, Ordering::Relaxed);
        let _ = self.orders.send(order);
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.open.load(Ordering::Relaxed) == 0
    }

    /// The obstacle that the operator waits for.
    pub(crate) fn trouble(&self) -> Option<String> {
        self.trouble.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Pause between attempts.
const PAUSE: Duration = Duration::from_millis(200);
const TEND_PAUSE: Duration = Duration::from_millis(500);
/// Timeout of a call.
pub(crate) const PATIENCE: Duration = Duration::from_secs(2);
/// What a node may take to answer while the leader is searched.
const GLANCE: Duration = Duration::from_millis(50);
/// How long a node stays drained.
const DRAINED: Duration = Duration::from_secs(1);

/// Timeout while the leader is searched: slower nodes do not count. A new connection and its call take three round trips.
pub(crate) fn glance(latency_max: Duration) -> Duration {
    GLANCE + 6 * latency_max
}

/// Executes orders.
pub(crate) struct Operator {
    cluster: ClusterId,
    hosts: Vec<String>,
    orders: mpsc::UnboundedReceiver<Order>,
    open: Arc<AtomicUsize>,
    trouble: Trouble,
    leads: Arc<Mutex<Leads>>,
}

impl Operator {
    /// `hosts` are those of nodes 1, 2 and so on.
    pub(crate) fn new(seed: u64, hosts: Vec<String>) -> (Operator, OperatorHandle) {
        let (sender, orders) = mpsc::unbounded_channel();
        let (open, leads) = (Arc::<AtomicUsize>::default(), Arc::<Mutex<Leads>>::default());
        let trouble = Trouble::default();
        let desk =
            OperatorHandle { orders: sender, open: open.clone(), trouble: trouble.clone(), leads: leads.clone() };
        (Operator { cluster: ClusterId(u128::from(seed) + 1), hosts, orders, open, trouble, leads }, desk)
    }

    pub(crate) async fn run(mut self) {
        while let Some(order) = self.orders.recv().await {
            match order {
                Order::Form { nodes, groups } => self.form(nodes, groups).await,
                Order::AwaitLevel(level) => self.await_level(level).await,
                Order::Drain(node) => self.drain(NodeId(node)).await,
                Order::Add(node) => self.add(node).await,
                Order::Admit(node) => self.admit(node).await,
                Order::Tend => self.tend().await,
                Order::AwaitDamage(node) => self.await_damage(node).await,
                Order::Rebuild(node) => self.rebuild(node).await,
                Order::Look(patience) => self.look(patience).await,
                Order::Heal(node) => self.heal(node).await,
                Order::Remove(node) => self.remove(NodeId(node)).await,
                Order::Inspect { except } => self.inspect(except).await,
            }
            self.open.fetch_sub(1, Ordering::Relaxed);
        }
        pending().await
    }

    fn address(&self, node: u64) -> String {
        network::address(&self.hosts[node as usize - 1])
    }

    fn client(&self, node: u64) -> AdminClient {
        admin_client(network::connect(&self.address(node)).expect("an address"))
    }

    async fn describe(&self, node: u64) -> Option<NodeStatus> {
        let answer = timeout(PATIENCE, self.client(node).describe(DescribeRequest {})).await;
        Some(answer.ok()?.ok()?.into_inner())
    }

    async fn describe_all(&self) -> Vec<NodeStatus> {
        self.describe_all_within(PATIENCE).await
    }

    /// The status of all nodes that answer within `patience`.
    async fn describe_all_within(&self, patience: Duration) -> Vec<NodeStatus> {
        let mut all = Vec::new();
        for node in 1..=self.hosts.len() as u64 {
            all.extend(timeout(patience, self.describe(node)).await.ok().flatten());
        }
        all
    }

    async fn look(&self, patience: Duration) {
        let mut leads = Leads::new();
        for status in self.describe_all_within(patience).await {
            for led in status.hosted.iter().filter(|group| group.group > 0 && group.role() == Role::Leader) {
                // A deposed leader may not know that yet.
                if leads.get(&led.group).is_none_or(|(_, term)| *term < led.term) {
                    leads.insert(led.group, (status.node, led.term));
                }
            }
        }

        *self.leads.lock().unwrap_or_else(PoisonError::into_inner) = leads;
    }

    async fn known(&self, node: u64) -> NodeStatus {
        loop {
            if let Some(status) = self.describe(node).await {
                return status;
            }
            sleep(PAUSE).await;
        }
    }

    /// The latest version of the cluster that a node knows.
    fn newest(all: &[NodeStatus]) -> Option<Cluster> {
        let known = all.iter().filter_map(|status| status.known_cluster().ok().flatten());
        known.max_by_key(|cluster| cluster.version)
    }

    /// Proposes a change until the cluster shows it.
    async fn change(&self, change: ClusterChange, is_done: impl Fn(&Cluster) -> bool) {
        loop {
            let all = self.describe_all().await;
            if Self::newest(&all).is_some_and(|cluster| is_done(&cluster)) {
                return;
            }
            for status in &all {
                let op = ClusterOp { version: None, change: change.clone() };
                // The response does not matter: the next status shows the change.
                let asked = timeout(PATIENCE, ursula_proto::propose(&mut self.client(status.node), op, false)).await;
                if matches!(asked, Ok(Ok(()))) {
                    break;
                }
            }
            self.tell(format!("{change:?} is not done"));
            sleep(PAUSE).await;
        }
    }

    async fn join(&self, status: &NodeStatus, voters: &[Peer], initialize: bool) {
        let request = JoinRequest {
            cluster: cluster_id_bytes(self.cluster),
            node: status.node,
            incarnation: status.incarnation,
            voters: voters.to_vec(),
            initialize,
        };
        while !matches!(timeout(PATIENCE, self.client(status.node).join(request.clone())).await, Ok(Ok(_))) {
            sleep(PAUSE).await;
        }
    }

    async fn form(&self, nodes: u64, groups: u32) {
        let (mut found, mut voters, mut new) = (Vec::new(), Vec::new(), Vec::new());
        for node in 1..=nodes {
            let (status, address) = (self.known(node).await, self.address(node));
            voters.push(Peer { node, address: address.clone(), incarnation: status.incarnation });
            new.push(NewNode { id: NodeId(node), address: address.into(), incarnation: status.incarnation });
            found.push(status);
        }
        for status in &found {
            self.join(status, &voters, status.node == 1).await;
        }
        let none: Placement = (0..=groups).map(|group| (GroupId(group), Vec::new())).collect();
        let placement = plan(&new.iter().map(|node| node.id).collect(), &reported_zones(&found), &none);
        let form = Form { cluster: self.cluster, nodes: new, slots: SlotTable::spread(groups), placement };
        self.change(ClusterChange::Form(form), |_| true).await;
        self.in_place().await;
    }

    async fn await_level(&self, level: FeatureLevel) {
        let knows_less = |status: &NodeStatus| {
            status.known_cluster().ok().flatten().is_some_and(|cluster| cluster.feature_level < level)
        };
        while self.describe_all().await.iter().any(knows_less) {
            sleep(PAUSE).await;
        }
    }

    async fn drain(&self, node: NodeId) {
        let set = |state| ClusterChange::SetNodeState { node, state };
        let is = |wanted| move |cluster: &Cluster| cluster.nodes.get(&node).is_none_or(|known| known.state == wanted);
        self.change(set(NodeState::Draining), is(NodeState::Draining)).await;
        sleep(DRAINED).await;
        self.change(set(NodeState::Active), is(NodeState::Active)).await;
    }

    async fn add(&self, node: u64) {
        self.admit(node).await;
        self.place(|_| true).await;
    }

    async fn admit(&self, node: u64) {
        let status = self.known(node).await;
        let cluster = loop {
            if let Some(cluster) = Self::newest(&self.describe_all().await) {
                break cluster;
            }
            sleep(PAUSE).await;
        };
        let meta = cluster.groups.get(&GroupId::META).map_or(&[][..], |record| &record.replicas);
        let peer = |node: &NodeId| {
            let known = cluster.nodes.get(node)?;
            Some(Peer { node: node.0, address: known.address.to_string(), incarnation: known.incarnation })
        };
        let voters: Vec<Peer> = meta.iter().filter_map(peer).collect();
        self.join(&status, &voters, false).await;
        let new = NewNode { id: NodeId(node), address: self.address(node).into(), incarnation: status.incarnation };
        self.change(ClusterChange::AddNode(new), |cluster| cluster.nodes.contains_key(&NodeId(node))).await;
    }

    async fn remove(&self, node: NodeId) {
        let set = |state| ClusterChange::SetNodeState { node, state };
        let state = |cluster: &Cluster| cluster.nodes.get(&node).map(|known| known.state);
        self.change(set(NodeState::Draining), |cluster| state(cluster) != Some(NodeState::Active)).await;
        self.place(|member| member != node).await;
        self.change(set(NodeState::Removed), |cluster| state(cluster) == Some(NodeState::Removed)).await;
    }

    /// Places all groups on the wanted members, and waits until they are there.
    async fn place(&self, wanted: impl Fn(NodeId) -> bool) {
        loop {
            let all = self.describe_all().await;
            let known = Self::newest(&all).map(|cluster| {
                let zones: Zones = cluster.zones().into_iter().chain(reported_zones(&all)).collect();
                (cluster, zones)
            });
            // A node may have gone down before it recorded its zone.
            let is_complete = |(cluster, zones): &(Cluster, Zones)| {
                zones.is_empty() || cluster.members().all(|node| zones.contains_key(&node))
            };
            let Some((cluster, zones)) = known.filter(is_complete) else {
                sleep(PAUSE).await;
                continue;
            };
            let (now, nodes) = (cluster.placement(), cluster.members().filter(|node| wanted(*node)).collect());
            let is_moved = |(group, replicas): &(GroupId, Vec<NodeId>)| now.get(group) != Some(replicas);
            let moves: Placement = plan(&nodes, &zones, &now).into_iter().filter(is_moved).collect();
            if moves.is_empty() {
                assert_spread(&nodes, &zones, &now);
                return self.in_place().await;
            }
            let version = cluster.version;
            self.change(ClusterChange::Place(moves), |cluster| cluster.version > version).await;
        }
    }

    async fn heal(&self, node: u64) {
        // The node must catch up with what leaders have now.
        let mut goals = BTreeMap::new();
        loop {
            let all = self.describe_all().await;
            let cluster = Self::newest(&all);
            let due = cluster.iter().flat_map(|cluster| &cluster.groups);
            let due: Vec<u32> =
                due.filter(|(_, record)| record.replicas.contains(&NodeId(node))).map(|(group, _)| group.0).collect();
            for group in &due {
                if let Some((_, led)) = leader_of(&all, *group) {
                    goals.entry(*group).or_insert(led.last);
                }
            }
            let status = all.iter().find(|status| status.node == node);
            let is_whole = |status: &NodeStatus, group: u32| {
                let hosted = status.hosted.iter().find(|hosted| hosted.group == group);
                let votes = hosted.is_some_and(|hosted| matches!(hosted.role(), Role::Leader | Role::Follower));
                votes && hosted.map(|hosted| hosted.applied) >= goals.get(&group).copied() && goals.contains_key(&group)
            };
            let is_well =
                |status: &NodeStatus| status.refused.is_empty() && due.iter().all(|group| is_whole(status, *group));
            if !due.is_empty() && status.is_some_and(is_well) {
                return;
            }
            self.tell(format!("node {node} has not caught up"));
            sleep(PAUSE).await;
        }
    }

    async fn tend(&self) {
        let all = self.describe_all().await;
        let pending = all.iter().filter_map(|status| status.erasures.as_ref());
        pending.flat_map(|pending| &pending.waiting_for).for_each(|what| self.tell(format!("erasures: {what}")));
        self.repair(&all).await;
        sleep(TEND_PAUSE).await;
    }

    async fn inspect(&self, except: Option<u64>) {
        loop {
            let all = self.describe_all().await;
            let hosts = |node: u64, group: GroupId| {
                let status = all.iter().find(|status| status.node == node);
                status.is_some_and(|status| status.hosted.iter().any(|hosted| hosted.group == group.0))
            };
            let whole = Self::newest(&all).is_some_and(|cluster| {
                let due = |node: &NodeId| Some(node.0) != except;
                is_in_place(&cluster, &all)
                    && (cluster.groups.iter()).all(|(id, record)| {
                        record.replicas.iter().filter(|node| due(node)).all(|node| hosts(node.0, *id))
                    })
            });
            if whole && self.is_same_everywhere(&all, except).await {
                return;
            }
            self.repair(&all).await;
            sleep(PAUSE).await;
        }
    }

    fn tell(&self, trouble: String) {
        tracing::info!(trouble, "the operator waits");
        *self.trouble.lock().unwrap_or_else(PoisonError::into_inner) = Some(trouble);
    }

    /// Whether all replicas of all groups have the same bytes; for exceptions see [`replicas::difference`].
    async fn is_same_everywhere(&self, all: &[NodeStatus], damaged: Option<u64>) -> bool {
        let Some(cluster) = Self::newest(all) else { return false };
        for (group, record) in cluster.groups.iter().filter(|(group, _)| **group != GroupId::META) {
            let addresses = record.replicas.iter().map(|node| (*node, self.address(node.0))).collect();
            if let Some(difference) = replicas::difference(*group, &addresses, damaged.map(NodeId)).await {
                self.tell(difference);
                return false;
            }
        }
        true
    }

    /// Waits until every group has a leader, and its voters on the planned nodes.
    async fn in_place(&self) {
        loop {
            let all = self.describe_all().await;
            if Self::newest(&all).is_some_and(|cluster| is_in_place(&cluster, &all)) {
                return;
            }
            self.tell("a group is not where it should be".to_owned());
            self.repair(&all).await;
            sleep(PAUSE).await;
        }
    }
}

/// The leader of a group, and its status there.
fn leader_of(all: &[NodeStatus], group: u32) -> Option<(u64, &GroupStatus)> {
    let hosted = all.iter().flat_map(|status| status.hosted.iter().map(|hosted| (status.node, hosted)));
    let leads = hosted.filter(|(_, hosted)| hosted.group == group && hosted.role() == Role::Leader);
    leads.max_by_key(|(_, hosted)| hosted.term)
}

fn is_in_place(cluster: &Cluster, all: &[NodeStatus]) -> bool {
    cluster.groups.iter().all(|(id, record)| {
        let goal: BTreeSet<u64> = record.replicas.iter().map(|node| node.0).collect();
        leader_of(all, id.0).is_some_and(|(_, group)| match &group.voters[..] {
            [only] => only.nodes.iter().copied().collect::<BTreeSet<_>>() == goal,
            _ => false,
        })
    })
}

fn reported_zones(all: &[NodeStatus]) -> Zones {
    let zone = |status: &NodeStatus| Some((NodeId(status.node), status.zone.as_ref()?.parse().expect("a zone")));
    all.iter().filter_map(zone).collect()
}

/// With three zones, none has half of the replicas of a group.
fn assert_spread(nodes: &BTreeSet<NodeId>, zones: &Zones, placement: &Placement) {
    let names: BTreeSet<_> = nodes.iter().filter_map(|node| zones.get(node)).collect();
    for (group, replicas) in placement.iter().filter(|_| names.len() >= 3) {
        for zone in &names {
            let inside = replicas.iter().filter(|node| zones.get(node) == Some(zone)).count();
            assert!(2 * inside < replicas.len(), "the loss of zone {zone} stops group {group} on {replicas:?}");
        }
    }
}

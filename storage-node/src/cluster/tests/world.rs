//! A simulated engine: groups have members, leaders and a length, and commands take effect a moment later. The meta
//! group is the real state machine.

mod engine;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::Instant;
use ursula_common::clock::ManualClock;
use ursula_common::cluster::{Cluster, ClusterOp};
use ursula_common::verb::{Op, OpResult};
use ursula_common::{Clock, ClusterId, Error, FeatureLevel, GroupId, Millis, NodeId};
use ursula_proto::{AdminClient, NodeChannel, admin_client, admin_server, node_server};
use ursula_stream_core::{Answer, Command, State};

use super::topology_only::TopologyOnly;
use crate::cluster::{ClusterController, Hosting, Identity};
use crate::disk::data_dir::{Peer, Standing, Tombstone};
use crate::replicas::{Activity, Lead, Leads, Progress, Refusals, ReplicaCommand, ReplicaStatus, Role};
use crate::replication::fitness::{Fitness, Reason};
use crate::server::admin::AdminService;
use engine::Engine;

pub(super) const GROUPS: u32 = 4;
const ENTRIES: u64 = 1000;
/// The time of correct clocks when the first node starts.
const NOW: u64 = 1_700_000_000_000;

/// All nodes and groups. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct World(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    nodes: BTreeMap<NodeId, Member>,
    groups: BTreeMap<GroupId, Group>,
    meta: Option<State>,
    began: Option<Instant>,
    /// What clients make each group do in a tick, and in all ticks so far.
    load: Activity,
    total: Activity,
}

/// A clock that advances with the paused time of a test.
#[derive(Debug)]
struct RunningClock {
    at_begin: ManualClock,
    began: Instant,
}

impl Clock for RunningClock {
    fn now(&self) -> Millis {
        self.at_begin.now().after(self.began.elapsed())
    }
}

/// The stored state of a node, and whether it runs.
struct Member {
    identity: Identity,
    peers: Vec<Peer>,
    connected: BTreeSet<NodeId>,
    hosted: BTreeSet<GroupId>,
    held: BTreeSet<GroupId>,
    refused: Refusals,
    standing: Standing,
    asked_to_host: u32,
    up: bool,
    refuses_transfers: bool,
    is_catching_up: bool,
    controller: Option<ClusterController>,
    clock: Arc<RunningClock>,
    cluster: watch::Sender<Option<Arc<Cluster>>>,
    leads: watch::Sender<Leads>,
}

#[derive(Default)]
struct Group {
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
    lead: Lead,
    /// The number of entries on each node.
    has: BTreeMap<NodeId, u64>,
    /// How often the group was created.
    made: u32,
}

impl World {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }

    /// Starts a node with an empty directory.
    pub(super) fn start(&self, id: u64) {
        let node = NodeId(id);
        let identity = Identity {
            node,
            incarnation: 1000 + id,
            groups: GROUPS,
            cores: 1,
            cluster: None,
            feature_level: FeatureLevel::LATEST,
            zone: None,
        };
        let began = *self.lock().began.get_or_insert_with(Instant::now);
        let member = Member {
            identity,
            peers: Vec::new(),
            connected: BTreeSet::new(),
            hosted: BTreeSet::new(),
            held: BTreeSet::new(),
            refused: Refusals::new(),
            standing: Standing::Unclaimed,
            asked_to_host: 0,
            up: false,
            refuses_transfers: false,
            is_catching_up: false,
            controller: None,
            clock: Arc::new(RunningClock { at_begin: ManualClock::at(Millis(NOW)), began }),
            cluster: watch::channel(None).0,
            leads: watch::channel(Leads::new()).0,
        };
        self.lock().nodes.insert(node, member);
        self.restart(id);
    }

    /// Starts a new process on the directory of the last one.
    pub(super) fn restart(&self, id: u64) {
        let node = NodeId(id);
        {
            let mut inner = self.lock();
            let member = inner.nodes.get_mut(&node).expect("a node");
            member.up = true;
            member.cluster = watch::channel(None).0;
            member.leads = watch::channel(Leads::new()).0;
        }
        let registry = ursula_common::metrics::Registry::new().expect("a registry");
        let fitness = Fitness::new(self.lock().nodes[&node].clock.clone(), &registry);
        let controller = ClusterController::start(Arc::new(Engine { world: self.clone(), node, fitness }));
        self.lock().nodes.get_mut(&node).expect("a node").controller = Some(controller);
    }

    /// Restarts a node with another release.
    pub(super) fn set_feature_level(&self, id: u64, level: FeatureLevel) {
        self.kill(id);
        self.lock().nodes.get_mut(&NodeId(id)).expect("a node").identity.feature_level = level;
        self.restart(id);
    }

    /// Restarts a node in another zone; the empty name is none.
    pub(super) fn set_zone(&self, id: u64, zone: &str) {
        self.kill(id);
        self.lock().nodes.get_mut(&NodeId(id)).expect("a node").identity.zone = zone.parse().ok();
        self.restart(id);
    }

    /// Restarts a node with this number of cores.
    pub(super) fn set_cores(&self, id: u64, cores: usize) {
        self.kill(id);
        self.lock().nodes.get_mut(&NodeId(id)).expect("a node").identity.cores = cores;
        self.restart(id);
    }

    pub(super) fn set_catching_up(&self, id: u64, is_catching_up: bool) {
        self.lock().nodes.get_mut(&NodeId(id)).expect("a node").is_catching_up = is_catching_up;
    }

    /// Sets the load of each group, in entries and ops per second.
    pub(super) fn set_load(&self, entries: u64, ops: u64) {
        self.lock().load = Activity { entries: entries / 10, requests: ops / 10, bytes: 0 };
    }

    pub(super) fn kill(&self, id: u64) {
        let mut inner = self.lock();
        let member = inner.nodes.get_mut(&NodeId(id)).expect("a node");
        member.up = false;
        member.controller.take().expect("it ran").stop();
    }

    /// Lets the simulation run for this many seconds.
    pub(super) async fn pass(&self, seconds: u64) {
        for _ in 0..seconds * 10 {
            self.lock().tick();
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    pub(super) fn admin(&self, id: u64) -> AdminClient {
        admin_client(self.channel(NodeId(id)).expect("it is up"))
    }

    pub(super) fn controller(&self, id: u64) -> ClusterController {
        self.lock().nodes[&NodeId(id)].controller.clone().expect("it is up")
    }

    fn channel(&self, node: NodeId) -> Option<NodeChannel> {
        let controller = self.lock().nodes.get(&node).filter(|member| member.up)?.controller.clone()?;
        let admin = AdminService::new(
            controller.clone(),
            None,
            None,
            Arc::new(ursula_proto::remote),
            Default::default(),
            None,
            None,
        );
        let routes = tonic::service::Routes::new(admin_server(admin));
        Some(ursula_proto::local(routes.add_service(node_server(TopologyOnly(controller)))))
    }

    /// Voters, leader and learners of a group.
    pub(super) fn group(&self, group: u32) -> (Vec<u64>, Option<u64>, Vec<u64>) {
        let inner = self.lock();
        let group = &inner.groups[&GroupId(group)];
        let ids = |set: &BTreeSet<NodeId>| set.iter().map(|id| id.0).collect();
        (ids(&group.voters), group.lead.leader.map(|id| id.0), ids(&group.learners))
    }

    pub(super) fn term(&self, group: u32) -> u64 {
        self.lock().groups[&GroupId(group)].lead.term
    }

    pub(super) fn hosted(&self, id: u64) -> Vec<u32> {
        self.lock().nodes[&NodeId(id)].hosted.iter().map(|group| group.0).collect()
    }

    /// Makes the replica of a group on a node fail to start.
    pub(super) fn damage(&self, id: u64, group: u32) {
        let mut inner = self.lock();
        let member = inner.nodes.get_mut(&NodeId(id)).expect("a node");
        member.hosted.remove(&GroupId(group));
        member.refused.insert(GroupId(group), "it is damaged".into());
        member.asked_to_host = 0;
    }

    /// Makes the replica of a group on a node lose data.
    pub(super) fn lose(&self, id: u64, group: u32) {
        let mut inner = self.lock();
        let member = inner.nodes.get_mut(&NodeId(id)).expect("a node");
        member.refused.insert(GroupId(group), "it has lost something".into());
    }

    /// Makes transfers of leadership to a node fail, although it seems to have caught up.
    pub(super) fn refuse_transfers(&self, id: u64) {
        self.lock().nodes.get_mut(&NodeId(id)).expect("a node").refuses_transfers = true;
    }

    /// Makes the disk of a node hang, or work again.
    pub(super) fn hang(&self, id: u64, hangs: bool) {
        self.controller(id).hosting().fitness().set_reason(Reason::DiskHangs, 0, hangs.then(|| "it hangs".into()));
    }

    /// Sets the clock of a node one hour ahead.
    pub(super) fn put_clock_ahead(&self, id: u64) {
        self.lock().nodes[&NodeId(id)].clock.at_begin.advance(Duration::from_secs(3600));
    }

    /// How often the controller asked a node to start a replica.
    pub(super) fn asked_to_host(&self, id: u64) -> u32 {
        self.lock().nodes[&NodeId(id)].asked_to_host
    }

    pub(super) fn made(&self) -> BTreeMap<u32, u32> {
        self.lock().groups.iter().map(|(id, group)| (id.0, group.made)).collect()
    }

    pub(super) fn cluster(&self) -> Cluster {
        let inner = self.lock();
        Cluster::clone(inner.meta.as_ref().and_then(State::cluster).expect("it was formed"))
    }

    /// Proposes a change at the leader of the meta group.
    pub(super) async fn propose(&self, change: ursula_common::cluster::ClusterChange) -> Result<(), Error> {
        let leader = self.group(0).1.expect("it has a leader");
        ursula_proto::propose(&mut self.admin(leader), ClusterOp { version: None, change }, false).await
    }
}

impl Inner {
    /// Simulates replication, elections and the notifications of nodes.
    fn tick(&mut self) {
        self.total.entries += self.load.entries;
        self.total.requests += self.load.requests;

        let Inner { nodes, groups, meta, .. } = self;
        for (id, group) in groups.iter_mut() {
            let runs = |node: &NodeId| nodes.get(node).is_some_and(|member| member.up && member.hosted.contains(id));
            let running = group.voters.iter().filter(|node| runs(node)).count();
            let has_majority = running > group.voters.len() / 2;
            if !group.lead.leader.is_some_and(|node| runs(&node) && group.voters.contains(&node)) {
                group.lead.leader = None;
            }
            if has_majority && group.lead.leader.is_none() {
                let next = group.voters.iter().find(|node| runs(node) && group.has.contains_key(node));
                group.lead = Lead { term: group.lead.term + 1, leader: next.copied() };
            }
            if has_majority {
                for node in group.voters.iter().chain(&group.learners).filter(|node| runs(node)) {
                    let has = group.has.entry(*node).or_default();
                    *has = (*has + ENTRIES / 5).min(ENTRIES);
                }
            }
        }
        let known = meta.as_ref().and_then(State::cluster);
        for (node, member) in nodes.iter_mut().filter(|(_, member)| member.up) {
            let of = |group: &Group| group.voters.contains(node) || group.learners.contains(node);
            let hosted = || groups.iter().filter(|(id, _)| member.hosted.contains(id));
            let leads: Leads = hosted().filter(|(_, group)| of(group)).map(|(id, group)| (*id, group.lead)).collect();
            member.leads.send_if_modified(|old| std::mem::replace(old, leads.clone()) != leads);
            let meta = groups.get(&GroupId::META).filter(|group| of(group) && member.hosted.contains(&GroupId::META));
            if let (Some(known), Some(_)) = (known, meta) {
                let old = member.cluster.borrow().as_ref().map_or(0, |cluster| cluster.version);
                if old != known.version {
                    member.cluster.send_replace(Some(known.clone()));
                }
            }
        }
    }

    fn led(&mut self, group: GroupId, node: NodeId) -> Result<&mut Group, Error> {
        let group = self.groups.entry(group).or_default();
        if group.lead.leader == Some(node) {
            return Ok(group);
        }
        Err(Error::NotLeader { leader: group.lead.leader, term: group.lead.term })
    }
}

//! Three nodes in simulated time with hanging disks: appends continue within seconds, and every replica recovers.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::task::LocalSet;
use tokio::time::{Instant, sleep, timeout};
use ursula_common::cluster::{ClusterChange, ClusterOp, Form, NewNode};
use ursula_common::placement::SlotTable;
use ursula_common::verb::Reply;
use ursula_common::{ClusterId, GroupId, Millis, NodeId, StreamKey, clock::ManualClock};
use ursula_proto::admin::v1::{DescribeRequest, JoinRequest, Peer, Role};
use ursula_proto::{AdminClient, NodeChannel, admin_client, cluster_id_bytes, node_client};
use ursula_storage_node::{Formation, Node, NodeConfig, Platform, Runtime, Sizes};
use ursula_wal::io::FaultIo;

use super::world::{BINARY, Lane, append, create, eventually, key};

const ID: ClusterId = ClusterId(0xc1);
const GROUP: GroupId = GroupId(1);
/// Duration of a hang. A replica that waits this long fills a queue of a thousand notices twice.
const HANG: Duration = Duration::from_secs(60);
/// Interval between appends.
const PAUSE: Duration = Duration::from_millis(250);
/// An append that takes longer is retried at another node.
const PATIENCE: Duration = Duration::from_secs(1);

/// Channels to the nodes, by address.
type Ways = Arc<Mutex<BTreeMap<String, NodeChannel>>>;

struct Machine {
    node: Node,
    hangs_until: Arc<Mutex<Instant>>,
}

impl Machine {
    async fn start(id: u64, ways: Ways) -> Machine {
        let config = NodeConfig {
            node_id: id,
            data_dir: Some(PathBuf::from("/data")),
            disk_reserve_bytes: 0,
            segment_bytes: 1 << 20,
            hot_bytes: Some(4 << 20),
            cores: Some(1),
            groups: Some(GROUP.0),
            ..NodeConfig::default()
        };
        let hangs_until = Arc::new(Mutex::new(Instant::now()));
        let until = hangs_until.clone();
        let takes = move |_| {
            let until = *until.lock().unwrap_or_else(PoisonError::into_inner);
            until.saturating_duration_since(Instant::now()) + Duration::from_millis(1)
        };
        let to = ways.clone();
        let connect = move |address: &str| {
            let way = to.lock().unwrap_or_else(PoisonError::into_inner).get(address).cloned();
            way.map_or_else(|| ursula_proto::remote(address), Ok)
        };
        let platform = Platform {
            clock: Arc::new(ManualClock::at(Millis(1))),
            io: Arc::new(FaultIo::new(64 << 20)),
            runtime: Runtime::Tasks(Arc::new(takes)),
            connect: Arc::new(connect),
            sizes: Sizes { section_bytes: 64 << 10, ..Sizes::default() },
            store: None,
        };
        let node = Node::start_on(&config, Formation::Member, platform).await.expect("a node");
        ways.lock().unwrap_or_else(PoisonError::into_inner).insert(address(id), node.channel());
        Machine { node, hangs_until }
    }

    fn admin(&self) -> AdminClient {
        admin_client(self.node.channel())
    }
}

fn address(id: u64) -> String {
    format!("node-{id}:1")
}

struct Cluster {
    machines: BTreeMap<u64, Machine>,
    stream: StreamKey,
    /// Each append has its own session.
    sessions: u64,
}

impl Cluster {
    async fn three() -> Cluster {
        let (ways, mut machines) = (Ways::default(), BTreeMap::new());
        for id in 1..=3 {
            machines.insert(id, Machine::start(id, ways.clone()).await);
        }
        let mut voters = Vec::new();
        for (id, machine) in &machines {
            let status = machine.admin().describe(DescribeRequest {}).await.expect("an answer").into_inner();
            voters.push(Peer { node: *id, address: address(*id), incarnation: status.incarnation });
        }
        for (id, machine) in &machines {
            let (cluster, node, voters) = (cluster_id_bytes(ID), *id, voters.clone());
            let incarnation = voters[*id as usize - 1].incarnation;
            let request = JoinRequest { cluster, node, incarnation, voters, initialize: *id == 1 };
            machine.admin().join(request).await.expect("it joins");
        }
        let node =
            |peer: Peer| NewNode { id: NodeId(peer.node), address: peer.address.into(), incarnation: peer.incarnation };
        let placement = (0..=GROUP.0).map(|group| (GroupId(group), (1..=3).map(NodeId).collect())).collect();
        let nodes = voters.into_iter().map(node).collect();
        let form = Form { cluster: ID, nodes, slots: SlotTable::spread(GROUP.0), placement };
        let op = &ClusterOp { version: None, change: ClusterChange::Form(form) };
        eventually("a cluster", async || {
            let formed = machines.values().map(|machine| async move {
                ursula_proto::propose(&mut machine.admin(), op.clone(), false).await.is_ok()
            });
            futures_util::future::join_all(formed).await.contains(&true)
        })
        .await;
        let mut cluster = Cluster { machines, stream: key("s"), sessions: 0 };
        let create = create(&cluster.stream, BINARY);
        let made = async {
            while !cluster.submit(&create).await {
                sleep(PAUSE).await;
            }
        };
        timeout(HANG, made).await.expect("a stream");
        cluster
    }

    /// Submits an op to each node in turn until it succeeds.
    async fn submit(&mut self, op: &ursula_common::verb::Op) -> bool {
        for machine in self.machines.values() {
            self.sessions += 1;
            let session = self.sessions;
            let asked =
                async { Lane::open(&node_client(machine.node.channel()), session).await.ask(0, GROUP, op).await };
            if matches!(timeout(PATIENCE, asked).await, Ok(Ok(Reply::Created(_) | Reply::Appended(_)))) {
                return true;
            }
        }
        false
    }

    /// Appends during this time; returns the longest time without a success.
    async fn longest_pause(&mut self, time: Duration) -> Duration {
        let op = append(&self.stream, BINARY, "x");
        let (end, mut last, mut longest) = (Instant::now() + time, Instant::now(), Duration::ZERO);
        while Instant::now() < end {
            if self.submit(&op).await {
                last = Instant::now();
            }
            longest = longest.max(last.elapsed());
            sleep(PAUSE).await;
        }
        longest
    }

    async fn leader(&self) -> u64 {
        for (id, machine) in &self.machines {
            let status = machine.admin().describe(DescribeRequest {}).await.expect("an answer").into_inner();
            if status.hosted.iter().any(|group| group.group == GROUP.0 && group.role() == Role::Leader && !group.lost) {
                return *id;
            }
        }
        panic!("no leader")
    }

    fn hang(&self, id: u64) {
        *self.machines[&id].hangs_until.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now() + HANG;
    }

    /// Stops a node. The others have a quorum only if all of them work.
    async fn stop(&mut self, id: u64) {
        self.machines.remove(&id).expect("it runs").node.stop().await.expect("it stops");
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn another_node_leads_while_the_disk_of_the_leader_hangs() {
    let test = async {
        let mut cluster = Cluster::three().await;
        let leader = cluster.leader().await;
        cluster.hang(leader);
        let pause = cluster.longest_pause(HANG / 2).await;
        assert!(pause < Duration::from_secs(10), "no append for {pause:?}");
        let next = cluster.leader().await;
        assert_ne!(next, leader);
        let pause = cluster.longest_pause(HANG).await;
        assert!(pause < Duration::from_secs(10), "no append for {pause:?}");
        // The node whose disk hung is now needed for a quorum.
        cluster.stop(next).await;
        let pause = cluster.longest_pause(HANG / 2).await;
        assert!(pause < Duration::from_secs(10), "no append for {pause:?} after node {next} had ended");
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_cluster_recovers_after_all_disks_hung() {
    let test = async {
        let mut cluster = Cluster::three().await;
        (1..=3).for_each(|id| cluster.hang(id));
        let pause = cluster.longest_pause(2 * HANG).await;
        assert!(pause < HANG + Duration::from_secs(15), "no append for {pause:?}");
        let leader = cluster.leader().await;
        cluster.stop(leader).await;
        let pause = cluster.longest_pause(HANG / 2).await;
        assert!(pause < Duration::from_secs(10), "no append for {pause:?} after node {leader} had ended");
    };
    LocalSet::new().run_until(test).await;
}

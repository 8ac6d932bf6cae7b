//! Several nodes in one task set, with faulty links between them.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use metrics::Histogram;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, LocalSet, spawn_local};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use ursula_common::clock::SystemClock;
use ursula_common::verb::Op;
use ursula_common::workers::Workers;
use ursula_common::{Millis, NodeId};
use ursula_proto::peer::v1::message::Body;
use ursula_proto::peer::v1::peer_server::Peer;
use ursula_proto::peer::v1::{Delivered, Delivery, Frame, Message, Record, RecordRequest, SnapshotDone, SnapshotPart};
use ursula_proto::{local, peer_client, peer_server, refusal};
use ursula_wal::FaultIo;
use ursula_wal::io::fault::{Keep, Part};

use super::super::*;
use super::recorder::Recorder;
use crate::config::{Formation, NodeConfig};
use crate::disk::tables::Tables;
use crate::groups::directory::{self, Directory};
use crate::metrics::Metrics;
use crate::platform::{Platform, Sizes};
use crate::replication::peers::PeerAddress;
use crate::runtime::{Runtime, random};
use crate::server::service::PeerService;

pub(super) const CLUSTER: u128 = 0xC1;
/// The group of tests with a single one.
pub(super) const GROUP: GroupId = GroupId(0);
const DISK_BYTES: u64 = 64 << 20;
const UPKEEP_INTERVAL: Duration = Duration::from_millis(100);
/// Longest wait for anything that should happen.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

pub(super) fn command(at: u64) -> Command {
    Command { at: Millis(at), origin: None, op: Op::Expire }
}

/// The behaviour of a link in one direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Mode {
    #[default]
    Open,
    /// Calls fail, and those that are open end.
    Cut,
    /// Every seventh frame is lost.
    Lose,
    /// Everything arrives twice.
    Repeat,
    /// Replies arrive in any order.
    Shuffle,
    /// No reply arrives.
    Hold,
    /// Nothing arrives, in either direction.
    Freeze,
    /// No request arrives, but replies do.
    Mute,
    /// Requests with entries are lost.
    NoEntries,
}

/// The link from one node to another.
pub(super) struct Wire {
    mode: watch::Sender<Mode>,
    /// Requests with entries that were forwarded.
    pub(super) appends: AtomicUsize,
    /// Requests without entries.
    pub(super) updates: AtomicUsize,
    /// Votes and pre-votes.
    pub(super) ballots: AtomicUsize,
    pub(super) snapshots: AtomicUsize,
}

#[derive(Clone)]
struct Proxy {
    wire: Arc<Wire>,
    to: PeerService,
}

impl Wire {
    pub(super) fn set(&self, mode: Mode) {
        self.mode.send_replace(mode);
    }

    fn mode(&self) -> Mode {
        *self.mode.borrow()
    }

    fn is_cut(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut mode = self.mode.subscribe();
        async move { drop(mode.wait_for(|mode| *mode == Mode::Cut).await) }
    }

    fn count(&self, frame: &Frame) {
        for message in &frame.messages {
            match &message.body {
                Some(Body::Append(append)) if append.entries.is_empty() => &self.updates,
                Some(Body::Append(_)) => &self.appends,
                Some(Body::Vote(_) | Body::PreVote(_)) => &self.ballots,
                _ => continue,
            }
            .fetch_add(1, Ordering::Relaxed);
        }
    }

    fn requests(self: Arc<Self>, frames: Streaming<Frame>) -> BoxStream<'static, Frame> {
        let (cut, mut seen) = (self.is_cut(), 0);
        let frames = frames.filter_map(|frame| ready(frame.ok()));
        let wire = self.clone();
        let held = move |frame: Frame| {
            let mut mode = wire.mode.subscribe();
            async move {
                drop(mode.wait_for(|mode| !matches!(mode, Mode::Freeze | Mode::Mute)).await);
                frame
            }
        };
        let through = move |mut frame: Frame| {
            seen += 1;
            self.count(&frame);
            stream::iter(match self.mode() {
                Mode::Lose if seen % 7 == 0 => vec![],
                Mode::Repeat => vec![frame.clone(), frame],
                Mode::NoEntries => {
                    frame.messages.retain(|it| !matches!(&it.body, Some(Body::Append(it)) if !it.entries.is_empty()));
                    vec![frame]
                }
                _ => vec![frame],
            })
        };
        frames.then(held).flat_map(through).take_until(cut).boxed()
    }

    fn answers(self: Arc<Self>, frames: Streaming<Frame>) -> BoxStream<'static, Result<Frame, Status>> {
        let cut = self.is_cut();
        let single = frames.flat_map(|frame| match frame {
            Ok(frame) if frame.messages.is_empty() => stream::iter(vec![Ok(frame)]),
            Ok(frame) => stream::iter(frame.messages.into_iter().map(one).map(Ok).collect::<Vec<_>>()),
            Err(status) => stream::iter(vec![Err(status)]),
        });
        let through = move |(number, frame): (u64, Result<Frame, Status>)| {
            let mut mode = self.mode.subscribe();
            async move {
                drop(mode.wait_for(|mode| !matches!(mode, Mode::Hold | Mode::Freeze)).await);
                let shuffled = *mode.borrow() == Mode::Shuffle;
                // Every other reply is overtaken by the next.
                sleep(Duration::from_millis(if shuffled && number % 2 == 0 { 5 } else { 0 })).await;
                frame
            }
        };
        let numbers = stream::iter(0..);
        let frames = numbers.zip(single).map(through).buffer_unordered(1024);
        frames.take_until(cut).boxed()
    }
}

fn pump<T: Send + 'static>(mut from: BoxStream<'static, T>) -> ReceiverStream<T> {
    let (to, received) = mpsc::channel(1);
    tokio::spawn(async move {
        while let Some(item) = from.next().await {
            if to.send(item).await.is_err() {
                return;
            }
        }
    });
    ReceiverStream::new(received)
}

fn one(message: Message) -> Frame {
    Frame { messages: vec![message], ..Frame::default() }
}

#[tonic::async_trait]
impl Peer for Proxy {
    type ExchangeStream = BoxStream<'static, Result<Frame, Status>>;

    async fn exchange(&self, request: Request<Streaming<Frame>>) -> Result<Response<Self::ExchangeStream>, Status> {
        if self.wire.mode() == Mode::Cut {
            return Err(refusal("cut"));
        }
        let (metadata, extensions, frames) = request.into_parts();
        let request = Request::from_parts(metadata, extensions, pump(self.wire.clone().requests(frames)));
        let answers = peer_client(local(peer_server(self.to.clone()))).exchange(request).await?;
        Ok(Response::new(self.wire.clone().answers(answers.into_inner())))
    }

    async fn deliver(&self, request: Request<Delivery>) -> Result<Response<Delivered>, Status> {
        peer_client(local(peer_server(self.to.clone()))).deliver(request).await
    }

    async fn record(&self, request: Request<RecordRequest>) -> Result<Response<Record>, Status> {
        peer_client(local(peer_server(self.to.clone()))).record(request).await
    }

    async fn snapshot(&self, request: Request<Streaming<SnapshotPart>>) -> Result<Response<SnapshotDone>, Status> {
        if self.wire.mode() == Mode::Cut {
            return Err(refusal("cut"));
        }
        self.wire.snapshots.fetch_add(1, Ordering::Relaxed);
        let (metadata, extensions, parts) = request.into_parts();
        let parts = parts.filter_map(|part| ready(part.ok()));
        let request = Request::from_parts(metadata, extensions, pump(parts.boxed()));
        let mut to = peer_client(local(peer_server(self.to.clone())));
        tokio::select! {
            done = to.snapshot(request) => done,
            () = self.wire.is_cut() => Err(refusal("cut")),
        }
    }
}

/// One node with one core and a replica of each group.
pub(super) struct Node {
    pub(super) peers: Peers,
    service: PeerService,
    pub(super) replicas: Vec<Rc<Replica<Recorder>>>,
    pub(super) machines: Vec<Rc<RefCell<Recorder>>>,
    disk: FaultIo,
    maintenance: AbortHandle,
}

/// How the log of a node is kept: small, so that tests reach its limits.
pub(super) const SIZES: Sizes = Sizes {
    checkpoint_log_bytes: 64 << 10,
    entries_kept: 32,
    recent_bytes: 64 << 10,
    section_bytes: 64 << 10,
    block_bytes: 4 << 10,
    changed_bytes_min: 0,
    batch_streams: 128,
    page_streams: 1000,
    has_twin: false,
};

/// Opens the data directory and the log of a node on a disk in memory. Returns what the replica of a group starts with.
pub(super) fn open(disk: &FaultIo, groups: u32) -> impl FnMut(GroupId) -> Storage + use<> {
    let platform = Platform {
        io: Arc::new(disk.clone()),
        runtime: Runtime::Tasks(Arc::new(|_| Duration::ZERO)),
        sizes: SIZES,
        ..Platform::system(Arc::new(SystemClock))
    };
    let config = NodeConfig {
        segment_bytes: 1 << 20,
        disk_reserve_bytes: 0,
        cores: Some(1),
        groups: Some(groups),
        ..NodeConfig::default()
    };
    let (dir, mut found) =
        DataDir::open(&platform, Path::new("data"), &config, Formation::Member, random).expect("a directory");
    let (runtime, log, failed) = (dir.runtime().clone(), dir.log().clone(), watch::channel(false).0);
    let journal = Journal::start(runtime, log, 0, failed, Box::new(|_, _| ()), Histogram::noop()).expect("a log");
    let record_index = RecordIndex::new(journal.clone());
    move |group| {
        let (dir, journal, record_index) = (dir.clone(), journal.clone(), record_index.clone());
        Storage::Disk {
            dir,
            journal,
            record_index,
            tables: Tables::default(),
            found: found.remove(&group).unwrap_or_default(),
        }
    }
}

pub(super) struct World {
    pub(super) nodes: BTreeMap<u64, Node>,
    pub(super) wires: BTreeMap<(u64, u64), Arc<Wire>>,
    groups: u32,
    /// Counts starts of nodes: each start has its own address.
    lives: usize,
}

/// Runs `test` with nodes that host uninitialized replicas of `groups` groups.
pub(super) async fn with_nodes(nodes: u64, groups: u32, test: impl AsyncFnOnce(&mut World)) {
    let run = async {
        let pairs = (1..=nodes).flat_map(|from| (1..=nodes).map(move |to| (from, to))).filter(|(from, to)| from != to);
        let wire = || Wire {
            mode: watch::channel(Mode::Open).0,
            appends: AtomicUsize::new(0),
            updates: AtomicUsize::new(0),
            ballots: AtomicUsize::new(0),
            snapshots: AtomicUsize::new(0),
        };
        let wires = pairs.map(|pair| (pair, Arc::new(wire()))).collect();
        let mut world = World { nodes: BTreeMap::new(), wires, groups, lives: 0 };
        for node in 1..=nodes {
            world.start(node, FaultIo::new(DISK_BYTES)).await;
        }
        timeout(10 * PATIENCE, test(&mut world)).await.expect("the test ends in time");
    };
    LocalSet::new().run_until(run.boxed_local()).await;
}

/// Runs `test` with nodes that are voters of every group, after each group has a leader.
pub(super) async fn with_voters(nodes: u64, groups: u32, test: impl AsyncFnOnce(&mut World)) {
    with_nodes(nodes, groups, async |world| {
        for replica in &world.nodes[&1].replicas {
            replica.initialize((1..=nodes).map(NodeId)).await.expect("a group");
        }
        world.leader().await;
        test(world).await;
    })
    .await;
}

impl World {
    async fn start(&mut self, id: u64, disk: FaultIo) {
        let metrics = Metrics::new(1).expect("metrics");
        let peers = Peers::new(NodeId(id), id << 8, Some(CLUSTER), Workers::here(), metrics);
        let (mailbox, mut requests) = mpsc::channel(128);
        let directory = Directory::new(self.groups, vec![mailbox]);
        let (mut machines, mut replicas) = (Vec::new(), Vec::new());
        let mut storage = open(&disk, self.groups);
        for group in (0..self.groups).map(GroupId) {
            let machine = Rc::new(RefCell::new(Recorder::default()));
            let replica = Replica::start(group, machine.clone(), storage(group), peers.clone()).await;
            replicas.push(Rc::new(replica.expect("a replica")));
            machines.push(machine);
        }
        let hosted = replicas.clone();
        spawn_local(async move {
            while let Some(request) = requests.recv().await {
                match request {
                    directory::Request::Peers(requests) => {
                        requests.into_iter().for_each(|asked| hosted[asked.group.0 as usize].answer(asked));
                    }
                    directory::Request::Install(snapshot) => hosted[snapshot.group.0 as usize].install(snapshot),
                    _ => panic!("a request that is not of Raft"),
                }
            }
        });
        let kept = replicas.clone();
        let watched = peers.clone();
        let maintenance = spawn_local(async move {
            loop {
                sleep(UPKEEP_INTERVAL).await;
                for (group, replica) in (0..).zip(&kept) {
                    replica.watch_leader(GroupId(group), &watched, || None);
                    replica.run_maintenance().await;
                }
            }
        });
        let maintenance = maintenance.abort_handle();
        let service = PeerService::new(peers.clone(), directory, true);
        self.nodes.insert(id, Node { peers, service, replicas, machines, disk, maintenance });
        self.lives += 1;
        for other in self.nodes.keys().copied().filter(|other| *other != id) {
            self.introduce(id, other);
            self.introduce(other, id);
            self.wires[&(id, other)].set(Mode::Open);
            self.wires[&(other, id)].set(Mode::Open);
        }
    }

    /// Gives `from` the address of `to`.
    fn introduce(&self, from: u64, to: u64) {
        let proxy = Proxy { wire: self.wires[&(from, to)].clone(), to: self.nodes[&to].service.clone() };
        let address = PeerAddress::local(&format!("life {}", self.lives), local(peer_server(proxy)), to << 8);
        self.nodes[&from].peers.set(NodeId(to), address);
    }

    /// Sets the links between `node` and all others, in both directions.
    pub(super) fn set(&self, node: u64, mode: Mode) {
        for (_, wire) in self.wires.iter().filter(|((from, to), _)| *from == node || *to == node) {
            wire.set(mode);
        }
    }

    /// Sets all links.
    pub(super) fn set_all(&self, mode: Mode) {
        self.wires.values().for_each(|wire| wire.set(mode));
    }

    /// Ends a node as a loss of power does: only what was synced stays on its disk.
    pub(super) async fn kill(&mut self, id: u64) -> Dead {
        self.set(id, Mode::Cut);
        let node = self.nodes.remove(&id).expect("a node that lives");
        for replica in &node.replicas {
            replica.stop().await;
        }
        node.maintenance.abort();
        node.disk.power_loss(Keep { sectors: Part::None, names: Part::None });
        Dead(id, node.disk)
    }

    pub(super) async fn restart(&mut self, Dead(id, disk): Dead) {
        self.start(id, disk).await;
    }

    pub(super) fn replica(&self, node: u64) -> &Rc<Replica<Recorder>> {
        &self.nodes[&node].replicas[0]
    }

    pub(super) fn journal(&self, node: u64) -> Vec<u64> {
        self.nodes[&node].machines[0].borrow().stamps.clone()
    }

    /// Waits for a leader of the first group with a proven quorum.
    pub(super) async fn leader(&self) -> u64 {
        self.leader_of(0).await
    }

    pub(super) async fn leader_of(&self, group: usize) -> u64 {
        let found = async {
            loop {
                for (id, node) in &self.nodes {
                    if node.replicas[group].leads() && node.replicas[group].confirm_leadership().await.is_ok() {
                        return *id;
                    }
                }
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(PATIENCE, found).await.expect("a leader")
    }

    /// Proposes to the leader until a proposal succeeds.
    pub(super) async fn append(&self, at: u64) {
        loop {
            let leader = self.leader().await;
            match timeout(Duration::from_secs(2), self.replica(leader).propose(vec![command(at)])).await {
                Ok(Ok(_)) => return,
                Ok(Err(_)) | Err(_) => sleep(Duration::from_millis(10)).await,
            }
        }
    }

    /// Waits until these nodes have applied the same commands, the last of which is `last`, and returns them.
    pub(super) async fn agreed(&self, nodes: &[u64], last: u64) -> Vec<u64> {
        let agreed = async {
            loop {
                let journals: BTreeSet<Vec<u64>> = nodes.iter().map(|node| self.journal(*node)).collect();
                match journals.first() {
                    Some(journal) if journals.len() == 1 && journal.last() == Some(&last) => return journal.clone(),
                    Some(_) | None => sleep(Duration::from_millis(10)).await,
                }
            }
        };
        timeout(PATIENCE, agreed).await.expect("they agree")
    }

    /// Votes and pre-votes sent so far.
    pub(super) fn ballots(&self) -> usize {
        self.wires.values().map(|wire| wire.ballots.load(Ordering::Relaxed)).sum()
    }
}

/// The disk of a node that was killed.
pub(super) struct Dead(u64, FaultIo);

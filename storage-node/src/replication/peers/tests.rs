//! Links between nodes; the tests stand in for the cores. Which callers are refused and why, and what happens to
//! requests when a link is lost.

mod cores;
mod floor;

use std::pin::{Pin, pin};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::TcpListenerStream;
use ursula_common::GroupId;
use ursula_common::workers::Workers;
use ursula_proto::peer::v1::message::Body;
use ursula_proto::peer::v1::refused::Reason;
use ursula_proto::peer::v1::{Append, Ballot, Voted};
use ursula_proto::raft::v1::{Entry, Vote};
use ursula_proto::{Start, Starts, local, peer_server};
use ursula_wal::RecoveredGroup;

use super::*;
use crate::disk::data_dir::DataDir;
use crate::groups::directory::{Directory, Request};
use crate::platform::Platform;
use crate::server::service::PeerService;
use crate::{Formation, NodeConfig};

const CLUSTER: u128 = 7;
const PATIENCE: Duration = Duration::from_secs(30);

struct World {
    peers: Peers,
    service: PeerService,
    /// The mailbox of its core.
    mailbox: mpsc::Receiver<Request>,
}

fn node(id: u64, incarnation: u64, cluster: Option<u128>) -> World {
    let peers = Peers::new(NodeId(id), incarnation, cluster, Workers::here(), Metrics::new(1).expect("metrics"));
    let (sender, mailbox) = mpsc::channel(128);
    let service = PeerService::new(peers.clone(), Directory::new(4, vec![sender]), true);
    World { peers, service, mailbox }
}

impl World {
    fn address(&self, incarnation: u64) -> PeerAddress {
        PeerAddress::local("there", local(peer_server(self.service.clone())), incarnation)
    }

    /// The next requests to its groups.
    async fn requests(&mut self) -> Vec<InboundRequest> {
        let request = timeout(PATIENCE, self.mailbox.recv()).await.expect("in time");
        let Some(Request::Peers(requests)) = request else { panic!("no requests") };
        requests
    }
}

fn ballot(term: u64) -> Body {
    let vote = Some(Vote { term, node: 1, committed: false });
    Body::Vote(Ballot { vote, last: None, transfer: false })
}

fn granted() -> Body {
    Body::Voted(Voted { granted: true, ..Voted::default() })
}

async fn ask(peers: &Peers, to: u64, body: Body) -> Result<Body, PeerError> {
    let link = peers.link(NodeId(to), GroupId(1), Priority::Urgent)?;
    let room = link.reserve(0).await;
    link.send(GroupId(1), body, room).await
}

#[tokio::test(start_paused = true)]
async fn delivers_requests_and_replies() {
    let (one, mut two) = (node(1, 10, Some(CLUSTER)), node(2, 20, Some(CLUSTER)));
    one.peers.set(NodeId(2), two.address(20));
    let respond = async {
        let request = two.requests().await.pop().expect("a request");
        assert_eq!((request.from, request.group, &request.body), (NodeId(1), GroupId(1), &ballot(5)));
        request.reply.send(granted());
    };
    assert_eq!(tokio::join!(ask(&one.peers, 2, ballot(5)), respond).0, Ok(granted()));
}

/// Sends an entry to node 2, and checks that it arrives. Returns whether it was compressed.
async fn compresses(one: &World, two: &mut World) -> bool {
    let sent_bytes = || -> usize {
        let text = one.peers.0.metrics.registry.render();
        let value = text.lines().find_map(|line| line.strip_prefix("ursula_node_peer_sent_bytes_total "));
        value.expect("a metric").parse().expect("a number")
    };
    let before = sent_bytes();
    let entry = Entry { batch: Some(vec![7; 1000].into()), ..Entry::default() };
    let append = Body::Append(Append { entries: vec![entry], ..Append::default() });
    let link = one.peers.link(NodeId(2), GroupId(1), Priority::Bulk).expect("a link");
    drop(link.send(GroupId(1), append.clone(), link.reserve(1000).await));
    assert_eq!(two.requests().await[0].body, append);
    sent_bytes() - before < 1000
}

#[tokio::test(start_paused = true)]
async fn compresses_unless_both_nodes_name_the_same_zone() {
    for (from, to, expected) in [("", "", true), ("a", "", true), ("", "a", true), ("a", "b", true), ("a", "a", false)]
    {
        let one = node(1, 10, Some(CLUSTER));
        let mut two = node(2, 20, Some(CLUSTER));
        one.peers.set_zone(from.parse().ok());
        two.peers.set_zone(to.parse().ok());
        one.peers.set(NodeId(2), two.address(20));
        assert_eq!(compresses(&one, &mut two).await, expected, "from {from:?} to {to:?}");
    }
}

/// A node in the same zone answers like one that has returned to an earlier release.
#[tokio::test(start_paused = true)]
async fn negotiates_compression_again_for_each_connection() {
    let one = node(1, 10, Some(CLUSTER));
    let mut two = node(2, 20, Some(CLUSTER));
    one.peers.set_zone("a".parse().ok());
    one.peers.set(NodeId(2), two.address(20));
    assert!(compresses(&one, &mut two).await);
    for (zone, expected) in [("a", false), ("b", true)] {
        two.peers.set_zone(zone.parse().ok());
        // A refusal ends the connection.
        two.peers.join(CLUSTER + 1);
        let link = one.peers.link(NodeId(2), GroupId(1), Priority::Bulk).expect("a link");
        assert!(link.send(GroupId(1), ballot(1), link.reserve(0).await).await.is_err());
        two.peers.join(CLUSTER);
        sleep(PATIENCE).await;
        assert_eq!(compresses(&one, &mut two).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn batches_queued_requests_and_accepts_replies_in_any_order() {
    let (one, mut two) = (node(1, 10, Some(CLUSTER)), node(2, 20, Some(CLUSTER)));
    one.peers.set(NodeId(2), two.address(20));
    let link = one.peers.link(NodeId(2), GroupId(1), Priority::Bulk).expect("a link");
    let mut replies = Vec::new();
    for term in 0..5 {
        let room = link.reserve(0).await;
        replies.push(link.send(GroupId(1), ballot(term), room));
    }
    let requests = two.requests().await;
    assert_eq!(requests.len(), 5);
    for request in requests.into_iter().rev() {
        let Body::Vote(ballot) = request.body else { panic!("a vote") };
        request.reply.send(Body::Voted(Voted { vote: ballot.vote, ..Voted::default() }));
    }
    for (term, answer) in (0..5).zip(replies) {
        let Ok(Body::Voted(voted)) = answer.await else { panic!("a reply") };
        assert_eq!(voted.vote.expect("a vote").term, term, "each request gets its own reply");
    }
}

#[tokio::test(start_paused = true)]
async fn frames_are_bounded_in_bytes_and_requests() {
    let (one, mut two) = (node(1, 10, Some(CLUSTER)), node(2, 20, Some(CLUSTER)));
    one.peers.set(NodeId(2), two.address(20));
    let link = one.peers.link(NodeId(2), GroupId(1), Priority::Bulk).expect("a link");
    let mut replies = Vec::new();
    for _ in 0..5 {
        let room = link.reserve(400 << 10).await;
        replies.push(link.send(GroupId(1), ballot(0), room));
    }
    assert_eq!((two.requests().await.len(), two.requests().await.len()), (3, 2));
    let many = 3 * link::FRAME_MESSAGES_MAX;
    for _ in 0..many {
        let room = link.reserve(0).await;
        replies.push(link.send(GroupId(1), ballot(0), room));
    }
    let mut frames = Vec::new();
    while frames.iter().sum::<usize>() < many {
        frames.push(two.requests().await.len());
    }
    assert!(frames.iter().all(|requests| *requests <= link::FRAME_MESSAGES_MAX), "{frames:?}");
    assert!(frames.len() < many / 50, "{frames:?}");
}

#[tokio::test(start_paused = true)]
async fn queued_requests_are_bounded_in_bytes() {
    let one = node(1, 10, Some(CLUSTER));
    let two = node(2, 20, Some(CLUSTER));
    one.peers.set(NodeId(2), two.address(20));
    let link = one.peers.link(NodeId(2), GroupId(1), Priority::Bulk).expect("a link");
    let mut rooms = Vec::new();
    while let Some(room) = link.try_reserve(10 << 20) {
        rooms.push(room);
    }
    assert_eq!(rooms.len(), 6);
    assert!(timeout(Duration::from_secs(1), link.reserve(10 << 20)).await.is_err(), "the queue is full");
    rooms.pop();
    link.reserve(10 << 20).await;
}

#[tokio::test(start_paused = true)]
async fn refuses_wrong_callers_with_a_reason() {
    let two = node(2, 20, Some(CLUSTER));
    let newcomer = node(3, 30, None);
    let refusals = [
        (
            node(1, 10, Some(8)),
            two.address(20),
            "node 2 belongs to cluster 00000000000000000000000000000007, not to 00000000000000000000000000000008",
        ),
        (
            node(1, 10, Some(CLUSTER)),
            two.address(21),
            "node 2 has incarnation 0000000000000014, the caller expects 0000000000000015: a node with a new data directory joins under a new id (`ursula cluster replace-node`)",
        ),
        (node(1, 10, None), two.address(20), "this node has not joined a cluster yet"),
        (node(1, 10, Some(CLUSTER)), newcomer.address(30), "node 3 has not joined a cluster yet"),
        (
            node(1, 11, Some(CLUSTER)),
            two.address(20),
            "node 1 has incarnation 000000000000000b, the cluster knows it as 000000000000000a: a node with a new data directory joins under a new id (`ursula cluster replace-node`)",
        ),
    ];
    let one = node(1, 10, Some(CLUSTER));
    two.peers.set(NodeId(1), one.address(10));
    for (caller, address, sentence) in refusals {
        caller.peers.set(NodeId(2), address);
        // The first request fails with the attempt, later ones fail with the reason.
        sleep(Duration::from_millis(20)).await;
        let Err(PeerError::Unreachable(why)) = ask(&caller.peers, 2, ballot(1)).await else { panic!("{sentence}") };
        assert_eq!(&*why, sentence);
    }
    // An address that belongs to another node.
    one.peers.set(NodeId(4), two.address(20));
    sleep(Duration::from_millis(20)).await;
    let error = ask(&one.peers, 4, ballot(1)).await.expect_err("refused");
    assert_eq!(error.to_string(), "this is node 2, not node 4: check the address");
    let error = ask(&one.peers, 5, ballot(1)).await.expect_err("refused");
    assert_eq!(error.to_string(), "the address of node 5 is unknown");
}

#[tokio::test(start_paused = true)]
async fn closes_the_link_of_a_replaced_data_directory() {
    let (one, mut two) = (node(1, 10, Some(CLUSTER)), node(2, 20, Some(CLUSTER)));
    one.peers.set(NodeId(2), two.address(20));
    let respond = async { two.requests().await.pop().expect("a request").reply.send(granted()) };
    tokio::join!(ask(&one.peers, 2, ballot(5)), respond).0.expect("a reply");
    // For the cluster node 1 has another data directory now.
    two.peers.set(NodeId(1), one.address(11));
    assert_eq!(ask(&one.peers, 2, ballot(6)).await, Err(PeerError::Lost));
    let error = ask(&one.peers, 2, ballot(7)).await.expect_err("refused");
    assert!(error.to_string().starts_with("node 1 has incarnation"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn reconnects_to_a_new_address() {
    let (one, mut two) = (node(1, 10, Some(CLUSTER)), node(2, 20, Some(CLUSTER)));
    let old = node(2, 19, Some(CLUSTER));
    one.peers.set(NodeId(2), old.address(19));
    let link = one.peers.link(NodeId(2), GroupId(1), Priority::Urgent).expect("a link");
    let room = link.reserve(0).await;
    let lost = link.send(GroupId(1), ballot(1), room);
    sleep(Duration::from_secs(1)).await;
    one.peers.set(NodeId(2), two.address(20));
    assert_eq!(lost.await, Err(PeerError::Lost), "it was sent to the old address");
    let respond = async { two.requests().await.pop().expect("a request").reply.send(granted()) };
    assert_eq!(tokio::join!(ask(&one.peers, 2, ballot(5)), respond).0, Ok(granted()));
    one.peers.remove(NodeId(2));
    assert!(matches!(ask(&one.peers, 2, ballot(5)).await, Err(PeerError::Unreachable(_))));
}

#[tokio::test(start_paused = true)]
async fn refuses_a_request_that_was_dropped() {
    let (one, mut two) = (node(1, 10, Some(CLUSTER)), node(2, 20, Some(CLUSTER)));
    one.peers.set(NodeId(2), two.address(20));
    let respond = async { drop(two.requests().await) };
    let answer = tokio::join!(ask(&one.peers, 2, ballot(5)), respond).0;
    assert!(matches!(answer, Err(PeerError::Refused { reason: Reason::Unavailable, .. })), "{answer:?}");
}

/// A node that still answers probes is slow, not lost.
#[tokio::test(start_paused = true)]
async fn waits_for_a_slow_reply() {
    let (one, mut two) = (node(1, 10, Some(CLUSTER)), node(2, 20, Some(CLUSTER)));
    one.peers.set(NodeId(2), two.address(20));
    let began = Instant::now();
    let respond = async {
        let request = two.requests().await.pop().expect("a request");
        sleep(Duration::from_secs(60)).await;
        request.reply.send(granted());
    };
    assert_eq!(tokio::join!(ask(&one.peers, 2, ballot(5)), respond).0, Ok(granted()));
    assert!(began.elapsed() >= Duration::from_secs(60));
}

/// Over real sockets.
#[tokio::test]
async fn reconnects_after_a_restart() {
    let one = node(1, 10, Some(CLUSTER));
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    drop(listener);
    one.peers.set(
        NodeId(2),
        PeerAddress::remote(&address.to_string(), 20, Arc::new(ursula_proto::remote)).expect("an address"),
    );
    for life in 0..3 {
        // A runtime of its own, so that shutting it down ends the whole process.
        let process = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let process = process.expect("a runtime");
        process.spawn(async move {
            let mut two = node(2, 20, Some(CLUSTER));
            // The last process may not have released the port yet.
            let listener = loop {
                match TcpListener::bind(address).await {
                    Ok(listener) => break listener,
                    Err(_) => sleep(Duration::from_millis(10)).await,
                }
            };
            let server = tonic::transport::Server::builder().add_service(peer_server(two.service.clone()));
            tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
            loop {
                two.requests().await.into_iter().for_each(|request| request.reply.send(granted()));
            }
        });
        let reached = async {
            while ask(&one.peers, 2, ballot(life)).await != Ok(granted()) {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(PATIENCE, reached).await.expect("it is reachable");
        process.shutdown_background();
        let lost = async { while ask(&one.peers, 2, ballot(life)).await == Ok(granted()) {} };
        timeout(PATIENCE, lost).await.expect("it is unreachable");
    }
    assert!(PeerAddress::remote("no address", 1, Arc::new(ursula_proto::remote)).is_err());
}

/// Starts a node on a data directory.
fn node_on(id: u64, path: &std::path::Path) -> (World, DataDir) {
    let config = NodeConfig { node_id: id, cores: Some(1), disk_reserve_bytes: 0, ..NodeConfig::default() };
    let platform = Platform::system(Arc::new(ursula_common::clock::SystemClock));
    let (dir, _) =
        DataDir::open(&platform, path, &config, Formation::Member, crate::runtime::random).expect("it opens");
    let world = node(id, dir.identity().incarnation, Some(CLUSTER));
    world.peers.track_starts(dir.clone(), tokio::sync::watch::channel(false).0);
    (world, dir)
}

/// Ends a node as completely as its process would. A link that is still opening could learn of the next start, and count on.
async fn end(world: World, dir: DataDir) {
    let peers = Arc::downgrade(&world.peers.0);
    drop(world);
    while peers.strong_count() > 0 {
        sleep(Duration::from_millis(1)).await;
    }
    dir.runtime().finish().await;
    dir.release();
}

/// Grants every vote of node 1 at node 2, and returns the first reply or the final refusal.
async fn asks(one: &World, two: &mut World) -> Result<Body, PeerError> {
    let respond = async {
        loop {
            two.requests().await.into_iter().for_each(|request| request.reply.send(granted()))
        }
    };
    let ask = async {
        loop {
            match ask(&one.peers, 2, ballot(5)).await {
                Err(PeerError::Unreachable(why)) if !why.contains("outdated copy") => {}
                Err(PeerError::Lost) => {}
                answer => return answer,
            }
            sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! { answer = ask => answer, () = respond => unreachable!("it never ends") }
}

/// Not with `cp`: until its `exec`, a child process holds the locks that other tests have on their directories.
fn copy_folder(from: &std::path::Path, to: &std::path::Path) {
    std::fs::create_dir(to).expect("a folder");
    for entry in std::fs::read_dir(from).expect("a folder") {
        let entry = entry.expect("an entry");
        let copy = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_folder(&entry.path(), &copy);
        } else {
            std::fs::copy(entry.path(), copy).expect("a copy");
        }
    }
}

#[tokio::test]
async fn refuses_an_outdated_copy_until_it_recovers() {
    let folder = tempfile::tempdir().expect("a folder");
    let [old, path, other] = ["old", "one", "two"].map(|name| folder.path().join(name));
    let (mut two, kept) = node_on(2, &other);
    for life in 0..2 {
        let (one, dir) = node_on(1, &path);
        one.peers.set(NodeId(2), two.address(kept.identity().incarnation));
        assert_eq!(asks(&one, &mut two).await, Ok(granted()), "life {life}");
        end(one, dir).await;
        if life == 0 {
            copy_folder(&path, &old);
        }
    }
    // A restart does not help.
    for _ in 0..3 {
        let (one, dir) = node_on(1, &old);
        one.peers.set(NodeId(2), two.address(kept.identity().incarnation));
        let refused = asks(&one, &mut two).await.expect_err("refused");
        assert!(refused.to_string().contains("which had counted to 2"), "{refused}");
        let unsafe_start = one.peers.check_recovered(GroupId(1), &RecoveredGroup::default()).await;
        assert!(unsafe_start.is_err_and(|error| error.to_string().contains("is not accepted by the other nodes")));
        end(one, dir).await;
    }
    // At the known address the node learns that its copy is outdated, and recovers.
    let (one, dir) = node_on(1, &old);
    one.peers.set(NodeId(2), two.address(kept.identity().incarnation));
    assert_eq!(dir.doubted(GroupId(1)), None);
    two.peers.set(NodeId(1), one.address(dir.identity().incarnation));
    while dir.doubted(GroupId(1)).is_none() {
        sleep(Duration::from_millis(10)).await;
    }
    while asks(&one, &mut two).await.is_err() {}
    let waits = one.peers.check_recovered(GroupId(1), &RecoveredGroup::default()).await.expect_err("no leader");
    assert!(waits.to_string().contains("is an outdated copy (another node remembers a later start of it"), "{waits}");
}

/// A node on a new data directory, and the starts of a node that remembers a later start of that directory.
fn outdated_node(path: &std::path::Path) -> (World, DataDir, Starts) {
    let (world, dir) = node_on(1, path);
    world.peers.set(NodeId(2), node(2, 20, Some(CLUSTER)).address(20));
    let later = Start { number: 5, random: 1 };
    let reported = Starts { own: Vec::new(), seen: [(dir.identity().incarnation, later)].into() };
    (world, dir, reported)
}

/// Polls a merge once, and waits until its blocking part has ended. Returns whether the merge is complete.
async fn merge_halfway(merge: Pin<&mut impl Future>, dir: &DataDir) -> bool {
    let is_done = merge.now_or_never().is_some();
    dir.runtime().finish().await;
    assert!(dir.doubted(GroupId(1)).is_some());
    is_done
}

fn caller(from: u64) -> Handshake {
    let (version, version_min, from_incarnation) = (PROTOCOL.into(), PROTOCOL_MIN.into(), from * 10);
    Handshake { version, version_min, cluster: CLUSTER, from, from_incarnation, to: 1, to_incarnation: 0, start: None }
}

#[tokio::test]
async fn a_replica_that_starts_after_the_detection_does_not_end_the_process() {
    let folder = tempfile::tempdir().expect("a folder");
    let (one, dir, reported) = outdated_node(folder.path());
    let two = caller(2);
    let mut first = pin!(one.peers.merge_later_starts(&two, reported.clone()));
    let is_done = merge_halfway(first.as_mut(), &dir).await;
    one.peers.merge_later_starts(&caller(3), reported).await.expect("accepted");
    let waits = one.peers.check_recovered(GroupId(1), &RecoveredGroup::default()).await.expect_err("no leader");
    assert!(waits.to_string().contains("is an outdated copy"), "{waits}");
    if !is_done {
        first.await.expect("accepted");
    }
    assert_eq!(one.peers.end_reason(), None);
}

#[tokio::test]
async fn a_cancelled_call_still_ends_a_process_whose_replicas_run_on_a_copy() {
    let folder = tempfile::tempdir().expect("a folder");
    let (one, dir, reported) = outdated_node(folder.path());
    one.peers.check_recovered(GroupId(1), &RecoveredGroup::default()).await.expect("the replica starts");
    merge_halfway(pin!(one.peers.merge_later_starts(&caller(2), reported)), &dir).await;
    assert!(one.peers.end_reason().is_some_and(|reason| reason.contains("outdated copy")));
}

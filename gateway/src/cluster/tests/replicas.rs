//! Several nodes: which topology counts, and which node answers a read when the leader cannot.

use super::*;
use crate::cluster::pages::{Page, PageReader};
use crate::tests::{Mode, Role, Stored, nodes, topology_of};

const TEXT: &str = "text/plain";

struct Nodes {
    nodes: Vec<FakeNode>,
    cluster: Cluster,
    metrics: Arc<Metrics>,
}

impl Nodes {
    /// Three nodes; the first is the seed and the leader.
    async fn new() -> Nodes {
        let (nodes, connect) = nodes(3);
        let metrics = crate::tests::metrics();
        let cluster = Cluster::start(vec![nodes[0].seed()], connect, None, 1, TIMEOUT, usize::MAX, metrics.clone());
        let nodes = Nodes { nodes, cluster, metrics };
        nodes.announce(&topology_of(1, &[1, 2, 3], Some(1), 1));
        for node in [2, 3] {
            nodes.node(node).play(Role::Follows { leader: Some(1), term: 1 });
        }
        quiet().await;
        nodes
    }

    fn node(&self, node: usize) -> &FakeNode {
        &self.nodes[node - 1]
    }

    fn announce(&self, topology: &v1::Topology) {
        self.nodes.iter().for_each(|node| node.announce(topology.clone()));
    }

    /// A stream that is identical at all nodes.
    fn store(&self) -> Arc<Stored> {
        let stored = self.node(1).store("stream", TEXT);
        for node in [2, 3] {
            self.node(node).put("stream", stored.clone());
        }
        stored
    }

    /// A stream of which the followers have applied less.
    fn store_lagging(&self, all: &[u8], applied: &[u8]) -> Arc<Stored> {
        let stored = self.node(1).store("stream", TEXT);
        stored.append(all);
        for node in [2, 3] {
            let lagging = self.node(node).store("stream", TEXT);
            if !applied.is_empty() {
                lagging.append(applied);
            }
        }
        stored
    }

    async fn page(&self, from: ReadFrom) -> Result<Page, Error> {
        let pages = PageReader::new(self.cluster.clone(), 64 << 20, Duration::from_secs(1), metrics::Counter::noop());
        pages.read(&key(), from, false).await
    }

    /// The nodes whose topology the gateway follows.
    fn watched(&self) -> Vec<u64> {
        let watched = self.nodes.iter().filter(|node| node.watchers() > 0);
        watched.map(|node| node.id().0).collect()
    }

    fn version(&self) -> u64 {
        self.cluster.0.views.get().version()
    }

    fn counter(&self, name: &str) -> u64 {
        let text = self.metrics.registry.render();
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("no metric {name}"))
    }
}

fn at(offset: u64) -> ReadFrom {
    ReadFrom::At(Offset(offset))
}

#[tokio::test(start_paused = true)]
async fn follows_another_node_when_one_dies_or_freezes() {
    let nodes = Nodes::new().await;
    assert_eq!(nodes.watched(), [1]);
    assert!(nodes.cluster.is_ready());
    nodes.node(1).turn(Mode::Dead);
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(nodes.watched(), [2], "not the seed");
    assert!(nodes.cluster.is_ready());
    nodes.node(2).turn(Mode::Frozen);
    tokio::time::sleep(Duration::from_millis(3500)).await;
    assert_eq!(nodes.watched(), [3]);
    nodes.node(3).announce(topology_of(2, &[2, 3], Some(3), 2));
    quiet().await;
    assert_eq!(nodes.version(), 2);
    // Keep-alive messages are enough.
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(nodes.watched(), [3]);
    assert!(nodes.cluster.is_ready());
    // Without a reachable node the gateway is not ready until a node returns.
    nodes.node(3).turn(Mode::Dead);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(nodes.cluster.is_ready(), "a short outage changes nothing");
    tokio::time::sleep(Duration::from_millis(1010)).await;
    assert!(!nodes.cluster.is_ready());
    nodes.node(2).turn(Mode::Alive);
    nodes.node(2).announce(topology_of(2, &[2, 3], Some(3), 2));
    tokio::time::sleep(Duration::from_secs(8)).await;
    assert!(nodes.cluster.is_ready());
}

#[tokio::test(start_paused = true)]
async fn does_not_follow_a_node_with_a_stale_topology() {
    let nodes = Nodes::new().await;
    nodes.node(1).announce(topology_of(5, &[1, 2, 3], Some(1), 1));
    nodes.node(3).announce(topology_of(6, &[1, 2, 3], Some(1), 1));
    quiet().await;
    nodes.node(1).turn(Mode::Dead);
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!((nodes.watched(), nodes.version()), (vec![3], 6));
}

#[tokio::test(start_paused = true)]
async fn accepts_an_older_topology_when_all_nodes_report_it() {
    let nodes = Nodes::new().await;
    nodes.announce(&topology_of(50, &[1, 2, 3], Some(1), 9));
    quiet().await;
    let anew = topology_of(2, &[1, 2], Some(2), 1);
    nodes.announce(&anew);
    quiet().await;
    assert_eq!(nodes.version(), 50);
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(nodes.version(), 2);
    assert!(nodes.cluster.is_ready());
}

#[tokio::test(start_paused = true)]
async fn asks_another_node_when_a_group_is_leaderless() {
    let mut nodes = Nodes::new().await;
    let mut lanes = Vec::new();
    for node in &mut nodes.nodes {
        lanes.push(node.lane(10).await);
    }
    // Node 1 is partitioned from the other nodes, but not from the gateway.
    let later = topology_of(1, &[1, 2, 3], Some(2), 2);
    nodes.node(2).announce(later.clone());
    nodes.node(3).announce(later);
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(nodes.watched(), [1]);
    let cluster = nodes.cluster.clone();
    let op = tokio::spawn(async move { cluster.submit(&delete()).await });
    let started = Instant::now();
    while !op.is_finished() && started.elapsed() < TIMEOUT {
        for (node, lane) in lanes.iter_mut().enumerate() {
            let sent = tokio::select! {
                biased;
                frame = lane.frame() => frame.expect("a frame"),
                () = quiet() => continue,
            };
            // Only node 2 knows the leader.
            let done = node == 1 && nodes.watched() == [2];
            let result = if done { Ok(Reply::Done) } else { Err(Error::NOT_HERE) };
            sent.iter().for_each(|op| lane.answer_op(op, result.clone()));
        }
    }
    assert_eq!(op.await.expect("no panic"), Ok(Reply::Done));
}

#[tokio::test(start_paused = true)]
async fn takes_no_topology_from_a_node_below_the_floor() {
    let node = FakeNode::new();
    node.be_below_floor(true);
    let reason = node.link().check_release().await.expect_err("the node is too old");
    assert!(reason.contains("upgrade all servers to 0.5.0 first"), "{reason}");

    let connect = Arc::new(ursula_proto::remote);
    let cluster = Cluster::start(vec![node.seed()], connect, None, 1, TIMEOUT, usize::MAX, crate::tests::metrics());
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(!cluster.0.views.get().is_known());

    node.be_below_floor(false);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(cluster.is_ready());
}

#[tokio::test(start_paused = true)]
async fn reads_of_the_tail_wait_for_a_leader() {
    let nodes = Nodes::new().await;
    let stored = nodes.store();
    stored.append(b"bytes");
    // A hint leads to the new leader at once.
    nodes.node(1).play(Role::Follows { leader: Some(2), term: 2 });
    nodes.node(2).play(Role::Leads);
    let started = Instant::now();
    assert_eq!(nodes.cluster.describe(&key()).await, stored.info().try_into());
    assert_eq!(started.elapsed(), Duration::ZERO);
    assert_eq!(nodes.counter("ursula_gateway_reads_not_leader_total"), 1);
    nodes.cluster.describe(&key()).await.expect("a stream");
    assert_eq!(nodes.counter("ursula_gateway_reads_not_leader_total"), 1, "the hint is remembered");

    // No leader for a while.
    nodes.node(2).play(Role::Follows { leader: None, term: 2 });
    let describe = tokio::spawn({
        let cluster = nodes.cluster.clone();
        async move { cluster.describe(&key()).await }
    });
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(!describe.is_finished());
    let asked = nodes.counter("ursula_gateway_reads_not_leader_total");
    assert!((10..=170).contains(&asked), "{asked} times in a second");
    nodes.node(3).play(Role::Leads);
    let since = Instant::now();
    describe.await.expect("no panic").expect("a stream");
    assert!(since.elapsed() < Duration::from_millis(60), "{:?}", since.elapsed());
    // No leader until the deadline.
    nodes.node(3).play(Role::Follows { leader: None, term: 3 });
    let started = Instant::now();
    assert_eq!(nodes.cluster.describe(&key()).await, Err(Error::Unavailable));
    assert_eq!(started.elapsed().as_secs(), TIMEOUT.as_secs());
}

#[tokio::test(start_paused = true)]
async fn a_replica_serves_stale_reads_but_never_the_tail() {
    for mode in [Mode::Dead, Mode::Frozen] {
        let nodes = Nodes::new().await;
        nodes.store_lagging(b"0123456789", b"01234");
        let whole = nodes.page(ReadFrom::Start).await.expect("a page");
        assert_eq!((whole.pieces.concat(), whole.up_to_date()), (b"0123456789".to_vec(), true));
        nodes.node(1).turn(mode);
        let started = Instant::now();
        for from in [1, 2] {
            let page = nodes.page(at(from)).await.expect("a page");
            assert_eq!(page.pieces.concat(), b"01234"[from as usize..]);
            assert!(!page.up_to_date() && !page.closed(), "there may be more");
        }
        assert!(started.elapsed() <= Duration::from_millis(1100), "{:?}", started.elapsed());
        // A replica does not answer beyond what it has applied, or where the tail is.
        for from in [at(5), at(7), ReadFrom::Now, ReadFrom::Start] {
            assert_eq!(nodes.page(from).await.expect_err("no page"), Error::Unavailable, "{from:?}");
        }
        // Not even for a stream that it considers closed.
        nodes.node(2).put("stream", closed());
        nodes.node(3).put("stream", closed());
        let page = nodes.page(at(1)).await.expect("a page");
        assert_eq!((page.pieces.concat(), page.up_to_date(), page.closed()), (b"nd".to_vec(), false, false));
        assert_eq!(nodes.page(at(3)).await.expect_err("no page"), Error::Unavailable);
        // Everything works again with a leader.
        nodes.node(1).turn(Mode::Alive);
        assert!(nodes.page(at(5)).await.expect("a page").up_to_date());
        assert!(nodes.page(ReadFrom::Now).await.expect("a page").up_to_date());
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_its_bytes_directs_reads_to_a_replica() {
    let nodes = Nodes::new().await;
    let stored = nodes.store_lagging(b"0123456789", b"01234");
    stored.damage(Error::Unavailable);
    let page = nodes.page(ReadFrom::Start).await.expect("a page");
    assert_eq!((page.pieces.concat(), page.up_to_date()), (b"01234".to_vec(), false));
    // The replicas still have the trimmed bytes.
    stored.trim(3);
    let page = nodes.page(ReadFrom::Start).await.expect("a page");
    assert_eq!((page.pieces.concat(), page.info.earliest_at_least()), (b"34".to_vec(), Offset(3)));
    let gone = nodes.page(ReadFrom::At(Offset::ZERO)).await.expect_err("no page");
    assert_eq!(gone, Error::OffsetGone { earliest: Offset(3).into(), snapshot: None });
    // The replicas still have the previous incarnation.
    stored.replace();
    stored.append(b"another");
    stored.damage(Error::Unavailable);
    assert_eq!(nodes.page(ReadFrom::Start).await.expect_err("no page"), Error::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn asks_every_replica_once_for_bytes_that_the_store_lost() {
    let nodes = Nodes::new().await;
    let stored = nodes.store_lagging(b"0123456789", b"01234");
    let damaged = Error::HistoryDamaged { from: Offset(2).into(), until: Offset(7).into(), is_lost: false };
    stored.damage(damaged.clone());
    // A replica still has the bytes.
    let page = nodes.page(at(2)).await.expect("a page");
    assert_eq!((page.pieces.concat(), page.up_to_date()), (b"234".to_vec(), false));
    // No replica has the bytes, and none is asked again.
    let started = Instant::now();
    assert_eq!(nodes.page(at(6)).await.expect_err("no page"), damaged);
    assert!(started.elapsed() < Duration::from_millis(100), "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn names_the_store_if_no_replica_can_do_without_it() {
    let nodes = Nodes::new().await;
    nodes.store_lagging(b"0123456789", b"01234").damage(Error::StoreUnavailable);
    assert_eq!(nodes.page(at(2)).await.expect("a replica has the bytes").pieces.concat(), b"234");
    let started = Instant::now();
    assert_eq!(nodes.page(at(6)).await.expect_err("no page"), Error::StoreUnavailable);
    assert!(started.elapsed() >= Duration::from_secs(1), "the read waits for the store");
}

fn closed() -> Arc<Stored> {
    let stored = FakeNode::numbered(9).store("stream", TEXT);
    stored.append(b"end");
    stored.close();
    stored
}

#[tokio::test(start_paused = true)]
async fn hedges_a_read_after_the_delay() {
    let nodes = Nodes::new().await;
    let stored = nodes.store();
    stored.append(b"bytes");
    for _ in 0..10 {
        nodes.page(at(0)).await.expect("a page");
    }
    assert_eq!(nodes.counter("ursula_gateway_reads_hedged_total"), 0);
    // The leader answers in the end, and the first answer counts.
    nodes.node(1).turn(Mode::Frozen);
    let page = tokio::spawn({
        let cluster = nodes.cluster.clone();
        async move { cluster.describe(&key()).await }
    });
    tokio::time::sleep(Duration::from_millis(1200)).await;
    assert!((1..=4).contains(&nodes.counter("ursula_gateway_reads_hedged_total")));
    nodes.node(1).turn(Mode::Alive);
    page.await.expect("no panic").expect("a stream");
}

const MINUTE: Duration = Duration::from_secs(60);

#[tokio::test(start_paused = true)]
async fn a_slow_read_with_progress_is_neither_hedged_nor_ended() {
    let nodes = Nodes::new().await;
    nodes.store_lagging(b"bytes", b"bytes").slow_down(MINUTE);
    assert!(nodes.page(at(1)).await.expect("a page").up_to_date());
    assert_eq!(nodes.counter("ursula_gateway_reads_hedged_total"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_slow_read_leaves_a_node_whose_progress_ends() {
    for (mode, delay_ms) in [(Mode::Dead, 0), (Mode::Frozen, 500)] {
        let nodes = Nodes::new().await;
        nodes.store_lagging(b"bytes", b"bytes").slow_down(MINUTE);
        let fail = async {
            tokio::time::sleep(MINUTE / 2).await;
            nodes.node(1).turn(mode);
            Instant::now()
        };
        let (page, failed_at) = tokio::join!(nodes.page(at(1)), fail);
        assert_eq!(page.expect("a page of a follower").pieces.concat(), b"ytes");
        assert!(failed_at.elapsed() <= Duration::from_millis(delay_ms), "{mode:?}: {:?}", failed_at.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_read_that_always_fails_after_some_progress_ends() {
    let nodes = Nodes::new().await;
    let stored = nodes.store_lagging(b"bytes", b"");
    stored.slow_down(TIMEOUT / 2);
    stored.damage(Error::StoreUnavailable);
    let page = tokio::time::timeout(2 * TIMEOUT, nodes.page(at(1))).await.expect("an end");
    assert_eq!(page.expect_err("no page"), Error::StoreUnavailable);
}

#[tokio::test(start_paused = true)]
async fn a_route_with_late_pings_stays_while_it_delivers_responses() {
    let (nodes, connect) = nodes(3);
    let cluster = Cluster::start(vec![nodes[0].seed()], connect, None, 1, TIMEOUT, usize::MAX, crate::tests::metrics());
    let id = ursula_proto::cluster_id_bytes(ursula_common::ClusterId(7));
    nodes[0].announce(v1::Topology { cluster: id, ..topology_of(1, &[1, 2, 3], Some(1), 1) });
    quiet().await;

    let (busy, views) = (nodes[1].id(), &cluster.0.views);
    nodes[1].turn(Mode::Frozen);
    for _ in 0..50 {
        views.get().link(busy).expect("a link").count_response();
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert_eq!(views.get().via(busy), None);
    }

    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(views.get().via(busy).is_some());
}

/// The node that serves a feed after node 2 has failed to, while the leader is frozen.
async fn next_node_of_a_feed(is_elected_meanwhile: bool) -> NodeId {
    let nodes = Nodes::new().await;
    let (group, cluster) = (GroupId(1), &nodes.cluster);
    let failed = TailSource { group, node: NodeId(2), via: None, leader: cluster.leader(group) };
    nodes.node(1).turn(Mode::Frozen);

    let wanted = WantedChanges { selections: Arc::default(), after: None, until: 0, without_data: true };
    let elect = async {
        quiet().await;
        if is_elected_meanwhile {
            cluster.0.views.observe_claim(group, NodeId(2), 2);
        }
    };
    let (feed, ()) = tokio::join!(cluster.follow(group, &wanted, Some(failed)), elect);

    feed.expect("a feed").source.node
}

#[tokio::test(start_paused = true)]
async fn a_feed_avoids_the_node_that_failed_unless_it_is_elected() {
    assert_eq!(next_node_of_a_feed(false).await, NodeId(3));
    assert_eq!(next_node_of_a_feed(true).await, NodeId(2));
}

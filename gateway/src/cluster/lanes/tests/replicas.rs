//! Several nodes, whose leader changes, dies, freezes or gives wrong hints: every op is applied once, and soon.

use parking_lot::Mutex;
use ursula_common::ClusterId;
use ursula_common::verb::{Create, ForkFrom, Lifetime, Retention};
use ursula_proto::to_status;

use super::*;
use crate::tests::{Mode, nodes, topology_of};

/// The time to find a node that answers: pauses between probes, and ticks.
const SOON: Duration = Duration::from_millis(400);

/// Three nodes with a replica each, and their lanes.
struct Cluster {
    nodes: Vec<FakeNode>,
    lanes: Vec<FakeLane>,
    views: SharedView,
    gateway: Lanes,
}

impl Cluster {
    /// Node 1 leads in term 1.
    async fn new() -> Cluster {
        Cluster::with(topology_of(1, &[1, 2, 3], Some(1), 1)).await
    }

    async fn with(topology: v1::Topology) -> Cluster {
        let (mut nodes, connect) = nodes(3);
        let views = SharedView::new(connect);
        views.merge(&topology, &nodes[0].link()).expect("a topology");
        let gateway = start(views.clone());
        let mut lanes = Vec::new();
        for node in &mut nodes {
            lanes.push(node.lane(1000).await);
        }
        Cluster { nodes, lanes, views, gateway }
    }

    fn announce(&self, topology: &v1::Topology) {
        self.views.merge(topology, &self.nodes[0].link()).expect("a topology");
    }

    fn submit(&self, op: Op) -> JoinHandle<OpResult> {
        self.submit_to(GROUP, op)
    }

    fn submit_to(&self, group: GroupId, op: Op) -> JoinHandle<OpResult> {
        let (gateway, deadline) = (self.gateway.clone(), Instant::now() + PATIENCE);
        tokio::spawn(async move { gateway.submit((group, SessionClass::of(&op)), 0, &op, deadline).await })
    }

    /// Receives the ops that arrive at a node until none is left.
    async fn sent(&mut self, node: usize) -> Vec<SentOp> {
        frames(&mut self.lanes[node - 1]).await.concat()
    }

    /// The next op that arrives at a node, and how long it took.
    async fn next(&mut self, node: usize) -> (SentOp, Duration) {
        let asked_at = Instant::now();
        let frame = self.lanes[node - 1].frame().await.expect("a frame");
        (frame[0].clone(), asked_at.elapsed())
    }

    fn answer(&self, node: usize, op: &SentOp, result: OpResult) {
        self.lanes[node - 1].answer_op(op, result);
    }

    /// Breaks the connections of a node.
    fn kill(&mut self, node: usize) {
        self.nodes[node - 1].turn(Mode::Dead);
    }
}

fn not_leader(leader: Option<u64>, term: u64) -> OpResult {
    Err(Error::NotLeader { leader: leader.map(NodeId), term })
}

async fn all(callers: Vec<JoinHandle<OpResult>>) -> Vec<OpResult> {
    let mut results = Vec::new();
    for caller in callers {
        results.push(crate::tests::within(caller).await.expect("no panic"));
    }
    results
}

/// Ops without their acknowledged floor.
fn core<'a>(ops: impl IntoIterator<Item = &'a SentOp>) -> Vec<(u32, u64, u64, Bytes)> {
    ops.into_iter().map(|op| (op.group, op.session, op.seq, op.op.clone())).collect()
}

#[tokio::test(start_paused = true)]
async fn resends_ops_of_a_dead_leader_unchanged_to_its_successor() {
    let mut cluster = Cluster::new().await;
    let callers: Vec<_> = (0..4).map(|bytes| cluster.submit(append(bytes))).collect();
    let sent = cluster.sent(1).await;
    assert_eq!(sent.len(), 4);
    cluster.answer(1, &sent[1], answer(1));
    quiet().await;
    cluster.kill(1);
    // Without a leader a single op probes the replicas.
    let mut probes = 0;
    let searching = Instant::now();
    while searching.elapsed() < Duration::from_secs(1) {
        for node in [2, 3] {
            for op in cluster.sent(node).await {
                assert_eq!(core([&op]), core(&sent[..1]));
                cluster.answer(node, &op, not_leader(Some(1), 1));
                probes += 1;
            }
        }
    }
    assert!((10..=60).contains(&probes), "{probes} probes in a second");
    // The last refusal must not arrive after the election.
    quiet().await;
    cluster.announce(&topology_of(1, &[1, 2, 3], Some(3), 2));
    let again = cluster.sent(3).await;
    assert_eq!(core(&again), core([&sent[0], &sent[2], &sent[3]]));
    for op in &again {
        cluster.answer(3, op, answer(op.seq));
    }
    assert_eq!(all(callers).await, [0, 1, 2, 3].map(answer));
}

#[tokio::test(start_paused = true)]
async fn follows_a_leader_hint_at_once() {
    let mut cluster = Cluster::new().await;
    let caller = cluster.submit(append(1));
    let sent = cluster.sent(1).await;
    cluster.answer(1, &sent[0], not_leader(Some(3), 2));
    let (again, took) = cluster.next(3).await;
    assert_eq!((core([&again]), took), (core(&sent), Duration::ZERO));
    cluster.answer(3, &again, answer(7));
    assert_eq!(caller.await.expect("no panic"), answer(7));
    // The next op goes to the new leader at once.
    let caller = cluster.submit(append(1));
    let (next, took) = cluster.next(3).await;
    assert_eq!((next.seq, next.acked, took), (1, 1, Duration::ZERO));
    cluster.answer(3, &next, answer(8));
    assert_eq!(caller.await.expect("no panic"), answer(8));
}

#[tokio::test(start_paused = true)]
async fn returns_to_a_new_leader_that_refuses_every_op() {
    let mut cluster = Cluster::new().await;
    let caller = cluster.submit(append(1));
    let (sent, _) = cluster.next(1).await;
    cluster.answer(1, &sent, not_leader(Some(3), 2));

    // The successor is still a candidate. It then wins the same term.
    let (early, _) = cluster.next(3).await;
    cluster.answer(3, &early, not_leader(None, 2));
    quiet().await;
    cluster.announce(&topology_of(1, &[1, 2, 3], Some(3), 2));

    while !caller.is_finished() {
        for (node, result) in [(1, not_leader(Some(3), 2)), (2, not_leader(Some(3), 2)), (3, Err(Error::WritesStopped))]
        {
            cluster.sent(node).await.iter().for_each(|op| cluster.answer(node, op, result.clone()));
        }
    }
    assert_eq!(caller.await.expect("no panic"), Err(Error::WritesStopped));
}

#[tokio::test(start_paused = true)]
async fn probes_the_other_replicas_without_a_hint() {
    let mut cluster = Cluster::new().await;
    let callers: Vec<_> = (0..3).map(|_| cluster.submit(append(1))).collect();
    let sent = cluster.sent(1).await;
    let refused_at = Instant::now();
    sent.iter().for_each(|op| cluster.answer(1, op, not_leader(None, 2)));
    // Node 2 does not lead either; node 3 does.
    let (scout, _) = cluster.next(2).await;
    cluster.answer(2, &scout, not_leader(None, 2));
    let (scout, _) = cluster.next(3).await;
    assert_eq!(core([&scout]), core(&sent[..1]));
    cluster.answer(3, &scout, answer(0));
    let rest = cluster.sent(3).await;
    assert_eq!(core(&rest), core(&sent[1..]));
    assert!(refused_at.elapsed() < SOON, "{:?}", refused_at.elapsed());
    rest.iter().for_each(|op| cluster.answer(3, op, answer(op.seq)));
    assert_eq!(all(callers).await, [0, 1, 2].map(answer));
    assert_eq!(cluster.views.get().placement(GROUP).and_then(|group| group.leader), Some(NodeId(3)));
}

#[tokio::test(start_paused = true)]
async fn moves_ops_away_from_a_frozen_leader() {
    let mut cluster = Cluster::new().await;
    let mut callers = vec![cluster.submit(append(1)), cluster.submit(append(2))];
    let sent = cluster.sent(1).await;
    cluster.nodes[0].turn(Mode::Frozen);
    let frozen_at = Instant::now();
    let mut moved = Vec::new();
    while moved.len() < 3 {
        // New ops keep arriving.
        if callers.len() < 3 {
            callers.push(cluster.submit(append(3)));
        }
        for op in cluster.sent(2).await {
            cluster.answer(2, &op, answer(op.seq));
            moved.push(op);
        }
        for op in cluster.sent(3).await {
            cluster.answer(3, &op, not_leader(Some(1), 1));
        }
    }
    assert!(frozen_at.elapsed() < Duration::from_millis(500) + SOON, "{:?}", frozen_at.elapsed());
    assert_eq!(core(&moved[..2]), core(&sent));
    assert_eq!(all(callers).await, [0, 1, 2].map(answer));
    // The replies of the frozen node arrive when it thaws, and are ignored.
    cluster.nodes[0].turn(Mode::Alive);
    cluster.answer(1, &sent[0], not_leader(None, 0));
    cluster.answer(1, &sent[1], answer(99));
    let caller = cluster.submit(append(1));
    let (next, took) = cluster.next(2).await;
    assert_eq!((next.seq, took), (3, Duration::ZERO));
    cluster.answer(2, &next, answer(3));
    assert_eq!(caller.await.expect("no panic"), answer(3));
}

#[tokio::test(start_paused = true)]
async fn a_slow_leader_keeps_its_ops() {
    let mut cluster = Cluster::new().await;
    let callers: Vec<_> = (0..50).map(|_| cluster.submit(append(1))).collect();
    let sent = cluster.sent(1).await;
    let slow_since = Instant::now();
    let mut probes = 0;
    while slow_since.elapsed() < Duration::from_secs(5) {
        for node in [2, 3] {
            for op in cluster.sent(node).await {
                cluster.answer(node, &op, not_leader(Some(1), 1));
                probes += 1;
            }
        }
    }
    assert!((2..=25).contains(&probes), "{probes} probes in five seconds");
    assert_eq!(cluster.sent(1).await, [], "an op is not repeated at the same node");
    sent.iter().for_each(|op| cluster.answer(1, op, answer(op.seq)));
    assert_eq!(all(callers).await, (0..50).map(answer).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn a_large_op_stays_at_a_slow_leader_until_a_successor_is_known() {
    let mut cluster = Cluster::new().await;
    let caller = cluster.submit(append(1 << 20));
    let sent = cluster.sent(1).await;

    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!((cluster.sent(2).await, cluster.sent(3).await), (vec![], vec![]));

    cluster.views.observe_claim(GROUP, NodeId(3), 2);
    let moved = cluster.sent(3).await;
    assert_eq!(core(&moved), core(&sent));

    cluster.answer(3, &moved[0], answer(0));
    assert_eq!(all(vec![caller]).await, [answer(0)]);
}

#[tokio::test(start_paused = true)]
async fn probes_stay_within_the_credit_of_a_lane() {
    let mut cluster = Cluster::new().await;
    cluster.submit(append(15 << 20));
    let sent = cluster.sent(1).await;

    cluster.answer(1, &sent[0], not_leader(None, 2));
    tokio::time::sleep(Duration::from_secs(9)).await;
    assert_eq!(cluster.sent(2).await.len(), 4, "the credit is 64 MiB");
}

#[tokio::test(start_paused = true)]
async fn circular_hints_are_followed_at_a_limited_rate() {
    let mut cluster = Cluster::new().await;
    let callers = vec![cluster.submit(append(1)), cluster.submit(append(1))];
    let (mut term, mut attempts) = (1, 0);
    while !callers.iter().all(JoinHandle::is_finished) {
        for node in [1, 2, 3] {
            for op in cluster.sent(node).await {
                term += 1;
                attempts += 1;
                cluster.answer(node, &op, not_leader(Some(node as u64 % 3 + 1), term));
            }
        }
    }
    assert!((10 * 20..=10 * 120).contains(&attempts), "{attempts} attempts in ten seconds");
    assert_eq!(all(callers).await, [Err(Error::Unavailable), Err(Error::Unavailable)], "no node applied it");
}

#[tokio::test(start_paused = true)]
async fn a_refusal_is_final_only_without_unknown_attempts() {
    let mut cluster = Cluster::new().await;
    let (first, second) = (cluster.submit(append(1)), cluster.submit(append(2)));
    let sent = cluster.sent(1).await;
    cluster.answer(1, &sent[1], Err(Error::Overloaded));
    assert_eq!(second.await.expect("no panic"), Err(Error::Overloaded), "only one attempt, which was refused");
    cluster.kill(1);
    cluster.announce(&topology_of(1, &[1, 2, 3], Some(2), 2));
    for _ in 0..3 {
        let (op, _) = cluster.next(2).await;
        assert_eq!(core([&op]), core(&sent[..1]));
        cluster.answer(2, &op, Err(Error::Overloaded));
    }
    // An unknown outcome is not final either.
    let (op, took) = cluster.next(2).await;
    assert!((Duration::from_millis(10)..Duration::from_millis(100)).contains(&took), "{took:?}");
    cluster.answer(2, &op, Err(Error::OutcomeUnknown));
    let (op, _) = cluster.next(2).await;
    cluster.answer(2, &op, answer(5));
    assert_eq!(first.await.expect("no panic"), answer(5));

    // Until the deadline, since the dead leader may have applied the op.
    let caller = cluster.submit(append(3));
    cluster.next(2).await;
    cluster.kill(2);
    let started = Instant::now();
    while !caller.is_finished() {
        for op in cluster.sent(3).await {
            cluster.answer(3, &op, Err(Error::MemoryFull));
        }
    }
    assert_eq!(caller.await.expect("no panic"), Err(Error::OutcomeUnknown));
    assert!(started.elapsed() < PATIENCE + Duration::from_millis(100));
}

#[tokio::test(start_paused = true)]
async fn closes_the_lane_of_a_removed_node() {
    let mut cluster = Cluster::new().await;
    let caller = cluster.submit(append(1));
    let sent = cluster.sent(1).await;
    cluster.announce(&topology_of(2, &[2, 3], Some(2), 2));
    let again = cluster.sent(2).await;
    assert_eq!(core(&again), core(&sent));
    assert_eq!(cluster.lanes[0].frame().await, None, "the lane is closed");
    cluster.answer(2, &again[0], answer(1));
    assert_eq!(caller.await.expect("no panic"), answer(1));
    // An older topology does not bring the node back.
    cluster.announce(&topology_of(1, &[1, 2, 3], Some(1), 1));
    quiet().await;
    assert_eq!(cluster.nodes[0].lane_calls().len(), 0);
    cluster.announce(&topology_of(3, &[1, 2, 3], Some(2), 2));
    cluster.nodes[0].lane_call().await;
}

#[tokio::test(start_paused = true)]
async fn a_stuck_group_does_not_delay_others() {
    let mut topology = topology_of(1, &[1, 2, 3], Some(1), 1);
    topology.groups.push(v1::Group { id: 2, replicas: vec![1, 2, 3], leader: Some(1), term: 1 });
    let mut cluster = Cluster::with(topology).await;
    let (other, fork) = (GroupId(2), Op::Create(forked()));
    let slow = cluster.submit_to(other, fork);
    let (slow_op, _) = cluster.next(1).await;
    let stuck: Vec<_> = (0..2000).map(|_| cluster.submit(append(1))).collect();
    let sent = cluster.sent(1).await.len();
    assert!((500..900).contains(&sent), "{sent} ops of one group use a credit of 1000");
    // More ops than a session has results, while the first op of the group waits for another group.
    for round in 0..100 {
        let callers: Vec<_> = (0..100).map(|_| cluster.submit_to(other, append(1))).collect();
        let mut done = 0;
        while done < 100 {
            let (sent, waited) = (cluster.lanes[0].frame().await.expect("a frame"), Instant::now());
            for op in &sent {
                assert_eq!((op.group, waited.elapsed()), (other.0, Duration::ZERO), "in round {round}");
                cluster.answer(1, op, answer(op.seq));
            }
            done += sent.len();
        }
        assert!(all(callers).await.iter().all(|result| matches!(result, Err(Error::StaleEpoch { .. }))));
    }
    cluster.answer(1, &slow_op, answer(1));
    assert_eq!(slow.await.expect("no panic"), answer(1));
    assert!(stuck.iter().all(|caller| !caller.is_finished()));
}

fn forked() -> Create {
    let key = |name| StreamKey::parse("default", name).expect("a name");
    Create {
        key: key("fork"),
        content_type: None,
        lifetime: Lifetime::Forever,
        closed: false,
        body: Bytes::new(),
        fork: Some(Box::new(ForkFrom { source: key("source"), offset: None, sub_offset: 0 })),
        numbered: true,
        trimmed_bytes: 0,
        attributes: None,
        retention: Retention::default(),
    }
}

/// The address may belong to another node by the time that a connection to it is open.
#[tokio::test(start_paused = true)]
async fn reconnects_when_the_address_belongs_to_another_node() {
    let [mut meant, mut other, third] = [1, 2, 3].map(FakeNode::numbered);
    let ways = Mutex::new(vec![meant.channel(), other.channel()]);
    let views = SharedView::new(Arc::new(move |_| Ok(ways.lock().pop().expect("two are enough"))));
    let cluster = ursula_proto::cluster_id_bytes(ClusterId(1));
    let topology = v1::Topology { cluster, ..topology_of(1, &[1], Some(1), 1) };
    views.merge(&topology, &third.link()).expect("a topology");
    let lanes = start(views);
    let caller = tokio::spawn(async move {
        lanes.submit((GROUP, SessionClass::Local), 0, &append(1), Instant::now() + PATIENCE).await
    });
    other.lane_call().await.refuse(to_status(Error::NOT_HERE));
    let mut lane = meant.lane(10).await;
    let frame = lane.frame().await.expect("a frame");
    lane.answer_op(&frame[0], answer(7));
    assert_eq!(caller.await.expect("no panic"), answer(7));
}

/// A new route replaces the lane, and with it the queue in which the session waits.
#[tokio::test(start_paused = true)]
async fn sends_an_op_that_waited_at_a_replaced_lane() {
    let [mut node, seed] = [1, 2].map(FakeNode::numbered);
    let channel = node.channel();
    let views = SharedView::new(Arc::new(move |_| Ok(channel.clone())));
    let cluster = ursula_proto::cluster_id_bytes(ClusterId(1));
    let topology = v1::Topology { cluster, ..topology_of(1, &[1], Some(1), 1) };
    views.merge(&topology, &seed.link()).expect("a topology");
    let lanes = start(views.clone());
    let deadline = Instant::now() + PATIENCE;
    tokio::spawn(async move { lanes.submit((GROUP, SessionClass::Local), 0, &append(1), deadline).await });
    let _unanswered = node.lane_call().await;
    quiet().await;
    views.reconnect(NodeId(1));
    assert_eq!(sent(&mut node.lane(10).await).await, [0]);
}

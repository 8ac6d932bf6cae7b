//! Routing of ops, and the behaviour without a topology or a leader.

use bytes::Bytes;
use tokio::task::JoinHandle;
use ursula_common::Check;
use ursula_common::error::Outcome;
use ursula_common::verb::{Ack, Append, Create, Lifetime, Op, OpResult, ReadFrom, Reply, Retention};
use ursula_common::wire;

use super::*;
use crate::tests::{FakeLane, FakeNode, OFFLOADED, SentOp, quiet, topology};

mod bucket_settings;
mod cursors;
mod replicas;

const TIMEOUT: Duration = Duration::from_secs(2);

struct World {
    node: FakeNode,
    cluster: Cluster,
}

impl World {
    fn new(node: FakeNode) -> World {
        let cluster = Cluster::start(
            vec![node.seed()],
            Arc::new(ursula_proto::remote),
            None,
            1,
            TIMEOUT,
            usize::MAX,
            crate::tests::metrics(),
        );
        World { node, cluster }
    }

    fn submit(&self, op: Op) -> JoinHandle<OpResult> {
        let cluster = self.cluster.clone();
        tokio::spawn(async move { cluster.submit(&op).await })
    }
}

fn key() -> StreamKey {
    StreamKey::parse("default", "stream").expect("a name")
}

fn bucket() -> BucketName {
    BucketName::parse("bucket").expect("a name")
}

fn delete() -> Op {
    Op::Delete(key())
}

async fn op(lane: &mut FakeLane) -> SentOp {
    let frame = lane.frame().await.expect("a frame");
    let [op] = frame.as_slice() else { panic!("{} ops", frame.len()) };
    op.clone()
}

#[tokio::test(start_paused = true)]
async fn routes_ops_to_the_group_of_their_stream_or_to_the_meta_group() {
    let mut world = World::new(FakeNode::new());
    let mut lane = world.node.lane(10).await;
    let create = Op::Create(Create {
        key: key(),
        content_type: None,
        lifetime: Lifetime::Forever,
        closed: false,
        body: Bytes::new(),
        fork: None,
        numbered: true,
        trimmed_bytes: 0,
        attributes: None,
        retention: Retention::default(),
    });
    let append = Op::Append(Append {
        key: key(),
        content_type: None,
        body: Bytes::from_static(b"x"),
        close: false,
        producer: None,
        stream_seq: None,
        expected_offset: None,
        expected_check: Check::NONE,
    });
    let (make, remove) = (Op::CreateBucket(bucket(), Ack::Quorum), Op::DeleteBucket(bucket()));
    for (wanted, group) in [(create, 1), (append, 1), (delete(), 1), (make, 0), (remove, 0)] {
        let answer = world.submit(wanted.clone());
        let sent = op(&mut lane).await;
        assert_eq!((sent.group, wire::decode_op(sent.op)), (group, Ok(wanted)));
        lane.answer(sent.seq, Ok(Reply::Done));
        assert_eq!(answer.await.expect("no panic"), Ok(Reply::Done));
    }
}

#[tokio::test(start_paused = true)]
async fn an_append_of_a_batch_is_submitted_again_while_its_quota_is_pending() {
    let mut world = World::new(FakeNode::new());
    let mut lane = world.node.lane(10).await;
    let ops = ["one", "two"].map(|name| {
        Op::Append(Append {
            key: StreamKey::parse("default", name).expect("a name"),
            content_type: None,
            body: Bytes::from_static(b"x"),
            close: false,
            producer: None,
            stream_seq: None,
            expected_offset: None,
            expected_check: Check::NONE,
        })
    });

    let results = parking_lot::Mutex::new(Vec::new());
    let on_result = |number, result| results.lock().push((number, result));
    let answer = async {
        let frame = lane.frame().await.expect("a frame");
        lane.answer_op(&frame[0], Err(Error::QuotaPending));
        lane.answer_op(&frame[1], Err(Error::StreamNotFound));

        let again = op(&mut lane).await;
        assert_eq!((again.seq, &again.op), (2, &frame[0].op));
        lane.answer_op(&again, Ok(Reply::Done));
    };
    let bucket = BucketName::default_bucket();
    tokio::join!(world.cluster.submit_appends(&bucket, ops.iter(), &on_result), answer);

    assert_eq!(results.into_inner(), [(1, Err(Error::StreamNotFound)), (0, Ok(Reply::Done))]);
}

/// The session changes once the acknowledgement of the bucket is known, which is looked up beside the first op.
#[tokio::test(start_paused = true)]
async fn ops_that_wait_for_the_object_store_use_their_own_session() {
    let mut world = World::new(FakeNode::new());
    let mut lane = world.node.lane(10).await;
    let mut sessions = Vec::new();
    for bucket in [OFFLOADED, OFFLOADED, "default", OFFLOADED] {
        let answer = world.submit(Op::Delete(StreamKey::parse(bucket, "stream").expect("a name")));
        let sent = op(&mut lane).await;
        lane.answer_op(&sent, Ok(Reply::Done));
        assert_eq!(answer.await.expect("no panic"), Ok(Reply::Done));
        sessions.push(sent.session);
        quiet().await;
    }
    assert_eq!((sessions[0], sessions[1]), (sessions[2], sessions[3]));
    assert_ne!(sessions[1], sessions[2]);
}

#[tokio::test(start_paused = true)]
async fn reattempts_an_op_while_its_group_has_no_leader() {
    let mut world = World::new(FakeNode::new());
    let mut lane = world.node.lane(10).await;
    let answer = world.submit(delete());
    for _ in 0..3 {
        let sent = op(&mut lane).await;
        assert_eq!(sent.seq, 0, "the same op");
        lane.answer(0, Err(Error::NOT_HERE));
    }
    let sent = op(&mut lane).await;
    lane.answer(sent.seq, Ok(Reply::Done));
    assert_eq!(answer.await.expect("no panic"), Ok(Reply::Done));

    // Without a leader until the deadline, the op was not applied.
    let started = Instant::now();
    let answer = world.submit(delete());
    let mut attempts = 0;
    while !answer.is_finished() {
        tokio::select! {
            biased;
            frame = lane.frame() => {
                frame.expect("a frame").iter().for_each(|op| lane.answer(op.seq, Err(Error::NOT_HERE)));
                attempts += 1;
            }
            () = quiet() => {}
        }
    }
    let error = answer.await.expect("no panic").expect_err("no leader");
    assert_eq!(error.outcome(), Outcome::NotApplied, "{error}");
    assert!((TIMEOUT..TIMEOUT + Duration::from_millis(100)).contains(&started.elapsed()), "{:?}", started.elapsed());
    assert!((10..=110).contains(&attempts), "{attempts} attempts in {TIMEOUT:?}");
}

#[tokio::test(start_paused = true)]
async fn the_creation_of_a_bucket_waits_for_the_store_within_the_timeout() {
    for (away, expected) in [(TIMEOUT / 2, Ok(Reply::Bucket(true))), (TIMEOUT * 2, Err(Error::StoreUnavailable))] {
        let mut world = World::new(FakeNode::new());
        let mut lane = world.node.lane(10).await;
        let started = Instant::now();
        let node = async {
            loop {
                let sent = op(&mut lane).await;
                let is_away = started.elapsed() < away;
                lane.answer_op(&sent, if is_away { Err(Error::StoreUnavailable) } else { Ok(Reply::Bucket(true)) });
            }
        };
        let bucket = bucket();
        let creation = world.cluster.create_bucket(&bucket, Ack::Offloaded, Default::default());
        tokio::select! {
            answer = creation => assert_eq!(answer, expected),
            () = node => {}
        }
        assert!(started.elapsed() <= TIMEOUT);
    }
}

#[tokio::test(start_paused = true)]
async fn returns_other_refusals_to_the_caller() {
    let mut world = World::new(FakeNode::new());
    let mut lane = world.node.lane(10).await;
    for (seq, error) in [Error::Overloaded, Error::MemoryFull, Error::OutcomeUnknown].into_iter().enumerate() {
        let answer = world.submit(delete());
        assert_eq!(op(&mut lane).await.seq, seq as u64);
        lane.answer(seq as u64, Err(error.clone()));
        assert_eq!(answer.await.expect("no panic"), Err(error));
    }
}

#[tokio::test(start_paused = true)]
async fn waits_for_the_first_topology() {
    let world = World::new(FakeNode::unannounced());
    assert!(!world.cluster.is_ready());
    let started = Instant::now();
    assert_eq!(world.submit(delete()).await.expect("no panic"), Err(Error::Unavailable));
    assert_eq!(started.elapsed().as_secs(), TIMEOUT.as_secs());
    assert_eq!(world.cluster.describe(&key()).await, Err(Error::Unavailable));
    // The topology arrives while a request waits.
    let stored = world.node.store("stream", "text/plain");
    let describe = tokio::spawn({
        let cluster = world.cluster.clone();
        async move { cluster.describe(&key()).await }
    });
    quiet().await;
    world.node.announce(topology(1));
    assert_eq!(describe.await.expect("no panic"), stored.info().try_into());
    assert!(world.cluster.is_ready());
}

#[tokio::test(start_paused = true)]
async fn has_started_once_all_groups_had_leaders_even_without_a_probe() {
    let world = World::new(FakeNode::new());
    quiet().await;
    let mut leaderless = topology(2);
    leaderless.groups[1].leader = None;
    leaderless.groups[1].term += 1;
    world.node.announce(leaderless);
    quiet().await;
    assert_eq!(world.cluster.known().leaderless(), 1);
    assert!(world.cluster.is_ready());
}

#[tokio::test(start_paused = true)]
async fn ignores_inconsistent_topologies() {
    let world = World::new(FakeNode::unannounced());
    world.node.store("stream", "text/plain");
    let few_slots = v1::Topology { slots: vec![1; 7], ..topology(1) };
    let no_replicas =
        v1::Topology { groups: vec![v1::Group { id: 1, replicas: vec![], leader: None, term: 0 }], ..topology(2) };
    let unknown_node =
        v1::Topology { groups: vec![v1::Group { id: 1, replicas: vec![99], leader: None, term: 0 }], ..topology(3) };
    for inconsistent in [few_slots, no_replicas, unknown_node] {
        world.node.announce(inconsistent);
        quiet().await;
        assert!(!world.cluster.is_ready());
    }
    let mut leaderless = topology(4);
    leaderless.groups[1].leader = None;
    world.node.announce(leaderless);
    quiet().await;
    assert!(!world.cluster.is_ready(), "no leader");
    world.node.announce(topology(5));
    quiet().await;
    assert!(world.cluster.is_ready());
    world.cluster.describe(&key()).await.expect("a stream");
    // An inconsistent topology does not replace a valid one.
    world.node.announce(v1::Topology { slots: vec![], ..topology(6) });
    quiet().await;
    world.cluster.describe(&key()).await.expect("a stream");
    // A group that is missing from the topology is unavailable to ops and reads.
    world.node.announce(v1::Topology {
        groups: vec![v1::Group { id: 0, replicas: vec![7], leader: None, term: 0 }],
        ..topology(7)
    });
    quiet().await;
    assert_eq!(world.cluster.describe(&key()).await, Err(Error::Unavailable));
    assert_eq!(world.submit(delete()).await.expect("no panic"), Err(Error::Unavailable));
    assert!(world.cluster.is_ready(), "other gateways would not be ready either");
}

/// With paused time, an elapsed duration of zero proves that no timer was used.
#[tokio::test(start_paused = true)]
async fn a_read_starts_without_a_timer() {
    let world = World::new(FakeNode::new());
    world.node.store("stream", "text/plain");
    world.cluster.describe(&key()).await.expect("a stream");
    // Between two ticks of the timer.
    tokio::time::advance(Duration::from_micros(300)).await;
    let asked = Instant::now();
    world.cluster.describe(&key()).await.expect("a stream");
    assert_eq!(asked.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_read_without_an_answer_ends_at_the_op_timeout() {
    let world = World::new(FakeNode::new());
    let stored = world.node.store("stream", "text/plain");
    stored.append(b"bytes");
    let key = key();
    let read = || {
        world.cluster.read(&key, None, |target| RangeRequest {
            target,
            from: ReadFrom::Start,
            until: None,
            bytes_max: 100,
            within_bytes: None,
            with_records: false,
            touch: false,
            applied_is_enough: false,
        })
    };
    let id = StreamId(stored.info().id);
    read().await.expect("a range");
    stored.fall_silent(true);
    let started = Instant::now();
    let asked = async {
        let tail = world.cluster.tail(&key, id, Offset(0), false, false, None);
        tokio::join!(world.cluster.describe(&key), read(), tail)
    };
    let (info, range, tail) = tokio::time::timeout(2 * TIMEOUT, asked).await.expect("in time");
    assert_eq!(info, Err(Error::Unavailable));
    assert_eq!(range.map(drop), Err(Error::Unavailable));
    assert_eq!(tail.map(drop), Err(Error::Unavailable));
    assert_eq!(started.elapsed().as_secs(), TIMEOUT.as_secs());
    stored.fall_silent(false);
    read().await.expect("a range");
}

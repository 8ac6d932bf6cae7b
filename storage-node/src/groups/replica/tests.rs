//! A group in memory: batches, refusals because of load, expiry, and reads without a leader.

mod outbox;
mod terms;

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, LocalSet, spawn_local, yield_now};
use ursula_cold::store::{MemoryStore, Store};
use ursula_common::clock::ManualClock;
use ursula_common::verb::{Ack, Append, BucketStep, Create, Lifetime, OpResult, ReadFrom, Reply, Retention};
use ursula_common::workers::Workers;
use ursula_common::{BucketName, Check, ClusterId, ContentType, Millis, NodeId, Offset};

use super::queue::{QUEUE_BYTES_MAX, QUEUE_OPS_MAX};
use super::*;
use crate::config::NodeConfig;
use crate::groups::hot::{Ends, HotBuffer};
use crate::groups::leader::{Deliver, offloader};
use crate::groups::reads::{self, Read};
use crate::replication::peers::Peers;
use crate::replication::raft::Storage;
use crate::runtime::Runtime;

const GROUP: GroupId = GroupId(1);

struct World {
    group: Rc<Group>,
    clock: Arc<ManualClock>,
    /// The memory for the bodies of queued ops.
    bodies: Budget,
    /// What the leader sends to other groups.
    messages: mpsc::UnboundedReceiver<Message>,
}

type Message = (Op, oneshot::Sender<OpResult>);

/// Runs `test` with a group whose queue is served only on request.
async fn with_group(hot_bytes: usize, test: impl AsyncFnOnce(World)) {
    with_world(hot_bytes, None, test).await;
}

/// The same with an object store.
async fn with_store(store: Arc<dyn Store>, test: impl AsyncFnOnce(World)) {
    with_world(usize::MAX, Some(object_store(store)), test).await;
}

fn object_store(store: Arc<dyn Store>) -> ObjectStore {
    ObjectStore::new(store, &NodeConfig::default(), watch::channel(Some(ClusterId(1))).1, Runtime::default().network())
}

async fn with_world(hot_bytes: usize, object_store: Option<ObjectStore>, test: impl AsyncFnOnce(World)) {
    let run = async {
        let metrics = Metrics::new(1).expect("metrics");
        let hot = Rc::new(RefCell::new(HotBuffer::new(hot_bytes)));
        let state = Rc::new(RefCell::new(GroupState::in_memory(GROUP, 1, hot, Default::default(), Millis(0))));
        let peers = Peers::new(NodeId(1), 0, None, Workers::here(), metrics.clone());
        let replica = Replica::start(GROUP, state.clone(), Storage::Memory, peers).await.expect("a replica");
        replica.initialize([NodeId(1)]).await.expect("a group");
        replica.wait_for_leadership().await.expect("a leader");
        let clock = Arc::new(ManualClock::at(Millis(1000)));
        let fitness = Fitness::new(clock.clone(), &metrics.registry);
        let bodies = memory_for_bodies(usize::MAX);
        state.borrow_mut().set_leadership_check(replica.prover());

        let group = Group::new(GROUP, state, replica, None, object_store, fitness, metrics);
        let group = Rc::new(group.with_memory(bodies.clone(), Budget::new(usize::MAX)));

        let (sent, messages) = mpsc::unbounded_channel();
        let deliver: Deliver = Box::new(move |_, op| {
            let (reply, answer) = oneshot::channel();
            drop(sent.send((op, reply)));
            Box::pin(async { answer.await.unwrap_or(Err(Error::OutcomeUnknown)) })
        });
        spawn_local(group.clone().follow_terms(deliver));
        while group.leader().is_none() {
            yield_now().await;
        }

        test(World { group, clock, bodies, messages }).await;
    };
    LocalSet::new().run_until(Box::pin(run)).await;
}

impl World {
    fn serve(&self) -> JoinHandle<()> {
        let group = self.group.clone();
        spawn_local(async move { group.run().await })
    }

    fn leader(&self) -> Rc<Leader> {
        self.group.leader().expect("it leads")
    }

    /// The next message to another group.
    async fn message(&mut self) -> Message {
        let next = tokio::time::timeout(Duration::from_secs(10), self.messages.recv());
        next.await.expect("a message in time").expect("the group runs")
    }

    /// Answers the next message, and returns its op.
    async fn answer_message(&mut self, result: OpResult) -> Op {
        let (op, reply) = self.message().await;
        reply.send(result).expect("the leader waits");
        op
    }

    fn enqueue(&self, op: Op) -> oneshot::Receiver<OpResult> {
        let (reply, answer) = oneshot::channel();
        self.group.enqueue(Proposal::new(GROUP, op, ReplyTo::Task(reply)));
        answer
    }

    /// Sizes of the batches that the queue is split into.
    fn batches(&self) -> Vec<usize> {
        let sizes = std::iter::from_fn(|| Some(self.group.take_batch().proposals.len()));
        sizes.take_while(|size| *size > 0).collect()
    }
}

fn key() -> StreamKey {
    StreamKey::parse("default", "stream").expect("a name")
}

fn create(lifetime: Lifetime) -> Op {
    let (content_type, body) = (Some(ContentType::default()), Bytes::new());
    Op::Create(Create {
        key: key(),
        content_type,
        lifetime,
        closed: false,
        body,
        fork: None,
        numbered: true,
        trimmed_bytes: 0,
        attributes: None,
        retention: Retention::default(),
    })
}

fn append(body: Bytes) -> Op {
    Op::Append(Append {
        key: key(),
        content_type: Some(ContentType::default()),
        body,
        close: false,
        producer: None,
        stream_seq: None,
        expected_offset: None,
        expected_check: Check::NONE,
    })
}

/// The name may belong to a later stream, which only the leader knows.
#[tokio::test]
async fn a_replica_that_does_not_lead_reads_only_at_offsets_that_identify_the_stream() {
    with_group(usize::MAX, async |world| {
        world.serve();
        for op in [create(Lifetime::Forever), append(Bytes::from_static(b"one")), append(Bytes::from_static(b"two"))] {
            assert!(matches!(world.enqueue(op).await, Ok(Ok(_))));
        }
        world.group.replica.stop().await;
        let read = async |from: ReadFrom| {
            let read = Read {
                key: key(),
                inherited: None,
                from,
                until: None,
                bytes_max: 100,
                within_bytes: None,
                touch: false,
                applied_is_enough: true,
                ends: Ends::Last,
            };
            reads::read(&world.group, &read).await.map(|done| (done.range.pieces.concat(), done.proven))
        };
        assert_eq!(read(ReadFrom::At(Offset(3))).await, Ok((b"two".to_vec(), false)));
        for from in [ReadFrom::Start, ReadFrom::At(Offset::ZERO), ReadFrom::Now, ReadFrom::Time(Millis(0))] {
            assert!(matches!(read(from).await, Err(Error::NotLeader { .. })), "{from:?}");
        }
    })
    .await;
}

#[tokio::test]
async fn queued_ops_form_one_entry() {
    with_group(usize::MAX, async |world| {
        let mut answers = vec![world.enqueue(create(Lifetime::Forever))];
        answers.extend((0..9).map(|_| world.enqueue(append(Bytes::from_static(b"x")))));
        assert_eq!(world.group.queue_len(), 10);
        world.serve();
        for answer in answers {
            answer.await.expect("an answer").expect("done");
        }
        let metrics = world.group.metrics.registry.render();
        assert!(metrics.contains("ursula_node_batch_ops_count 1\n"), "{metrics}");
    })
    .await;
}

#[tokio::test]
async fn limits_ops_and_bytes_of_an_entry() {
    with_group(usize::MAX, async |world| {
        let small = append(Bytes::from_static(b"x"));
        let _answers: Vec<_> = (0..BATCH_OPS_MAX + 1).map(|_| world.enqueue(small.clone())).collect();
        assert_eq!(world.batches(), [BATCH_OPS_MAX, 1]);

        let third = append(Bytes::from(vec![0; BATCH_BYTES_MAX / 3 + 1]));
        let _answers: Vec<_> = (0..7).map(|_| world.enqueue(third.clone())).collect();
        assert_eq!(world.batches(), [3, 3, 1]);

        let large = append(Bytes::from(vec![0; 3 * BATCH_BYTES_MAX]));
        let _answers = [large, small].map(|op| world.enqueue(op));
        assert_eq!(world.batches(), [1, 1], "an op that is larger goes alone");
        assert_eq!((world.group.queue_len(), world.bodies.used()), (0, 0));
    })
    .await;
}

#[tokio::test]
async fn a_full_queue_refuses_ops_until_it_drains() {
    with_group(usize::MAX, async |world| {
        let waiting: Vec<_> = (0..QUEUE_OPS_MAX).map(|_| world.enqueue(Op::Delete(key()))).collect();
        assert_eq!(world.enqueue(Op::Delete(key())).await, Ok(Err(Error::Overloaded)));
        let quiet = world.enqueue(Op::Delete(StreamKey::parse("quiet", "stream").expect("a name")));
        world.serve();
        assert_eq!(quiet.await, Ok(Err(Error::BucketNotFound)), "another bucket finds room");
        for answer in waiting {
            assert_eq!(answer.await, Ok(Err(Error::StreamNotFound)));
        }
        assert_eq!(world.enqueue(Op::Delete(key())).await, Ok(Err(Error::StreamNotFound)));
    })
    .await;
}

#[tokio::test]
async fn limits_queued_bytes_by_queue_and_by_memory() {
    let body = Bytes::from(vec![0; QUEUE_BYTES_MAX / 8]);
    with_group(usize::MAX, async |world| {
        let _waiting: Vec<_> = (0..8).map(|_| world.enqueue(append(body.clone()))).collect();
        assert_eq!(world.enqueue(append(Bytes::from_static(b"x"))).await, Ok(Err(Error::Overloaded)));
        let _deletes = world.enqueue(Op::Delete(key()));
        assert_eq!(world.group.queue_len(), 9, "what has no bytes finds room");
    })
    .await;
    with_group(2 * body.len(), async |world| {
        let _waiting: Vec<_> = (0..2).map(|_| world.enqueue(append(body.clone()))).collect();
        assert_eq!(world.enqueue(append(body.clone())).await, Ok(Err(Error::MemoryFull)), "what waits counts");
    })
    .await;
}

#[tokio::test]
async fn full_tables_refuse_only_new_streams() {
    with_group(usize::MAX, async |world| {
        world.serve();
        world.group.set_tables_full(true);
        assert_eq!(world.enqueue(create(Lifetime::Forever)).await, Ok(Err(Error::MemoryFull)));

        world.group.set_tables_full(false);
        assert!(matches!(world.enqueue(create(Lifetime::Forever)).await, Ok(Ok(_))));

        world.group.set_tables_full(true);
        for op in [create(Lifetime::Forever), append(Bytes::from_static(b"x")), Op::Delete(key())] {
            assert!(matches!(world.enqueue(op).await, Ok(Ok(_))));
        }
    })
    .await;
}

#[tokio::test]
async fn retries_a_refused_expiry() {
    with_group(usize::MAX, async |world| {
        let created = world.enqueue(create(Lifetime::Ttl(10)));
        world.group.propose(world.group.take_batch(), world.group.time_of_next_entry().await).await;
        created.await.expect("an answer").expect("created");
        let start = async || {
            world.leader().wake_maintenance();
            for _ in 0..10 {
                yield_now().await;
            }
        };
        start().await;
        assert_eq!(world.group.queue_len(), 0, "nothing is due");
        world.clock.advance(Duration::from_secs(10));
        while world.leader().enqueue(Op::EnableOffload) {}
        start().await;
        while !world.group.take_batch().proposals.is_empty() {}
        start().await;
        start().await;
        assert_eq!(world.group.queue_len(), 1, "a sweep that found no place is tried again, once");
    })
    .await;
}

#[tokio::test]
async fn a_read_that_outlasts_its_replica_is_sent_elsewhere() {
    with_group(usize::MAX, async |world| {
        world.group.close();

        let deleted_table = std::io::Error::from(std::io::ErrorKind::InvalidData);
        let place =
            world.group.instead_of_log(&key(), ursula_common::StreamId(1), Offset::ZERO, Some(deleted_table)).await;
        assert_eq!(place, Err(Error::NOT_HERE));
    })
    .await;
}

#[test]
fn a_pack_leaves_out_a_stream_that_was_removed_before_its_bytes_were_read() {
    let mut state = ursula_stream_core::State::new(GROUP, 1);
    let with_bytes = |name| {
        let Op::Create(empty) = create(Lifetime::Forever) else { panic!("a creation") };
        let key = StreamKey::parse("default", name).expect("a name");
        Op::Create(Create { key, body: Bytes::from_static(b"bytes"), ..empty })
    };
    for op in [Op::EnableOffload, with_bytes("read"), with_bytes("removed")] {
        let command = ursula_stream_core::Command { at: Millis(1), origin: None, op };
        state.apply(command, &mut Vec::new()).expect("applied");
    }

    let plan = state.read(|view| view.plan_pack(1 << 20, 10)).expect("no tables").expect("a plan");
    let names = |ends: [Offset; 2]| {
        let metadata = offloader::metadata_of_read_streams(&plan, &ends).into_owned();
        let metadata = ursula_stream_core::PackMetadata::decode(metadata.into()).expect("metadata");
        metadata.streams.iter().map(|stream| stream.key().name.to_string()).collect::<Vec<_>>()
    };

    assert_eq!(names([plan.streams[0].end, plan.streams[1].end]), ["read", "removed"]);
    assert_eq!(names([plan.streams[0].end, plan.streams[1].start]), ["read"]);
}

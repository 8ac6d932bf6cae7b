//! The lane to a single fake node.

use std::collections::BTreeSet;

use bytes::Bytes;
use tokio::task::{JoinHandle, yield_now};
use tonic::Status;
use ursula_common::limits::FRAME_BYTES_MAX;
use ursula_common::verb::{Append, OpResult, Reply};
use ursula_common::wire;
use ursula_common::{Check, StreamKey};

use super::*;
use crate::tests::{FakeLane, FakeNode, SentOp, quiet, topology};

mod backlog;
mod chaos;
mod replicas;
mod threads;

const GROUP: GroupId = GroupId(1);
const PATIENCE: Duration = Duration::from_secs(10);

struct World {
    node: FakeNode,
    lanes: Lanes,
    class: SessionClass,
}

impl World {
    fn new() -> World {
        let node = FakeNode::new();
        let views = SharedView::new(Arc::new(ursula_proto::remote));
        views.merge(&topology(1), &node.link()).expect("a topology");
        World { node, lanes: start(views), class: SessionClass::Local }
    }

    /// Submits an op of about `bytes` in a task of its own.
    fn submit(&self, bytes: usize) -> JoinHandle<OpResult> {
        self.submit_until(bytes, Instant::now() + PATIENCE)
    }

    fn submit_until(&self, bytes: usize, deadline: Instant) -> JoinHandle<OpResult> {
        let (lanes, class) = (self.lanes.clone(), self.class);
        tokio::spawn(async move { lanes.submit((GROUP, class), 0, &append(bytes), deadline).await })
    }
}

fn start(views: SharedView) -> Lanes {
    Lanes::start(views, None, 64 << 20, Arc::default(), Jitter::new(1), crate::tests::metrics())
}

fn append(bytes: usize) -> Op {
    Op::Append(Append {
        key: StreamKey::parse("default", "stream").expect("a name"),
        content_type: None,
        body: vec![b'x'; bytes].into(),
        close: false,
        producer: None,
        stream_seq: None,
        expected_offset: None,
        expected_check: Check::NONE,
    })
}

/// An answer that is unique by its number.
fn answer(number: u64) -> OpResult {
    Err(Error::StaleEpoch { current: number })
}

#[expect(clippy::ptr_arg, reason = "used as a function of frames")]
fn seqs(frame: &Vec<SentOp>) -> Vec<u64> {
    frame.iter().map(|op| op.seq).collect()
}

/// Receives frames until none is left.
async fn frames(lane: &mut FakeLane) -> Vec<Vec<SentOp>> {
    let mut frames = Vec::new();
    loop {
        tokio::select! {
            biased;
            frame = lane.frame() => frames.push(frame.expect("an open lane")),
            () = quiet() => return frames,
        }
    }
}

/// The sequences of all ops that arrive until none is left.
async fn sent(lane: &mut FakeLane) -> Vec<u64> {
    frames(lane).await.iter().flat_map(seqs).collect()
}

#[tokio::test(start_paused = true)]
async fn sends_queued_ops_in_one_frame_and_matches_replies() {
    let mut world = World::new();
    let mut lane = world.node.lane(100).await;
    quiet().await;
    let callers: Vec<_> = (0..50).map(|_| world.submit(10)).collect();
    let frame = lane.frame().await.expect("a frame");
    assert_eq!(seqs(&frame), (0..50).collect::<Vec<_>>());
    for op in &frame {
        assert_eq!(op.acked, 0);
        assert_eq!((op.group, wire::decode_op(op.op.clone())), (GROUP.0, Ok(append(10))));
    }
    // Answered in another order.
    (0..50).rev().for_each(|seq| lane.answer(seq, answer(seq)));
    for (seq, caller) in callers.into_iter().enumerate() {
        assert_eq!(caller.await.expect("no panic"), answer(seq as u64));
    }
    let next = world.submit(10);
    let frame = lane.frame().await.expect("a frame");
    assert_eq!((seqs(&frame), frame[0].acked), (vec![50], 50));
    lane.answer(50, Ok(Reply::Done));
    assert_eq!(next.await.expect("no panic"), Ok(Reply::Done));
}

#[tokio::test(start_paused = true)]
async fn a_batch_yields_each_result_at_once_and_holds_its_memory_until_the_last() {
    let mut world = World::new();
    let mut lane = world.node.lane(100).await;
    let ops = [append(1), append(2), append(3)];
    let (to, deadline) = ((GROUP, SessionClass::Local), Instant::now() + PATIENCE);
    let mut results = world.lanes.submit_batch(to, 0, &ops.each_ref(), deadline).await.expect("memory");

    let frame = lane.frame().await.expect("a frame");
    let sent: Vec<_> = frame.iter().map(|op| (op.seq, wire::decode_op(op.op.clone()).expect("an op"))).collect();
    assert_eq!(sent, (0..).zip(ops).collect::<Vec<_>>());

    for seq in [2, 0] {
        lane.answer(seq, answer(seq));
        assert_eq!(results.next().await, Some((seq as usize, answer(seq))));
        assert_eq!(world.lanes.budget.reservations(), 1);
    }

    assert_eq!(results.next().await, Some((1, Err(Error::OutcomeUnknown))));
    assert_eq!((results.next().await, world.lanes.budget.used()), (None, 0));
}

#[tokio::test(start_paused = true)]
async fn resends_unanswered_ops_unchanged_after_a_lost_lane() {
    let mut world = World::new();
    let mut first = world.node.lane(100).await;
    let callers: Vec<_> = (0..4).map(|i| world.submit(i)).collect();
    let sent = frames(&mut first).await.remove(0);
    first.answer(1, answer(1));
    quiet().await;
    drop(first);
    // More ops are submitted while there is no lane.
    let late = world.submit(9);
    let mut second = world.node.lane(100).await;
    let again = frames(&mut second).await;
    let ops: Vec<_> = again.into_iter().flatten().collect();
    assert!(ops.iter().all(|op| op.acked == 0), "op 0 is unanswered");
    assert_eq!(ops[..3], [sent[0].clone(), sent[2].clone(), sent[3].clone()], "the same bytes in the same session");
    assert_eq!((ops.len(), ops[3].seq), (4, 4));

    // Lost again, with an error and without any answer.
    second.fail(Error::Unavailable);
    let mut third = world.node.lane(100).await;
    let again: Vec<_> = frames(&mut third).await.into_iter().flatten().collect();
    assert_eq!(again, ops);
    for seq in [0, 2, 3, 4] {
        third.answer(seq, answer(seq));
    }
    for (seq, caller) in callers.into_iter().chain([late]).enumerate() {
        assert_eq!(caller.await.expect("no panic"), answer(seq as u64));
    }
}

#[tokio::test(start_paused = true)]
async fn an_op_that_was_never_sent_is_unavailable() {
    let started = Instant::now();
    let short = started + Duration::from_millis(300);
    let expected = Err(Error::Unavailable);
    let in_time =
        |what: &str| assert!(started.elapsed() < Duration::from_millis(500), "{what}: the caller waited too long");

    // The node does not respond to the call.
    let mut world = World::new();
    let call = world.node.lane_call().await;
    assert_eq!(world.submit_until(1, short).await.expect("no panic"), expected);
    in_time("a silent node");
    drop((call, world));

    // The node refuses every lane.
    let mut world = World::new();
    let op = world.submit_until(1, Instant::now() + Duration::from_millis(300));
    let started = Instant::now();
    while !op.is_finished() {
        tokio::select! {
            call = world.node.lane_call() => call.refuse(Status::unavailable("the connection is broken")),
            () = quiet() => {}
        }
    }
    assert_eq!(op.await.expect("no panic"), expected);
    assert!(started.elapsed() < Duration::from_millis(500));

    // The node accepts the lane and grants no credit.
    let mut world = World::new();
    let mut lane = world.node.lane_call().await.accept();
    quiet().await;
    let op = world.submit_until(1, Instant::now() + Duration::from_millis(300));
    let waited = tokio::time::timeout(Duration::from_millis(500), op).await;
    assert_eq!(waited.expect("an answer in time").expect("no panic"), expected);
    lane.grant(10);
    assert_eq!(sent(&mut lane).await, [0; 0], "an expired op is not sent");
}

#[tokio::test(start_paused = true)]
async fn never_sends_an_op_past_its_deadline() {
    let mut world = World::new();
    let mut lane = world.node.lane(1).await;
    quiet().await;
    let first = world.submit_until(1, Instant::now() + Duration::from_secs(5));
    assert_eq!(sent(&mut lane).await, [0]);
    let second = world.submit_until(1, Instant::now() + Duration::from_millis(300));
    let waited = tokio::time::timeout(Duration::from_millis(500), second).await;
    assert_eq!(waited.expect("an answer in time").expect("no panic"), Err(Error::Unavailable));
    lane.answer(0, Ok(Reply::Done));
    assert_eq!(first.await.expect("no panic"), Ok(Reply::Done));
    assert_eq!(sent(&mut lane).await, [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn an_op_sent_without_an_answer_has_an_unknown_outcome() {
    let mut world = World::new();
    let mut lane = world.node.lane(10).await;
    let started = Instant::now();
    let silent = world.submit_until(1, started + Duration::from_millis(300));
    assert_eq!(sent(&mut lane).await, [0]);
    assert_eq!(silent.await.expect("no panic"), Err(Error::OutcomeUnknown));
    assert!(started.elapsed() < Duration::from_millis(500));
    // Its late answer is ignored, and the next frame acknowledges that the op will not be repeated.
    lane.answer(0, answer(0));
    let next = world.submit(1);
    let frame = lane.frame().await.expect("a frame");
    assert_eq!((seqs(&frame), frame[0].acked), (vec![1], 1));
    lane.answer(1, answer(1));
    assert_eq!(next.await.expect("no panic"), answer(1));

    // The same if the lane is lost and not reopened.
    let lost = world.submit_until(1, Instant::now() + Duration::from_millis(300));
    assert_eq!(sent(&mut lane).await, [2]);
    drop(lane);
    let call = world.node.lane_call().await;
    assert_eq!(lost.await.expect("no panic"), Err(Error::OutcomeUnknown));
    let mut lane = call.accept();
    lane.grant(10);
    assert_eq!(sent(&mut lane).await, [0; 0], "an expired op is not sent again");
}

#[tokio::test(start_paused = true)]
async fn keeps_ops_in_flight_within_the_credit() {
    const CREDIT: u32 = 7;
    let mut world = World::new();
    // Most ops are submitted before the lane opens.
    let callers: Vec<_> = (0..100).map(|_| world.submit(1)).collect();
    quiet().await;
    let mut lane = world.node.lane_call().await.accept();
    assert_eq!(sent(&mut lane).await, [0; 0], "no credit yet");
    lane.grant(CREDIT);
    let mut unanswered = BTreeSet::new();
    let mut seen = 0;
    while seen < 100 {
        for seq in sent(&mut lane).await {
            assert_eq!(seq, seen, "in order, once each");
            seen += 1;
            unanswered.insert(seq);
        }
        assert!((1..=CREDIT as usize).contains(&unanswered.len()), "{} ops are in flight", unanswered.len());
        // The newest op is answered first, as groups do not follow the order of ops. Sometimes the lane is lost.
        for seq in [unanswered.pop_last(), unanswered.pop_first()].into_iter().flatten() {
            lane.answer(seq, answer(seq));
        }
        if seen % 3 == 0 {
            quiet().await;
            drop(lane);
            lane = world.node.lane_call().await.accept();
            assert_eq!(sent(&mut lane).await, [0; 0], "credit does not move to another lane");
            lane.grant(CREDIT);
            let again = sent(&mut lane).await;
            let fresh: Vec<u64> = again.iter().copied().filter(|seq| *seq >= seen).collect();
            assert!(again.iter().filter(|seq| **seq < seen).eq(&unanswered), "exactly the unanswered ops");
            seen += fresh.len() as u64;
            unanswered.extend(fresh);
            assert!(unanswered.len() <= CREDIT as usize, "{} ops are in flight", unanswered.len());
        }
    }
    unanswered.into_iter().for_each(|seq| lane.answer(seq, answer(seq)));
    for (seq, caller) in callers.into_iter().enumerate() {
        assert_eq!(caller.await.expect("no panic"), answer(seq as u64));
    }
}

fn assert_frames_are_bounded(frames: &[Vec<SentOp>]) {
    for frame in frames {
        let bytes: usize = frame.iter().map(|op| op.op.len()).sum();
        assert!(frame.len() <= FRAME_OPS_MAX, "{} ops in a frame", frame.len());
        assert!(bytes <= FRAME_BYTES_MAX || frame.len() == 1, "{bytes} bytes in a frame");
    }
}

#[tokio::test(start_paused = true)]
async fn limits_the_ops_and_bytes_of_a_frame() {
    // The window of this class takes all ops at once.
    let mut world = World { class: SessionClass::Remote, ..World::new() };
    let mut lane = world.node.lane(8192).await;
    quiet().await;
    let mut callers: Vec<_> = (0..FRAME_OPS_MAX * 2 + 10).map(|_| world.submit(1)).collect();
    let small = frames(&mut lane).await;
    assert_frames_are_bounded(&small);
    assert!(small.iter().flat_map(seqs).eq(0..callers.len() as u64));
    assert!(small.len() <= 4, "{} frames", small.len());

    // Ops of 400 KiB are sent in pairs, and one larger than a frame is sent alone.
    let sizes = [1, 400 << 10, 400 << 10, 400 << 10, 1, 3 * FRAME_BYTES_MAX, 1, FRAME_BYTES_MAX - 40, 1];
    let first = callers.len() as u64;
    callers.extend(sizes.map(|bytes| world.submit(bytes)));
    let large = frames(&mut lane).await;
    assert_frames_are_bounded(&large);
    let sizes: Vec<usize> = large.iter().map(|frame| frame.len()).collect();
    assert_eq!(sizes, [3, 2, 1, 1, 1, 1], "as few frames as possible");
    assert!(large.iter().flat_map(seqs).eq(first..callers.len() as u64));

    // All ops are sent again over a new lane.
    drop(lane);
    let mut lane = world.node.lane(8192).await;
    let again = frames(&mut lane).await;
    assert_frames_are_bounded(&again);
    assert!(again.iter().flat_map(seqs).eq(0..callers.len() as u64));
}

#[tokio::test(start_paused = true)]
async fn refuses_at_once_when_the_session_is_full() {
    let mut world = World::new();
    let call = world.node.lane_call().await;
    let deadline = Instant::now() + Duration::from_secs(2);
    let mut callers = Vec::new();
    // In small batches, so that the lane can take them.
    for i in 0..20_000 {
        callers.push(world.submit_until(1, deadline));
        if i % 100 == 0 {
            yield_now().await;
        }
    }
    quiet().await;
    let refused = callers.iter().filter(|caller| caller.is_finished()).count();
    assert_eq!(refused, 20_000 - SESSION_OPS_MAX);
    let mut errors = BTreeSet::new();
    for caller in callers {
        errors.insert(caller.await.expect("no panic").expect_err("no node").code());
    }
    assert_eq!(errors, BTreeSet::from([Error::Overloaded.code(), Error::Unavailable.code()]));
    assert!(Instant::now() < deadline + Duration::from_millis(300), "callers get an answer soon after the deadline");
    // After that the session accepts ops again.
    drop(call);
    let mut lane = world.node.lane(10).await;
    let caller = world.submit(1);
    let seq = sent(&mut lane).await[0];
    lane.answer(seq, Ok(Reply::Done));
    assert_eq!(caller.await.expect("no panic"), Ok(Reply::Done));
}

#[tokio::test(start_paused = true)]
async fn malformed_replies_affect_only_their_op() {
    let mut world = World::new();
    let mut lane = world.node.lane(10).await;
    let callers: Vec<_> = (0..3).map(|_| world.submit(1)).collect();
    assert_eq!(sent(&mut lane).await, [0, 1, 2]);
    lane.answer(99, answer(99));
    lane.answer(u64::MAX, answer(99));
    lane.answer(1, answer(1));
    lane.answer(1, answer(2));
    lane.answer_encoded(2, Bytes::from_static(b"\xFF\xFF"));
    lane.answer(0, answer(0));
    lane.answer(0, answer(99));
    let expected = [answer(0), answer(1), Err(Error::OutcomeUnknown)];
    for (caller, expected) in callers.into_iter().zip(expected) {
        assert_eq!(caller.await.expect("no panic"), expected);
    }
    let next = world.submit(1);
    assert_eq!(sent(&mut lane).await, [3]);
    lane.answer(2, answer(99));
    lane.answer_encoded(3, Bytes::new());
    assert_eq!(next.await.expect("no panic"), Err(Error::OutcomeUnknown), "an empty reply");
}

#[tokio::test(start_paused = true)]
async fn frees_the_ops_of_cancelled_callers() {
    let mut world = World::new();
    let mut lane = world.node.lane(2).await;
    let callers = [world.submit(1), world.submit(1)];
    assert_eq!(sent(&mut lane).await, [0, 1]);
    callers.iter().for_each(|caller| caller.abort());
    quiet().await;
    let next = world.submit(1);
    // The node may still execute them, so they use credit until they are answered.
    assert_eq!(sent(&mut lane).await, [0; 0]);
    lane.answer(0, answer(0));
    lane.answer(1, answer(1));
    assert_eq!(sent(&mut lane).await, [2]);
    lane.answer(2, answer(2));
    assert_eq!(next.await.expect("no panic"), answer(2));
}

#[tokio::test(start_paused = true)]
async fn the_lane_closes_with_its_last_handle() {
    let mut world = World::new();
    let first = world.submit(1);
    let mut open = world.node.lane(10).await;
    assert_eq!(sent(&mut open).await, [0]);
    open.answer(0, answer(0));
    assert_eq!(first.await.expect("no panic"), answer(0));
    let World { node: _node, lanes, .. } = world;
    let other = lanes.clone();
    drop(lanes);
    quiet().await;
    let op = tokio::spawn(async move {
        other.submit((GROUP, SessionClass::Local), 0, &append(1), Instant::now() + PATIENCE).await
    });
    assert_eq!(sent(&mut open).await, [1]);
    open.answer(1, answer(1));
    assert_eq!(op.await.expect("no panic"), answer(1));
    assert_eq!(open.frame().await, None);
}

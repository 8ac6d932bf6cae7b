//! Buckets that share the session of a slow node.

use futures_util::stream::FuturesOrdered;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng};
use tokio::task::coop::unconstrained;
use tokio::time::sleep;

use super::*;

const NODE_BYTES_PER_SECOND: f64 = (1 << 20) as f64;

async fn submit(lanes: &Lanes, op: Op) -> OpResult {
    lanes.submit((GROUP, SessionClass::Local), 0, &op, Instant::now() + PATIENCE).await
}

fn quiet_op() -> Op {
    Op::Delete(StreamKey::parse("quiet", "stream").expect("a name"))
}

/// Answers ops in order at a fixed rate, and checks that the appends come in the order of their `stream_seq`.
async fn answer_slowly(mut lane: FakeLane) {
    let mut last = None;
    while let Some(frame) = lane.frame().await {
        for sent in frame {
            sleep(Duration::from_secs_f64(sent.op.len() as f64 / NODE_BYTES_PER_SECOND)).await;
            if let Ok(Op::Append(append)) = wire::decode_op(sent.op) {
                assert!(append.stream_seq > last, "the ops of a bucket are reordered");
                last = append.stream_seq;
            }
            lane.answer(sent.seq, Ok(Reply::Done));
        }
    }
}

/// Keeps `count` appends of random sizes pending, and counts the bytes of those that succeed. No outcome may be unknown.
async fn write_greedily(lanes: &Lanes, seed: u64, count: usize, written_bytes: &mut usize) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut pending = FuturesOrdered::new();

    for number in 0.. {
        let bytes = random.random_range(1..100 << 10);
        let Op::Append(plain) = append(bytes) else { unreachable!() };
        let op = Op::Append(Append { stream_seq: Some(format!("{number:09}").into()), ..plain });
        pending.push_back(async move { submit(lanes, op).await.map(|_| bytes) });

        if pending.len() == count {
            match pending.next().await.expect("an append") {
                Ok(bytes) => *written_bytes += bytes,
                Err(error) => assert_eq!(error, Error::Overloaded),
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_op_of_a_quiet_bucket_passes_the_backlog_of_another() {
    let mut world = World::new();
    let mut lane = world.node.lane(8192).await;
    let _backlog: Vec<_> = (0..20).map(|_| world.submit(1 << 20)).collect();
    quiet().await;
    let lanes = world.lanes.clone();
    tokio::spawn(async move { submit(&lanes, quiet_op()).await });
    assert_eq!(sent(&mut lane).await, [0, 1, 2, 3]);

    lane.answer(0, Ok(Reply::Done));
    lane.answer(1, Ok(Reply::Done));
    let frames = frames(&mut lane).await;

    let is_large: Vec<bool> = frames.iter().flatten().map(|op| op.op.len() > 1 << 20).collect();
    assert_eq!(is_large, [true, false, true]);
}

#[tokio::test(start_paused = true)]
async fn a_quiet_bucket_bypasses_a_lane_with_a_large_op() {
    let mut world = World::new();
    let mut lane = world.node.lane(8192).await;
    let _large = world.submit(15 << 20);
    let large = frames(&mut lane).await.concat();
    assert!(world.node.lane_calls().is_empty(), "a busy bucket alone opens no bypass");

    let lanes = world.lanes.clone();
    let caller = tokio::spawn(async move { submit(&lanes, quiet_op()).await });
    let mut bypass = world.node.lane(8192).await;
    let passed = frames(&mut bypass).await.concat();
    assert_ne!(passed[0].session, large[0].session);

    bypass.answer(0, Ok(Reply::Done));
    assert_eq!(caller.await.expect("no panic"), Ok(Reply::Done));

    // Without the large op, all buckets share their frames again.
    lane.answer(0, Ok(Reply::Done));
    quiet().await;
    let lanes = world.lanes.clone();
    tokio::spawn(async move { submit(&lanes, quiet_op()).await });
    assert_eq!(sent(&mut lane).await, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_node_stays_busy_and_answers_a_quiet_bucket_soon() {
    for (seed, writers) in [(1, 100), (2, 130), (3, 400)] {
        let mut world = World::new();
        let node = answer_slowly(world.node.lane(8192).await);
        let (began, mut written_bytes) = (Instant::now(), 0);

        let quiet_bucket = async {
            // The first window is as large as for a fast node.
            sleep(Duration::from_secs(5)).await;
            for _ in 0..8 {
                let sent = Instant::now();
                assert_eq!(submit(&world.lanes, quiet_op()).await, Ok(Reply::Done));
                assert!(sent.elapsed() < Duration::from_secs(2), "seed {seed}: it took {:?}", sent.elapsed());
            }
        };
        tokio::select! {
            () = node => panic!("the lane has ended"),
            // All writers are one task, and tokio would reorder those that it makes yield.
            () = unconstrained(write_greedily(&world.lanes, seed, writers, &mut written_bytes)) => unreachable!(),
            () = quiet_bucket => {}
        }

        let possible_bytes = began.elapsed().as_secs_f64() * NODE_BYTES_PER_SECOND;
        assert!(written_bytes as f64 > 0.9 * possible_bytes, "seed {seed}: {written_bytes} of {possible_bytes} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn late_ops_of_a_busy_bucket_are_refused_but_not_that_of_a_quiet_one() {
    let mut world = World::new();
    let mut lane = world.node.lane(8192).await;
    let callers = [5 << 20, 1, 1].map(|bytes| world.submit(bytes));
    assert_eq!(sent(&mut lane).await, [0]);
    let lanes = world.lanes.clone();
    let quiet_caller = tokio::spawn(async move { submit(&lanes, quiet_op()).await });

    sleep(PATIENCE * 6 / 10).await;
    lane.answer(0, Ok(Reply::Done));
    assert_eq!(sent(&mut lane).await, [1, 2]);
    lane.answer(1, Ok(Reply::Done));

    let [_, refused, _] = callers;
    assert_eq!(refused.await.expect("no panic"), Err(Error::Overloaded));
    assert_eq!(quiet_caller.await.expect("no panic"), Ok(Reply::Done));
}

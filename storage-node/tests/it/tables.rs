//! A node with more streams than its memory has, in simulated time.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::LocalSet;
use tokio::time::{Instant, sleep};
use ursula_cold::store::Store;
use ursula_common::clock::ManualClock;
use ursula_common::verb::{Create, Lifetime, Op};
use ursula_common::{Error, GroupId, Millis};
use ursula_storage_node::{Formation, Node, NodeConfig, Platform, Runtime, Sizes, Work};
use ursula_wal::FaultIo;

use crate::gate::{Gate, Mood};
use crate::world::{BINARY, GROUPS, World, create, created, eventually};

const SLOW: Duration = Duration::from_secs(30);

/// A node on one core, and the switch that makes its next read of a file slow.
async fn start(clock: Arc<ManualClock>, store: Option<Arc<dyn Store>>) -> (Node, Arc<AtomicBool>) {
    let next_is_slow = Arc::new(AtomicBool::new(false));
    let is_slow = next_is_slow.clone();
    let takes = move |work| match work == Work::Read && is_slow.swap(false, Ordering::Relaxed) {
        true => SLOW,
        false => Duration::from_millis(1),
    };
    let platform = Platform {
        io: Arc::new(FaultIo::new(256 << 20)),
        runtime: Runtime::Tasks(Arc::new(takes)),
        sizes: Sizes { section_bytes: 64 << 10, changed_bytes_min: 1 << 10, ..Sizes::default() },
        store,
        ..Platform::system(clock)
    };
    let config = NodeConfig {
        cores: Some(1),
        groups: Some(GROUPS),
        data_dir: Some(PathBuf::from("/data")),
        segment_bytes: 256 << 10,
        disk_reserve_bytes: 0,
        log_scrub_bytes_per_second: 0,
        table_cache_bytes: 0,
        offload_bytes: 64 << 10,
        ..NodeConfig::default()
    };
    (Node::start_on(&config, Formation::Alone, platform).await.expect("a node"), next_is_slow)
}

/// Creates streams in group 1 until its earlier ones are only in files.
async fn crowd_out(world: &mut World) {
    let mut count = 0;
    eventually("many writes of tables", async || {
        count += 1;
        world.create(&world.key_in(1, &format!("filler-{count}")), BINARY).await;
        world.metric("ursula_node_table_written_bytes_total") > 50_000.0
    })
    .await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_slow_read_of_a_table_holds_up_no_other_group() {
    let test = async {
        let (node, next_is_slow) = start(Arc::new(ManualClock::at(Millis(1000))), None).await;
        let (mut world, mut other) = (World::around(node.clone()).await, World::around(node).await);
        let (idle, busy) = (world.key_in(1, "idle"), world.key_in(2, "busy"));
        world.create(&idle, BINARY).await;
        world.create(&busy, BINARY).await;
        crowd_out(&mut world).await;
        let (began, terms) = (Instant::now(), world.metric("ursula_node_raft_term"));
        next_is_slow.store(true, Ordering::Relaxed);
        let meanwhile = async {
            eventually("a read of a table", async || !next_is_slow.load(Ordering::Relaxed)).await;
            other.append(&busy, BINARY, "at once").await;
            assert_eq!(other.content(&busy, 0).await, b"at once");
            assert!(began.elapsed() < SLOW, "the read still waits");
        };
        tokio::join!(world.append(&idle, BINARY, "late"), meanwhile);
        assert!(began.elapsed() >= SLOW, "the append needed the table");
        assert_eq!(world.content(&idle, 0).await, b"late");
        assert_eq!(world.metric("ursula_node_raft_term"), terms, "no election");
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_only_a_table_has_expires() {
    let test = async {
        let clock = Arc::new(ManualClock::at(Millis(1000)));
        let mut world = World::around(start(clock.clone(), None).await.0).await;
        let key = world.key_in(1, "expiring");
        let Op::Create(plain) = create(&key, BINARY) else { unreachable!() };
        created(world.submit(Op::Create(Create { lifetime: Lifetime::Ttl(3600), ..plain })).await);
        crowd_out(&mut world).await;
        // Metrics follow within a second.
        sleep(Duration::from_secs(2)).await;
        let streams = world.metric("ursula_node_streams");
        clock.advance(Duration::from_secs(3600));
        eventually("its removal", async || world.metric("ursula_node_streams") == streams - 1.0).await;
        assert_eq!(world.describe(&key).await, Err(Error::StreamNotFound));
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn creations_wait_for_an_offload_that_is_behind_but_not_for_a_store_that_hangs() {
    let test = async {
        let gate = Gate::new();
        let mut world = World::around(start(Arc::new(ManualClock::at(Millis(1000))), Some(gate.clone())).await.0).await;
        let keys: Vec<_> = (0..19_200).map(|number| world.key_in(1, &format!("run-{number}"))).collect();
        let (backlog, later) = keys.split_at(19_000);
        world.create(&backlog[0], BINARY).await;
        eventually("a pack", async || world.metric("ursula_node_packs_total") > 0.0).await;
        gate.set(Mood::Slow);
        let mut lane = world.lane(1).await;
        for (first, keys) in (0..).step_by(1000).zip(backlog.chunks(1000)) {
            lane.acked = first;
            let ops = (first..).zip(keys).map(|(seq, key)| (seq, GroupId(1), create(key, BINARY)));
            lane.send(&ops.collect::<Vec<_>>()).await;
            for _ in keys {
                lane.answer().await.expect("an answer").1.expect("no limit without a pack");
            }
        }
        let packs = world.metric("ursula_node_packs_total");
        gate.set(Mood::Open);
        eventually("another pack", async || world.metric("ursula_node_packs_total") > packs).await;
        gate.set(Mood::Slow);
        let mut answers = Vec::new();
        for key in later {
            answers.push(world.submit(create(key, BINARY)).await.err());
        }
        assert_eq!((&answers[0], &answers[later.len() - 1]), (&None, &Some(Error::Overloaded)));
        world.append(&backlog[0], BINARY, "appends go on").await;
        sleep(Duration::from_secs(5)).await;
        world.create(&later[later.len() - 1], BINARY).await;
    };
    LocalSet::new().run_until(test).await;
}

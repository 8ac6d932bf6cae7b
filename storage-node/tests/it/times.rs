//! Records keep their commit times wherever they are stored, and a search by time finds what a scan finds.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tempfile::TempDir;
use ursula_common::verb::{Op, ReadFrom, Trim};
use ursula_common::{Clock, Millis, Offset, StreamKey};
use ursula_proto::v1;
use ursula_storage_node::NodeConfig;

use crate::world::{BINARY, GROUPS, Range, World, appended, close, eventually, fork, key, within};

const START: u64 = 1_700_000_000_000;
const SEGMENT_BYTES: u64 = 24 << 20;

/// A clock that tests set, also to an earlier time.
#[derive(Debug)]
struct TestClock(AtomicU64);

impl TestClock {
    fn new() -> Arc<TestClock> {
        Arc::new(TestClock(AtomicU64::new(START)))
    }

    fn set(&self, millis: u64) {
        self.0.store(millis, Ordering::SeqCst);
    }
}

impl Clock for TestClock {
    fn now(&self) -> Millis {
        Millis(self.0.load(Ordering::SeqCst))
    }
}

/// Streams whose records have known times.
struct Streams {
    clock: Arc<TestClock>,
    /// For each stream the start, the end and the time of its records.
    known: Vec<(StreamKey, Vec<(u64, v1::Record)>)>,
    random: u64,
}

impl Streams {
    async fn new(world: &mut World, clock: &Arc<TestClock>, count: usize) -> Streams {
        let mut known = Vec::new();
        for number in 0..count {
            let key = key(&format!("timed-{number}"));
            world.create(&key, BINARY).await;
            known.push((key, Vec::new()));
        }
        Streams { clock: clock.clone(), known, random: 7 }
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % limit
    }

    /// Appends to all streams in turn. Sometimes several records have the same time.
    async fn fill(&mut self, world: &mut World, count: usize, bytes: u64) {
        for _ in 0..count {
            for stream in 0..self.known.len() {
                let gap = [0, 0, 1, 30, 5000][self.below(5) as usize];
                self.clock.set(self.clock.now().0 + gap);
                let body = vec![stream as u8; 1 + self.below(bytes) as usize];
                let (key, records) = &mut self.known[stream];
                let end = world.append(key, BINARY, body.clone()).await.tail.0;
                records.push((end - body.len() as u64, v1::Record { end, time_ms: self.clock.now().0 }));
            }
        }
    }

    /// Compares everything that a node says about times with the known ones.
    async fn check(&mut self, world: &World) {
        for stream in 0..self.known.len() {
            let (key, records) = self.known[stream].clone();
            let (mut at, mut read) = (records[0].0, Vec::new());
            let tail = records[records.len() - 1].1.end;
            while at < tail {
                let got = world.read(&key, Range { bytes_max: 1 << 20, ..Range::from(at) }).await.expect("a range");
                read.extend(got.records);
                at = got.next;
            }
            assert!(read.iter().eq(records.iter().map(|(_, record)| record)), "the records of {key}");
            let mut times = vec![0, START, u64::MAX];
            for _ in 0..20 {
                let record = self.below(records.len() as u64) as usize;
                let time = records[record].1.time_ms;
                times.extend([time - 1, time, time + 1]);
            }
            for time in times {
                let expected =
                    records.iter().find(|(_, record)| record.time_ms >= time).map_or(tail, |(start, _)| *start);
                let range = Range { bytes_max: 1, ..Range::at(ReadFrom::Time(Millis(time))) };
                let got = world.read(&key, range).await.expect("a range");
                assert_eq!(got.start, expected, "{time} in {key}");
                assert_eq!(got.next == got.start, expected == tail);
                // Only the position.
                let found = world.read(&key, Range { bytes_max: 0, ..range }).await.expect("a position");
                assert_eq!((found.start, found.next), (expected, expected));
            }
        }
    }
}

#[tokio::test]
async fn finds_records_in_memory() {
    let clock = TestClock::new();
    let mut world = World::with_clock(clock.clone()).await;
    let mut streams = Streams::new(&mut world, &clock, 3).await;
    streams.fill(&mut world, 400, 300).await;
    streams.check(&world).await;
    let empty = key("empty");
    world.create(&empty, BINARY).await;
    let got = world.read(&empty, Range::at(ReadFrom::Time(Millis(0)))).await.expect("a range");
    assert_eq!((got.start, got.next), (0, 0));
}

/// Times in one group never decrease, whatever the clock of the leader does.
#[tokio::test]
async fn times_do_not_go_back_with_the_clock() {
    let clock = TestClock::new();
    let mut world = World::with_clock(clock.clone()).await;
    let key = key("stream");
    world.create(&key, BINARY).await;
    let mut times = Vec::new();
    for now in [START + 1000, START + 500, START + 900, START + 1000, START + 1001] {
        clock.set(now);
        world.append(&key, BINARY, "1").await;
        let got = world.read(&key, Range::from(0)).await.expect("a range");
        times.push(got.records[got.records.len() - 1].time_ms - START);
    }
    assert_eq!(times, [1000, 1000, 1000, 1000, 1001]);
    let found = |time| Range::at(ReadFrom::Time(Millis(START + time)));
    for (time, start) in [(500, 0), (1000, 0), (1001, 4), (1002, 5)] {
        assert_eq!(world.read(&key, found(time)).await.expect("a range").start, start, "{time}");
    }
}

#[tokio::test]
async fn trimmed_and_closed_streams_are_searched_from_their_beginning() {
    let clock = TestClock::new();
    let mut world = World::with_clock(clock.clone()).await;
    let key = key("stream");
    world.create(&key, BINARY).await;
    for number in 0..5 {
        clock.set(START + number * 10);
        world.append(&key, BINARY, "abc").await;
    }
    let trim = Trim { key: key.clone(), to: Offset(7), cut: None };
    within(world.submit(Op::Trim(trim))).await.expect("trimmed");
    appended(world.submit(close(&key, "")).await);
    for (time, start) in [(0, 6), (START, 6), (START + 20, 6), (START + 21, 9), (START + 40, 12), (START + 41, 15)] {
        let got = world.read(&key, Range::at(ReadFrom::Time(Millis(time)))).await.expect("a range");
        assert_eq!((got.start, got.next, got.info.closed), (start, 15, true), "{time}");
    }
}

/// A fork says that its source may have the first record, unless one of its own records is earlier.
#[tokio::test]
async fn a_fork_refers_to_its_source() {
    let clock = TestClock::new();
    let mut world = World::with_clock(clock.clone()).await;
    let (source, copy) = (key("source"), key("copy"));
    world.create(&source, BINARY).await;
    world.append(&source, BINARY, "abc").await;
    world.submit(fork(&copy, &source, None, 0)).await.expect("a fork");
    let found = async |world: &World, time| {
        let got = world.read(&copy, Range::at(ReadFrom::Time(Millis(START + time)))).await.expect("a range");
        (got.start, got.next)
    };
    assert_eq!(found(&world, 99).await, (0, 0), "it has no own record");
    for number in 1..3 {
        clock.set(START + number * 10);
        world.append(&copy, BINARY, "own").await;
    }
    assert_eq!(found(&world, 5).await, (0, 0));
    assert_eq!(found(&world, 10).await, (0, 0), "its source may have been written at the same time");
    assert_eq!(found(&world, 11).await, (6, 9));
    assert_eq!(found(&world, 21).await, (9, 9));
}

fn config(dir: &Path) -> NodeConfig {
    NodeConfig {
        cores: Some(1),
        groups: Some(GROUPS),
        hot_bytes: Some(1 << 20),
        data_dir: Some(dir.join("data")),
        segment_bytes: SEGMENT_BYTES,
        disk_reserve_bytes: 0,
        checkpoint_bytes: 1 << 20,
        log_retain_entries: 1,
        ..NodeConfig::default()
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn finds_records_in_the_log() {
    let dir = TempDir::new().expect("a directory");
    let clock = TestClock::new();
    let mut world = World::configured(config(dir.path()), clock.clone()).await;
    let mut streams = Streams::new(&mut world, &clock, 3).await;
    // Several segments with an index, and records without one.
    streams.fill(&mut world, 250, 250_000).await;
    streams.check(&world).await;
    for _ in 0..2 {
        within(world.node.stop()).await.expect("a stop");
        world = World::configured(config(dir.path()), clock.clone()).await;
        streams.check(&world).await;
        streams.fill(&mut world, 10, 1000).await;
        streams.check(&world).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn finds_records_in_packs() {
    let dir = TempDir::new().expect("a directory");
    let clock = TestClock::new();
    let config = NodeConfig {
        store: Some(format!("file://{}", dir.path().join("objects").display())),
        log_retain_bytes: Some(2 * SEGMENT_BYTES),
        offload_bytes: 1 << 20,
        offload_interval_ms: 20,
        gc_grace_ms: Some(100),
        gc_interval_ms: 300,
        ..config(dir.path())
    };
    let mut world = World::configured(config.clone(), clock.clone()).await;
    let mut streams = Streams::new(&mut world, &clock, 3).await;
    while world.metric("ursula_node_store_merged_total") == 0.0 {
        streams.fill(&mut world, 10, 5000).await;
        streams.check(&world).await;
    }
    // Enough to push the first records out of the log.
    streams.fill(&mut world, 250, 250_000).await;
    eventually("packs with everything", async || world.metric("ursula_node_offload_lag_streams") == 0.0).await;
    let gets = world.metric("ursula_node_pack_gets_total");
    // The log is removed some time after the offload.
    eventually("a read from packs", async || {
        streams.check(&world).await;
        world.metric("ursula_node_pack_gets_total") > gets
    })
    .await;
    within(world.node.stop()).await.expect("a stop");
    let world = World::configured(config, clock).await;
    streams.check(&world).await;
}

/// A search also fails if an offloaded segment is removed meanwhile.
#[tokio::test]
#[ignore = "slow"]
async fn finds_a_record_that_only_the_log_has_after_a_failed_search_of_older_segments() {
    let dir = TempDir::new().expect("a directory");
    let clock = TestClock::new();
    let store = Some(format!("file://{}", dir.path().join("objects").display()));
    // Offloads only on request.
    let config = NodeConfig { store, offload_interval_ms: 1_000_000, ..config(dir.path()) };
    let mut world = World::configured(config.clone(), clock.clone()).await;
    let mut streams = Streams::new(&mut world, &clock, 1).await;
    streams.fill(&mut world, 5, 1000).await;
    within(world.node.offload_all()).await.expect("an offload");
    within(world.node.stop()).await.expect("a stop");

    let mut world = World::configured(config, clock.clone()).await;
    let indexes = || {
        let files = std::fs::read_dir(dir.path().join("data/log")).expect("the log").flatten().map(|file| file.path());
        files.filter(|file| file.extension().is_some_and(|kind| kind == "index")).collect::<Vec<_>>()
    };
    eventually("an index", async || !indexes().is_empty()).await;
    clock.set(clock.now().0 + 1);
    // More than the hot buffer holds.
    streams.fill(&mut world, 30, 250_000).await;
    indexes().iter().for_each(|file| std::fs::write(file, "").expect("a damaged index"));

    let (key, records) = &streams.known[0];
    for (start, record) in [&records[0], &records[5]] {
        let range = Range { bytes_max: 0, ..Range::at(ReadFrom::Time(Millis(record.time_ms))) };
        assert_eq!(world.read(key, range).await.expect("a position").start, *start);
    }
}

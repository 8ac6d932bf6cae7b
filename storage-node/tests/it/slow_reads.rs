//! One read of the log is slow, in simulated time. Meanwhile its records are offloaded or trimmed, and their segment is removed.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::LocalSet;
use tokio::time::Instant;
use ursula_common::clock::ManualClock;
use ursula_common::verb::{Op, ReadFrom, Trim};
use ursula_common::{Error, Millis, Offset};
use ursula_storage_node::{Formation, Node, NodeConfig, Platform, Runtime, Sizes, Work};
use ursula_wal::FaultIo;

use crate::gate::{Gate, Mood};
use crate::world::{BINARY, GROUPS, Range, World, created, eventually, fork, key};

const SLOW: Duration = Duration::from_secs(30);
const STREAM: &str = "letters";
/// The time of the first record. Each further one is a millisecond later.
const START: u64 = 1000;

/// Runs `read` on a stream with the records `aa` to `ff`, of which only `ff` is in memory and none is offloaded. While the read
/// waits for the disk, `op` is applied, and the segment with the other records is removed.
async fn with_a_slow_disk<T>(op: Option<Op>, read: impl AsyncFnOnce(&mut World) -> T) -> T {
    let test = async {
        let (gate, disk, clock) = (Gate::new(), FaultIo::new(256 << 20), Arc::new(ManualClock::at(Millis(START))));
        let next_is_slow = Arc::new(AtomicBool::new(false));
        let is_slow = next_is_slow.clone();
        let takes = move |work| match work == Work::Read && is_slow.swap(false, Ordering::Relaxed) {
            true => SLOW,
            false => Duration::from_millis(1),
        };
        let platform = Platform {
            io: Arc::new(disk.clone()),
            runtime: Runtime::Tasks(Arc::new(takes)),
            sizes: Sizes { section_bytes: 64 << 10, ..Sizes::default() },
            store: Some(gate.clone()),
            ..Platform::system(clock.clone())
        };
        let node = Node::start_on(&config(), Formation::Alone, platform).await.expect("a node");
        gate.set(Mood::Slow);
        let (mut world, mut reader) = (World::around(node.clone()).await, World::around(node).await);
        let (stream, filler) = (key(STREAM), key("filler"));
        world.create(&stream, BINARY).await;
        world.create(&filler, BINARY).await;
        for record in ["aa", "bb", "cc", "dd", "ee"] {
            world.append(&stream, BINARY, record).await;
            clock.advance(Duration::from_millis(1));
        }
        for _ in 0..20 {
            world.append(&filler, BINARY, vec![1; 40 << 10]).await;
        }
        world.append(&stream, BINARY, "ff").await;
        let first_index = || disk.files().into_iter().filter(|file| file.extension() == Some("index".as_ref())).min();
        eventually("an index", async || first_index().is_some()).await;
        let (index, began) = (first_index(), Instant::now());
        next_is_slow.store(true, Ordering::Relaxed);
        let meanwhile = async {
            eventually("a read of the log", async || !next_is_slow.load(Ordering::Relaxed)).await;
            if let Some(op) = op {
                world.submit(op).await.expect("it is applied");
            }
            gate.set(Mood::Open);
            eventually("the removal of the segment", async || first_index() != index).await;
            assert!(began.elapsed() < SLOW, "the read still waits");
        };
        tokio::join!(read(&mut reader), meanwhile).0
    };
    LocalSet::new().run_until(test).await
}

fn config() -> NodeConfig {
    NodeConfig {
        cores: Some(1),
        groups: Some(GROUPS),
        hot_bytes: Some(128 << 10),
        data_dir: Some(PathBuf::from("/data")),
        segment_bytes: 256 << 10,
        disk_reserve_bytes: 0,
        log_retain_bytes: Some(0),
        offload_interval_ms: 100,
        ..NodeConfig::default()
    }
}

/// The start and the first byte of a read from the time of `cc`.
async fn read_by_time(world: &mut World) -> Result<(u64, Option<u8>), Error> {
    let got = world.read(&key(STREAM), Range::at(ReadFrom::Time(Millis(START + 2)))).await?;
    Ok((got.start, got.bytes().first().copied()))
}

#[tokio::test(start_paused = true)]
async fn a_read_by_time_finds_records_that_were_offloaded_meanwhile() {
    assert_eq!(with_a_slow_disk(None, read_by_time).await, Ok((4, Some(b'c'))));
}

/// A later beginning, with the old description of the stream, would hide the trim.
#[tokio::test(start_paused = true)]
async fn a_read_by_time_must_be_repeated_after_a_trim() {
    let trim = Op::Trim(Trim { key: key(STREAM), to: Offset(10), cut: None });
    assert_eq!(with_a_slow_disk(Some(trim), read_by_time).await, Err(Error::Unavailable));
}

#[tokio::test(start_paused = true)]
async fn a_read_by_offset_finds_records_that_were_offloaded_meanwhile() {
    let got = with_a_slow_disk(None, async |world| world.read(&key(STREAM), Range::from(4)).await).await;
    assert_eq!(got.expect("a range").bytes(), b"ccddeeff");
}

#[tokio::test(start_paused = true)]
async fn a_tail_finds_records_that_were_offloaded_meanwhile() {
    let event = with_a_slow_disk(None, async |world| world.tail(&key(STREAM), 4).await.event().await).await;
    assert_eq!((event.start, &event.data[..]), (4, &b"ccddeeff"[..]));
}

#[tokio::test(start_paused = true)]
async fn a_fork_finds_its_place_in_a_record_that_was_offloaded_meanwhile() {
    let op = fork(&key("fork"), &key(STREAM), Some(4), 1);
    assert_eq!(created(with_a_slow_disk(None, async |world| world.submit(op).await).await).tail, Offset(5));
}

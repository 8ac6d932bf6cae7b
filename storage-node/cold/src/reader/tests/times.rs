//! A search by time finds what a scan of all records finds, with few requests.

use std::sync::atomic::Ordering;
use std::time::Duration;

use proptest::prelude::*;
use tokio::time::Instant;
use ursula_common::{Millis, Offset};

use super::super::{Reader, ReaderOptions};
use super::world::{OPTIONS, World, block_on, record};
use crate::pack::Version;

/// The result of a scan: the start of the first record at or after `time`.
fn scanned(world: &World, stream: u64, from: Offset, time: Millis) -> Option<Offset> {
    let mut at = world.ends(stream).0;
    for (data, committed) in world.records(stream).iter().zip(world.times(stream)) {
        if *committed >= time && at >= from {
            return Some(at);
        }
        at.0 += data.len() as u64;
    }
    None
}

async fn found(world: &World, reader: &Reader, stream: u64, from: Offset, time: Millis) -> Option<Offset> {
    let until = world.ends(stream).1;
    reader.find(&world.wanted(stream, from, until, 1), time).await.expect("an answer")
}

#[tokio::test]
async fn finds_each_record_by_its_time() {
    let mut world = World::new();
    // Version 1, then several pages of blocks.
    world.version = Version::V1;
    world.pack(&[(1, (0..5).map(|number| record(number, 10)).collect())]).await;
    world.version = Version::V2;
    world.pack(&[(1, (0..250).map(|number| record(number, 60 << 10)).collect())]).await;
    world.pack(&[(1, (0..300).map(|number| record(number, 10)).collect()), (2, vec![record(1, 5)])]).await;
    let reader = world.reader(OPTIONS);
    let start = world.ends(1).0;
    for time in world.times(1).to_vec() {
        for time in [time.0 - 1, time.0, time.0 + 1].map(Millis) {
            assert_eq!(found(&world, &reader, 1, start, time).await, scanned(&world, 1, start, time), "{time:?}");
        }
    }
    assert_eq!(found(&world, &reader, 1, start, Millis(0)).await, Some(start));
    assert_eq!(found(&world, &reader, 1, start, Millis(u64::MAX)).await, None);
}

#[tokio::test]
async fn looks_into_few_packs() {
    let mut world = World::new();
    for number in 0..1000 {
        world.pack(&[(1, vec![record(number, 100)]), (2 + number as u64, vec![record(number, 10)])]).await;
    }
    let start = world.ends(1).0;
    for number in [0, 1, 333, 500, 998, 999] {
        let time = world.times(1)[number];
        let reader = world.reader(OPTIONS);
        assert_eq!(found(&world, &reader, 1, start, time).await, scanned(&world, 1, start, time));
        let gets = reader.counters().gets.load(Ordering::Relaxed);
        assert!(gets <= 32, "{gets} GETs to find record {number}");
    }
}

/// 100,000 events in the packs of an hour, and a store that takes 25 ms for each answer.
#[tokio::test(start_paused = true)]
async fn finds_any_of_100_000_events_within_200_ms() {
    let mut world = World::new();
    for _ in 0..360 {
        world.pack(&[(1, (0..278).map(|number| record(number, 50)).collect())]).await;
    }
    world.store.latency_ms.store(25, Ordering::Relaxed);
    let (start, times) = (world.ends(1).0, world.times(1).to_vec());
    for number in (0..100).map(|number| number * 7919 * 11 % times.len()) {
        let reader = world.reader(ReaderOptions { gets_max: 16, ..OPTIONS });
        let began = Instant::now();
        let found = found(&world, &reader, 1, start, times[number]).await;
        let elapsed = began.elapsed();
        assert_eq!(found, scanned(&world, 1, start, times[number]));
        assert!(elapsed <= Duration::from_millis(200), "{elapsed:?} for event {number}");
    }
}

#[tokio::test]
async fn a_read_after_a_search_needs_no_other_search() {
    let mut world = World::new();
    for number in 0..300 {
        world.pack(&[(1, vec![record(number, 100)])]).await;
    }
    let reader = world.reader(OPTIONS);
    let (start, end) = world.ends(1);
    let at = found(&world, &reader, 1, start, world.times(1)[100]).await.expect("a record");
    let gets = reader.counters().gets.load(Ordering::Relaxed);
    let read = reader.read(world.wanted(1, at, end, 1)).await.expect("a record");
    assert_eq!((read.start, read.records[0].time), (at, world.times(1)[100]));
    assert_eq!(reader.counters().gets.load(Ordering::Relaxed), gets, "everything is in the cache");
}

#[tokio::test]
async fn names_missing_packs() {
    let mut world = World::new();
    for number in 0..3 {
        world.pack(&[(1, vec![record(number, 10)])]).await;
    }
    let gone = world.id(2);
    world.remove(gone).await;
    let (start, end) = world.ends(1);
    let reader = world.reader(OPTIONS);
    let error = reader.find(&world.wanted(1, start, end, 1), Millis(0)).await.expect_err("a gap");
    assert_eq!(error.to_string(), format!("object {gone} is not there"));
    let last = Offset(start.0 + 20);
    assert_eq!(found(&world, &reader, 1, last, Millis(0)).await, Some(last), "what was trimmed is not needed");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]
    /// The same streams and packs as for reads: of all versions, and some of them merged.
    #[test]
    fn finds_what_a_scan_finds(
        seed in any::<u64>(),
        packs in 1usize..120,
        streams in 1u64..100,
        compacted in proptest::collection::vec((1u64..120, 1u64..20), 0..5),
        searches in proptest::collection::vec((any::<u64>(), any::<u64>(), any::<u64>()), 40),
    ) {
        block_on(async {
            let mut world = World::random(seed, packs, streams).await;
            for (first, count) in compacted {
                world.compact(first, first + count).await;
            }
            let reader = world.reader(OPTIONS);
            let known = world.streams();
            for (stream, from, time) in searches {
                let stream = known[(stream % known.len() as u64) as usize];
                let sizes: Vec<u64> = world.records(stream).iter().map(|record| record.len() as u64).collect();
                let skipped: u64 = sizes[..(from % sizes.len() as u64) as usize].iter().sum();
                let from = Offset(world.ends(stream).0.0 + skipped);
                let times = world.times(stream);
                let (first, last) = (times[0].0, times[times.len() - 1].0);
                let time = Millis(first - 1 + time % (last - first + 3));
                let expected = scanned(&world, stream, from, time);
                assert_eq!(found(&world, &reader, stream, from, time).await, expected, "{time:?} from {from}");
            }
        });
    }
}

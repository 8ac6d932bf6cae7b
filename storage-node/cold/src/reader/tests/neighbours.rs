//! Readers of neighbouring streams share GETs, in a part of the cache of their own.

use std::sync::atomic::Ordering;

use futures_util::future::join_all;

use super::super::ReaderOptions;
use super::read_all;
use super::world::{OPTIONS, World, record};
use crate::store::fault::Fault;

/// One object with streams of 10 kB, numbered from 1.
async fn runs(count: u64) -> World {
    let mut world = World::new();
    let streams: Vec<_> = (1..=count).map(|stream| (stream, vec![record(stream as usize, 10_000)])).collect();
    world.pack(&streams).await;
    world
}

#[tokio::test(start_paused = true)]
async fn a_scan_of_many_streams_takes_few_gets_and_little_of_the_cache() {
    let world = runs(2000).await;
    world.store.latency_ms.store(25, Ordering::Relaxed);
    let reader = world.reader(ReaderOptions { cache_bytes: 16 << 20, gets_max: 64, ..OPTIONS });
    for streams in world.streams().rchunks(64) {
        let all = join_all(streams.iter().map(|stream| read_all(&world, &reader, *stream, 1 << 20))).await;
        for (stream, records) in streams.iter().zip(all) {
            assert_eq!(records, world.records(*stream));
        }
    }
    let gets = reader.counters().gets.load(Ordering::Relaxed);
    assert!(gets <= 2000 / 8, "{gets} GETs");
    let usage = reader.usage();
    assert!(usage.cache_bytes <= 4 << 20 && usage.cache_bytes_max == 16 << 20, "{usage:?}");
    reader.clear_cache();
    assert_eq!(reader.usage().cache_bytes, 0);
}

#[tokio::test]
async fn a_failed_or_damaged_region_fails_no_read() {
    for fault in [Fault::Refused, Fault::Flipped] {
        let world = runs(40).await;
        let reader = world.reader(OPTIONS);
        for stream in world.streams() {
            if stream == 3 {
                world.faults.plan([Some(fault)]);
            }
            assert_eq!(read_all(&world, &reader, stream, 1 << 20).await, world.records(stream));
        }
        assert!(world.faults.is_calm());
        assert!(reader.counters().gets.load(Ordering::Relaxed) <= 6);
    }
}

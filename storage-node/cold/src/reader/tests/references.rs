//! A stream that is spread over many objects takes few round trips, and no reference can cause wrong bytes.

use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, timeout};
use ursula_common::{Millis, Offset, Record, StreamId};

use super::super::ReaderOptions;
use super::read_all;
use super::world::{CLUSTER, OPTIONS, World, record};
use crate::pack::{Builder, Reference, References, Version};

const WIDE: ReaderOptions = ReaderOptions { gets_max: 64, ..OPTIONS };
const MESSAGE_BYTES: u64 = 100;

/// Stream 1 has a message in every second object. A GET takes a second.
async fn chat(messages: u64, version: Version) -> World {
    let mut world = World::new();
    world.version = version;
    for message in 0..messages {
        world.pack(&[(2, vec![record(0, 1)])]).await;
        world.pack(&[(1, vec![record(message as usize, MESSAGE_BYTES as usize)])]).await;
        if version == Version::V3 {
            world.compact(pack_of(message), pack_of(message)).await;
        }
    }
    world.store.latency_ms.store(1000, Ordering::Relaxed);
    world
}

fn pack_of(message: u64) -> u64 {
    2 * message + 2
}

fn offset_of(world: &World, message: u64) -> Offset {
    Offset(world.ends(1).0.0 + message * MESSAGE_BYTES)
}

async fn round_trips<T>(work: impl Future<Output = T>) -> (T, u64) {
    let began = Instant::now();
    let result = work.await;
    (result, began.elapsed().as_secs())
}

#[tokio::test(start_paused = true)]
async fn reads_any_part_of_an_old_chat_in_few_round_trips() {
    let world = chat(300, Version::V3).await;
    let (start, end) = world.ends(1);
    let reader = world.reader(WIDE);
    let (all, trips) = round_trips(read_all(&world, &reader, 1, 1 << 20)).await;
    assert_eq!(all, world.records(1));
    assert!(trips <= 26, "{trips} round trips for all");
    assert_eq!(reader.counters().gets.load(Ordering::Relaxed), 2 * 300, "only its own objects, each once");

    let last = world.wanted(1, offset_of(&world, 250), end, 1 << 20);
    let (found, trips) = round_trips(world.reader(WIDE).read(last)).await;
    assert_eq!(found.expect("records").bodies(), world.records(1)[250..]);
    assert!(trips <= 8, "{trips} round trips for the last 50");

    for message in (0..300).step_by(7) {
        let time = world.times(1)[message];
        let first = world.times(1).partition_point(|other| *other < time) as u64;
        let (found, trips) = round_trips(world.reader(WIDE).find(&world.wanted(1, start, end, 1), time)).await;
        assert_eq!(found.expect("an answer"), Some(offset_of(&world, first)));
        assert!(trips <= 6, "{trips} round trips for the time of message {message}");
    }
}

#[tokio::test(start_paused = true)]
async fn references_to_merged_packs_still_lead_there() {
    let mut world = chat(100, Version::V3).await;
    for first in (1..150).step_by(10) {
        world.compact(first, first + 6).await;
    }
    let (all, trips) = round_trips(read_all(&world, &world.reader(WIDE), 1, 1 << 20)).await;
    assert_eq!(all, world.records(1));
    assert!(trips <= 10, "{trips} round trips");
}

#[tokio::test(start_paused = true)]
async fn a_missing_object_costs_only_its_own_records() {
    // The second is the only one of its neighbours that the newest row names.
    for lost in [5, 15, 38] {
        let world = chat(40, Version::V3).await;
        world.remove(world.id(pack_of(lost))).await;
        let end = world.ends(1).1;
        let read = async |from| world.reader(WIDE).read(world.wanted(1, offset_of(&world, from), end, 1 << 20)).await;
        assert_eq!(read(0).await.expect("records").bodies(), world.records(1)[..lost as usize]);
        assert_eq!(read(lost).await.expect_err("missing").until, Some(offset_of(&world, lost + 1)));
        assert_eq!(read(lost + 1).await.expect("records").bodies(), world.records(1)[lost as usize + 1..]);
    }
}

#[tokio::test(start_paused = true)]
async fn wrong_references_change_no_result() {
    for seed in 0..20 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut world = chat(20, Version::V2).await;
        for message in 1..20 {
            let mut references = References::default();
            for _ in 0..random.random_range(0..20) {
                let end = offset_of(&world, random.random_range(0..25));
                let time = Millis(random.random_range(0..2_000_000));
                references = references.followed_by(Reference::new(random.random_range(0..50), end, time));
            }
            let pack = pack_of(message);
            let mut builder = Builder::new(world.head(CLUSTER, pack, pack));
            builder.begin_row(StreamId(1), offset_of(&world, message), Some(pack - 2), references);
            let index = message as usize;
            builder.push(Record { time: world.times(1)[index], data: world.records(1)[index].clone() });
            builder.end_row();
            let object = world.put(builder, Version::V3, pack, pack).await;
            world.replace(pack, object);
        }
        let (start, end) = world.ends(1);
        for (message, time) in (0..).zip(world.times(1)) {
            let from = offset_of(&world, message);
            let found = world.reader(WIDE).read(world.wanted(1, from, end, 500)).await.expect("records");
            world.check(1, from, end, 500, &found);
            let first = world.times(1).partition_point(|other| other < time) as u64;
            let at = world.reader(WIDE).find(&world.wanted(1, start, end, 1), *time).await.expect("an answer");
            assert_eq!(at, Some(offset_of(&world, first)), "seed {seed}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn reads_of_older_packs_get_through_although_each_is_cancelled() {
    let world = chat(700, Version::V2).await;
    let reader = world.reader(WIDE);
    for _ in 0..100 {
        if let Ok(all) = timeout(Duration::from_secs(10), read_all(&world, &reader, 1, 1 << 20)).await {
            assert_eq!(all, world.records(1));
            return;
        }
    }
    panic!("the reads make no progress");
}

#[tokio::test(start_paused = true)]
async fn bisects_older_packs_of_a_busy_stream_that_is_younger_than_its_group() {
    let mut world = World::new();
    for pack in 0..1000 {
        world.pack(&[(if pack < 800 { 2 } else { 1 }, vec![record(pack, 100)])]).await;
    }
    world.store.latency_ms.store(1000, Ordering::Relaxed);
    let (start, end) = world.ends(1);
    let wanted = world.wanted(1, start, end, 1);
    let (found, trips) = round_trips(world.reader(WIDE).find(&wanted, Millis(0))).await;
    assert_eq!(found.expect("an answer"), Some(start));
    assert!(trips <= 10, "{trips} round trips for a time");
    let (found, trips) = round_trips(world.reader(WIDE).read(wanted)).await;
    assert_eq!(found.expect("a record").bodies(), world.records(1)[..1]);
    assert!(trips <= 16, "{trips} round trips for an offset");
}

//! Failing stores, and packs that are inconsistent with themselves, each other or the state.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use ursula_common::{ClusterId, Millis, Offset, Record, StreamId};

use super::super::{Found, ReadError};
use super::world::{CLUSTER, OPTIONS, World, record};
use crate::pack::{Builder, Version};
use crate::store::fault::Fault;
use crate::store::{Store as _, StoreError};

/// Stream 1 in packs 1 to 3, ten records of ten bytes in each.
async fn three_packs() -> World {
    let mut world = World::new();
    for pack in 0..3 {
        world.pack(&[(1, (0..10).map(|number| record(pack * 10 + number, 10)).collect())]).await;
    }
    world
}

async fn read(world: &World, from: u64) -> Result<Found, ReadError> {
    let (start, until) = world.ends(1);
    world.reader(OPTIONS).read(world.wanted(1, Offset(start.0 + from), until, 10)).await
}

#[tokio::test]
async fn returns_every_fault_and_caches_none() {
    let world = three_packs().await;
    let (from, until) = world.ends(1);
    let wanted = || world.wanted(1, from, until, 10);
    let calm = world.reader(OPTIONS);
    calm.read(wanted()).await.expect("records");
    let gets = calm.counters().gets.load(Ordering::Relaxed) as usize;
    for fault in [Fault::Refused, Fault::Unanswered, Fault::Denied, Fault::NoPlace] {
        for number in 0..gets {
            let reader = world.reader(OPTIONS);
            world.faults.plan((0..number).map(|_| None).chain([Some(fault)]));
            let ReadError { error, until } = reader.read(wanted()).await.expect_err("the fault");
            assert_eq!(until, None, "it may pass");
            let fits = match fault {
                Fault::Denied => matches!(error, StoreError::Denied(_)),
                Fault::NoPlace => matches!(error, StoreError::NoPlace(_)),
                _ => error.is_transient(),
            };
            assert!(fits && world.faults.is_calm(), "{fault:?} at {number}: {error:?}");
            let found = reader.read(wanted()).await.expect("records");
            assert_eq!(found.bodies(), world.records(1)[..1]);
        }
    }
    // A bit that flips in transit costs one more GET.
    for number in 0..gets {
        let reader = world.reader(OPTIONS);
        world.faults.plan((0..number).map(|_| None).chain([Some(Fault::Flipped)]));
        assert_eq!(reader.read(wanted()).await.expect("records").bodies(), world.records(1)[..1], "at {number}");
        assert!(world.faults.is_calm());
        let counts = reader.counters();
        assert!(counts.gets.load(Ordering::Relaxed) as usize <= gets + 1);
        // The end of a pack has unused bytes.
        assert!(counts.damaged.load(Ordering::Relaxed) <= 1);
    }
}

#[tokio::test]
async fn repeated_damage_in_transit_is_no_damage_of_the_object() {
    let world = three_packs().await;
    world.faults.plan([None].into_iter().chain([Some(Fault::Flipped); 3]));
    assert_eq!(read(&world, 200).await.expect("records").bodies(), world.records(1)[20..21]);
    assert!(world.faults.is_calm());
}

#[tokio::test]
async fn names_damage_and_returns_the_records_before_it() {
    let mut world = World::new();
    let records: Vec<Bytes> = (0..5).map(|number| record(number, 64 << 10)).collect();
    world.pack(&[(1, records.clone())]).await;
    let id = world.id(1);
    let bytes = world.store.size(&id.name()).await.expect("a length");
    let mut body = world.store.get(&id.name(), 0..bytes).await.expect("the object").to_vec();
    // In the fourth block.
    body[16 + 3 * ((64 << 10) + 3) + 100] ^= 1;
    world.remove(id).await;
    world.store.put(&id.name(), body.into()).await.expect("stored");

    let reader = world.reader(OPTIONS);
    let (from, until) = world.ends(1);
    let found = reader.read(world.wanted(1, from, until, 1 << 20)).await.expect("what is sound");
    assert_eq!((found.start, found.bodies()), (from, records[..3].to_vec()));
    let at = Offset(from.0 + 3 * (64 << 10));
    let end = Offset(at.0 + (64 << 10));
    let inside = reader.read(world.wanted(1, Offset(at.0 + 9), until, 1 << 20)).await.expect_err("damaged");
    assert_eq!(inside.until, Some(end));
    let error = reader.read(world.wanted(1, at, until, 1 << 20)).await.expect_err("damaged").to_string();
    let says = format!("object {id} is damaged: of stream 1: its bytes from {at} to {end} are not what was stored");
    assert_eq!(error, says);
    let found = reader.read(world.wanted(1, end, until, 1 << 20)).await.expect("what comes after it");
    assert_eq!((found.start, found.bodies()), (end, records[4..].to_vec()));
    assert!(reader.counters().damaged.load(Ordering::Relaxed) >= 2);
}

/// The sentence for packs of which one is replaced by one with this row.
async fn sentence(pack: u64, from: u64, cluster: ClusterId, rows: &[(u64, u64, Option<u64>, usize)]) -> String {
    let mut world = three_packs().await;
    let mut builder = Builder::new(world.head(cluster, pack, pack));
    let first = world.ends(1).0;
    for (stream, start, prev, bytes) in rows {
        let record = Record { time: Millis(1), data: record(1, *bytes) };
        builder.add(StreamId(*stream), Offset(first.0 + start), *prev, &[record]);
    }
    let object = world.put(builder, Version::V2, pack, pack).await;
    world.replace(pack, object);
    let ReadError { error, .. } = read(&world, from).await.expect_err("a contradiction");
    assert!(matches!(error, StoreError::Damaged { .. }), "{error:?}");
    let text = error.to_string();
    text.split_once("is damaged: ").expect("a reason").1.replace(&first.to_string()[..25], "")
}

#[tokio::test]
async fn rejects_packs_that_are_inconsistent_with_others() {
    let own = CLUSTER;
    let cases = [
        (sentence(3, 250, ClusterId(7), &[(1, 200, Some(2), 100)]).await, "cluster 00000000000000000000000000000007"),
        (sentence(3, 250, own, &[(2, 200, Some(2), 100)]).await, "newest bytes"),
        (sentence(3, 250, own, &[(1, 200, Some(2), 50)]).await, "newest bytes"),
        (sentence(3, 150, own, &[(1, 200, Some(3), 100)]).await, "names pack 3 before it"),
        (sentence(3, 150, own, &[(1, 200, Some(9), 100)]).await, "names pack 9 before it"),
        (sentence(3, 150, own, &[(1, 200, Some(1), 100)]).await, "should have bytes up to"),
        (sentence(3, 150, own, &[(1, 200, None, 100)]).await, "nothing comes before"),
        (sentence(2, 105, own, &[(1, 110, Some(1), 90)]).await, "should have bytes up to"),
        (sentence(2, 150, own, &[(2, 100, Some(1), 100)]).await, "should have bytes up to"),
        (sentence(2, 150, own, &[(1, 100, Some(1), 120)]).await, "should have bytes up to"),
    ];
    for (number, (says, expected)) in cases.iter().enumerate() {
        assert!(says.contains(expected), "{number}: {says}");
    }
}

/// The error after a change with correct checksums in a pack with two blocks of one stream.
async fn forged(version: Version, change: impl Fn(&mut [u8], &mut [u8])) -> String {
    let mut world = World::new();
    world.version = version;
    let places_bytes = if version == Version::V1 { 2 * 24 } else { 2 * 26 };
    world.pack(&[(1, vec![record(1, 64 << 10), record(2, 100)])]).await;
    let id = world.id(1);
    let bytes = world.store.size(&id.name()).await.expect("a length");
    let mut body = world.store.get(&id.name(), 0..bytes).await.expect("the object").to_vec();
    // From the end: trailer, one page in the list, a row and two places with their checksums.
    let rows_at = body.len() - 256 - 8 - (40 + 4);
    let (places, rows) = body[rows_at - (places_bytes + 4)..rows_at + 44].split_at_mut(places_bytes + 4);
    change(&mut places[..places_bytes], &mut rows[..40]);
    for page in [places, rows] {
        let (entries, crc) = page.split_last_chunk_mut::<4>().expect("a checksum");
        *crc = crc32c::crc32c(entries).to_le_bytes();
    }
    world.remove(id).await;
    world.store.put(&id.name(), body.into()).await.expect("stored");

    // Reads to the end.
    let reader = world.reader(OPTIONS);
    let (mut at, until) = world.ends(1);
    loop {
        match reader.read(world.wanted(1, at, until, 1 << 20)).await {
            Err(error) => return error.to_string(),
            Ok(found) => {
                assert!(found.start == at && !found.records.is_empty(), "it gets on");
                at = found.end();
                assert!(at <= until, "not beyond the end");
                assert!(at < until, "what is forged is noticed");
            }
        }
    }
}

fn put32(bytes: &mut [u8], at: usize, number: u32) {
    bytes[at..at + 4].copy_from_slice(&number.to_le_bytes());
}

fn move64(bytes: &mut [u8], at: usize, by: i64) {
    let number: &mut [u8; 8] = (&mut bytes[at..at + 8]).try_into().expect("eight bytes");
    *number = u64::from_le_bytes(*number).wrapping_add_signed(by).to_le_bytes();
}

#[tokio::test]
async fn rejects_inconsistent_packs() {
    use Version::{V1, V2};
    let cases = [
        (forged(V1, |places, _| move64(places, 0, 1)).await, "no block contains"),
        (forged(V1, |places, _| move64(places, 24, 1)).await, "does not fit there"),
        (forged(V1, |places, _| move64(places, 24, -1)).await, "does not fit there"),
        // An empty block, which would stop progress.
        (
            forged(V1, |places, _| [12, 16, 20].map(|at| put32(places, at, 0)).iter().for_each(drop)).await,
            "does not fit there",
        ),
        (forged(V1, |places, _| put32(places, 16, 2)).await, "does not fit there"),
        (forged(V1, |places, _| put32(places, 16, u32::MAX)).await, "does not fit there"),
        (forged(V1, |places, _| put32(places, 12, u32::MAX)).await, "the positions of its blocks are invalid"),
        (forged(V1, |places, _| put32(places, 8, u32::MAX)).await, "the positions of its blocks are invalid"),
        (forged(V2, |places, _| move64(places, 0, 1)).await, "no block contains"),
        (forged(V2, |places, _| move64(places, 26, 1)).await, "does not fit there"),
        (forged(V2, |places, _| move64(places, 26, -1)).await, "does not fit there"),
        (
            forged(V2, |places, _| [12, 16].map(|at| put32(places, at, 0)).iter().for_each(drop)).await,
            "does not fit there",
        ),
        (forged(V2, |places, _| put32(places, 12, u32::MAX)).await, "the positions of its blocks are invalid"),
        (forged(V2, |places, _| put32(places, 8, u32::MAX)).await, "the positions of its blocks are invalid"),
        (forged(V2, |_, rows| put32(rows, 32, u32::MAX)).await, "its rows are invalid"),
        (forged(V2, |_, rows| put32(rows, 36, u32::MAX)).await, "its rows are invalid"),
        (forged(V2, |_, rows| put32(rows, 36, 0)).await, "its rows are invalid"),
        (forged(V2, |_, rows| put32(rows, 36, 1)).await, "does not fit there"),
        (forged(V2, |_, rows| move64(rows, 16, 1)).await, "does not fit there"),
        (forged(V2, |_, rows| move64(rows, 16, -1)).await, "does not fit there"),
        (forged(V2, |_, rows| move64(rows, 8, 1)).await, "nothing comes before"),
        // A chain with a cycle.
        (
            forged(V2, |_, rows| {
                move64(rows, 8, 1);
                move64(rows, 24, 1);
            })
            .await,
            "names pack 1 before it",
        ),
    ];
    for (number, (says, expected)) in cases.iter().enumerate() {
        assert!(says.contains(expected), "{number}: {says}");
    }
}

//! Merged objects contain everything that is still needed.

mod random;

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use ursula_cold::pack::{Builder, Head, Link, Pack, PackId, Version};
use ursula_cold::store::{MemoryStore, Store};
use ursula_common::packs::{Catalogue, PackRef};
use ursula_common::{ClusterId, GroupId, Millis, Offset, Record, StreamId};
use ursula_stream_core::encode_stream_metadata;

use super::{Kept, Merge, MergeError};

const CLUSTER: ClusterId = ClusterId(7);
const GROUP: GroupId = GroupId(1);

/// The part of a stream in a pack: stream, start, previous pack, and records.
type Given<'a> = (u64, u64, Option<u64>, &'a [&'a str]);

/// A store with consecutive packs.
struct World {
    store: Arc<MemoryStore>,
    packs: Vec<PackRef>,
    /// The number of merges.
    merged: Cell<u64>,
    /// The format of new packs.
    version: Version,
}

impl World {
    async fn new(packs: &[&[Given<'_>]]) -> World {
        let (store, merged, version) = (Arc::default(), Cell::new(0), Version::V2);
        let mut world = World { store, packs: Vec::new(), merged, version };
        for (number, given) in (1..).zip(packs) {
            world.add(number, given).await;
        }
        world
    }

    async fn add(&mut self, number: u64, given: &[Given<'_>]) {
        let id = PackId { group: GROUP, first: number, last: number, nonce: 100 + number };
        let prev = self.packs.last().map(link);
        let head = Head { cluster: CLUSTER, id, made: Millis(1000 * number), as_of: number, prev, merged: None };
        let mut builder = Builder::new(head);
        for (stream, start, prev, records) in given {
            let record = |(at, text): (u64, &&str)| Record {
                time: Millis(1000 * number - 500 + at),
                data: Bytes::copy_from_slice(text.as_bytes()),
            };
            let records: Vec<Record> = (0..).zip(*records).map(record).collect();
            builder.add(StreamId(*stream), Offset(*start), *prev, &records);
        }
        let packed = builder.finish_as(self.version, &encode_stream_metadata(GROUP, 1, StreamId(100), &[], None));
        let bytes = packed.body.len() as u64;
        self.store.put(&id.name(), packed.body).await.expect("stored");
        self.packs.push(PackRef { first: number, last: number, nonce: id.nonce, bytes, hash: packed.hash });
    }

    /// Merges these packs. Streams 1 to 9 exist, with all bytes unless an offset is given.
    async fn merge(&self, run: &[PackRef], kept: &[(u64, Option<u64>)]) -> Result<PackRef, MergeError> {
        let floor = |stream: u64| kept.iter().find(|(other, _)| *other == stream).map_or(Some(0), |(_, from)| *from);
        let kept = (1..10).filter_map(|stream| Some((StreamId(stream), Offset(floor(stream)?)))).collect();
        let (first, last) = (run[0].first, run[run.len() - 1].last);
        self.merged.set(self.merged.get() + 1);
        let id = PackId { group: GROUP, first, last, nonce: 500 + self.merged.get() };
        let mut packs = Catalogue::default();
        assert!(self.packs.iter().all(|object| packs.push(*object)));
        let merge = Merge {
            cluster: CLUSTER,
            id,
            run,
            packs: &packs,
            kept: &Kept::new(kept),
            outdated_removals: &Default::default(),
            now: Millis(0x0102_0304_0506),
        };
        let packed = merge.make(&*self.store).await?;
        let bytes = packed.body.len() as u64;
        self.store.put(&id.name(), packed.body).await.expect("stored");
        Ok(PackRef { first, last, nonce: id.nonce, bytes, hash: packed.hash })
    }

    async fn open(&self, object: &PackRef) -> Pack {
        Pack::open_sized(&*self.store, PackId::of(GROUP, object), object.bytes).await.expect("it is whole")
    }

    /// Stream, start, end, pack before and bytes of each row.
    async fn rows(&self, object: &PackRef) -> Vec<(u64, u64, u64, Option<u64>, String)> {
        let pack = self.open(object).await;
        let mut found = Vec::new();
        for row in pack.all_rows(&*self.store).await.expect("rows") {
            let mut text = String::new();
            for block in pack.blocks(&*self.store, &row, row.start).await.expect("places") {
                for record in pack.block(&*self.store, &block).await.expect("a block") {
                    text.push_str(str::from_utf8(&record.data).expect("text"));
                }
            }
            found.push((row.stream.0, row.start.0, row.end.0, row.prev, text));
        }
        found
    }

    /// The commit times of a stream in an object.
    async fn times(&self, object: &PackRef, stream: u64) -> Vec<u64> {
        let pack = self.open(object).await;
        let row = pack.row(&*self.store, StreamId(stream)).await.expect("rows").expect("the stream");
        let mut times = Vec::new();
        for block in pack.blocks(&*self.store, &row, row.start).await.expect("places") {
            let records = pack.block(&*self.store, &block).await.expect("a block");
            times.extend(records.iter().map(|record| record.time.0));
        }
        times
    }
}

fn link(object: &PackRef) -> Link {
    Link { id: PackId::of(GROUP, object), hash: object.hash }
}

fn row(stream: u64, start: u64, prev: Option<u64>, text: &str) -> (u64, u64, u64, Option<u64>, String) {
    (stream, start, start + text.len() as u64, prev, text.to_owned())
}

async fn three() -> World {
    let first: &[Given<'_>] = &[(1, 0, None, &["ab", "c"]), (2, 0, None, &["xyz"])];
    let second: &[Given<'_>] = &[(1, 3, Some(1), &["d"]), (3, 0, None, &["new"])];
    let third: &[Given<'_>] = &[(1, 4, Some(2), &["ef"]), (2, 3, Some(1), &["!"])];
    World::new(&[first, second, third]).await
}

#[tokio::test]
async fn merges_the_records_of_each_stream() {
    let world = three().await;
    let merged = world.merge(&world.packs, &[]).await.expect("merged");
    let whole = [row(1, 0, None, "abcdef"), row(2, 0, None, "xyz!"), row(3, 0, None, "new")];
    assert_eq!(world.rows(&merged).await, whole);
    let later = world.merge(&world.packs[1..], &[]).await.expect("merged");
    assert_eq!(
        world.rows(&later).await,
        [row(1, 3, Some(1), "def"), row(2, 3, Some(1), "!"), row(3, 0, None, "new")],
        "a pack before the first is named, others are not"
    );
}

#[tokio::test]
async fn keeps_commit_times() {
    let mut world = three().await;
    let merged = world.merge(&world.packs, &[]).await.expect("merged");
    assert_eq!(world.times(&merged, 1).await, [500, 501, 1500, 2500]);
    let again = world.merge(&[merged], &[]).await.expect("merged");
    assert_eq!(world.times(&again, 1).await, [500, 501, 1500, 2500]);
    // Records from packs of version 1 have the time of their pack.
    world.version = Version::V1;
    world.add(4, &[(1, 6, Some(3), &["old", "er"])]).await;
    assert_eq!(world.times(&world.packs[3], 1).await, [4000, 4000]);
    let mixed = world.merge(&world.packs, &[]).await.expect("merged");
    assert_eq!(world.times(&mixed, 1).await, [500, 501, 1500, 2500, 4000, 4000]);
}

#[tokio::test]
async fn links_to_the_last_merged_pack() {
    let world = three().await;
    let first = world.merge(&world.packs[..2], &[]).await.expect("merged");
    let head = *world.open(&first).await.head();
    assert_eq!((head.made, head.prev, head.merged), (Millis(2000), None, Some(link(&world.packs[1]))));
    let later = world.merge(&world.packs[1..], &[]).await.expect("merged");
    let head = *world.open(&later).await.head();
    assert_eq!((head.prev, head.merged), (Some(link(&world.packs[0])), Some(link(&world.packs[2]))));
    // A second merge has the same link.
    let again = world.merge(&[first, world.packs[2]], &[]).await.expect("merged");
    let head = *world.open(&again).await.head();
    assert_eq!((head.id.first, head.id.last, head.merged), (1, 3, Some(link(&world.packs[2]))));
    let alone = world.merge(&[again], &[]).await.expect("merged");
    assert_eq!(world.open(&alone).await.head().merged, Some(link(&world.packs[2])));
}

#[tokio::test]
async fn drops_unused_records() {
    let world = three().await;
    let gone = world.merge(&world.packs, &[(1, None)]).await.expect("merged");
    assert_eq!(world.rows(&gone).await, [row(2, 0, None, "xyz!"), row(3, 0, None, "new")]);
    // Only whole records are dropped, and the rest has no previous pack.
    for (from, left) in [(1, row(1, 0, None, "abcdef")), (2, row(1, 2, None, "cdef")), (4, row(1, 4, None, "ef"))] {
        let cut = world.merge(&world.packs, &[(1, Some(from))]).await.expect("merged");
        assert_eq!(world.rows(&cut).await[0], left, "from {from}");
    }
    let nothing = world.merge(&world.packs, &[(1, None), (2, Some(4)), (3, None)]).await.expect("merged");
    assert_eq!(world.rows(&nothing).await, []);
}

#[tokio::test]
async fn computes_the_used_share_from_rows() {
    let world = three().await;
    for (kept, share) in [(vec![], (6, 0)), (vec![(1, 0), (2, 0)], (6, 6)), (vec![(1, 2), (2, 9)], (6, 1))] {
        let kept = Kept::new(kept.into_iter().map(|(stream, from)| (StreamId(stream), Offset(from))).collect());
        let usage = kept
            .examine(&*world.store, PackId::of(GROUP, &world.packs[0]), world.packs[0].bytes)
            .await
            .expect("rows")
            .usage;
        assert_eq!((usage.bytes, usage.bytes - usage.garbage_bytes), share);
    }
}

#[tokio::test]
async fn a_merged_object_has_the_time_of_the_merge() {
    let world = three().await;
    assert_eq!(world.open(&world.packs[1]).await.written(), Millis(2000));
    let merged = world.merge(&world.packs, &[]).await.expect("merged");
    let pack = world.open(&merged).await;
    assert_eq!((pack.head().made, pack.written()), (Millis(3000), Millis(0x0102_0304_0506)));
    let trailer = world.store.get(&pack.head().id.name(), merged.bytes - 256..merged.bytes).await.expect("a trailer");
    assert_eq!(trailer[208..216], [6, 5, 4, 3, 2, 1, 0, 0]);
}

#[tokio::test]
async fn does_not_merge_an_unexplained_gap() {
    let first: &[Given<'_>] = &[(1, 0, None, &["abc"])];
    let second: &[Given<'_>] = &[(1, 8, None, &["later"])];
    let world = World::new(&[first, second]).await;
    assert!(matches!(world.merge(&world.packs, &[]).await, Err(MergeError::NotYet)));
    let merged = world.merge(&world.packs, &[(1, Some(8))]).await.expect("packs know");
    assert_eq!(world.rows(&merged).await, [row(1, 8, None, "later")]);
}

#[tokio::test]
async fn names_damaged_objects_and_keeps_them() {
    let twice: &[Given<'_>] = &[(1, 2, None, &["bytes"])];
    let mut world = three().await;
    world.add(4, twice).await;
    let named = |merged: Result<PackRef, MergeError>| match merged {
        Err(MergeError::Object { nonce, .. }) => nonce,
        other => panic!("{other:?}"),
    };
    assert_eq!(named(world.merge(&world.packs, &[]).await), 104, "it has bytes that were there before");
    world.packs[1].hash = [0; 32];
    assert_eq!(named(world.merge(&world.packs[..3], &[]).await), 102, "it has another hash");
    world.store.delete(&PackId::of(GROUP, &world.packs[0]).name()).await.expect("deleted");
    assert_eq!(named(world.merge(&world.packs[..3], &[]).await), 101, "it is not there");
}

#[tokio::test]
async fn counts_garbage_by_its_stored_size() {
    let mut world = World::new(&[]).await;
    world.version = Version::V3;
    let text = "a".repeat(1 << 20);
    world.add(1, &[(1, 0, None, &["b", &text]), (2, 0, None, &[&text])]).await;
    let usage = async |floors: &[(u64, u64)]| {
        let kept = Kept::new(floors.iter().map(|(stream, from)| (StreamId(*stream), Offset(*from))).collect());
        kept.examine(&*world.store, PackId::of(GROUP, &world.packs[0]), world.packs[0].bytes).await.expect("rows").usage
    };
    let deleted = usage(&[(1, 0)]).await;
    assert!(deleted.bytes < world.packs[0].bytes && (1..deleted.bytes).contains(&deleted.garbage_bytes), "{deleted:?}");
    assert_eq!(usage(&[(1, 1), (2, 0)]).await.garbage_bytes, 1, "a single trimmed byte counts");
    let merged = world.merge(&world.packs, &[]).await.expect("merged");
    assert!(merged.bytes < 2000, "{merged:?}");
}

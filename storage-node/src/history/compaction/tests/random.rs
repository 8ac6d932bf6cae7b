//! Random packs of all versions, trims and merges: a reader finds the records of the model, and nothing trimmed stays.

use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use ursula_cold::pack::{PackId, Version};
use ursula_cold::reader::{Reader, ReaderOptions, Wanted};
use ursula_cold::store::Store as _;
use ursula_common::packs::Catalogue;
use ursula_common::{BucketName, Millis, Offset, Record, StreamId};

use super::{CLUSTER, GROUP, World};

/// The model of a stream.
#[derive(Default)]
struct Stream {
    floor: u64,
    end: u64,
    newest: Option<u64>,
    /// From the floor on.
    records: Vec<Record>,
}

impl Stream {
    async fn append(&mut self, world: &mut World, id: u64, pack: u64, random: &mut StdRng) {
        let repeats_max = if random.random_ratio(1, 4) { 10_000 } else { 20 };
        let count = random.random_range(1..5);
        let text = |number| format!("{pack}.{number} ").repeat(random.random_range(1..repeats_max));
        let texts: Vec<String> = (0..count).map(text).collect();
        let given: Vec<&str> = texts.iter().map(String::as_str).collect();
        world.add(pack, &[(id, self.end, self.newest, &given)]).await;
        for (number, text) in (0..).zip(texts) {
            let time = if world.version == Version::V1 { 1000 * pack } else { 1000 * pack - 500 + number };
            self.end += text.len() as u64;
            self.records.push(Record { time: Millis(time), data: text.into() });
        }
        self.newest = Some(pack);
    }

    fn trim(&mut self, count: usize) {
        self.floor += self.records.drain(..count).map(|record| record.data.len() as u64).sum::<u64>();
    }

    async fn check(&self, world: &World, id: u64) {
        let Some(newest) = self.newest else { return };
        let mut packs = Catalogue::default();
        assert!(world.packs.iter().all(|object| packs.push(*object)));
        let wanted = Wanted {
            bucket: BucketName::default_bucket(),
            group: GROUP,
            packs: Arc::new(packs),
            stream: StreamId(id),
            newest,
            from: Offset(self.floor),
            until: Offset(self.end),
            bytes_max: usize::MAX,
        };
        let options = ReaderOptions { cache_bytes: 1 << 20, gets_max: 8, ahead_bytes: 0 };
        let found = Reader::new(world.store.clone(), CLUSTER, options).read(wanted).await.expect("records");
        assert!(found.records == self.records, "stream {id} differs");
    }
}

async fn merge_some(world: &mut World, streams: &[Stream], random: &mut StdRng) {
    let first = random.random_range(0..world.packs.len());
    let run = first..world.packs.len().min(first + random.random_range(1..5));
    let floors: Vec<_> = (1..).zip(streams).map(|(id, stream)| (id, Some(stream.floor))).collect();
    let merged = world.merge(&world.packs[run.clone()], &floors).await.expect("merged");
    for replaced in world.packs.splice(run, [merged]) {
        world.store.delete(&PackId::of(GROUP, &replaced).name()).await.expect("deleted");
    }
    for row in world.open(&merged).await.all_rows(&*world.store).await.expect("rows") {
        let floor = streams[row.stream.0 as usize - 1].floor;
        assert!(row.start.0 >= floor, "trimmed records are dropped");
        let continues = row.start.0 > floor;
        assert_eq!(row.references.iter().last().map(|nearest| nearest.end), continues.then_some(row.start));
    }
}

#[tokio::test]
async fn merges_keep_exactly_the_needed_records() {
    for seed in 0..10 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut world = World::new(&[]).await;
        let mut streams: [Stream; 2] = Default::default();
        for pack in 1..80 {
            world.version = match pack {
                ..8 => Version::V1,
                8..20 => Version::V2,
                _ => Version::V3,
            };
            let index = random.random_range(0..streams.len());
            let stream = &mut streams[index];
            stream.append(&mut world, index as u64 + 1, pack, &mut random).await;
            if random.random_ratio(1, 20) {
                stream.trim(random.random_range(0..stream.records.len()));
            }
            if world.version == Version::V3 && random.random_ratio(1, 2) {
                merge_some(&mut world, &streams, &mut random).await;
                for (id, stream) in (1..).zip(&streams) {
                    stream.check(&world, id).await;
                }
            }
        }
    }
}

//! Packs in a counting store, and a model with the expected bytes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::sync::Semaphore;
use tokio::time::sleep;
use ursula_common::packs::{Catalogue, PackRef};
use ursula_common::record::end_of;
use ursula_common::{BucketName, ClusterId, GroupId, Millis, Offset, Record, StreamId};

use super::super::{Found, PACKS_MAX, Reader, ReaderOptions, Wanted};
use crate::pack::{Builder, Continuation, Head, Pack, PackId, Packed, Version, collect_references};
use crate::store::fault::FaultStore;
use crate::store::{Answer, Body, Listed, MemoryStore, Name, Put, Store, StoreError};

pub(super) const GROUP: GroupId = GroupId(3);
pub(super) const CLUSTER: ClusterId = ClusterId(0xc1);
pub(super) const OPTIONS: ReaderOptions = ReaderOptions { cache_bytes: 64 << 20, gets_max: 4, ahead_bytes: 0 };

pub(super) fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().expect("a runtime").block_on(future)
}

pub(super) fn record(number: usize, bytes: usize) -> Bytes {
    let pattern: Vec<u8> = (0..251).map(|at| (number * 31 + at * 7) as u8).collect();
    let mut body = pattern.repeat(bytes / pattern.len() + 1);
    body.truncate(bytes);
    body.into()
}

#[derive(Debug, Default)]
struct Stream {
    /// The end of its packs.
    end: Offset,
    newest: Option<u64>,
    records: Vec<Bytes>,
    times: Vec<Millis>,
}

impl Found {
    pub(super) fn bodies(&self) -> Vec<Bytes> {
        self.records.iter().map(|record| record.data.clone()).collect()
    }

    /// The offset after the last record.
    pub(super) fn end(&self) -> Offset {
        end_of(self.start, &self.records)
    }
}

/// A store that counts GETs in flight and can block them.
#[derive(Debug)]
pub(super) struct Counting {
    inner: Arc<dyn Store>,
    pub(super) gets: AtomicUsize,
    now: AtomicUsize,
    pub(super) most: AtomicUsize,
    /// Each GET takes a permit.
    pub(super) permits: Semaphore,
    /// How long each GET takes.
    pub(super) latency_ms: AtomicU64,
}

impl Counting {
    async fn count<T>(&self, answer: Answer<'_, T>) -> Result<T, StoreError> {
        self.gets.fetch_add(1, Ordering::Relaxed);
        self.most.fetch_max(self.now.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Relaxed);
        self.permits.acquire().await.expect("never closed").forget();
        let latency = self.latency_ms.load(Ordering::Relaxed);
        if latency > 0 {
            sleep(Duration::from_millis(latency)).await;
        }
        let answer = answer.await;
        self.now.fetch_sub(1, Ordering::Relaxed);
        answer
    }
}

impl Store for Counting {
    fn get<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Bytes> {
        Box::pin(self.count(self.inner.get(name, range)))
    }
    fn stream<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Body<'a>> {
        Box::pin(self.count(self.inner.stream(name, range)))
    }
    fn put<'a>(&'a self, name: &'a Name, body: Bytes) -> Answer<'a, Put> {
        self.inner.put(name, body)
    }
    fn size<'a>(&'a self, name: &'a Name) -> Answer<'a, u64> {
        self.inner.size(name)
    }
    fn delete<'a>(&'a self, name: &'a Name) -> Answer<'a, ()> {
        self.inner.delete(name)
    }
    fn list<'a>(&'a self, folder: &'a Name, after: Option<&'a Name>) -> Answer<'a, Vec<Listed>> {
        self.inner.list(folder, after)
    }
}

pub(super) struct World {
    pub(super) faults: Arc<FaultStore>,
    pub(super) store: Arc<Counting>,
    objects: Vec<PackRef>,
    streams: BTreeMap<u64, Stream>,
    nonce: u64,
    /// The format of the next packs.
    pub(super) version: Version,
    now: Millis,
    ticks: usize,
}

impl World {
    pub(super) fn new() -> World {
        let faults = Arc::new(FaultStore::new(Arc::new(MemoryStore::default())));
        let store = Arc::new(Counting {
            inner: faults.clone(),
            gets: AtomicUsize::default(),
            now: AtomicUsize::default(),
            most: AtomicUsize::default(),
            permits: Semaphore::new(Semaphore::MAX_PERMITS),
            latency_ms: AtomicU64::default(),
        });
        let (objects, streams, now) = (Vec::new(), BTreeMap::new(), Millis(1_000_000));
        World { faults, store, objects, streams, nonce: 0, version: Version::V2, now, ticks: 0 }
    }

    pub(super) async fn random(seed: u64, packs: usize, streams: u64) -> World {
        let mut world = World::new();
        let mut random = StdRng::seed_from_u64(seed);
        // Some streams are in nearly every pack, some in a few.
        let often: Vec<f64> = (0..streams).map(|_| random.random::<f64>().powi(3)).collect();
        let upgraded = random.random_range(0..=packs);
        for pack in 0..packs {
            let upgrades = usize::from(pack >= upgraded / 2) + usize::from(pack >= upgraded);
            world.version = [Version::V1, Version::V2, Version::V3][upgrades];
            let mut added = Vec::new();
            for (stream, often) in often.iter().enumerate() {
                if random.random_bool(*often) {
                    let count = random.random_range(1..6);
                    let records = (0..count).map(|_| record(random.random::<u8>().into(), random.random_range(1..400)));
                    added.push((stream as u64, records.collect()));
                }
            }
            if random.random_bool(0.05) {
                let records = (0..20).map(|_| record(random.random::<u8>().into(), random.random_range(1..100_000)));
                added.push((streams + 1, records.collect()));
            }
            if added.is_empty() {
                added.push((streams + 2, vec![record(1, 3)]));
            }
            world.pack(&added).await;
            if world.version == Version::V3 && random.random_bool(0.7) {
                world.compact(pack as u64 + 1, pack as u64 + 1).await;
            }
        }
        world.store.gets.store(0, Ordering::Relaxed);
        world.store.most.store(0, Ordering::Relaxed);
        world
    }

    pub(super) fn reader(&self, options: ReaderOptions) -> Reader {
        Reader::new(self.store.clone(), CLUSTER, options)
    }

    /// Adds a pack with more records of some streams.
    pub(super) async fn pack(&mut self, streams: &[(u64, Vec<Bytes>)]) {
        let number = self.catalogue().next();
        let mut times: Vec<Vec<Millis>> = Vec::new();
        for (_, records) in streams {
            times.push(records.iter().map(|_| self.tick()).collect());
        }
        let mut builder = Builder::new(self.head(CLUSTER, number, number));
        for ((id, records), times) in streams.iter().zip(times) {
            let first = Offset::first_of(*id % Offset::NUMBERS);
            let stream = self.streams.entry(*id).or_insert_with(|| Stream { end: first, ..Stream::default() });
            let timed = records.iter().zip(&times).map(|(data, time)| Record { time: *time, data: data.clone() });
            let timed: Vec<Record> = timed.collect();
            builder.add(StreamId(*id), stream.end, stream.newest, &timed);
            stream.end = end_of(stream.end, &timed);
            stream.newest = Some(number);
            stream.records.extend_from_slice(records);
            // Records in packs of version 1 have the time of their pack.
            let told = |time| if self.version == Version::V1 { self.now } else { time };
            stream.times.extend(times.into_iter().map(told));
        }
        let object = self.put(builder, self.version, number, number).await;
        self.objects.push(object);
    }

    /// The commit time of the next record: often that of the last one, and sometimes much later.
    fn tick(&mut self) -> Millis {
        self.ticks += 1;
        self.now.0 += [0, 0, 3, 200, 40_000][self.ticks % 5];
        self.now
    }

    /// The head of the next object.
    pub(super) fn head(&mut self, cluster: ClusterId, first: u64, last: u64) -> Head {
        self.nonce += 1;
        Head {
            cluster,
            id: PackId { group: GROUP, first, last, nonce: self.nonce },
            made: self.now,
            as_of: 0,
            prev: None,
            merged: None,
        }
    }

    /// Stores an object with the last head.
    pub(super) async fn put(&self, builder: Builder, version: Version, first: u64, last: u64) -> PackRef {
        let Packed { body, hash, .. } = builder.finish_as(version, b"records");
        let object = PackRef { first, last, nonce: self.nonce, bytes: body.len() as u64, hash };
        let id = PackId { group: GROUP, first, last, nonce: self.nonce };
        assert_eq!(self.store.put(&id.name(), body).await.expect("stored"), Put::Stored);
        object
    }

    /// Replaces an object.
    pub(super) fn replace(&mut self, first: u64, object: PackRef) {
        let place = self.objects.iter().position(|old| old.first == first).expect("an object");
        self.objects[place] = object;
    }

    /// Merges the objects of some packs into one of version 3, and deletes them.
    pub(super) async fn compact(&mut self, first: u64, last: u64) {
        let within = |object: &&PackRef| object.first >= first && object.last <= last;
        let old: Vec<PackRef> = self.objects.iter().filter(within).copied().collect();
        let (Some(low), Some(high)) = (old.first(), old.last()) else { return };
        let (first, last) = (low.first, high.last);
        let mut merged: BTreeMap<u64, (Offset, Option<u64>, Vec<Record>)> = BTreeMap::new();
        for object in &old {
            let id = PackId { group: GROUP, first: object.first, last: object.last, nonce: object.nonce };
            let pack = Pack::open(&*self.store, id).await.expect("a pack");
            for page in 0..pack.pages() {
                for row in pack.rows(&*self.store, page).await.expect("rows") {
                    let (_, _, records) = merged.entry(row.stream.0).or_insert((row.start, row.prev, Vec::new()));
                    let mut at = row.start;
                    while at < row.end {
                        for block in pack.blocks(&*self.store, &row, at).await.expect("blocks") {
                            let own = pack.block(&*self.store, &block).await.expect("a block");
                            at = end_of(block.start, &own);
                            records.extend(own);
                        }
                    }
                }
            }
        }
        let continued = merged.iter().filter_map(|(stream, (start, prev, _))| {
            Some(Continuation { stream: StreamId(*stream), start: *start, prev: (*prev)?, floor: Offset::ZERO })
        });
        let references = collect_references(&*self.store, GROUP, &self.catalogue(), continued.collect()).await;
        let mut references = references.expect("references");
        let mut builder = Builder::new(self.head(CLUSTER, first, last));
        for (stream, (start, prev, records)) in merged {
            let stream = StreamId(stream);
            builder.begin_row(stream, start, prev, references.remove(&stream).unwrap_or_default());
            for record in records {
                builder.push(record);
            }
            builder.end_row();
        }
        let object = self.put(builder, Version::V3, first, last).await;
        for PackRef { first, last, nonce, .. } in old {
            self.remove(PackId { group: GROUP, first, last, nonce }).await;
        }
        self.objects.retain(|object| object.last < first || object.first > last);
        self.objects.push(object);
        self.objects.sort_by_key(|object| object.first);
    }

    pub(super) async fn remove(&self, id: PackId) {
        self.store.delete(&id.name()).await.expect("deleted");
    }

    fn catalogue(&self) -> Catalogue {
        let mut catalogue = Catalogue::default();
        for object in &self.objects {
            assert!(catalogue.push(*object), "objects follow each other");
        }
        catalogue
    }

    pub(super) fn id(&self, pack: u64) -> PackId {
        let object = *self.catalogue().find(pack).expect("an object");
        PackId { group: GROUP, first: object.first, last: object.last, nonce: object.nonce }
    }

    pub(super) fn streams(&self) -> Vec<u64> {
        self.streams.keys().copied().collect()
    }

    pub(super) fn records(&self, stream: u64) -> &[Bytes] {
        &self.streams[&stream].records
    }

    /// The commit times of the records of a stream.
    pub(super) fn times(&self, stream: u64) -> &[Millis] {
        &self.streams[&stream].times
    }

    /// The start of a stream and the end of its packs.
    pub(super) fn ends(&self, stream: u64) -> (Offset, Offset) {
        let end = self.streams[&stream].end;
        (end.first(), end)
    }

    pub(super) fn wanted(&self, stream: u64, from: Offset, until: Offset, bytes_max: usize) -> Wanted {
        let newest = self.streams[&stream].newest.expect("a pack");
        let packs = Arc::new(self.catalogue());
        let bucket = BucketName::parse("default").expect("a name");
        Wanted { bucket, group: GROUP, packs, stream: StreamId(stream), newest, from, until, bytes_max }
    }

    /// Compares a result with the model.
    pub(super) fn check(&self, stream: u64, from: Offset, until: Offset, bytes_max: usize, found: &Found) {
        let goal = until.0.min(from.0 + bytes_max.max(1) as u64);
        let (mut at, mut start, mut expected) = (self.ends(stream).0.0, None, Vec::new());
        for (data, time) in self.records(stream).iter().zip(self.times(stream)) {
            let end = at + data.len() as u64;
            if end > from.0 && at < goal {
                start.get_or_insert(at);
                expected.push(Record { time: *time, data: data.clone() });
            }
            at = end;
        }
        assert_eq!(Some(found.start.0), start);
        match found.records.len() {
            short if short < expected.len() => {
                assert!(short >= PACKS_MAX, "a record of each pack at least");
                assert_eq!(found.records, expected[..short]);
            }
            _ => assert_eq!(found.records, expected),
        }
    }
}

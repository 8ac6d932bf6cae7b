//! Restores a store with packs of two groups into a cluster with one group, also with damage.

mod compressed;
mod extract;
mod following;
mod forks;
mod patience;
mod points;
mod random;
mod resume;
mod temporary;
mod timers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ursula_cold::pack::{Builder, Head, Link, PackId, Version};
use ursula_cold::store::{MemoryStore, Store};
use ursula_common::cluster::{Cluster, GroupRecord};
use ursula_common::packs::PackRef;
use ursula_common::placement::SlotTable;
use ursula_common::verb::{
    Append, Create, EndImport, ForkFrom, Import, ImportRun, Lifetime, Op, PublishSnapshot, Reply, Retention, SagaStep,
    SnapshotCondition,
};
use ursula_common::{Check, ClusterId, ContentType, GroupId, Millis, NodeId, Offset, Record, StreamId, StreamKey};
use ursula_stream_core::{Answer, Command, Destination, Effect, State};

use crate::copy::{Copier, CopyOptions, ImportTarget};
use crate::plan::{Ids, Plan};
use crate::source::{Backup, Scan, Tracker};

const OLD: ClusterId = ClusterId(1);
const NEW: ClusterId = ClusterId(2);
const NOW: Millis = Millis(1_700_000_000_000);
const STAGE_BYTES: u64 = 4 << 20;

/// Two groups of streams, their bytes, and the store with their packs.
struct Old {
    cluster: ClusterId,
    store: Arc<dyn Store>,
    groups: BTreeMap<GroupId, State>,
    records: BTreeMap<(GroupId, StreamId), Vec<(Offset, Record)>>,
    slots: SlotTable,
    now: Millis,
    /// Another leader gives its packs other names.
    term: u64,
}

fn key(name: &str) -> StreamKey {
    StreamKey::parse("default", name).expect("a name")
}

fn text(body: &str) -> Bytes {
    Bytes::copy_from_slice(body.as_bytes())
}

impl Old {
    fn new() -> Old {
        let groups = [1, 2].map(|group| (GroupId(group), State::new(GroupId(group), 2))).into();
        let (store, slots) = (Arc::new(MemoryStore::default()), SlotTable::spread(2));
        Old { cluster: OLD, store, groups, records: BTreeMap::new(), slots, now: NOW, term: 0 }
    }

    fn apply(&mut self, group: GroupId, op: Op) -> Answer {
        let mut effects = Vec::new();
        let state = self.groups.get_mut(&group).expect("a group");
        let now = Millis(self.now.0 + 100);
        self.now = now;
        let answer = state.apply(Command { at: now, origin: None, op }, &mut effects).expect("applied");
        for effect in effects {
            match effect {
                Effect::Appended { stream, at, bytes } => {
                    let record = Record { time: now, data: bytes };
                    self.records.entry((group, stream)).or_default().push((at, record));
                }
                Effect::Send(message) => {
                    let Destination::Stream(to) = message.to else { panic!("no buckets come or go") };
                    let Answer::Done(outcome) = self.apply(self.slots.group_of(&to), message.op) else {
                        panic!("it is decided at once")
                    };
                    let step = SagaStep { saga: message.saga, message: message.message, outcome };
                    self.apply(group, Op::SagaStep(step));
                }
                _ => {}
            }
        }
        answer
    }

    fn create(&mut self, name: &str, source: Option<&str>) {
        let create = Create {
            key: key(name),
            content_type: source.is_none().then(|| ContentType::parse("text/plain")),
            lifetime: Lifetime::Forever,
            retention: Retention { snapshot: name.starts_with("kept"), ..Retention::default() },
            closed: false,
            body: Bytes::new(),
            fork: source.map(|source| Box::new(ForkFrom { source: key(source), offset: None, sub_offset: 0 })),
            numbered: true,
            trimmed_bytes: 0,
            attributes: None,
        };
        self.apply(self.slots.group_of(&key(name)), Op::Create(create));
    }

    fn append(&mut self, name: &str, body: &str) {
        self.append_to(key(name), body);
    }

    fn append_to(&mut self, key: StreamKey, body: &str) {
        let group = self.slots.group_of(&key);
        let append = Append {
            key,
            content_type: Some(ContentType::parse("text/plain")),
            body: text(body),
            close: false,
            producer: None,
            stream_seq: None,
            expected_offset: None,
            expected_check: Check::NONE,
        };
        let answer = self.apply(group, Op::Append(append));
        assert!(matches!(answer, Answer::Done(Ok(Reply::Appended(_)))), "{answer:?}");
    }

    fn delete(&mut self, name: &str) {
        self.apply(self.slots.group_of(&key(name)), Op::Delete(key(name)));
    }

    /// Uploads a snapshot of a stream with retention from it, and publishes it at the tail.
    fn publish(&mut self, name: &str, upload: u64, body: &str) {
        self.begin_upload(name, upload, body);
        self.publish_upload(name, upload, body);
    }

    fn begin_upload(&mut self, name: &str, upload: u64, body: &str) {
        let create = Create {
            key: key(name).companion(upload),
            content_type: Some(ContentType::parse("text/plain")),
            lifetime: Lifetime::Ttl(60),
            retention: Retention::default(),
            closed: false,
            body: text(body),
            fork: None,
            numbered: true,
            trimmed_bytes: 0,
            attributes: None,
        };
        self.apply(self.slots.group_of(&key(name)), Op::Create(create));
    }

    /// `body` is all that was uploaded.
    fn publish_upload(&mut self, name: &str, upload: u64, body: &str) {
        let group = self.slots.group_of(&key(name));
        let publish = PublishSnapshot {
            key: key(name),
            at: self.groups[&group].read(|state| state.info(&key(name), NOW)).expect("read").expect("it is there").tail,
            cut: None,
            upload,
            content_type: ContentType::parse("text/plain"),
            bytes: body.len() as u64,
            digest: [upload as u8; 32],
            condition: SnapshotCondition::Any,
        };
        let answer = self.apply(group, Op::PublishSnapshot(publish));
        assert!(matches!(answer, Answer::Done(Ok(Reply::SnapshotPublished { new: true, .. }))), "{answer:?}");
    }

    /// Stores what each group has, of one stream as much at least as is given.
    async fn pack(&mut self, bytes_max: u64) {
        for group in [GroupId(1), GroupId(2)] {
            while self.pack_next(group, bytes_max, 2).await {}
        }
    }

    /// Stores the next pack of a group, if it is due.
    async fn pack_next(&mut self, group: GroupId, bytes_max: u64, streams_max: usize) -> bool {
        self.apply(group, Op::EnableOffload);
        let Some(plan) = self.groups[&group].read(|state| state.plan_pack(bytes_max, streams_max)).expect("read")
        else {
            return false;
        };
        let id = PackId { group, first: plan.pack, last: plan.pack, nonce: plan.pack * 7 + self.term };
        let prev = plan.prev.map(|prev| Link { id: PackId::of(group, &prev), hash: prev.hash });
        let made = Millis(1000 * plan.pack);
        let version = if plan.pack % 2 == 0 { Version::V2 } else { Version::V3 };
        let mut builder = Builder::new(Head { cluster: self.cluster, id, made, as_of: 0, prev, merged: None });
        let mut planned: Vec<_> = plan.streams.iter().filter(|planned| planned.start < planned.end).collect();
        planned.sort_by_key(|planned| planned.id);
        for planned in planned {
            let all = self.records.get(&(group, planned.id)).map_or(&[][..], Vec::as_slice);
            let records: Vec<Record> =
                all.iter().filter(|(at, _)| *at >= planned.start).map(|(_, record)| record.clone()).collect();
            builder.add(planned.id, planned.start, Some(planned.prev).filter(|prev| *prev > 0), &records);
        }
        let packed = builder.finish_as(version, &plan.metadata);
        let ends: Vec<Offset> = plan.streams.iter().map(|planned| planned.end).collect();
        let bytes = packed.body.len() as u64;
        self.store.put(&id.name(), packed.body).await.expect("stored");
        let pack = PackRef { first: id.first, last: id.last, nonce: id.nonce, bytes, hash: packed.hash };
        let done = self.apply(group, Op::CommitPack(Box::new(plan.commit(pack, &ends))));
        assert_eq!(done, Answer::Done(Ok(Reply::Done)));
        true
    }
}

/// Streams with two appends each, two forks, and a deleted stream.
async fn old() -> Old {
    let mut old = Old::new();
    for name in ["a", "b", "c", "d", "gone"] {
        old.create(name, None);
        old.append(name, &format!("first of {name};"));
    }
    old.pack(1 << 20).await;
    old.delete("gone");
    for name in ["a", "b"] {
        old.append(name, &format!("second of {name};"));
        old.create(&format!("fork-{name}"), Some(name));
        old.append(&format!("fork-{name}"), "own;");
    }
    old.pack(1 << 20).await;
    old
}

fn target() -> Cluster {
    let record = || GroupRecord { replicas: vec![NodeId(1)], begun: true };
    let groups = [0, 1].map(|group| (GroupId(group), record())).into();
    Cluster {
        id: NEW,
        version: 1,
        nodes: BTreeMap::new(),
        slots: SlotTable::spread(1),
        groups,
        feature_level: ursula_common::FeatureLevel::LATEST,
    }
}

/// The records of all streams in a backup, by name.
async fn contents(store: &Arc<dyn Store>, backup: &Backup) -> BTreeMap<StreamKey, Vec<Record>> {
    let (mut tracker, mut found) = (Tracker::default(), BTreeMap::<StreamKey, Vec<Record>>::new());
    let mut objects = Scan::all(store, backup);
    while let Some(scan) = objects.next().await {
        let scan = scan.expect("it can be read");
        assert_eq!(scan.damages, []);
        for piece in scan.pieces {
            if let Some(piece) = tracker.take(backup, scan.group, piece).expect("read") {
                let image = backup.stream((scan.group, piece.stream)).expect("read").expect("a stream");
                found.entry(image.key().clone()).or_default().extend(piece.records);
            }
        }
    }
    assert_eq!(tracker.finish(backup).expect("read"), []);
    found
}

/// The bytes of all streams in a backup, by name.
async fn texts(store: &Arc<dyn Store>, backup: &Backup) -> BTreeMap<StreamKey, Bytes> {
    let join = |records: Vec<Record>| records.iter().flat_map(|record| record.data.to_vec()).collect();
    contents(store, backup).await.into_iter().map(|(key, records)| (key, join(records))).collect()
}

/// Restores a backup into a new cluster with one group.
async fn restored(old: &Old, backup: &Backup) -> (Arc<dyn Store>, State, Plan) {
    restored_by(old, Plan::new(backup, &BTreeSet::new(), &target(), Ids::Consecutive).expect("a plan")).await
}

async fn restored_by(old: &Old, plan: Plan) -> (Arc<dyn Store>, State, Plan) {
    let mut group = State::new(GroupId(1), 1);
    let mut apply = |op| group.apply(Command { at: NOW, origin: None, op }, &mut Vec::new()).expect("applied");
    let run = ImportRun { import: 1, attempt: 1 };
    assert_eq!(apply(Op::BeginImport(run)), Answer::Done(Ok(Reply::ImportBegun { newest: None, pack_times: false })));
    let store: Arc<dyn Store> = Arc::new(MemoryStore::default());
    let begun = ImportTarget { newest: None };
    let options = CopyOptions { now: old.now, rewind: None, stage_bytes: STAGE_BYTES };
    let mut copier = Copier::begin(store.clone(), &plan, &[(GroupId(1), begun)].into(), options).await.expect("read");
    copier.copy(&old.store, |_| ()).await.expect("copied");
    assert_eq!(copier.damaged_streams().expect("read"), None);
    copier.finish().await.expect("stored");
    for (packs, records) in copier.steps(GroupId(1)).map(|step| step.expect("read")) {
        let done = apply(Op::Import(Box::new(Import { run, packs, records })));
        assert_eq!(done, Answer::Done(Ok(Reply::Done)));
    }
    let end = EndImport { run, streams: plan.streams() as u64, next_stream: plan.next_stream };
    assert_eq!(apply(Op::EndImport(end)), Answer::Done(Ok(Reply::Done)));
    group.read(|state| state.check()).expect("read");
    drop(copier);
    (store, group, plan)
}

#[tokio::test]
async fn a_restored_place_can_be_restored() {
    let old = old().await;
    let backup = Backup::read(&old.store, OLD, None).await.expect("it is whole");
    assert!(backup.damages.is_empty() && backup.streams() == 6, "{backup:?}");
    let before = contents(&old.store, &backup).await;
    let bodies = texts(&old.store, &backup).await;
    assert_eq!(bodies[&key("a")], text("first of a;second of a;"));
    assert_eq!(bodies[&key("fork-a")], text("own;"));

    let (store, group, plan) = restored(&old, &backup).await;
    assert!(plan.skipped.is_empty() && plan.groups[&GroupId(1)] == 6, "{plan:?}");
    let source = group.read(|state| state.info(&key("a"), NOW)).expect("read").expect("it is there");
    let fork =
        group.read(|state| state.info(&key("fork-a"), NOW)).expect("read").expect("it is there").fork.expect("a fork");
    assert_eq!((fork.source_id, fork.at), (source.id, source.tail));
    assert!(source.id >= backup.next_stream, "clients cannot remember its id");
    let apart = (plan.next_stream.0 - backup.next_stream.0) % (Offset::NUMBERS - 1);
    assert_eq!(apart, (Offset::NUMBERS - 1) / 2, "new streams have other incarnation numbers than old ones");

    let again = Backup::read(&store, NEW, None).await.expect("it is whole");
    assert!(again.damages.is_empty() && again.streams() == 6, "{again:?}");
    assert_eq!(contents(&store, &again).await, before, "with the same commit times");
}

#[tokio::test]
async fn restores_an_earlier_time() {
    let old = old().await;
    let backup = Backup::read(&old.store, OLD, Some(Millis(1000))).await.expect("it is whole");
    let newest = backup.groups.values().map(|cut| cut.history.made());
    assert!(newest.into_iter().all(|made| made == Some(Millis(1000))), "the first pack of each group");
    let found = texts(&old.store, &backup).await;
    assert!(found.values().all(|content| content.starts_with(b"first of")), "{found:?}");
    assert!(
        Backup::read(&old.store, NEW, None).await.expect("it is read").groups.is_empty(),
        "it is of another cluster"
    );
}

#[tokio::test]
async fn reports_damaged_and_missing_packs() {
    let old = old().await;
    let whole = Backup::read(&old.store, OLD, None).await.expect("it is whole");
    let (group, object) =
        whole.groups.iter().find_map(|(group, cut)| Some((*group, *cut.history.objects.first()?))).expect("a pack");
    let name = object.head.id.name();
    let body = old.store.get(&name, 0..object.bytes).await.expect("it is there");
    // A byte of the first stream is damaged.
    let mut rotten = body.to_vec();
    rotten[20] ^= 1;
    old.store.delete(&name).await.expect("deleted");
    old.store.put(&name, rotten.into()).await.expect("stored");
    let backup = Backup::read(&old.store, OLD, None).await.expect("it is read");
    let (mut tracker, mut damages) = (Tracker::default(), 0);
    let mut objects = Scan::all(&old.store, &backup);
    while let Some(scan) = objects.next().await {
        let scan = scan.expect("it can be read");
        damages += scan.damages.len();
        scan.pieces.into_iter().for_each(|piece| drop(tracker.take(&backup, scan.group, piece).expect("read")));
    }
    let lost = tracker.finish(&backup).expect("read");
    assert!(damages > 0 && lost.len() == 1, "one stream has lost bytes: {lost:?}");
    assert_eq!(lost[0].ranges[0].start, backup.stream((group, lost[0].id)).expect("read").expect("a stream").start());
    let bad = lost.iter().map(|lost| (lost.group, lost.id)).collect();
    let plan = Plan::new(&backup, &bad, &target(), Ids::Consecutive).expect("a plan");
    let skipped: Vec<&StreamKey> = plan.skipped.iter().map(|out| &out.key).collect();
    assert!(skipped.contains(&&lost[0].key) && plan.streams() + skipped.len() == 6, "{skipped:?}");
    // The whole pack is missing.
    old.store.delete(&name).await.expect("deleted");
    let backup = Backup::read(&old.store, OLD, None).await.expect("it is read");
    assert!(
        backup.damages.iter().any(|damage| damage.group == group && damage.packs == (1, 1)),
        "{:?}",
        backup.damages
    );
}

#[tokio::test]
async fn names_a_lost_object_as_its_leader_has_marked_it() {
    let old = old().await;
    let whole = Backup::read(&old.store, OLD, None).await.expect("it is whole");
    let pack = whole.groups[&GroupId(1)].history.objects[0].head.id;
    let reported = async || Backup::read(&old.store, OLD, None).await.expect("it is read").damages.remove(0).what;

    old.store.delete(&pack.name()).await.expect("deleted");
    assert_eq!(reported().await, format!("object {pack} is not there, nor one that has replaced it"));

    let rewritten = PackId { nonce: 99, ..pack };
    old.store.put(&rewritten.marker(), text("\n")).await.expect("stored");
    assert_eq!(reported().await, format!("object {rewritten} is not there"));
}

#[tokio::test]
async fn leaves_out_forks_without_their_source() {
    let old = old().await;
    let backup = Backup::read(&old.store, OLD, None).await.expect("it is whole");
    let all = backup.all().flatten();
    let source = all.into_iter().find(|(_, image)| *image.key() == key("a")).map(|(group, image)| (group, image.id()));
    let plan = Plan::new(&backup, &source.into_iter().collect(), &target(), Ids::Consecutive).expect("a plan");
    let skipped: BTreeSet<&str> = plan.skipped.iter().map(|out| out.key.name.as_str()).collect();
    assert_eq!(skipped, BTreeSet::from(["a", "fork-a"]));
    assert_eq!(plan.streams(), 4);
}

/// After each pack a restore finds the newest complete snapshot, and the stream begins no later than that.
#[tokio::test]
async fn restores_the_newest_complete_snapshot() {
    const NAMES: [&str; 3] = ["kept", "plain", "half"];
    let mut old = Old::new();
    for name in NAMES {
        old.create(name, None);
        old.append(name, "one.");
        old.publish(name, 1, "1");
    }
    // Packs have half of this upload, and nothing of the others.
    old.begin_upload("half", 2, "one.");
    old.pack(1 << 20).await;
    for name in ["kept", "plain"] {
        old.append(name, "two.");
        old.publish(name, 2, "one.two.");
    }
    old.append("half", "two.");
    old.append_to(key("half").companion(2), "two.");
    old.publish_upload("half", 2, "one.two.");
    let mut seen: BTreeSet<(String, u64, u64)> = BTreeSet::new();
    loop {
        let backup = Backup::read(&old.store, OLD, None).await.expect("it is whole");
        let (store, group, plan) = restored(&old, &backup).await;
        assert_eq!((plan.skipped.len(), plan.streams()), (0, 6), "each stream and its snapshot: {plan:?}");
        let again = Backup::read(&store, NEW, None).await.expect("it is whole");
        let found = texts(&store, &again).await;
        for name in NAMES {
            let info = group.read(|state| state.info(&key(name), NOW)).expect("read").expect("it is there");
            let newest = info.snapshot.expect("it has one");
            let companion = key(name).companion(newest.upload);
            let stored = group.read(|state| state.info(&companion, NOW)).expect("read").expect("its bytes are there");
            assert_eq!((stored.lifetime, stored.closed), (Lifetime::Forever, true));
            assert_eq!(found[&companion], text(if newest.upload == 1 { "1" } else { "one.two." }));
            let begins = if name == "kept" { newest.at } else { Offset::ZERO };
            assert_eq!(info.earliest, begins, "{name}");
            seen.insert((name.to_owned(), newest.upload, newest.at.0));
        }
        let groups = [GroupId(1), GroupId(2)];
        let mut any = false;
        for group in groups {
            any |= old.pack_next(group, 1 << 20, 1).await;
        }
        if !any {
            break;
        }
    }
    let both = |name: &str| [(name.to_owned(), 1, 4), (name.to_owned(), 2, 8)];
    assert_eq!(seen, NAMES.map(both).concat().into_iter().collect());
}

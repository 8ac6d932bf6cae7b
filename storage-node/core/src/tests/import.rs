//! Import of streams from another cluster: unchanged, all or none, and never visible in part.

use std::time::Duration;

use bytes::Bytes;
use ursula_common::packs::PackRef;
use ursula_common::verb::{
    Allotment, Append, ClusterQuota, CollectAllotment, Create, EndImport, Import, ImportRun, Lifetime, Op, Producer,
    Reply, Retention,
};
use ursula_common::{Error, GroupId, Millis, Offset, StreamId};

use super::world::*;
use crate::{Answer, Command, PackMetadata, State, StreamMetadata, encode_stream_metadata, merge_metadata};

const GROUP: GroupId = GroupId(1);
const DONE: Answer = Answer::Done(Ok(Reply::Done));
const MALFORMED: Answer = Answer::Done(Err(Error::Malformed));
const RUN: ImportRun = ImportRun { import: 5, attempt: 1 };

fn object(number: u64) -> PackRef {
    PackRef { first: number, last: number, nonce: 9, bytes: 1000, hash: [1; 32] }
}

fn by(name: &str, body: &'static str, seq: u64) -> Append {
    Append { producer: Some(Producer { id: "p".into(), epoch: 3, seq }), ..append(name, body) }
}

/// The metadata of a group with a stream of each kind.
fn images() -> Vec<StreamMetadata> {
    let mut world = World::new();
    world.apply(GROUP, Op::EnableOffload, None);
    world.run(create("a-gone")).expect("created");
    world.run(Op::Delete(key("a-gone"))).expect("deleted");
    world.run(create("a-empty")).expect("created");
    world.run(create("a-long")).expect("created");
    world.run(by("a-long", "hello", 0)).expect("appended");
    world.run(by("a-long", "you", 1)).expect("appended");
    world.run(create("a-closed")).expect("created");
    world.run(Append { close: true, ..append("a-closed", "end") }).expect("closed");
    let ttl = Create { lifetime: Lifetime::Ttl(60), ..create("a-ttl") };
    world.run(ttl).expect("created");
    let plan = world.state(GROUP).view().plan_pack(1 << 20, 100).expect("something to pack");
    PackMetadata::decode(plan.metadata.into()).expect("records").streams
}

/// The same streams under new ids, in packs from this one on.
fn placed(pack: u64) -> Vec<StreamMetadata> {
    let mut images = images();
    for (number, image) in images.iter_mut().enumerate() {
        let pack = if image.offload_watermark().is_some() { pack } else { 0 };
        image.relocate(StreamId(100 + number as u64), pack);
    }
    images
}

fn more(images: &[StreamMetadata], packs: Vec<PackRef>, run: ImportRun) -> Op {
    let records = encode_stream_metadata(GROUP, 2, StreamId(200), images, None).into();
    Op::Import(Box::new(Import { run, packs, records }))
}

fn end(streams: u64) -> Op {
    Op::EndImport(EndImport { run: RUN, streams, next_stream: StreamId(500) })
}

fn apply(world: &mut World, op: Op) -> Answer {
    let answer = world.apply(GROUP, op, None);
    assert_round_trip(world.state(GROUP));
    answer
}

fn assert_round_trip(state: &State) {
    let bytes = state.view().encode();
    let back = State::decode(bytes.clone().into()).expect("a snapshot");
    assert_eq!(back.view().encode(), bytes, "it comes back as it was");
}

/// A world whose group 1 is importing two packs.
fn importing() -> World {
    let mut world = World::new();
    assert_eq!(
        apply(&mut world, Op::BeginImport(RUN)),
        Answer::Done(Ok(Reply::ImportBegun { newest: None, pack_times: false }))
    );
    assert_eq!(apply(&mut world, more(&placed(2), vec![object(1), object(2)], RUN)), DONE);
    world
}

/// Restores a stream with a retention from a cluster whose clock was a day ahead, and appends to it for some minutes.
fn restored_from_the_future(retention: Retention) -> State {
    let (mut old, mut world) = (World::new(), World::new());
    old.apply(GROUP, Op::EnableOffload, None);
    old.pass(86_400.0);
    old.run(Create { retention, ..create("a") }).expect("created");
    old.run(append("a", "old")).expect("appended");
    let plan = old.state(GROUP).view().plan_pack(1 << 20, 100).expect("something to pack");
    let mut images = PackMetadata::decode(plan.metadata.into()).expect("records").streams;
    images[0].relocate(StreamId(100), 1);
    apply(&mut world, Op::BeginImport(RUN));
    assert_eq!(apply(&mut world, more(&images, vec![object(1)], RUN)), DONE);
    assert_eq!(apply(&mut world, end(1)), DONE);
    let mut state = world.state(GROUP).clone();
    for second in 0..200 {
        let (at, op) = (Millis(world.now.0 + 1000 * second), Op::Append(append("a", "new")));
        assert!(matches!(
            state.apply(Command { at, origin: None, op }, &mut Vec::new()).expect("applied"),
            Answer::Done(Ok(_))
        ));
        assert_round_trip(&state);
    }
    state
}

#[test]
fn snapshots_stay_readable_after_a_restore_from_a_clock_that_was_ahead() {
    for (max_age, max_bytes) in [(None, Some(1000)), (Some(32), None), (Some(32), Some(1000))] {
        let state = restored_from_the_future(Retention { max_age, max_bytes, ..Retention::default() });
        let info = state.view().info(&key("a"), state.now()).expect("the stream exists");
        assert_eq!((info.earliest.bytes(), info.tail.bytes()), (0, 603));
    }
}

#[test]
fn only_an_importing_group_continues_a_later_time() {
    const DAY: Duration = Duration::from_secs(86_400);
    let mut world = World::new();
    let later = world.now.after(DAY);
    apply(&mut world, Op::RecordClock(later));
    assert_eq!((world.state(GROUP).now(), world.state(GROUP).skew()), (world.now, Duration::ZERO));

    apply(&mut world, Op::BeginImport(RUN));
    apply(&mut world, Op::RecordClock(later));
    assert_eq!((world.state(GROUP).now(), world.state(GROUP).skew()), (later, DAY));
}

#[test]
fn reads_a_snapshot_whose_marks_go_back_in_time() {
    let mut state = restored_from_the_future(Retention { max_bytes: Some(1000), ..Retention::default() });
    let sorted = state.view().encode();
    state.stream_mut(&key("a")).expect("the stream exists").retained_mut().expect("boundaries").boundaries[1].time =
        Millis(1);
    assert_eq!(State::decode(state.view().encode().into()).expect("a snapshot").view().encode(), sorted);
}

#[test]
fn a_merge_of_restored_packs_keeps_the_streams_of_all_buckets() {
    let mut images = placed(1);
    images[0].key.bucket = bucket("other");
    let packs = images.chunks(2).map(|some| encode_stream_metadata(GROUP, 2, StreamId(200), some, None).into());
    let merged = merge_metadata(packs.collect(), |_| true, |_| false).expect("metadata");
    let mut streams = PackMetadata::decode(merged.into()).expect("records").streams;
    streams.sort_by_key(StreamMetadata::id);
    assert_eq!(streams, images);
}

#[test]
fn imports_streams_unchanged() {
    let mut world = importing();
    let count = images().len() as u64;
    assert_eq!(apply(&mut world, end(count)), DONE);
    for image in images() {
        let info = world.state(GROUP).view().info(image.key(), world.now).expect("the stream exists");
        assert!(info.id.0 >= 100 && info.tail == image.tail() && info.earliest == image.start());
        assert_eq!(
            info.offloaded.map(|offloaded| (offloaded.end, offloaded.pack)),
            image.offload_watermark().map(|offloaded| (offloaded.end, 2))
        );
    }
    let again = world.run(by("a-long", "you", 1));
    assert!(matches!(again, Ok(Reply::Appended(appended)) if appended.duplicate && appended.tail == Offset(8)));
    let next = world.run(by("a-long", "more", 2));
    assert!(matches!(next, Ok(Reply::Appended(appended)) if !appended.duplicate && appended.tail == Offset(12)));
    assert_eq!(world.run(append("a-closed", "x")), Err(Error::StreamClosed { tail: Offset(3).into(), producer: None }));
    assert_eq!(world.state(GROUP).offload_lag().map(|packing| packing.next), Some(3), "its packs go on");
    world.run(Create { numbered: true, ..create("a-new") }).expect("created");
    let new = world.state(GROUP).view().info(&key("a-new"), world.now).expect("the stream exists");
    assert!(new.id.0 >= 500 && new.tail.first() > Offset::ZERO, "clients have no offset of it from before");
}

#[test]
fn an_import_restarts_sliding_lifetimes() {
    let mut world = World::new();
    world.pass(1000.0);
    assert!(matches!(
        apply(&mut world, Op::BeginImport(RUN)),
        Answer::Done(Ok(Reply::ImportBegun { newest: None, pack_times: false }))
    ));
    let placed = placed(1);
    assert_eq!(apply(&mut world, more(&placed, vec![object(1)], RUN)), DONE);
    assert_eq!(apply(&mut world, end(placed.len() as u64)), DONE);
    world.pass(59.0);
    assert!(world.state(GROUP).view().info(&key("a-ttl"), world.now).is_ok());
    world.pass(2.0);
    assert_eq!(world.state(GROUP).view().info(&key("a-ttl"), world.now), Err(Error::StreamNotFound));
}

#[test]
fn serves_no_clients_during_an_import() {
    let mut world = importing();
    assert_eq!(world.run(create("a-new")), Err(Error::Restoring));
    assert_eq!(world.run(append("a-long", "x")), Err(Error::Restoring));
    assert_eq!(world.run(Op::Delete(key("a-long"))), Err(Error::Restoring));
    assert_eq!(apply(&mut world, Op::Expire), Answer::Done(Err(Error::Restoring)));
    let state = world.state(GROUP);
    assert_eq!(state.view().info(&key("a-long"), world.now), Err(Error::Restoring));
    assert_eq!(state.view().info_for_fork(&key("a-long"), StreamId(100)), Err(Error::Restoring));
    let bucket = key("a-long").bucket;
    assert_eq!(state.view().list(&bucket, "", "", 10, world.now), Err(Error::Restoring));
    assert_eq!(state.view().plan_pack(1 << 20, 100), None, "nor is a pack made of half of it");
    assert_eq!(state.catalogue().map(|packs| packs.next()), Some(1), "packs count from the end on");
}

/// A restore sets the quotas of its buckets before the import ends.
#[test]
fn counts_streams_during_an_import() {
    let mut world = World::new();
    assert_eq!(
        apply(&mut world, Op::BeginImport(RUN)),
        Answer::Done(Ok(Reply::ImportBegun { newest: None, pack_times: false }))
    );
    let placed = placed(1);
    let (count, bytes) = (placed.len() as u64, placed.iter().map(|image| image.tail().0 - image.start().0).sum());
    assert_eq!(apply(&mut world, more(&placed, vec![object(1)], RUN)), DONE);
    world.pass(61.0);
    for (quota, amount) in [(ClusterQuota::Streams, count), (ClusterQuota::Bytes, bytes)] {
        let collect = CollectAllotment { bucket: bucket("default"), quota, order: 1 };
        let counted = Answer::Done(Ok(Reply::Allotment(Allotment { order: 1, amount: Some(amount) })));
        assert_eq!(apply(&mut world, Op::CollectAllotment(collect)), counted);
    }
    assert_eq!(apply(&mut world, end(count)), DONE, "nothing has expired meanwhile");
}

#[test]
fn a_repeated_import_changes_nothing() {
    let mut world = importing();
    let before = world.state(GROUP).view().encode();
    assert_eq!(apply(&mut world, more(&placed(2), vec![object(1), object(2)], RUN)), DONE);
    assert_eq!(world.state(GROUP).view().encode(), before);
    let count = images().len() as u64;
    assert_eq!(apply(&mut world, end(count)), DONE);
    let before = world.state(GROUP).view().encode();
    for op in [end(count), Op::BeginImport(RUN), Op::BeginImport(ImportRun { attempt: 2, ..RUN })] {
        assert_eq!(apply(&mut world, op), DONE);
        assert_eq!(world.state(GROUP).view().encode(), before);
    }
}

#[test]
fn a_new_attempt_replaces_the_last_one() {
    let mut world = importing();
    let second = ImportRun { attempt: 2, ..RUN };
    assert_eq!(
        apply(&mut world, Op::BeginImport(second)),
        Answer::Done(Ok(Reply::ImportBegun { newest: None, pack_times: false }))
    );
    assert_eq!(world.state(GROUP).stats().streams, 0);
    let refused = |answer| matches!(answer, Answer::Done(Err(Error::ClusterRefused { .. })));
    assert!(refused(apply(&mut world, more(&placed(2), vec![object(1), object(2)], RUN))));
    assert!(refused(apply(&mut world, end(0))));
    assert_eq!(apply(&mut world, more(&placed(1), vec![object(1)], second)), DONE);
    let end = EndImport { run: second, streams: images().len() as u64, next_stream: StreamId(500) };
    assert_eq!(apply(&mut world, Op::EndImport(end)), DONE);
    assert!(refused(apply(&mut world, Op::BeginImport(ImportRun { import: 6, attempt: 3 }))), "it has streams now");
}

#[test]
fn rejects_an_import_into_a_group_that_had_streams() {
    let mut world = World::new();
    world.run(create("a")).expect("created");
    world.run(Op::Delete(key("a"))).expect("deleted");
    let before = world.state(GROUP).view().encode();
    assert!(matches!(apply(&mut world, Op::BeginImport(RUN)), Answer::Done(Err(Error::ClusterRefused { .. }))));
    assert!(matches!(apply(&mut world, end(0)), Answer::Done(Err(Error::ClusterRefused { .. }))));
    assert_eq!(world.state(GROUP).view().encode(), before);
    let meta = world.apply(GroupId::META, Op::BeginImport(RUN), None);
    assert_eq!(meta, MALFORMED, "the meta group has no streams");
}

#[test]
fn an_invalid_import_changes_nothing() {
    let mut world = importing();
    let before = world.state(GROUP).view().encode();
    let mut taken = placed(2);
    taken[0].relocate(StreamId(102), 0);
    let beyond = placed(3);
    let mut free = placed(2);
    free.iter_mut().enumerate().for_each(|(number, image)| image.relocate(StreamId(300 + number as u64), 2));
    let wrong = [
        more(&taken, vec![], RUN),
        more(&beyond, vec![], RUN),
        more(&free, vec![], RUN),
        more(&[], vec![object(4)], RUN),
        Op::Import(Box::new(Import { run: RUN, packs: vec![], records: Bytes::from_static(b"noise") })),
        end(1),
    ];
    for (place, op) in wrong.into_iter().enumerate() {
        assert_eq!(apply(&mut world, op), MALFORMED, "{place}");
        assert_eq!(world.state(GROUP).view().encode(), before, "{place}");
    }
}

#[test]
fn imported_packs_follow_existing_ones() {
    let mut world = World::new();
    world.apply(GROUP, Op::EnableOffload, None);
    let plan = world.state(GROUP).view().plan_pack(1 << 20, 100).expect("the group itself");
    assert_eq!(world.apply(GROUP, Op::CommitPack(Box::new(plan.commit(object(1), &[]))), None), DONE);
    let begun = apply(&mut world, Op::BeginImport(RUN));
    assert_eq!(begun, Answer::Done(Ok(Reply::ImportBegun { newest: Some(object(1)), pack_times: false })));
    assert_eq!(apply(&mut world, more(&placed(2), vec![object(2)], RUN)), DONE);
    assert_eq!(apply(&mut world, end(images().len() as u64)), DONE);
    assert_eq!(world.state(GROUP).offload_lag().map(|packing| packing.next), Some(3));
}

#[test]
fn imports_the_source_of_a_trimmed_fork() {
    let mut world = World::new();
    world.apply(GROUP, Op::EnableOffload, None);
    world.run(create("a")).expect("created");
    world.run(append("a", "inherited")).expect("appended");
    world.run(fork("a-fork", "a")).expect("forked");
    world.run(append("a-fork", "own")).expect("appended");
    world.run(trim("a-fork", 11)).expect("trimmed");
    let plan = world.state(GROUP).view().plan_pack(1 << 20, 100).expect("something to pack");
    let old = PackMetadata::decode(plan.metadata.into()).expect("records").streams;
    let mut new = old.clone();
    for (number, image) in new.iter_mut().enumerate() {
        image.relocate(StreamId(100 + number as u64), 1);
    }
    new[0].set_forks([(StreamId(101), old[1].clone())].into_iter());
    new[1].set_source(StreamId(100));
    let mut world = World::new();
    assert!(matches!(
        apply(&mut world, Op::BeginImport(RUN)),
        Answer::Done(Ok(Reply::ImportBegun { newest: None, pack_times: false }))
    ));
    assert_eq!(apply(&mut world, more(&new, vec![object(1)], RUN)), DONE);
    assert_eq!(apply(&mut world, end(2)), DONE);
}

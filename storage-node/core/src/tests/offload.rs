//! Offload: what waits for a pack, what a plan takes, and what a commit changes.

use ursula_common::cluster::{ClusterChange, ClusterOp, Form, NewNode};
use ursula_common::packs::{OffloadWatermark, PackRef};
use ursula_common::placement::SlotTable;
use ursula_common::verb::{
    Ack, AcquireFork, BucketStep, CommitPack, Create, ForkRef, GarbageStep, Lifetime, Op, PackedStream, Reply,
};
use ursula_common::{ClusterId, Error, GroupId, NodeId, Offset, PackSet, StreamId};

use super::world::*;
use crate::{Answer, OffloadLag, PackPlan, State, StreamRange};

const GROUP: GroupId = GroupId(1);
const DONE: Answer = Answer::Done(Ok(Reply::Done));
const REFUSED: Answer = Answer::Done(Err(Error::Malformed));

/// A world with streams `a1` and `a2` of 5 and 3 bytes, and with offload enabled.
fn with_offload() -> World {
    let mut world = World::new();
    for (name, body) in [("a1", "hello"), ("a2", "you")] {
        world.run(create(name)).expect("created");
        world.run(append(name, body)).expect("appended");
    }
    assert_eq!(world.apply(GROUP, Op::EnableOffload, None), DONE);
    world
}

fn plan(world: &World) -> PackPlan {
    world.state(GROUP).view().plan_pack(1 << 20, 100).expect("something to pack")
}

fn object(number: u64) -> PackRef {
    PackRef { first: number, last: number, nonce: 9, bytes: 1000, hash: [1; 32] }
}

/// The commit of everything that was planned.
fn commit(plan: &PackPlan) -> CommitPack {
    let ends: Vec<_> = plan.streams.iter().map(|planned| planned.end).collect();
    plan.commit(object(plan.pack), &ends)
}

fn apply(world: &mut World, commit: CommitPack) -> Answer {
    world.apply(GROUP, Op::CommitPack(Box::new(commit)), None)
}

fn pack(world: &mut World) -> PackPlan {
    let plan = plan(world);
    assert_eq!(apply(world, commit(&plan)), DONE);
    plan
}

fn packing(world: &World) -> OffloadLag {
    world.state(GROUP).offload_lag().expect("offload is enabled")
}

/// Name, start and end of each planned stream.
fn planned(plan: &PackPlan) -> Vec<(&str, u64, u64)> {
    plan.streams.iter().map(|planned| (planned.key.name.as_str(), planned.start.0, planned.end.0)).collect()
}

/// The streams whose metadata is in the pack.
fn recorded(plan: &PackPlan) -> Vec<String> {
    let state = State::decode(plan.metadata.clone().into()).expect("a snapshot");
    state.all_streams().map(|(key, _)| key.name.to_string()).collect()
}

fn offloaded(world: &World, name: &str) -> Option<(u64, u64)> {
    world.info(name).expect("the stream exists").offloaded.map(|OffloadWatermark { end, pack }| (end.0, pack))
}

#[test]
fn packs_have_commit_times_once_that_is_enabled() {
    assert_eq!(World::new().apply(GROUP, Op::EnablePackTimes, None), REFUSED, "without offload");
    let mut world = with_offload();
    assert!(!world.state(GROUP).packs.as_ref().is_some_and(|packs| packs.have_times));
    assert_eq!(world.apply(GROUP, Op::EnablePackTimes, None), DONE);
    let read = State::decode(world.state(GROUP).view().encode().into()).expect("a snapshot");
    assert!(
        world.state(GROUP).packs.as_ref().is_some_and(|packs| packs.have_times)
            && read.packs.as_ref().is_some_and(|packs| packs.have_times)
    );
}

#[test]
fn keeps_no_account_before_offload_is_enabled() {
    let mut world = World::new();
    world.run(create("a1")).expect("created");
    let state = world.state(GROUP);
    assert_eq!((state.offload_lag(), state.catalogue(), state.view().plan_pack(1 << 20, 100)), (None, None, None));
    let nothing = CommitPack { pack: object(1), as_of: 0, streams: vec![] };
    assert_eq!(apply(&mut world, nothing), REFUSED);
    assert_eq!(offloaded(&world, "a1"), None);
}

#[test]
fn a_committed_pack_empties_the_queue() {
    let mut world = with_offload();
    assert_eq!(packing(&world), OffloadLag { streams: 2, bytes: 8, next: 1, due: true });
    let first = pack(&mut world);
    assert_eq!((first.pack, first.prev), (1, None));
    assert_eq!((planned(&first), recorded(&first)), (vec![("a1", 0, 5), ("a2", 0, 3)], vec!["a1".into(), "a2".into()]));
    assert_eq!(packing(&world), OffloadLag { streams: 0, bytes: 0, next: 2, due: false });
    assert_eq!(world.state(GROUP).view().plan_pack(1 << 20, 100), None);
    assert_eq!(world.state(GROUP).catalogue().and_then(|catalogue| catalogue.newest()), Some(&object(1)));
    assert_eq!(world.state(GROUP).by_id().unoffloaded_ranges().flatten().count(), 0);
    assert_eq!(offloaded(&world, "a1"), Some((5, 1)));

    world.run(append("a1", "!!")).expect("appended");
    assert_eq!(packing(&world), OffloadLag { streams: 1, bytes: 2, next: 2, due: true });
    let left: Vec<_> = world.state(GROUP).by_id().unoffloaded_ranges().flatten().collect();
    assert_eq!(left, [StreamRange { stream: StreamId(1), start: Offset(5), end: Offset(7) }]);
    let second = pack(&mut world);
    assert_eq!((second.pack, second.prev, planned(&second)), (2, Some(object(1)), vec![("a1", 5, 7)]));
    assert_eq!((second.streams[0].prev, recorded(&second)), (1, vec!["a1".into()]));
    assert_eq!((offloaded(&world, "a1"), offloaded(&world, "a2")), (Some((7, 2)), Some((3, 1))));
}

/// The next append does not move a stream to the end of the queue.
#[test]
fn an_append_keeps_the_turn_of_its_stream() {
    let mut world = with_offload();
    let before = plan(&world);
    for _ in 0..3 {
        world.run(append("a1", "x")).expect("appended");
    }
    let after = plan(&world);
    assert_eq!(planned(&after), [("a1", 0, 8), ("a2", 0, 3)]);
    assert_eq!(after.streams[0].ticket, before.streams[0].ticket);
    assert_eq!(after.as_of, before.as_of + 3);
}

#[test]
fn packs_metadata_without_bytes() {
    let mut world = with_offload();
    pack(&mut world);
    world.run(close("a2")).expect("closed");
    let plan = pack(&mut world);
    assert_eq!((planned(&plan), recorded(&plan)), (vec![("a2", 3, 3)], vec!["a2".into()]));
    // The newest pack with bytes of the stream.
    assert_eq!(offloaded(&world, "a2"), Some((3, 1)));
    world.run(create("a3")).expect("created");
    pack(&mut world);
    assert_eq!((offloaded(&world, "a3"), packing(&world).due), (None, false));
}

/// A deposed leader has stored a pack with the same number.
#[test]
fn rejects_the_second_pack_with_a_number() {
    let mut world = with_offload();
    let late = commit(&plan(&world));
    pack(&mut world);
    let before = world.state(GROUP).view().encode();
    for pack in [object(1), object(3)] {
        assert_eq!(apply(&mut world, CommitPack { pack, ..late.clone() }), REFUSED);
    }
    assert!(world.state(GROUP).view().encode() == before);
}

#[test]
fn rejects_a_commit_that_was_not_planned() {
    let mut world = with_offload();
    let good = commit(&plan(&world));
    let before = world.state(GROUP).view().encode();
    let wrong: [&dyn Fn(&mut CommitPack); 9] = [
        &|commit| commit.pack = object(2),
        &|commit| commit.pack = object(0),
        &|commit| commit.pack.last = 2,
        &|commit| commit.as_of += 1,
        &|commit| commit.as_of = commit.streams[1].ticket - 1,
        &|commit| commit.streams[1].bytes += 1,
        &|commit| commit.streams[1].bytes = u64::MAX,
        &|commit| commit.streams[1].stream = StreamId(7),
        &|commit| commit.streams.push(commit.streams[0]),
    ];
    for (place, wrong) in wrong.iter().enumerate() {
        let mut commit = good.clone();
        wrong(&mut commit);
        assert_eq!(apply(&mut world, commit), REFUSED, "{place}");
    }
    assert!(world.state(GROUP).view().encode() == before);
    assert_eq!(apply(&mut world, good), DONE);
}

#[test]
fn queues_what_changes_during_packing_again() {
    let mut world = with_offload();
    let first = plan(&world);
    world.run(append("a1", "xy")).expect("appended");
    world.run(close("a2")).expect("closed");
    assert_eq!(apply(&mut world, commit(&first)), DONE);
    assert_eq!(packing(&world), OffloadLag { streams: 2, bytes: 2, next: 2, due: true });
    assert_eq!((offloaded(&world, "a1"), offloaded(&world, "a2")), (Some((5, 1)), Some((3, 1))));
    let second = pack(&mut world);
    assert_eq!(planned(&second), [("a1", 5, 7), ("a2", 3, 3)]);
    assert!(!packing(&world).due);
}

/// The pack has the metadata of the stream, as if the stream still existed.
#[test]
fn the_next_pack_records_a_removal_during_packing() {
    let mut world = with_offload();
    let first = plan(&world);
    world.run(delete("a1")).expect("deleted");
    assert_eq!((packing(&world).streams, packing(&world).bytes), (1, 3));
    world.run(Create { numbered: true, ..create("a1") }).expect("created");
    assert_eq!(apply(&mut world, commit(&first)), DONE);
    assert_eq!(offloaded(&world, "a1"), None);
    let second = pack(&mut world);
    let gone: Vec<_> = second.removed.iter().map(|gone| gone.stream).collect();
    assert_eq!((recorded(&second), gone), (vec!["a1".into()], vec![StreamId(1)]));
    assert_eq!((second.streams[0].id, packing(&world).due), (StreamId(3), false));
}

#[test]
fn packs_record_the_removal_of_their_streams() {
    let mut world = with_offload();
    pack(&mut world);
    world.run(create("a3")).expect("created");
    world.run(delete("a3")).expect("deleted");
    assert_eq!(packing(&world), OffloadLag { streams: 0, bytes: 0, next: 2, due: false });
    world.run(append("a1", "more")).expect("appended");
    world.run(delete("a1")).expect("deleted");
    assert_eq!(packing(&world), OffloadLag { streams: 1, bytes: 0, next: 2, due: true });
    let plan = pack(&mut world);
    assert_eq!((plan.streams.len(), plan.removed.len(), plan.removed[0].stream), (0, 1, StreamId(1)));
    assert!(!packing(&world).due);
}

/// Otherwise a restore would take the uploaded pack, which has the stream, although the group reports no offload lag.
#[test]
fn a_pack_replaces_an_uncommitted_one_whose_stream_was_removed() {
    let mut world = with_offload();
    assert_eq!(world.apply(GROUP, Op::Garbage(GarbageStep::Suspect(PackSet::default())), None), DONE);
    pack(&mut world);

    world.run(create("a3")).expect("created");
    let uploaded = plan(&world);
    world.run(delete("a3")).expect("deleted");
    assert_eq!(packing(&world), OffloadLag { streams: 1, bytes: 0, next: uploaded.pack, due: true });

    let next = pack(&mut world);
    assert_eq!((recorded(&uploaded), recorded(&next)), (vec!["a3".into()], vec![]));
    assert!(next.pack == uploaded.pack && next.as_of > uploaded.as_of);
    assert!(!packing(&world).due);
}

#[test]
fn splits_a_large_stream_over_several_packs() {
    let mut world = World::new();
    world.run(create("a1")).expect("created");
    for _ in 0..100 {
        world.run(append("a1", "x")).expect("appended");
    }
    world.apply(GROUP, Op::EnableOffload, None);
    world.run(append("a2", "y")).expect_err("it is not there");
    world.run(create("a2")).expect("created");
    // 44 bytes, and one more record of at most 5 if it is the last one.
    let plan = |world: &World| world.state(GROUP).plan_pack_of(44, 100, 5).expect("something to pack");
    let first = plan(&world);
    assert_eq!((planned(&first), first.streams[0].whole, recorded(&first)), (vec![("a1", 0, 44)], false, vec![]));
    assert_eq!(apply(&mut world, first.commit(object(1), &[Offset(48)])), DONE);
    assert_eq!(offloaded(&world, "a1"), Some((48, 1)));
    // The other stream had to wait for this one; now this one waits.
    let second = plan(&world);
    assert_eq!((planned(&second), second.streams.len()), (vec![("a2", 0, 0), ("a1", 48, 92)], 2));
    assert_eq!(apply(&mut world, second.commit(object(2), &[Offset(0), Offset(94)])), DONE);
    let third = plan(&world);
    assert_eq!((planned(&third), third.streams[0].whole, third.streams[0].prev), (vec![("a1", 94, 100)], true, 2));
    assert_eq!(recorded(&third), ["a1"]);
    assert_eq!(apply(&mut world, commit(&third)), DONE);
    assert_eq!((offloaded(&world, "a1"), packing(&world).due), (Some((100, 3)), false));
}

#[test]
fn an_offload_target_needs_the_whole_stream() {
    let mut world = World::new();
    world.run(create("a1")).expect("created");
    for _ in 0..10 {
        world.run(append("a1", "x")).expect("appended");
    }
    world.apply(GROUP, Op::EnableOffload, None);
    let wanted = |world: &World| world.state(GROUP).view().offload_target(&key("a1")).expect("no pack has it");
    let progress = |world: &World, plan: &PackPlan, end| world.state(GROUP).offload_progress(plan, &[Offset(end)]);
    let plan = |world: &World| world.state(GROUP).plan_pack_of(4, 100, 5).expect("something to pack");
    let (early, first) = (wanted(&world), plan(&world));
    assert_eq!(apply(&mut world, first.commit(object(1), &[Offset(5)])), DONE);
    assert!(!progress(&world, &first, 5).reaches(&early), "a part of it");
    let second = plan(&world);
    world.run(append("a1", "y")).expect("appended");
    let late = wanted(&world);
    assert_eq!(apply(&mut world, commit(&second)), DONE);
    let now = progress(&world, &second, 10);
    assert!(now.reaches(&early) && !now.reaches(&late), "that came after its plan");
    let third = plan(&world);
    assert_eq!(apply(&mut world, commit(&third)), DONE);
    assert!(progress(&world, &third, 11).reaches(&late));
}

#[test]
fn a_plan_is_bounded_and_makes_progress() {
    let mut world = with_offload();
    world.run(create("a3")).expect("created");
    let streams = |bytes_max, streams_max| {
        world.state(GROUP).view().plan_pack(bytes_max, streams_max).map_or(0, |plan| plan.streams.len())
    };
    assert_eq!((streams(1 << 20, 2), streams(1 << 20, usize::MAX)), (2, 3));
    // The first stream has 5 bytes; metadata does not count.
    assert_eq!((streams(0, 100), streams(5, 100), streams(6, 100), streams(u64::MAX, 100)), (1, 1, 2, 3));
    assert_eq!(streams(9, 100), 3);
    assert!(world.state(GROUP).view().plan_pack(0, 100).expect("something to pack").streams[0].whole);
}

/// A fork has only its own bytes in packs. The inherited ones belong to its source, also after the end of the
/// source.
#[test]
fn forks_and_their_sources_are_packed() {
    let mut world = with_offload();
    pack(&mut world);
    world.run(fork("a3", "a1")).expect("forked");
    world.run(append("a3", "own")).expect("appended");
    assert_eq!((packing(&world).streams, packing(&world).bytes), (2, 3));
    world.run(delete("a1")).expect("deleted");
    let second = pack(&mut world);
    assert_eq!(planned(&second), [("a1", 5, 5), ("a3", 5, 8)]);
    let source = world.state(GROUP).view().info_for_fork(&key("a1"), StreamId(1)).expect("it is retained");
    assert_eq!(
        (source.offloaded, offloaded(&world, "a3")),
        (Some(OffloadWatermark { end: Offset(5), pack: 1 }), Some((8, 2)))
    );
    assert!(!packing(&world).due);
    // The end of the fork removes its source, once the reference is released.
    world.run(delete("a3")).expect("deleted");
    world.settle();
    let third = pack(&mut world);
    let gone: Vec<_> = third.removed.iter().map(|gone| gone.stream).collect();
    assert_eq!((third.streams.len(), gone), (0, vec![StreamId(3), StreamId(1)]));
    assert!(!packing(&world).due);
}

#[test]
fn packs_changes_of_references() {
    let mut world = with_offload();
    let fork_ref = ForkRef { source: key("a1"), fork: key("b1"), fork_id: StreamId(4) };
    let acquire =
        AcquireFork { fork_ref: fork_ref.clone(), offset: None, sub_offset: 0, content_type: None, cut: None };
    for op in [Op::AcquireFork(acquire), Op::ReleaseFork(fork_ref)] {
        while packing(&world).due {
            pack(&mut world);
        }
        world.apply(GROUP, op.clone(), None);
        assert_eq!(planned(&plan(&world)), [("a1", 5, 5)]);
        let plan = pack(&mut world);
        world.apply(GROUP, op, None);
        assert!(!packing(&world).due && plan.removed.is_empty(), "a second time it changes nothing");
    }
}

#[test]
fn packs_changes_outside_of_streams() {
    let mut world = with_offload();
    let step =
        |order| BucketStep { bucket: bucket("other"), order, ack: Ack::Quorum, keep_deleted: None, default_ttl: None };
    for op in [Op::InstallBucket(step(1)), Op::DropBucket(step(2))] {
        pack(&mut world);
        assert!(!packing(&world).due);
        world.apply(GROUP, op, None);
        assert_eq!(packing(&world), OffloadLag { streams: 0, due: true, ..packing(&world) });
        let plan = plan(&world);
        let records = State::decode(plan.metadata.into()).expect("a snapshot");
        assert_eq!(
            (records.bucket(&bucket("other")), plan.streams.len()),
            (world.state(GROUP).bucket(&bucket("other")), 0)
        );
    }
    let late = plan(&world);
    world.apply(GROUP, Op::InstallBucket(step(3)), None);
    assert_eq!(apply(&mut world, commit(&late)), DONE);
    assert!(packing(&world).due, "it changed after the pack was planned");
}

#[test]
fn the_meta_group_has_packs_of_its_own() {
    let mut world = World::new();
    assert_eq!(world.apply(GroupId::META, Op::EnableOffload, None), DONE);
    let due = |world: &World| world.state(GroupId::META).offload_lag().map(|packing| packing.due);
    let placement = [0, 1, 2].map(|group| (GroupId(group), vec![NodeId(1)])).into();
    let nodes = vec![NewNode { id: NodeId(1), address: "n:1".into(), incarnation: 5 }];
    let form = Form { cluster: ClusterId(1), nodes, slots: SlotTable::spread(2), placement };
    let form = ClusterOp { version: None, change: ClusterChange::Form(form) };
    let ops = [
        Op::Cluster(Box::new(form)),
        Op::CreateBucket(bucket("other"), Ack::Quorum),
        Op::DeleteBucket(bucket("other")),
    ];
    for op in ops {
        assert_eq!(due(&world), Some(true));
        let plan = world.state(GroupId::META).view().plan_pack(1 << 20, 100).expect("something to pack");
        assert_eq!(world.apply(GroupId::META, Op::CommitPack(Box::new(commit(&plan))), None), DONE);
        assert_eq!(due(&world), Some(false));
        world.apply(GroupId::META, op, None);
        world.settle();
    }
    assert_eq!(due(&world), Some(true));
}

/// A restore starts lifetimes again.
#[test]
fn does_not_pack_a_touch() {
    let mut world = with_offload();
    world.run(Create { lifetime: Lifetime::Ttl(60), ..create("a3") }).expect("created");
    pack(&mut world);
    world.pass(30.0);
    world.run(touch("a3")).expect("touched");
    assert!(!packing(&world).due);
    world.pass(60.0);
    world.apply(GROUP, Op::Expire, None);
    assert_eq!(pack(&mut world).removed.len(), 1);
}

/// The commit lists what the plan has.
#[test]
fn a_commit_lists_everything_planned_by_turn() {
    let mut world = with_offload();
    pack(&mut world);
    for op in [append("a2", "z").op(), delete("a1"), create("a4").op()] {
        world.run(op).expect("done");
    }
    let plan = plan(&world);
    let commit = commit(&plan);
    assert!(commit.streams.is_sorted_by(|a, b| a.ticket < b.ticket));
    let packed: Vec<_> = commit.streams.iter().map(|PackedStream { stream, bytes, .. }| (stream.0, *bytes)).collect();
    assert_eq!(packed, [(2, 1), (1, 0), (3, 0)]);
}

/// With `ack=offloaded`, packs record the removal of every stream, because the pack that is being made may have
/// it.
#[test]
fn records_every_removal_in_buckets_with_offloaded_acks() {
    let mut world = with_offload();
    let step =
        BucketStep { bucket: bucket("safe"), order: 9, ack: Ack::Offloaded, keep_deleted: None, default_ttl: None };
    assert_eq!(world.apply(GROUP, Op::InstallBucket(step), None), DONE);
    pack(&mut world);
    for (name, waits) in [("a3", false), ("safe:a3", true)] {
        world.run(create(name)).expect("created");
        let made = plan(&world);
        world.run(delete(name)).expect("deleted");
        let wanted = world.state(GROUP).view().offload_target(&key(name));
        assert_eq!((wanted.is_some(), packing(&world).streams), (waits, usize::from(waits)), "{name}");
        // The pack that was made meanwhile has the stream as if it existed.
        assert_eq!(apply(&mut world, commit(&made)), DONE);
        let ends: Vec<_> = made.streams.iter().map(|planned| planned.end).collect();
        let progress = world.state(GROUP).offload_progress(&made, &ends);
        assert!(wanted.is_none_or(|wanted| !progress.reaches(&wanted)), "{name}");
        let last = pack(&mut world);
        let progress = world.state(GROUP).offload_progress(&last, &[]);
        assert!(wanted.is_none_or(|wanted| progress.reaches(&wanted)), "{name}");
        assert_eq!(world.state(GROUP).view().offload_target(&key(name)), None);
    }
}

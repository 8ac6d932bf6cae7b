//! Snapshots with offload: packs must have what a restore needs before anything is removed.

use ursula_common::packs::PackRef;

use super::*;
use crate::{PackPlan, State};

const DONE: Answer = Answer::Done(Ok(Reply::Done));

/// A stream of three records with a snapshot retention, in packs.
fn with_offload() -> World {
    let mut world = World::new();
    let retention = Retention { snapshot: true, ..Retention::default() };
    world.run(Create { retention, ..create("a") }).expect("created");
    for body in ["one.", "two.", "six."] {
        world.run(append("a", body)).expect("appended");
    }
    world.run(Op::EnableOffload).expect("enabled");
    pack(&mut world, 100);
    world
}

fn plan(world: &World, streams: usize) -> PackPlan {
    world.state(GROUP).view().plan_pack(1 << 20, streams).expect("something to pack")
}

fn commit(world: &mut World, plan: &PackPlan) {
    let pack = PackRef { first: plan.pack, last: plan.pack, nonce: 1, bytes: 1, hash: [0; 32] };
    let ends: Vec<_> = plan.streams.iter().map(|planned| planned.end).collect();
    assert_eq!(world.apply(GROUP, Op::CommitPack(Box::new(plan.commit(pack, &ends))), None), DONE);
}

/// Packs this many of the waiting streams. Returns their names.
pub(super) fn pack(world: &mut World, streams: usize) -> Vec<String> {
    let plan = plan(world, streams);
    commit(world, &plan);
    plan.streams.iter().map(|planned| planned.key.name.to_string()).collect()
}

pub(super) fn published_at(world: &mut World, at: u64, number: u64) {
    world.run(upload("a", number, "x")).expect("uploaded");
    assert_eq!(world.run(publish("a", at, number, 1)), published(true, at));
}

pub(super) fn earliest(world: &World) -> u64 {
    world.info("a").expect("the stream exists").earliest.0
}

pub(super) fn due(world: &World) -> bool {
    world.state(GROUP).offload_lag().expect("enabled").due
}

#[test]
fn trims_to_a_snapshot_once_it_is_restorable() {
    let mut world = with_offload();
    published_at(&mut world, 4, 1);
    assert_eq!((newest(&world, "a"), earliest(&world)), (Some((4, 1)), 0), "readers have it at once");
    assert_eq!(pack(&mut world, 1), ["a//0000000000000001"]);
    assert_eq!(earliest(&world), 0, "no record of the stream names it");
    assert_eq!(pack(&mut world, 1), ["a"]);
    assert_eq!(world.effects, [Effect::Trimmed { stream: StreamId(1), to: Offset(4) }]);
    assert_eq!(earliest(&world), 4);
    // The trim is packed as well.
    assert_eq!(pack(&mut world, 1), ["a"]);
    assert!(!due(&world));
}

/// A stream that waited before its upload did is packed before it.
#[test]
fn metadata_without_the_upload_is_not_enough() {
    let mut world = with_offload();
    world.run(append("a", "last")).expect("appended");
    published_at(&mut world, 4, 1);
    assert_eq!(pack(&mut world, 1), ["a"]);
    assert_eq!((earliest(&world), due(&world)), (0, true));
    assert_eq!(pack(&mut world, 1), ["a//0000000000000001"]);
    assert_eq!(earliest(&world), 4);
}

#[test]
fn keeps_the_last_restorable_snapshot() {
    let mut world = with_offload();
    published_at(&mut world, 4, 1);
    while due(&world) {
        pack(&mut world, 100);
    }
    // The upload is packed before it is published, and again afterwards.
    world.run(upload("a", 2, "x")).expect("uploaded");
    assert_eq!(pack(&mut world, 100), ["a//0000000000000002"]);
    world.run(publish("a", 8, 2, 1)).expect("published");
    assert_eq!((newest(&world, "a"), uploads(&world, "a")), (Some((8, 2)), vec![1, 2]));
    assert_eq!(pack(&mut world, 1), ["a//0000000000000002"]);
    assert_eq!((uploads(&world, "a"), earliest(&world)), (vec![1, 2], 4));
    let retired_base =
        |world: &World| world.state(GROUP).view().retired_base(&key("a"), world.now).map(|base| base.upload);
    assert_eq!(retired_base(&world), Some(1));
    let late = plan(&world, 1);
    world.run(append("a", "more")).expect("appended");
    commit(&mut world, &late);
    assert_eq!((uploads(&world, "a"), earliest(&world)), (vec![2], 8), "it changed meanwhile, but packs have the name");
    assert_eq!(retired_base(&world), None);
    assert_eq!(world.effects.len(), 2, "{:?}", world.effects);
    while due(&world) {
        pack(&mut world, 100);
    }
}

/// The metadata in the pack is from before the snapshot.
#[test]
fn metadata_from_before_the_snapshot_does_not_count() {
    let mut world = with_offload();
    published_at(&mut world, 4, 1);
    while due(&world) {
        pack(&mut world, 100);
    }
    world.run(append("a", "last")).expect("appended");
    world.run(upload("a", 2, "x")).expect("uploaded");
    let late = plan(&world, 1);
    world.run(publish("a", 8, 2, 1)).expect("published");
    commit(&mut world, &late);
    assert_eq!(pack(&mut world, 1), ["a//0000000000000002"]);
    assert_eq!((uploads(&world, "a"), earliest(&world)), (vec![1, 2], 4));
    assert_eq!(pack(&mut world, 1), ["a"]);
    assert_eq!((uploads(&world, "a"), earliest(&world)), (vec![2], 8));
}

#[test]
fn limits_the_number_of_older_snapshots() {
    let mut world = with_offload();
    published_at(&mut world, 0, 1);
    while due(&world) {
        pack(&mut world, 100);
    }
    // Three new snapshots for each pack.
    for number in 2..20 {
        world.run(append("a", "more")).expect("appended");
        let tail = world.info("a").expect("the stream exists").tail.0;
        published_at(&mut world, tail, number);
        assert!(uploads(&world, "a").len() <= 3, "{:?}", uploads(&world, "a"));
        if number % 3 == 0 {
            pack(&mut world, 2);
        }
    }
    assert!(earliest(&world) > 40, "it begins at {}", earliest(&world));
    while due(&world) {
        pack(&mut world, 100);
    }
    assert_eq!((uploads(&world, "a"), earliest(&world)), (vec![19], 84));
}

#[test]
fn removes_all_snapshots_of_a_stream() {
    let ends: [&dyn Fn(&mut World); 2] =
        [&|world| drop(world.run(delete("a"))), &|world| drop(world.run(remove("a", 8, SnapshotCondition::Any)))];
    for end in ends {
        let mut world = with_offload();
        published_at(&mut world, 4, 1);
        published_at(&mut world, 8, 2);
        assert_eq!(uploads(&world, "a"), [1, 2]);
        end(&mut world);
        assert_eq!(uploads(&world, "a"), [0; 0]);
        while due(&world) {
            pack(&mut world, 100);
        }
    }
}

/// Snapshots from before offload are treated like all others.
#[test]
fn offload_can_begin_after_a_snapshot() {
    let mut world = World::new();
    let retention = Retention { snapshot: true, ..Retention::default() };
    world.run(Create { retention, ..create("a") }).expect("created");
    world.run(append("a", "one.")).expect("appended");
    published_at(&mut world, 4, 1);
    assert_eq!(earliest(&world), 4);
    world.run(Op::EnableOffload).expect("enabled");
    world.run(append("a", "two.")).expect("appended");
    published_at(&mut world, 8, 2);
    assert_eq!((uploads(&world, "a"), earliest(&world)), (vec![1, 2], 4));
    assert_eq!(pack(&mut world, 1), ["a"]);
    assert_eq!(pack(&mut world, 1), ["a//0000000000000001"]);
    assert_eq!(uploads(&world, "a"), [1, 2]);
    while due(&world) {
        pack(&mut world, 100);
    }
    assert_eq!((uploads(&world, "a"), earliest(&world)), (vec![2], 8));
}

/// The metadata describes the stream as it is once the pack is committed.
#[test]
fn packed_metadata_names_snapshots() {
    let mut world = with_offload();
    published_at(&mut world, 4, 1);
    published_at(&mut world, 8, 2);
    let plan = plan(&world, 100);
    let records = State::decode(plan.metadata.clone().into()).expect("a snapshot");
    let named = |state: &State| -> Vec<(u64, u64)> {
        let all = state.stream(&key("a")).and_then(|stream| stream.snapshots().cloned()).expect("it has some");
        all.iter().map(|known| (known.info.upload, known.since)).collect()
    };
    assert_eq!(named(&records), [(1, 0), (2, 0)]);
    commit(&mut world, &plan);
    assert_eq!(named(world.state(GROUP)), [(2, 0)]);
}

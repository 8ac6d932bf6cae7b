//! Streams that retain several snapshots.

use ursula_common::Millis;

use super::packs::{due, earliest, pack, published_at};
use super::*;

/// A stream with three records that retains this many snapshots.
fn retaining(max_snapshots: u8, snapshot: bool) -> World {
    let mut world = World::new();
    let retention = Retention { snapshot, max_snapshots: Some(max_snapshots), ..Retention::default() };
    world.run(Create { retention, ..create("a") }).expect("created");
    for body in ["one.", "two.", "six."] {
        world.run(append("a", body)).expect("appended");
    }
    world
}

/// The offsets and the times of all snapshots.
fn listed(world: &World) -> Vec<(u64, Millis)> {
    let all = world.state(GROUP).view().snapshots(&key("a"), world.now).expect("the stream exists");
    all.into_iter().map(|(known, time)| (known.at.0, time)).collect()
}

fn offsets(world: &World) -> Vec<u64> {
    listed(world).into_iter().map(|(at, _)| at).collect()
}

#[test]
fn retains_the_newest_snapshots() {
    let mut world = retaining(2, false);
    assert!(listed(&world).is_empty());
    published_at(&mut world, 0, 1);
    world.pass(1.0);
    let second = world.now;
    world.run(upload("a", 2, "x")).expect("uploaded");
    // The time is that of the upload: the snapshot covers nothing later.
    world.pass(1.0);
    assert_eq!(world.run(publish("a", 4, 2, 1)), published(true, 4));
    assert_eq!(listed(&world), [(0, START), (4, second)]);
    published_at(&mut world, 12, 3);
    assert_eq!((offsets(&world), uploads(&world, "a")), (vec![4, 12], vec![2, 3]), "the oldest is gone");
    assert_eq!(newest(&world, "a"), Some((12, 3)));
    world.run(upload("a", 4, "x")).expect("uploaded");
    assert_eq!(world.run(publish("a", 8, 4, 1)), Err(Error::SnapshotStale { newest: Offset(12).into() }));
    assert_eq!(world.run(publish("a", 12, 4, 1)), Err(Error::SnapshotDiffers));
    let replace = PublishSnapshot { condition: of(3), ..publish("a", 12, 4, 1) };
    assert_eq!(world.run(replace), published(true, 12));
    assert_eq!((offsets(&world), uploads(&world, "a")), (vec![4, 12], vec![2, 4]), "only one at each offset");
    assert_eq!(world.read("a").as_deref(), Ok("one.two.six."));
}

#[test]
fn snapshots_are_removed_one_by_one() {
    let mut world = retaining(3, false);
    for (at, number) in [(0, 1), (4, 2), (8, 3)] {
        published_at(&mut world, at, number);
    }
    assert_eq!(world.run(remove("a", 12, SnapshotCondition::Any)), Err(Error::SnapshotNotFound));
    assert_eq!(world.run(remove("a", 4, of(3))), mismatch(Some(2)));
    assert_eq!(world.run(remove("a", 4, of(2))), Ok(Reply::Done));
    assert_eq!((offsets(&world), uploads(&world, "a")), (vec![0, 8], vec![1, 3]));
    assert_eq!(world.run(remove("a", 8, SnapshotCondition::Any)), Ok(Reply::Done));
    assert_eq!(newest(&world, "a"), Some((0, 1)), "the one before it is the newest now");
    published_at(&mut world, 4, 4);
    assert_eq!(offsets(&world), [0, 4]);
    for at in [0, 4] {
        assert_eq!(world.run(remove("a", at, SnapshotCondition::Any)), Ok(Reply::Done));
    }
    assert_eq!((newest(&world, "a"), uploads(&world, "a")), (None, vec![]));
}

#[test]
fn a_stream_begins_at_its_oldest_snapshot() {
    let mut world = retaining(2, true);
    for (at, number, begins) in [(4, 1, 4), (8, 2, 4), (12, 3, 8)] {
        published_at(&mut world, at, number);
        assert_eq!(earliest(&world), begins);
    }
    world.run(remove("a", 8, SnapshotCondition::Any)).expect("removed");
    assert_eq!((earliest(&world), offsets(&world)), (12, vec![12]));
}

/// Readers cannot continue from it, so it takes no place.
#[test]
fn a_snapshot_before_the_beginning_is_dropped() {
    let mut world = retaining(3, false);
    for (at, number) in [(0, 1), (4, 2), (8, 3)] {
        published_at(&mut world, at, number);
    }
    world.run(trim("a", 8)).expect("trimmed");
    assert_eq!((offsets(&world), uploads(&world, "a")), (vec![8], vec![1, 2, 3]));
    published_at(&mut world, 12, 4);
    assert_eq!((offsets(&world), uploads(&world, "a")), (vec![8, 12], vec![3, 4]));
    // The last usable one takes the others with it.
    world.run(trim("a", 12)).expect("trimmed");
    world.run(remove("a", 12, SnapshotCondition::Any)).expect("removed");
    assert_eq!((newest(&world, "a"), uploads(&world, "a")), (None, vec![]));
}

#[test]
fn replaced_snapshots_stay_until_others_are_restorable() {
    let mut world = retaining(2, true);
    world.run(Op::EnableOffload).expect("enabled");
    while due(&world) {
        pack(&mut world, 100);
    }
    published_at(&mut world, 0, 1);
    while due(&world) {
        pack(&mut world, 100);
    }
    for (at, number) in [(4, 2), (8, 3)] {
        published_at(&mut world, at, number);
    }
    assert_eq!((offsets(&world), earliest(&world)), (vec![4, 8], 0), "a restore finds only the first");
    assert_eq!(uploads(&world, "a"), [1, 2, 3]);
    // The first one of the others to be restorable is enough.
    while uploads(&world, "a").len() == 3 {
        assert_eq!(earliest(&world), 0);
        pack(&mut world, 1);
    }
    assert_eq!((uploads(&world, "a"), earliest(&world)), (vec![2, 3], 4));
    // Removed by a client, but nothing else is restorable.
    while due(&world) {
        pack(&mut world, 100);
    }
    published_at(&mut world, 12, 4);
    assert_eq!((uploads(&world, "a"), earliest(&world)), (vec![3, 4], 8));
    world.run(remove("a", 8, SnapshotCondition::Any)).expect("removed");
    assert_eq!((offsets(&world), uploads(&world, "a"), earliest(&world)), (vec![12], vec![3, 4], 8));
    while due(&world) {
        pack(&mut world, 100);
    }
    assert_eq!((uploads(&world, "a"), earliest(&world)), (vec![4], 12));
}

#[test]
fn many_snapshots_between_two_packs_need_little_room() {
    let mut world = retaining(3, false);
    world.run(Op::EnableOffload).expect("enabled");
    for number in 1..30 {
        world.run(append("a", "more")).expect("appended");
        let tail = world.info("a").expect("the stream exists").tail.0;
        published_at(&mut world, tail, number);
        assert_eq!(offsets(&world).len(), number.min(3) as usize);
        assert!(uploads(&world, "a").len() <= 5, "{:?}", uploads(&world, "a"));
        if number % 7 == 0 {
            pack(&mut world, 2);
        }
    }
    while due(&world) {
        pack(&mut world, 100);
    }
    assert_eq!(uploads(&world, "a"), [27, 28, 29]);
}

/// The number is part of the retention.
#[test]
fn a_fork_inherits_the_number_but_no_snapshot() {
    let mut world = retaining(2, false);
    published_at(&mut world, 4, 1);
    world.run(fork("b", "a")).expect("forked");
    let info = world.info("b").expect("the stream exists");
    assert_eq!((info.retention.snapshots(), info.snapshot), (2, None));
    let one = Retention { max_snapshots: Some(1), ..Retention::default() };
    world.run(Create { retention: one, ..fork("b2", "a") }).expect("forked");
    assert_eq!(world.info("b2").expect("the stream exists").retention.snapshots(), 1);
    assert_eq!(world.run(create("a")), Err(Error::StreamExists { tail: Offset(12).into(), closed: false }));
}

#[test]
fn a_restore_keeps_all_complete_snapshots() {
    let mut world = retaining(3, true);
    for (at, number) in [(4, 1), (8, 2), (12, 3)] {
        published_at(&mut world, at, number);
    }
    world.run(Op::EnableOffload).expect("enabled");
    let plan = world.state(GROUP).view().plan_pack(1 << 20, 100).expect("something to pack");
    let packed = crate::PackMetadata::decode(plan.metadata.into()).expect("metadata");
    let stream = || packed.streams.iter().find(|image| *image.key() == key("a")).expect("it is there").clone();
    for (whole, begins) in [(&[1, 2, 3][..], 4), (&[2, 3], 8), (&[1], 4), (&[], 4)] {
        let mut image = stream();
        let chosen = image.restorable_snapshots(|upload, bytes| whole.contains(&upload) && bytes == 1);
        assert_eq!(chosen, whole);
        image.set_snapshots(&chosen);
        assert_eq!(image.earliest(), Offset(begins), "{whole:?}");
        assert_eq!(image.restorable_snapshots(|_, _| true), whole);
    }
}

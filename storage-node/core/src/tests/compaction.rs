//! Compaction: replaced objects, and the merged metadata of an object.

use std::collections::BTreeSet;

use bytes::Bytes;
use ursula_common::packs::PackRef;
use ursula_common::verb::{MergePacks, Op, Reply};
use ursula_common::{Error, GroupId, Offset, StreamId};

use super::world::*;
use crate::{Answer, State, merge_metadata};

const GROUP: GroupId = GroupId(1);
const DONE: Answer = Answer::Done(Ok(Reply::Done));
const REFUSED: Answer = Answer::Done(Err(Error::Malformed));

fn object(first: u64, last: u64) -> PackRef {
    PackRef { first, last, nonce: 1000 * first + last, bytes: 1000, hash: [1; 32] }
}

/// Packs everything that waits. Returns the metadata of the pack.
fn pack(world: &mut World) -> Bytes {
    let plan = world.state(GROUP).view().plan_pack(1 << 20, 100).expect("something to pack");
    let ends: Vec<Offset> = plan.streams.iter().map(|planned| planned.end).collect();
    let commit = plan.commit(object(plan.pack, plan.pack), &ends);
    assert_eq!(world.apply(GROUP, Op::CommitPack(Box::new(commit)), None), DONE);
    plan.metadata.into()
}

/// A world with offload enabled, in which each of these streams was packed alone. Also returns the metadata of
/// the packs.
fn packed(names: &[&str]) -> (World, Vec<Bytes>) {
    let mut world = World::new();
    assert_eq!(world.apply(GROUP, Op::EnableOffload, None), DONE);
    let mut records = Vec::new();
    for name in names {
        world.run(create(name)).expect("created");
        world.run(append(name, "hello")).expect("appended");
        records.push(pack(&mut world));
    }
    (world, records)
}

fn merge(world: &mut World, replaced: &[PackRef], object: PackRef) -> Answer {
    world.apply(GROUP, Op::MergePacks(Box::new(MergePacks { replaced: replaced.to_vec(), object })), None)
}

fn objects(world: &World) -> Vec<(u64, u64)> {
    let packs = world.state(GROUP).catalogue().expect("offload is enabled");
    packs.iter().map(|object| (object.first, object.last)).collect()
}

fn replaced(world: &World) -> Vec<(u64, u64)> {
    world.state(GROUP).replaced_objects().map(|known| (known.object.last, known.newest)).collect()
}

fn again(world: &World) -> State {
    State::decode(world.state(GROUP).view().encode().into()).expect("a snapshot")
}

#[test]
fn lists_replaced_objects_until_they_are_deleted() {
    let (mut world, _) = packed(&["a1", "a2", "a3", "a4"]);
    let two = [object(1, 1), object(2, 2)];
    assert_eq!(merge(&mut world, &two, object(1, 2)), DONE);
    assert_eq!((objects(&world), replaced(&world)), (vec![(1, 2), (3, 3), (4, 4)], vec![(1, 4), (2, 4)]));
    assert!(world.state(GROUP).offload_lag().expect("enabled").due, "a pack follows");
    let before = world.state(GROUP).view().encode();
    assert_eq!(merge(&mut world, &two, object(1, 2)), REFUSED);
    assert_eq!(merge(&mut world, &[object(3, 3), object(4, 4)], object(3, 4)), REFUSED, "the newest stays");
    assert!(world.state(GROUP).view().encode() == before && again(&world).view().encode() == before);
    pack(&mut world);
    world.pass(1.0);
    assert_eq!(merge(&mut world, &[object(1, 2), object(3, 3)], object(1, 3)), DONE);
    assert_eq!(replaced(&world), [(1, 4), (2, 4), (2, 5), (3, 5)]);
    let at: Vec<_> = world.state(GROUP).replaced_objects().map(|known| known.at.0 - START.0).collect();
    assert_eq!(at, [0, 0, 1000, 1000]);
    for _ in 0..2 {
        assert_eq!(world.apply(GROUP, Op::ConfirmDeleted(vec![object(2, 2), object(3, 3)]), None), DONE);
        assert_eq!(replaced(&world), [(1, 4), (2, 5)]);
    }
    assert_eq!(
        again(&world).replaced_objects().collect::<Vec<_>>(),
        world.state(GROUP).replaced_objects().collect::<Vec<_>>()
    );
}

#[test]
fn rejects_compaction_before_offload_is_enabled() {
    let mut world = World::new();
    assert_eq!(merge(&mut world, &[object(1, 1)], object(1, 1)), REFUSED);
    assert_eq!(world.apply(GROUP, Op::ConfirmDeleted(vec![object(1, 1)]), None), REFUSED);
}

fn retained(world: &World) -> Vec<(u64, u64)> {
    let mut streams = world.state(GROUP).by_id();
    (0..10)
        .filter_map(|id| Some((id, streams.get(ursula_common::StreamId(id)).expect("in memory")?.packed_floor.0)))
        .collect()
}

#[test]
fn packs_keep_what_their_metadata_needs() {
    let (mut world, _) = packed(&["a1", "a2", "a3", "a4", "a5"]);
    assert_eq!(retained(&world), [(1, 0), (2, 0), (3, 0), (4, 0), (5, 0)]);
    world.run(trim("a2", 5)).expect("trimmed");
    assert_eq!(retained(&world)[1], (2, 0), "packed metadata still begins at 0");
    world.run(append("a2", "more")).expect("appended");
    pack(&mut world);
    assert_eq!(retained(&world)[1], (2, 5));
    assert_eq!(again(&world).view().encode(), world.state(GROUP).view().encode());
    world.run(Op::Delete(key("a3"))).expect("deleted");
    assert_eq!(retained(&world).iter().map(|(stream, _)| *stream).collect::<Vec<_>>(), [1, 2, 4, 5]);
    assert_eq!(world.state(GROUP).removed_streams().collect::<Vec<_>>(), [StreamId(3)], "packs have its metadata");
    pack(&mut world);
    assert_eq!(world.state(GROUP).removed_streams().count(), 0);
}

/// The streams, and the removed streams, in the metadata of a pack.
fn said(records: Vec<u8>) -> (Vec<(String, u64, u64)>, Vec<u64>) {
    let state = State::decode(records.into()).expect("records of a pack");
    let streams = state.all_streams().map(|(key, stream)| (key.name.to_string(), stream.id.0, stream.tail.0)).collect();
    (streams, state.removed_streams().map(|stream| stream.0).collect())
}

#[test]
fn keeps_the_newest_metadata_of_each_stream() {
    let (mut world, mut records) = packed(&["a1", "a2", "a3"]);
    world.run(append("a1", "!!")).expect("appended");
    world.run(Op::Delete(key("a3"))).expect("deleted");
    records.push(pack(&mut world));
    // The name is used again.
    world.run(create("a3")).expect("created");
    records.push(pack(&mut world));
    let all = |_| true;
    let (a1, a2) = (("a1".to_owned(), 1, 7), ("a2".to_owned(), 2, 5));
    let a3 = ("a3".to_owned(), 4, world.info("a3").expect("the stream exists").tail.0);
    let merged = |records: &[Bytes], before| said(merge_metadata(records.to_vec(), all, |_| before).expect("records"));
    assert_eq!(merged(&records, false), (vec![a1.clone(), a2.clone(), a3.clone()], vec![]));
    assert_eq!(merged(&records, true).1, [3], "an object before may have it");
    assert_eq!(merged(&records[..4], false), (vec![a1, a2], vec![]));
    assert_eq!(merged(&records[2..3], true).0[0].1, 3);
    let gone = BTreeSet::from([StreamId(2)]);
    let some = merge_metadata(records.clone(), |stream| !gone.contains(&stream), |_| true).expect("records");
    assert_eq!(said(some).0.iter().map(|(_, stream, _)| *stream).collect::<Vec<_>>(), [1, 4]);
    assert_eq!(
        merge_metadata(records[4..].to_vec(), all, |_| true).expect("records"),
        records[4],
        "of one it is the same"
    );
    assert!(merge_metadata(vec![], all, |_| true).is_err());
    assert!(merge_metadata(vec![records[0].clone(), Bytes::from_static(b"no")], all, |_| true).is_err());
}

#[test]
fn a_group_keeps_replaced_objects_for_days() {
    let mut state = packed(&["a-0", "a-1"]).0.state(GROUP).clone();
    let apply = |state: &mut State, op| {
        state.apply(crate::Command { at: state.now(), origin: None, op }, &mut Vec::new()).expect("applied")
    };
    let mut current = object(1, 1);
    let rewrite = |old: PackRef| MergePacks { replaced: vec![old], object: PackRef { nonce: old.nonce + 1, ..old } };
    while let Some(op) = state.merge_op(1) {
        if state.replaced_objects().len() == 16_384 {
            assert_eq!(apply(&mut state, Op::MergePacks(Box::new(rewrite(current)))), REFUSED, "as in old logs");
        }

        assert_eq!(apply(&mut state, op(Box::new(rewrite(current)))), DONE);
        current.nonce += 1;
    }
    assert_eq!(apply(&mut state, Op::MergePacksKeepingMore(Box::new(rewrite(current)))), REFUSED);
    let decoded = State::decode(state.view().encode().into()).expect("a checkpoint");
    assert_eq!(decoded.replaced_objects().len(), 262_144);
}

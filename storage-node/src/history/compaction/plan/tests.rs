//! Which objects are merged.

mod year;

use ursula_common::packs::PackRef;

use super::Planner;

const LARGE: u64 = 64 << 20;
const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

/// The first and last pack of the planned merge. Each object has one pack, whose number is its nonce.
fn plan_with(sizes: &[u64], refused: &[u64], lacking_references: &[u64]) -> Option<(usize, usize)> {
    let object = |(number, &bytes)| PackRef { first: number, last: number, nonce: number, bytes, hash: [0; 32] };
    let planner = Planner {
        objects: &(1..).zip(sizes).map(object).collect::<Vec<_>>(),
        object_bytes: LARGE,
        refused: &refused.iter().copied().collect(),
        lacking_references: &lacking_references.iter().copied().collect(),
    };
    planner.run().map(|run| (run.start + 1, run.end))
}

fn plan(sizes: &[u64], refused: &[u64]) -> Option<(usize, usize)> {
    plan_with(sizes, refused, &[])
}

#[test]
fn rewrites_a_pack_for_its_references_if_no_merge_will_meet_it() {
    let sizes = [40 * MIB, KIB, 40 * MIB, KIB, KIB];
    assert_eq!(plan_with(&sizes, &[], &[1, 2, 3, 4, 5]), Some((1, 1)));
    assert_eq!(plan_with(&sizes, &[], &[2, 3, 4, 5]), Some((2, 2)));
    assert_eq!(plan_with(&sizes, &[2], &[2, 3, 4, 5]), Some((3, 3)));
    assert_eq!(plan_with(&sizes, &[], &[4, 5]), None, "more can follow");
    assert_eq!(plan_with(&[40 * MIB], &[], &[1]), None, "the newest stays");
    assert_eq!(plan_with(&[&[40 * MIB][..], &[KIB; 9]].concat(), &[], &[1]), Some((1, 1)), "before later merges");
}

#[test]
fn merges_eight_small_objects() {
    assert_eq!(plan(&[], &[]), None);
    assert_eq!(plan(&[KIB; 8], &[]), None, "the newest stays");
    assert_eq!(plan(&[KIB; 9], &[]), Some((1, 8)));
    assert_eq!(plan(&[KIB; 300], &[]), Some((1, 256)));
}

#[test]
fn merges_the_smallest_objects_first() {
    let sizes: Vec<u64> = [[MIB; 9], [KIB; 9], [MIB; 9]].concat();
    assert_eq!(plan(&sizes, &[]), Some((10, 18)));
    assert_eq!(plan(&[MIB, KIB, MIB, KIB, MIB, KIB, MIB, KIB, MIB], &[]), Some((1, 8)), "small ones among them");
}

#[test]
fn limits_the_size_of_the_result() {
    assert_eq!(plan(&[8 * MIB; 20], &[]), Some((1, 8)));
    assert_eq!(plan(&[30 * MIB; 4], &[]), Some((1, 2)), "two fill one");
    assert_eq!(plan(&[40 * MIB; 20], &[]), None, "they are large");
    assert_eq!(plan(&[30 * MIB, 40 * MIB, 20 * MIB, 40 * MIB], &[]), None, "nothing lies next to it that fits");
}

#[test]
fn an_unreadable_object_does_not_block_others() {
    assert_eq!(plan(&[KIB; 20], &[3]), Some((4, 19)));
    assert_eq!(plan(&[KIB; 12], &[6]), None);
}

#[test]
fn does_not_rewrite_an_object_for_much_smaller_neighbours() {
    for first in [60 * KIB, 12 * MIB, 32 * MIB] {
        assert_eq!(plan(&[&[first][..], &[KIB; 8]].concat(), &[]), None);
        assert_eq!(plan(&[&[first][..], &[KIB; 9]].concat(), &[]), Some((2, 9)));
    }
}

#[test]
fn merges_everything_between_large_objects() {
    assert_eq!(plan(&[40 * MIB, 12 * MIB, KIB, KIB, 40 * MIB], &[]), Some((2, 4)));
    assert_eq!(plan(&[40 * MIB, 12 * MIB, KIB, KIB, 12 * MIB], &[]), None, "more can follow");
}

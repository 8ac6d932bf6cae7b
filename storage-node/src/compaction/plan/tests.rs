//! Which objects are merged.

mod year;

use std::collections::BTreeSet;

use ursula_common::packs::{Catalogue, PackRef};

use super::small_run;

const LARGE: u64 = 64 << 20;
const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

/// Objects of these sizes with one pack each; the nonce is the number of the pack.
fn catalogue(sizes: &[u64]) -> Catalogue {
    let mut catalogue = Catalogue::default();
    for (number, bytes) in (1..).zip(sizes) {
        assert!(catalogue.push(PackRef { first: number, last: number, nonce: number, bytes: *bytes, hash: [0; 32] }));
    }
    catalogue
}

/// The first and last pack of the planned merge.
fn plan(sizes: &[u64], refused: &[u64]) -> Option<(u64, u64)> {
    let run =
        small_run(&catalogue(sizes), LARGE, &refused.iter().copied().collect::<BTreeSet<_>>(), &Default::default())?;
    Some((run.first()?.first, run.last()?.last))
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

//! Compares sets of packs with plain sets of numbers.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::PackSet;

fn packs(set: &PackSet) -> BTreeSet<u64> {
    set.ranges().flatten().collect()
}

fn set(packs: &BTreeSet<u64>) -> PackSet {
    packs.iter().map(|pack| *pack..=*pack).collect()
}

fn some_packs() -> impl Strategy<Value = BTreeSet<u64>> {
    proptest::collection::btree_set(1..60u64, 0..30)
}

#[test]
fn joins_the_nearest_ranges_first() {
    let visits = PackSet::from_iter([1..=2, 100..=100, 104..=105, 900..=901]);

    assert_eq!(visits.limited(3), PackSet::from_iter([1..=2, 100..=105, 900..=901]));
}

#[test]
fn has_a_stable_encoding() {
    assert_eq!(PackSet::from_iter([3..=4, 10..=10]).encode(), [3, 1, 6, 0]);
    assert_eq!(PackSet::decode(&[3]), None);
    assert_eq!(PackSet::decode(&[u64::MAX, 1]), None);
}

proptest! {
    #[test]
    fn behaves_like_a_set(one in some_packs(), other in some_packs(), from in 0..62u64, ranges_max in 1..8usize) {
        prop_assert_eq!(set(&one).union(&set(&other)), set(&(&one | &other)));
        prop_assert_eq!(set(&one).intersection(&set(&other)), set(&(&one & &other)));
        prop_assert_eq!(set(&one).first_from(from), one.range(from..).next().copied());
        prop_assert_eq!(set(&one).overlaps(from..=from + 3), one.range(from..=from + 3).next().is_some());
        prop_assert_eq!(PackSet::decode(&set(&one).encode()), Some(set(&one)));

        let limited = set(&one).limited(ranges_max);
        prop_assert!(limited.ranges().len() <= ranges_max);
        prop_assert!(packs(&limited).is_superset(&one));
    }
}

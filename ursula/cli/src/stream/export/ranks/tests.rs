//! Ranks survive the external sort.

use super::*;

#[test]
fn finds_ranks_in_several_runs_although_streams_come_and_go() {
    let count = 2 * RUN_ENTRIES as u64;
    let has_rank = |number: &u64| !number.is_multiple_of(5);
    let mut sorter = RankSorter::new();
    // An odd factor shuffles the numbers below a power of two.
    for number in (0..count).map(|index| index * 7919 % count).filter(has_rank) {
        sorter.push(format!("{number:06}"), number).unwrap();
        assert!(sorter.unsorted.len() < RUN_ENTRIES);
    }
    let mut ranks = sorter.finish().unwrap();
    for number in (0..count).step_by(3) {
        assert_eq!(ranks.take(&format!("{number:06}")).unwrap(), Some(number).filter(has_rank));
    }
}

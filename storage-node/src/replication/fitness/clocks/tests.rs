//! Clocks that differ, seen by each of their nodes.

use super::*;

/// What each of the nodes with these clocks finds, if it knew nothing before.
fn found(clocks: &[i64]) -> Vec<i64> {
    let others = |own: usize| clocks.iter().enumerate().filter(move |(node, _)| *node != own).map(|(_, clock)| clock);
    (0..clocks.len()).map(|own| ahead_of_most(0, others(own).map(|clock| clock - clocks[own]).collect())).collect()
}

#[test]
fn the_majority_is_right() {
    assert_eq!(found(&[0, 0, 3_600_000]), [0, 0, 3_600_000]);
    assert_eq!(found(&[-3_600_000, 100, 0]), [-3_600_000, 100, 0]);
    assert_eq!(found(&[0, 0, 0, 9000]), [0, 0, 0, 9000]);
    assert_eq!(found(&[0, 0, 7000, 7000]), [0, 0, 0, 0], "as many say this as that");
}

#[test]
fn of_two_clocks_the_one_that_was_wrong_still_is() {
    assert_eq!(found(&[0, 3_600_000]), [0, 0]);
    assert_eq!(ahead_of_most(3_600_000, vec![-3_600_000]), 3_600_000);
    assert_eq!(ahead_of_most(3_600_000, vec![]), 3_600_000);
    assert_eq!(ahead_of_most(3_600_000, vec![20]), -20, "it was corrected");
}

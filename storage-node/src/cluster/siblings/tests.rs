//! Which groups are siblings, and which node should lead them.

use ursula_common::cluster::GroupRecord;
use ursula_common::placement::SlotTable;
use ursula_common::{ClusterId, FeatureLevel};

use super::*;

/// The groups and the leaders of the siblings of a group. `placement` has the replicas of each group as digits, from the
/// meta group on.
fn siblings(placement: &str, group: u32, cores: usize) -> Option<(Vec<u32>, Vec<u64>)> {
    let nodes = |digits: &str| digits.bytes().map(|digit| NodeId(u64::from(digit - b'0'))).collect();
    let records = placement.split(' ').map(|digits| GroupRecord { replicas: nodes(digits), begun: true });
    let cluster = Cluster {
        id: ClusterId(1),
        version: 1,
        nodes: BTreeMap::new(),
        slots: SlotTable::spread(1),
        groups: (0..).map(GroupId).zip(records).collect(),
        feature_level: FeatureLevel::LATEST,
    };

    let Siblings { groups, leaders } = Siblings::on_cores(&cluster, GroupId(group), cores)?;
    Some((groups.iter().map(|group| group.0).collect(), leaders.iter().map(|node| node.0).collect()))
}

#[test]
fn the_groups_of_a_core_have_the_same_leaders_whatever_their_placement_prefers() {
    let placement = "123 123 213 312 123";

    assert_eq!(siblings(placement, 2, 2), Some((vec![2, 4], vec![1, 2, 3])));
    assert_eq!(siblings(placement, 1, 2), Some((vec![1, 3], vec![2, 3, 1])));
    assert_eq!(siblings(placement, 3, 2), siblings(placement, 1, 2));
}

#[test]
fn groups_with_other_replicas_are_no_siblings() {
    let placement = "12345 123 213 415 524 541";

    assert_eq!(siblings(placement, 3, 1), Some((vec![3, 5], vec![4, 5, 1])));
    assert_eq!(siblings(placement, 4, 1), None);
}

#[test]
fn sets_of_siblings_have_different_leaders_while_there_are_enough_nodes() {
    let placement = "12345 523 356 235 536 412 124 146 614";
    let leader = |group| siblings(placement, group, 1).map(|(_, leaders)| leaders[0]);

    assert_eq!([1, 2, 5, 7].map(leader), [2, 3, 1, 4].map(Some));
}

#[test]
fn the_meta_group_and_groups_with_one_replica_have_no_siblings() {
    assert_eq!(siblings("123 123 213", 0, 1), None);
    assert_eq!(siblings("1 1 1", 1, 1), None);
}

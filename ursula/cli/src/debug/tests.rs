//! Which processes a bundle asks, and how it compares their clocks with that of this machine.

use std::collections::BTreeMap;

use ursula_common::cluster::{Cluster, NodeRecord, NodeState, unused_address};
use ursula_common::placement::SlotTable;
use ursula_common::{ClusterId, FeatureLevel, NodeId};

use super::{addresses_of_members, clock_difference};

#[test]
fn does_not_ask_the_host_of_a_removed_or_replaced_node() {
    let unused = unused_address(NodeId(4));
    let nodes = [
        ("a:4438", NodeState::Active),
        ("b:4438", NodeState::Removed),
        ("c:4438", NodeState::Draining),
        (&unused, NodeState::Draining),
    ]
    .map(|(address, state)| NodeRecord { address: address.into(), incarnation: 1, state, zone: None });
    let cluster = Cluster {
        id: ClusterId(1),
        version: 1,
        feature_level: FeatureLevel::NONE,
        nodes: (1..).map(NodeId).zip(nodes).collect(),
        slots: SlotTable::spread(1),
        groups: BTreeMap::new(),
    };
    assert_eq!(addresses_of_members(&cluster), ["a:4439", "a:4436", "c:4439", "c:4436"]);
}

#[test]
fn compares_a_clock_with_the_middle_of_the_request() {
    let ahead = clock_difference(b"clock_ms 5010\nversion 1\n", 1000, 1020);
    assert_eq!(ahead.as_deref(), Some("+4000 ms from this machine, ±10 ms"));
    let behind = clock_difference(b"clock_ms 10", 1000, 1001);
    assert_eq!(behind.as_deref(), Some("-990 ms from this machine, ±1 ms"));
    assert_eq!(clock_difference(b"# HELP", 1000, 1020), None);
}

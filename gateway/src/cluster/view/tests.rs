//! Which reports about the cluster replace older ones.

use super::*;
use crate::tests::{address, nodes, topology_of};

const GROUP: GroupId = GroupId(1);

struct World {
    views: SharedView,
    sender: NodeLink,
}

impl World {
    /// Three nodes at version 10; node 1 leads in term 5.
    fn new() -> World {
        let (nodes, connect) = nodes(5);
        let world = World { views: SharedView::new(connect), sender: nodes[0].link() };
        world.merge(topology_of(10, &[1, 2, 3], Some(1), 5));
        world
    }

    fn merge(&self, topology: v1::Topology) {
        self.views.merge(&topology, &self.sender).expect("a topology");
    }

    fn observe_leader(&self, from: u64, leader: Option<u64>, term: u64) -> (Option<u64>, u64) {
        self.views.observe_leader(GROUP, NodeId(from), leader.map(NodeId), term);
        self.led()
    }

    fn led(&self) -> (Option<u64>, u64) {
        let view = self.views.get();
        let placement = view.placement(GROUP).expect("the group");
        (placement.leader.map(|node| node.0), placement.term)
    }

    fn nodes(&self) -> Vec<u64> {
        self.views.get().links().map(|(node, _)| node.0).collect()
    }
}

#[test]
fn an_older_topology_changes_only_leaders_of_later_terms() {
    let world = World::new();
    world.merge(topology_of(9, &[1, 2], Some(2), 4));
    assert_eq!((world.nodes(), world.led(), world.views.get().version()), (vec![1, 2, 3], (Some(1), 5), 10));
    world.merge(topology_of(9, &[1, 2], Some(2), 6));
    assert_eq!((world.nodes(), world.led(), world.views.get().version()), (vec![1, 2, 3], (Some(2), 6), 10));
    // A leader without an address is unusable.
    world.merge(topology_of(9, &[1, 4], Some(4), 7));
    assert_eq!((world.nodes(), world.led()), (vec![1, 2, 3], (None, 7)));
}

#[test]
fn a_newer_topology_keeps_leaders_of_later_terms() {
    let world = World::new();
    world.merge(topology_of(11, &[1, 2, 4], Some(2), 4));
    assert_eq!((world.nodes(), world.led(), world.views.get().version()), (vec![1, 2, 4], (Some(1), 5), 11));
    world.merge(topology_of(11, &[1, 2, 4], Some(4), 6));
    assert_eq!(world.led(), (Some(4), 6));
    // A removed node does not lead.
    world.merge(topology_of(12, &[1, 2, 3], None, 5));
    assert_eq!((world.nodes(), world.led()), (vec![1, 2, 3], (None, 6)));
}

#[test]
fn keeps_the_link_while_the_address_stays_the_same() {
    let world = World::new();
    let link = |node: u64| world.views.get().link(NodeId(node)).cloned();
    let before: Vec<NodeLink> = [1, 2, 3].map(|node| link(node).expect("a link")).into();
    assert!(before[0].is(&world.sender), "reuses the link to the node that sent the topology");
    let mut moved = topology_of(11, &[1, 2, 4], Some(1), 5);
    moved.nodes[1].address = address(5);
    world.merge(moved);
    assert!(link(1).is_some_and(|link| link.is(&before[0])));
    assert!(link(2).is_some_and(|link| !link.is(&before[1]) && link.address() == address(5)));
    assert!(link(3).is_none());
    assert!(link(4).is_some());
}

#[test]
fn accepts_leader_hints_of_later_terms_only() {
    let world = World::new();
    assert_eq!(world.observe_leader(2, Some(3), 4), (Some(1), 5), "an older term");
    assert_eq!(world.observe_leader(2, Some(3), 5), (Some(1), 5), "one term has one leader");
    assert_eq!(world.observe_leader(2, None, 6), (None, 6), "a new term without a leader yet");
    assert_eq!(world.observe_leader(3, Some(1), 5), (None, 6));
    assert_eq!(world.observe_leader(3, Some(2), 6), (Some(2), 6));
    assert_eq!(world.observe_leader(3, Some(99), 7), (None, 7), "an unknown node");
    assert_eq!(world.views.confirm_leader(GROUP, NodeId(3)), 7);
    assert_eq!(world.led(), (Some(3), 7));
}

#[test]
fn believes_a_leader_that_steps_down() {
    let world = World::new();
    assert_eq!(world.observe_leader(1, None, 5), (None, 5));
    assert_eq!(world.observe_leader(2, Some(1), 5), (Some(1), 5), "it may lead again");
    assert_eq!(world.observe_leader(1, Some(3), 6), (Some(3), 6));
    // The node lost its memory, or the group was moved away from it.
    assert_eq!(world.observe_leader(3, None, 0), (None, 0));
    assert_eq!(world.observe_leader(2, Some(2), 1), (Some(2), 1));
}

#[test]
fn rotates_the_order_of_followers() {
    let placement = |leader| Placement { replicas: [1, 2, 3].map(NodeId).into(), leader, term: 1 };
    let order = |leader: Option<u64>, turn| {
        let order = placement(leader.map(NodeId)).candidates(turn);
        order.into_iter().map(|node| node.0).collect::<Vec<_>>()
    };
    assert_eq!([0, 1, 2].map(|turn| order(Some(2), turn)), [[2, 1, 3], [2, 3, 1], [2, 1, 3]]);
    assert_eq!([0, 1, 2].map(|turn| order(None, turn)), [[1, 2, 3], [2, 3, 1], [3, 1, 2]]);
    // A leader that is about to leave the group.
    assert_eq!(order(Some(9), 0), [9, 1, 2, 3]);
}

fn of_cluster(id: u128, topology: v1::Topology) -> v1::Topology {
    v1::Topology { cluster: ursula_proto::cluster_id_bytes(ClusterId(id)), ..topology }
}

/// A node with the directory of another cluster may appear at a known address.
#[test]
fn refuses_the_topology_of_another_cluster() {
    let (nodes, connect) = nodes(5);
    let (views, sender) = (SharedView::new(connect), nodes[0].link());
    let merge = |topology| views.merge(&topology, &sender);
    merge(of_cluster(7, topology_of(10, &[1, 2, 3], Some(1), 5))).expect("the first");
    let refused = merge(of_cluster(8, topology_of(99, &[3], Some(3), 50))).expect_err("another one");
    assert!(refused.to_string().contains("belongs to cluster 00000000000000000000000000000008"), "{refused}");
    assert_eq!(views.get().version(), 10);
    merge(of_cluster(7, topology_of(11, &[1], Some(1), 5))).expect("its own");
    // A single in-memory node becomes a new cluster at every start.
    merge(of_cluster(8, topology_of(1, &[1], Some(1), 1))).expect("it is the only one");
    let view = views.get();
    assert_eq!((view.version(), view.placement(GROUP).map(|placement| placement.term)), (1, Some(1)));
}

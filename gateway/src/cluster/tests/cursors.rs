//! Steps of many cursors: one call for each leader, and the failover of each group.

use ursula_common::Selection;
use ursula_common::selection::Part;

use super::*;
use crate::tests::{Mode, nodes, topology_of};

const GROUPS: [u32; 5] = [4, 1, 5, 3, 2];

/// Node 1 leads the odd groups, and node 2 the even ones.
struct TwoNodes {
    nodes: Vec<FakeNode>,
    cluster: Cluster,
}

impl TwoNodes {
    async fn new() -> TwoNodes {
        let (nodes, connect) = nodes(2);
        let metrics = crate::tests::metrics();
        let cluster = Cluster::start(vec![nodes[0].seed()], connect, None, 1, TIMEOUT, usize::MAX, metrics);

        let mut topology = topology_of(1, &[1, 2], Some(1), 1);
        let group = |id| v1::Group { id, replicas: vec![1, 2], leader: Some(2 - u64::from(id % 2)), term: 1 };
        topology.groups = (0..=5).map(group).collect();
        nodes.iter().for_each(|node| node.announce(topology.clone()));
        quiet().await;

        TwoNodes { nodes, cluster }
    }

    /// Makes the first step in all groups, and returns how long that took.
    async fn step_all(&self) -> Result<Duration, Error> {
        let selection = Selection::new(bucket(), Vec::new());
        let steps = GROUPS.map(|group| (ChangeCursor::new(GroupId(group)), &selection));

        let began = Instant::now();
        let results = ChangeCursor::step_all(&self.cluster, &steps).await?;
        assert_eq!(results.len(), GROUPS.len());

        Ok(began.elapsed())
    }

    /// The groups of each call that a node has answered.
    fn calls(&self, node: usize) -> Vec<Vec<u32>> {
        let mut calls = self.nodes[node - 1].take_recent_calls();
        calls.sort();
        calls
    }
}

#[tokio::test(start_paused = true)]
async fn asks_each_leader_once_for_all_its_groups() {
    let world = TwoNodes::new().await;

    assert_eq!(world.step_all().await, Ok(Duration::ZERO));

    assert_eq!(world.calls(1), [[1, 5, 3]]);
    assert_eq!(world.calls(2), [[4, 2]]);
}

#[tokio::test(start_paused = true)]
async fn results_are_in_the_order_of_the_steps() {
    let world = TwoNodes::new().await;
    // A fake node knows the changes only of an empty selection.
    let nothing = Selection::new(bucket(), Vec::new());
    let all = Selection::new(bucket(), vec![Part::prefix("")]);
    let mut steps = GROUPS.map(|group| (ChangeCursor::new(GroupId(group)), if group < 3 { &nothing } else { &all }));

    let results = ChangeCursor::step_all(&world.cluster, &steps).await.expect("first steps");
    for (step, (changes, cursor)) in steps.iter_mut().zip(results) {
        assert!(matches!(changes, Changes::Began));
        step.0 = cursor;
    }

    let results = ChangeCursor::step_all(&world.cluster, &steps).await.expect("second steps");
    let searched = results.iter().map(|(changes, _)| match changes {
        Changes::DeletionsUnknown(search) => Some(search.group().0),
        Changes::Known(_) => None,
        Changes::Began => panic!("the cursor has a position"),
    });
    assert_eq!(Vec::from_iter(searched), [Some(4), None, Some(5), Some(3), None]);
}

#[tokio::test(start_paused = true)]
async fn a_refused_group_goes_to_its_new_leader_at_once() {
    let world = TwoNodes::new().await;
    world.nodes[0].fail_recent(3, Error::NotLeader { leader: Some(NodeId(2)), term: 2 });

    assert_eq!(world.step_all().await, Ok(Duration::ZERO));
    assert_eq!(world.calls(1), [[1, 5, 3]]);
    assert_eq!(world.calls(2), [vec![3], vec![4, 2]]);

    assert_eq!(world.step_all().await, Ok(Duration::ZERO));
    assert_eq!(world.calls(1), [[1, 5]]);
    assert_eq!(world.calls(2), [[4, 3, 2]]);
}

#[tokio::test(start_paused = true)]
async fn only_the_silent_group_of_a_call_is_hedged() {
    let world = TwoNodes::new().await;
    world.nodes[0].stall_recent(5);

    assert_eq!(world.step_all().await, Ok(Duration::from_millis(500)));

    assert_eq!(world.calls(2), [vec![4, 2], vec![5]]);
}

#[tokio::test(start_paused = true)]
async fn the_groups_of_a_failed_node_fail_over_as_quickly_as_single_reads() {
    for (mode, failover_ms) in [(Mode::Dead, 0), (Mode::Frozen, 500)] {
        let world = TwoNodes::new().await;
        world.nodes[1].turn(mode);

        assert_eq!(world.step_all().await, Ok(Duration::from_millis(failover_ms)));

        assert_eq!(world.calls(1), [vec![1, 5, 3], vec![2], vec![4]]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_final_error_of_one_group_fails_all_steps() {
    let world = TwoNodes::new().await;
    world.nodes[0].fail_recent(3, Error::Restoring);

    assert_eq!(world.step_all().await, Err(Error::Restoring));
}

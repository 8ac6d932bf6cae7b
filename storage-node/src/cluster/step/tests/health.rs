//! Every combination of the health of three voters, with and without a move to a learner.

use std::time::Duration;

use super::*;
use crate::replication::fitness::muting::should_mute;

/// How a member takes part in replication.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Link {
    CaughtUp,
    Lagging,
    NeedsSnapshot,
    Down,
    /// It has caught up, but every transfer to it fails.
    FailsTransfers,
}

fn states(links: &[Link]) -> Vec<(Link, ReplicaHealth)> {
    let state = |link, bits: u8| ReplicaHealth {
        reachable: link != Link::Down,
        lag: if link == Link::Lagging { LAG_MAX + 1 } else { 0 },
        needs_snapshot: link == Link::NeedsSnapshot,
        damaged: bits & 1 > 0,
        unfit: bits & 2 > 0,
        draining: bits & 4 > 0,
        failed_transfers: 0,
    };
    links.iter().flat_map(|link| (0..8).map(move |bits| (*link, state(*link, bits)))).collect()
}

/// Whether the replica would refuse a transfer, by the rule of its own core.
fn is_muted(members: &Members, node: NodeId) -> bool {
    let voters = &members.voters[0];
    let is_fit =
        |other: &&NodeId| **other != node && members.health(**other).reachable && !members.health(**other).unfit;
    let can_be_spared = !members.health(members.me).damaged && voters.iter().filter(is_fit).count() > voters.len() / 2;
    should_mute(false, Duration::ZERO, Duration::ZERO, !members.health(node).unfit, || can_be_spared)
}

/// Takes steps while no health changes, and checks where they end.
fn check(placement: &[u64], states: [(Link, ReplicaHealth); 4]) {
    let goal = goal(placement);
    let link = |node: NodeId| states[node.0 as usize - 1].0;
    let mut members = members(&[1, 2, 3], &[4]);
    members.health = (1..).map(NodeId).zip(states.map(|(_, health)| health)).collect();
    for _ in 0..30 {
        let end = match next(&goal, &members) {
            Step::Do(ReplicaCommand::TransferLeader(node)) | Step::Balance(node) => {
                assert!(!is_muted(&members, node) && !members.health(node).damaged, "{node} of {members:?}");
                match link(node) {
                    Link::CaughtUp => run(&mut members, ReplicaCommand::TransferLeader(node)),
                    Link::FailsTransfers => change(&mut members, node.0).failed_transfers += 1,
                    other => panic!("node {node} is {other:?} in {members:?}"),
                }
                continue;
            }
            Step::Do(command) => {
                run(&mut members, command);
                continue;
            }
            end => end,
        };
        let is_healthy = |node: &NodeId| link(*node) == Link::CaughtUp && members.health(*node) == HEALTHY;
        let own = members.health(members.me);
        if members.voters[0].iter().any(is_healthy) {
            assert!(!own.damaged && !own.unfit, "{end:?} with {members:?} for {placement:?}");
        }
        match end {
            Step::Settled => assert_eq!(members.voters, [goal.voters()]),
            Step::Wait(_) => assert!(matches!(link(NodeId(4)), Link::Lagging | Link::NeedsSnapshot)),
            _ => {}
        }
        let all_replicate = goal.placement.iter().all(|node| link(*node) == Link::CaughtUp);
        if all_replicate && goal.placement.iter().any(is_healthy) {
            assert!(end == Step::Settled && own == HEALTHY, "{end:?} with {members:?} for {placement:?}");
        }
        return;
    }
    panic!("{states:?} never settles for {placement:?}");
}

#[test]
#[ignore = "slow"]
fn every_state_of_the_voters_settles_or_is_reported_as_stuck() {
    check_all(7);
}

#[test]
#[ignore = "nightly"]
fn nightly_every_state_of_voters_and_learner_settles_or_is_reported_as_stuck() {
    check_all(usize::MAX);
}

/// Combines each state of the voters with this many states of the learner, which take turns.
fn check_all(learners_max: usize) {
    let all = states(&[Link::CaughtUp, Link::Lagging, Link::NeedsSnapshot, Link::Down, Link::FailsTransfers]);
    let mut learners = all.iter().cycle();
    for leader in states(&[Link::CaughtUp]) {
        for second in &all {
            for third in &all {
                check(&[2, 1, 3], [leader, *second, *third, all[0]]);
                for learner in learners.by_ref().take(learners_max.min(all.len())) {
                    check(&[4, 2, 3], [leader, *second, *third, *learner]);
                    check(&[1, 2, 4], [leader, *second, *third, *learner]);
                }
            }
        }
    }
}

//! Single steps, and complete moves of a simulated group.

mod health;

use super::*;
use crate::cluster::successor::ReplicaHealth;

const HEALTHY: ReplicaHealth = ReplicaHealth {
    reachable: true,
    lag: 0,
    needs_snapshot: false,
    damaged: false,
    unfit: false,
    draining: false,
    failed_transfers: 0,
};
const FAR: u64 = 10_000;

fn set(ids: &[u64]) -> BTreeSet<NodeId> {
    ids.iter().map(|id| NodeId(*id)).collect()
}

fn goal(voters: &[u64]) -> Goal {
    Goal { placement: voters.iter().map(|id| NodeId(*id)).collect(), learners: BTreeSet::new() }
}

/// Healthy members, led by node 1.
fn members(voters: &[u64], learners: &[u64]) -> Members {
    let health = voters.iter().chain(learners).map(|id| (NodeId(*id), HEALTHY));
    Members { me: NodeId(1), voters: vec![set(voters)], health: health.collect() }
}

fn change(members: &mut Members, node: u64) -> &mut ReplicaHealth {
    members.health.get_mut(&NodeId(node)).expect("a member")
}

fn down(mut members: Members, node: u64) -> Members {
    change(&mut members, node).reachable = false;
    members
}

fn lagging(mut members: Members, node: u64, lag: u64) -> Members {
    change(&mut members, node).lag = lag;
    members
}

fn unfit(mut members: Members, nodes: &[u64]) -> Members {
    for node in nodes {
        change(&mut members, *node).unfit = true;
    }
    members
}

fn transfer(node: u64) -> Step {
    Step::Do(ReplicaCommand::TransferLeader(NodeId(node)))
}

#[track_caller]
fn stuck(step: Step, words: &str) {
    let Step::Stuck(text) = step else { panic!("{step:?} instead of stuck") };
    assert!(text.contains(words), "{text}");
}

#[test]
fn a_settled_group_stays() {
    assert_eq!(next(&goal(&[1, 2, 3]), &members(&[1, 2, 3], &[])), Step::Settled);
    // Also while a node is down: it may return.
    assert_eq!(next(&goal(&[1, 2, 3]), &down(members(&[1, 2, 3], &[]), 3)), Step::Settled);
}

#[test]
fn a_new_member_gets_a_vote_after_it_caught_up() {
    let goal = goal(&[1, 2, 4]);
    assert_eq!(next(&goal, &members(&[1, 2, 3], &[])), Step::Do(ReplicaCommand::AddLearner(NodeId(4))));
    let joined = members(&[1, 2, 3], &[4]);
    stuck(next(&goal, &down(lagging(joined.clone(), 4, FAR), 4)), "node 4 does not answer");
    stuck(next(&goal, &down(joined.clone(), 4)), "node 4 does not answer");
    let waiting = next(&goal, &lagging(joined.clone(), 4, NEW_VOTER_LAG_MAX + 1));
    assert_eq!(waiting, Step::Wait("node 4 is catching up: 2 entries behind".to_owned()));
    let there = lagging(joined, 4, NEW_VOTER_LAG_MAX);
    assert_eq!(next(&goal, &there), Step::Do(ReplicaCommand::ChangeVoters(set(&[1, 2, 4]))));
    assert_eq!(next(&goal, &members(&[1, 2, 4], &[3])), Step::Do(ReplicaCommand::RemoveLearners(set(&[3]))));
}

#[test]
fn finishes_a_joint_change() {
    let mut joint = members(&[1, 2, 4], &[]);
    joint.voters.insert(0, set(&[1, 2, 3]));
    assert_eq!(next(&goal(&[1, 2, 5]), &joint), Step::Do(ReplicaCommand::ChangeVoters(set(&[1, 2, 4]))));
}

#[test]
fn waits_for_a_quorum_of_the_new_voters() {
    let away = down(down(members(&[1, 2, 3, 4], &[]), 2), 3);
    stuck(next(&goal(&[1, 2, 3]), &away), "only 1 of the 3 new voters");
}

#[test]
fn replaces_a_dead_node() {
    let dead = down(members(&[1, 2, 3], &[4]), 3);
    assert_eq!(next(&goal(&[1, 2, 4]), &dead), Step::Do(ReplicaCommand::ChangeVoters(set(&[1, 2, 4]))));
}

#[test]
fn a_leader_that_leaves_transfers_leadership_first() {
    let moved = goal(&[3, 2, 4]);
    let ready = members(&[1, 2, 3], &[4]);
    assert_eq!(next(&moved, &ready), Step::Do(ReplicaCommand::TransferLeader(NodeId(3))));
    let slow = down(ready.clone(), 3);
    assert_eq!(next(&moved, &slow), Step::Do(ReplicaCommand::TransferLeader(NodeId(2))));
    let slower = lagging(slow, 2, FAR);
    stuck(next(&moved, &slower), "leadership cannot be transferred");
    // No current voter stays: the new voters join first.
    let all_new = next(&goal(&[5]), &members(&[1], &[5]));
    assert_eq!(all_new, Step::Do(ReplicaCommand::ChangeVoters(set(&[1, 5]))));
}

#[test]
fn adds_a_fit_voter_before_an_unfit_one_leads() {
    let goal = goal(&[2, 4]);
    let before = unfit(members(&[1, 2, 3], &[4]), &[2]);
    assert_eq!(next(&goal, &before), Step::Do(ReplicaCommand::ChangeVoters(set(&[1, 2, 3, 4]))));
    assert_eq!(next(&goal, &unfit(members(&[1, 2, 3, 4], &[]), &[2])), transfer(4));
}

#[test]
fn an_unfit_leader_keeps_the_leadership_only_to_finish_a_move() {
    let goal = goal(&[1, 2, 4]);
    let new_one_fit = unfit(members(&[1, 2, 3], &[4]), &[1, 2]);
    assert_eq!(next(&goal, &new_one_fit), transfer(3), "node 3 passes the leadership on to 4");
    let all_unfit = unfit(new_one_fit, &[4]);
    assert_eq!(next(&goal, &all_unfit), Step::Do(ReplicaCommand::ChangeVoters(set(&[1, 2, 4]))));
    assert_eq!(next(&goal, &lagging(all_unfit, 4, FAR)), transfer(3), "node 3 leads while 4 catches up");
}

#[test]
fn ranks_successors() {
    let mut members = members(&[1, 2, 3, 4, 5, 6, 7, 8], &[9]);
    change(&mut members, 1).damaged = true;
    change(&mut members, 2).failed_transfers = 1;
    change(&mut members, 3).unfit = true;
    change(&mut members, 4).draining = true;
    change(&mut members, 5).damaged = true;
    let successors = members.successors(&goal(&[9, 1, 2, 3, 4, 5, 8, 7]).placement);
    assert_eq!(successors, [8, 7, 4, 6, 3, 2].map(NodeId));
}

#[test]
fn prefers_the_first_ready_leader() {
    let better = goal(&[2, 1, 3]);
    assert_eq!(next(&better, &members(&[1, 2, 3], &[])), Step::Balance(NodeId(2)));
    assert_eq!(next(&better, &down(members(&[1, 2, 3], &[]), 2)), Step::Settled);
}

#[test]
fn a_draining_leader_transfers_at_once() {
    let goal = goal(&[1, 2, 3]);
    let mut all = members(&[1, 2, 3], &[]);
    change(&mut all, 1).draining = true;
    assert_eq!(next(&goal, &all), transfer(2));
    let mut one = down(all.clone(), 2);
    assert_eq!(next(&goal, &one), transfer(3));
    stuck(next(&goal, &down(one.clone(), 3)), "leadership cannot be transferred");
    change(&mut one, 3).damaged = true;
    stuck(next(&goal, &one), "node 3 should lead, but has lost data");
    change(&mut all, 2).draining = true;
    change(&mut all, 3).draining = true;
    assert_eq!(next(&goal, &all), Step::Settled, "all nodes drain: one of them must lead");
}

#[test]
fn every_node_is_a_learner_of_the_meta_group() {
    let meta = Goal { learners: set(&[4, 5]), ..goal(&[1, 2, 3]) };
    assert_eq!(next(&meta, &members(&[1, 2, 3], &[5])), Step::Do(ReplicaCommand::AddLearner(NodeId(4))));
    assert_eq!(next(&meta, &members(&[1, 2, 3], &[4, 5])), Step::Settled);
    let removed = next(&meta, &members(&[1, 2, 3], &[4, 5, 6]));
    assert_eq!(removed, Step::Do(ReplicaCommand::RemoveLearners(set(&[6]))));
}

/// Carries out a command at once. New members have no entries at first.
fn run(group: &mut Members, command: ReplicaCommand) {
    match command {
        ReplicaCommand::Initialize(_) => panic!("the group exists"),
        ReplicaCommand::AddLearner(node) => {
            assert_eq!(group.health.insert(node, ReplicaHealth { lag: FAR, ..HEALTHY }), None);
        }
        ReplicaCommand::ChangeVoters(voters) => {
            assert!(voters.contains(&group.me), "the leader stays a voter");
            for node in voters.difference(&group.voters[0]) {
                assert!(group.health[node].lag <= LAG_MAX, "a new voter has every acknowledged entry");
            }
            group.voters = vec![voters];
        }
        ReplicaCommand::RemoveLearners(nodes) => {
            assert!(nodes.is_disjoint(&group.voters[0]));
            nodes.iter().for_each(|node| assert!(group.health.remove(node).is_some()));
        }
        ReplicaCommand::TransferLeader(node) => {
            assert!(group.voters[0].contains(&node), "only voters lead");
            group.me = node;
        }
    }
}

/// From every set of one to three out of five nodes to every other one.
#[test]
fn reaches_every_goal() {
    let sets: Vec<Vec<u64>> = (1..32u64).map(|bits| (1..=5).filter(|id| bits >> (id - 1) & 1 == 1).collect()).collect();
    let sets: Vec<&Vec<u64>> = sets.iter().filter(|ids| ids.len() <= 3).collect();
    for from in &sets {
        for to in &sets {
            let mut group = Members { me: NodeId(from[0]), ..members(from, &[]) };
            let goal = goal(to);
            let mut steps = 0;
            loop {
                match next(&goal, &group) {
                    Step::Settled => break,
                    Step::Wait(_) => group.health.values_mut().for_each(|health| health.lag = 0),
                    Step::Stuck(text) => panic!("{from:?} to {to:?}: {text}"),
                    Step::Do(command) => run(&mut group, command),
                    Step::Balance(node) => group.me = node,
                }
                steps += 1;
                assert!(steps < 20, "{from:?} to {to:?} does not end");
            }
            assert_eq!((&group.voters[0], group.me), (&set(to), NodeId(to[0])), "{from:?} to {to:?}");
            assert_eq!(group.health.len(), to.len(), "no learner remains");
        }
    }
}

/// Moves a group from the nodes 1 to 3, and returns whether it arrives. Otherwise it waits for an operator.
fn moves_among_unfit_nodes(to: &[u64], leader: u64, unfit: &BTreeSet<NodeId>, dead: Option<u64>) -> bool {
    let case = format!("to {to:?}, leader {leader}, unfit {unfit:?}, dead {dead:?}");
    let goal = goal(to);
    let fit_alive = to.iter().any(|id| !unfit.contains(&NodeId(*id)) && Some(*id) != dead);
    let mut group = Members { me: NodeId(leader), ..members(&[1, 2, 3], &[]) };
    for _ in 0..20 {
        for (node, health) in &mut group.health {
            health.unfit = unfit.contains(node);
            health.reachable = Some(node.0) != dead;
        }
        match next(&goal, &group) {
            Step::Settled => {
                assert_eq!(group.voters, [set(to)], "{case}");
                assert!(!unfit.contains(&group.me) || !fit_alive, "{case}");
                return true;
            }
            // The only fit voter is dead.
            Step::Stuck(_) if group.voters == [set(to)] && !fit_alive => return true,
            Step::Stuck(_) => return false,
            Step::Wait(_) => group.health.values_mut().for_each(|health| health.lag = 0),
            Step::Do(command) => run(&mut group, command),
            Step::Balance(node) => group.me = node,
        }
    }
    panic!("{case} does not end");
}

#[test]
fn three_replicas_move_whichever_nodes_are_unfit() {
    let sets: Vec<Vec<u64>> = (0..64u64).map(|bits| (1..=6).filter(|id| bits >> (id - 1) & 1 == 1).collect()).collect();
    for to in sets.iter().filter(|ids| ids.len() == 3) {
        for unfit in &sets {
            for (leader, dead) in [(1, None), (2, None), (3, None), (1, Some(3)), (2, Some(3)), (3, Some(1))] {
                let arrives = moves_among_unfit_nodes(to, leader, &set(unfit), dead);
                let only_the_dead_stays = dead.is_some() && to.iter().copied().filter(|id| *id <= 3).eq(dead);
                assert!(arrives || only_the_dead_stays, "to {to:?}, leader {leader}, unfit {unfit:?}, dead {dead:?}");
            }
        }
    }
}

#[test]
fn a_move_to_one_unfit_node_waits_while_that_would_refuse_to_lead() {
    assert!(!moves_among_unfit_nodes(&[3], 1, &set(&[3]), None));
    assert!(moves_among_unfit_nodes(&[3], 1, &set(&[2, 3]), None));
}

//! Single steps, and complete moves of a simulated group.

use std::collections::BTreeMap;

use super::*;
use crate::replicas::{Lead, Role};

fn set(ids: &[u64]) -> BTreeSet<NodeId> {
    ids.iter().map(|id| NodeId(*id)).collect()
}

fn goal(voters: &[u64]) -> Goal {
    let leaders = voters.iter().map(|id| NodeId(*id)).collect();
    Goal { voters: set(voters), learners: BTreeSet::new(), leaders }
}

const LAST: u64 = 10_000;

/// The status at node 1, the leader of a group whose members all have caught up.
fn status(voters: &[u64], learners: &[u64]) -> ReplicaStatus {
    let here = Progress { matched: LAST, silent: Some(Duration::from_millis(100)) };
    let members = voters.iter().chain(learners).map(|id| (NodeId(*id), here));
    ReplicaStatus {
        group: GroupId(1),
        role: Role::Leader,
        lead: Lead { term: 3, leader: Some(NodeId(1)) },
        last: LAST,
        applied: LAST,
        voters: vec![set(voters)],
        learners: set(learners),
        progress: members.collect(),
        pristine: false,
        is_led: true,
        catching_up: false,
        unpacked_bytes: None,
        writes_stopped: false,
        had_own_streams: false,
        is_restored: false,
        damaged_objects: Vec::new(),
    }
}

fn with(status: ReplicaStatus, node: u64, matched: u64, silent: Option<u64>) -> ReplicaStatus {
    let mut status = status;
    status.progress.insert(NodeId(node), Progress { matched, silent: silent.map(Duration::from_millis) });
    status
}

fn step(goal: &Goal, status: &ReplicaStatus) -> Step {
    next(goal, NodeId(1), status)
}

#[track_caller]
fn stuck(step: Step, words: &str) {
    let Step::Stuck(text) = step else { panic!("{step:?} instead of stuck") };
    assert!(text.contains(words), "{text}");
}

#[test]
fn a_settled_group_stays() {
    assert_eq!(step(&goal(&[1, 2, 3]), &status(&[1, 2, 3], &[])), Step::Settled);
    // Also while a node is down: it may return.
    assert_eq!(step(&goal(&[1, 2, 3]), &with(status(&[1, 2, 3], &[]), 3, 5, None)), Step::Settled);
}

#[test]
fn a_new_member_gets_a_vote_after_it_caught_up() {
    let goal = goal(&[1, 2, 4]);
    assert_eq!(step(&goal, &status(&[1, 2, 3], &[])), Step::Do(ReplicaCommand::AddLearner(NodeId(4))));
    let joined = status(&[1, 2, 3], &[4]);
    stuck(step(&goal, &with(joined.clone(), 4, 0, None)), "node 4 does not answer");
    stuck(step(&goal, &with(joined.clone(), 4, LAST, Some(2001))), "node 4 does not answer");
    let waiting = step(&goal, &with(joined.clone(), 4, LAST - NEW_VOTER_LAG_MAX - 1, Some(2000)));
    assert_eq!(waiting, Step::Wait("node 4 is catching up: 2 entries behind".to_owned()));
    let there = with(joined, 4, LAST - NEW_VOTER_LAG_MAX, Some(2000));
    assert_eq!(step(&goal, &there), Step::Do(ReplicaCommand::ChangeVoters(set(&[1, 2, 4]))));
    assert_eq!(step(&goal, &status(&[1, 2, 4], &[3])), Step::Do(ReplicaCommand::RemoveLearners(set(&[3]))));
}

#[test]
fn finishes_a_joint_change() {
    let mut joint = status(&[1, 2, 4], &[]);
    joint.voters.insert(0, set(&[1, 2, 3]));
    assert_eq!(step(&goal(&[1, 2, 5]), &joint), Step::Do(ReplicaCommand::ChangeVoters(set(&[1, 2, 4]))));
}

#[test]
fn waits_for_a_quorum_of_the_new_voters() {
    let away = with(with(status(&[1, 2, 3, 4], &[]), 2, LAST, None), 3, LAST, None);
    stuck(step(&goal(&[1, 2, 3]), &away), "only 1 of the 3 new voters");
}

#[test]
fn replaces_a_dead_node() {
    let dead = with(status(&[1, 2, 3], &[4]), 3, 5, None);
    assert_eq!(step(&goal(&[1, 2, 4]), &dead), Step::Do(ReplicaCommand::ChangeVoters(set(&[1, 2, 4]))));
}

#[test]
fn a_leader_that_leaves_transfers_leadership_first() {
    let moved = goal(&[3, 2, 4]);
    let ready = status(&[1, 2, 3], &[4]);
    assert_eq!(step(&moved, &ready), Step::Do(ReplicaCommand::TransferLeader(NodeId(3))));
    let slow = with(ready.clone(), 3, LAST, None);
    assert_eq!(step(&moved, &slow), Step::Do(ReplicaCommand::TransferLeader(NodeId(2))));
    let slower = with(slow, 2, 0, Some(1));
    stuck(step(&moved, &slower), "leadership cannot be transferred");
    // No current voter stays: the new voters join first.
    let all_new = step(&goal(&[5]), &status(&[1], &[5]));
    assert_eq!(all_new, Step::Do(ReplicaCommand::ChangeVoters(set(&[1, 5]))));
}

#[test]
fn adds_a_fit_voter_before_an_unfit_one_leads() {
    let goal = goal(&[2, 4]).with_fit_leaders(|node| node == NodeId(2));
    let before = status(&[1, 2, 3], &[4]);
    assert_eq!(step(&goal, &before), Step::Do(ReplicaCommand::ChangeVoters(set(&[1, 2, 3, 4]))));
    assert_eq!(step(&goal, &status(&[1, 2, 3, 4], &[])), Step::Do(ReplicaCommand::TransferLeader(NodeId(4))));
}

#[test]
fn an_unfit_leader_keeps_the_leadership_only_to_finish_a_move() {
    let of = |goal: &Goal, status: &ReplicaStatus| BTreeSet::from_iter(successors(goal, NodeId(1), status));
    let ready = status(&[1, 2, 3], &[4]);
    let all_unfit = goal(&[1, 2, 4]).with_fit_leaders(|_| true);
    assert_eq!(of(&all_unfit, &ready), set(&[2]));
    assert_eq!(of(&all_unfit, &with(ready.clone(), 4, 0, Some(1))), set(&[2, 3]), "node 3 leads while 4 catches up");
    let new_one_fit = goal(&[1, 2, 4]).with_fit_leaders(|node| node != NodeId(4));
    assert_eq!(of(&new_one_fit, &ready), set(&[2, 3]), "node 3 passes the leadership on to 4");
}

#[test]
fn prefers_the_first_ready_leader() {
    let better = goal(&[2, 1, 3]);
    assert_eq!(step(&better, &status(&[1, 2, 3], &[])), Step::Balance(NodeId(2)));
    assert_eq!(step(&better, &with(status(&[1, 2, 3], &[]), 2, LAST, None)), Step::Settled);
}

#[test]
fn a_draining_leader_transfers_at_once() {
    let mut draining = goal(&[1, 2, 3]);
    draining.leaders.remove(0);
    let all = status(&[1, 2, 3], &[]);
    assert_eq!(step(&draining, &all), Step::Do(ReplicaCommand::TransferLeader(NodeId(2))));
    let one = with(all.clone(), 2, LAST, None);
    assert_eq!(step(&draining, &one), Step::Do(ReplicaCommand::TransferLeader(NodeId(3))));
    stuck(step(&draining, &with(one, 3, LAST, None)), "leadership cannot be transferred");
    draining.leaders.clear();
    assert_eq!(step(&draining, &all), Step::Settled, "all nodes drain: one of them must lead");
}

#[test]
fn every_node_is_a_learner_of_the_meta_group() {
    let meta = Goal { learners: set(&[4, 5]), ..goal(&[1, 2, 3]) };
    assert_eq!(step(&meta, &status(&[1, 2, 3], &[5])), Step::Do(ReplicaCommand::AddLearner(NodeId(4))));
    assert_eq!(step(&meta, &status(&[1, 2, 3], &[4, 5])), Step::Settled);
    let removed = step(&meta, &status(&[1, 2, 3], &[4, 5, 6]));
    assert_eq!(removed, Step::Do(ReplicaCommand::RemoveLearners(set(&[6]))));
}

/// A simulated group that carries out commands at once. New members have no entries at first.
struct SimulatedGroup {
    leader: NodeId,
    voters: BTreeSet<NodeId>,
    learners: BTreeMap<NodeId, u64>,
}

impl SimulatedGroup {
    fn status(&self) -> ReplicaStatus {
        let all = self.voters.iter().map(|id| (*id, LAST)).chain(self.learners.iter().map(|(id, at)| (*id, *at)));
        let progress = |(id, matched)| (id, Progress { matched, silent: Some(Duration::ZERO) });
        ReplicaStatus {
            lead: Lead { term: 1, leader: Some(self.leader) },
            voters: vec![self.voters.clone()],
            learners: self.learners.keys().copied().collect(),
            progress: all.map(progress).collect(),
            ..status(&[], &[])
        }
    }

    fn run(&mut self, command: ReplicaCommand) {
        match command {
            ReplicaCommand::Initialize(_) => panic!("the group exists"),
            ReplicaCommand::AddLearner(node) => assert_eq!(self.learners.insert(node, 0), None),
            ReplicaCommand::ChangeVoters(voters) => {
                assert!(voters.contains(&self.leader), "the leader stays a voter");
                for node in voters.difference(&self.voters) {
                    let matched = self.learners.remove(node).expect("a voter was a learner");
                    assert!(matched + LAG_MAX >= LAST, "a new voter has every acknowledged entry");
                }
                self.learners.extend(self.voters.difference(&voters).map(|node| (*node, LAST)));
                self.voters = voters;
            }
            ReplicaCommand::RemoveLearners(nodes) => {
                assert!(nodes.is_disjoint(&self.voters));
                nodes.iter().for_each(|node| assert!(self.learners.remove(node).is_some()));
            }
            ReplicaCommand::TransferLeader(node) => {
                assert!(self.voters.contains(&node), "only voters lead");
                self.leader = node;
            }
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
            let mut group = SimulatedGroup { leader: NodeId(from[0]), voters: set(from), learners: BTreeMap::new() };
            let goal = goal(to);
            let mut steps = 0;
            loop {
                match next(&goal, group.leader, &group.status()) {
                    Step::Settled => break,
                    Step::Wait(_) => group.learners.values_mut().for_each(|matched| *matched = LAST),
                    Step::Stuck(text) => panic!("{from:?} to {to:?}: {text}"),
                    Step::Do(command) => group.run(command),
                    Step::Balance(node) => group.leader = node,
                }
                steps += 1;
                assert!(steps < 20, "{from:?} to {to:?} does not end");
            }
            assert_eq!((&group.voters, group.leader), (&set(to), NodeId(to[0])), "{from:?} to {to:?}");
            assert!(group.learners.is_empty());
        }
    }
}

/// Moves a group from the nodes 1 to 3, and returns whether it arrives. Otherwise it waits for an operator.
fn moves_among_unfit_nodes(to: &[u64], leader: u64, unfit: &BTreeSet<NodeId>, dead: Option<u64>) -> bool {
    let case = format!("to {to:?}, leader {leader}, unfit {unfit:?}, dead {dead:?}");
    let is_unfit = |node| unfit.contains(&node);
    let goal = goal(to).with_fit_leaders(is_unfit);
    let mut group = SimulatedGroup { leader: NodeId(leader), voters: set(&[1, 2, 3]), learners: BTreeMap::new() };
    for _ in 0..20 {
        let (me, status) =
            (group.leader, dead.iter().fold(group.status(), |status, node| with(status, *node, 0, None)));
        let successor = successors(&goal, me, &status).into_iter().find(|node| is_unfit(me) && !is_unfit(*node));
        match successor.map_or_else(|| next(&goal, me, &status), |node| Step::Do(ReplicaCommand::TransferLeader(node)))
        {
            Step::Settled => {
                assert_eq!(group.voters, goal.voters, "{case}");
                assert!(!is_unfit(me) || goal.leaders.iter().all(|node| Some(node.0) == dead), "{case}");
                return true;
            }
            // The only fit voter is dead.
            Step::Stuck(_) if group.voters == goal.voters && goal.leaders.iter().map(|node| node.0).eq(dead) => {
                return true;
            }
            Step::Stuck(_) => return false,
            Step::Wait(_) => group.learners.values_mut().for_each(|matched| *matched = LAST),
            Step::Do(ReplicaCommand::TransferLeader(node))
                if is_unfit(node) && has_fit_quorum(me, &status, is_unfit) =>
            {
                return false;
            }
            Step::Do(command) => group.run(command),
            Step::Balance(node) => group.leader = node,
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

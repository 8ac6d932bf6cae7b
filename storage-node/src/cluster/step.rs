//! The next step of a group leader towards the desired members and leader. Pure; `reconciler.rs` carries the steps
//! out.
//!
//! A voter is removed only after its replacement has caught up. Each step changes one thing.

use std::collections::BTreeSet;

use ursula_common::cluster::Cluster;
use ursula_common::{GroupId, NodeId};

use super::successor::{LAG_MAX, Members, Obstacle};
use crate::replicas::ReplicaCommand;

/// Largest lag of a learner that gets a vote; one entry may be in flight. The learner has everything that existed when
/// it was added, so it may vote at once even if a replica was deleted there; see `Tombstone`.
const NEW_VOTER_LAG_MAX: u64 = 1;

/// The desired members of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Goal {
    /// The voters, the preferred leader first.
    pub(super) placement: Vec<NodeId>,
    pub(super) learners: BTreeSet<NodeId>,
}

/// The next step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    /// Nothing to do.
    Settled,
    /// Nothing now; the reason goes away by itself.
    Wait(String),
    /// Nothing now; an operator has to remove the reason.
    Stuck(String),
    /// Run this command.
    Do(ReplicaCommand),
    /// Transfer leadership to this node after it has been ready for a while.
    Balance(NodeId),
}

impl Goal {
    /// The goal of a group; `None` if the cluster has no such group.
    pub(super) fn of(cluster: &Cluster, group: GroupId) -> Option<Goal> {
        Some(Goal { placement: cluster.groups.get(&group)?.replicas.clone(), learners: cluster.learners(group) })
    }

    /// The goal without an excluded node.
    pub(super) fn excluding(mut self, node: Option<NodeId>) -> Goal {
        if let Some(node) = node {
            self.placement.retain(|voter| *voter != node);
            self.learners.remove(&node);
        }
        self
    }

    fn voters(&self) -> BTreeSet<NodeId> {
        self.placement.iter().copied().collect()
    }

    /// The voters whose nodes should lead, the preferred one first. If there is none, leadership stays where it is.
    fn leaders(&self, members: &Members) -> Vec<NodeId> {
        let should_lead = |node: &NodeId| !members.health(*node).unfit && !members.health(*node).draining;
        self.placement.iter().copied().filter(should_lead).collect()
    }
}

/// The next step of the leader.
pub(super) fn next(goal: &Goal, members: &Members) -> Step {
    let planned = towards_goal(goal, members);
    match urgent_successor(goal, members, &planned) {
        Some(successor) => Step::Do(ReplicaCommand::TransferLeader(successor)),
        None => planned,
    }
}

/// The voter to which a damaged or unfit leader gives way before anything else.
fn urgent_successor(goal: &Goal, members: &Members, planned: &Step) -> Option<NodeId> {
    let own = members.health(members.me);
    let mut successors = members.successors(&goal.placement).into_iter();
    if own.damaged {
        // Other members may need the lost data from their leader, so even an unfit one is better.
        return successors.next();
    }
    if !own.unfit {
        return None;
    }
    // A voter that this step removes would hand the leadership back, unless it can promote a better leader first.
    let can_be_promoted = |node: &NodeId| !members.voters[0].contains(node) && members.obstacle(*node).is_none();
    let must_finish = *planned == Step::Do(ReplicaCommand::ChangeVoters(goal.voters()))
        && !goal.leaders(members).iter().any(can_be_promoted);
    successors.find(|node| !members.health(*node).unfit && (!must_finish || goal.placement.contains(node)))
}

fn towards_goal(goal: &Goal, members: &Members) -> Step {
    let Some(voters) = members.voters.last() else { return Step::Wait("the group does not exist yet".to_owned()) };
    if members.voters.len() > 1 {
        // An earlier leader began this joint change: it must be finished first.
        return Step::Do(ReplicaCommand::ChangeVoters(voters.clone()));
    }
    let wanted_voters = goal.voters();
    if let Some(node) = wanted_voters.iter().chain(&goal.learners).find(|node| !members.health.contains_key(node)) {
        return Step::Do(ReplicaCommand::AddLearner(*node));
    }
    if wanted_voters != *voters {
        return towards_voters(goal, members, voters);
    }
    let is_wanted = |node: &NodeId| wanted_voters.contains(node) || goal.learners.contains(node);
    let surplus: BTreeSet<NodeId> = members.health.keys().copied().filter(|node| !is_wanted(node)).collect();
    if !surplus.is_empty() {
        return Step::Do(ReplicaCommand::RemoveLearners(surplus));
    }
    towards_leader(goal, members)
}

/// The step from the current voters to those of the goal, all of which are members.
fn towards_voters(goal: &Goal, members: &Members, now: &BTreeSet<NodeId>) -> Step {
    let wanted = goal.voters();
    if let Some(node) = wanted.difference(now).find(|node| !members.health(**node).is_within(NEW_VOTER_LAG_MAX)) {
        return wait_for(members, *node);
    }
    let answering = wanted.iter().filter(|node| members.health(**node).reachable).count();
    if answering <= wanted.len() / 2 {
        return Step::Stuck(format!("only {answering} of the {} new voters reply: no quorum", wanted.len()));
    }
    if wanted.contains(&members.me) {
        return Step::Do(ReplicaCommand::ChangeVoters(wanted));
    }
    // The leader leaves the group: a voter that stays must lead the change.
    let leaders = goal.leaders(members);
    let successor = members.successors(&goal.placement).into_iter().find(|node| wanted.contains(node));
    // If that would be none of the preferred leaders, the new voters get their votes first. Unless a remaining voter
    // has caught up, that is the last resort, because the quorum grows.
    let lacks_preferred = !wanted.is_subset(now) && successor.is_none_or(|node| !leaders.contains(&node));
    let has_caught_up = wanted.intersection(now).any(|node| members.health(*node).is_within(LAG_MAX));
    let preferred_are_new = !leaders.is_empty() && leaders.iter().all(|node| !now.contains(node));
    if lacks_preferred && (has_caught_up || preferred_are_new || wanted.is_disjoint(now)) {
        return Step::Do(ReplicaCommand::ChangeVoters(now.union(&wanted).copied().collect()));
    }
    match successor {
        Some(successor) => Step::Do(ReplicaCommand::TransferLeader(successor)),
        None => no_successor(members, &goal.placement),
    }
}

/// The step towards the preferred leader. The members are already right.
fn towards_leader(goal: &Goal, members: &Members) -> Step {
    let leaders = goal.leaders(members);
    let Some(preferred) = leaders.first() else { return Step::Settled };
    let successors = members.successors(&goal.placement);
    if leaders.contains(&members.me) {
        return if successors.contains(preferred) { Step::Balance(*preferred) } else { Step::Settled };
    }
    // This node drains, or is unfit.
    match successors.into_iter().find(|node| leaders.contains(node)) {
        Some(successor) => Step::Do(ReplicaCommand::TransferLeader(successor)),
        None => no_successor(members, &leaders),
    }
}

/// Tells the operator why none of these nodes can take over.
fn no_successor(members: &Members, candidates: &[NodeId]) -> Step {
    let reason = candidates.iter().find_map(|node| match members.obstacle(*node)? {
        Obstacle::Behind => None,
        Obstacle::Damaged => Some(format!("node {node} should lead, but has lost data: repair it")),
        Obstacle::Refuses => Some(format!("node {node} should lead, but is unfit: its `/ready` says why")),
        Obstacle::TransfersFail => Some(format!("node {node} should lead, but does not take over: see its log")),
    });
    Step::Stuck(reason.unwrap_or_else(|| "no other voter has caught up: leadership cannot be transferred".to_owned()))
}

fn wait_for(members: &Members, node: NodeId) -> Step {
    let health = members.health(node);
    if !health.reachable {
        return Step::Stuck(format!("node {node} does not answer: if that lasts, start it or replace it"));
    }
    Step::Wait(format!("node {node} is catching up: {} entries behind", health.lag))
}

#[cfg(test)]
mod tests;

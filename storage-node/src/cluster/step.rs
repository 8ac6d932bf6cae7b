//! The next step of a group leader towards the desired members and leader. Pure; `reconciler.rs` carries the steps
//! out.
//!
//! A voter is removed only after its replacement has caught up. Each step changes one thing.

use std::collections::BTreeSet;
use std::time::Duration;

use ursula_common::cluster::{Cluster, NodeState};
use ursula_common::{GroupId, NodeId};

use crate::replicas::{Progress, ReplicaCommand, ReplicaStatus};

/// A member without a reply for several heartbeats may be down.
pub(super) const SILENT_MAX: Duration = Duration::from_secs(2);
/// Largest replication lag of a member that counts as caught up.
const LAG_MAX: u64 = 256;
/// Largest lag of a learner that gets a vote; one entry may be in flight. The learner has everything that existed when
/// it was added, so it may vote at once even if a replica was deleted there; see `Tombstone`.
const NEW_VOTER_LAG_MAX: u64 = 1;

/// The desired members of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Goal {
    pub(super) voters: BTreeSet<NodeId>,
    pub(super) learners: BTreeSet<NodeId>,
    /// Voters that may lead, the preferred one first.
    pub(super) leaders: Vec<NodeId>,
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
        let replicas = &cluster.groups.get(&group)?.replicas;
        let active = |node: &&NodeId| cluster.nodes.get(node).is_some_and(|known| known.state == NodeState::Active);
        Some(Goal {
            voters: replicas.iter().copied().collect(),
            learners: cluster.learners(group),
            leaders: replicas.iter().filter(active).copied().collect(),
        })
    }

    /// The goal without unfit leaders. If none is left, leadership stays where it is.
    pub(super) fn with_fit_leaders(mut self, is_unfit: impl Fn(NodeId) -> bool) -> Goal {
        self.leaders.retain(|node| !is_unfit(*node));
        self
    }

    /// The goal without an excluded node.
    pub(super) fn excluding(mut self, node: Option<NodeId>) -> Goal {
        if let Some(node) = node {
            self.voters.remove(&node);
            self.learners.remove(&node);
            self.leaders.retain(|leader| *leader != node);
        }
        self
    }
}

/// The next step of the leader `me`.
pub(super) fn next(goal: &Goal, me: NodeId, status: &ReplicaStatus) -> Step {
    let view = View { me, status };
    let Some(voters) = status.voters.last() else { return Step::Wait("the group does not exist yet".to_owned()) };
    if status.voters.len() > 1 {
        // An earlier leader began this joint change: it must be finished first.
        return Step::Do(ReplicaCommand::ChangeVoters(voters.clone()));
    }
    let members = status.members();
    if let Some(node) = goal.voters.iter().chain(&goal.learners).find(|node| !members.contains(node)) {
        return Step::Do(ReplicaCommand::AddLearner(*node));
    }
    if goal.voters != *voters {
        return towards_voters(goal, &view, voters);
    }
    let wanted = |node: &NodeId| goal.voters.contains(node) || goal.learners.contains(node);
    let surplus: BTreeSet<NodeId> = members.into_iter().filter(|node| !wanted(node)).collect();
    if !surplus.is_empty() {
        return Step::Do(ReplicaCommand::RemoveLearners(surplus));
    }
    towards_leader(goal, &view)
}

/// Voters other than `me` that have caught up.
pub(super) fn transfer_candidates(me: NodeId, status: &ReplicaStatus) -> Vec<NodeId> {
    let view = View { me, status };
    let [voters] = &status.voters[..] else { return Vec::new() };
    voters.iter().copied().filter(|node| *node != me && view.is_caught_up(*node)).collect()
}

/// The candidates of an unfit leader. If only this leader can remove a voter, that voter is not among them: it would
/// hand the leadership back.
pub(super) fn successors(goal: &Goal, me: NodeId, status: &ReplicaStatus) -> Vec<NodeId> {
    let view = View { me, status };
    let must_finish = !goal.leaders.iter().any(|node| view.is_caught_up(*node))
        && next(goal, me, status) == Step::Do(ReplicaCommand::ChangeVoters(goal.voters.clone()));
    transfer_candidates(me, status).into_iter().filter(|node| !must_finish || goal.voters.contains(node)).collect()
}

/// Whether the fit voters are a quorum. The others refuse to lead then, and a transfer to them only costs an election.
pub(super) fn has_fit_quorum(me: NodeId, status: &ReplicaStatus, is_unfit: impl Fn(NodeId) -> bool) -> bool {
    let view = View { me, status };
    let is_fit = |node: &&NodeId| !is_unfit(**node) && view.answers(**node);
    status.voters.iter().all(|voters| voters.iter().filter(is_fit).count() > voters.len() / 2)
}

/// The step from the current voters to those of the goal, all of which are members.
fn towards_voters(goal: &Goal, view: &View<'_>, now: &BTreeSet<NodeId>) -> Step {
    if let Some(node) = goal.voters.difference(now).find(|node| !view.is_within(**node, NEW_VOTER_LAG_MAX)) {
        return view.wait_for(*node);
    }
    let answering = goal.voters.iter().filter(|node| view.answers(**node)).count();
    if answering <= goal.voters.len() / 2 {
        let text = format!("only {answering} of the {} new voters reply: no quorum", goal.voters.len());
        return Step::Stuck(text);
    }
    if goal.voters.contains(&view.me) {
        return Step::Do(ReplicaCommand::ChangeVoters(goal.voters.clone()));
    }
    // The leader leaves the group: a voter that stays must lead the change. If that would be none of the preferred
    // leaders, the new voters get their votes first, because the others may refuse to lead.
    let candidates = || goal.leaders.iter().chain(&goal.voters).filter(|node| now.contains(node));
    let lack_votes = !goal.leaders.is_empty() && goal.leaders.iter().all(|node| !now.contains(node));
    let ready = candidates().find(|node| view.is_caught_up(**node));
    let may_refuse = ready.is_some_and(|node| !goal.leaders.contains(node));
    if lack_votes || candidates().next().is_none() || may_refuse && !goal.voters.is_subset(now) {
        return Step::Do(ReplicaCommand::ChangeVoters(now.union(&goal.voters).copied().collect()));
    }
    match ready {
        Some(candidate) => Step::Do(ReplicaCommand::TransferLeader(*candidate)),
        None => Step::Stuck("no remaining voter has caught up: leadership cannot be transferred".to_owned()),
    }
}

/// The step towards the preferred leader. The members are already right.
fn towards_leader(goal: &Goal, view: &View<'_>) -> Step {
    match goal.leaders.first() {
        None => Step::Settled,
        Some(best) if *best == view.me => Step::Settled,
        Some(best) if goal.leaders.contains(&view.me) => {
            if view.is_caught_up(*best) {
                Step::Balance(*best)
            } else {
                Step::Settled
            }
        }
        // This node drains.
        Some(_) => match goal.leaders.iter().find(|node| view.is_caught_up(**node)) {
            Some(candidate) => Step::Do(ReplicaCommand::TransferLeader(*candidate)),
            None => Step::Stuck("no other voter has caught up: leadership cannot be transferred".to_owned()),
        },
    }
}

/// The members as the leader sees them.
struct View<'a> {
    me: NodeId,
    status: &'a ReplicaStatus,
}

impl View<'_> {
    fn progress(&self, node: NodeId) -> Option<&Progress> {
        self.status.progress.get(&node)
    }

    fn answers(&self, node: NodeId) -> bool {
        let silent = self.progress(node).and_then(|progress| progress.silent);
        node == self.me || silent.is_some_and(|silent| silent <= SILENT_MAX)
    }

    fn is_caught_up(&self, node: NodeId) -> bool {
        self.is_within(node, LAG_MAX)
    }

    fn is_within(&self, node: NodeId, lag_max: u64) -> bool {
        let is_near = |progress: &Progress| progress.matched.saturating_add(lag_max) >= self.status.last;
        node == self.me || self.answers(node) && self.progress(node).is_some_and(is_near)
    }

    fn wait_for(&self, node: NodeId) -> Step {
        if !self.answers(node) {
            return Step::Stuck(format!("node {node} does not answer: if that lasts, start it or replace it"));
        }
        let matched = self.progress(node).map_or(0, |progress| progress.matched);
        let lag = self.status.last.saturating_sub(matched);
        Step::Wait(format!("node {node} is catching up: {lag} entries behind"))
    }
}

#[cfg(test)]
mod tests;

//! Whether a group has enough replicas for a change. A refusal advises only steps that these checks allow.

use ursula_common::{GroupId, NodeId};

use super::problems::SILENT_MS;
use super::{Survey, voters};
use crate::admin::v1::GroupStatus;

/// Sent: these words in the reason of a refused replica mean that it is outdated, and recovers by itself.
pub const RECOVERS: &str = "recovers on this node";

const RESTORE: &str = "keep all data directories, and restore the object store into a new cluster with \
                       `ursula restore`; see \"Damage on several nodes\" in docs/reference/cluster.md";

/// What a change needs of a group, beside a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// A majority that stores new entries. Damaged replicas do so while they run.
    Quorum,
    /// That, and an undamaged voter from which new replicas are copied.
    QuorumAndCopy,
    /// A majority of undamaged voters.
    WholeQuorum,
}

/// What a voter can do for its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Condition {
    Whole,
    /// It has lost data, but replies to its leader.
    Damaged,
    /// Its node runs, but the replica has stopped or does not start.
    Stopped,
    Recovering,
    Down,
}

impl Survey {
    /// `Ok` if the members of each of these groups can change. The node `without` does not count.
    ///
    /// # Errors
    /// The first group that lacks something, and what to do.
    pub fn majorities<'a>(
        &self,
        groups: impl IntoIterator<Item = &'a GroupId>,
        without: Option<NodeId>,
    ) -> Result<(), String> {
        groups.into_iter().try_for_each(|group| self.check(*group, Need::QuorumAndCopy, without))
    }

    /// `Ok` if a group has what is needed. The node `without` does not count.
    ///
    /// # Errors
    /// What it lacks, and what to do.
    pub fn check(&self, group: GroupId, need: Need, without: Option<NodeId>) -> Result<(), String> {
        let Some((_, leader)) = self.leader(group) else { return Err(self.without_leader(group)) };
        let others = voters(leader).into_iter().filter(|node| Some(*node) != without);
        let others: Vec<(NodeId, Condition)> = others.map(|node| (node, self.condition(node, leader))).collect();
        let first = |wanted| others.iter().find(|(_, condition)| *condition == wanted).map(|(node, _)| *node);

        let is_lost = |node| matches!(self.condition(node, leader), Condition::Damaged | Condition::Stopped);
        if need != Need::Quorum && voters(leader).into_iter().all(is_lost) {
            return Err(format!("all replicas of group {group} are damaged, so none can be copied: {RESTORE}"));
        }
        let advice = if first(Condition::Down).is_some() {
            format!("first start the nodes that are down, or replace them{}", self.silent_nodes())
        } else if first(Condition::Recovering).is_some() || voters(leader).len() < self.replica_count(group) {
            "wait until its other replicas have caught up".to_owned()
        } else if let Some(node) = first(Condition::Stopped).or(first(Condition::Damaged)) {
            format!("first run `ursula cluster repair {node}`")
        } else {
            "first add a node with `ursula cluster add-node`".to_owned()
        };
        let without = without.map(|node| format!(" without node {node}")).unwrap_or_default();
        let counts = |condition| match condition {
            Condition::Whole => true,
            Condition::Damaged => need != Need::WholeQuorum,
            Condition::Stopped | Condition::Recovering | Condition::Down => false,
        };
        for config in &leader.voters {
            let all = config.nodes.len();
            let up = others.iter().filter(|(node, condition)| config.nodes.contains(&node.0) && counts(*condition));
            let up = up.count();
            if up <= all / 2 {
                return Err(format!(
                    "group {group} has only {up} of {all} voters{without}, which is no majority: {advice}"
                ));
            }
        }
        if need != Need::Quorum && first(Condition::Whole).is_none() {
            return Err(format!("group {group} has no undamaged replica{without} that answers: {advice}"));
        }
        Ok(())
    }

    fn condition(&self, node: NodeId, leader: &GroupStatus) -> Condition {
        let group = GroupId(leader.group);
        if !self.answers(node) {
            return Condition::Down;
        }
        let Some(reason) = self.refusal(node, group) else { return Condition::Whole };
        if reason.contains(RECOVERS) {
            return Condition::Recovering;
        }
        let progress = leader.progress.iter().find(|progress| progress.node == node.0);
        let silent_ms = progress.and_then(|progress| progress.silent_ms);
        let replies = leader.leader == Some(node.0) || silent_ms.is_some_and(|silent_ms| silent_ms <= SILENT_MS);
        if replies && self.replica(node, group).is_some() { Condition::Damaged } else { Condition::Stopped }
    }

    fn without_leader(&self, group: GroupId) -> String {
        let mut text = format!(
            "group {group} has no leader: wait for an election, or start the nodes that are down{}",
            self.silent_nodes()
        );
        let refusing = self.nodes.keys().filter(|node| self.refusal(**node, group).is_some()).count();
        if refusing > 0 && 2 * refusing >= self.replica_count(group) {
            text += &format!(". If it stays so, too many of its replicas are damaged for a repair: {RESTORE}");
        }
        text
    }

    fn replica_count(&self, group: GroupId) -> usize {
        self.cluster.groups.get(&group).map_or(0, |record| record.replicas.len())
    }

    fn silent_nodes(&self) -> String {
        let down: Vec<String> = self.nodes.keys().filter(|node| !self.answers(**node)).map(NodeId::to_string).collect();
        if down.is_empty() { String::new() } else { format!("; nodes that do not answer: {}", down.join(", ")) }
    }
}

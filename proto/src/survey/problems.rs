//! Everything that is wrong with a cluster, in sentences.

use std::collections::BTreeSet;

use ursula_common::{GroupId, NodeId};

use super::zones::Findings;
use super::{Survey, erasures};
use crate::admin::v1::NodeStatus;

/// A leader has lost a member that has not replied for this long.
pub(super) const SILENT_MS: u64 = 2000;

/// Something that is wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// What it is, as a sentence without a capital and a full stop.
    pub message: String,
    /// Where operators read what to do.
    pub runbook: Runbook,
}

/// An entry of `docs/runbook.md`. Each variant is named like its heading.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Runbook {
    TargetDown,
    NotReady,
    NodeNotReady,
    NoLeader,
    WeakPlacement,
    CertificateExpires,
    ReplicaDamaged,
    ReplicaLags,
    UnfitToLead,
    GroupTimeAhead,
    DiskNearlyFull,
    StoreFailing,
    BackupDamaged,
    ErasureOverdue,
    WritesStopped,
    Restoring,
}

impl Runbook {
    /// The anchor of the heading.
    pub fn anchor(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// A problem that this entry explains.
    pub fn problem(self, message: String) -> Problem {
        Problem { message, runbook: self }
    }
}

impl Problem {
    /// A node gave no status.
    pub fn no_answer(node: NodeId, reason: &str) -> Problem {
        Runbook::TargetDown.problem(format!("node {node} does not answer: {reason}"))
    }
}

impl Survey {
    /// Everything that is wrong: with nodes, with groups, with the placement, and then the [`Survey::reports`].
    pub fn problems(&self) -> Vec<Problem> {
        let down =
            self.nodes.iter().filter_map(|(node, answer)| Some(Problem::no_answer(*node, answer.as_ref().err()?)));
        let groups = self.cluster.groups.keys().filter_map(|group| {
            let runbook = if self.leader(*group).is_some() { Runbook::ReplicaLags } else { Runbook::NoLeader };
            self.in_place(*group).err().map(|what| runbook.problem(format!("group {group}: {what}")))
        });
        let placement = Findings::of(self).problems().into_iter().map(|what| Runbook::WeakPlacement.problem(what));
        down.chain(groups).chain(placement).chain(self.reports()).collect()
    }

    /// The problems that nodes report about themselves.
    pub fn reports(&self) -> Vec<Problem> {
        let mut reports = Vec::from_iter(self.stopped_writes());
        reports.extend(self.restoring());
        reports.extend(self.times_ahead());
        let overdue = erasures::pending(self).filter(|pending| erasures::is_overdue(pending));
        reports.extend(overdue.map(|pending| Runbook::ErasureOverdue.problem(erasures::sentence(pending))));
        for (node, status) in self.nodes.iter().filter_map(|(node, answer)| Some((node, answer.as_ref().ok()?))) {
            reports.extend(of_node(*node, status));
            reports.extend(self.catching_up(*node));
            reports.extend(self.cut_off(*node));
        }
        reports
    }

    fn stopped_writes(&self) -> Option<Problem> {
        let is_stopped = |group: &&GroupId| self.leader(**group).is_some_and(|(_, leader)| leader.writes_stopped);
        let (stopped, all) = (self.cluster.groups.keys().filter(is_stopped).count(), self.cluster.groups.len());
        let message =
            format!("writes are stopped in {stopped} of {all} groups: `ursula cluster resume-writes` undoes that");
        (stopped > 0).then(|| Runbook::WritesStopped.problem(message))
    }

    fn restoring(&self) -> Option<Problem> {
        let is_restoring = |group: &&GroupId| self.leader(**group).is_some_and(|(_, leader)| leader.is_restoring);
        let (restoring, all) = (self.cluster.groups.keys().filter(is_restoring).count(), self.cluster.data_groups());

        let message = format!(
            "{restoring} of {all} groups are being restored, and serve no clients: if `ursula restore` has ended, run it again"
        );
        (restoring > 0).then(|| Runbook::Restoring.problem(message))
    }

    /// Names the groups whose time is ahead of the clocks.
    fn times_ahead(&self) -> Option<Problem> {
        let mut groups = Vec::new();
        let mut ahead_ms = 0;
        for group in self.cluster.groups.keys() {
            if let Some((_, leader)) = self.leader(*group).filter(|(_, leader)| leader.ahead_ms > 0) {
                groups.push(group.to_string());
                ahead_ms = ahead_ms.max(leader.ahead_ms);
            }
        }
        if groups.is_empty() {
            return None;
        }

        let (groups, seconds) = (groups.join(", "), ahead_ms / 1000);
        let message =
            format!("the time of group {groups} is up to {seconds} s ahead of the clocks: a clock is or was wrong");
        Some(Runbook::GroupTimeAhead.problem(message))
    }

    /// Names the groups that a restarted node still replays, or whose leader is ahead of it. Groups without a leader, with changing
    /// members or with a refused replica have reports of their own.
    fn catching_up(&self, node: NodeId) -> Option<Problem> {
        let is_behind = |group: &&GroupId| {
            self.cluster.hosts(node, **group)
                && self.in_place(**group).is_ok()
                && self.refusal(node, **group).is_none()
                && self.replica(node, **group).is_none_or(|replica| replica.catching_up)
        };
        let groups: Vec<String> = self.cluster.groups.keys().filter(is_behind).map(GroupId::to_string).collect();
        let groups = (!groups.is_empty()).then(|| groups.join(", "))?;
        let message = format!("node {node} is catching up in group {groups}: wait before you stop another node");
        Some(Runbook::NodeNotReady.problem(message))
    }

    /// Names the leaders that a running node does not hear, and that do not hear it.
    fn cut_off(&self, node: NodeId) -> Option<Problem> {
        let lost_leader = |group: &GroupId| {
            let replica = self.replica(node, *group).filter(|replica| replica.lost && !replica.catching_up)?;
            let (leader, status) = self.leader(*group)?;
            let progress = status.progress.iter().find(|progress| progress.node == node.0)?;
            let is_silent = match progress.silent_ms {
                Some(silent_ms) => silent_ms > SILENT_MS,
                // It has missed the election, unless it is a new member.
                None => (1..status.term).contains(&replica.term),
            };
            is_silent.then(|| leader.to_string())
        };
        let leaders: BTreeSet<String> = self.cluster.groups.keys().filter_map(lost_leader).collect();
        let leaders = (!leaders.is_empty()).then(|| Vec::from_iter(leaders).join(", "))?;
        let message = format!("node {node} runs, but does not reply to node {leaders}: check its network and its disk");
        Some(Runbook::NodeNotReady.problem(message))
    }
}

fn of_node(node: NodeId, status: &NodeStatus) -> Vec<Problem> {
    let mut reports = Vec::new();
    let mut report = |runbook: Runbook, message| reports.push(runbook.problem(message));
    let is_full = status.disk.is_some_and(|disk| disk.full);
    if !status.unfit.is_empty() {
        let runbook = if is_full { Runbook::DiskNearlyFull } else { Runbook::UnfitToLead };
        let reasons = status.unfit.join(", ");
        report(runbook, format!("node {node} gives up leadership where another node can lead: {reasons}"));
    }
    if status.store_failing == Some(true) {
        report(Runbook::StoreFailing, format!("node {node} cannot use the object store: its log has the reason"));
    }
    if let Some(warning) = &status.certificate_warning {
        report(Runbook::CertificateExpires, format!("the `cluster_certificate` of node {node} {warning}"));
    }
    for hosted in &status.hosted {
        for what in &hosted.damaged_objects {
            report(Runbook::BackupDamaged, format!("group {}: {what}", hosted.group));
        }
    }
    for refused in &status.refused {
        report(Runbook::ReplicaDamaged, format!("node {node} is damaged: {}", refused.reason));
    }
    reports
}

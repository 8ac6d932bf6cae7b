//! Who may send each op to a group. Every service of a node that takes ops asks this table.

use super::{GarbageStep, Op};

/// A source of ops other than the leader of the group that applies them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sender {
    /// A gateway, on a lane.
    Gateway,
    /// Another group, with `Peer.Deliver`.
    Group,
    /// A restore or another command, with `Admin.Import`. Any node takes the op, and delivers it to the leader.
    Operator,
    /// A command or a node that has planned a change of the cluster, with `Admin.Propose`.
    Planner,
}

impl Op {
    /// Whether a node accepts this op from `sender`.
    pub fn may_come_from(&self, sender: Sender) -> bool {
        self.senders().contains(&sender)
    }

    fn senders(&self) -> &'static [Sender] {
        match self {
            Op::DeleteBucket(_)
            | Op::CountTraffic(_)
            | Op::Create(_)
            | Op::Append(_)
            | Op::Delete(_)
            | Op::PatchAttributes(_)
            | Op::ChangeTimer(_)
            | Op::Undelete(_)
            | Op::Erase(_)
            | Op::EraseUnchanged(_)
            | Op::RequestErasure(_)
            | Op::Trim(_)
            | Op::ChangeRetention(_)
            | Op::PublishSnapshot(_)
            | Op::RemoveSnapshot(_) => &[Sender::Gateway],

            Op::CreateBucket(..) | Op::ConfigureBucket(_) | Op::RequestPurge => &[Sender::Gateway, Sender::Operator],

            Op::BeginImport(_)
            | Op::Import(_)
            | Op::EndImport(_)
            | Op::RecordClock(_)
            | Op::StopWrites
            | Op::ResumeWrites
            | Op::OffloadAll
            | Op::Garbage(GarbageStep::Suspect(_)) => &[Sender::Operator],

            Op::InstallBucket(_)
            | Op::InstallLimitedBucket(_)
            | Op::DropBucket(_)
            | Op::AcquireFork(_)
            | Op::ReleaseFork(_)
            | Op::AskAllotment(_)
            | Op::CollectAllotment(_) => &[Sender::Group],

            Op::Cluster(_) => &[Sender::Planner],

            // Only the leader proposes these, to its own group.
            Op::Touch(_)
            | Op::Expire
            | Op::FireTimer(_)
            | Op::Maintenance(_)
            | Op::SagaStep(_)
            | Op::SetAllotment(_)
            | Op::RefuseForQuota(_)
            | Op::Purge(_)
            | Op::MarkErasure(_)
            | Op::Garbage(GarbageStep::Select | GarbageStep::EndRound { .. } | GarbageStep::Postpone(_))
            | Op::CommitPack(_)
            | Op::MergePacks(_)
            | Op::MergePacksKeepingMore(_)
            | Op::ConfirmDeleted(_)
            | Op::EnableOffload
            | Op::EvictProducers
            | Op::EnableBucketSettings
            | Op::EnablePackTimes
            | Op::EnableMaxSnapshots
            | Op::ExemptInternalStreams
            | Op::BeginLevelFive => &[],
        }
    }
}

#[cfg(test)]
mod tests;

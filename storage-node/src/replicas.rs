//! Data about the replicas of a node, and the commands that a replica accepts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ursula_common::{GroupId, NodeId};

/// Raft role of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Leader,
    Follower,
    Candidate,
    Learner,
}

/// Status of a group as the local replica knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReplicaStatus {
    pub(crate) group: GroupId,
    pub(crate) role: Role,
    pub(crate) lead: Lead,
    /// Index of the last entry, and of the last applied entry.
    pub(crate) last: u64,
    pub(crate) applied: u64,
    /// Sets of voters: two during a joint change, none before the group is initialized.
    pub(crate) voters: Vec<BTreeSet<NodeId>>,
    pub(crate) learners: BTreeSet<NodeId>,
    /// Progress of the other members; known to the leader only.
    pub(crate) progress: BTreeMap<NodeId, Progress>,
    /// Whether the replica is uninitialized: no entry, no vote, no snapshot.
    pub(crate) pristine: bool,
    /// Whether the replica knows a leader with a quorum.
    pub(crate) is_led: bool,
    /// Whether the replica was restarted and has not caught up with a leader since.
    pub(crate) catching_up: bool,
    /// Bytes that are not offloaded yet; `None` without an offload.
    pub(crate) unpacked_bytes: Option<u64>,
    /// Whether the group refuses the changes of clients.
    pub(crate) writes_stopped: bool,
    /// Whether clients have created streams in the group, so that it refuses a restore.
    pub(crate) had_own_streams: bool,
    /// Whether a restore has filled the group, so that it refuses every other one.
    pub(crate) is_restored: bool,
    /// Whether a restore has begun to fill the group, so that it serves no clients.
    pub(crate) is_restoring: bool,
    /// Whether a change of buckets, or a stop of writes or its end, waits for a pack.
    pub(crate) has_unpacked_settings: bool,
    /// How far the time of the group is ahead of the clocks; zero if they agree.
    pub(crate) ahead: Duration,
    /// Sentences about missing or damaged objects; known to the leader only.
    pub(crate) damaged_objects: Vec<String>,
}

/// Replication progress of another member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Progress {
    /// Index of the last entry that the member is known to have.
    pub(crate) matched: u64,
    /// Whether its next entry has left the log of the leader.
    pub(crate) needs_snapshot: bool,
    /// Time since its last reply; `None` if it never replied.
    pub(crate) silent: Option<Duration>,
}

/// What a replica has done since its start, beyond what every follower does.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Activity {
    /// Proposed entries.
    pub(crate) entries: u64,
    /// Their ops, and reads.
    pub(crate) requests: u64,
    /// The bytes of both.
    pub(crate) bytes: u64,
}

impl Activity {
    /// The payload size that costs a leader about as much CPU time as one small op.
    const OP_BYTES: u64 = 4096;

    /// The work after an earlier total. A replica that was created again begins with nothing.
    pub(crate) fn since(self, earlier: Activity) -> Activity {
        Activity {
            entries: self.entries.saturating_sub(earlier.entries),
            requests: self.requests.saturating_sub(earlier.requests),
            bytes: self.bytes.saturating_sub(earlier.bytes),
        }
    }

    /// The number of small ops that would take as long.
    pub(crate) fn ops(self) -> u64 {
        self.requests + self.bytes / Activity::OP_BYTES
    }
}

/// The leader of a group in a term. A greater value is newer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct Lead {
    pub(crate) term: u64,
    pub(crate) leader: Option<NodeId>,
}

/// The leaders of groups.
pub(crate) type Leads = BTreeMap<GroupId, Lead>;

/// Groups that belong on this node but whose replica cannot start or has lost data, each with the reason and what to
/// do.
pub(crate) type Refusals = BTreeMap<GroupId, Arc<str>>;

/// Commands to a replica. All but the first are for the leader; other replicas return [`Error::NotLeader`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReplicaCommand {
    /// Initialize the group with these voters. Fails unless the replica is uninitialized.
    Initialize(BTreeSet<NodeId>),
    /// Add a learner. Returns when the change is committed, before the learner has caught up.
    AddLearner(NodeId),
    /// Change to these voters by joint consensus. Removed voters stay as learners.
    ChangeVoters(BTreeSet<NodeId>),
    /// Remove learners.
    RemoveLearners(BTreeSet<NodeId>),
    /// Transfer leadership to a voter.
    TransferLeader(NodeId),
}

impl ReplicaStatus {
    /// Voters and learners.
    pub(crate) fn members(&self) -> BTreeSet<NodeId> {
        self.voters.iter().flatten().chain(&self.learners).copied().collect()
    }

    /// Whether this replica leads.
    pub(crate) fn leads(&self) -> bool {
        self.role == Role::Leader
    }
}

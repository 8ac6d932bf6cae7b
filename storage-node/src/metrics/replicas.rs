//! Gauges of each replica. Their label is the group, so a cluster has a fixed number of series.

use std::time::Duration;

use metrics::Gauge;
use ursula_common::metrics::Registry;

use crate::replicas::Role;

ursula_common::metrics! {
    /// The gauges of one replica. Dropped gauges report that there is no replica.
    pub(crate) struct ReplicaGauges(registry: &Registry, group: &str) [("group", group)] {
        role: Gauge = "ursula_node_raft_role", "Role: 0 no replica here, 1 learner, 2 follower, 3 candidate, 4 leader";
        term: Gauge = "ursula_node_raft_term", "Raft term; each election begins a new one";
        leaderless: Gauge = "ursula_node_raft_leaderless", "1 while the replica knows no leader with a quorum";
        unapplied: Gauge = "ursula_node_raft_apply_lag_entries", "Log entries that this replica did not apply yet";
        behind: Gauge = "ursula_node_raft_replication_lag_entries",
            "Log entries that the slowest responsive voter does not have yet; reported by the leader";
        ahead: Gauge = "ursula_node_group_ahead_seconds",
            "How far the time of the group is ahead of the clocks, if by more than 5 s; reported by the leader";
    }
}

/// Values of the gauges.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Standing {
    pub(crate) role: Role,
    pub(crate) term: u64,
    /// Whether the replica knows a leader with a quorum.
    pub(crate) knows_leader: bool,
    /// Log entries that are not applied yet.
    pub(crate) unapplied: u64,
    /// Replication lag of the slowest responsive voter, reported by the leader; 0 elsewhere.
    pub(crate) behind: u64,
}

impl ReplicaGauges {
    pub(crate) fn set(&self, standing: Standing) {
        let Standing { role, term, knows_leader, unapplied, behind } = standing;
        self.role.set(match role {
            Role::Learner => 1.0,
            Role::Follower => 2.0,
            Role::Candidate => 3.0,
            Role::Leader => 4.0,
        });
        self.term.set(term as f64);
        self.leaderless.set(if knows_leader { 0.0 } else { 1.0 });
        self.unapplied.set(unapplied as f64);
        self.behind.set(behind as f64);
    }

    pub(crate) fn set_ahead(&self, ahead: Duration) {
        self.ahead.set(ahead.as_secs_f64());
    }
}

impl Drop for ReplicaGauges {
    fn drop(&mut self) {
        [&self.role, &self.term, &self.leaderless, &self.unapplied, &self.behind, &self.ahead]
            .into_iter()
            .for_each(|gauge| gauge.set(0.0));
    }
}

//! The members and the leader of a group: status for operators, the reconciler and gateways, and changes of both.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use openraft::alias::LogIdOf;
use openraft::async_runtime::WatchReceiver;
use openraft::impls::EmptyNode;
use openraft::{Instant, ServerState};
use tokio::time::timeout;
use ursula_common::{GroupId, NodeId};

use super::catch_up::CatchUp;
use super::config::{MAJORITY_LOST, TRANSFER_TIMEOUT};
use super::types::TypeConfig;
use super::{Replica, StateMachine, quorum_age};
use crate::metrics::Standing;
use crate::replicas::{Lead, Progress, ReplicaStatus, Role};

/// Why a replica in memory refuses other members: it has no log to send them.
pub(super) fn alone_in_memory() -> io::Error {
    io::Error::other(
        "this node has no data directory, and is a cluster of its own: start it with `--data-dir DIRECTORY` to add others",
    )
}

fn role(state: ServerState) -> Role {
    match state {
        ServerState::Leader => Role::Leader,
        ServerState::Candidate => Role::Candidate,
        ServerState::Learner => Role::Learner,
        ServerState::Follower | ServerState::Shutdown => Role::Follower,
    }
}

impl<M: StateMachine> Replica<M> {
    /// Creates the group with these voters, one of which is this replica. The others must run but need not know. Does
    /// nothing if the group exists.
    ///
    /// # Errors
    /// If there are no voters, or this replica is not one of them.
    pub(crate) async fn initialize(&self, voters: impl IntoIterator<Item = NodeId>) -> io::Result<()> {
        if self.raft.is_initialized().await.map_err(io::Error::other)? {
            return Ok(());
        }
        let voters: BTreeMap<u64, EmptyNode> = voters.into_iter().map(|node| (node.0, EmptyNode {})).collect();
        let several = voters.len() > 1;
        if several && self.disk.is_none() {
            return Err(alone_in_memory());
        }
        self.raft.initialize(voters).await.map_err(io::Error::other)?;
        if several {
            // No other replica can be elected yet, so there is no reason to wait.
            self.raft.trigger().elect(false).await.map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// The leader and its term, as far as this replica knows. A stopped replica knows no leader.
    pub(crate) fn lead(&self) -> Lead {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        let leader = server.current_leader.filter(|_| server.state != ServerState::Shutdown);
        Lead { term: server.vote.leader_id.term, leader: leader.map(NodeId) }
    }

    /// Whether this replica believes that it leads.
    pub(crate) fn leads(&self) -> bool {
        self.raft.server_metrics().borrow_watched().state == ServerState::Leader
    }

    /// The term in which this replica believes that it leads.
    pub(crate) fn leading_term(&self) -> Option<u64> {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        (server.state == ServerState::Leader).then_some(server.vote.leader_id.term)
    }

    /// Waits until [`Replica::leading_term`] differs from `known`, and returns it.
    pub(crate) async fn leading_term_other_than(&self, known: Option<u64>) -> Option<u64> {
        let mut server = self.raft.server_metrics();
        while self.leading_term() == known {
            // A replica that has stopped never leads again.
            if server.changed().await.is_err() {
                return if known.is_some() { None } else { std::future::pending().await };
            }
        }
        self.leading_term()
    }

    /// The term of this leader, once it has applied an entry of that term and so everything committed before. `None`
    /// if it does not lead.
    pub(crate) fn led_term(&self) -> Option<u64> {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        let applied = self.raft.data_metrics().borrow_watched().last_applied;
        let term = server.vote.leader_id.term;
        let is_own = applied.is_some_and(|id| id.committed_leader_id().term == term);
        (server.state == ServerState::Leader && is_own).then_some(term)
    }

    /// Waits until the leader or its term differs from `known`, and returns the new one.
    ///
    /// # Errors
    /// If the replica has stopped.
    pub(crate) async fn lead_other_than(&self, known: Lead) -> io::Result<Lead> {
        let mut server = self.raft.server_metrics();
        loop {
            let lead = self.lead();
            if lead != known {
                return Ok(lead);
            }
            server.changed().await.map_err(|_| io::Error::other("the replica has stopped"))?;
        }
    }

    /// Adds a learner. Returns when the change is committed; the log or a snapshot follows.
    ///
    /// # Errors
    /// If this replica does not lead or is in memory, or the members are being changed.
    pub(crate) async fn add_learner(&self, node: NodeId) -> io::Result<()> {
        if self.disk.is_none() {
            return Err(alone_in_memory());
        }
        self.raft.add_learner(node.0, EmptyNode {}, false).await.map(drop).map_err(io::Error::other)
    }

    /// Changes the voters through a joint configuration. Former voters stay as learners if `follow_on` is set,
    /// otherwise they leave. New voters must be learners that have caught up. Returns when the change is complete. A
    /// leader that is no longer a voter transfers leadership after that.
    ///
    /// # Errors
    /// If this replica does not lead, a new voter is not a learner, or the members are being changed.
    pub(crate) async fn change_voters(&self, voters: &BTreeSet<NodeId>, follow_on: bool) -> io::Result<()> {
        let voters: BTreeSet<u64> = voters.iter().map(|node| node.0).collect();
        self.raft.change_membership(voters, follow_on).await.map(drop).map_err(io::Error::other)
    }

    /// Removes learners from the group.
    ///
    /// # Errors
    /// If this replica does not lead, or the members are being changed.
    pub(crate) async fn remove_learners(&self, nodes: &BTreeSet<NodeId>) -> io::Result<()> {
        let nodes: BTreeSet<u64> = nodes.iter().map(|node| node.0).collect();
        let change = openraft::ChangeMembers::RemoveNodes(nodes);
        self.raft.change_membership(change, true).await.map(drop).map_err(io::Error::other)
    }

    /// Transfers leadership to another voter and waits until it leads. Proposals fail meanwhile.
    ///
    /// # Errors
    /// If that voter does not lead in time. The voters may then elect any leader.
    pub(crate) async fn transfer_leader(&self, to: NodeId) -> io::Result<()> {
        let leader = self.raft.server_metrics().borrow_watched().vote.leader_id;
        self.transferred.set(Some(leader));
        self.raft.trigger().transfer_leader(to.0).await.map_err(io::Error::other)?;
        let handed_over = async {
            let mut known = self.lead();
            while known.leader != Some(to) {
                known = self.lead_other_than(known).await?;
            }
            Ok(())
        };
        let late = |_| io::Error::other(format!("node {to} did not become leader within {TRANSFER_TIMEOUT:?}"));
        timeout(TRANSFER_TIMEOUT, handed_over).await.map_err(late)?
    }

    /// Mutes the replica: it sends nothing that would keep or win leadership, and refuses transfers to itself. Or ends
    /// that. The others elect a leader when their promises expire; the read lease ends earlier because no replies
    /// renew it.
    pub(crate) fn mute(&self, muted: bool) {
        self.muted.set(muted);
    }

    /// Sets of voters, as this replica knows them; two while they change.
    pub(crate) fn voters(&self) -> Vec<BTreeSet<NodeId>> {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        let nodes = |ids: &BTreeSet<u64>| ids.iter().copied().map(NodeId).collect();
        server.membership_config.membership().get_joint_config().iter().map(nodes).collect()
    }

    /// Whether the group has a working leader: this replica with a quorum, or another one that sent a request
    /// recently.
    pub(crate) fn is_led(&self) -> bool {
        let silence = match self.leads() {
            true => quorum_age(&self.raft, self.transferred.get()),
            false => self.lead().leader.and(self.leader_heard_at.get()).map(|at| at.elapsed()),
        };
        silence.is_some_and(|silence| silence < MAJORITY_LOST)
    }

    /// Whether this replica has, at some time since its start, led its group or applied what its leader had just
    /// committed. Must be called regularly until it has.
    pub(crate) fn has_caught_up(&self) -> bool {
        let applied = self.raft.data_metrics().borrow_watched().last_applied.map_or(0, |id| id.index);
        let progress = match self.led_term() {
            Some(_) => CatchUp::Done,
            None => self.catch_up.get().applied(applied, tokio::time::Instant::now()),
        };
        self.catch_up.set(progress);
        progress == CatchUp::Done
    }

    /// The values of the gauges of this replica.
    pub(crate) fn standing(&self) -> Standing {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last = metrics.last_log_index.map_or(0, |index| index + 1);
        let after = |id: Option<&LogIdOf<TypeConfig>>| id.map_or(0, |id| id.index + 1);
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        // The progress of a voter is unknown until its first reply to this leader.
        let voters = metrics.replication.iter().flatten().filter(|(node, _)| voters.contains(node));
        let matched = voters.filter_map(|(_, id)| id.as_ref());
        Standing {
            role: role(metrics.state),
            term: metrics.current_term,
            knows_leader: self.is_led(),
            unapplied: last.saturating_sub(after(metrics.last_applied.as_ref())),
            behind: matched.map(|id| last.saturating_sub(after(Some(id)))).max().unwrap_or(0),
        }
    }

    /// The status of this replica of `group`, except `pristine` and what only its core knows.
    pub(crate) fn status(&self, group: GroupId) -> ReplicaStatus {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let leader = metrics.current_leader.filter(|_| metrics.state != ServerState::Shutdown);
        let nodes = |ids: &BTreeSet<u64>| ids.iter().copied().map(NodeId).collect();
        let silent = |node: &u64| Some((*metrics.heartbeat.as_ref()?.get(node)?)?.elapsed());
        let progress = |(node, matched): (&u64, &Option<LogIdOf<TypeConfig>>)| {
            let matched = matched.as_ref().map_or(0, |id| id.index);
            let needs_snapshot = metrics.purged.is_some_and(|purged| matched < purged.index);
            (NodeId(*node), Progress { matched, needs_snapshot, silent: silent(node) })
        };
        ReplicaStatus {
            group,
            role: role(metrics.state),
            lead: Lead { term: metrics.current_term, leader: leader.map(NodeId) },
            last: metrics.last_log_index.unwrap_or(0),
            applied: metrics.last_applied.as_ref().map_or(0, |id| id.index),
            voters: membership.get_joint_config().iter().map(nodes).collect(),
            learners: membership.non_write_voter_ids().map(NodeId).collect(),
            progress: metrics.replication.iter().flatten().map(progress).collect(),
            pristine: false,
            is_led: self.is_led(),
            catching_up: self.catch_up.get() != CatchUp::Done,
            unpacked_bytes: None,
            writes_stopped: false,
            had_own_streams: false,
            is_restored: false,
            is_restoring: false,
            has_unpacked_settings: false,
            ahead: Duration::ZERO,
            damaged_objects: Vec::new(),
        }
    }
}

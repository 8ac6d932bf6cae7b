//! The ops of one session, and the node that they are sent to.
//!
//! Ops go to the believed leader. When that node refuses, is unreachable or is silent, one op alone, the leader
//! probe, is sent to the other replicas in turn until a replica applies it or names the leader. So a leaderless group
//! costs little load, and ops continue as soon as there is a leader. Unlike a hedged read (`cluster/hedged_read.rs`),
//! an op must not run at two nodes at will: its session makes a second attempt harmless, and the answer has to come
//! from a leader. Pure decisions; the lanes send.

use std::time::Duration;

use tokio::time::Instant;
use ursula_common::verb::OpResult;
use ursula_common::{Error, GroupId, NodeId, SessionId, error::Retry};
use ursula_proto::v1;

use super::backlog::Backlog;
use super::window::{LaneId, Window};
use crate::cluster::jitter::Jitter;
use crate::cluster::view::{Placement, View};

/// An op without an answer for this long starts the search for another leader.
const SILENT_AFTER: Duration = Duration::from_millis(500);
/// A group without a leader for this long makes the gateway look for a newer topology.
const LEADERLESS_AFTER: Duration = Duration::from_secs(1);
/// How long the gateway waits for the answer to a leader probe.
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);
/// A larger op is no probe while its target is only silent. That leader is probably overloaded, and copies of large ops
/// would fill the lanes to all nodes. The pings of the gateway find its successor, if it has one.
const SILENT_PROBE_BYTES_MAX: usize = 16 << 10;
/// Pause between two leader probes, and before an op is retried at a node that refused it. While the target is only
/// silent, the pause between probes doubles up to the maximum.
const RETRY_PAUSE: std::ops::Range<Duration> = Duration::from_millis(20)..Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Changes of the target that are followed at once; each further one waits, until an op is applied.
const REDIRECTS_MAX: u32 = 3;

/// The unanswered ops of one session, their target, and the search for the leader.
pub(super) struct Session {
    pub(super) group: GroupId,
    id: SessionId,
    pub(super) window: Window,
    pub(super) backlog: Backlog,
    /// The node whose lane has this session in its queue.
    pub(super) queued: Option<NodeId>,
    /// The node that ops are sent to: the believed leader, if there is one.
    target: Option<NodeId>,
    /// The term in which the target was believed to lead.
    term: u64,
    /// The node that turned out not to lead, and the term in which it was believed to.
    suspect: Option<(NodeId, u64)>,
    /// Changes of the target since an op was applied.
    redirects: u32,
    /// Nothing is sent before this time.
    backoff_until: Option<Instant>,
    last_answer: Option<Instant>,
    search: Option<LeaderSearch>,
    jitter: Jitter,
}

/// The search for a leader with probes.
#[derive(Debug, Clone, Copy)]
struct LeaderSearch {
    since: Instant,
    next_at: Instant,
    /// The last probe: its lane, and the sequence of its op.
    probe: Option<(LaneId, u64)>,
    /// Replicas that were probed.
    probed: usize,
}

/// What a reply says about its op.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ReplyKind {
    /// The op was applied, or never will be: the result is for the caller.
    Final(OpResult),
    /// The node does not lead, and did not apply the op.
    NotLeader,
    /// The node did not apply the op. The error is for the caller, unless another attempt may have been applied.
    Refused(Error),
    /// The outcome is unknown: the op is retried.
    Unknown,
}

impl ReplyKind {
    pub(super) fn of(result: OpResult) -> ReplyKind {
        match result {
            Err(Error::NotLeader { .. }) => ReplyKind::NotLeader,
            Err(Error::OutcomeUnknown) => ReplyKind::Unknown,
            Err(error) if error.retry() == Retry::Later => ReplyKind::Refused(error),
            result => ReplyKind::Final(result),
        }
    }
}

impl LeaderSearch {
    fn new(now: Instant) -> LeaderSearch {
        LeaderSearch { since: now, next_at: now, probe: None, probed: 0 }
    }
}

impl Session {
    pub(super) fn new(group: GroupId, backlog: Backlog, jitter: Jitter) -> Session {
        Session {
            group,
            id: SessionId(jitter.next()),
            window: Window::default(),
            backlog,
            queued: None,
            target: None,
            term: 0,
            suspect: None,
            redirects: 0,
            backoff_until: None,
            last_answer: None,
            search: None,
            jitter,
        }
    }

    pub(super) fn id(&self) -> SessionId {
        self.id
    }

    pub(super) fn target(&self) -> Option<NodeId> {
        self.target
    }

    /// Fails the ops that are past their deadline, and adapts the limit of the window.
    pub(super) fn check_times(&mut self, now: Instant) {
        self.backlog.adapt(&mut self.window, now);
        self.backlog.expire(now);
        self.window.expire(now);
        self.backlog.fill(&mut self.window);
    }

    /// Whether ops may be sent to the node now.
    pub(super) fn sends_to(&self, node: NodeId, now: Instant) -> bool {
        self.target == Some(node) && self.backoff_until.is_none_or(|until| until <= now)
    }

    pub(super) fn frame(&self, ops: Vec<v1::SequencedOp>) -> v1::SessionOps {
        v1::SessionOps { group: self.group.0, session: self.id.0, acked: self.window.first(), ops }
    }

    /// Follows the leader in `view`. Returns the number of requeued ops if the target has changed.
    pub(super) fn follow_leader(&mut self, view: &View, now: Instant) -> Option<usize> {
        let &Placement { leader: Some(leader), term, .. } = view.placement(self.group)? else { return None };
        if self.target == Some(leader) {
            self.term = self.term.max(term);
            return None;
        }
        let newer = self.target.is_none() || term > self.term;
        if !newer || self.suspect == Some((leader, term)) || self.backoff_until.is_some_and(|until| until > now) {
            return None;
        }
        Some(self.set_target(leader, term, now))
    }

    fn set_target(&mut self, node: NodeId, term: u64, now: Instant) -> usize {
        (self.target, self.term, self.suspect, self.search) = (Some(node), term, None, None);
        self.last_answer = None;
        self.redirects += 1;
        if self.redirects > REDIRECTS_MAX {
            self.back_off(now);
        }
        self.window.requeue_all()
    }

    fn back_off(&mut self, now: Instant) {
        self.backoff_until = Some(now + self.pause());
    }

    /// Records that a node does not lead or is unreachable. Returns the number of requeued ops.
    pub(super) fn mark_not_leader(&mut self, node: NodeId, now: Instant) -> usize {
        if self.target != Some(node) {
            return 0;
        }
        self.suspect = Some((node, self.term));
        self.target = None;
        self.search = Some(LeaderSearch::new(now));
        self.window.requeue_all()
    }

    /// Allows a reachable node to become the target again.
    pub(super) fn clear_suspect(&mut self, node: NodeId) {
        self.suspect.take_if(|(suspect, _)| *suspect == node);
    }

    /// Handles the reply of a connection to one op.
    pub(super) fn handle_reply(&mut self, lane: LaneId, seq: u64, kind: ReplyKind, now: Instant) -> ReplyAction {
        let probe = self.search.as_mut().filter(|search| search.probe == Some((lane, seq)));
        let was_probe = probe.is_some();
        if let Some(search) = probe {
            search.probe = None;
            if self.target.is_none() {
                search.next_at = search.next_at.min(now + self.jitter.within(&RETRY_PAUSE));
            }
        }
        let Some(pending) = self.window.get_mut(seq) else { return ReplyAction::default() };
        let expected = pending.attempt.is_some_and(|attempt| attempt.lane == lane);
        if matches!(kind, ReplyKind::NotLeader | ReplyKind::Refused(_)) {
            pending.unknown_attempts = pending.unknown_attempts.saturating_sub(1);
        }
        let certain = pending.unknown_attempts == 0;
        // A new leader may refuse every op, so no applied probe would end the suspicion from the time of its election.
        let clears_suspect = was_probe && self.target.is_none() && matches!(kind, ReplyKind::Refused(_));
        if clears_suspect {
            self.clear_suspect(lane.node);
        }

        match kind {
            ReplyKind::Final(result) => {
                self.window.finish_applied(seq, result);
                (self.redirects, self.backoff_until) = (0, None);
                if expected {
                    (self.last_answer, self.search) = (Some(now), None);
                }
                ReplyAction { found_leader: was_probe, ..ReplyAction::default() }
            }
            ReplyKind::NotLeader => ReplyAction { not_leader: expected, ..ReplyAction::default() },
            ReplyKind::Refused(error) if expected && certain => {
                self.window.finish(seq, Err(error));
                self.last_answer = Some(now);
                ReplyAction::default()
            }
            ReplyKind::Refused(_) | ReplyKind::Unknown => {
                ReplyAction { clears_suspect, ..self.retry(seq, expected, now) }
            }
        }
    }

    fn retry(&mut self, seq: u64, expected: bool, now: Instant) -> ReplyAction {
        if expected {
            self.window.requeue(seq);
            self.last_answer = Some(now);
            self.back_off(now);
        }
        ReplyAction { retried: expected, ..ReplyAction::default() }
    }

    /// Makes the node that applied a probe the target. Returns the number of requeued ops.
    pub(super) fn probe_found_leader(&mut self, node: NodeId, term: u64, now: Instant) -> usize {
        self.redirects = 0;
        self.set_target(node, term, now)
    }

    /// Starts to search for the leader if there is no target, or the target is silent.
    pub(super) fn search_if_silent(&mut self, now: Instant) {
        let Some(oldest) = self.window.oldest() else {
            self.search = None;
            return;
        };
        if self.search.is_some() {
            return;
        }
        let sent_at = oldest.attempt.map_or(oldest.since, |attempt| attempt.since);
        let silent_since = self.last_answer.map_or(sent_at, |answer| answer.max(sent_at));
        if self.target.is_none() || now >= silent_since + SILENT_AFTER {
            self.search = Some(LeaderSearch::new(now));
        }
    }

    /// Whether the search has taken so long that another node may know a newer topology.
    pub(super) fn is_leaderless(&self, now: Instant) -> bool {
        self.target.is_none() && self.search.is_some_and(|search| now >= search.since + LEADERLESS_AFTER)
    }

    /// The next replica to probe, if it is time.
    pub(super) fn next_probe(&mut self, view: &View, now: Instant) -> Option<NodeId> {
        if self.target.is_some() && self.window.oldest()?.op.len() > SILENT_PROBE_BYTES_MAX {
            return None;
        }

        let pause = self.pause();
        let search = self.search.as_mut().filter(|search| search.next_at <= now)?;
        let replicas = &view.placement(self.group)?.replicas;
        let replica = *replicas.get(search.probed % replicas.len().max(1))?;
        search.probed += 1;
        search.probe = None;
        if self.target == Some(replica) {
            return None;
        }
        let factor = if self.target.is_some() { 1 << (search.probed / replicas.len()).min(6) } else { 1 };
        search.next_at = now + (factor * pause).min(RETRY_PAUSE_MAX);
        Some(replica)
    }

    /// Records a probe that was sent.
    pub(super) fn probe_sent(&mut self, lane: LaneId, now: Instant) {
        let seq = self.window.first();
        if let Some(search) = &mut self.search {
            search.probe = Some((lane, seq));
            search.next_at = search.next_at.max(now + PROBE_TIMEOUT);
        }
    }

    fn pause(&self) -> Duration {
        self.jitter.within(&RETRY_PAUSE)
    }

    /// Whether a backoff has elapsed since the last call.
    pub(super) fn take_backoff_elapsed(&mut self, now: Instant) -> bool {
        self.backoff_until.take_if(|until| *until <= now).is_some()
    }
}

/// What the dispatcher does after a reply.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ReplyAction {
    /// The target that replied does not lead.
    pub(super) not_leader: bool,
    /// The node that replied leads, which was not known.
    pub(super) found_leader: bool,
    /// The node that replied may become the target again.
    pub(super) clears_suspect: bool,
    /// The op is retried.
    pub(super) retried: bool,
}

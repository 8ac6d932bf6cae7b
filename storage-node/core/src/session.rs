//! Sessions: a retried op gets its first answer. Knows nothing about the meaning of ops.

mod answers;

use std::collections::BTreeMap;
use std::time::Duration;

use ursula_common::error::Retry;
use ursula_common::limits::{SESSION_IDLE, SESSION_RESULTS_MAX, SESSIONS_MAX};
use ursula_common::verb::Reply;
use ursula_common::{Error, Millis, SagaId, SessionId};

use crate::{Answer, Origin, State};
use answers::Answers;

/// The most that the time between two commands adds to the idle time of sessions. Clocks that leap forward,
/// even repeatedly, must not make a group forget a session whose ops are still retried. A group with few
/// commands remembers its sessions longer.
const IDLE_STEP_MAX: Duration = SESSION_IDLE.checked_div(100).expect("it is not divided by zero");

/// The sessions of a group.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sessions {
    pub(crate) known: BTreeMap<SessionId, Session>,
    /// No session expires before this time. It may be too early, because sessions stay active.
    idle_from: Option<Millis>,
}

/// The state of one session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Session {
    /// All ops before this number were answered and acknowledged.
    pub(crate) floor: u64,
    /// Time of its last op.
    pub(crate) last: Millis,
    /// Answers to ops from `floor` on. Missing numbers are ops that have not arrived yet.
    pub(crate) results: Answers,
}

impl State {
    /// Whether an op was decided before and its answer is kept.
    pub fn has_result(&self, origin: &Origin) -> bool {
        let session = self.sessions.known.get(&origin.session);
        session.is_some_and(|session| session.results.get(origin.seq).is_some())
    }
}

impl Sessions {
    /// Registers an op. `Some` is its answer, and the op must not run. After `None`, the caller runs the op and
    /// calls [`Sessions::record`].
    pub(crate) fn admit(&mut self, origin: &Origin, now: Millis) -> Option<Answer> {
        let Some(session) = self.known.get_mut(&origin.session) else {
            self.make_room();
            self.insert(origin.session, Session { floor: 0, last: now, results: Answers::default() });
            return self.admit(origin, now);
        };

        session.last = now;
        if origin.acked > session.floor {
            session.floor = origin.acked;
            session.results.remove_before(origin.acked);
        }
        if origin.seq < session.floor {
            return Some(Answer::Done(Err(Error::ResultForgotten)));
        }
        if let Some(known) = session.results.get(origin.seq) {
            return Some(known.clone());
        }
        (session.results.len() >= SESSION_RESULTS_MAX).then_some(Answer::Done(Err(Error::Overloaded)))
    }

    /// Keeps the answer to an op. An answer that asks for a later retry is not kept, so that the retry runs the
    /// op.
    pub(crate) fn record(&mut self, origin: &Origin, answer: &Answer) {
        if let Some(session) = self.known.get_mut(&origin.session).filter(|_| !asks_for_retry(answer)) {
            session.results.insert(origin.seq, answer.clone());
        }
    }

    /// Replaces the pending answer to an op by the outcome of its saga, if the op is still remembered. An outcome that
    /// asks for a later retry is not kept either.
    pub(crate) fn resolve(&mut self, (session, seq): (SessionId, u64), saga: SagaId, outcome: &Result<Reply, Error>) {
        let Some(session) = self.known.get_mut(&session) else { return };
        if session.results.get(seq) != Some(&Answer::Pending(saga)) {
            return;
        }

        match Answer::Done(outcome.clone()) {
            answer if asks_for_retry(&answer) => session.results.remove(seq),
            answer => session.results.insert(seq, answer),
        }
    }

    /// Counts the time between two commands, up to [`IDLE_STEP_MAX`].
    pub(crate) fn advance(&mut self, time: Duration) {
        let leap = time.saturating_sub(IDLE_STEP_MAX);
        if !leap.is_zero() {
            self.known.values_mut().for_each(|session| session.last = session.last.after(leap));
            self.idle_from = self.idle_from.map(|at| at.after(leap));
        }
    }

    /// Forgets the sessions that were idle for too long.
    pub(crate) fn expire(&mut self, now: Millis) {
        if self.idle_from.is_some_and(|at| at <= now) {
            self.known.retain(|_, session| session.last.after(SESSION_IDLE) > now);
            self.idle_from = self.known.values().map(|session| session.last.after(SESSION_IDLE)).min();
        }
    }

    /// When [`Sessions::expire`] must run next. It may be too early.
    pub(crate) fn next_expiry(&self) -> Option<Millis> {
        self.idle_from
    }

    /// Adds a new or decoded session.
    pub(crate) fn insert(&mut self, id: SessionId, session: Session) {
        let idle_from = session.last.after(SESSION_IDLE);
        self.idle_from = Some(self.idle_from.map_or(idle_from, |at| at.min(idle_from)));
        self.known.insert(id, session);
    }

    /// Forgets the session that was idle for longest if there are too many.
    fn make_room(&mut self) {
        if self.known.len() >= SESSIONS_MAX
            && let Some((_, id)) = self.known.iter().map(|(id, session)| (session.last, *id)).min()
        {
            self.known.remove(&id);
        }
    }
}

fn asks_for_retry(answer: &Answer) -> bool {
    matches!(answer, Answer::Done(Err(error)) if error.retry() == Retry::Later)
}

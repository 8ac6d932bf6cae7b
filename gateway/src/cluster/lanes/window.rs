//! The pending ops of one session in the order of their sequence. Knows no node: only whether an op is in flight, and
//! whether an attempt may have been applied.

use std::collections::VecDeque;

use bytes::Bytes;
use tokio::time::Instant;
use ursula_common::limits::SESSION_RESULTS_MAX;
use ursula_common::verb::OpResult;
use ursula_common::{Error, NodeId};
use ursula_proto::v1;

use super::batch::ReplyTo;

/// One connection of one lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LaneId {
    pub(super) node: NodeId,
    pub(super) connection: u64,
}

/// An op without an answer.
#[derive(Debug)]
pub(super) struct Pending {
    /// In the encoding of `ursula_common::wire`.
    pub(super) op: Bytes,
    /// Its part of the memory of its batch.
    pub(super) bytes: usize,
    /// When the caller submitted the op.
    pub(super) since: Instant,
    pub(super) deadline: Instant,
    pub(super) reply: ReplyTo,
    /// Attempts with an unknown outcome: sent to a node that did not say that it refused the op.
    pub(super) unknown_attempts: u32,
    /// The attempt that is in flight; `None` while the op waits to be sent.
    pub(super) attempt: Option<Attempt>,
}

impl Pending {
    fn sent(&self, seq: u64) -> v1::SequencedOp {
        let traceparent = self.reply.batch.traceparent.as_deref().map(str::to_owned);
        v1::SequencedOp { seq, op: self.op.clone(), traceparent }
    }
}

/// See [`Pending::attempt`].
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt {
    pub(super) lane: LaneId,
    pub(super) since: Instant,
}

/// The ops from the oldest unanswered one on.
#[derive(Debug, Default)]
pub(super) struct Window {
    first: u64,
    slots: VecDeque<Option<Pending>>,
    /// Every op before this index is in flight or answered.
    unsent: usize,
    /// The number and the bytes of ops in flight.
    in_flight: usize,
    in_flight_bytes: usize,
    /// The memory of all its ops.
    bytes: usize,
    /// The memory of the ops that nodes have answered since [`Window::take_answered_bytes`].
    answered_bytes: usize,
}

impl Window {
    /// The sequence of the oldest unanswered op. All smaller sequences are answered or abandoned.
    pub(super) fn first(&self) -> u64 {
        self.first
    }

    /// The number of sequences from the oldest unanswered op to the newest one.
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// The number and the bytes of ops in flight.
    pub(super) fn in_flight(&self) -> (usize, usize) {
        (self.in_flight, self.in_flight_bytes)
    }

    /// The memory of all its ops.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The memory of the ops that nodes have answered since the last call.
    pub(super) fn take_answered_bytes(&mut self) -> usize {
        std::mem::take(&mut self.answered_bytes)
    }

    /// The oldest unanswered op.
    pub(super) fn oldest(&self) -> Option<&Pending> {
        self.slots.front().and_then(Option::as_ref)
    }

    /// Adds an op.
    pub(super) fn push(&mut self, pending: Pending) {
        self.bytes += pending.bytes;
        self.slots.push_back(Some(pending));
    }

    /// The next op to send. A group remembers a bounded number of answers for each session, so an op waits while it
    /// is too far ahead of the oldest unanswered one.
    pub(super) fn next_unsent(&mut self) -> Option<&Pending> {
        let sent = |slot: &Option<Pending>| slot.as_ref().is_none_or(|pending| pending.attempt.is_some());
        while self.slots.get(self.unsent).is_some_and(sent) {
            self.unsent += 1;
        }
        self.slots.get(self.unsent).filter(|_| self.unsent < SESSION_RESULTS_MAX)?.as_ref()
    }

    /// Marks the op that [`Window::next_unsent`] returned as in flight, and returns its message.
    pub(super) fn send_next(&mut self, attempt: Attempt) -> Option<v1::SequencedOp> {
        let pending = self.slots.get_mut(self.unsent)?.as_mut()?;
        pending.attempt = Some(attempt);
        pending.unknown_attempts += 1;
        self.in_flight += 1;
        self.in_flight_bytes += pending.op.len();
        let sent = pending.sent(self.first + self.unsent as u64);
        self.unsent += 1;
        Some(sent)
    }

    /// Returns the message of the oldest unanswered op for an additional attempt, whether it is in flight or not.
    pub(super) fn send_oldest(&mut self) -> Option<v1::SequencedOp> {
        let pending = self.slots.front_mut()?.as_mut()?;
        pending.unknown_attempts += 1;
        Some(pending.sent(self.first))
    }

    /// An unanswered op.
    pub(super) fn get_mut(&mut self, seq: u64) -> Option<&mut Pending> {
        let index = self.index(seq)?;
        self.slots.get_mut(index)?.as_mut()
    }

    /// Puts an op that is in flight back into the queue.
    pub(super) fn requeue(&mut self, seq: u64) {
        let Some(index) = self.index(seq) else { return };
        if let Some(pending) = self.slots.get_mut(index).and_then(Option::as_mut)
            && pending.attempt.take().is_some()
        {
            self.in_flight -= 1;
            self.in_flight_bytes -= pending.op.len();
            self.unsent = self.unsent.min(index);
        }
    }

    /// Puts all ops that are in flight back into the queue, and returns their number.
    pub(super) fn requeue_all(&mut self) -> usize {
        self.slots.iter_mut().flatten().for_each(|pending| pending.attempt = None);
        self.unsent = 0;
        self.in_flight_bytes = 0;
        std::mem::take(&mut self.in_flight)
    }

    /// Like [`Window::finish`], for an op that a node has applied.
    pub(super) fn finish_applied(&mut self, seq: u64, result: OpResult) {
        let before = self.bytes;
        self.finish(seq, result);
        self.answered_bytes += before - self.bytes;
    }

    /// Answers an op; does nothing if it was answered or abandoned before.
    pub(super) fn finish(&mut self, seq: u64, result: OpResult) {
        let Some(index) = self.index(seq) else { return };
        if let Some(pending) = self.slots.get_mut(index).and_then(Option::take) {
            self.bytes -= pending.bytes;
            if pending.attempt.is_some() {
                self.in_flight -= 1;
                self.in_flight_bytes -= pending.op.len();
            }
            pending.reply.send(result);
        }
        while let Some(None) = self.slots.front() {
            self.slots.pop_front();
            self.first += 1;
            self.unsent = self.unsent.saturating_sub(1);
        }
    }

    /// Fails ops that are past their deadline. An op without an attempt of unknown outcome was not applied.
    pub(super) fn expire(&mut self, now: Instant) {
        self.finish_all(|pending| match pending.unknown_attempts {
            _ if pending.deadline > now => None,
            0 => Some(Error::Unavailable),
            _ => Some(Error::OutcomeUnknown),
        });
    }

    /// Fails ops that no node can have applied, because the group no longer exists.
    pub(super) fn fail_unapplied(&mut self) {
        self.finish_all(|pending| (pending.unknown_attempts == 0).then_some(Error::NOT_HERE));
    }

    fn finish_all(&mut self, why: impl Fn(&Pending) -> Option<Error>) {
        let pending = self.slots.iter().enumerate();
        let failed = pending.filter_map(|(index, slot)| Some((self.first + index as u64, why(slot.as_ref()?)?)));
        for (seq, error) in failed.collect::<Vec<_>>() {
            self.finish(seq, Err(error));
        }
    }

    fn index(&self, seq: u64) -> Option<usize> {
        seq.checked_sub(self.first).and_then(|index| usize::try_from(index).ok())
    }
}

#[cfg(test)]
mod tests;

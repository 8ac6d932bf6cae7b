//! An op on its way into a group, and the receiver of its result.

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use ursula_common::traces::Span;
use ursula_common::verb::{Op, OpResult};
use ursula_common::{GroupId, SessionId};
use ursula_stream_core::Origin;

/// An op on its way into a group.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) group: GroupId,
    pub(crate) origin: Option<Origin>,
    /// Boxed, because a proposal is moved about ten times.
    pub(crate) op: Box<Op>,
    /// The encoded op, if it arrived encoded.
    pub(crate) encoded: Option<Bytes>,
    /// The only term in which the op may be proposed, if a leader has made it.
    pub(crate) term: Option<u64>,
    pub(crate) reply: ReplyTo,
}

impl Proposal {
    /// An op without a session, for any term.
    pub(crate) fn new(group: GroupId, op: Op, reply: ReplyTo) -> Proposal {
        Proposal { group, origin: None, op: Box::new(op), encoded: None, term: None, reply }
    }
}

/// Receiver of the result of an op.
#[derive(Debug)]
pub(crate) enum ReplyTo {
    /// A lane. Its credit bounds the number of results.
    Lane(mpsc::UnboundedSender<(LaneOp, OpResult)>, LaneOp),
    /// A single task.
    Task(oneshot::Sender<OpResult>),
    /// None: the result is dropped.
    Discard,
    /// A receiver with a trace span, which ends before the result is sent.
    Traced(Box<(Span, ReplyTo)>),
}

/// Identifies an op of a lane.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LaneOp {
    pub(crate) session: SessionId,
    pub(crate) seq: u64,
    /// Encoded size. The reply returns it to the credit of the lane.
    pub(crate) bytes: usize,
}

impl ReplyTo {
    /// Sends the result; the receiver may be gone.
    pub(crate) fn send(self, result: OpResult) {
        match self {
            ReplyTo::Lane(lane, op) => drop(lane.send((op, result))),
            ReplyTo::Task(task) => drop(task.send(result)),
            ReplyTo::Discard => {}
            ReplyTo::Traced(traced) => {
                let (mut span, to) = *traced;
                if let Err(error) = &result {
                    span.note("error.type", error.code());
                }
                // The span ends before the receiver continues.
                drop(span);
                to.send(result);
            }
        }
    }

    /// Whether the receiver is gone.
    pub(crate) fn is_abandoned(&self) -> bool {
        match self {
            ReplyTo::Lane(lane, _) => lane.is_closed(),
            ReplyTo::Task(task) => task.is_closed(),
            ReplyTo::Discard => true,
            ReplyTo::Traced(traced) => traced.1.is_abandoned(),
        }
    }
}

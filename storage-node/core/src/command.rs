//! Input and output of the state machine: plain data.

use bytes::Bytes;
use ursula_common::verb::{Op, Reply};
use ursula_common::{ClientOffset, Error, GroupId, Millis, Offset, SagaId, SessionId, StreamId, StreamKey};

/// A change to a group, as stored in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    /// When the leader proposed the command. Time in the state never goes back: an earlier timestamp counts as
    /// the latest one seen.
    pub at: Millis,
    /// The session of the op, so that a retry gets the first answer.
    pub origin: Option<Origin>,
    /// The change.
    pub op: Op,
}

/// Identifies an op within its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Origin {
    /// The number of the op in its session. Ops may arrive in any order, and more than once.
    pub session: SessionId,
    /// The number of the op in its session. Ops may arrive in any order, and more than once.
    pub seq: u64,
    /// All ops before this number were answered and will not be sent again.
    pub acked: u64,
}

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The command was decided. An error changed nothing.
    Done(Result<Reply, Error>),
    /// The op waits for other groups. [`Effect::Finished`] with this saga brings its result.
    Pending(SagaId),
}

/// What the caller must do after a command, in this order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Bytes were appended, and go to the hot buffer.
    Appended {
        /// The stream.
        stream: StreamId,
        /// Offset of the first byte.
        at: Offset,
        /// The bytes; never empty.
        bytes: Bytes,
    },
    /// No reader or fork needs the bytes before this offset any more.
    Trimmed {
        /// The stream.
        stream: StreamId,
        /// The first offset that is still needed: the start of a record, or the tail.
        to: Offset,
    },
    /// The stream accepts no more appends. Tail reads end when they reach its tail.
    Closed {
        /// The stream.
        stream: StreamId,
    },
    /// The stream was deleted or has expired, but forks still need its bytes. Tail reads end; the bytes stay.
    Detached {
        /// The stream.
        stream: StreamId,
    },
    /// The stream was deleted and is kept, or was undeleted. Tail reads end; the bytes stay.
    Renamed {
        /// The stream.
        stream: StreamId,
    },
    /// The stream was removed. Tail reads end; its bytes can be dropped.
    Removed {
        /// The stream.
        stream: StreamId,
    },
    /// What readers who follow many streams learn. Comes before the other effects of the same change.
    Event {
        /// The name of the stream, which is not a companion.
        key: StreamKey,
        /// The stream.
        stream: StreamId,
        /// What happened.
        event: StreamEvent,
    },
    /// The leader sends this message to another group, and repeats it until an answer comes.
    Send(Message),
    /// The result of a saga, for the op that got [`Answer::Pending`].
    Finished {
        /// The saga.
        saga: SagaId,
        /// The result.
        outcome: Result<Reply, Error>,
    },
}

impl Effect {
    /// An event of a stream; `None` for a companion or a soft-deleted stream, which readers cannot see.
    pub(crate) fn event(key: &StreamKey, stream: StreamId, event: StreamEvent) -> Option<Effect> {
        key.name.kind().is_announced().then(|| Effect::Event { key: key.clone(), stream, event })
    }
}

/// A change of a stream that readers can see, other than an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamEvent {
    /// The stream was created or undeleted. New bytes begin at this offset; a fork inherits what is before it.
    Created(ClientOffset),
    /// The attributes of the stream have changed.
    Attributes,
    /// The lifetime or the retention of the stream has changed.
    Retention,
    /// The stream begins later for its readers, at this offset.
    Trimmed(ClientOffset),
    /// The stream was closed at this offset.
    Closed(ClientOffset),
    /// The stream was deleted or has expired. It ended at this offset.
    Deleted(ClientOffset),
}

/// An op for another group, or for this one. Its answer comes back as `Op::SagaStep` with the same saga and
/// message number. It may arrive late, twice and in any order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// The saga that sends the message.
    pub saga: SagaId,
    /// The number of the message in its saga.
    pub message: u32,
    /// The receiver.
    pub to: Destination,
    /// The op that the receiver applies.
    pub op: Op,
}

/// The receiver of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Destination {
    /// The group that owns this stream.
    Stream(StreamKey),
    /// This group.
    Group(GroupId),
}

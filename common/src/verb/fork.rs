//! Forks of streams: the messages between the group of a fork and the group of its source.

use super::{Incarnation, Lifetime, Retention};
use crate::{ContentType, Former, Inherited, Offset, StreamId, StreamKey};

/// Where a fork begins, as the client requests it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForkFrom {
    /// The stream to fork.
    pub source: StreamKey,
    /// The anchor; `None` means the tail of the source.
    pub offset: Option<Offset>,
    /// Bytes, or for JSON messages, after the anchor, within the record that starts there.
    pub sub_offset: u64,
}

/// Identifies one fork in the state of its source.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ForkRef {
    /// The source.
    pub source: StreamKey,
    /// The fork.
    pub fork: StreamKey,
    /// The incarnation of the fork, which makes the reference unique for all time.
    pub fork_id: StreamId,
}

/// Takes a reference on the source of a fork, and determines where the fork begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcquireFork {
    /// The reference to take.
    pub fork_ref: ForkRef,
    /// See [`ForkFrom::offset`].
    pub offset: Option<Offset>,
    /// See [`ForkFrom::sub_offset`].
    pub sub_offset: u64,
    /// The requested type, which must be the type of the source.
    pub content_type: Option<ContentType>,
    /// The position of `offset` and `sub_offset` in the stored bytes. The leader of the source fills this in before it
    /// proposes the op. Stored bytes never change, so every replica would find the same position.
    pub cut: Option<ForkCut>,
}

impl AcquireFork {
    /// The anchor in a source with this tail; `None` if the offset is not one of the source.
    pub fn anchor(&self, tail: Offset, former: &[Former]) -> Option<Offset> {
        let anchor = self.offset.map_or(tail, |offset| offset.resolve(tail, former));
        (tail.first()..=tail).contains(&anchor).then_some(anchor)
    }
}

/// A position in an incarnation of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ForkCut {
    /// The incarnation.
    pub stream: StreamId,
    /// The position.
    pub at: Offset,
}

/// Where a fork begins, and the settings that it inherits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForkPoint {
    /// The incarnation of the source.
    pub source_id: StreamId,
    /// The requested offset, or the tail of the source at that time.
    pub anchor: Offset,
    /// The first offset of the fork's own bytes: the anchor plus the sub-offset.
    pub at: Offset,
    /// The type of the source.
    pub content_type: ContentType,
    /// The lifetime of the source.
    pub lifetime: Lifetime,
    /// The retention of the source.
    pub retention: Retention,
    /// The earliest offset that readers of the source could read, and that readers of the fork can read.
    pub earliest: Offset,
    /// The length of the chain of forks: 1 for a fork of a stream, 2 for a fork of a fork.
    pub depth: u32,
    /// The offsets of the inherited bytes before restores.
    pub former: Vec<Former>,
    /// The checks of the inherited bytes.
    pub inherited: Vec<Inherited>,
}

/// Where the inherited bytes of a fork are stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForkLink {
    /// The source.
    pub source: StreamKey,
    /// The incarnation of the source.
    pub source_id: StreamId,
    /// The requested anchor.
    pub anchor: Offset,
    /// The requested sub-offset.
    pub sub_offset: u64,
    /// The first offset of the fork's own bytes.
    pub at: Offset,
    /// See [`ForkPoint::depth`].
    pub depth: u32,
}

impl ForkLink {
    /// The source.
    pub fn incarnation(&self) -> Incarnation {
        Incarnation { key: self.source.clone(), id: self.source_id }
    }
}

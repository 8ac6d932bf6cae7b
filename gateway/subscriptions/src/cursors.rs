//! How far each stream of a subscription was processed.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use ursula_common::{Check, ClientOffset, Former, Offset};

use crate::tail::{Position, Tail};

/// Cursors by the names of their streams.
pub type CursorMap = BTreeMap<Arc<str>, Cursor>;

/// A position in one incarnation of a stream: everything before it was processed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    #[serde(rename = "o")]
    at: u64,
    /// The id of a fork, which can have the same offsets as an earlier stream of its name.
    #[serde(rename = "f", default, skip_serializing_if = "Option::is_none")]
    fork: Option<u64>,
    /// The id of any other stream, because the numbers in offsets wrap around. It can be missing.
    #[serde(rename = "i", default, skip_serializing_if = "Option::is_none")]
    id: Option<u64>,
    /// The check of the stream, for the offsets that clients get while the stream is not at hand.
    #[serde(rename = "c", default, skip_serializing_if = "is_zero")]
    check: u64,
    /// The offset was not known: the position is the first own record from this commit time on.
    #[serde(rename = "t", default, skip_serializing_if = "Option::is_none")]
    pub(crate) since: Option<u64>,
    /// Work waits after the cursor, and its stream does not expire before this time; 0 if either is not known.
    #[serde(rename = "x", default, skip_serializing_if = "is_zero")]
    pub(crate) expires: u64,
    /// So many trimmed bytes after the cursor need not be counted as missed work any more.
    #[serde(rename = "m", default, skip_serializing_if = "is_zero")]
    pub(crate) counted: u64,
}

pub(crate) fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl Cursor {
    /// The offset after everything that was processed.
    pub fn offset(&self) -> Offset {
        Offset(self.at)
    }

    /// The same for clients.
    pub fn client_offset(&self) -> ClientOffset {
        ClientOffset { at: self.offset(), check: Check(self.check) }
    }

    /// Whether the stream is the incarnation that the cursor belongs to.
    pub fn is_of(&self, tail: &Tail) -> bool {
        self.offset().number() == tail.tail.number()
            && self.fork == tail.is_fork.then_some(tail.id.0)
            && self.id.is_none_or(|id| id == tail.id.0)
    }

    /// The cursor in this stream; `None` if it belongs to another incarnation. A cursor from before a restore moves back to
    /// the restored tail, however much was appended since.
    pub(crate) fn in_stream(&self, tail: &Tail) -> Option<Cursor> {
        let at = self.offset();
        let is_meant = |former: &&Former| {
            at.number() == former.tail.number()
                && self.fork == tail.is_fork.then_some(former.id.0)
                && self.id.is_none_or(|id| id == former.id.0)
        };
        if self.is_of(tail) {
            return Some(*self);
        }
        let former = tail.former.iter().rfind(is_meant)?;
        let Cursor { at, fork, id, .. } = tail.cursor(at.min(former.tail).renumbered(tail.tail));
        Some(Cursor { at, fork, id, ..*self })
    }

    /// Whether both name one incarnation in the same way.
    pub(crate) fn is_of_same_stream(&self, other: &Cursor) -> bool {
        self.offset().number() == other.offset().number() && self.fork == other.fork && self.id == other.id
    }

    /// The cursor at another offset of the same stream.
    pub(crate) fn moved_to(self, at: Offset) -> Cursor {
        Cursor { at: at.0, since: None, expires: 0, counted: 0, ..self }
    }
}

impl Tail {
    /// The cursor at an offset of this stream.
    pub fn cursor(&self, at: Offset) -> Cursor {
        let fork = self.is_fork.then_some(self.id.0);
        let id = (!self.is_fork).then_some(self.id.0);
        Cursor { at: at.0, fork, id, check: self.lineage.check.0, since: None, expires: 0, counted: 0 }
    }

    /// The cursor that keeps a position of this stream, whatever happens to the low watermark.
    pub(crate) fn pin(&self, position: Position) -> Cursor {
        match position {
            Position::At(at) => self.cursor(at),
            Position::Since(time) => Cursor { since: Some(time.0), ..self.cursor(self.start) },
        }
    }
}

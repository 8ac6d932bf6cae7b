//! The offsets that a stream had before restores. Those up to a restored tail still address their bytes; later ones
//! addressed records that the restore lost.

use super::Offset;
use crate::StreamId;

/// A stream as it was in an earlier cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Former {
    /// Its id there; 0 for a fork that did not exist yet, and has these offsets from its source.
    pub id: StreamId,
    /// The end of the bytes that the stream has from there, with the number that its offsets had.
    pub tail: Offset,
}

impl Former {
    /// The most restores that a stream remembers. The offsets of earlier ones are refused.
    pub const MAX: usize = 64;

    /// Only the bytes before this position.
    #[must_use]
    pub fn until(self, end: Offset) -> Former {
        Former { tail: self.tail.min(end.renumbered(self.tail)), ..self }
    }
}

impl Offset {
    /// The same position with the number of another offset.
    #[must_use]
    pub fn renumbered(self, like: Offset) -> Offset {
        Offset(like.first().0 + self.bytes())
    }

    /// What an offset of a client means in the stream with this tail. Like [`Offset::within`], but an offset of restored
    /// bytes gets the present number. An offset of lost bytes stays, and so belongs to another incarnation.
    #[must_use]
    pub fn resolve(self, tail: Offset, former: &[Former]) -> Offset {
        let is_restored = former.iter().any(|former| (former.tail.first()..=former.tail).contains(&self));
        if is_restored { self.renumbered(tail) } else { self.within(tail) }
    }
}

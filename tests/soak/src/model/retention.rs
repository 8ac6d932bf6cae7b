//! The model of a stream whose retention by size changes: it loses exactly the records that a confirmed limit does not keep.
//!
//! Records are larger than the tolerance of any limit, so the beginning of the stream is known exactly.

use super::fail;
use crate::violation::{Violation, ViolationKind};

/// A stream with one writer.
#[derive(Debug, Clone, Default)]
pub(crate) struct Trimmed {
    /// Where its records end.
    ends: Vec<u64>,
    max_bytes: Option<u64>,
    earliest: u64,
}

impl Trimmed {
    pub(crate) fn earliest(&self) -> u64 {
        self.earliest
    }

    fn tail(&self) -> u64 {
        self.ends.last().copied().unwrap_or_default()
    }

    pub(crate) fn append(&mut self, bytes: u64) {
        self.ends.push(self.tail() + bytes);
        self.trim();
    }

    /// The stream after a change of its limit.
    pub(crate) fn changed(&self, max_bytes: Option<u64>) -> Trimmed {
        let mut changed = Trimmed { max_bytes, ..self.clone() };
        changed.trim();
        changed
    }

    pub(crate) fn needs_confirmation(&self, max_bytes: Option<u64>) -> bool {
        max_bytes.is_some_and(|new| self.max_bytes.is_none_or(|old| new < old))
    }

    /// Compares it with a description of the stream.
    pub(crate) fn check(&self, earliest: u64, max_bytes: Option<u64>) -> Result<(), Violation> {
        let text = || format!("begins at {earliest} with the limit {max_bytes:?}, but is {self:?}");

        if earliest > self.earliest {
            return fail(ViolationKind::Vanished, text());
        }
        if earliest < self.earliest || max_bytes != self.max_bytes {
            return fail(ViolationKind::Unexpected, text());
        }
        Ok(())
    }

    fn trim(&mut self) {
        let is_beyond = |end: &&u64| self.max_bytes.is_some_and(|bytes| self.tail() - **end >= bytes);
        let cut = self.ends.iter().take_while(is_beyond).last().copied();

        self.earliest = self.earliest.max(cut.unwrap_or_default());
    }
}

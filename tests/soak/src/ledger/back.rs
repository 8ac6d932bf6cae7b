//! Checks a stream that was restored after the loss of its cluster: a prefix of its records.

use crate::ledger::{Claim, Ledger, Promised};
use crate::record::Record;
use crate::violation::{Violation, ViolationKind};

/// The restored state of a stream.
#[derive(Debug, Clone, Copy)]
pub struct Restored {
    /// Its beginning.
    pub begin: u64,
    /// Its tail.
    pub tail: u64,
    /// Whether it is closed.
    pub closed: bool,
}

impl Ledger {
    /// The acknowledged state.
    pub fn promised(&self) -> Promised {
        self.promised
    }

    /// Sets the stream to its restored state. Later records are gone, and the rest must be shown again. With `whole`,
    /// no acknowledged record may be missing.
    ///
    /// # Errors
    /// If it ends before `packed`, inside a record, or differs from its close.
    pub fn roll_back(&mut self, packed: u64, whole: bool, restored: Restored) -> Result<(), Violation> {
        let Restored { begin, tail, closed } = restored;
        let packed = packed.max(if whole { self.promised.tail } else { 0 });
        if tail < packed {
            return Err(Violation::new(
                ViolationKind::Lost,
                format!("restored up to {tail}, and packs had it up to {packed}"),
            ));
        }
        if whole && self.promised.closed && !closed {
            return Err(Violation::new(ViolationKind::Lost, "restored open, and a close was acknowledged"));
        }
        // It can have records with an unknown outcome.
        self.known = self.known.max(tail);
        self.begin_again(begin, whole)?;
        self.shots.begin_again(whole);
        let count = self.settled.partition_point(|claim| claim.end <= tail);
        if tail < self.settled_end() && self.start(count) != tail {
            return Err(Violation::new(
                ViolationKind::Gap,
                format!("restored up to {tail}, which lies within a record"),
            ));
        }
        if closed && !self.close_sent || self.closed_at.is_some_and(|at| tail > at || closed && tail != at) {
            let text = format!("restored up to {tail}, closed: {closed}; it was closed at {:?}", self.closed_at);
            return Err(Violation::new(ViolationKind::AfterClose, text));
        }
        self.settled.truncate(count);
        self.ahead.retain(|_, claim| claim.end <= tail);
        self.settled.iter_mut().chain(self.ahead.values_mut()).for_each(|claim| claim.seen = false);
        self.unplaced.clear();
        (self.known, self.closed_at) = (tail, closed.then_some(tail));
        self.promised = Promised { tail, closed };
        let own = self.inherited_records();
        for (writer, state) in &mut self.writers {
            let placed = self.settled[own..].iter().filter(|claim| claim.writer == *writer);
            state.placed = placed.map(|claim| claim.seq).max();
        }
        Ok(())
    }

    /// Places the last record of the only writer of a stream that begins at `begin`, if that record had no answer and was trimmed
    /// before any read. Its size is then the only evidence.
    ///
    /// # Errors
    /// If it was never sent.
    pub fn place_trimmed(&mut self, writer: u16, begin: u64) -> Result<(), Violation> {
        let seq = self.last_of(writer).map_or(0, |last| last + 1);
        let start = self.settled_end();
        let end = start + Record { tag: self.tag, writer, seq }.stored_bytes(self.format);

        if end != begin {
            return Ok(());
        }
        self.claim(start, Claim { end, seq, writer, acked: false, seen: false }, &[])
    }

    /// Whether it is a fork.
    pub fn is_fork(&self) -> bool {
        !self.inherited.is_empty()
    }

    /// The last record of a writer with a known position.
    pub fn last_of(&self, writer: u16) -> Option<u32> {
        self.writers.get(&writer)?.placed
    }
}

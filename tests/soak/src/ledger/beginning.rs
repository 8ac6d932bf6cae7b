//! The possible beginnings of a stream that is trimmed by clients or by its retention.

use crate::ledger::{Ledger, Since};
use crate::violation::{Violation, ViolationKind};

/// The retention of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Limits {
    /// By size, with a small tolerance.
    pub bytes: Option<u64>,
    /// By age in seconds. Clocks jump, so any record can expire at any time.
    pub seconds: Option<u64>,
    /// From the newest snapshot.
    pub snapshot: bool,
}

/// The tolerance of a retention by size: one part in this many.
const PART: u64 = 32;

/// Where one stream may begin.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Beginning {
    limits: Limits,
    /// The lowest possible beginning: acknowledged, or read with certainty.
    certain: u64,
    /// The lowest acknowledged beginning.
    promised: u64,
    /// The beginning that clients requested.
    asked: u64,
    /// The highest possible beginning, including snapshots.
    possible: u64,
    /// The largest record.
    record_max: u64,
}

impl Beginning {
    pub(super) fn certain(&self) -> u64 {
        self.certain
    }

    /// The requested beginning.
    pub(super) fn asked(&self) -> u64 {
        self.asked
    }

    /// Allows the stream to begin at `at`.
    pub(super) fn may_be(&mut self, at: u64) {
        self.possible = self.possible.max(at);
    }

    /// The highest possible beginning for a tail of at least `tail`.
    fn latest(&self, tail: u64) -> u64 {
        let Limits { bytes, seconds, snapshot: _ } = self.limits;
        let by_bytes = bytes.map_or(0, |bytes| tail.saturating_sub(bytes));
        if seconds.is_some() { tail } else { self.possible.max(by_bytes) }
    }

    fn promise(&mut self, at: u64) {
        self.promised = self.promised.max(at);
        self.certain = self.certain.max(at);
    }

    /// Records an append.
    pub(super) fn grown(&mut self, tail: u64, record: u64) {
        self.record_max = self.record_max.max(record);
        if let Some(bytes) = self.limits.bytes {
            let kept = bytes + bytes / PART + 2 * self.record_max;
            self.promise(tail.saturating_sub(kept));
        }
    }
}

impl Ledger {
    /// Sets a retention.
    #[must_use]
    pub fn with_limits(mut self, limits: Limits) -> Ledger {
        self.beginning.limits = limits;
        self
    }

    /// Its retention.
    pub fn limits(&self) -> Limits {
        self.beginning.limits
    }

    /// The beginning of a fork at `at`: the current one of its source, and its own retention.
    pub(super) fn beginning_of_fork(&self, at: u64) -> Beginning {
        let Beginning { limits, certain, .. } = self.beginning;
        // The inherited records have no marks for a retention by size.
        let possible = self.latest_beginning().min(at);
        Beginning { limits, certain, promised: 0, asked: possible, possible, record_max: at }
    }

    /// The highest valid beginning.
    pub fn latest_beginning(&self) -> u64 {
        self.beginning.latest(self.known)
    }

    /// Records a trim request.
    pub fn trim_sent(&mut self, to: u64) -> Since {
        self.beginning.asked = self.beginning.asked.max(to);
        self.beginning.may_be(to);
        self.since()
    }

    /// Checks the acknowledgement of a trim.
    ///
    /// # Errors
    /// If it cannot.
    pub fn trimmed(&mut self, since: Since, to: u64, at: u64) -> Result<(), Violation> {
        if at < to {
            return Err(Violation::new(ViolationKind::Returned, format!("trimmed to {to}, and it begins at {at}")));
        }
        self.begins(since, at)?;
        self.beginning.promise(at);
        Ok(())
    }

    /// Checks a beginning that a client received.
    ///
    /// # Errors
    /// If the stream cannot begin there, or trimmed records returned.
    pub fn begins(&mut self, since: Since, at: u64) -> Result<(), Violation> {
        if at < since.earliest {
            let text = format!("it begins at {at}, but had lost all before {}", since.earliest);
            return Err(Violation::new(ViolationKind::Returned, text));
        }
        self.may_begin(at)?;
        if self.beginning.limits.seconds.is_none() {
            self.beginning.certain = self.beginning.certain.max(at);
        }
        Ok(())
    }

    /// Checks a response that records at `from` are gone and the stream begins at `at`.
    ///
    /// # Errors
    /// If it cannot.
    pub fn gone(&mut self, since: Since, from: u64, at: u64) -> Result<(), Violation> {
        if at <= from {
            return Err(Violation::new(ViolationKind::Lost, format!("{from} is gone, where it begins at {at}")));
        }
        self.begins(since, at)
    }

    fn may_begin(&self, at: u64) -> Result<(), Violation> {
        let latest = self.latest_beginning();
        if at > latest {
            return Err(Violation::new(ViolationKind::Lost, format!("it begins at {at}, and may not behind {latest}")));
        }
        if at < self.settled_end() && self.start(self.settled.partition_point(|claim| claim.end <= at)) != at {
            return Err(Violation::new(ViolationKind::Gap, format!("it begins at {at}, within a record")));
        }
        Ok(())
    }

    /// Checks the beginning after a restore; with `whole`, nothing acknowledged may be undone.
    pub(super) fn begin_again(&mut self, at: u64, whole: bool) -> Result<(), Violation> {
        if whole && at < self.beginning.promised {
            let text = format!("restored from {at} on, but had lost all before {}", self.beginning.promised);
            return Err(Violation::new(ViolationKind::Returned, text));
        }
        self.may_begin(at)?;
        // The marks of a retention may cover fewer bytes than before.
        self.beginning.promised = 0;
        self.beginning.certain = if self.beginning.limits.seconds.is_none() { at } else { 0 };
        Ok(())
    }
}

//! The possible snapshots of one stream. One client publishes and removes them in sequence. A reader must see a state
//! between the last one that was confirmed before its request and the last one that was sent before the response.

use crate::ledger::{Ledger, Since};
use crate::record::{Format, Record, Tag};
use crate::violation::{Violation, ViolationKind};

/// One snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shot {
    /// The offset.
    pub at: u64,
    /// The number of the snapshot.
    pub number: u32,
}

/// The writer id in the content of snapshots.
const WRITER: u16 = u16::MAX;
/// The size limit of snapshots: memory can be small in tests.
const BYTES_MAX: usize = 8 << 10;

impl Shot {
    /// Its content.
    pub fn content(self, tag: Tag) -> Vec<u8> {
        let body = Record { tag, writer: WRITER, seq: self.number }.body(Format::Text);
        let times_max = (BYTES_MAX / body.len()).max(1);
        body.repeat(1 + self.number as usize * 7 % times_max)
    }
}

/// The model of a stream's snapshot: every state that is consistent with the responses so far.
#[derive(Debug)]
pub(super) struct Shots {
    /// The possible states, the oldest first.
    states: Vec<Option<Shot>>,
    /// The last confirmed state: acknowledged or shown.
    certain: usize,
    /// The last acknowledged state.
    promised: usize,
    removed: bool,
}

impl Default for Shots {
    fn default() -> Shots {
        Shots { states: vec![None], certain: 0, promised: 0, removed: false }
    }
}

impl Shots {
    pub(super) fn certain(&self) -> usize {
        self.certain
    }

    /// After a loss: any state, or with `whole` none before the acknowledged one.
    pub(super) fn begin_again(&mut self, whole: bool) {
        self.certain = if whole { self.promised } else { 0 };
    }
}

impl Ledger {
    /// The last published snapshot, for its publisher.
    pub fn newest_shot(&self) -> Option<Shot> {
        self.shots.states.last().copied().flatten()
    }

    /// Records a publication or removal. The next one must wait for its outcome.
    pub fn shot_sent(&mut self, shot: Option<Shot>) -> Since {
        self.shots.states.push(shot);
        self.shots.removed |= shot.is_none();
        if let Some(shot) = shot.filter(|_| self.limits().snapshot) {
            self.beginning.may_be(shot.at);
        }
        self.since()
    }

    /// Records the acknowledgement.
    pub fn shot_done(&mut self) {
        let last = self.shots.states.len() - 1;
        (self.shots.certain, self.shots.promised) = (last, last);
    }

    /// Checks the snapshot that a reader received, or its absence. An unreadable snapshot before the beginning counts
    /// as absent.
    ///
    /// # Errors
    /// If it is not a possible state.
    pub fn shown_shot(&mut self, since: Since, shown: Option<(u64, &[u8])>) -> Result<(), Violation> {
        let (begins, tag) = (self.latest_beginning(), self.tag);
        let is_shown = |state: &Option<Shot>| match (state, shown) {
            (Some(shot), Some((at, body))) => shot.at == at && shot.content(tag) == body,
            (Some(shot), None) => shot.at < begins,
            (None, shown) => shown.is_none(),
        };
        let what = || shown.map_or("no snapshot".to_owned(), |(at, body)| format!("{} bytes at {at}", body.len()));
        self.found_shot(since, is_shown, shown.map(|(at, _)| at), what)
    }

    /// Checks the offset of the newest snapshot.
    ///
    /// # Errors
    /// If it is wrong.
    pub fn told_shot(&mut self, since: Since, told: Option<u64>) -> Result<(), Violation> {
        self.found_shot(since, |state| state.map(|shot| shot.at) == told, told, || format!("a snapshot at {told:?}"))
    }

    fn found_shot(
        &mut self,
        since: Since,
        is_it: impl Fn(&Option<Shot>) -> bool,
        at: Option<u64>,
        what: impl Fn() -> String,
    ) -> Result<(), Violation> {
        let Shots { states, certain, .. } = &mut self.shots;
        if let Some(found) = states[since.shots..].iter().position(&is_it) {
            *certain = (since.shots + found).max(*certain);
            return Ok(());
        }
        let newest = states[since.shots..].iter().collect::<Vec<_>>();
        let text = format!("{}, where there could be {newest:?}", what());
        let kind = match at {
            _ if states[..since.shots].iter().any(is_it) => ViolationKind::Stale,
            None => ViolationKind::Lost,
            Some(at) if states.iter().flatten().any(|shot| shot.at == at) => ViolationKind::Damaged,
            Some(_) => ViolationKind::Invented,
        };
        Err(Violation::new(kind, text))
    }

    /// Checks that a restored stream that begins at a snapshot has that snapshot.
    ///
    /// # Errors
    /// If no snapshot covers the trimmed records.
    pub fn begins_at_shot(&self, begins: u64, at: Option<u64>) -> Result<(), Violation> {
        let is_needed = self.limits().snapshot && !self.shots.removed && begins > self.beginning.asked();
        if is_needed && at.is_none_or(|at| at < begins) {
            let text = format!("it begins at {begins}, and its snapshot is at {at:?}");
            return Err(Violation::new(ViolationKind::Lost, text));
        }
        Ok(())
    }
}

//! Counts what commands and pages of lists touch. Pages use that to end in time, and tests to check the rule that no
//! work grows with all streams. Counts are a local matter: no result of a command may depend on them.

use std::io;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use ursula_common::verb::Op;
use ursula_common::work::{self, Meter};
use ursula_common::{Attributes, Condition, StreamName};

use crate::stream::Stream;
use crate::{Answer, Command, Effect, State, View};

/// Amounts of work, as a [`Meter`] counts it: what a page has for each of its [streams](State::with_page_streams), the
/// comparison of a stream with conditions apart from its bytes, and passing an entry.
const PAGE_WORK_PER_STREAM: usize = 100;
const MATCH_WORK: usize = 240;
const ENTRY_WORK: usize = 16;
/// A page can pass this many more entries in its last step, if it has many conditions.
const STEP_ENTRIES_MAX: usize = 300;
/// How often a command may touch the record of each stream that it handles.
const TOUCHES_MAX: usize = 6;

/// What one copy of the state has touched.
#[derive(Debug, Default)]
pub(crate) struct Touched {
    /// Records that were walked over or changed.
    records: AtomicUsize,
    /// Entries of any order that were passed, in tables or in memory, including tombstones.
    entries: AtomicUsize,
}

impl Touched {
    /// Companions count as a part of their stream.
    pub(crate) fn add_record(&self, name: &StreamName) {
        if !name.is_companion() {
            self.records.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn add_entry(&self) {
        self.entries.fetch_add(1, Relaxed);
    }
}

/// The work that a page of a list may still do: by default about two milliseconds.
pub(crate) struct Budget<'a> {
    touched: &'a Touched,
    entries_before: usize,
    /// Without the work for entries.
    left: usize,
}

impl Budget<'_> {
    pub(crate) fn is_spent(&self) -> bool {
        (self.touched.entries.load(Relaxed) - self.entries_before) * ENTRY_WORK >= self.left
    }

    /// Whether the attributes of a stream meet all conditions. Pays for the answer.
    pub(crate) fn matches(&mut self, stream: &Stream, conditions: &[Condition]) -> bool {
        let attributes = stream.attributes().map_or(Attributes::NONE, Attributes::as_str).as_bytes();
        let mut meter = Meter::default();
        let matches = conditions.iter().all(|condition| work::finish(condition.matches(attributes, &mut meter)));

        // The entry of the stream is counted apart.
        let base = if conditions.is_empty() { PAGE_WORK_PER_STREAM - ENTRY_WORK } else { MATCH_WORK };
        self.left = self.left.saturating_sub(base + attributes.len().max(meter.used()));
        matches
    }
}

impl State {
    /// Sets how many streams a page of a list looks at, at least 1. It looks at fewer if they have attributes.
    #[must_use]
    pub fn with_page_streams(self, page_streams: usize) -> State {
        State { page_streams, ..self }
    }

    pub(crate) fn page_budget(&self) -> Budget<'_> {
        let touched = &self.streams.reader.touched;
        Budget {
            touched,
            entries_before: touched.entries.load(Relaxed),
            left: self.page_streams * PAGE_WORK_PER_STREAM,
        }
    }

    /// [`State::apply`] for tests.
    ///
    /// # Errors
    /// Those of [`State::apply`].
    ///
    /// # Panics
    /// If the group works in batches, and the command touches more than a batch and the streams that it names.
    pub fn apply_checked(&mut self, command: Command, effects: &mut Vec<Effect>) -> io::Result<Answer> {
        let named = match &command.op {
            Op::CommitPack(commit) => commit.streams.len(),
            Op::Import(import) => import.records.len(),
            Op::Maintenance(streams) => usize::from(*streams),
            _ => 0,
        };
        let bound = self.maintenance.batch_streams().map(|batch| TOUCHES_MAX * (batch + named + 1));
        let before = self.streams.reader.touched.records.load(Relaxed);
        let answer = self.apply(command, effects)?;
        let records = self.streams.reader.touched.records.load(Relaxed) - before;
        assert!(bound.is_none_or(|bound| records <= bound), "invariant: a command touches few records, not {records}");
        Ok(answer)
    }
}

impl View<'_> {
    /// Runs the query for one page of a list, for tests.
    ///
    /// # Panics
    /// If it passes more entries than two budgets allow: one for the page, and one for its last stamp.
    pub fn page_checked<T>(&self, query: impl FnOnce(&View<'_>) -> T) -> T {
        let budget = self.page_budget();
        let page = query(self);
        let entries = budget.touched.entries.load(Relaxed) - budget.entries_before;
        let bound = 2 * budget.left / ENTRY_WORK + STEP_ENTRIES_MAX;
        assert!(entries <= bound, "invariant: a page of a list passes few entries, not {entries}");
        page
    }
}

//! Chooses adjacent tables, and merges them into one in steps. Must not decide when.
//!
//! A merge makes a table four times as large as its oldest part, so a byte is written once for each factor of four between a flush
//! and all tables. Deletions cause a merge of all tables once they are a quarter of the entries, or
//! much sooner if the disk is tight.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::cursor::MergedCursor;
use super::writer::Writer;
use super::{Table, TableStore, Tables};

/// A table is merged with the newer ones when those are this many times as large.
const GROWTH: u64 = 3;
/// All tables are merged when this part of their entries are tombstones.
const TOMBSTONE_PART: u64 = 4;
/// The same on a tight disk.
const TIGHT_TOMBSTONE_PART: u64 = 32;
/// Of more tables, the newer half is merged whatever their sizes.
pub(super) const TABLES_MAX: usize = 24;

/// Whether an entry is obsolete although nothing has replaced it.
type IsObsolete = Arc<dyn Fn(&[u8], &[u8]) -> bool + Send + Sync>;

/// A merge in progress.
pub(crate) struct Merge {
    inputs: Inputs,
    /// The position of the oldest input in its stack.
    oldest: usize,
    /// Whether no table is older, so that tombstones hide nothing.
    is_bottom: bool,
    is_obsolete: IsObsolete,
    cursor: MergedCursor,
    has_begun: bool,
    writer: Writer,
    step_bytes: usize,
}

/// The result of a merge.
pub(crate) struct Merged {
    inputs: Inputs,
    /// The tables that replace them: one, or none if nothing was left. Only a [reversal](Merged::reversal) has more.
    outputs: Vec<Arc<Table>>,
}

/// No other merge takes these tables while this exists.
struct Inputs(Vec<Arc<Table>>);

impl Inputs {
    fn new(tables: &[Arc<Table>]) -> Inputs {
        tables.iter().for_each(|table| table.is_merging.store(true, Ordering::Relaxed));
        Inputs(tables.to_vec())
    }
}

impl Drop for Inputs {
    fn drop(&mut self) {
        self.0.iter().for_each(|table| table.is_merging.store(false, Ordering::Relaxed));
    }
}

impl Tables {
    /// The next merge if space is plenty.
    pub(crate) fn due_merge(&self) -> Option<Merge> {
        self.next_merge(0, false)
    }

    /// The next merge, among the tables that are newer than the first `deferred` and than those of running merges.
    pub(crate) fn next_merge(&self, deferred: usize, is_tight: bool) -> Option<Merge> {
        let end = self.stack.len();
        let last_merging = self.stack.iter().rposition(|table| table.is_merging.load(Ordering::Relaxed));
        let first = last_merging.map_or(0, |last| last + 1).max(deferred);
        // Only a merge of all tables is sure to drop the values that tombstones hide.
        let tombstones: u64 = self.stack.iter().map(|table| table.tombstones).sum();
        let part = if is_tight { TIGHT_TOMBSTONE_PART } else { TOMBSTONE_PART };
        if first == 0 && end > 1 && tombstones * part >= self.entries() {
            return Some(self.merge(0..end));
        }
        // Sizes that fall by a factor keep both the tables and the rewrites of a byte few.
        let newer_bytes = |at: usize| self.stack[at + 1..].iter().map(|table| table.bytes()).sum::<u64>();
        if let Some(start) = (first..end).find(|at| self.stack[*at].bytes() * GROWTH <= newer_bytes(*at)) {
            return Some(self.merge(start..end));
        }
        // Each table slows lookups down.
        if end > first + TABLES_MAX {
            return Some(self.merge(end - TABLES_MAX / 2..end));
        }
        None
    }

    /// The entries of all tables, with tombstones and replaced values.
    pub(crate) fn entries(&self) -> u64 {
        self.stack.iter().map(|table| table.entries).sum()
    }

    /// The merge of all tables, after which no replaced or removed value is left. `None` while another merge runs.
    pub(crate) fn full_merge(&self) -> Option<Merge> {
        (!self.is_merging()).then(|| self.merge(0..self.stack.len()))
    }

    /// Whether a merge or a reversal may still replace some of these tables.
    pub(crate) fn is_merging(&self) -> bool {
        self.stack.iter().any(|table| table.is_merging.load(Ordering::Relaxed))
    }

    /// The stack with the result of a merge. `None` if it no longer has the merged tables.
    pub(crate) fn merged(&self, Merged { inputs: Inputs(inputs), outputs }: &Merged) -> Option<Tables> {
        let are_inputs = |tables: &[Arc<Table>]| tables.iter().zip(inputs).all(|(a, b)| Arc::ptr_eq(a, b));
        let start = self.stack.windows(inputs.len().max(1)).position(are_inputs)?;
        let stack =
            self.stack[..start].iter().chain(outputs).chain(&self.stack[start + inputs.len()..]).cloned().collect();
        Some(Tables { store: self.store.clone(), stack })
    }

    fn merge(&self, run: Range<usize>) -> Merge {
        let oldest = run.start;
        let inputs = &self.stack[run];
        Merge {
            inputs: Inputs::new(inputs),
            oldest,
            is_bottom: oldest == 0,
            is_obsolete: Arc::new(|_, _| false),
            cursor: MergedCursor::new(inputs),
            has_begun: false,
            writer: Writer::new(self.store.clone(), inputs.iter().map(|table| table.time()).max().unwrap_or_default()),
            step_bytes: 4 * self.store.shared.sizes.section_bytes,
        }
    }
}

impl Merge {
    /// Leaves out more entries. Older values of their keys must be obsolete, too.
    #[must_use]
    pub(crate) fn without(self, is_obsolete: impl Fn(&[u8], &[u8]) -> bool + Send + Sync + 'static) -> Merge {
        Merge { is_obsolete: Arc::new(is_obsolete), ..self }
    }

    /// The same merge, whose steps write nothing and only count [`Merge::written_bytes`]. It must not be finished.
    pub(crate) fn dry_run(&self) -> Merge {
        Merge {
            inputs: Inputs(Vec::new()),
            is_obsolete: self.is_obsolete.clone(),
            cursor: MergedCursor::new(&self.inputs.0),
            has_begun: false,
            writer: self.writer.dry_run(),
            ..*self
        }
    }

    /// About the size of the result so far.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.writer.bytes()
    }

    /// The position of the oldest merged table in its stack.
    pub(crate) fn oldest(&self) -> usize {
        self.oldest
    }

    /// The size of the merged tables.
    pub(crate) fn bytes(&self) -> u64 {
        self.inputs.0.iter().map(|table| table.bytes()).sum()
    }

    /// Merges some megabytes. Returns whether there is more. Blocks.
    ///
    /// # Errors
    /// If a table cannot be read or written. The merge cannot continue then.
    pub(crate) fn step(&mut self) -> io::Result<bool> {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.cursor.seek(&[])?;
        }
        let mut bytes = 0;
        while bytes < self.step_bytes {
            let Some((key, mut value)) = self.cursor.entry() else { return Ok(false) };
            value.is_new |= self.is_bottom;
            if value.bytes.map_or(!value.is_new, |bytes| !(self.is_obsolete)(key, bytes)) {
                self.writer.add(key, value)?;
            }
            bytes += key.len() + value.bytes.map_or(0, <[u8]>::len);
            self.cursor.advance()?;
        }
        Ok(true)
    }

    /// Merges the rest. Blocks.
    ///
    /// # Errors
    /// If a table cannot be read or written.
    pub(crate) fn finish(mut self) -> io::Result<Merged> {
        while self.step()? {}
        Ok(Merged { outputs: Vec::from_iter(self.writer.finish()?), inputs: self.inputs })
    }
}

impl Merged {
    /// Whether the checkpoint names the file of a merged table, which therefore cannot be deleted yet.
    pub(crate) fn has_durable_input(&self, store: &TableStore) -> bool {
        self.inputs.0.iter().filter_map(|table| table.number()).any(|number| store.is_durable(number))
    }

    /// What replaces the result by the merged tables again. `None` if the result has no file.
    pub(crate) fn reversal(&self) -> Option<Merged> {
        let has_file = self.outputs.iter().any(|table| table.number().is_some());
        has_file.then(|| Merged { inputs: Inputs::new(&self.outputs), outputs: self.inputs.0.clone() })
    }
}

//! Finds the first record of a stream at or after a commit time, in the log on disk. Blocks, so it runs outside of cores.

use std::io;

use ursula_common::{GroupId, Millis, Offset, StreamId};
use ursula_wal::{Extent, LogDir, Row, RowRef};

use super::chains::ChainReader;
use super::migrate;

/// The result of a search for a commit time in a part of a stream, from some record on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TimeHit {
    /// Where the part begins.
    pub(crate) start: Offset,
    /// The start of the first record that is not earlier; `None` if all are earlier.
    pub(crate) at: Option<Offset>,
}

/// A search for the first record at or after a time.
#[derive(Debug)]
pub(crate) struct TimePlan {
    pub(super) dir: LogDir,
    pub(super) group: GroupId,
    pub(super) stream: StreamId,
    pub(super) from: Offset,
    pub(super) time: Millis,
    /// Whether index files may have records of it.
    pub(super) may_have_chain: bool,
    /// The result for records without an index file.
    pub(super) unindexed: Option<TimeHit>,
}

impl TimeHit {
    /// Whether records between `from` and the searched part cannot be the first ones at or after the time.
    pub(crate) fn is_final(&self, from: Offset) -> bool {
        self.start <= from || self.at != Some(self.start)
    }
}

/// Whether a record was certainly committed before a time.
pub(super) fn is_earlier(extent: &Extent, time: Millis) -> bool {
    extent.time != Millis(0) && extent.time < time
}

impl TimePlan {
    /// The result, if it needs no read.
    pub(crate) fn in_memory(&self) -> Option<TimeHit> {
        self.unindexed.filter(|hit| !self.may_have_chain || hit.is_final(self.from))
    }

    /// Searches the records that the log still has from the offset on. `None` if it has none.
    ///
    /// # Errors
    /// If the log cannot be read, or is damaged.
    pub(super) fn find(self, chains: &mut ChainReader) -> io::Result<Option<TimeHit>> {
        // Rows without times, the newest first.
        let mut untimed: Vec<(RowRef, Row)> = Vec::new();
        let (mut hit, mut first) = (self.unindexed, None);
        let mut next = if self.may_have_chain { chains.get(self.stream)?.map(|chain| chain.newest) } else { None };
        while let Some(at) = next {
            // A segment can be removed even during the search. The result then begins later, and is final only if it says so.
            let Some(row) = self.dir.index_row(at, self.group, self.stream)? else { break };
            if row.end <= self.from.0 {
                break;
            }
            next = row.prev.filter(|_| row.first > self.from.0);
            let start = Offset(row.first.max(self.from.0));
            hit = Some(TimeHit { start, at: hit.and_then(|hit| hit.at) });
            match self.dir.last_time(at)? {
                Millis(0) => untimed.push((at, row)),
                last if last < self.time => next = None,
                _ => {
                    first = Some((at, row));
                    untimed.clear();
                }
            }
        }
        untimed.reverse();
        let earlier = self.earlier_rows(&untimed)?;
        let Some((at, row)) = untimed.get(earlier).copied().or(first) else { return Ok(hit) };
        let extents = self.extents(at, &row)?;
        let first = extents.iter().find(|extent| !is_earlier(extent, self.time));
        Ok(hit.map(|hit| TimeHit { at: first.map(|extent| Offset(extent.offset.max(self.from.0))).or(hit.at), ..hit }))
    }

    /// How many of the rows, the oldest first, have only earlier records.
    fn earlier_rows(&self, rows: &[(RowRef, Row)]) -> io::Result<usize> {
        let (mut low, mut high) = (0, rows.len());
        while low < high {
            let middle = usize::midpoint(low, high);
            let (at, row) = &rows[middle];
            let last = self.dir.extents(*at, row, row.end - 1, row.end, 1)?;
            let last = self.with_times(*at, last)?;
            match last.first().is_some_and(|last| is_earlier(last, self.time)) {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        Ok(low)
    }

    fn extents(&self, at: RowRef, row: &Row) -> io::Result<Vec<Extent>> {
        let extents = self.dir.extents(at, row, self.from.0, u64::MAX, usize::MAX)?;
        self.with_times(at, extents)
    }

    fn with_times(&self, at: RowRef, mut extents: Vec<Extent>) -> io::Result<Vec<Extent>> {
        migrate::recover(&self.dir, self.group, at.segment, extents.iter_mut())?;
        Ok(extents)
    }
}

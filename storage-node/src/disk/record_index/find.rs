//! Reads the bytes of one stream from the log on disk. Blocks, so it runs outside of cores.

use std::io;

use ursula_common::{GroupId, Offset, Record, StreamId};
use ursula_wal::{Extent, Location, LogDir, Row, RowRef, SegmentId};

use super::chains::ChainReader;
use super::migrate;

/// Limit of records in one result; bounds the memory for their positions.
const RECORDS_MAX: usize = 64 << 10;

/// A lookup of the bytes of a stream from an offset on.
#[derive(Debug)]
pub(crate) struct Plan {
    dir: LogDir,
    group: GroupId,
    stream: StreamId,
    /// Whether index files may have records of it.
    may_have_chain: bool,
    /// Records without an index file, beginning with the one that contains the offset.
    unindexed: Vec<(SegmentId, Extent)>,
    from: Offset,
}

/// Contiguous whole records of a stream. The first one contains the requested offset.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Found {
    /// Offset of the first record.
    pub(crate) start: Offset,
    pub(crate) records: Vec<Record>,
}

impl Plan {
    pub(super) fn new<'a>(
        dir: LogDir,
        (group, stream): (GroupId, StreamId),
        may_have_chain: bool,
        unindexed: impl Iterator<Item = (SegmentId, &'a Vec<Extent>)>,
        from: Offset,
    ) -> Plan {
        let of_segment = |(segment, extents): (SegmentId, &'a Vec<Extent>)| {
            let first = extents.partition_point(|extent| extent.end() <= from.0);
            extents[first..].iter().map(move |extent| (segment, *extent))
        };
        let mut unindexed: Vec<_> = unindexed.flat_map(of_segment).take(RECORDS_MAX).collect();
        // Only a displaced record is out of order: see `docs/formats/index.md`.
        unindexed.sort_by_key(|(_, extent)| extent.offset);
        Plan { dir, group, stream, may_have_chain, unindexed, from }
    }

    /// The last position that must be on disk before [`Plan::read`].
    pub(crate) fn last(&self) -> Option<Location> {
        self.unindexed.last().map(|(segment, last)| Location { segment: *segment, at: last.at, len: last.len })
    }

    /// Reads whole records up to the first that ends at or after `bytes_max` more bytes or at `until`. Returns none
    /// if the log does not have the bytes.
    ///
    /// # Errors
    /// If the log cannot be read, or is damaged.
    pub(super) fn read(self, chains: &mut ChainReader, until: Offset, bytes_max: usize) -> io::Result<Found> {
        let end = until.0.min(self.from.0.saturating_add(bytes_max as u64));
        let is_before = |(_, extent): &(SegmentId, Extent)| extent.offset <= self.from.0;
        let mut places = Vec::new();
        let needs_chain = self.may_have_chain && !self.unindexed.first().is_some_and(is_before);
        let mut next = if needs_chain { chains.get(self.stream)?.map(|chain| chain.newest) } else { None };
        // The row of a displaced record begins before the offset, although older rows have it.
        while next.is_some() && !places.first().is_some_and(is_before) {
            places = self.indexed(&self.rows(&mut next)?, end)?;
        }
        places.extend(self.unindexed.iter().take_while(|(_, extent)| extent.offset < end));
        for places in places.chunk_by_mut(|(one, _), (other, _)| one == other) {
            let segment = places[0].0;
            migrate::recover(&self.dir, self.group, segment, places.iter_mut().map(|(_, extent)| extent))?;
        }
        self.records(&places)
    }

    /// The records of these rows from the offset to `end`.
    fn indexed(&self, rows: &[(RowRef, Row)], end: u64) -> io::Result<Vec<(SegmentId, Extent)>> {
        let mut places = Vec::new();
        for (at, row) in rows {
            let extents = self.dir.extents(*at, row, self.from.0, end, RECORDS_MAX - places.len())?;
            places.extend(extents.into_iter().map(|extent| (at.segment, extent)));
            if places.len() >= RECORDS_MAX || row.end >= end {
                break;
            }
        }
        Ok(places)
    }

    /// The index rows with bytes from the offset on, the oldest first. Follows the references from `next`, and leaves the one
    /// after these rows there.
    fn rows(&self, next: &mut Option<RowRef>) -> io::Result<Vec<(RowRef, Row)>> {
        let mut rows = Vec::new();
        while let Some(at) = next.take() {
            // A removed segment had no bytes that are still needed.
            let Some(row) = self.dir.index_row(at, self.group, self.stream)? else { break };
            *next = row.prev;
            let found = row.first <= self.from.0;
            if row.end > self.from.0 {
                rows.push((at, row));
            }
            if found {
                break;
            }
        }
        rows.reverse();
        Ok(rows)
    }

    fn records(&self, places: &[(SegmentId, Extent)]) -> io::Result<Found> {
        let Some((_, first)) = places.first().filter(|(_, first)| first.offset <= self.from.0) else {
            return Ok(Found::default());
        };
        let mut found = Found { start: Offset(first.offset), records: Vec::with_capacity(places.len()) };
        let mut at = first.offset;
        for (segment, extent) in places {
            if extent.offset != at {
                break;
            }
            let data = self.dir.read_part(*segment, extent.at, extent.len, extent.crc).map_err(io::Error::other)?;
            found.records.push(Record { time: extent.time, data });
            at = extent.end();
        }
        Ok(found)
    }
}

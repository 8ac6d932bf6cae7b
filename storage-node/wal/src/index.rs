//! The index of a full segment: where the bytes of streams are. Its files lie beside the segment, are written
//! once, and can be rebuilt from the log. `docs/formats/index.md` describes the bytes.
//!
//! Rows have a fixed size, so a reference leads to its row without a search. A row names the row with the
//! earlier bytes of its stream, so older bytes are found by following these links.

mod format;
mod times;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ursula_common::{GroupId, Millis, StreamId};

use crate::dir::{LogDir, Shared};
use crate::io::{File, Io};
use crate::segment::{self, SegmentId};
use format::{EXTENT_BYTES, HEADER_BYTES, Header, ROW_BYTES};

/// A record of a stream, and where it is in its segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    /// Its offset in the stream.
    pub offset: u64,
    /// Its position in the segment.
    pub at: u32,
    /// Its length; never 0.
    pub len: u32,
    /// CRC32C of the bytes.
    pub crc: u32,
    /// Its commit time; 0 if the index has none.
    pub time: Millis,
}

impl Extent {
    /// The offset after it.
    pub fn end(&self) -> u64 {
        self.offset + u64::from(self.len)
    }
}

/// Names a row of an index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowRef {
    /// The segment of the index.
    pub segment: SegmentId,
    /// The file of the index: each time a segment is indexed, another file is written.
    pub part: u32,
    /// The number of the row in the file.
    pub row: u32,
}

/// A row to be written: the records of one stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewRow {
    /// The group of the stream.
    pub group: GroupId,
    /// The stream.
    pub stream: StreamId,
    /// The row with the earlier bytes of the stream.
    pub prev: Option<RowRef>,
    /// Its records in the segment, in order and without a gap; at least one.
    pub extents: Vec<Extent>,
}

/// A row of an index: the records of one stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Row {
    /// The first offset of the stream in the segment.
    pub first: u64,
    /// The offset after its last record there.
    pub end: u64,
    /// The row with the earlier bytes of the stream.
    pub prev: Option<RowRef>,
    group: GroupId,
    stream: StreamId,
    /// Where its extents begin in the file.
    extents_at: u32,
    extents: u32,
    extents_crc: u32,
}

impl LogDir {
    /// Whether a segment is complete: nothing more will be written to it.
    pub fn is_complete(&self, segment: SegmentId) -> bool {
        self.shared.table().segments.get(&segment).is_some_and(|segment| !segment.active)
    }

    /// Writes a file of the index of a segment, in addition to existing ones. Returns the references to its
    /// rows; blocks. Calls take turns: each snapshot that is being installed indexes its own records of a segment.
    ///
    /// # Errors
    /// If the file cannot be written. Nothing refers to it then, and the call may be repeated.
    pub fn write_index(&self, segment: SegmentId, rows: &[NewRow]) -> io::Result<Vec<RowRef>> {
        let bytes = format::encode(segment, rows);
        let _writing = self.shared.writing_index.lock();
        let part = self.free_part(segment)?;
        // A half-written part would look like a damaged one, and keep its segment from being purged.
        self.shared.write_whole(&segment::index_name(segment, part), &bytes)?;
        self.shared.io.sync_dir(&self.shared.path)?;
        Ok((0..rows.len() as u32).map(|row| RowRef { segment, part, row }).collect())
    }

    /// Reads the row of a stream; `None` if its segment was removed; blocks.
    ///
    /// # Errors
    /// If the row cannot be read, is damaged, or belongs to another stream.
    pub fn index_row(&self, at: RowRef, group: GroupId, stream: StreamId) -> io::Result<Option<Row>> {
        match self.index(at) {
            Ok((file, _)) => {
                let row = format::decode_row(&row_bytes(&*file, at)?);
                row.filter(|row| (row.group, row.stream) == (group, stream)).map(Some).ok_or_else(|| damaged(at))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The extents of a row that overlap with `from..end`, but at most `most` of them; blocks.
    ///
    /// # Errors
    /// If they cannot be read, or are damaged.
    pub fn extents(&self, at: RowRef, row: &Row, from: u64, end: u64, most: usize) -> io::Result<Vec<Extent>> {
        let (file, header) = self.index(at)?;
        let mut extents = row_extents(&*file, row)?.ok_or_else(|| damaged(at))?;
        times::fill(&*file, &header, at.row, &mut extents)?.ok_or_else(|| damaged(at))?;
        let wanted = extents.into_iter().skip_while(|extent| extent.end() <= from);
        Ok(wanted.take_while(|extent| extent.offset < end).take(most).collect())
    }

    /// The commit time of the last record of a row; 0 if the index has no times; blocks.
    ///
    /// # Errors
    /// If it cannot be read, or is damaged.
    pub fn last_time(&self, at: RowRef) -> io::Result<Millis> {
        let (file, header) = self.index(at)?;
        times::last(&*file, &header, at.row)?.ok_or_else(|| damaged(at))
    }

    /// All streams in the index of a segment, with the offset after the last record of each; blocks.
    ///
    /// # Errors
    /// If a file of the index cannot be read, or is damaged.
    pub fn index_ends(&self, segment: SegmentId) -> io::Result<Vec<(GroupId, StreamId, u64)>> {
        let mut ends = Vec::new();
        for part in 0.. {
            let first = RowRef { segment, part, row: 0 };
            let (file, header) = match self.index(first) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => break,
                index => index?,
            };
            let mut bytes = vec![0; header.rows as usize * ROW_BYTES];
            file.read_at(&mut bytes, HEADER_BYTES as u64)?;
            for (row, bytes) in (0..).zip(bytes.as_chunks().0) {
                let row = format::decode_row(bytes).ok_or_else(|| damaged(RowRef { row, ..first }))?;
                ends.push((row.group, row.stream, row.end));
            }
        }
        Ok(ends)
    }

    /// Opens the index file of a row, and checks that it is the right one.
    fn index(&self, at: RowRef) -> io::Result<(Arc<dyn File>, Header)> {
        let file = self.shared.io.open(&self.part_path(at.segment, at.part))?;
        let mut header = [0; HEADER_BYTES];
        file.read_at(&mut header, 0)?;
        let header = Header::decode(&header).filter(|header| header.segment == at.segment);
        header.filter(|header| at.row < header.rows).map(|header| (file, header)).ok_or_else(|| damaged(at))
    }

    /// Removes the index of a segment that was removed.
    pub(crate) fn remove_index(shared: &Shared, segment: SegmentId) -> io::Result<()> {
        for part in 0.. {
            match shared.io.remove(&shared.path.join(segment::index_name(segment, part))) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => break,
                removed => removed?,
            }
        }
        Ok(())
    }

    fn free_part(&self, segment: SegmentId) -> io::Result<u32> {
        let mut part = 0;
        loop {
            match self.shared.io.open(&self.part_path(segment, part)) {
                Ok(_) => part += 1,
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(part),
                Err(error) => return Err(error),
            }
        }
    }

    fn part_path(&self, segment: SegmentId, part: u32) -> PathBuf {
        self.shared.path.join(segment::index_name(segment, part))
    }
}

fn row_bytes(file: &dyn File, at: RowRef) -> io::Result<[u8; ROW_BYTES]> {
    let mut bytes = [0; ROW_BYTES];
    file.read_at(&mut bytes, (HEADER_BYTES + at.row as usize * ROW_BYTES) as u64)?;
    Ok(bytes)
}

/// All extents of a row; `None` if they are damaged.
fn row_extents(file: &dyn File, row: &Row) -> io::Result<Option<Vec<Extent>>> {
    let mut bytes = vec![0; row.extents as usize * EXTENT_BYTES];
    file.read_at(&mut bytes, u64::from(row.extents_at))?;
    let (mut extents, crc) = format::decode_extents(&bytes, row.first);
    crate::migrate::close_gap(&mut extents, row.end);

    let whole = extents.last().map(Extent::end) == Some(row.end) && crc == row.extents_crc;
    Ok(whole.then_some(extents))
}

/// Checks a whole index file. Returns the number of its rows.
pub(crate) fn check(io: &dyn Io, path: &Path, segment: SegmentId) -> io::Result<u32> {
    let file = io.open(path)?;
    let mut header = [0; HEADER_BYTES];
    file.read_at(&mut header, 0)?;
    let header = Header::decode(&header).filter(|header| header.segment == segment);
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, "damaged");
    let header = header.ok_or_else(damaged)?;
    for number in 0..header.rows {
        let at = RowRef { segment, part: 0, row: number };
        let row = format::decode_row(&row_bytes(&*file, at)?).ok_or_else(damaged)?;
        let mut extents = row_extents(&*file, &row)?.ok_or_else(damaged)?;
        times::fill(&*file, &header, number, &mut extents)?.ok_or_else(damaged)?;
    }
    Ok(header.rows)
}

fn damaged(at: RowRef) -> io::Error {
    let name = segment::index_name(at.segment, at.part);
    io::Error::new(io::ErrorKind::InvalidData, format!("row {} of {name} is damaged", at.row))
}

#[cfg(test)]
mod tests;

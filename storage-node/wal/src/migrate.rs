//! What only the logs of earlier releases need. Their indexes have no commit times, so a reader takes these from the
//! entries. Some of their rows have displaced records.

use std::io;

use ursula_common::GroupId;

use crate::dir::LogDir;
use crate::index::Extent;
use crate::io::File;
use crate::read::ReadError;
use crate::record::{self, Kind, Location};
use crate::scan::{Item, Scan};
use crate::segment::{self, Header, SegmentId};
use crate::summary::Summary;

impl LogDir {
    /// The payloads of a group's entries in a segment, in order; blocks. Reads the summary of the segment, or the whole
    /// segment if it has none.
    ///
    /// # Errors
    /// [`ReadError::Gone`] if the segment was removed, or the error of the disk.
    pub fn entries(&self, segment: SegmentId, group: GroupId) -> Result<Vec<Location>, ReadError> {
        let known = self.shared.table().segments.get(&segment).map(|segment| (segment.header, segment.len));
        let (header, len) = known.ok_or(ReadError::Gone(segment))?;
        let mut found = Vec::new();
        let mut visit = |item: Item<'_>| {
            if let Item::Record { at, header, .. } = item
                && (header.kind, header.group) == (Kind::Entry, group)
            {
                found.push(Location { segment, at: at + record::HEADER_BYTES, len: header.len });
            }
        };
        let visited = match self.summary(&header) {
            Some(summary) => summary.visit(&mut |item| {
                visit(item);
                Ok(())
            }),
            None => self.shared.io.open(&self.shared.path.join(segment::file_name(segment))).and_then(|file| {
                let len = len.min(header.size.into()) as u32;
                Scan::new(&*file, &header, len, true).run(&mut visit).map(drop)
            }),
        };
        match visited {
            Ok(()) => Ok(found),
            Err(_) if !self.shared.table().segments.contains_key(&segment) => Err(ReadError::Gone(segment)),
            Err(error) => Err(ReadError::Io { segment, error }),
        }
    }

    fn summary(&self, header: &Header) -> Option<Summary> {
        let file = self.shared.io.open(&self.shared.path.join(segment::summary_name(header.id))).ok()?;
        Summary::decode(read_all(&*file, 2 * u64::from(header.size)).ok()?, header)
    }
}

/// At most the first `bytes_max` of a file: a summary is much shorter than its segment, whatever its length claims.
fn read_all(file: &dyn File, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; file.len()?.min(bytes_max) as usize];
    file.read_at(&mut bytes, 0)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests;

/// Moves the records of a row that ends at `end` to their offsets. Earlier releases wrote a row with a gap after the body of a
/// fork: see "Displaced records" in the description of the format.
pub(crate) fn close_gap(extents: &mut [Extent], end: u64) {
    let gap = extents.last().map_or(0, |last| end.saturating_sub(last.end()));
    extents.iter_mut().skip(1).for_each(|extent| extent.offset += gap);
}

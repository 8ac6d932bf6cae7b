//! The summary of a full segment, in a file beside it: its records without the payloads of entries and slices.
//! With summaries, a log opens without reading all segments. A summary can be rebuilt from its segment at any
//! time. `docs/formats/log.md` describes the bytes.
//!
//! Only an undamaged segment has a summary. Opening still reads the entries that it needs at once, and reads
//! the whole segment if one of them does not match.

use std::collections::BTreeMap;
use std::io;

use crc32c::crc32c;
use ursula_common::GroupId;

use crate::dir::Shared;
use crate::io::File;
use crate::record::{self, Kind, u32_at, u64_at};
use crate::scan::{End, Item, Scan};
use crate::segment::{self, SegmentId};

const MAGIC: [u8; 8] = *b"ursulsum";
/// Persisted: the format that is written.
const VERSION: u32 = 1;
const HEADER_BYTES: usize = 36;
const RECORD_HEADER_BYTES: usize = record::HEADER_BYTES as usize;
const CRC_BYTES: usize = 4;

/// A valid summary.
#[derive(Debug)]
pub(crate) struct Summary {
    /// How the segment ends.
    pub(crate) end: End,
    records: Vec<u8>,
    seed: u32,
}

impl Summary {
    /// `None` if the summary belongs to another segment, is damaged, or has a later format.
    pub(crate) fn decode(mut bytes: Vec<u8>, header: &segment::Header) -> Option<Summary> {
        let len = bytes.len().checked_sub(CRC_BYTES).filter(|len| *len >= HEADER_BYTES)?;
        let whole = crc32c(&bytes[..len]) == u32_at(&bytes, len);
        let ours = bytes[..8] == MAGIC && u32_at(&bytes, 8) == VERSION;
        let of = (SegmentId(u64_at(&bytes, 12)), u64_at(&bytes, 20));
        if !whole || !ours || of != (header.id, header.salt) {
            return None;
        }
        let end = End { at: u32_at(&bytes, 28), batch: u32_at(&bytes, 32), sealed: true, damaged: false };
        bytes.truncate(len);
        bytes.drain(..HEADER_BYTES);
        let summary = Summary { end, records: bytes, seed: record::seed(header.salt, header.id) };
        summary.visit(&mut |_| Ok(())).ok()?;
        Some(summary)
    }

    /// Visits the content of the segment, as a scan would.
    ///
    /// # Errors
    /// Those of `visit`.
    pub(crate) fn visit(&self, visit: &mut dyn FnMut(Item<'_>) -> io::Result<()>) -> io::Result<()> {
        let damaged = || io::Error::from(io::ErrorKind::InvalidData);
        let mut rest = &self.records[..];
        while !rest.is_empty() {
            let (at, after) = rest.split_first_chunk::<4>().ok_or_else(damaged)?;
            let at = u32::from_le_bytes(*at);
            let (header, after) = after.split_at_checked(RECORD_HEADER_BYTES).ok_or_else(damaged)?;
            let header = record::Header::decode(header, self.seed, at).ok_or_else(damaged)?;
            let len = if has_payload(header.kind) { header.len as usize } else { 0 };
            let (payload, after) = after.split_at_checked(len).ok_or_else(damaged)?;
            visit(Item::Record { at, header, payload })?;
            rest = after;
        }
        Ok(())
    }

    /// Whether the segment, the first `len` bytes of a file, still has all entries after the last applied ones,
    /// undamaged. `applied` returns the last applied entry of a group.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub(crate) fn has_unapplied_entries(
        &self,
        file: &dyn File,
        header: &segment::Header,
        len: u32,
        applied: &dyn Fn(GroupId) -> Option<u64>,
    ) -> io::Result<bool> {
        let mut scan = Scan::new(file, header, len, true);
        let mut whole = self.end.at <= len;
        self.visit(&mut |item| {
            if let Item::Record { at, header, .. } = item
                && header.kind == Kind::Entry
                && applied(header.group).is_none_or(|applied| applied < header.index)
            {
                whole = whole && scan.has(at, &header)?;
            }
            Ok(())
        })?;
        Ok(whole)
    }
}

/// The kinds whose payloads are needed to open a log. They are short.
fn has_payload(kind: Kind) -> bool {
    matches!(kind, Kind::State | Kind::Vote | Kind::Committed | Kind::Purged)
}

/// A summary that is being made.
struct Draft {
    seed: u32,
    bytes: Vec<u8>,
    /// The latest vote and commit position of each group. Earlier ones mean nothing any more.
    latest: BTreeMap<(GroupId, u8), Vec<u8>>,
    whole: bool,
}

impl Draft {
    fn add(&mut self, item: Item<'_>) {
        let Item::Record { at, header, payload } = item else {
            self.whole = false;
            return;
        };
        let (group, kind) = (header.group, header.kind);
        match kind {
            Kind::SyncProof | Kind::Seal => return,
            Kind::State | Kind::Forget => {
                self.latest.retain(|(of, _), _| *of != group);
            }
            Kind::Entry | Kind::Vote | Kind::Committed | Kind::Purged | Kind::Truncate | Kind::Slice => {}
        }
        let to = match kind {
            Kind::Vote | Kind::Committed => self.latest.entry((group, kind as u8)).or_default(),
            _ => &mut self.bytes,
        };
        if matches!(kind, Kind::Vote | Kind::Committed) {
            to.clear();
        }
        to.extend_from_slice(&at.to_le_bytes());
        to.extend_from_slice(&header.encode(self.seed, at));
        if has_payload(kind) {
            to.extend_from_slice(payload);
        }
    }
}

/// The bytes of a summary; `None` if the segment is damaged.
fn summarize(file: &dyn File, header: &segment::Header, len: u32) -> io::Result<Option<Vec<u8>>> {
    let seed = record::seed(header.salt, header.id);
    let mut draft = Draft { seed, bytes: vec![0; HEADER_BYTES], latest: BTreeMap::new(), whole: true };
    let end = Scan::new(file, header, len, true).run(&mut |item| draft.add(item))?;
    if !draft.whole || !end.sealed {
        return Ok(None);
    }
    let Draft { mut bytes, latest, .. } = draft;
    latest.into_values().for_each(|record| bytes.extend_from_slice(&record));
    bytes[..8].copy_from_slice(&MAGIC);
    bytes[8..12].copy_from_slice(&VERSION.to_le_bytes());
    bytes[12..20].copy_from_slice(&header.id.0.to_le_bytes());
    bytes[20..28].copy_from_slice(&header.salt.to_le_bytes());
    bytes[28..32].copy_from_slice(&end.at.to_le_bytes());
    bytes[32..36].copy_from_slice(&end.batch.to_le_bytes());
    let crc = crc32c(&bytes);
    bytes.extend_from_slice(&crc.to_le_bytes());
    Ok(Some(bytes))
}

impl Shared {
    /// Writes the summary of the oldest complete segment that has none.
    pub(crate) fn summarize_next(&self) -> io::Result<bool> {
        let _turn = self.maintenance();
        let next = {
            let table = self.table();
            let wanted = table.segments.values().find(|segment| !segment.active && !segment.summarized);
            wanted.map(|segment| (segment.header, segment.len))
        };
        let Some((header, len)) = next else { return Ok(false) };
        let made = self.summarize(&header, len);
        if let Some(segment) = self.table().segments.get_mut(&header.id) {
            // A damaged segment gets no summary, and is not read again and again.
            segment.summarized = made.is_ok();
        }
        made.map(|()| true)
    }

    fn summarize(&self, header: &segment::Header, len: u64) -> io::Result<()> {
        let file = self.io.open(&self.path.join(segment::file_name(header.id)))?;
        let Some(bytes) = summarize(&*file, header, len.min(header.size.into()) as u32)? else { return Ok(()) };
        // If a crash loses the name, the summary is written again.
        self.write_whole(&segment::summary_name(header.id), &bytes)
    }

    /// Removes the summary of a segment that was removed or is about to change.
    pub(crate) fn remove_summary(&self, segment: SegmentId) -> io::Result<()> {
        match self.io.remove(&self.path.join(segment::summary_name(segment))) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;

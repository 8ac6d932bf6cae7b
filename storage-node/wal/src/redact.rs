//! Removes everything from old segments that is not needed: names and ops in purged entries, and the bytes of removed and
//! trimmed streams. A segment is replaced by a copy with zeros in their place, so all positions stay valid. Must not change
//! a byte that the caller needs.

use std::collections::BTreeMap;
use std::io;
use std::iter::Peekable;
use std::ops::Range;

use bytes::Bytes;
use crc32c::crc32c;
use ursula_common::{GroupId, Millis, StreamId};

use crate::dir::LogDir;
use crate::index::{Extent, RowRef};
use crate::record::{self, Header, Kind};
use crate::salvage;
use crate::scan::{Item, Scan};
use crate::segment::{self, SegmentId};

/// The bytes of a stream that must stay in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NeededBytes {
    /// The group of the stream.
    pub group: GroupId,
    /// The stream.
    pub stream: StreamId,
    /// The first offset that is needed.
    pub from: u64,
    /// The newest row of the stream in an index.
    pub newest: RowRef,
}

/// The needed bytes of a group, by descending segment of their newest rows. May block.
pub type Needed = Box<dyn Iterator<Item = io::Result<NeededBytes>> + Send>;

/// The cause of a failed [`Redaction::step`] if bytes that a group needs, or their index, are damaged or missing.
#[derive(Debug, thiserror::Error)]
#[error("{what}")]
pub struct GroupDamage {
    /// The group.
    pub group: GroupId,
    what: String,
}

impl GroupDamage {
    /// The damage that caused an error, if any.
    pub fn of(error: &io::Error) -> Option<&GroupDamage> {
        error.get_ref()?.downcast_ref()
    }
}

/// A redaction of all segments before [`Redaction::before`]. While it exists, no segment becomes a spare file.
pub struct Redaction {
    dir: LogDir,
    before: SegmentId,
    /// This segment and later ones are done.
    done: SegmentId,
    /// What each group needs in the segments that are not done.
    groups: BTreeMap<GroupId, Peekable<Needed>>,
    /// The next row of each stream that has begun, by its segment.
    rows: BTreeMap<SegmentId, Vec<NeededBytes>>,
}

/// The first bytes of a redacted entry with records whose commit times are in no index, from the entry as it is. They must
/// end before its first record.
type Stamp<'a> = &'a dyn Fn(Bytes) -> Vec<u8>;

impl LogDir {
    /// Wipes the spare files and begins a redaction; blocks for long. Later segments have nothing of earlier ones.
    ///
    /// # Errors
    /// If the disk fails, or has no room for new segments. Repeated attempts would use up the reserve of the log.
    pub fn begin_redaction(&self) -> io::Result<Redaction> {
        let space = self.space()?;
        if u64::from(space.spares) + space.free / self.segment_bytes() < self.shared.options.reserve.into() {
            let advice = "the disk has no room for new log files: free some space, or enlarge it";
            return Err(io::Error::new(io::ErrorKind::StorageFull, advice));
        }
        self.shared.pool().redactions += 1;
        let (groups, rows) = Default::default();
        let mut redaction =
            Redaction { dir: self.clone(), before: SegmentId(0), done: SegmentId(u64::MAX), groups, rows };
        // A removal that is running may still add spare files.
        drop(self.shared.maintenance());
        self.shared.wipe_spares()?;
        redaction.before = self.next_segment_id();
        Ok(redaction)
    }
}

impl Redaction {
    /// The first segment that stays as it is. The caller seals earlier ones, purges their entries and writes their indexes.
    pub fn before(&self) -> SegmentId {
        self.before
    }

    /// Names everything that a group needs. Must come before the first step.
    pub fn keep(&mut self, group: GroupId, needed: Needed) {
        self.groups.insert(group, needed.peekable());
    }

    /// Handles the next segment, from the newest to the oldest; blocks for long. Returns `false` at the end.
    ///
    /// # Errors
    /// If the disk fails, if the segment is still in use, or with a [`GroupDamage`]. The redaction cannot continue then; each
    /// segment is either redacted or unchanged.
    pub fn step(&mut self, stamp: Stamp<'_>) -> io::Result<bool> {
        let dir = self.dir.clone();
        let turn = dir.shared.maintenance();
        let next = dir.shared.table().segments.range(..self.done).next_back().map(|(id, _)| *id);
        let Some(id) = next else { return Ok(false) };
        self.done = id;
        let (owners, extents): (Vec<GroupId>, Vec<Extent>) = self.extents(id)?.into_iter().unzip();
        if id >= self.before {
            return Ok(true);
        }
        let is_unneeded = {
            let table = dir.shared.table();
            if let Some(group) = table.user_of(id, |group| self.groups.contains_key(&group)) {
                return Err(io::Error::other(format!("group {group} still needs segment {id}")));
            }
            if table.segments[&id].active {
                return Err(io::Error::other(format!("segment {id} is still being written")));
            }
            extents.is_empty() && table.is_removable(id)
        };
        if is_unneeded {
            drop(turn);
            dir.remove(|other, _| other == id)?;
            return Ok(true);
        }
        self.rewrite(id, &extents, &owners, stamp).map(|()| true)
    }

    /// The needed records in a segment, in the order of their positions. Follows their rows to earlier segments.
    fn extents(&mut self, id: SegmentId) -> io::Result<Vec<(GroupId, Extent)>> {
        let mut extents = Vec::new();
        for (group, all) in &mut self.groups {
            while let Some(needed) =
                all.next_if(|needed| !needed.as_ref().is_ok_and(|needed| needed.newest.segment < id))
            {
                let needed = needed.map_err(|error| blame(*group, error))?;
                self.rows.entry(needed.newest.segment).or_default().push(needed);
            }
        }
        // Rows in later segments that are left belong to removed ones, and the object store has their bytes.
        while let Some(rows) = self.rows.split_off(&id).remove(&id) {
            for needed @ NeededBytes { group, stream, from, newest } in rows {
                let missing = || damage(group, format!("an index of segment {id} is missing"));
                let blame = |error| blame(group, error);
                let row = self.dir.index_row(newest, group, stream).map_err(blame)?.ok_or_else(missing)?;
                if id < self.before && row.end > from {
                    let found = self.dir.extents(newest, &row, from, u64::MAX, usize::MAX).map_err(blame)?;
                    extents.extend(found.into_iter().map(|extent| (group, extent)));
                }
                if let Some(newest) = row.prev.filter(|_| row.first > from) {
                    self.rows.entry(newest.segment).or_default().push(NeededBytes { newest, ..needed });
                }
            }
        }
        extents.sort_unstable_by_key(|(_, extent)| extent.at);
        Ok(extents)
    }

    /// `owners` has the group of each extent.
    fn rewrite(&self, id: SegmentId, extents: &[Extent], owners: &[GroupId], stamp: Stamp<'_>) -> io::Result<()> {
        let shared = &self.dir.shared;
        // Needed bytes only become fewer.
        let kept = Some(extents.iter().map(|extent| u64::from(extent.len)).sum());
        let (header, len, redacted) = {
            let segment = &shared.table().segments[&id];
            (segment.header, segment.len.min(segment.header.size.into()), segment.redacted)
        };
        if redacted == kept {
            return Ok(());
        }
        let file = shared.io.open(&shared.path.join(segment::file_name(id)))?;
        let mut records = Vec::new();
        let end = Scan::new(&*file, &header, len as u32, true).run(&mut |item| match item {
            Item::Record { at, header, .. } | Item::BadPayload { at, header } => records.push((at, header)),
            Item::Lost { .. } => {}
        })?;
        // After its end, a segment has the records of the one that had the file before.
        let mut bytes = vec![0; u64::from(end.at).next_multiple_of(segment::HEADER_BYTES.into()).min(len) as usize];
        let holes = salvage::read(&*file, &mut bytes, 0)?;
        if holes.first().is_some_and(|hole| hole.start == 0) {
            bytes[range(0, segment::HEADER_BYTES)].copy_from_slice(&header.encode());
        }
        let is_damaged = |extent: &Extent| bytes.get(range(extent.at, extent.len)).map(crc32c) != Some(extent.crc);
        if let Some(index) = extents.iter().position(is_damaged) {
            return Err(damage(owners[index], format!("bytes of segment {id} at {} are damaged", extents[index].at)));
        }
        let has_changed = redact(&mut bytes, &records, extents, record::seed(header.salt, id), stamp);
        let new_len = bytes.len() as u64;
        // Unreadable sectors may hold erased data.
        if holes.is_empty() && !has_changed && new_len == file.len()? {
            shared.table().segments.entry(id).and_modify(|segment| segment.redacted = kept);
            return Ok(());
        }
        // The summary has the checksums of the old payloads. The new length is right for both files.
        shared.remove_summary(id)?;
        shared.io.sync_dir(&shared.path)?;
        let set = |redacted| {
            let mut table = shared.table();
            table.segments.entry(id).and_modify(|it| (it.len, it.summarized, it.redacted) = (new_len, false, redacted));
        };
        // No segment keeps so much: it counts as redacted for readers, but not for the next redaction.
        set(Some(u64::MAX));
        shared.write_whole(&segment::file_name(id), &bytes)?;
        shared.files().close(id);
        shared.io.sync_dir(&shared.path)?;
        set(kept);
        Ok(())
    }
}

impl Drop for Redaction {
    fn drop(&mut self) {
        self.dir.shared.pool().redactions -= 1;
    }
}

/// Zeroes everything but headers, metadata and these extents, and repairs the checksums. Returns whether anything changed.
fn redact(bytes: &mut [u8], records: &[(u32, Header)], extents: &[Extent], seed: u32, stamp: Stamp<'_>) -> bool {
    let mut kept = vec![range(0, segment::HEADER_BYTES)];
    kept.extend(extents.iter().map(|extent| range(extent.at, extent.len)));
    let mut has_changed = false;
    for (at, header) in records {
        let (payload, is_data) = (range(at + record::HEADER_BYTES, header.len), has_data(header));
        kept.push(*at as usize..if is_data { payload.start } else { payload.end });
        let inside = &extents[extents.partition_point(|extent| extent.at < *at)..];
        let first = inside.first().filter(|first| payload.contains(&(first.at as usize)));
        if let Some(first) = first.filter(|first| header.kind == Kind::Entry && first.time == Millis(0)) {
            let stamp = stamp(Bytes::copy_from_slice(&bytes[payload.clone()]));
            let place = payload.start..(payload.start + stamp.len()).min(first.at as usize);
            has_changed |= bytes[place.clone()] != stamp[..place.len()];
            bytes[place.clone()].copy_from_slice(&stamp[..place.len()]);
            kept.push(place);
        }
    }
    kept.sort_unstable_by_key(|range| range.start);
    kept.push(bytes.len()..bytes.len());
    let mut at = 0;
    for range in kept {
        let gap = &mut bytes[at..range.start.max(at)];
        has_changed = has_changed || gap.iter().any(|byte| *byte != 0);
        gap.fill(0);
        at = at.max(range.end);
    }
    for (at, header) in records.iter().filter(|(_, header)| has_data(header)) {
        let payload_crc = crc32c(&bytes[range(at + record::HEADER_BYTES, header.len)]);
        bytes[range(*at, record::HEADER_BYTES)].copy_from_slice(&Header { payload_crc, ..*header }.encode(seed, *at));
    }
    has_changed
}

fn blame(group: GroupId, error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::InvalidData { damage(group, error.to_string()) } else { error }
}

fn damage(group: GroupId, what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, GroupDamage { group, what })
}

fn has_data(header: &Header) -> bool {
    matches!(header.kind, Kind::Entry | Kind::Slice)
}

fn range(at: u32, len: u32) -> Range<usize> {
    at as usize..at as usize + len as usize
}

//! Finds the replicas of a log that were deleted or recreated, as by a repair. Damage in their earlier records does not matter.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use ursula_common::GroupId;

use crate::io::Io;
use crate::record::Kind;
use crate::scan::{self, Item, Scan};
use crate::segment::{HeaderBlock, Name, SegmentId};
use crate::state::GroupLog;

/// Where the current replica of each group begins in a log.
#[derive(Debug, Default)]
pub struct Recreated {
    /// Records of a group before this segment and position are void.
    since: BTreeMap<GroupId, (SegmentId, u32)>,
    groups: BTreeMap<SegmentId, BTreeSet<GroupId>>,
}

impl Recreated {
    /// Reads the whole log. What cannot be read is left out; the dump reports it.
    pub fn find(io: &dyn Io, dir: &Path) -> Recreated {
        let mut found = Recreated::default();
        for name in io.list(dir).unwrap_or_default() {
            if let Name::Segment(id) = Name::parse(&name)
                && found.read(io, &dir.join(name), id).is_err()
            {
                found.groups.remove(&id);
            }
        }
        found
    }

    /// Whether a record belongs to a former replica. Without a group, that must hold for all groups of its segment.
    pub fn is_void(&self, group: Option<GroupId>, segment: SegmentId, at: u32) -> bool {
        let is_void = |group: &GroupId| self.since.get(group).is_some_and(|since| (segment, at) < *since);
        match group {
            Some(group) => is_void(&group),
            None => self.groups.get(&segment).is_some_and(|groups| groups.iter().all(is_void)),
        }
    }

    fn read(&mut self, io: &dyn Io, path: &Path, id: SegmentId) -> io::Result<()> {
        let file = io.open(path)?;
        let Some(HeaderBlock::Header(header)) = scan::read_header(&*file)? else { return Ok(()) };
        let len = file.len()?.min(header.size.into()) as u32;
        let scanned = Scan::new(&*file, &header, len, false).run(&mut |item| {
            let Item::Record { at, header, payload } = item else { return };
            let since = match header.kind {
                Kind::SyncProof | Kind::Seal => return,
                Kind::Forget => Some((id, at)),
                // It remains when the segment with the record above was removed.
                Kind::State => GroupLog::decode(header.index, header.extra, payload).map(|log| (log.since, 0)),
                Kind::Entry | Kind::Vote | Kind::Committed | Kind::Purged | Kind::Truncate | Kind::Slice => None,
            };
            self.groups.entry(id).or_default().insert(header.group);
            let known = self.since.entry(header.group).or_default();
            *known = since.unwrap_or_default().max(*known);
        });
        scanned.map(drop)
    }
}

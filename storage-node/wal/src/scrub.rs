//! Checks all checksums of a complete segment, to find damage before a read or a restart does. Never writes.

use std::collections::BTreeMap;
use std::io;

use ursula_common::GroupId;

use crate::dir::LogDir;
use crate::io::is_unreadable;
use crate::record::Kind;
use crate::scan::{Item, Scan};
use crate::segment::{self, SegmentId};

/// The groups that may have lost entries or bytes of streams in a segment, each with the position of the first damage.
pub type DamagedGroups = BTreeMap<GroupId, u32>;

impl LogDir {
    /// Reads a complete segment; blocks for long. Finds nothing in a segment that is being written or was removed.
    ///
    /// # Errors
    /// If a call fails for a reason that says nothing about the content of the file.
    pub fn scrub(&self, segment: SegmentId) -> io::Result<DamagedGroups> {
        let mut damaged = self.find_damage(segment)?;
        if !damaged.is_empty() {
            // The file of a removed segment is used again.
            damaged = self.find_damage(segment)?;
        }
        Ok(if self.is_complete(segment) { damaged } else { DamagedGroups::new() })
    }

    fn find_damage(&self, id: SegmentId) -> io::Result<DamagedGroups> {
        let mut damaged = DamagedGroups::new();
        let (header, len, groups) = {
            let table = self.shared.table();
            let Some(segment) = table.segments.get(&id).filter(|segment| !segment.active) else { return Ok(damaged) };
            (segment.header, segment.len.min(segment.header.size.into()) as u32, table.groups_in(id))
        };
        let lose = |damaged: &mut DamagedGroups, groups: &[GroupId], at: u32| {
            for group in groups {
                damaged.entry(*group).or_insert(at);
            }
        };
        let file = match self.shared.io.open(&self.shared.path.join(segment::file_name(id))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound || is_unreadable(&error) => {
                lose(&mut damaged, &groups, 0);
                return Ok(damaged);
            }
            file => file?,
        };
        let mut reached = 0;
        let scanned = Scan::new(&*file, &header, len, true).run(&mut |item| match item {
            Item::Record { at, header, .. } => {
                reached = at + header.record_bytes();
                if header.kind == Kind::Forget {
                    damaged.remove(&header.group);
                }
            }
            Item::BadPayload { at, header } if matches!(header.kind, Kind::Entry | Kind::Slice) => {
                lose(&mut damaged, &[header.group], at);
            }
            // Later segments repeat the metadata of each group.
            Item::BadPayload { .. } => {}
            Item::Lost { at } => lose(&mut damaged, &groups, at),
        });
        match scanned {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => lose(&mut damaged, &groups, reached),
            Err(error) => return Err(error),
        }
        Ok(damaged)
    }
}

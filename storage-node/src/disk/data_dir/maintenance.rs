//! Maintenance of log files: removes segments, prepares new ones, and watches the free disk space.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;
use tracing::{info, warn};
use ursula_common::GroupId;
use ursula_wal::{DiskSpace, SegmentId};

use super::DataDir;
use crate::runtime::core_of;

/// Rounds between increments of the start number; about a minute.
const COUNT_ROUNDS: u32 = 60;
/// Segments that are summarized in one round.
const SUMMARIES: usize = 4;

/// Segments that the groups of a core still need for bytes of streams. The log itself knows which entries are needed.
#[derive(Debug, Clone)]
pub(crate) struct LogNeeds {
    /// Segments from here on are always needed: new records go there.
    pub(crate) until: SegmentId,
    /// Groups that have not started yet and may need any segment.
    pub(crate) unknown: BTreeSet<GroupId>,
    /// The oldest segment that each group needs.
    pub(crate) oldest: BTreeMap<GroupId, SegmentId>,
    /// Whether each group that belongs on this node is known to run here.
    pub(crate) has_all_replicas: bool,
}

impl LogNeeds {
    /// Whether the group may have bytes in the segment.
    fn has(&self, segment: SegmentId, group: GroupId) -> bool {
        let begun = || self.oldest.get(&group).is_some_and(|oldest| *oldest <= segment);
        segment >= self.until || self.unknown.contains(&group) || begun()
    }
}

impl DataDir {
    /// Whether appends must be refused to keep space for the log.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.0.full.load(Ordering::Relaxed)
    }

    /// Disk space at the last check.
    pub(crate) fn space(&self) -> Option<DiskSpace> {
        *self.0.space.lock()
    }

    /// Sets the needs of a core. No segment is removed until each core that may need it has reported.
    pub(crate) fn need(&self, core: usize, needs: LogNeeds) {
        self.needs()[core] = Some(needs);
    }

    /// Removes unneeded segments, prepares new ones, checks the disk space, and increments the start number.
    ///
    /// # Errors
    /// If the disk fails.
    pub(crate) async fn run_maintenance(&self) -> io::Result<()> {
        let dir = self.clone();
        self.blocking(move || {
            let DataDir(inner) = &dir;
            if inner.rounds.fetch_add(1, Ordering::Relaxed) % COUNT_ROUNDS == COUNT_ROUNDS - 1 {
                dir.advance_start();
            }
            let space = inner.log.space()?;
            *inner.space.lock() = Some(space);
            if inner.full.swap(space.high_water, Ordering::Relaxed) != space.high_water {
                match space.high_water {
                    true => warn!(
                        free_bytes = space.free,
                        "the disk is nearly full: appends are refused until `disk_reserve_bytes` are free again for {}",
                        inner.path.display()
                    ),
                    false => info!(free_bytes = space.free, "the disk has enough free space again"),
                }
            }
            // Cores must not wait for the disk when they report their needs.
            let needs = dir.needs().clone();
            let has = |segment, group| {
                let needs = needs[core_of(group, needs.len())].as_ref();
                needs.is_none_or(|needs| needs.has(segment, group))
            };
            dir.remove_segments(|segment, groups| !groups.iter().any(|group| has(segment, *group)))?;
            // This also runs on a nearly full disk: these files are its reserve.
            while inner.log.prepare_spare()? {}
            // Each summary reads a segment, so only some are made in a round.
            let room = if space.high_water { 0 } else { SUMMARIES };
            (0..room).try_for_each(|_| inner.log.summarize().map(drop))
        })
        .await
    }

    /// Removes the segments that are unneeded for all groups that may have data in them, and returns them. Blocks.
    ///
    /// # Errors
    /// If the disk fails.
    pub(crate) fn remove_segments(
        &self,
        is_unneeded: impl Fn(SegmentId, &[GroupId]) -> bool,
    ) -> io::Result<Vec<SegmentId>> {
        // Without the damaged segment, the next process would take a lost replica for a new one, and let it vote.
        let has_all_replicas = self.needs().iter().flatten().any(|needs| needs.has_all_replicas);
        let evidence = self.0.lost_records.filter(|_| !has_all_replicas).map(|damage| damage.segment);
        self.0.log.remove(|segment, groups| Some(segment) != evidence && is_unneeded(segment, groups))
    }

    fn needs(&self) -> MutexGuard<'_, Vec<Option<LogNeeds>>> {
        self.0.needs.lock()
    }
}

#[cfg(test)]
mod tests;

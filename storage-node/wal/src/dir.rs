//! A log directory as its users see it: writers, reads, and disk space.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fmt, io};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use ursula_common::GroupId;

use crate::appender::Appender;
use crate::io::{File, Io, Lock, PacedWriter};
use crate::open::{self, OpenError};
use crate::options::Options;
use crate::read::{OpenFiles, ReadError};
use crate::record::Location;
use crate::recover::Recovered;
use crate::segment::SegmentId;
use crate::spare::Pool;
use crate::state::GroupLog;
use crate::table::Table;
use crate::writer::Writer;

/// A disk is tight with room for fewer segments than this before its high-water mark.
const TIGHT_SEGMENTS: u64 = 4;

/// The log directory of a node, with the segments of all its cores. Cheap to clone. The lock is released with
/// the last clone and the last writer, or by [`LogDir::unlock`].
#[derive(Clone)]
pub struct LogDir {
    pub(crate) shared: Arc<Shared>,
}

/// Disk space of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// Size of segments and spare files.
    pub used: u64,
    /// Free space in the file system.
    pub free: u64,
    /// Number of spare files that are ready to become segments.
    pub spares: u32,
    /// The disk is almost full: appends should be refused, so that votes and truncations can still be written.
    pub high_water: bool,
    /// The disk is at or near that mark, so space is worth more than the work of freeing it.
    pub is_tight: bool,
    /// The bytes that upkeep may write: those that appends can do without, or all while appends are refused anyway.
    pub upkeep_room: u64,
}

pub(crate) struct Shared {
    pub(crate) io: Arc<dyn Io>,
    pub(crate) path: PathBuf,
    pub(crate) options: Options,
    pub(crate) next: AtomicU64,
    pub(crate) table: Mutex<Table>,
    pub(crate) pool: Mutex<Pool>,
    pub(crate) files: Mutex<OpenFiles<Arc<dyn File>>>,
    pub(crate) claims: Mutex<BTreeMap<GroupId, Claim>>,
    /// Held from the choice of a name for an index file until the file has it.
    pub(crate) writing_index: Mutex<()>,
    /// Held while files of complete segments are removed, summarized or redacted.
    pub(crate) maintenance: Mutex<()>,
    pub(crate) lock: Mutex<Option<Box<dyn Lock>>>,
}

/// Which writer has a group, and the log of the group while none has it.
#[derive(Debug, Default)]
pub(crate) struct Claim {
    pub(crate) log: GroupLog,
    /// The group is damaged, and can only be forgotten.
    damaged: bool,
    /// The last writer of the group in this process.
    writer: Option<u32>,
    held: bool,
}

impl Claim {
    pub(crate) fn recovered(log: GroupLog, damaged: bool) -> Claim {
        Claim { log, damaged, writer: None, held: false }
    }
}

impl LogDir {
    /// Releases the lock of the directory. The caller makes sure that nothing uses the log any more.
    pub fn unlock(&self) {
        drop(self.shared.lock.lock().take());
    }

    /// Opens the log in `dir`, and creates it if it does not exist. Reads and checks all segments before it
    /// writes anything.
    ///
    /// # Errors
    /// Nothing was changed, unless the disk failed.
    pub fn open(io: Arc<dyn Io>, dir: &Path, options: Options) -> Result<(LogDir, Recovered), OpenError> {
        LogDir::open_with_checkpoints(io, dir, options, &|_| None, &|_| None)
    }

    /// Like [`LogDir::open`], for a node with checkpoints. `applied` returns the last entry that the checkpoint
    /// of a group covers, if it has one. Covered entries are kept for other nodes only: if their segment has a
    /// summary, they are not read now, and are checked when they are read. `against` may return a reason to
    /// refuse the log that was found.
    ///
    /// # Errors
    /// Nothing was changed, unless the disk failed. [`OpenError::Unfit`] has the reason from `against`.
    pub fn open_with_checkpoints(
        io: Arc<dyn Io>,
        dir: &Path,
        options: Options,
        applied: &dyn Fn(GroupId) -> Option<u64>,
        against: &dyn Fn(&Recovered) -> Option<String>,
    ) -> Result<(LogDir, Recovered), OpenError> {
        let (shared, recovered) = open::open(io, dir, options, applied, against)?;
        Ok((LogDir { shared: Arc::new(shared) }, recovered))
    }

    /// Like [`LogDir::open_with_checkpoints`], but changes no file, and every write fails. The caller makes sure that no
    /// process writes to the log.
    ///
    /// # Errors
    /// Those for which the log could not be opened.
    pub fn open_read_only(
        dir: &Path,
        identity: u64,
        applied: &dyn Fn(GroupId) -> Option<u64>,
        against: &dyn Fn(&Recovered) -> Option<String>,
    ) -> Result<(LogDir, Recovered), OpenError> {
        let options = Options { identity, ..Options::default() };
        let (shared, recovered) = open::load(Arc::new(crate::ReadOnlyIo), dir, options, None, applied, against)?;
        Ok((LogDir { shared: Arc::new(shared) }, recovered))
    }

    /// The appender and the writer of one core. Must be called once for each core.
    pub fn writer(&self, index: u32) -> (Appender, Writer) {
        (Appender::new(self.shared.clone(), index), Writer::new(self.shared.clone()))
    }

    /// Reads the payload of a record; blocks.
    pub fn read(&self, at: Location) -> Result<Bytes, ReadError> {
        self.shared.read_record(at)
    }

    /// Reads a part of a record, which has its own checksum (CRC32C); blocks.
    pub fn read_part(&self, segment: SegmentId, at: u32, len: u32, crc: u32) -> Result<Bytes, ReadError> {
        self.shared.read_part(segment, at, len, crc)
    }

    /// Prepares a spare file for a later segment; blocks for long. Returns `false` if there is nothing to do.
    pub fn prepare_spare(&self) -> io::Result<bool> {
        self.shared.prepare_spare()
    }

    /// Writes the next missing summary of a complete segment. With a summary, the segment need not be read
    /// whole when the log is opened. Returns `false` if there is nothing to do; blocks.
    ///
    /// # Errors
    /// If the disk fails. The call may be repeated.
    pub fn summarize(&self) -> io::Result<bool> {
        self.shared.summarize_next()
    }

    /// Removes the segments before `segment`, except those with live entries or with the metadata of a group,
    /// and those that are being written. Returns the removed segments; blocks.
    pub fn remove_before(&self, segment: SegmentId) -> io::Result<Vec<SegmentId>> {
        self.shared.remove(&mut |id, _| id < segment)
    }

    /// Removes the segments for which `unneeded` returns `true`, with the same exceptions as
    /// [`LogDir::remove_before`]. `unneeded` gets a segment and the groups that may have data in it.
    pub fn remove(&self, mut unneeded: impl FnMut(SegmentId, &[GroupId]) -> bool) -> io::Result<Vec<SegmentId>> {
        self.shared.remove(&mut unneeded)
    }

    /// The id of the next new segment.
    pub fn next_segment_id(&self) -> SegmentId {
        self.shared.next_segment_id()
    }

    /// The segments that can be read, oldest first, and whether each is complete.
    pub fn segments(&self) -> Vec<(SegmentId, bool)> {
        self.shared.table().segments.iter().map(|(id, segment)| (*id, !segment.active)).collect()
    }

    /// Size of a full segment.
    pub fn segment_bytes(&self) -> u64 {
        self.shared.options.segment_bytes.into()
    }

    /// Keeps `bytes` more free for upkeep: work that writes before it frees space. It occupies `used_bytes` already.
    pub fn reserve_for_upkeep(&self, bytes: u64, used_bytes: u64) {
        let mut pool = self.shared.pool();
        pool.upkeep_bytes = bytes;
        pool.upkeep_used_bytes = used_bytes;
    }

    /// Free space and spare files below which the disk is at its [high water](DiskSpace::high_water) mark.
    pub fn reserved_bytes(&self) -> u64 {
        let pool = self.shared.pool();
        self.own_reserve_bytes().saturating_add(pool.upkeep_bytes.saturating_sub(pool.upkeep_used_bytes))
    }

    /// The reserve without the room for upkeep.
    fn own_reserve_bytes(&self) -> u64 {
        let Options { reserve, free_bytes_min, .. } = self.shared.options;
        (u64::from(reserve) * self.segment_bytes()).saturating_add(free_bytes_min)
    }

    /// The current disk space.
    pub fn space(&self) -> io::Result<DiskSpace> {
        let free = self.shared.io.free(&self.shared.path)?;
        let spares = self.shared.pool().ready.len() as u32;
        let spare_bytes = u64::from(spares) * self.segment_bytes();
        let segments: u64 = self.shared.table().segments.values().map(|segment| segment.len).sum();
        let available = free.saturating_add(spare_bytes);
        let high_water = available < self.reserved_bytes();
        let slack = available.saturating_sub(self.own_reserve_bytes());
        let is_tight = slack < self.shared.pool().upkeep_bytes + TIGHT_SEGMENTS * self.segment_bytes();
        let upkeep_room = if high_water { free } else { free.min(slack) };
        Ok(DiskSpace { used: segments + spare_bytes, free, spares, high_water, is_tight, upkeep_room })
    }
}

impl Shared {
    /// Writes a file that gets its name only when it is complete and synced. The name is not synced.
    pub(crate) fn write_whole(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let unfinished = self.path.join(format!("{name}.new"));
        let written = self.io.create(&unfinished).and_then(|file| {
            let mut file = PacedWriter::new(file);
            file.put(bytes)?;
            file.finish()?;
            self.io.rename(&unfinished, &self.path.join(name))
        });
        if written.is_err() {
            // The next start removes what is left.
            let _ = self.io.remove(&unfinished);
        }
        written
    }

    pub(crate) fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }

    pub(crate) fn maintenance(&self) -> MutexGuard<'_, ()> {
        self.maintenance.lock()
    }

    pub(crate) fn pool(&self) -> MutexGuard<'_, Pool> {
        self.pool.lock()
    }

    pub(crate) fn files(&self) -> MutexGuard<'_, OpenFiles<Arc<dyn File>>> {
        self.files.lock()
    }

    pub(crate) fn next_segment_id(&self) -> SegmentId {
        SegmentId(self.next.load(Ordering::Relaxed))
    }

    pub(crate) fn allocate_segment(&self) -> SegmentId {
        SegmentId(self.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Assigns a group to a writer. Also returns whether another writer had the group before. A damaged group
    /// can be claimed only to `forget` it.
    pub(crate) fn claim(&self, group: GroupId, writer: u32, forget: bool) -> (GroupLog, bool) {
        let mut claims = self.claims.lock();
        let claim = claims.entry(group).or_default();
        assert!(!claim.held, "group {group} has a writer already");
        assert!(forget || !claim.damaged, "group {group} is damaged: forget it before it is written again");
        let moved = claim.writer.is_some_and(|last| last != writer);
        claim.held = true;
        claim.writer = Some(writer);
        (std::mem::take(&mut claim.log), moved)
    }

    pub(crate) fn release(&self, group: GroupId) {
        let mut claims = self.claims.lock();
        let claim = claims.entry(group).or_default();
        (claim.held, claim.damaged) = (false, false);
    }
}

impl fmt::Debug for LogDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogDir").field("path", &self.shared.path).finish_non_exhaustive()
    }
}

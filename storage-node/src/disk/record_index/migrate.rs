//! Recovers the commit times of records whose index or checkpoint was written by an earlier version. Each entry of the log
//! has its timestamp. Blocks, so it runs outside of cores.

use std::io;

use bytes::Bytes;
use ursula_common::{GroupId, Millis};
use ursula_proto::raft::v1::Entry;
use ursula_wal::{Extent, Location, LogDir, ReadError, SegmentId};

use super::StoredIndex;
use crate::disk::journal::read_error;
use crate::disk::versioned;

/// Persisted: the first byte of a redacted entry, in place of its version.
const REDACTED: u8 = 0;

/// What a redacted entry begins with, so that its timestamp can still be recovered.
pub(crate) fn stamp(payload: Bytes) -> Vec<u8> {
    [&[REDACTED][..], &time_of(payload).unwrap_or_default().0.to_le_bytes()].concat()
}

/// Adds missing commit times to the positions in a checkpoint.
///
/// # Errors
/// If the disk fails. Other unreadable entries leave the times unknown.
pub(crate) fn recover_times(dir: &LogDir, group: GroupId, places: &mut StoredIndex) -> io::Result<()> {
    for (segment, streams) in &mut places.unindexed {
        match recover(dir, group, *segment, streams.iter_mut().flat_map(|(_, extents)| extents)) {
            Err(error) if matches!(read_error(&error), Some(ReadError::Gone(_))) => {}
            recovered => recovered?,
        }
    }
    Ok(())
}

/// Adds missing commit times to records in one segment. Records that arrived in a snapshot are in no entry, and their times
/// stay unknown.
///
/// # Errors
/// If the disk fails, or the segment was removed. Then packs have the times.
pub(super) fn recover<'a>(
    dir: &LogDir,
    group: GroupId,
    segment: SegmentId,
    extents: impl Iterator<Item = &'a mut Extent>,
) -> io::Result<()> {
    let mut missing: Vec<&mut Extent> = extents.filter(|extent| extent.time == Millis(0)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    missing.sort_unstable_by_key(|extent| extent.at);
    let entries = dir.entries(segment, group).map_err(io::Error::other)?;
    let mut last: Option<(Location, Millis)> = None;
    for extent in missing {
        let next = entries.partition_point(|entry| entry.at <= extent.at);
        let entry = next.checked_sub(1).map(|index| entries[index]);
        let Some(entry) = entry.filter(|entry| extent.at < entry.at + entry.len) else { continue };
        let known = last.filter(|(of, _)| *of == entry).map(|(_, time)| time);
        let time = match known {
            Some(time) => time,
            None => match dir.read(entry) {
                Ok(payload) => time_of(payload).unwrap_or_default(),
                Err(ReadError::Damaged { .. }) => Millis(0),
                Err(error @ (ReadError::Gone(_) | ReadError::Io { .. })) => return Err(io::Error::other(error)),
            },
        };
        last = Some((entry, time));
        extent.time = time;
    }
    Ok(())
}

/// The timestamp of an entry. All its commands have the same.
fn time_of(payload: Bytes) -> Option<Millis> {
    if let Some(rest) = payload.strip_prefix(&[REDACTED]) {
        return rest.first_chunk().map(|time| Millis(u64::from_le_bytes(*time)));
    }
    let entry: Entry = versioned::decode("Raft entry", payload).ok()?;
    let commands = ursula_stream_core::decode_batch(entry.batch?).ok()?;
    commands.first().map(|command| command.at)
}

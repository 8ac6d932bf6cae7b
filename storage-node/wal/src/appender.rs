//! Assigns positions, and encodes records into the next batch. Does no I/O and never blocks.

use std::collections::BTreeMap;
use std::sync::Arc;

use ursula_common::{GroupId, Offset, StreamId};

use crate::dir::Shared;
use crate::metadata::{METADATA_BYTES_MAX, Metadata};
use crate::record::{self, Header, Kind, Location};
use crate::segment::{self, SegmentId};
use crate::state::{GroupLog, STATE_BYTES_MAX};
use crate::table::Note;

/// Largest initial capacity of a batch.
const BATCH_BYTES: usize = 256 << 10;
/// A disk loses whole sectors.
const SECTOR_BYTES: usize = 512;

/// Appends to the log of one core. Each appender belongs to one [`crate::Writer`].
///
/// A group has one appender at a time: its first record claims the group, and [`Appender::forget_group`]
/// releases it.
pub struct Appender {
    shared: Arc<Shared>,
    writer: u32,
    groups: BTreeMap<GroupId, GroupLog>,
    open: Option<OpenSegment>,
    batch: Batch,
    /// The position after the last sync proof.
    marked: Option<(SegmentId, u32)>,
}

/// The records between two calls of [`Appender::take`].
#[derive(Debug, Default)]
pub struct Batch {
    pub(crate) bytes: Vec<u8>,
    pub(crate) runs: Vec<Run>,
    pub(crate) notes: BTreeMap<(SegmentId, GroupId), Note>,
}

/// A contiguous part of a batch, in one segment. It ends where the next run begins, or with the batch.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) segment: SegmentId,
    pub(crate) at: u32,
    pub(crate) from: usize,
    /// The header of the segment, if the segment begins with this run.
    pub(crate) opens: Option<segment::Header>,
}

/// The segment that is written now.
struct OpenSegment {
    id: SegmentId,
    seed: u32,
    /// Where the next record goes.
    at: u32,
    /// Where the current batch began.
    batch: u32,
}

impl Batch {
    /// Size of the batch.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }
}

impl Appender {
    pub(crate) fn new(shared: Arc<Shared>, writer: u32) -> Appender {
        Appender { shared, writer, groups: BTreeMap::new(), open: None, batch: Batch::default(), marked: None }
    }

    /// Appends an entry of a group.
    ///
    /// # Panics
    /// If the group is damaged, if `index` does not follow the last entry of the group (the very first one may
    /// have any index), or if the payload is longer than the options allow.
    pub fn append(&mut self, group: GroupId, index: u64, payload: &[u8]) -> Location {
        self.append_parts(group, index, &[payload])
    }

    /// Like [`Appender::append`], with a payload in several parts.
    ///
    /// # Panics
    /// As [`Appender::append`].
    pub fn append_parts(&mut self, group: GroupId, index: u64, payload: &[&[u8]]) -> Location {
        let log = self.open_group(group);
        let any = log.next == 0 && log.metadata.purged.is_none();
        assert!(any || index == log.next, "entry {index} of group {group} does not follow {}", log.next);
        let at = self.append_record(Kind::Entry, group, index, 0, payload);
        let log = self.open_group(group);
        if log.first == log.next {
            log.first = index;
        }
        log.next = index + 1;
        log.last = (at.segment, at.at);
        self.note(group).last = Some(index);
        at
    }

    /// Stores metadata of a group. It replaces the last value of the same kind.
    ///
    /// # Panics
    /// If the payload is longer than [`METADATA_BYTES_MAX`].
    pub fn put(&mut self, group: GroupId, metadata: Metadata, payload: &[u8]) {
        assert!(payload.len() <= METADATA_BYTES_MAX, "metadata of {} bytes", payload.len());
        self.open_group(group);
        let (kind, index) = match metadata {
            Metadata::Vote => (Kind::Vote, 0),
            Metadata::Committed => (Kind::Committed, 0),
            Metadata::Purged { index } => (Kind::Purged, index),
        };
        self.append_record(kind, group, index, 0, &[payload]);
        let log = self.open_group(group);
        log.metadata.put(metadata, payload);
        if let Metadata::Purged { index } = metadata {
            log.first = log.first.max(index + 1);
            log.next = log.next.max(index + 1);
            self.note(group).purged = Some(index);
        }
    }

    /// Discards the entries after `index`, or all entries for `None`.
    pub fn truncate_after(&mut self, group: GroupId, index: Option<u64>) {
        let next = index.map_or(0, |index| index + 1);
        self.open_group(group);
        self.append_record(Kind::Truncate, group, next, 0, &[]);
        self.note(group).truncate(next);
        let log = self.open_group(group);
        if next < log.next {
            let purged = log.metadata.purged.as_ref().map_or(0, |(index, _)| index + 1);
            log.next = next.max(purged);
            log.first = log.first.min(log.next);
            log.last = Default::default();
        }
    }

    /// Stores bytes of a stream that arrived in a snapshot, not in an entry.
    ///
    /// # Panics
    /// If the payload is longer than the options allow.
    pub fn slice(&mut self, group: GroupId, stream: StreamId, offset: Offset, payload: &[u8]) -> Location {
        self.open_group(group);
        self.append_record(Kind::Slice, group, offset.0, stream.0, &[payload])
    }

    /// Discards everything about a group, even if the group is damaged. Another appender may claim it from now
    /// on.
    pub fn forget_group(&mut self, group: GroupId) {
        if !self.groups.contains_key(&group) {
            let (_, moved) = self.shared.claim(group, self.writer, true);
            if moved {
                self.roll_segment();
            }
        }
        self.append_record(Kind::Forget, group, 0, 0, &[]);
        *self.note(group) = Note::forgotten();
        self.groups.remove(&group);
        self.shared.release(group);
    }

    /// Writes a batch of sync proofs, which show that the previous batch was synced. Without a proof, damage
    /// to the end of an idle log looks like a write that a crash cut off. Returns whether there is anything to
    /// write.
    pub fn mark_idle(&mut self) -> bool {
        let Some(open) = &self.open else { return false };
        if !self.batch.bytes.is_empty() || self.marked == Some((open.id, open.at)) {
            return false;
        }
        // Two proofs in two sectors: the loss of one sector at the end of the log must not destroy the proof.
        let end = (open.at + record::HEADER_BYTES) as usize;
        let rest = end.next_multiple_of(SECTOR_BYTES) - end;
        self.append_record(Kind::SyncProof, GroupId::META, 0, 0, &[&[0; SECTOR_BYTES][..rest]]);
        self.append_record(Kind::SyncProof, GroupId::META, 0, 0, &[]);
        self.marked = self.open.as_ref().map(|open| (open.id, open.at));
        true
    }

    /// Seals the segment that is written now, if it is before this one.
    pub fn seal_before(&mut self, segment: SegmentId) {
        if self.open.as_ref().is_some_and(|open| open.id < segment) {
            self.roll_segment();
        }
    }

    /// The segment that is written now, or the next one. No later record goes to a segment before it.
    pub fn current_segment(&self) -> SegmentId {
        self.open.as_ref().map_or_else(|| self.shared.next_segment_id(), |open| open.id)
    }

    /// Size of the next batch so far.
    pub fn pending_bytes(&self) -> usize {
        self.batch.bytes.len()
    }

    /// All records since the last call, if there are any. Batches must be written in the order in which they
    /// were taken.
    pub fn take(&mut self) -> Option<Batch> {
        if self.batch.bytes.is_empty() {
            return None;
        }
        if let Some(open) = &mut self.open {
            open.batch = open.at;
        }
        // The next batch is likely to be as large.
        let next = Batch { bytes: Vec::with_capacity(self.batch.bytes.len().min(BATCH_BYTES)), ..Batch::default() };
        Some(std::mem::replace(&mut self.batch, next))
    }

    /// The log of a group. On first use, claims the group and writes its state to the open segment.
    fn open_group(&mut self, group: GroupId) -> &mut GroupLog {
        if !self.groups.contains_key(&group) {
            let (mut log, moved) = self.shared.claim(group, self.writer, false);
            assert!(self.groups.len() < self.shared.options.groups_max as usize, "too many groups for a segment");
            // Segments are ordered, but positions in the segments of two writers are not.
            if moved || self.open.is_none() {
                self.roll_segment();
            }
            let open = self.open.as_ref().expect("a segment is open");
            if log.since == SegmentId::default() {
                log.since = open.id;
            }
            self.groups.insert(group, log);
            self.write_state(group);
        }
        self.groups.get_mut(&group).expect("an open group")
    }

    fn note(&mut self, group: GroupId) -> &mut Note {
        let segment = self.open.as_ref().expect("a record opened a segment").id;
        self.batch.notes.entry((segment, group)).or_default()
    }

    /// Appends a record, in a new segment if there is no room for it.
    fn append_record(&mut self, kind: Kind, group: GroupId, index: u64, extra: u64, payload: &[&[u8]]) -> Location {
        let most = (self.shared.options.record_bytes_max as usize).max(STATE_BYTES_MAX);
        let len: usize = payload.iter().map(|part| part.len()).sum();
        assert!(len <= most, "a record of {len} bytes of at most {most}");
        let header = Header::new(kind, group, index, extra, payload);
        let size = self.shared.options.segment_bytes;
        // There must always be room for the seal.
        let fits = |open: &OpenSegment| header.record_bytes() + record::HEADER_BYTES <= size - open.at;
        if !self.open.as_ref().is_some_and(fits) {
            self.roll_segment();
        }
        self.encode(header, payload)
    }

    /// Writes the state of a group, so that no older segment is needed to know it.
    fn write_state(&mut self, group: GroupId) {
        let log = self.groups.get(&group).expect("an open group");
        let (first, next, payload) = (log.first, log.next, log.encode());
        let purged = log.metadata.purged.as_ref().map(|(index, _)| *index);
        self.append_record(Kind::State, group, first, next, &[&payload]);
        let note = self.note(group);
        note.forgotten = false;
        note.purged = purged;
    }

    /// Seals the segment, and begins the next one with the state of every group.
    fn roll_segment(&mut self) {
        let previous = self.open.as_ref().map(|open| open.id).unwrap_or_default();
        if self.open.is_some() {
            self.encode(Header::new(Kind::Seal, GroupId::META, 0, 0, &[]), &[]);
        }
        let id = self.shared.allocate_segment();
        let options = &self.shared.options;
        let header = segment::Header {
            id,
            identity: options.identity,
            salt: options.salt,
            previous,
            writer: self.writer,
            size: options.segment_bytes,
        };
        let from = self.batch.bytes.len();
        self.batch.bytes.extend_from_slice(&header.encode());
        self.batch.runs.push(Run { segment: id, at: 0, from, opens: Some(header) });
        let seed = record::seed(options.salt, id);
        self.open = Some(OpenSegment { id, seed, at: segment::HEADER_BYTES, batch: segment::HEADER_BYTES });
        let groups: Vec<GroupId> = self.groups.keys().copied().collect();
        for group in groups {
            self.write_state(group);
        }
    }

    /// The only function that adds bytes to a batch.
    fn encode(&mut self, mut header: Header, payload: &[&[u8]]) -> Location {
        let open = self.open.as_mut().expect("a segment is open");
        if self.batch.bytes.is_empty() {
            self.batch.runs.push(Run { segment: open.id, at: open.at, from: 0, opens: None });
        }
        let (at, bytes) = (open.at, &mut self.batch.bytes);
        open.at += header.record_bytes();
        header.batch = open.batch;
        bytes.extend_from_slice(&header.encode(open.seed, at));
        payload.iter().for_each(|part| bytes.extend_from_slice(part));
        bytes.resize(bytes.len().next_multiple_of(record::ALIGN as usize), 0);
        Location { segment: open.id, at: at + record::HEADER_BYTES, len: header.len }
    }
}

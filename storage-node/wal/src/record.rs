//! A record: its 40-byte header, its checksums, and the meaning of its fields. Does no I/O.
//!
//! The checksum of the header is seeded by the segment and covers the position of the record. So a record is
//! valid only at one position, in one segment, of one process. The checksum of the payload is in the header.

use crc32c::{crc32c, crc32c_append};
use ursula_common::GroupId;

use crate::segment::SegmentId;

/// Size of a header.
pub(crate) const HEADER_BYTES: u32 = 40;
/// Every record begins at a multiple of this.
pub(crate) const ALIGN: u32 = 8;

/// Where a payload is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Location {
    /// The segment.
    pub segment: SegmentId,
    /// The position of its first byte in the segment.
    pub at: u32,
    /// Its length.
    pub len: u32,
}

/// What a record says. The numbers are persisted and never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Kind {
    /// Metadata.
    Entry = 1,
    /// Metadata.
    Vote = 2,
    /// Metadata.
    Committed = 3,
    /// Metadata: entries up to `index` are not needed.
    Purged = 4,
    /// Discards the entries of a group from `index` on.
    Truncate = 5,
    /// Bytes of stream `extra` at offset `index`, from a snapshot.
    Slice = 6,
    /// Discards everything about a group.
    Forget = 7,
    /// The entries of a group are `index..extra`. Together with the metadata in the payload, this replaces what
    /// earlier records said.
    State = 8,
    /// Has no content. Its position proves that everything before its batch was synced.
    SyncProof = 9,
    /// The segment ends here.
    Seal = 10,
}

impl Kind {
    fn from_wire(byte: u8) -> Option<Kind> {
        use Kind::*;
        [Entry, Vote, Committed, Purged, Truncate, Slice, Forget, State, SyncProof, Seal]
            .into_iter()
            .find(|kind| *kind as u8 == byte)
    }
}

/// The header of a record, without its checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) kind: Kind,
    pub(crate) group: GroupId,
    /// Where the batch of this record begins: everything before it was synced before this record was written.
    pub(crate) batch: u32,
    pub(crate) index: u64,
    pub(crate) extra: u64,
    pub(crate) len: u32,
    pub(crate) payload_crc: u32,
}

impl Header {
    pub(crate) fn new(kind: Kind, group: GroupId, index: u64, extra: u64, payload: &[&[u8]]) -> Header {
        // A payload is shorter than a segment, whose size fits into a u32.
        let len = payload.iter().map(|part| part.len() as u32).sum();
        let payload_crc = payload.iter().fold(0, |crc, part| crc32c_append(crc, part));
        Header { kind, group, batch: 0, index, extra, len, payload_crc }
    }

    /// Size of the whole record.
    pub(crate) fn record_bytes(&self) -> u32 {
        record_bytes(self.len)
    }

    /// The encoded header of a record at position `at`.
    pub(crate) fn encode(&self, seed: u32, at: u32) -> [u8; HEADER_BYTES as usize] {
        let mut bytes = [0; HEADER_BYTES as usize];
        bytes[4..8].copy_from_slice(&self.payload_crc.to_le_bytes());
        bytes[8..12].copy_from_slice(&self.len.to_le_bytes());
        bytes[12] = self.kind as u8;
        bytes[16..20].copy_from_slice(&self.group.0.to_le_bytes());
        bytes[20..24].copy_from_slice(&self.batch.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.index.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.extra.to_le_bytes());
        let crc = header_crc(seed, at, &bytes[4..]);
        bytes[..4].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// `None` if no record of this segment begins at `at`.
    pub(crate) fn decode(bytes: &[u8], seed: u32, at: u32) -> Option<Header> {
        let kind = Kind::from_wire(bytes[12])?;
        let header = Header {
            kind,
            group: GroupId(u32_at(bytes, 16)),
            batch: u32_at(bytes, 20),
            index: u64_at(bytes, 24),
            extra: u64_at(bytes, 32),
            len: u32_at(bytes, 8),
            payload_crc: u32_at(bytes, 4),
        };
        let sane = header.batch <= at && bytes[13..16] == [0; 3];
        (sane && u32_at(bytes, 0) == header_crc(seed, at, &bytes[4..HEADER_BYTES as usize])).then_some(header)
    }
}

/// Size of a record with a payload of `len` bytes.
pub(crate) fn record_bytes(len: u32) -> u32 {
    HEADER_BYTES + len.next_multiple_of(ALIGN)
}

/// The initial value of the checksums in a segment.
pub(crate) fn seed(salt: u64, segment: SegmentId) -> u32 {
    crc32c_append(crc32c(&salt.to_le_bytes()), &segment.0.to_le_bytes())
}

fn header_crc(seed: u32, at: u32, rest: &[u8]) -> u32 {
    crc32c_append(crc32c_append(seed, &at.to_le_bytes()), rest)
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from(u32_at(bytes, at)) | u64::from(u32_at(bytes, at + 4)) << 32
}

#[cfg(test)]
mod tests;

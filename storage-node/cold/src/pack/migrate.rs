//! Packs of versions 1 and 2, which releases before 0.4.0 have written. They are read for ever, and a merge converts them.

#[cfg(any(test, feature = "fault"))]
#[path = "tests/old_writer.rs"]
mod old_writer;

use ursula_common::{Millis, Offset};

use super::Block;
use super::format::{number32, number48, number64};

/// The version of the format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// Records have the time of their pack.
    V1,
    /// Records have their own commit times.
    V2,
    /// Blocks are compressed, and rows have [`References`](super::References).
    V3,
}

impl Version {
    /// The version of new packs.
    pub const LATEST: Version = Version::V3;

    /// The number in the object.
    pub(super) fn number(self) -> u32 {
        match self {
            Version::V1 => 1,
            Version::V2 => 2,
            Version::V3 => 3,
        }
    }

    pub(super) fn of(number: u32) -> Option<Version> {
        [Version::V1, Version::V2, Version::V3].into_iter().find(|version| version.number() == number)
    }

    /// The size of a block entry.
    pub(super) fn block_row_bytes(self) -> usize {
        match self {
            Version::V1 => 24,
            Version::V2 => 26,
            Version::V3 => 30,
        }
    }

    /// The size of a row, without its references.
    pub(super) fn row_bytes(self) -> usize {
        match self {
            Version::V1 | Version::V2 => 40,
            Version::V3 => 72,
        }
    }

    pub(super) fn root_entry_bytes(self) -> usize {
        match self {
            Version::V1 | Version::V2 => 8,
            Version::V3 => 12,
        }
    }
}

/// Decodes a block entry of version 1 or 2, in a pack that was made at `made`. Such a block is not compressed.
pub(super) fn decode_block_row(version: Version, made: Millis, entry: &[u8]) -> Block {
    let (start, at, bytes) = (Offset(number64(entry, 0)), number32(entry, 8), number32(entry, 12));

    let (time, records, crc) = match version {
        Version::V1 => (made, Some(number32(entry, 16)), number32(entry, 20)),
        Version::V2 | Version::V3 => (Millis(number48(entry, 20)), None, number32(entry, 16)),
    };
    Block { start, time, at, bytes, decoded_bytes: bytes, records, crc }
}

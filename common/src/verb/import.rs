//! The steps by which a restore fills a group with the streams of another cluster.

use bytes::Bytes;

use crate::StreamId;
use crate::packs::PackRef;

/// One attempt of an import.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImportRun {
    /// Identifies the import: retries have the same number.
    pub import: u64,
    /// Random for each attempt. Only the latest attempt can continue.
    pub attempt: u64,
}

/// How far the last import of a group has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImportStatus {
    /// Its latest attempt.
    pub run: ImportRun,
    /// Whether the group serves clients.
    pub is_ended: bool,
    /// The streams that the group has.
    pub streams: u64,
    /// The id of its next stream.
    pub next_stream: StreamId,
}

/// A part of an import: streams, and packs with their bytes. A part without either asks for the [`ImportStatus`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Import {
    /// The attempt that this belongs to.
    pub run: ImportRun,
    /// Packs that continue those of the parts before.
    pub packs: Vec<PackRef>,
    /// Streams, encoded like the records of a pack; may be empty.
    pub records: Bytes,
}

/// Ends an import.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndImport {
    /// The attempt to end.
    pub run: ImportRun,
    /// How many streams the import has, as a check.
    pub streams: u64,
    /// The group must not use smaller stream ids than this one.
    pub next_stream: StreamId,
}

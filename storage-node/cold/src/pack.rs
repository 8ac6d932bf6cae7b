//! Packs: objects with the bytes and the records of many streams of one group. `docs/formats/pack.md` describes the
//! format. Must not decide what goes into a pack, or which packs count.
//!
//! A block contains whole records of a stream. A row for each stream names its blocks, and rows are sorted by stream.
//! So a reader fetches the end of a pack (once), a page of rows, a page of block positions unless the row has the
//! position itself, and a block. Every part has a checksum, which is verified before the part is used.

mod block;
mod build;
mod format;
mod migrate;
mod read;
mod references;

#[cfg(test)]
mod tests;

use std::fmt;

use aws_lc_rs::digest::{SHA256, digest};
use ursula_common::packs::PackRef;
use ursula_common::{ClusterId, GroupId, Millis, Offset, StreamId};

use crate::store::{Name, Store, StoreError, list_all};

pub use build::{Builder, Packed};
pub use migrate::Version;
pub use read::Pack;
pub use references::{Continuation, Reference, References, collect_references};

/// The folder of the markers of missing and damaged objects.
const MARKERS: &str = "damaged/";
/// The folder of the markers of objects whose loss an operator has accepted.
const ACCEPTANCES: &str = "accepted/";

/// The identity of an object: its group, the packs that it contains, and a nonce. Packs of a group are numbered from
/// 1; compaction replaces several packs by one object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PackId {
    /// The group.
    pub group: GroupId,
    /// The first pack.
    pub first: u64,
    /// The last pack.
    pub last: u64,
    /// Random for each object, so that two leaders that make the same pack use different names.
    pub nonce: u64,
}

impl PackId {
    /// The id of an object in the catalogue of a group.
    pub fn of(group: GroupId, object: &PackRef) -> PackId {
        PackId { group, first: object.first, last: object.last, nonce: object.nonce }
    }

    /// The folder of all packs of a group.
    pub fn folder(group: GroupId) -> Name {
        Name::parse(format!("packs/{:08x}", group.0)).expect("invariant: digits are parts of a name")
    }

    /// The name of the object. Names sort in the order of the packs.
    pub fn name(&self) -> Name {
        Name::parse(self.to_string()).expect("invariant: digits are parts of a name")
    }

    /// The name of the object that marks this one as missing or damaged.
    pub fn marker(&self) -> Name {
        marker(MARKERS, &self.name())
    }

    /// The name of the object by which an operator accepts the loss of this one.
    pub fn acceptance(&self) -> Name {
        marker(ACCEPTANCES, &self.name())
    }

    /// Parses the name of a pack.
    pub fn parse(name: &Name) -> Option<PackId> {
        let (folder, object) = name.as_str().rsplit_once('/')?;
        let mut numbers = object.split('-').map(|number| u64::from_str_radix(number, 16).ok());
        let (first, last, nonce) = (numbers.next()??, numbers.next()??, numbers.next()??);
        let group = u32::from_str_radix(folder.strip_prefix("packs/")?, 16).ok()?;
        let id = PackId { group: GroupId(group), first, last, nonce };
        (id.to_string() == name.as_str()).then_some(id)
    }
}

/// All packs below a folder, with their sizes. Other objects are ignored.
///
/// # Errors
/// Those of the store.
pub async fn list(store: &dyn Store, folder: &Name) -> Result<Vec<(PackId, u64)>, StoreError> {
    let listed = list_all(store, folder).await?;
    Ok(listed.iter().filter_map(|object| Some((PackId::parse(&object.name)?, object.bytes))).collect())
}

/// The packs of a group that have a [marker](PackId::marker).
///
/// # Errors
/// Those of the store.
pub async fn list_marked(store: &dyn Store, group: GroupId) -> Result<Vec<PackId>, StoreError> {
    list_markers(store, MARKERS, group).await
}

/// The packs of a group that have an [acceptance](PackId::acceptance).
///
/// # Errors
/// Those of the store.
pub async fn list_accepted(store: &dyn Store, group: GroupId) -> Result<Vec<PackId>, StoreError> {
    list_markers(store, ACCEPTANCES, group).await
}

async fn list_markers(store: &dyn Store, kind: &str, group: GroupId) -> Result<Vec<PackId>, StoreError> {
    let listed = list_all(store, &marker(kind, &PackId::folder(group))).await?;
    let id = |name: &Name| PackId::parse(&Name::parse(name.as_str().strip_prefix(kind)?).ok()?);
    Ok(listed.iter().filter_map(|marker| id(&marker.name)).collect())
}

/// The name of a marker of an object, or of the markers of a folder.
fn marker(kind: &str, name: &Name) -> Name {
    Name::parse(format!("{kind}{name}")).expect("invariant: names of packs are short")
}

impl fmt::Display for PackId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PackId { group, first, last, nonce } = self;
        write!(f, "packs/{:08x}/{first:016x}-{last:016x}-{nonce:016x}", group.0)
    }
}

/// A link to another object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Link {
    /// The id of the object.
    pub id: PackId,
    /// SHA-256 of the object.
    pub hash: Hash,
}

/// SHA-256 of an object.
pub type Hash = [u8; 32];

/// The hash of a whole object.
pub fn hash(body: &[u8]) -> Hash {
    // Without instructions for SHA in the processor, `ring` is faster than `sha2`.
    digest(&SHA256, body).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// The same for bytes that come in pieces.
///
/// # Errors
/// The first one among the pieces.
pub fn hash_pieces<E>(pieces: impl Iterator<Item = Result<String, E>>) -> Result<Hash, E> {
    let mut context = aws_lc_rs::digest::Context::new(&SHA256);
    for piece in pieces {
        context.update(piece?.as_bytes());
    }
    Ok(context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"))
}

/// The head of a pack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Head {
    /// The cluster that owns the pack.
    pub cluster: ClusterId,
    /// The id of the pack.
    pub id: PackId,
    /// The time at which it was made.
    pub made: Millis,
    /// The number of changes in the group when the pack was planned; 0 if no group planned it.
    pub as_of: u64,
    /// The pack before its first one, unless that is pack 1.
    pub prev: Option<Link>,
    /// For a merged object: the last pack that it replaces. The next pack names that one.
    pub merged: Option<Link>,
}

/// The part of a stream that a pack contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// The stream.
    pub stream: StreamId,
    /// The first offset.
    pub start: Offset,
    /// The offset after the last; greater than the first.
    pub end: Offset,
    /// The previous pack with bytes of the stream.
    pub prev: Option<u64>,
    /// Hints at earlier packs of the stream.
    pub references: References,
    first_block: u32,
    blocks: u32,
    /// From version 3 on. Most rows have only this one, so it saves a read.
    last_block: Option<Block>,
}

/// Whole records of a stream that are stored and fetched together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Block {
    /// The offset of the first record.
    pub start: Offset,
    /// The commit time of the last record; in version 1 the time of the pack.
    pub time: Millis,
    at: u32,
    bytes: u32,
    /// Its size after decompression; equal to `bytes` if it is not compressed.
    decoded_bytes: u32,
    /// The number of records in a block of version 1. Other blocks contain it.
    records: Option<u32>,
    crc: u32,
}

/// The payload after which the next record begins a new block. In memory most blocks then fit into 64 KiB. A longer
/// record has its own block.
const BLOCK_BYTES: usize = 55 << 10;

/// In the place of the checksum of a gap. That of no bytes would be 0.
const GAP_CRC: u32 = u32::MAX;

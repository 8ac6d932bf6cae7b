//! The checkpoint of a group: its state at one index of the Raft log, in a file. A restart applies only later entries.
//! `docs/formats/checkpoint.md` describes the bytes.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use prost::Message;
use ursula_common::times::{ascend, put_gaps, take_times};
use ursula_common::{Millis, StreamId};
use ursula_wal::{Extent, File, RowRef, SegmentId};

use crate::disk::record_index::{ChainTables, IndexedStream, Spans, StoredIndex};
use crate::disk::sections;
use crate::disk::tables::TableRef;

/// Persisted: the first bytes of a checkpoint that has all streams, and of one that names tables. The last is the version of the format.
const MAGIC: [u8; 8] = *b"URSCKPT\x01";
const MAGIC_WITH_TABLES: [u8; 8] = *b"URSCKPT\x02";
/// Longest valid description; see [`Checkpoint::meta`].
const META_BYTES_MAX: u32 = 1 << 20;
/// Streams in one section of positions.
const SECTION_STREAMS: usize = 4096;

/// Persisted: the kind of a section.
mod kind {
    pub(super) const META: u8 = 1;
    pub(super) const STATE: u8 = 2;
    pub(super) const CHAINS: u8 = 3;
    pub(super) const UNINDEXED: u8 = 4;
    pub(super) const TABLES: u8 = 5;
    pub(super) const END: u8 = 15;
}

/// The content of a checkpoint.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    /// The last applied entry and the members, encoded by `replication/raft/codec.rs`.
    pub(crate) meta: Bytes,
    /// The state, in the encoding of `stream-core`.
    pub(crate) state: Bytes,
    /// The tables with its streams. Empty unless `places` has tables, too.
    pub(crate) tables: Vec<TableRef>,
    /// The positions of the stream bytes in the log of this node.
    pub(crate) places: StoredIndex,
}

/// A checkpoint to write. Its state comes in parts, so that it is never complete in memory.
pub(crate) struct Draft {
    /// See [`Checkpoint`].
    pub(crate) meta: Bytes,
    /// Writes the parts of the state in order.
    pub(crate) state: StateParts,
    /// See [`Checkpoint`].
    pub(crate) tables: Vec<TableRef>,
    /// See [`Checkpoint`].
    pub(crate) places: StoredIndex,
}

/// Passes the parts of a state to a writer, on any thread.
pub(crate) type StateParts = Box<dyn FnOnce(Put<'_>) -> io::Result<()> + Send>;

/// Writes the next bytes.
pub(crate) type Put<'a> = &'a mut dyn FnMut(&[u8]) -> io::Result<()>;

#[derive(Clone, PartialEq, Message)]
struct TablesSection {
    #[prost(message, repeated, tag = "1")]
    streams: Vec<TableRef>,
    #[prost(message, repeated, tag = "2")]
    chains: Vec<TableRef>,
    /// This and the next two are those of [`Spans`].
    #[prost(uint64, tag = "3")]
    first: u64,
    #[prost(btree_map = "uint64, uint64", tag = "4")]
    begins: BTreeMap<u64, u64>,
    #[prost(btree_map = "uint64, uint64", tag = "5")]
    ends: BTreeMap<u64, u64>,
    #[prost(uint64, repeated, tag = "6")]
    removed: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct ChainsSection {
    #[prost(message, repeated, tag = "1")]
    chains: Vec<StoredChain>,
}

#[derive(Clone, PartialEq, Message)]
struct StoredChain {
    #[prost(uint64, tag = "1")]
    stream: u64,
    #[prost(uint64, tag = "2")]
    oldest: u64,
    #[prost(uint64, optional, tag = "3")]
    newest_segment: Option<u64>,
    #[prost(uint32, tag = "4")]
    newest_part: u32,
    #[prost(uint32, tag = "5")]
    newest_row: u32,
}

#[derive(Clone, PartialEq, Message)]
struct UnindexedSection {
    #[prost(uint64, tag = "1")]
    segment: u64,
    #[prost(message, repeated, tag = "2")]
    streams: Vec<StoredExtents>,
}

#[derive(Clone, PartialEq, Message)]
struct StoredExtents {
    #[prost(uint64, tag = "1")]
    stream: u64,
    /// The offset of the first extent. Each continues the one before it.
    #[prost(uint64, tag = "2")]
    offset: u64,
    #[prost(uint32, repeated, tag = "3")]
    at: Vec<u32>,
    #[prost(uint32, repeated, tag = "4")]
    len: Vec<u32>,
    #[prost(uint32, repeated, tag = "5")]
    crc: Vec<u32>,
    /// The commit time of the last extent; 0 if it is not known.
    #[prost(uint64, tag = "6")]
    last_time: u64,
    /// The gaps between the commit times.
    #[prost(bytes = "vec", tag = "7")]
    gaps: Vec<u8>,
}

impl Draft {
    /// Writes the file section by section.
    ///
    /// # Errors
    /// Those of `put`.
    pub(crate) fn write(self, put: Put<'_>) -> io::Result<()> {
        let Draft { meta, state, tables, places } = self;
        put(if places.tables.is_some() { &MAGIC_WITH_TABLES } else { &MAGIC })?;
        let mut section = |kind, body: &[u8]| {
            let mut section = Vec::new();
            sections::put(&mut section, kind, body);
            put(&section)
        };
        section(kind::META, &meta)?;
        state(&mut |part| section(kind::STATE, part))?;
        if let Some(ChainTables { files: chains, spans: Spans { first, begins, ends }, removed }) = places.tables {
            let removed = removed.into_iter().map(|stream| stream.0).collect();
            section(
                kind::TABLES,
                &TablesSection { streams: tables, chains, first, begins, ends, removed }.encode_to_vec(),
            )?;
        }
        for streams in places.streams.chunks(SECTION_STREAMS) {
            let chains = streams.iter().map(stored_stream).collect();
            section(kind::CHAINS, &ChainsSection { chains }.encode_to_vec())?;
        }
        for (segment, streams) in places.unindexed {
            for streams in streams.chunks(SECTION_STREAMS) {
                let streams = streams.iter().map(stored_extents).collect();
                section(kind::UNINDEXED, &UnindexedSection { segment: segment.0, streams }.encode_to_vec())?;
            }
        }
        section(kind::END, &[])
    }
}

/// All files of tables that a checkpoint names.
pub(crate) fn files(tables: &[TableRef], places: &StoredIndex) -> Vec<TableRef> {
    tables.iter().chain(places.tables.iter().flat_map(|chains| &chains.files)).copied().collect()
}

fn is_known(magic: &[u8]) -> bool {
    magic == MAGIC || magic == MAGIC_WITH_TABLES
}

/// The version of a checkpoint with these first bytes, if this program cannot read it.
pub(crate) fn other_version(begin: [u8; 8]) -> Option<u8> {
    (begin[..7] == MAGIC[..7] && !is_known(&begin)).then_some(begin[7])
}

/// Checks that a file is complete. Does not decode its sections.
///
/// # Errors
/// If the file has another version, is damaged or incomplete.
pub(crate) fn check(mut file: Bytes) -> io::Result<()> {
    if file.len() < MAGIC.len() || !is_known(&file.split_to(MAGIC.len())) {
        return Err(damaged("it does not begin like a checkpoint of this version"));
    }
    loop {
        let section = sections::take(&mut file).map_err(|error| damaged(&error.to_string()))?;
        let (kind, _) = section.ok_or_else(|| damaged("it is truncated"))?;
        if kind == kind::END {
            return if file.is_empty() { Ok(()) } else { Err(damaged("it has bytes after its end")) };
        }
    }
}

impl Checkpoint {
    /// Reads only the description; see [`Checkpoint::meta`].
    ///
    /// # Errors
    /// If the file cannot be read, has another version or is damaged.
    pub(crate) fn read_meta(file: &dyn File) -> io::Result<Bytes> {
        let mut head = [0; MAGIC.len() + sections::HEAD_BYTES];
        file.read_at(&mut head, 0)?;
        let (magic, section) = head.split_at(MAGIC.len());
        let len = sections::body_bytes(section);
        if !is_known(magic) || section[0] != kind::META || len > META_BYTES_MAX {
            return Err(damaged("it does not begin like a checkpoint of this version"));
        }
        let mut bytes = vec![0; sections::HEAD_BYTES + len as usize + sections::CRC_BYTES];
        file.read_at(&mut bytes, MAGIC.len() as u64)?;
        let section = sections::take(&mut Bytes::from(bytes)).map_err(|error| damaged(&error.to_string()))?;
        section.map(|(_, meta)| meta).ok_or_else(|| damaged("it is truncated"))
    }

    /// Decodes a file that [`Draft::write`] wrote.
    ///
    /// # Errors
    /// If the file has another version, is damaged or incomplete.
    pub(crate) fn decode(mut file: Bytes) -> io::Result<Checkpoint> {
        let has_tables = file.starts_with(&MAGIC_WITH_TABLES);
        if file.len() < MAGIC.len() || !is_known(&file.split_to(MAGIC.len())) {
            return Err(damaged("it does not begin like a checkpoint of this version"));
        }
        let mut checkpoint = Checkpoint::default();
        let mut state: Vec<Bytes> = Vec::new();
        loop {
            let section = sections::take(&mut file).map_err(|error| damaged(&error.to_string()))?;
            let (kind, body) = section.ok_or_else(|| damaged("it is truncated"))?;
            match kind {
                kind::META => checkpoint.meta = body,
                kind::STATE => state.push(body),
                kind::CHAINS => {
                    let section = ChainsSection::decode(body).map_err(io::Error::other)?;
                    checkpoint.places.streams.extend(section.chains.into_iter().map(indexed_stream));
                }
                kind::UNINDEXED => add_unindexed(&mut checkpoint.places, body)?,
                kind::TABLES if has_tables => {
                    let TablesSection { streams, chains, first, begins, ends, removed } =
                        Message::decode(body).map_err(io::Error::other)?;
                    let (spans, removed) = (Spans { first, begins, ends }, removed.into_iter().map(StreamId).collect());
                    (checkpoint.tables, checkpoint.places.tables) =
                        (streams, Some(ChainTables { files: chains, spans, removed }));
                }
                kind::END if file.is_empty() && has_tables == checkpoint.places.tables.is_some() => break,
                _ => return Err(damaged("a section has an unknown kind")),
            }
        }
        checkpoint.state = ursula_common::pieces::join(&state);
        Ok(checkpoint)
    }
}

fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("this checkpoint cannot be used: {what}"))
}

fn stored_stream((stream, ends): &(StreamId, IndexedStream)) -> StoredChain {
    StoredChain {
        stream: stream.0,
        oldest: ends.oldest.0,
        newest_segment: ends.newest.map(|row| row.segment.0),
        newest_part: ends.newest.map_or(0, |row| row.part),
        newest_row: ends.newest.map_or(0, |row| row.row),
    }
}

fn indexed_stream(stored: StoredChain) -> (StreamId, IndexedStream) {
    let row = |segment| RowRef { segment: SegmentId(segment), part: stored.newest_part, row: stored.newest_row };
    let newest = stored.newest_segment.map(row);
    (StreamId(stored.stream), IndexedStream { newest, oldest: SegmentId(stored.oldest) })
}

fn stored_extents((stream, extents): &(StreamId, Vec<Extent>)) -> StoredExtents {
    let mut times: Vec<Millis> = extents.iter().map(|extent| extent.time).collect();
    ascend(&mut times, Millis(0));
    let mut gaps = Vec::new();
    put_gaps(&times, &mut gaps);
    StoredExtents {
        stream: stream.0,
        offset: extents.first().map_or(0, |first| first.offset),
        at: extents.iter().map(|extent| extent.at).collect(),
        len: extents.iter().map(|extent| extent.len).collect(),
        crc: extents.iter().map(|extent| extent.crc).collect(),
        last_time: times.last().map_or(0, |last| last.0),
        gaps,
    }
}

fn add_unindexed(places: &mut StoredIndex, body: Bytes) -> io::Result<()> {
    let section = UnindexedSection::decode(body).map_err(io::Error::other)?;
    let segment = SegmentId(section.segment);
    let streams = section.streams.into_iter().map(extents).collect::<io::Result<Vec<_>>>()?;
    match places.unindexed.last_mut().filter(|(last, _)| *last == segment) {
        Some((_, known)) => known.extend(streams),
        None => places.unindexed.push((segment, streams)),
    }
    Ok(())
}

fn extents(stored: StoredExtents) -> io::Result<(StreamId, Vec<Extent>)> {
    let StoredExtents { stream, mut offset, at, len, crc, last_time, gaps } = stored;
    let times = match last_time {
        0 => Some(vec![Millis(0); at.len()]),
        last => take_times(&gaps, &mut 0, at.len(), Millis(last)),
    };
    let Some(times) = times.filter(|_| at.len() == len.len() && at.len() == crc.len()) else {
        return Err(damaged("the positions of a stream are inconsistent"));
    };
    let places = at.into_iter().zip(len).zip(crc).zip(times);
    let extents = places.map(|(((at, len), crc), time)| {
        let extent = Extent { offset, at, len, crc, time };
        offset += u64::from(len);
        extent
    });
    Ok((StreamId(stream), extents.collect()))
}

#[cfg(test)]
mod tests;

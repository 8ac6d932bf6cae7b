//! Builds packs. Must not choose their content.

use bytes::Bytes;
use crc32c::crc32c;
use ursula_common::record::end_of;
use ursula_common::{Millis, Offset, Record, StreamId};

use super::format::{MAGIC, PAGE_ROWS, START_BYTES, Trailer, encode_blocks, encode_row, encode_table};
use super::{BLOCK_BYTES, Block, Hash, Head, Row, Version, block, hash};

/// A pack under construction, in memory.
#[derive(Debug)]
pub struct Builder {
    version: Version,
    head: Head,
    rewritten: Option<Millis>,
    body: Vec<u8>,
    rows: Vec<Row>,
    blocks: Vec<Block>,
}

/// A complete pack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Packed {
    /// The whole object.
    pub body: Bytes,
    /// SHA-256 of the object.
    pub hash: Hash,
    /// Its rows, sorted by stream.
    pub rows: Vec<Row>,
}

impl Builder {
    /// The most payload of one pack: positions in it have 32 bits.
    pub const BYTES_MAX: usize = 1 << 30;

    /// An empty pack.
    pub fn new(version: Version, head: Head) -> Builder {
        let mut body = Vec::with_capacity(START_BYTES);
        body.extend_from_slice(&MAGIC);
        body.extend_from_slice(&version.number().to_le_bytes());
        body.resize(START_BYTES, 0);
        Builder { version, head, rewritten: None, body, rows: Vec::new(), blocks: Vec::new() }
    }

    /// Marks the object as written by compaction at this time; see [`Pack::written`](super::Pack::written).
    #[must_use]
    pub fn rewritten_at(self, time: Millis) -> Builder {
        Builder { rewritten: Some(time), ..self }
    }

    /// The current size.
    pub fn bytes(&self) -> usize {
        self.body.len()
    }

    /// Adds whole records of a stream that begin at `start`. `prev` is the previous pack with bytes of the stream.
    ///
    /// # Panics
    /// If the streams are not in ascending order, or a stream has no bytes.
    pub fn add(&mut self, stream: StreamId, start: Offset, prev: Option<u64>, records: &[Record]) {
        assert!(self.rows.last().is_none_or(|last| last.stream < stream), "invariant: streams are in ascending order");
        let first_block = self.blocks.len() as u32;
        let (mut rest, mut at) = (records, start);
        while !rest.is_empty() {
            let (block, after) = rest.split_at(block_records(rest));
            at = self.add_block(at, block);
            rest = after;
        }
        assert!(at > start, "invariant: a stream in a pack has bytes");
        let blocks = self.blocks.len() as u32 - first_block;
        self.rows.push(Row { stream, start, end: at, prev, first_block, blocks });
    }

    /// Adds a block and returns the offset after it.
    fn add_block(&mut self, start: Offset, records: &[Record]) -> Offset {
        let at = self.body.len();
        let time = block::put(self.version, records, self.head.made, &mut self.body);
        let bytes = &self.body[at..];
        let (crc, bytes) = (crc32c(bytes), bytes.len() as u32);
        let count = (self.version == Version::V1).then_some(records.len() as u32);
        self.blocks.push(Block { start, time, at: at as u32, bytes, records: count, crc });
        end_of(start, records)
    }

    /// Completes the pack with the encoded state of its streams, which is opaque here.
    pub fn finish(self, records: &[u8]) -> Packed {
        let Builder { version, head, rewritten, mut body, rows, blocks } = self;
        let records_at = body.len() as u32;
        body.extend_from_slice(records);
        encode_blocks(version, &blocks, &mut body);
        encode_table(&rows, encode_row, &mut body);
        let root_at = body.len();
        let firsts = rows.chunks(PAGE_ROWS).filter_map(|page| page.first());
        firsts.for_each(|row| body.extend_from_slice(&row.stream.0.to_le_bytes()));
        let trailer = Trailer {
            version,
            head,
            rewritten,
            rows: rows.len() as u32,
            blocks: blocks.len() as u32,
            records_at,
            records_bytes: records.len() as u32,
            records_crc: crc32c(records),
            root_crc: crc32c(&body[root_at..]),
        };
        body.extend_from_slice(&trailer.encode());
        let hash = hash(&body);
        Packed { body: body.into(), hash, rows }
    }
}

/// The number of records in the next block; at least one.
fn block_records(records: &[Record]) -> usize {
    let mut bytes = 0;
    let full = records.iter().position(|record| {
        bytes += record.data.len();
        bytes >= BLOCK_BYTES
    });
    full.map_or(records.len(), |last| last + 1)
}

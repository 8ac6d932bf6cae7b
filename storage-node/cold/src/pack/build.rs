//! Builds packs. Must not choose their content.

use bytes::Bytes;
use crc32c::crc32c;
use ursula_common::compression::compress;
use ursula_common::record::end_of;
use ursula_common::{Millis, Offset, Record, StreamId};

use super::format::{MAGIC, START_BYTES, Trailer, encode_blocks, encode_root, encode_rows};
use super::{BLOCK_BYTES, Block, GAP_CRC, Hash, Head, Link, References, Row, Version, block, hash};

/// A pack under construction, in memory.
#[derive(Debug)]
pub struct Builder {
    pub(super) head: Head,
    rewritten: Option<Millis>,
    pub(super) body: Vec<u8>,
    pub(super) rows: Vec<Row>,
    pub(super) blocks: Vec<Block>,
    /// Records of the last row that are in no block yet, and their size.
    pending: Vec<Record>,
    pending_bytes: usize,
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
    /// The most stored bytes of one pack: positions in it have 32 bits.
    pub const BYTES_MAX: usize = 1 << 30;

    /// An empty pack.
    pub fn new(head: Head) -> Builder {
        let mut body = Vec::with_capacity(START_BYTES);
        body.extend_from_slice(&MAGIC);
        body.extend_from_slice(&Version::LATEST.number().to_le_bytes());
        body.resize(START_BYTES, 0);
        Builder {
            head,
            rewritten: None,
            body,
            rows: Vec::new(),
            blocks: Vec::new(),
            pending: Vec::new(),
            pending_bytes: 0,
        }
    }

    /// Marks the object as written by compaction at this time; see [`Pack::written`](super::Pack::written).
    #[must_use]
    pub fn rewritten_at(self, time: Millis) -> Builder {
        Builder { rewritten: Some(time), ..self }
    }

    /// Sets the pack before this one, which may have been built meanwhile.
    #[must_use]
    pub fn following(self, prev: Option<Link>) -> Builder {
        Builder { head: Head { prev, ..self.head }, ..self }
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
        self.begin_row(stream, start, prev, References::default());
        for record in records {
            self.push(record.clone());
        }
        self.end_row();
    }

    /// Begins a row whose records are added in pieces, so that only one block of them is in memory uncompressed.
    ///
    /// # Panics
    /// If the streams are not in ascending order.
    pub fn begin_row(&mut self, stream: StreamId, start: Offset, prev: Option<u64>, references: References) {
        assert!(self.rows.last().is_none_or(|last| last.stream < stream), "invariant: streams are in ascending order");
        assert!(self.pending.is_empty(), "invariant: the last row has ended");
        let first_block = self.blocks.len() as u32;
        self.rows.push(Row { stream, start, end: start, prev, references, first_block, blocks: 0, last_block: None });
    }

    /// Adds the next record to the row.
    pub fn push(&mut self, record: Record) {
        self.pending_bytes += record.data.len();
        self.pending.push(record);
        if self.pending_bytes >= BLOCK_BYTES {
            self.end_block();
        }
    }

    /// Adds a block of another pack of the latest version to the row, as it is stored. Its records end at `end`.
    ///
    /// # Panics
    /// If the block does not continue the row.
    pub fn copy_block(&mut self, block: &Block, stored: &[u8], end: Offset) {
        self.end_block();
        assert_eq!(block.start, self.row().end, "invariant: a row has no gap");
        let at = self.body.len() as u32;
        self.body.extend_from_slice(stored);
        self.list_block(Block { at, ..*block }, end);
    }

    /// Adds a [gap](Block::is_gap) up to `end` to the row. No lost record is later than `time`.
    pub fn add_gap(&mut self, end: Offset, time: Millis) {
        self.end_block();

        let (start, at) = (self.row().end, self.body.len() as u32);
        self.list_block(Block { start, time, at, bytes: 0, decoded_bytes: 0, records: None, crc: GAP_CRC }, end);
    }

    /// Ends the row.
    ///
    /// # Panics
    /// If it has no bytes.
    pub fn end_row(&mut self) {
        self.end_block();
        let row = self.row();
        assert!(row.end > row.start, "invariant: a stream in a pack has bytes");
    }

    fn row(&mut self) -> &mut Row {
        self.rows.last_mut().expect("invariant: a row has begun")
    }

    /// Turns the pending records into a block.
    fn end_block(&mut self) {
        if self.pending.is_empty() {
            return;
        }
        let at = self.body.len();
        let time = block::put(&self.pending, self.head.made, &mut self.body);
        let decoded_bytes = (self.body.len() - at) as u32;
        if let Some(frame) = compress(&self.body[at..]) {
            self.body.truncate(at);
            self.body.extend_from_slice(&frame);
        }
        let block = Block {
            start: self.row().end,
            time,
            at: at as u32,
            bytes: (self.body.len() - at) as u32,
            decoded_bytes,
            records: None,
            crc: crc32c(&self.body[at..]),
        };
        self.list_block(block, end_of(block.start, &self.pending));
        self.pending.clear();
        self.pending_bytes = 0;
    }

    fn list_block(&mut self, block: Block, end: Offset) {
        self.blocks.push(block);
        let row = self.row();
        row.end = end;
        row.blocks += 1;
        row.last_block = Some(block);
    }

    /// Completes the pack with the encoded state of its streams, which is opaque here.
    ///
    /// # Panics
    /// If a row has not ended.
    pub fn finish(self, records: &[u8]) -> Packed {
        let Builder { head, rewritten, mut body, rows, blocks, pending, .. } = self;
        assert!(pending.is_empty(), "invariant: the last row has ended");
        let records_at = body.len() as u32;
        body.extend_from_slice(records);
        encode_blocks(&blocks, &mut body);
        encode_rows(&rows, &mut body);
        let root_at = body.len();
        encode_root(&rows, &mut body);
        let continues_streams = rows.iter().any(|row| row.prev.is_some());
        let lacks_references = continues_streams && rewritten.is_none();
        let trailer = Trailer {
            version: Version::LATEST,
            head,
            rewritten,
            rows: rows.len() as u32,
            blocks: blocks.len() as u32,
            records_at,
            records_bytes: records.len() as u32,
            records_crc: crc32c(records),
            references_bytes: rows.iter().map(|row| row.references.encoded().len() as u32).sum(),
            lacks_references,
            root_crc: crc32c(&body[root_at..]),
        };
        body.extend_from_slice(&trailer.encode());
        let hash = hash(&body);
        Packed { body: body.into(), hash, rows }
    }
}

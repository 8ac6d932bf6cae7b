//! The blocks of an object in memory, for readers that continue after damage. Must not keep decoded records: they can
//! be a thousand times as large as the object.

use std::ops::Range;

use bytes::Bytes;
use ursula_cold::pack::{Block, Pack, PackId, Row, Version};
use ursula_cold::store::StoreError;
use ursula_common::{Offset, Record, StreamId};

use crate::history::buffered::BufferedObject;

/// An object, and the blocks that its undamaged tables name.
pub struct Blocks {
    object: BufferedObject,
    pack: Pack,
    /// In the order of streams and offsets.
    entries: Vec<Entry>,
}

/// Consecutive records of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Piece {
    /// The stream.
    pub stream: StreamId,
    /// The first offset.
    pub start: Offset,
    /// The offset after the last record.
    pub end: Offset,
    /// The records; none if an operator has accepted their loss.
    pub records: Vec<Record>,
}

/// A block with a correct checksum, which is not decoded.
pub struct StoredBlock {
    /// Its stream.
    pub stream: StreamId,
    /// That of its pack.
    pub version: Version,
    /// Its position and its time.
    pub block: Block,
    /// The offset after its last record.
    pub end: Offset,
    /// As they are stored.
    pub bytes: Bytes,
}

impl StoredBlock {
    /// The position in the block of the record with a byte of it.
    pub fn record_start(&self, at: u64) -> u64 {
        if at == 0 || self.block.is_gap() {
            return at;
        }

        let records = self.block.decode(&self.bytes).unwrap_or_default();
        let ends = records.iter().scan(0, |end, record| {
            *end += record.data.len() as u64;
            Some(*end)
        });
        ends.take_while(|end| *end <= at).last().unwrap_or(0)
    }
}

struct Entry {
    stream: StreamId,
    block: Block,
    /// The start of the next known block of the stream, or the end of its row.
    end_max: Offset,
}

/// The page of block positions that was read last. Many rows share one.
#[derive(Default)]
struct BlockPage {
    number: Option<usize>,
    blocks: Vec<Block>,
}

impl Blocks {
    /// Reads the tables of an object, and adds their damage to `errors`. `None` if the object cannot be opened.
    pub async fn open(id: PackId, body: Bytes, errors: &mut Vec<StoreError>) -> Option<Blocks> {
        let bytes = body.len() as u64;
        let object = BufferedObject::new(id.name(), body);
        let pack = match Pack::open_sized(&object, id, bytes).await {
            Ok(pack) => pack,
            Err(error) => {
                errors.push(error);
                return None;
            }
        };
        let mut blocks = Blocks { object, pack, entries: Vec::new() };
        let mut positions = BlockPage::default();
        for page in 0..blocks.pack.pages() {
            match blocks.pack.rows(&blocks.object, page).await {
                Ok(rows) => {
                    for row in &rows {
                        blocks.add_row(row, &mut positions, errors).await;
                    }
                }
                Err(error) => errors.push(error),
            }
        }
        Some(blocks)
    }

    /// The undamaged blocks of an object, and whether these are all.
    pub async fn stored(id: PackId, body: Bytes) -> (Vec<StoredBlock>, bool) {
        let mut errors = Vec::new();
        let Some(blocks) = Blocks::open(id, body, &mut errors).await else { return (Vec::new(), false) };
        let has_all_tables = errors.is_empty();

        let mut stored = Vec::with_capacity(blocks.count());
        for index in 0..blocks.count() {
            stored.extend(blocks.stored_block(index, has_all_tables).await.ok());
        }

        let is_whole = has_all_tables && stored.len() == blocks.count();
        (stored, is_whole)
    }

    async fn stored_block(&self, index: usize, has_all_tables: bool) -> Result<StoredBlock, StoreError> {
        let Entry { stream, block, end_max } = self.entries[index];
        let bytes = self.pack.stored_block(&self.object, &block).await?;

        // With damaged tables, the next known block may not be the next one.
        let end = if has_all_tables { end_max } else { self.decode(index).await?.end };
        Ok(StoredBlock { stream, version: self.pack.version(), block, end, bytes })
    }

    async fn add_row(&mut self, row: &Row, positions: &mut BlockPage, errors: &mut Vec<StoreError>) {
        for page in row.pages() {
            if positions.number != Some(page) {
                match self.pack.places(&self.object, page).await {
                    Ok(blocks) => *positions = BlockPage { number: Some(page), blocks },
                    Err(error) => {
                        errors.push(error);
                        continue;
                    }
                }
            }
            for block in row.own(page, &positions.blocks) {
                let previous = self.entries.last_mut().filter(|entry| entry.stream == row.stream);
                let is_in_order = previous.as_ref().is_none_or(|previous| previous.block.start < block.start);
                if !is_in_order || !(row.start..row.end).contains(&block.start) {
                    errors.push(self.inconsistent());
                    continue;
                }
                if let Some(previous) = previous {
                    previous.end_max = block.start;
                }
                self.entries.push(Entry { stream: row.stream, block: *block, end_max: row.end });
            }
        }
    }

    /// The number of blocks.
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    /// Whether records can have buffers of their own. Otherwise they share that of the object.
    pub fn is_compressed(&self) -> bool {
        self.pack.version() >= Version::V3
    }

    /// Forgets the blocks of other streams.
    pub fn retain(&mut self, is_wanted: impl Fn(StreamId) -> bool) {
        self.entries.retain(|entry| is_wanted(entry.stream));
    }

    /// The index of the only block that can contain an offset.
    pub(crate) fn find(&self, stream: StreamId, at: Offset) -> Option<usize> {
        let after = self.entries.partition_point(|entry| (entry.stream, entry.block.start) <= (stream, at));
        let index = after.checked_sub(1)?;
        let entry = &self.entries[index];
        (entry.stream == stream && at < entry.end_max).then_some(index)
    }

    /// The indexes of the blocks that begin after the start of a range, and before its end.
    pub(crate) fn beginning_within(&self, stream: StreamId, range: Range<Offset>) -> Range<usize> {
        let first = self.entries.partition_point(|entry| (entry.stream, entry.block.start) <= (stream, range.start));
        first..self.entries.partition_point(|entry| (entry.stream, entry.block.start) < (stream, range.end))
    }

    /// The records of a block.
    ///
    /// # Errors
    /// If it is damaged.
    pub async fn decode(&self, index: usize) -> Result<Piece, StoreError> {
        let Entry { stream, block, end_max } = &self.entries[index];
        if block.is_gap() {
            return Ok(Piece { stream: *stream, start: block.start, end: *end_max, records: Vec::new() });
        }

        let records = self.pack.block(&self.object, block).await?;
        let bytes = records.iter().map(|record| record.data.len() as u64).sum();
        let end = block.start.checked_add(bytes).filter(|end| end <= end_max).ok_or_else(|| self.inconsistent())?;
        Ok(Piece { stream: *stream, start: block.start, end, records })
    }

    fn inconsistent(&self) -> StoreError {
        StoreError::Damaged { name: self.pack.head().id.name(), reason: "its rows are inconsistent".to_owned() }
    }
}

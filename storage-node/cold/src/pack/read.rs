//! Reads packs part by part. Verifies the checksum of each part before it is used.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;
use crc32c::crc32c;
use ursula_common::limits::APPEND_BYTES_MAX;
use ursula_common::{Millis, Offset, Record, StreamId};

use super::format::{
    CRC_BYTES, PAGE_ROWS, RootEntry, START_BYTES, TRAILER_BYTES, Trailer, checked, decode_block_row, decode_root,
    decode_rows, pages,
};
use super::{BLOCK_BYTES, Block, Head, PackId, Row, Version};
use crate::store::{Body, Name, Store, StoreError};

/// The bytes that are read together with the trailer: the whole index of a small pack.
const TAIL_BYTES: u64 = 32 << 10;

/// No block is larger: payload that does not end it, the largest record, and for each record at most 13 bytes for its length
/// and its time.
const BLOCK_BYTES_MAX: usize = 16 * BLOCK_BYTES + APPEND_BYTES_MAX;

/// A pack in a store. Cheap to clone. Keeps the first stream of each page of rows and the end of the object in
/// memory.
#[derive(Debug, Clone)]
pub struct Pack(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    name: Name,
    trailer: Trailer,
    root: Vec<RootEntry>,
    /// The end of the object, not verified yet.
    tail: Bytes,
}

impl Pack {
    /// Opens a pack.
    ///
    /// # Errors
    /// If the store cannot give it, or it is not the pack that its name says.
    pub async fn open(store: &dyn Store, id: PackId) -> Result<Pack, StoreError> {
        let bytes = store.size(&id.name()).await?;
        Pack::open_sized(store, id, bytes).await
    }

    /// Opens a pack of known size with one read, or two if it has very many streams.
    ///
    /// # Errors
    /// If the store cannot give it, or it is not the pack that its name says.
    pub async fn open_sized(store: &dyn Store, id: PackId, bytes: u64) -> Result<Pack, StoreError> {
        let name = id.name();
        if bytes < TRAILER_BYTES as u64 {
            return Err(damaged(&name, "it is too short"));
        }
        let tail = store.get(&name, bytes - bytes.min(TAIL_BYTES)..bytes).await?;
        let trailer = tail.len().checked_sub(TRAILER_BYTES).map(|at| Trailer::decode(&tail[at..]));
        let trailer = trailer.unwrap_or_else(|| Err("it is too short".to_owned()));
        let trailer = trailer.map_err(|reason| damaged(&name, &reason))?;
        if trailer.head.id != id {
            return Err(damaged(&name, &format!("it says that it is {}", trailer.head.id)));
        }
        if trailer.bytes() != bytes || trailer.records_at < START_BYTES as u32 {
            return Err(damaged(&name, "its parts have other lengths than it says"));
        }
        let mut pack = Inner { name, trailer, root: Vec::new(), tail };
        let root = pack.part(store, trailer.root_at()..bytes - TRAILER_BYTES as u64).await?;
        if crc32c(&root) != trailer.root_crc {
            return Err(damaged(&pack.name, "the list of its pages is damaged"));
        }
        pack.root =
            decode_root(&trailer, &root).ok_or_else(|| damaged(&pack.name, "the list of its pages is invalid"))?;
        Ok(Pack(Arc::new(pack)))
    }

    /// The head of the pack.
    pub fn head(&self) -> &Head {
        &self.0.trailer.head
    }

    /// When the object was written. If a merged object does not record that, it is the time of its last pack.
    pub fn written(&self) -> Millis {
        self.0.trailer.rewritten.unwrap_or(self.head().made)
    }

    /// Its format.
    pub fn version(&self) -> Version {
        self.0.trailer.version
    }

    /// Whether a merge would add [`References`](super::References) to rows of a pack of version 3.
    pub fn lacks_references(&self) -> bool {
        self.0.trailer.lacks_references
    }

    /// The position after its last block.
    pub(crate) fn blocks_end(&self) -> u64 {
        self.0.trailer.records_at.into()
    }

    /// Its size in memory.
    pub(crate) fn weight(&self) -> usize {
        self.0.tail.len() + size_of_val(&self.0.root[..])
    }

    /// The number of streams with bytes in it.
    pub fn streams(&self) -> u32 {
        self.0.trailer.rows
    }

    /// The size of the metadata of its streams.
    pub fn metadata_bytes(&self) -> u64 {
        self.0.trailer.blocks_at() - u64::from(self.0.trailer.records_at)
    }

    /// The size of the object.
    pub fn bytes(&self) -> u64 {
        self.0.trailer.bytes()
    }

    /// The encoded state of its streams.
    ///
    /// # Errors
    /// If the store cannot give them, or they are damaged.
    pub async fn records(&self, store: &dyn Store) -> Result<Bytes, StoreError> {
        let Trailer { records_at, records_crc, .. } = self.0.trailer;
        let range = u64::from(records_at)..self.0.trailer.blocks_at();
        let records = self.0.part(store, range).await?;
        if crc32c(&records) != records_crc {
            return Err(self.damaged("the records of its streams are damaged"));
        }
        Ok(records)
    }

    /// The row of a stream, if the pack has one: one read.
    ///
    /// # Errors
    /// If the store cannot give it, or it is damaged.
    pub async fn row(&self, store: &dyn Store, stream: StreamId) -> Result<Option<Row>, StoreError> {
        let Some(page) = self.page_of(stream) else { return Ok(None) };
        Ok(Row::of(&self.rows(store, page).await?, stream))
    }

    /// The page of rows that can contain a stream.
    pub(crate) fn page_of(&self, stream: StreamId) -> Option<usize> {
        self.0.root.partition_point(|entry| entry.first <= stream).checked_sub(1)
    }

    /// The number of pages of rows, for [`Pack::rows`].
    pub fn pages(&self) -> usize {
        pages(self.0.trailer.rows)
    }

    /// A page of rows: one read.
    ///
    /// # Errors
    /// If the store cannot give it, or it is damaged.
    pub async fn rows(&self, store: &dyn Store, page: usize) -> Result<Vec<Row>, StoreError> {
        let bytes = self.page(store, self.rows_range(page)).await?;
        self.rows_of(page, &bytes)
    }

    /// Where a page of rows is.
    fn rows_range(&self, page: usize) -> Range<u64> {
        let Inner { trailer, root, .. } = &*self.0;
        let references_before =
            |page: usize| u64::from(root.get(page).map_or(trailer.references_bytes, |entry| entry.references_before));
        let rows = page_range(trailer.rows_at(), trailer.rows, trailer.version.row_bytes(), page);
        rows.start + references_before(page)..rows.end + references_before(page + 1)
    }

    /// All rows: one read.
    ///
    /// # Errors
    /// If the store cannot give them, or they are damaged.
    pub async fn all_rows(&self, store: &dyn Store) -> Result<Vec<Row>, StoreError> {
        let trailer = &self.0.trailer;
        let mut rows = Vec::with_capacity(trailer.rows as usize);
        if trailer.rows > 0 {
            let table = self.0.part(store, trailer.rows_at()..trailer.root_at()).await?;
            for page in 0..self.pages() {
                let Range { start, end } = self.rows_range(page);
                let bytes = table.get((start - trailer.rows_at()) as usize..(end - trailer.rows_at()) as usize);
                let bytes = bytes.and_then(checked).ok_or_else(|| self.damaged("a page of its rows is damaged"))?;
                rows.extend(self.rows_of(page, bytes)?);
            }
        }
        Ok(rows)
    }

    fn rows_of(&self, page: usize, bytes: &[u8]) -> Result<Vec<Row>, StoreError> {
        let trailer = &self.0.trailer;
        let is_sound = |row: &Row| {
            let end = row.first_block.checked_add(row.blocks);
            let has_blocks = row.blocks > 0 && end.is_some_and(|end| end <= trailer.blocks);
            row.start < row.end && has_blocks && row.last_block.is_none_or(|block| self.is_sound(&block))
        };
        decode_rows(trailer, page_rows(trailer.rows, page), bytes)
            .filter(|rows| rows.is_sorted_by(|row, next| row.stream < next.stream))
            .filter(|rows| rows.iter().all(is_sound))
            .ok_or_else(|| self.damaged("its rows are invalid"))
    }

    fn is_sound(&self, block: &Block) -> bool {
        let has_valid_size = block.bytes <= block.decoded_bytes && block.decoded_bytes() <= BLOCK_BYTES_MAX;
        has_valid_size && block.range().end <= self.blocks_end()
    }

    /// The blocks of a row that begin with the one at `from`, at most those in one page: one read. Empty past the
    /// end.
    ///
    /// # Errors
    /// If the store cannot give them, or they are damaged.
    pub async fn blocks(&self, store: &dyn Store, row: &Row, from: Offset) -> Result<Vec<Block>, StoreError> {
        if from >= row.end {
            return Ok(Vec::new());
        }
        let (mut low, mut high) = row.pages().into_inner();
        // Binary search for the last page whose first block of this row begins at or before `from`.
        let mut places = self.places(store, low).await?;
        while low < high {
            let middle = (low + high).div_ceil(2);
            let found = self.places(store, middle).await?;
            match row.own(middle, &found).first().is_some_and(|first| first.start <= from) {
                true => (low, places) = (middle, found),
                false => high = middle - 1,
            }
        }
        Ok(Block::from_offset(row.own(low, &places), from).to_vec())
    }

    /// All blocks of a row in one of its pages of block positions: one read.
    ///
    /// # Errors
    /// If the store cannot give them, or they are damaged.
    pub async fn blocks_in(&self, store: &dyn Store, row: &Row, page: usize) -> Result<Vec<Block>, StoreError> {
        Ok(row.own(page, &self.places(store, page).await?).to_vec())
    }

    /// A page of block positions of all streams: one read.
    ///
    /// # Errors
    /// If the store cannot give it, or it is damaged.
    pub async fn places(&self, store: &dyn Store, page: usize) -> Result<Vec<Block>, StoreError> {
        let trailer = &self.0.trailer;
        let (version, row_bytes) = (trailer.version, trailer.version.block_row_bytes());
        let bytes = self.page(store, page_range(trailer.blocks_at(), trailer.blocks, row_bytes, page)).await?;
        let decode = |row| decode_block_row(version, trailer.head.made, row);
        let blocks: Vec<Block> = bytes.chunks_exact(row_bytes).map(decode).collect();
        match blocks.iter().all(|block| self.is_sound(block)) {
            true => Ok(blocks),
            false => Err(self.damaged("the positions of its blocks are invalid")),
        }
    }

    /// The records of a block: one read.
    ///
    /// # Errors
    /// If the store cannot give them, or they are damaged.
    pub async fn block(&self, store: &dyn Store, block: &Block) -> Result<Vec<Record>, StoreError> {
        let bytes = self.stored_block(store, block).await?;
        block.decode(&bytes).ok_or_else(|| self.damaged(&format!("the block at {} is invalid", block.at)))
    }

    /// The verified bytes of a block, as they are stored: one read.
    ///
    /// # Errors
    /// If the store cannot give them, or they are damaged.
    pub async fn stored_block(&self, store: &dyn Store, block: &Block) -> Result<Bytes, StoreError> {
        if block.is_gap() {
            return Ok(Bytes::new());
        }

        let Range { start, end } = block.range();
        let bytes = self.get(store, start..end).await?;
        if !block.is(&bytes) {
            return Err(self.damaged(&format!("its bytes from {start} to {end} have a wrong checksum")));
        }
        Ok(bytes)
    }

    /// Unverified bytes of the object.
    ///
    /// # Errors
    /// If the store cannot give them.
    pub(crate) async fn get(&self, store: &dyn Store, range: Range<u64>) -> Result<Bytes, StoreError> {
        store.get(&self.0.name, range).await
    }

    /// Unverified bytes of the object, as a stream of chunks.
    ///
    /// # Errors
    /// If the store cannot give them.
    pub(crate) async fn stream<'a>(&'a self, store: &'a dyn Store, range: Range<u64>) -> Result<Body<'a>, StoreError> {
        store.stream(&self.0.name, range).await
    }

    async fn page(&self, store: &dyn Store, range: Range<u64>) -> Result<Bytes, StoreError> {
        let at = range.start;
        // The bytes that came with the trailer may have been damaged in transit.
        let near = self.0.near(&range);
        if let Some(bytes) = near.as_ref().filter(|bytes| checked(bytes).is_some()) {
            return Ok(bytes.slice(..bytes.len() - CRC_BYTES));
        }
        let bytes = self.get(store, range).await?;
        match checked(&bytes) {
            Some(body) => Ok(bytes.slice_ref(body)),
            None => Err(self.damaged(&format!("the table at {at} is damaged"))),
        }
    }

    /// An error with the reason why the object is damaged.
    pub(crate) fn damaged(&self, reason: &str) -> StoreError {
        damaged(&self.0.name, reason)
    }
}

impl Inner {
    /// A part, which can be empty.
    async fn part(&self, store: &dyn Store, range: Range<u64>) -> Result<Bytes, StoreError> {
        match self.near(&range) {
            Some(bytes) => Ok(bytes),
            None => store.get(&self.name, range).await,
        }
    }

    /// A part that was read together with the trailer.
    fn near(&self, range: &Range<u64>) -> Option<Bytes> {
        let tail_at = self.trailer.bytes() - self.tail.len() as u64;
        let start = range.start.checked_sub(tail_at)? as usize;
        let end = start + (range.end - range.start) as usize;
        (end <= self.tail.len()).then(|| self.tail.slice(start..end))
    }
}

impl Row {
    /// The row of a stream in a page of rows.
    pub(crate) fn of(rows: &[Row], stream: StreamId) -> Option<Row> {
        rows.binary_search_by_key(&stream, |row| row.stream).ok().map(|at| rows[at].clone())
    }

    /// Its last block, if the row itself has the position.
    pub(crate) fn last_block(&self) -> Option<Block> {
        self.last_block
    }

    /// The commit time of its last record, if the row itself has that.
    pub fn last_time(&self) -> Option<Millis> {
        self.last_block.map(|block| block.time)
    }

    /// Its block, unless it has other blocks.
    pub(crate) fn only_block(&self) -> Option<Block> {
        self.last_block.filter(|_| self.blocks == 1)
    }

    /// The size of its records in the object. `before` is the row before it there.
    pub fn stored_bytes(&self, before: Option<&Row>) -> u64 {
        let blocks_end = |row: &Row| Some(row.last_block?.range().end);
        match blocks_end(self) {
            Some(end) => end.saturating_sub(before.and_then(blocks_end).unwrap_or(START_BYTES as u64)),
            None => self.end.0 - self.start.0,
        }
    }

    /// The pages with the positions of its blocks.
    pub fn pages(&self) -> RangeInclusive<usize> {
        self.first_block as usize / PAGE_ROWS..=(self.first_block + self.blocks - 1) as usize / PAGE_ROWS
    }

    /// Its own blocks in a page of block positions.
    pub fn own<'a>(&self, page: usize, places: &'a [Block]) -> &'a [Block] {
        let within = |block: u32| (block as usize).saturating_sub(page * PAGE_ROWS).min(places.len());
        &places[within(self.first_block)..within(self.first_block + self.blocks)]
    }
}

impl Block {
    /// Of consecutive blocks, the one that contains an offset and all later ones.
    pub(crate) fn from_offset(blocks: &[Block], at: Offset) -> &[Block] {
        &blocks[blocks.partition_point(|block| block.start <= at).saturating_sub(1)..]
    }

    /// Its range in the object.
    pub(crate) fn range(&self) -> Range<u64> {
        u64::from(self.at)..u64::from(self.at) + u64::from(self.bytes)
    }

    /// Whether the checksum of these bytes is correct.
    pub(crate) fn is(&self, bytes: &[u8]) -> bool {
        bytes.len() == self.bytes as usize && crc32c(bytes) == self.crc
    }
}

/// The entries in one page of a table with `rows` of them.
fn page_rows(rows: u32, page: usize) -> usize {
    (rows as usize).saturating_sub(page * PAGE_ROWS).min(PAGE_ROWS)
}

/// Where a page is in a table whose entries have the same size.
fn page_range(table_at: u64, rows: u32, row_bytes: usize, page: usize) -> Range<u64> {
    let at = table_at + (page * (PAGE_ROWS * row_bytes + CRC_BYTES)) as u64;
    at..at + (page_rows(rows, page) * row_bytes + CRC_BYTES) as u64
}

fn damaged(name: &Name, reason: &str) -> StoreError {
    StoreError::Damaged { name: name.clone(), reason: reason.to_owned() }
}

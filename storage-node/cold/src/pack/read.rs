//! Reads packs part by part. Verifies the checksum of each part before it is used.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;
use crc32c::crc32c;
use ursula_common::limits::APPEND_BYTES_MAX;
use ursula_common::{Millis, Offset, Record, StreamId};

use super::format::{
    CRC_BYTES, PAGE_ROWS, ROOT_ENTRY_BYTES, ROW_BYTES, START_BYTES, TRAILER_BYTES, Trailer, checked, decode_block_row,
    decode_row, number64, pages,
};
use super::{BLOCK_BYTES, Block, Head, PackId, Row, Version};
use crate::store::{Body, Name, Store, StoreError};

/// The bytes that are read together with the trailer: all tables of a small pack.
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
    /// The first stream of each page of rows.
    root: Vec<StreamId>,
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
        pack.root = root.chunks_exact(ROOT_ENTRY_BYTES).map(|entry| StreamId(number64(entry, 0))).collect();
        Ok(Pack(Arc::new(pack)))
    }

    /// The head of the pack.
    pub fn head(&self) -> &Head {
        &self.0.trailer.head
    }

    /// When the object was written. For a merged object of an earlier version this is the time of its last pack.
    pub fn written(&self) -> Millis {
        self.0.trailer.rewritten.unwrap_or(self.head().made)
    }

    /// Its format.
    pub fn version(&self) -> Version {
        self.0.trailer.version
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
        self.0.root.partition_point(|first| *first <= stream).checked_sub(1)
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
        let trailer = &self.0.trailer;
        let bytes = self.page(store, trailer.rows_at(), trailer.rows, ROW_BYTES, page).await?;
        self.rows_of(&bytes)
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
            for page in table.chunks(PAGE_ROWS * ROW_BYTES + CRC_BYTES) {
                let page = checked(page).ok_or_else(|| self.damaged("a page of its rows is damaged"))?;
                rows.extend(self.rows_of(page)?);
            }
        }
        Ok(rows)
    }

    fn rows_of(&self, page: &[u8]) -> Result<Vec<Row>, StoreError> {
        let trailer = &self.0.trailer;
        let rows: Vec<Row> = page.chunks_exact(ROW_BYTES).map(decode_row).collect();
        let is_sound = |row: &Row| {
            let end = row.first_block.checked_add(row.blocks);
            row.start < row.end && row.blocks > 0 && end.is_some_and(|end| end <= trailer.blocks)
        };
        let in_order = rows.windows(2).all(|pair| pair[0].stream < pair[1].stream);
        match in_order && rows.iter().all(is_sound) {
            true => Ok(rows),
            false => Err(self.damaged("its rows are invalid")),
        }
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
        Ok(row.own(low, &places)[row.position(low, &places, from)..].to_vec())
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
        let bytes = self.page(store, trailer.blocks_at(), trailer.blocks, row_bytes, page).await?;
        let decode = |row| decode_block_row(version, trailer.head.made, row);
        let blocks: Vec<Block> = bytes.chunks_exact(row_bytes).map(decode).collect();
        let is_sound = |block: &Block| {
            let range = block.range();
            block.bytes as usize <= BLOCK_BYTES_MAX && range.end <= u64::from(trailer.records_at)
        };
        match blocks.iter().all(is_sound) {
            true => Ok(blocks),
            false => Err(self.damaged("the positions of its blocks are invalid")),
        }
    }

    /// The records of a block: one read.
    ///
    /// # Errors
    /// If the store cannot give them, or they are damaged.
    pub async fn block(&self, store: &dyn Store, block: &Block) -> Result<Vec<Record>, StoreError> {
        let Range { start, end } = block.range();
        let bytes = self.get(store, start..end).await?;
        if !block.is(&bytes) {
            return Err(self.damaged(&format!("its bytes from {start} to {end} have a wrong checksum")));
        }
        block.split(&bytes).ok_or_else(|| self.damaged(&format!("the block at {start} is invalid")))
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

    async fn page(
        &self,
        store: &dyn Store,
        table_at: u64,
        rows: u32,
        row_bytes: usize,
        page: usize,
    ) -> Result<Bytes, StoreError> {
        let own = (rows as usize).saturating_sub(page * PAGE_ROWS).min(PAGE_ROWS);
        let at = table_at + (page * (PAGE_ROWS * row_bytes + CRC_BYTES)) as u64;
        let range = at..at + (own * row_bytes + CRC_BYTES) as u64;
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
        rows.binary_search_by_key(&stream, |row| row.stream).ok().map(|at| rows[at])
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

    /// The index of its own block in a page that contains an offset.
    pub(crate) fn position(&self, page: usize, places: &[Block], at: Offset) -> usize {
        self.own(page, places).partition_point(|block| block.start <= at).saturating_sub(1)
    }
}

impl Block {
    /// Its range in the object.
    pub(crate) fn range(&self) -> Range<u64> {
        u64::from(self.at)..u64::from(self.at) + u64::from(self.bytes)
    }

    /// Whether the checksum of these bytes is correct.
    pub(crate) fn is(&self, bytes: &[u8]) -> bool {
        bytes.len() == self.bytes as usize && crc32c(bytes) == self.crc
    }
}

fn damaged(name: &Name, reason: &str) -> StoreError {
    StoreError::Damaged { name: name.clone(), reason: reason.to_owned() }
}

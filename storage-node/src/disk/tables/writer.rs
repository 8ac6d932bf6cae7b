//! Writes one table from its first key to its last, in bounded memory. A small table stays in memory until a checkpoint needs it.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use prost::encoding::encode_varint;
use ursula_common::Millis;
use ursula_stream_core::filter_key;
use ursula_wal::PacedWriter;

use super::block::{BlockBuilder, Value};
use super::store::TableFile;
use super::table::{Backing, Span, kind};
use super::{Table, TableStore, filter};
use crate::disk::sections;

/// Collects the entries of a table.
pub(super) struct Writer {
    output: TableOutput,
    block_bytes: usize,
    data: BlockBuilder,
    index: BlockBuilder,
    root: BlockBuilder,
    /// For the filter of the current part.
    hashes: Vec<u64>,
    time: Millis,
    entries: u64,
    tombstones: u64,
}

/// Takes the bytes of a table.
pub(crate) struct TableOutput {
    store: Arc<TableStore>,
    buffer: Vec<u8>,
    /// The size of what came before the buffer. It is in `pieces`, or else in `file`.
    flushed: u64,
    pieces: Vec<(u64, Bytes)>,
    file: Option<(Arc<TableFile>, PacedWriter)>,
    /// The bytes are only counted.
    is_dry_run: bool,
}

impl Writer {
    pub(super) fn new(store: Arc<TableStore>, time: Millis) -> Writer {
        let (block_bytes, [data, index, root]) = (store.shared.sizes.block_bytes, Default::default());
        Writer {
            output: TableOutput::new(store),
            block_bytes,
            data,
            index,
            root,
            hashes: Vec::new(),
            time,
            entries: 0,
            tombstones: 0,
        }
    }

    /// A new writer that only counts bytes. It must not be finished.
    pub(super) fn dry_run(&self) -> Writer {
        let mut writer = Writer::new(self.output.store.clone(), self.time);
        writer.output.is_dry_run = true;
        writer
    }

    /// The size of the table so far, without its last filter.
    pub(super) fn bytes(&self) -> u64 {
        let pending = [&self.output.buffer, &self.data.bytes, &self.index.bytes, &self.root.bytes];
        self.output.flushed + pending.iter().map(|bytes| bytes.len() as u64).sum::<u64>()
    }

    /// Keys must ascend.
    pub(super) fn add(&mut self, key: &[u8], value: Value<'_>) -> io::Result<()> {
        self.data.add(key, value);
        self.hashes.extend(filter_key(key).map(filter::hash));
        self.entries += 1;
        self.tombstones += u64::from(value.bytes.is_none());
        if self.data.bytes.len() >= self.block_bytes {
            self.end_block()?;
        }
        if self.index.bytes.len() >= self.block_bytes { self.end_part() } else { Ok(()) }
    }

    /// `None` without entries.
    pub(super) fn finish(mut self) -> io::Result<Option<Arc<Table>>> {
        if self.entries == 0 {
            return Ok(None);
        }
        if !self.data.bytes.is_empty() {
            self.end_block()?;
        }
        if !self.index.bytes.is_empty() {
            self.end_part()?;
        }
        let mut root = Vec::new();
        [self.time.0, self.entries, self.tombstones].into_iter().for_each(|number| encode_varint(number, &mut root));
        root.extend_from_slice(&self.root.bytes);
        let root = self.output.section(kind::ROOT, &root)?;
        self.output.finish(root.at).map(Some)
    }

    fn end_block(&mut self) -> io::Result<()> {
        let Span { at, bytes } = self.output.section(kind::DATA, &self.data.bytes)?;
        self.index.add_numbers(&self.data.last, &[at, bytes]);
        self.data.bytes.clear();
        Ok(())
    }

    fn end_part(&mut self) -> io::Result<()> {
        let index = self.output.section(kind::INDEX, &self.index.bytes)?;
        let filter = self.output.section(kind::FILTER, &filter::build(&self.hashes))?;
        self.root.add_numbers(&self.index.last, &[index.at, index.bytes, filter.bytes]);
        self.index.bytes.clear();
        self.hashes.clear();
        Ok(())
    }
}

impl TableOutput {
    pub(crate) fn new(store: Arc<TableStore>) -> TableOutput {
        TableOutput { store, buffer: Vec::new(), flushed: 0, pieces: Vec::new(), file: None, is_dry_run: false }
    }

    /// Adds what [`Table::verified`] has returned on another node. Blocks.
    ///
    /// # Errors
    /// If the disk fails.
    pub(crate) fn put(&mut self, sections: &[u8]) -> io::Result<()> {
        self.buffer.extend_from_slice(sections);
        self.flush()
    }

    /// The table, which is synced if it is in a file. Blocks.
    ///
    /// # Errors
    /// If the disk fails, or if there is no root at that position.
    pub(crate) fn finish(mut self, root_at: u64) -> io::Result<Arc<Table>> {
        self.store_buffer()?;
        let backing = match self.file {
            Some((file, writer)) => writer.finish().map(|_| Backing::File(file))?,
            None => Backing::Memory(self.pieces.into()),
        };
        Table::new(self.store, backing, root_at, self.flushed).map(Arc::new)
    }

    fn section(&mut self, kind: u8, body: &[u8]) -> io::Result<Span> {
        if self.buffer.len() >= self.store.shared.sizes.section_bytes {
            self.flush()?;
        }
        let start = self.buffer.len();
        sections::put(&mut self.buffer, kind, body);
        Ok(Span { at: self.flushed + start as u64, bytes: (self.buffer.len() - start) as u64 })
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.file.is_none() && self.pieces.is_empty() && self.store.uses_files() && !self.is_dry_run {
            let file = self.store.create_file()?;
            self.file = Some((file.clone(), PacedWriter::new(file.file.clone())));
        }
        self.store_buffer()
    }

    fn store_buffer(&mut self) -> io::Result<()> {
        match &mut self.file {
            Some((file, writer)) => {
                writer.put(&self.buffer)?;
                self.store.set_written(file, self.flushed + self.buffer.len() as u64);
                self.store.shared.count(|metrics| &metrics.written_bytes, self.buffer.len() as u64);
            }
            None if self.is_dry_run => {}
            None => self.pieces.push((self.flushed, Bytes::copy_from_slice(&self.buffer))),
        }
        self.flushed += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }
}

//! Reads one table, which is in memory or in a file. A table is some parts and a root. Each part has blocks of entries, an index of
//! these, and a filter. Only the root stays in memory.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use parking_lot::RwLock;
use prost::Message;
use ursula_common::Millis;
use ursula_wal::PacedWriter;

use super::block::{self, BlockReader};
use super::store::TableFile;
use super::{TableStore, damaged, filter};
use crate::disk::sections;

/// Persisted: the kind of a section.
pub(super) mod kind {
    pub(in super::super) const DATA: u8 = 1;
    pub(in super::super) const INDEX: u8 = 2;
    pub(in super::super) const FILTER: u8 = 3;
    pub(in super::super) const ROOT: u8 = 4;
}

/// The bytes of a section beside its body.
const FRAME_BYTES: u64 = (sections::HEAD_BYTES + sections::CRC_BYTES) as u64;

/// A table in a file, as a checkpoint names it. Persisted.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct TableRef {
    #[prost(uint64, tag = "1")]
    pub(crate) number: u64,
    #[prost(uint64, tag = "2")]
    pub(super) bytes: u64,
    #[prost(uint64, tag = "3")]
    pub(super) root_at: u64,
}

/// An immutable table.
pub(crate) struct Table {
    store: Arc<TableStore>,
    /// Its number in the cache.
    id: u64,
    backing: RwLock<Backing>,
    root: Span,
    pub(super) parts: Vec<Part>,
    time: Millis,
    pub(super) entries: u64,
    pub(super) tombstones: u64,
    pub(super) is_merging: AtomicBool,
}

/// Where the bytes of a table are.
#[derive(Clone)]
pub(super) enum Backing {
    /// Pieces of whole sections, with their positions.
    Memory(Arc<[(u64, Bytes)]>),
    File(Arc<TableFile>),
}

/// Some thousand adjacent entries.
pub(super) struct Part {
    pub(super) last: Box<[u8]>,
    index: Span,
    filter: Span,
}

/// The position and the length of a section.
#[derive(Debug, Clone, Copy)]
pub(super) struct Span {
    pub(super) at: u64,
    pub(super) bytes: u64,
}

impl Table {
    pub(super) fn open(store: &Arc<TableStore>, file: TableRef) -> io::Result<Table> {
        Table::new(store.clone(), Backing::File(store.open_file(file)?), file.root_at, file.bytes)
    }

    /// Reads the root.
    pub(super) fn new(store: Arc<TableStore>, backing: Backing, root_at: u64, bytes: u64) -> io::Result<Table> {
        let (id, root) = (store.shared.new_id(), Span { at: root_at, bytes: bytes.saturating_sub(root_at) });
        let (backing, parts, is_merging) = (backing.into(), Vec::new(), false.into());
        let mut table =
            Table { store, id, backing, root, parts, time: Millis(0), entries: 0, tombstones: 0, is_merging };
        let body = table.read(root, kind::ROOT)?;
        let mut rest = &body[..];
        let [time, entries, tombstones] = block::numbers(&mut rest)?;
        (table.time, table.entries, table.tombstones) = (Millis(time), entries, tombstones);
        let mut parts = BlockReader::new(body.slice_ref(rest));
        while parts.advance()? {
            let [at, index, filter] = parts.numbers()?;
            let (index, filter) = (Span { at, bytes: index }, Span { at: at.saturating_add(index), bytes: filter });
            table.parts.push(Part { last: parts.key.as_slice().into(), index, filter });
        }
        Ok(table)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.root.at + self.root.bytes
    }

    pub(crate) fn root_at(&self) -> u64 {
        self.root.at
    }

    /// See [`Changes::time`](ursula_stream_core::Changes::time).
    pub(super) fn time(&self) -> Millis {
        self.time
    }

    /// The number of its file; `None` while it is in memory.
    pub(crate) fn number(&self) -> Option<u64> {
        match &*self.backing.read() {
            Backing::Memory(_) => None,
            Backing::File(file) => Some(file.number),
        }
    }

    /// Moves it to a file, unless it is in one.
    pub(super) fn save(&self) -> io::Result<TableRef> {
        let backing = self.backing.read().clone();
        let file = match backing {
            Backing::File(file) => file,
            Backing::Memory(pieces) => {
                let file = self.store.create_file()?;
                let mut writer = PacedWriter::new(file.file.clone());
                pieces.iter().try_for_each(|(_, piece)| writer.put(piece))?;
                self.store.shared.count(|metrics| &metrics.written_bytes, writer.finish()?);
                *self.backing.write() = Backing::File(file.clone());
                file
            }
        };
        Ok(TableRef { number: file.number, bytes: self.bytes(), root_at: self.root.at })
    }

    /// The number of the part that has or would have a key; the number of parts after the last key.
    pub(super) fn part_of(&self, key: &[u8]) -> usize {
        self.parts.partition_point(|part| *part.last < *key)
    }

    /// The end of the part, or of the root, that has a position. A section begins there, unless the table ends.
    pub(crate) fn part_end(&self, at: u64) -> u64 {
        self.parts.iter().map(|part| part.filter.at + part.filter.bytes).find(|end| *end > at).unwrap_or(self.bytes())
    }

    /// Whether a key with this beginning may have this hash. Does not block.
    pub(super) fn may_have(&self, key: &[u8], hash: u64) -> bool {
        let Some(part) = self.parts.get(self.part_of(key)).filter(|part| part.has_filter()) else { return false };
        self.in_memory(part.filter).is_none_or(|filter| filter::may_have(&filter, hash))
    }

    /// The value of a key, if the table has an entry. `hash` is that of its filter key.
    pub(super) fn get(&self, key: &[u8], hash: Option<u64>) -> io::Result<Option<Option<Vec<u8>>>> {
        let Some(part) = self.parts.get(self.part_of(key)) else { return Ok(None) };
        if let Some(hash) = hash
            && !(part.has_filter() && filter::may_have(&self.read_cached(part.filter, kind::FILTER)?, hash))
        {
            return Ok(None);
        }
        let mut index = self.index(part, true)?;
        index.seek(key)?;
        let mut data = self.data(&index)?;
        Ok((data.seek(key)? && data.key == key).then(|| data.value().bytes.map(<[u8]>::to_vec)))
    }

    /// The index of a part. A scan would only drive other blocks out of the cache.
    pub(super) fn index(&self, part: &Part, is_cached: bool) -> io::Result<BlockReader> {
        let read = if is_cached { Table::read_cached } else { Table::read };
        read(self, part.index, kind::INDEX).map(BlockReader::new)
    }

    /// The block at which an index is. The file cache of the system has those that are in use.
    pub(super) fn data(&self, index: &BlockReader) -> io::Result<BlockReader> {
        let [at, bytes] = index.numbers()?;
        self.read(Span { at, bytes }, kind::DATA).map(BlockReader::new)
    }

    /// Whole sections from a position on, about `bytes_max` of them, after a check. Empty at the end. Blocks.
    ///
    /// # Errors
    /// If they cannot be read or are damaged, or if the file was deleted or replaced.
    pub(crate) fn verified(&self, at: u64, bytes_max: usize) -> io::Result<Bytes> {
        let file = self.save()?;
        if at == 0 {
            self.store.open_file(file)?;
        }
        let left = self.bytes().saturating_sub(at);
        let head = self.read_bytes(Span { at, bytes: left.min(sections::HEAD_BYTES as u64) })?;
        let first =
            if head.len() == sections::HEAD_BYTES { FRAME_BYTES + u64::from(sections::body_bytes(&head)) } else { 0 };
        let all = self.read_bytes(Span { at, bytes: left.min(first.max(bytes_max as u64)) })?;
        let mut rest = all.clone();
        while sections::take(&mut rest).map_err(|_| self.damage(at))?.is_some() {}
        if left > 0 && rest.len() == all.len() { Err(self.damage(at)) } else { Ok(all.slice(..all.len() - rest.len())) }
    }

    fn read_cached(&self, span: Span, kind: u8) -> io::Result<Bytes> {
        if let Some(body) = self.in_memory(span) {
            return Ok(body);
        }
        self.read(span, kind).inspect(|body| self.store.shared.cache((self.id, span.at), body.clone()))
    }

    /// The body of a section, if that needs no read.
    fn in_memory(&self, span: Span) -> Option<Bytes> {
        match &*self.backing.read() {
            Backing::Memory(pieces) => Some(body(&slice(pieces, span))),
            Backing::File(_) => self.store.shared.cached((self.id, span.at)),
        }
    }

    /// The body of a section.
    fn read(&self, span: Span, kind: u8) -> io::Result<Bytes> {
        let mut bytes = self.read_bytes(span)?;
        if self.number().is_none() {
            return Ok(body(&bytes));
        }
        match sections::take(&mut bytes) {
            Ok(Some((found, body))) if found == kind && bytes.is_empty() => Ok(body),
            Ok(_) | Err(_) => Err(self.damage(span.at)),
        }
    }

    fn read_bytes(&self, span: Span) -> io::Result<Bytes> {
        let file = match &*self.backing.read() {
            Backing::Memory(pieces) => return Ok(slice(pieces, span)),
            Backing::File(file) => file.clone(),
        };
        if span.at.saturating_add(span.bytes) > self.bytes() {
            return Err(self.damage(span.at));
        }
        self.store.shared.count(|metrics| &metrics.reads, 1);
        let mut bytes = vec![0; span.bytes as usize];
        match file.file.read_at(&mut bytes, span.at) {
            Err(error) if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::NotFound) => {
                Err(self.damage(span.at))
            }
            read => read.map(|()| bytes.into()),
        }
    }

    fn damage(&self, at: u64) -> io::Error {
        match &*self.backing.read() {
            Backing::Memory(_) => damaged("a table in memory is damaged"),
            Backing::File(file) => damaged(format!("{} is damaged after byte {at}", file.path.display())),
        }
    }
}

/// Its blocks may have erased names.
impl Drop for Table {
    fn drop(&mut self) {
        let spans = self.parts.iter().flat_map(|part| [part.index, part.filter]);
        spans.for_each(|span| self.store.shared.uncache((self.id, span.at)));
    }
}

impl Part {
    fn has_filter(&self) -> bool {
        self.filter.bytes > FRAME_BYTES
    }
}

fn slice(pieces: &[(u64, Bytes)], span: Span) -> Bytes {
    let (start, piece) = &pieces[pieces.partition_point(|(start, _)| *start <= span.at) - 1];
    piece.slice((span.at - start) as usize..(span.at + span.bytes - start) as usize)
}

fn body(section: &Bytes) -> Bytes {
    section.slice(sections::HEAD_BYTES..section.len() - sections::CRC_BYTES)
}

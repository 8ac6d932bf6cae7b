//! Reads several tables in the order of their keys. Each has one block in memory.

use std::cmp::Ordering;
use std::io;
use std::sync::Arc;

use ursula_stream_core::Cursor;

use super::Table;
use super::block::{BlockReader, Value};

/// A position in one table.
struct TableCursor {
    table: Arc<Table>,
    /// The number of the current part; that of all parts at the end.
    part: usize,
    index: BlockReader,
    data: BlockReader,
}

/// A position among the entries of several tables, with tombstones.
pub(super) struct MergedCursor {
    /// The oldest first.
    cursors: Vec<TableCursor>,
    /// The oldest and the newest of those that are at the current key.
    current: Option<(usize, usize)>,
    /// There is no entry from this key up to the current one. `None` before the first seek.
    lower: Option<Vec<u8>>,
}

/// A position among the values whose keys have a prefix.
pub(crate) struct LiveCursor {
    merged: MergedCursor,
    prefix: Vec<u8>,
    stops_at_tombstones: bool,
}

impl TableCursor {
    fn key(&self) -> Option<&[u8]> {
        (self.part < self.table.parts.len()).then_some(&self.data.key)
    }

    /// `is_forward` says that no entry from the key on was passed.
    fn seek(&mut self, key: &[u8], is_forward: bool) -> io::Result<()> {
        if is_forward && self.key().is_none_or(|current| current >= key) {
            return Ok(());
        }
        if !is_forward || *self.index.key < *key {
            if !is_forward || *self.table.parts[self.part].last < *key {
                self.part = self.table.part_of(key);
                let Some(part) = self.table.parts.get(self.part) else { return Ok(()) };
                self.index = self.table.index(part, true)?;
            }
            self.index.seek(key)?;
            self.data = self.table.data(&self.index)?;
        }
        self.data.seek(key).map(drop)
    }

    fn advance(&mut self) -> io::Result<()> {
        while !self.data.advance()? {
            while !self.index.advance()? {
                self.part += 1;
                let Some(part) = self.table.parts.get(self.part) else { return Ok(()) };
                self.index = self.table.index(part, false)?;
            }
            self.data = self.table.data(&self.index)?;
        }
        Ok(())
    }
}

impl MergedCursor {
    pub(super) fn new(tables: &[Arc<Table>]) -> MergedCursor {
        let cursor = |table: &Arc<Table>| TableCursor {
            table: table.clone(),
            part: 0,
            index: Default::default(),
            data: Default::default(),
        };
        MergedCursor { cursors: tables.iter().map(cursor).collect(), current: None, lower: None }
    }

    pub(super) fn seek(&mut self, key: &[u8]) -> io::Result<()> {
        let mut lower = self.lower.take();
        let is_forward = lower.as_ref().is_some_and(|lower| **lower <= *key);
        self.current = None;
        self.cursors.iter_mut().try_for_each(|cursor| cursor.seek(key, is_forward))?;
        key.clone_into(lower.get_or_insert_default());
        self.lower = lower;
        self.choose();
        Ok(())
    }

    pub(super) fn advance(&mut self) -> io::Result<()> {
        let Some((oldest, newest)) = self.current.take() else { return Ok(()) };
        let mut lower = self.lower.take().unwrap_or_default();
        lower.clone_from(&self.cursors[newest].data.key);
        for cursor in
            self.cursors[oldest..=newest].iter_mut().filter(|cursor| oldest == newest || cursor.key() == Some(&lower))
        {
            cursor.advance()?;
        }
        lower.push(0);
        self.lower = Some(lower);
        self.choose();
        Ok(())
    }

    /// The newest value of the current key. It is new if the oldest one was.
    pub(super) fn entry(&self) -> Option<(&[u8], Value<'_>)> {
        let [oldest, newest] = <[usize; 2]>::from(self.current?).map(|number| &self.cursors[number].data);
        Some((&newest.key, Value { bytes: newest.value().bytes, is_new: oldest.value().is_new }))
    }

    fn choose(&mut self) {
        let mut lowest: Option<&[u8]> = None;
        for (number, key) in
            self.cursors.iter().enumerate().filter_map(|(number, cursor)| Some((number, cursor.key()?)))
        {
            match lowest.map(|lowest| key.cmp(lowest)) {
                None | Some(Ordering::Less) => (lowest, self.current) = (Some(key), Some((number, number))),
                Some(Ordering::Equal) => self.current = self.current.map(|(oldest, _)| (oldest, number)),
                Some(Ordering::Greater) => {}
            }
        }
    }
}

impl LiveCursor {
    pub(super) fn new(tables: &[Arc<Table>], prefix: &[u8]) -> LiveCursor {
        LiveCursor { merged: MergedCursor::new(tables), prefix: prefix.to_vec(), stops_at_tombstones: false }
    }

    /// Passes over tombstones. A later seek to one of their keys need not do that again.
    fn skip_tombstones(&mut self) -> io::Result<()> {
        if !self.stops_at_tombstones && self.tombstone().is_some() {
            let from = self.merged.lower.clone();
            while self.tombstone().is_some() {
                self.merged.advance()?;
            }
            self.merged.lower = from;
        }
        Ok(())
    }
}

impl Cursor for LiveCursor {
    fn seek(&mut self, key: &[u8]) -> io::Result<()> {
        self.merged.seek(key.max(&self.prefix))?;
        self.skip_tombstones()
    }

    fn advance(&mut self) -> io::Result<()> {
        self.merged.advance()?;
        self.skip_tombstones()
    }

    fn entry(&self) -> Option<(&[u8], &[u8])> {
        let (key, value) = self.merged.entry().filter(|(key, _)| key.starts_with(&self.prefix))?;
        Some((key, value.bytes?))
    }

    fn stop_at_tombstones(&mut self) {
        self.stops_at_tombstones = true;
    }

    fn tombstone(&self) -> Option<&[u8]> {
        let (key, value) = self.merged.entry()?;
        (value.bytes.is_none() && key.starts_with(&self.prefix)).then_some(key)
    }
}

//! Immutable sorted tables, and stacks of them that read as one map: a log-structured merge tree without a log of its own. Knows nothing
//! of streams or checkpoints. `docs/formats/tables.md` describes the bytes.

mod block;
mod cursor;
mod filter;
mod merge;
mod shared;
mod store;
mod table;
mod temporary;
mod writer;

use std::any::Any;
use std::fmt;
use std::io;
use std::sync::Arc;

use ursula_common::Millis;
use ursula_stream_core::{Changes, Cursor, filter_key};

use block::Value;
pub(crate) use cursor::LiveCursor;
pub(crate) use merge::{Merge, Merged};
pub(crate) use shared::SharedTables;
pub(crate) use store::TableStore;
pub(crate) use table::{Table, TableRef};
pub use temporary::TemporaryTables;
pub(crate) use writer::TableOutput;
use writer::Writer;

/// Tables, the oldest first. Of several entries with one key the newest counts. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Tables {
    store: Arc<TableStore>,
    stack: Arc<[Arc<Table>]>,
}

impl Tables {
    /// No tables yet.
    pub(crate) fn new(store: Arc<TableStore>) -> Tables {
        Tables { store, stack: Arc::default() }
    }

    /// The tables that a state has got.
    ///
    /// # Panics
    /// If it has none, or those of another host.
    pub(crate) fn of(state: &ursula_stream_core::State) -> &Tables {
        let tables = state.tables().and_then(|tables| (&**tables as &dyn Any).downcast_ref());
        tables.expect("invariant: the state of a replica has tables")
    }

    /// Opens files of the same store. Blocks.
    ///
    /// # Errors
    /// If one is missing or damaged.
    pub(crate) fn open(&self, files: &[TableRef]) -> io::Result<Tables> {
        let stack =
            files.iter().map(|file| Table::open(&self.store, *file).map(Arc::new)).collect::<io::Result<_>>()?;
        Ok(Tables { store: self.store.clone(), stack })
    }

    /// Moves the tables that are in memory to files, and names all files. Blocks.
    ///
    /// # Errors
    /// If the disk fails.
    pub(crate) fn save(&self) -> io::Result<Vec<TableRef>> {
        self.stack.iter().map(|table| table.save()).collect()
    }

    pub(crate) fn store(&self) -> &Arc<TableStore> {
        &self.store
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<Table>> {
        self.stack.iter()
    }

    /// The size of the tables that are not in files.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.stack.iter().filter(|table| table.number().is_none()).map(|table| table.bytes()).sum()
    }

    /// Writes changes as a table; `None` if there are none. Blocks.
    ///
    /// # Errors
    /// If the disk fails.
    pub(crate) fn write(&self, changes: Changes) -> io::Result<Option<Arc<Table>>> {
        let mut writer = Writer::new(self.store.clone(), changes.time);
        for change in &changes.entries {
            writer.add(&change.key, Value { bytes: change.value.as_deref(), is_new: change.is_new })?;
        }
        writer.finish()
    }

    /// The stack with a newer table.
    #[must_use]
    pub(crate) fn pushed(&self, table: Option<Arc<Table>>) -> Tables {
        Tables { store: self.store.clone(), stack: self.stack.iter().cloned().chain(table).collect() }
    }

    /// See [`Tables::cursor`](ursula_stream_core::Tables::cursor).
    pub(crate) fn cursor(&self, prefix: &[u8], since: Millis) -> LiveCursor {
        let first = self.stack.iter().position(|table| table.time() >= since).unwrap_or(self.stack.len());
        let mut tables = self.stack[first..].to_vec();
        // The companions of a name share their entry in filters. Each removal of a stream looks for them.
        if let Some(key) = filter_key(prefix).filter(|key| key.ends_with(b"//")) {
            let hash = filter::hash(key);
            tables.retain(|table| table.may_have(key, hash));
        }
        LiveCursor::new(&tables, prefix)
    }
}

impl ursula_stream_core::Tables for Tables {
    fn is_empty(&self) -> bool {
        self.stack.is_empty()
    }

    fn may_have(&self, key: &[u8]) -> bool {
        let Some(key) = filter_key(key) else { return true };
        let hash = filter::hash(key);
        self.stack.iter().any(|table| table.may_have(key, hash))
    }

    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let hash = filter_key(key).map(filter::hash);
        let newest = self.stack.iter().rev().find_map(|table| table.get(key, hash).transpose());
        Ok(newest.transpose()?.flatten())
    }

    fn cursor(&self, prefix: &[u8], since: Millis) -> Box<dyn Cursor> {
        Box::new(Tables::cursor(self, prefix, since))
    }

    fn with(&self, changes: Changes) -> io::Result<Arc<dyn ursula_stream_core::Tables>> {
        let mut tables = self.pushed(self.write(changes)?);
        // No other merge runs while a command or a decoder writes table after table.
        while let Some(merge) = tables.due_merge().filter(|_| tables.stack.len() > merge::TABLES_MAX) {
            tables = tables.merged(&merge.finish()?).unwrap_or(tables);
        }
        Ok(Arc::new(tables))
    }

    fn emptied(&self) -> Arc<dyn ursula_stream_core::Tables> {
        Arc::new(Tables::new(self.store.clone()))
    }
}

impl fmt::Debug for Tables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.stack.iter().map(|table| (table.number(), table.bytes()))).finish()
    }
}

/// The error for bytes that no writer has written.
fn damaged(what: impl fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_string())
}

#[cfg(test)]
mod tests;

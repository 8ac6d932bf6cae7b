//! A sorted map in temporary files, for a command that has more entries than memory. Blocks.

use std::io;
use std::sync::Arc;

use ursula_common::Millis;
use ursula_stream_core::{Change, Changes, Cursor, Tables as _};

use super::{TableStore, Tables};

/// The map. Its files are deleted with it.
#[derive(Debug)]
pub struct TemporaryTables(Tables);

impl Default for TemporaryTables {
    fn default() -> TemporaryTables {
        TemporaryTables(Tables::new(Arc::new(TableStore::temporary())))
    }
}

impl TemporaryTables {
    /// Tables have filters for keys that begin with this byte, so most absent keys cost no read.
    pub const FILTERED: u8 = b'n';

    /// The value of a key.
    ///
    /// # Errors
    /// If a file fails.
    pub fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.0.get(key)
    }

    /// Adds or replaces entries, which are sorted by their keys.
    ///
    /// # Errors
    /// If a file fails.
    pub fn extend(&mut self, entries: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> io::Result<()> {
        let entries = entries.map(|(key, value)| Change { key, value: Some(value), is_new: false });
        let table = self.0.write(Changes { entries: entries.collect(), time: Millis(0) })?;
        self.0 = self.0.pushed(table);

        while let Some(merge) = self.0.due_merge() {
            self.0 = self.0.merged(&merge.finish()?).expect("invariant: no other merge runs");
        }
        Ok(())
    }

    /// A cursor over the keys with a prefix, as they are now.
    pub fn cursor(&self, prefix: &[u8]) -> impl Cursor + use<> {
        Tables::cursor(&self.0, prefix, Millis(0))
    }
}

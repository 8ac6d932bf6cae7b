//! Reads tables for one copy of the state. A lookup that has no answer must never count as "absent": it is recorded here, and the host
//! discards the result.

use std::cell::{Cell, RefCell};
use std::io;
use std::sync::Arc;

use ursula_common::{Millis, StreamKey};

use crate::stream::Stream;
use crate::{Cursor, Tables, entries, snapshot};

/// Whether a copy of the state may block.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Reading {
    /// It reads tables.
    #[default]
    Allowed,
    /// It runs on a core, and has everything that it needs in memory.
    Forbidden,
    /// The same, but it notes the names that it lacks.
    Noted,
}

/// The access to tables.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    /// `None` if all streams stay in memory.
    tables: Option<Arc<dyn Tables>>,
    /// Replaced whenever the content of the tables changes.
    pub(crate) version: Arc<()>,
    pub(crate) reading: Cell<Reading>,
    pub(crate) missed: RefCell<Vec<StreamKey>>,
    /// The first read or write that has failed.
    pub(crate) failure: RefCell<Option<io::Error>>,
}

/// A copy is for another thread, which may block.
impl Clone for Reader {
    fn clone(&self) -> Reader {
        Reader { tables: self.tables.clone(), version: self.version.clone(), ..Reader::default() }
    }
}

impl Reader {
    pub(crate) fn is_attached(&self) -> bool {
        self.tables.is_some()
    }

    pub(crate) fn attached(&self) -> Option<&Arc<dyn Tables>> {
        self.tables.as_ref()
    }

    /// The tables, unless they are empty.
    pub(crate) fn tables(&self) -> Option<&Arc<dyn Tables>> {
        self.tables.as_ref().filter(|tables| !tables.is_empty())
    }

    /// Takes tables with the same content.
    pub(crate) fn replace(&mut self, tables: Arc<dyn Tables>) {
        self.tables = Some(tables);
    }

    /// Takes tables with another content.
    pub(crate) fn renew(&mut self, tables: Arc<dyn Tables>) {
        (self.tables, self.version) = (Some(tables), Arc::default());
    }

    pub(crate) fn stream(&self, key: &StreamKey) -> Option<Stream> {
        let (tables, name_key) = (self.tables()?, entries::name_key(&key.bucket, key.name.as_str()));
        if self.reading.get() == Reading::Noted {
            self.missed.borrow_mut().extend(tables.may_have(&name_key).then(|| key.clone()));
            return None;
        }
        self.get(&name_key, snapshot::decode_stream)
    }

    pub(crate) fn get<T>(&self, key: &[u8], decode: impl FnOnce(&[u8]) -> Option<T>) -> Option<T> {
        let value = self.checked(self.readable()?.get(key))??;
        self.checked(decode(&value).ok_or_else(damaged))
    }

    /// The entries with a prefix from a key on. `decode` gets the rest of each key, and the value. See [`Tables::cursor`] for `since`.
    pub(crate) fn scan<'a, T, D: FnMut(&[u8], &[u8]) -> Option<T>>(
        &'a self,
        prefix: &[u8],
        from: &[u8],
        since: Millis,
        mut decode: D,
    ) -> impl Iterator<Item = T> + use<'a, T, D> {
        let mut cursor: Option<Box<dyn Cursor>> = self.readable().map(|tables| tables.cursor(prefix, since));
        let (mut from, skipped) = (Some(from.max(prefix).to_vec()), prefix.len());
        let next = move || {
            let cursor = cursor.as_mut()?;
            self.checked(match from.take() {
                Some(from) => cursor.seek(&from),
                None => cursor.advance(),
            })?;
            let (key, value) = cursor.entry()?;
            self.checked(decode(&key[skipped..], value).ok_or_else(damaged))
        };
        std::iter::from_fn(next).fuse()
    }

    /// Records a failure.
    pub(crate) fn checked<T>(&self, result: io::Result<T>) -> Option<T> {
        result.map_err(|error| _ = self.failure.borrow_mut().get_or_insert(error)).ok()
    }

    fn readable(&self) -> Option<&Arc<dyn Tables>> {
        let tables = self.tables()?;
        assert_eq!(self.reading.get(), Reading::Allowed, "invariant: a core has loaded the streams that it needs");
        Some(tables)
    }
}

/// The error for an entry that cannot be decoded.
pub(crate) fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "a table of streams has an entry that cannot be understood")
}

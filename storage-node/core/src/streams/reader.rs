//! Reads tables for one copy of the state. A lookup that has no answer must never count as "absent": the failure is
//! recorded here, and the host gets it instead of the result. See `view.rs`.

use std::cell::{Cell, RefCell};
use std::io;
use std::sync::{Arc, OnceLock};

use ursula_common::{Millis, StreamKey};

use crate::stream::Stream;
use crate::work::Touched;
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
    /// Shared with the scans of this reader.
    pub(crate) failure: Arc<Failure>,
    pub(crate) touched: Arc<Touched>,
}

/// The first read or write of a table that has failed. It is never cleared, because the state may be wrong since then.
#[derive(Debug, Default)]
pub(crate) struct Failure(OnceLock<io::Error>);

/// A copy is for another thread, which may block. It inherits a failure, but its later failures are its own.
impl Clone for Reader {
    fn clone(&self) -> Reader {
        let copy = Reader { tables: self.tables.clone(), version: self.version.clone(), ..Reader::default() };
        copy.failure.record(self.failure.check());
        copy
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
        let value = self.failure.record(self.readable()?.get(key))??;
        self.failure.record(decode(&value).ok_or_else(damaged))
    }

    /// The entries with a prefix from a key on. `decode` gets the rest of each key, and the value unless the entry is a
    /// tombstone. See [`Tables::cursor`] for `since`.
    pub(crate) fn scan<T, D: FnMut(&[u8], Option<&[u8]>) -> Option<T>>(
        &self,
        prefix: &[u8],
        from: &[u8],
        since: Millis,
        mut decode: D,
    ) -> impl Iterator<Item = T> + use<T, D> {
        let mut cursor: Option<Box<dyn Cursor>> = self.readable().map(|tables| tables.cursor(prefix, since));
        let (mut from, skipped) = (Some(from.max(prefix).to_vec()), prefix.len());
        if let Some(cursor) = &mut cursor {
            cursor.stop_at_tombstones();
        }
        let failure = self.failure.clone();
        let touched = self.touched.clone();
        let next = move || {
            let cursor = cursor.as_mut()?;
            failure.record(match from.take() {
                Some(from) => cursor.seek(&from),
                None => cursor.advance(),
            })?;
            let (key, value) = match cursor.entry() {
                Some((key, value)) => (key, Some(value)),
                None => (cursor.tombstone()?, None),
            };
            touched.add_entry();
            failure.record(decode(&key[skipped..], value).ok_or_else(damaged))
        };
        std::iter::from_fn(next).fuse()
    }

    fn readable(&self) -> Option<&Arc<dyn Tables>> {
        let tables = self.tables()?;
        assert_eq!(self.reading.get(), Reading::Allowed, "invariant: a core has loaded the streams that it needs");
        Some(tables)
    }
}

impl Failure {
    /// The value of a result; `None` after recording its error.
    pub(crate) fn record<T>(&self, result: io::Result<T>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(error) => {
                self.0.get_or_init(|| error);
                None
            }
        }
    }

    /// Returns a copy of the recorded error. The copy keeps the kind, by which the host recognises damage.
    pub(crate) fn check(&self) -> io::Result<()> {
        let Some(error) = self.0.get() else { return Ok(()) };
        Err(io::Error::new(error.kind(), error.to_string()))
    }
}

/// The error for an entry that cannot be decoded.
pub(crate) fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "a table of streams has an entry that cannot be understood")
}

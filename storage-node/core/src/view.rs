//! Turns a failed read of a table into an error for the host.
//!
//! Within this crate a failed lookup returns `None`, a failed scan ends, and the reader records the failure. So a
//! public method that may read a table must either belong to [`View`], or return an [`io::Result`] after
//! [`State::check_reads`].

use std::io;
use std::ops::Deref;

use crate::State;

/// A state with the queries that may read tables. Only the closures of [`State::read`] and [`State::attempt`] get a
/// view, and neither the view nor its iterators can outlive them.
#[derive(Debug)]
pub struct View<'a>(pub(crate) &'a State);

impl Deref for View<'_> {
    type Target = State;

    fn deref(&self) -> &State {
        self.0
    }
}

impl State {
    /// Runs a query that may read tables. Blocks. What the query sees is valid only if this returns `Ok`, so the query
    /// must not do anything irreversible.
    ///
    /// # Errors
    /// If a table cannot be read. After a failure, all reads and commands of this state and its later clones fail.
    pub fn read<T>(&self, query: impl FnOnce(&View<'_>) -> T) -> io::Result<T> {
        let answer = query(&View(self));
        self.check_reads()?;
        Ok(answer)
    }

    /// Fails if this state could not read or write a table.
    pub(crate) fn check_reads(&self) -> io::Result<()> {
        self.streams.reader.failure.check()
    }
}

//! What the state needs from its host to keep streams out of memory: an immutable, sorted map of bytes. Must not know where or how the
//! host stores it.

use std::any::Any;
use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use ursula_common::Millis;

/// A sorted map that never changes. Reads may block.
pub trait Tables: Any + Debug + Send + Sync {
    /// Whether there is certainly no key.
    fn is_empty(&self) -> bool;

    /// Whether a key, or any with its [`filter_key`](crate::filter_key), may exist. Must not block.
    fn may_have(&self, key: &[u8]) -> bool;

    /// The value of a key.
    ///
    /// # Errors
    /// If a table cannot be read.
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>>;

    /// A cursor over the keys with a prefix, before its first seek. It may leave out those that only [`Changes`] with a time before
    /// `since` have set.
    fn cursor(&self, prefix: &[u8], since: Millis) -> Box<dyn Cursor>;

    /// The map after changes.
    ///
    /// # Errors
    /// If a table cannot be written.
    fn with(&self, changes: Changes) -> io::Result<Arc<dyn Tables>>;

    /// A map without keys.
    fn emptied(&self) -> Arc<dyn Tables>;
}

/// A position in [`Tables`].
pub trait Cursor: Send {
    /// Moves to the first key that is not before this one. Cheap if that is a little further on.
    ///
    /// # Errors
    /// If a table cannot be read.
    fn seek(&mut self, key: &[u8]) -> io::Result<()>;

    /// Moves to the next key.
    ///
    /// # Errors
    /// If a table cannot be read.
    fn advance(&mut self) -> io::Result<()>;

    /// The key and its value; `None` at the end, and at a tombstone.
    fn entry(&self) -> Option<(&[u8], &[u8])>;

    /// Makes later moves stop at removed keys that tables still have. Any number of them may follow each other.
    fn stop_at_tombstones(&mut self);

    /// The removed key at which the cursor has stopped.
    fn tombstone(&self) -> Option<&[u8]>;
}

/// Changes of keys.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changes {
    /// In the order of their keys, which differ.
    pub entries: Vec<Change>,
    /// No stream among them was changed or read later.
    pub time: Millis,
}

/// The change of one key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Change {
    /// The key.
    pub key: Vec<u8>,
    /// Its new value; `None` removes it.
    pub value: Option<Vec<u8>>,
    /// Whether the key did not exist before. A later removal then needs no tombstone once it meets this change.
    pub is_new: bool,
}

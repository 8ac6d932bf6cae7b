//! A sorted map for what a restore knows about each stream. It keeps some megabytes in memory, and the rest in temporary files. Blocks.

use std::collections::BTreeMap;
use std::io;

use parking_lot::Mutex;
use ursula_common::{GroupId, StreamId};
use ursula_storage_node::offline::TemporaryTables;
use ursula_stream_core::Cursor as _;

/// Memory for entries that are in no table yet.
const BUFFER_BYTES: usize = if cfg!(test) { 500 } else { 16 << 20 };
/// Memory of such an entry beside its bytes.
const ENTRY_BYTES: usize = 128;

/// A stream of a cluster.
pub(crate) type StreamAddress = (GroupId, StreamId);

/// The map. Each key has a kind.
#[derive(Debug, Default)]
pub(crate) struct Scratch(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    buffer: BTreeMap<Key, Vec<u8>>,
    buffer_bytes: usize,
    tables: TemporaryTables,
}

/// A key with its kind, in the order of its bytes.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    /// The first bytes. They decide most comparisons without a cache miss.
    head: u64,
    bytes: Vec<u8>,
}

impl Key {
    fn new(kind: u8, key: &[u8]) -> Key {
        let bytes = [&[TemporaryTables::FILTERED, kind], key].concat();
        let head = std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0));
        Key { head: u64::from_be_bytes(head), bytes }
    }
}

impl Scratch {
    pub(crate) fn get(&self, kind: u8, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let key = Key::new(kind, key);
        let inner = self.0.lock();
        inner.buffer.get(&key).map_or_else(|| inner.tables.get(&key.bytes), |value| Ok(Some(value.clone())))
    }

    pub(crate) fn has(&self, kind: u8, key: &[u8]) -> io::Result<bool> {
        Ok(self.get(kind, key)?.is_some())
    }

    pub(crate) fn put(&self, kind: u8, key: &[u8], value: &[u8]) -> io::Result<()> {
        let mut inner = self.0.lock();
        inner.buffer_bytes += ENTRY_BYTES + key.len() + value.len();
        inner.buffer.insert(Key::new(kind, key), value.to_vec());
        if inner.buffer_bytes < BUFFER_BYTES { Ok(()) } else { inner.flush() }
    }

    /// Frees the memory of the newest entries.
    pub(crate) fn flush(&self) -> io::Result<()> {
        self.0.lock().flush()
    }

    /// The entries whose keys have a prefix, as they are now: the rest of each key, and its value. Ends after an error.
    pub(crate) fn scan(&self, kind: u8, prefix: &[u8]) -> impl Iterator<Item = io::Result<(Vec<u8>, Vec<u8>)>> + use<> {
        let prefix = Key::new(kind, prefix).bytes;
        let mut inner = self.0.lock();
        let flushed = inner.flush();
        let mut cursor = inner.tables.cursor(&prefix);
        let mut moved = Some(flushed.and_then(|()| cursor.seek(&prefix)));
        std::iter::from_fn(move || {
            if let Err(error) = moved.take()? {
                return Some(Err(error));
            }
            let entry = cursor.entry().map(|(key, value)| (key[prefix.len()..].to_vec(), value.to_vec()))?;
            moved = Some(cursor.advance());
            Some(Ok(entry))
        })
    }
}

impl Inner {
    fn flush(&mut self) -> io::Result<()> {
        self.buffer_bytes = 0;
        self.tables.extend(std::mem::take(&mut self.buffer).into_iter().map(|(key, value)| (key.bytes, value)))
    }
}

/// Bytes in the order of addresses.
pub(crate) fn address_key((group, stream): StreamAddress) -> Vec<u8> {
    [&group.0.to_be_bytes()[..], &stream.0.to_be_bytes()].concat()
}

/// Decodes [`address_key`].
pub(crate) fn address_of(key: &[u8]) -> io::Result<StreamAddress> {
    let (group, stream) = key.split_first_chunk().ok_or(io::ErrorKind::InvalidData)?;
    let stream = stream.try_into().map_err(io::Error::other)?;
    Ok((GroupId(u32::from_be_bytes(*group)), StreamId(u64::from_be_bytes(stream))))
}

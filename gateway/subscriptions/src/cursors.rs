//! How far each stream of a subscription was processed.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use ursula_common::{Former, Offset};

use crate::tails::Tail;

const SHARDS: u32 = 128;

/// Cursors by the names of their streams.
pub type CursorMap = BTreeMap<Arc<str>, Cursor>;

/// A position in one incarnation of a stream: everything before it was processed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    #[serde(rename = "o")]
    at: u64,
    /// The id of a fork, which can have the same offsets as an earlier stream of its name.
    #[serde(rename = "f", default, skip_serializing_if = "Option::is_none")]
    fork: Option<u64>,
    /// The id of any other stream, because the numbers in offsets wrap around. Earlier versions did not store it.
    #[serde(rename = "i", default, skip_serializing_if = "Option::is_none")]
    id: Option<u64>,
}

impl Cursor {
    /// The cursor at an offset of a stream.
    pub(crate) fn new(tail: &Tail, at: Offset) -> Cursor {
        Cursor { at: at.0, fork: tail.is_fork.then_some(tail.id.0), id: (!tail.is_fork).then_some(tail.id.0) }
    }

    /// The offset after everything that was processed.
    pub fn offset(&self) -> Offset {
        Offset(self.at)
    }

    /// Whether the stream is the incarnation that the cursor belongs to.
    pub fn is_of(&self, tail: &Tail) -> bool {
        self.offset().number() == tail.tail.number()
            && self.fork == tail.is_fork.then_some(tail.id.0)
            && self.id.is_none_or(|id| id == tail.id.0)
    }

    /// The cursor in this stream; `None` if it belongs to another incarnation. A cursor from before a restore moves back to
    /// the restored tail, however much was appended since.
    pub(crate) fn in_stream(&self, tail: &Tail) -> Option<Cursor> {
        let at = self.offset();
        let is_meant = |former: &&Former| {
            at.number() == former.tail.number()
                && self.fork == tail.is_fork.then_some(former.id.0)
                && self.id.is_none_or(|id| id == former.id.0)
        };
        if self.is_of(tail) {
            return Some(*self);
        }
        let former = tail.former.iter().rfind(is_meant)?;
        Some(tail.cursor(at.min(former.tail).renumbered(tail.tail)))
    }

    /// The cursor at another offset of the same stream.
    pub(crate) fn moved_to(self, at: Offset) -> Cursor {
        Cursor { at: at.0, ..self }
    }
}

/// All cursors of a subscription. Each decision works on a copy, so copies share their shards until they change one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Cursors {
    /// None is empty.
    shards: BTreeMap<u32, Arc<CursorMap>>,
    len: usize,
    name_bytes: usize,
}

impl Cursors {
    pub(crate) fn get(&self, name: &str) -> Option<&Cursor> {
        self.shards.get(&shard_of(name))?.get(name)
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn name_bytes(&self) -> usize {
        self.name_bytes
    }

    /// All cursors, not in the order of their names.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Cursor)> {
        self.shards.values().flat_map(|shard| shard.iter())
    }

    pub(crate) fn remove(&mut self, name: &str) {
        let number = shard_of(name);
        let Some(shard) = self.shards.get_mut(&number).filter(|shard| shard.contains_key(name)) else { return };
        Arc::make_mut(shard).remove(name);
        if shard.is_empty() {
            self.shards.remove(&number);
        }
        self.len -= 1;
        self.name_bytes -= name.len();
    }
}

impl Extend<(Arc<str>, Cursor)> for Cursors {
    fn extend<I: IntoIterator<Item = (Arc<str>, Cursor)>>(&mut self, cursors: I) {
        for (name, cursor) in cursors {
            let (shard, bytes) = (self.shards.entry(shard_of(&name)).or_default(), name.len());
            if Arc::make_mut(shard).insert(name, cursor).is_none() {
                self.len += 1;
                self.name_bytes += bytes;
            }
        }
    }
}

impl Serialize for Cursors {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de> Deserialize<'de> for Cursors {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Cursors, D::Error> {
        let mut cursors = Cursors::default();
        cursors.extend(CursorMap::deserialize(deserializer)?);
        Ok(cursors)
    }
}

/// By the hash FNV-1a. Names that collide only make copies slower.
fn shard_of(name: &str) -> u32 {
    let hash = name.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    (hash >> 16) % SHARDS
}

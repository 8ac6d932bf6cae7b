//! [`CachedMap`]: a sorted map that remembers its encoded form, so that saving it after a small change is little more than a copy.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::{Bound, Deref};

/// Entries are encoded together until they have this size. Small in tests, so that they reach every case.
const CHUNK_BYTES: usize = if cfg!(test) { 64 } else { 16 << 10 };

/// A sorted map that remembers its encoded form. It is read like a [`BTreeMap`].
///
/// Maps can be nested, and each byte is cached only once: a map smaller than a chunk has no cache, and an entry larger than a chunk
/// is not cached by its map.
#[derive(Debug)]
pub(crate) struct CachedMap<K, V> {
    entries: BTreeMap<K, V>,
    chunks: Box<[Chunk<K>]>,
}

/// The entries from `first` up to the next chunk. The first chunk also has all lower keys.
#[derive(Debug)]
struct Chunk<K> {
    first: K,
    /// `None` if the entries must be encoded again.
    encoded: Option<Box<[u8]>>,
}

impl<K, V> Default for CachedMap<K, V> {
    fn default() -> Self {
        CachedMap { entries: BTreeMap::new(), chunks: Box::default() }
    }
}

impl<K, V> Deref for CachedMap<K, V> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &BTreeMap<K, V> {
        &self.entries
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for CachedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        CachedMap { entries: entries.into_iter().collect(), chunks: Box::default() }
    }
}

impl<K: Ord + Clone, V> CachedMap<K, V> {
    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.invalidate(key);
        self.entries.get_mut(key)
    }

    pub(crate) fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.invalidate(&key);
        self.entries.entry(key).or_default()
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        self.invalidate(&key);
        self.entries.insert(key, value);
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.invalidate(key);
        self.entries.remove(key)
    }

    pub(crate) fn into_entries(self) -> impl Iterator<Item = (K, V)> {
        self.entries.into_iter()
    }

    /// Forgets the encoded form of an entry.
    fn invalidate<Q: Ord + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        let index = self.chunks.partition_point(|chunk| chunk.first.borrow() <= key).saturating_sub(1);
        if let Some(chunk) = self.chunks.get_mut(index) {
            chunk.encoded = None;
        }
    }

    /// Appends all entries in order. `encode` is called for those that have changed, and for some of their neighbours.
    pub(crate) fn write(&mut self, out: &mut Vec<u8>, mut encode: impl FnMut(&K, &mut V, &mut Vec<u8>)) {
        let begin = out.len();
        let mut old = std::mem::take(&mut self.chunks).into_iter().peekable();
        let mut chunks = Vec::new();
        let mut lower = Bound::Unbounded;
        loop {
            // Small chunks join a changed predecessor. Otherwise each insertion could leave a small one behind.
            let is_small = |chunk: &Chunk<K>| chunk.encoded.as_ref().is_none_or(|bytes| bytes.len() < CHUNK_BYTES / 2);
            if old.peek().is_none_or(|chunk| chunk.encoded.is_none()) {
                while old.next_if(is_small).is_some() {}
                let upper = old.peek().map_or(Bound::Unbounded, |chunk| Bound::Excluded(&chunk.first));
                let entries = self.entries.range_mut::<K, _>((lower.as_ref(), upper));
                let rest = encode_chunks(entries, &mut encode, out, &mut chunks);
                if out.len() - begin >= CHUNK_BYTES || old.peek().is_some() {
                    chunks.extend(rest.map(|rest| close(rest, out)));
                }
            }
            while let Some(chunk) = old.next_if(|chunk| chunk.encoded.is_some()) {
                out.extend_from_slice(chunk.encoded.as_deref().unwrap_or_default());
                chunks.push(chunk);
            }
            let Some(changed) = old.peek() else { break };
            lower = Bound::Included(changed.first.clone());
        }
        if out.len() - begin >= CHUNK_BYTES {
            self.chunks = chunks.into();
        }
    }
}

/// Encodes entries, and collects the chunks that become full. Returns the first key and the position of the remaining entries.
fn encode_chunks<'a, K: Clone, V: 'a>(
    entries: impl Iterator<Item = (&'a K, &'a mut V)>,
    encode: &mut impl FnMut(&K, &mut V, &mut Vec<u8>),
    out: &mut Vec<u8>,
    chunks: &mut Vec<Chunk<K>>,
) -> Option<(&'a K, usize)> {
    let mut open = None;
    for (key, value) in entries {
        let at = out.len();
        encode(key, value, out);
        if out.len() - at >= CHUNK_BYTES {
            chunks.extend(open.take().map(|open| close(open, &out[..at])));
            chunks.push(Chunk { first: key.clone(), encoded: None });
        } else if out.len() - open.get_or_insert((key, at)).1 >= CHUNK_BYTES {
            chunks.extend(open.take().map(|open| close(open, out)));
        }
    }
    open
}

fn close<K: Clone>((first, start): (&K, usize), out: &[u8]) -> Chunk<K> {
    Chunk { first: first.clone(), encoded: Some(out[start..].into()) }
}

#[cfg(test)]
mod tests;

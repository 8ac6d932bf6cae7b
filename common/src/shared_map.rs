//! A sorted map whose copies share their entries until they change. Another thread can work on a copy, and making one does not block
//! the core.

mod hints;

use std::borrow::Borrow;
use std::ops::Bound;
use std::sync::Arc;

use hints::Hints;

/// A chunk with more entries is split.
const CHUNK_MAX: usize = if cfg!(test) { 4 } else { 64 };
/// A chunk grows by this many entries. Doubling would waste memory.
const GROWTH: usize = 8;

/// A sorted map. A clone costs nothing. A change then copies one chunk of entries, and a pointer for each other one.
#[derive(Debug, Clone)]
pub struct SharedMap<K, V> {
    /// In order; none is empty.
    chunks: Arc<Vec<Chunk<K, V>>>,
    len: usize,
    hints: Hints,
}

#[derive(Debug, Clone)]
struct Chunk<K, V> {
    /// A copy of the first key, so that a search follows fewer pointers.
    first: K,
    entries: Arc<Vec<(K, V)>>,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        SharedMap { chunks: Arc::default(), len: 0, hints: Hints::default() }
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// The number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (chunk, place) = self.locate(key);
        place.ok().map(|place| &self.chunks[chunk].entries[place].1)
    }

    /// The same for a change.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (chunk, place) = self.locate(key);
        place.ok().map(|place| self.value_mut(chunk, place))
    }

    /// The same, after adding the key if it is missing.
    pub fn get_or_insert_with(&mut self, key: &K, new: impl FnOnce() -> V) -> &mut V {
        if let (chunk, Ok(place)) = self.locate(key) {
            return self.value_mut(chunk, place);
        }
        self.insert(key.clone(), new());
        self.get_mut(key).expect("invariant: the key was just added")
    }

    /// Whether there is an entry with this key.
    pub fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    /// Sets the value of a key, and returns the earlier one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        // The order of recent appends gets each key at its beginning.
        let is_least = self.chunks.first().is_some_and(|chunk| key < chunk.first);
        let (number, place) = if is_least { (0, Err(0)) } else { self.locate(&key) };
        let place = match place {
            Ok(place) => return Some(std::mem::replace(self.value_mut(number, place), value)),
            Err(place) => place,
        };
        self.len += 1;
        let chunks = Arc::make_mut(&mut self.chunks);
        // Ascending keys fill their chunks.
        if chunks.is_empty() || (number + 1 == chunks.len() && place == CHUNK_MAX) {
            chunks.push(Chunk::new(vec![(key, value)]));
            return None;
        }
        let chunk = &mut chunks[number];
        if place == 0 {
            chunk.first = key.clone();
        }
        let entries = Arc::make_mut(&mut chunk.entries);
        if entries.len() == entries.capacity() {
            entries.reserve_exact(GROWTH);
        }
        entries.insert(place, (key, value));
        if entries.len() > CHUNK_MAX {
            let second = Chunk::new(entries.split_off(CHUNK_MAX / 2));
            entries.shrink_to_fit();
            chunks.insert(number + 1, second);
        }
        None
    }

    /// Removes a key, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (number, Ok(place)) = self.locate(key) else { return None };
        let chunks = Arc::make_mut(&mut self.chunks);
        let chunk = &mut chunks[number];
        let (_, value) = Arc::make_mut(&mut chunk.entries).remove(place);
        self.len -= 1;
        match chunk.entries.first() {
            None => drop(chunks.remove(number)),
            Some((first, _)) if place == 0 => chunk.first = first.clone(),
            Some(_) => {}
        }
        Some(value)
    }

    /// All entries in order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.chunks.iter().flat_map(|chunk| chunk.entries.iter().map(|(key, value)| (key, value)))
    }

    /// All keys in order.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// All values in the order of their keys.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// The same for changes. Copies all that is shared.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        let chunks = Arc::make_mut(&mut self.chunks).iter_mut();
        chunks.flat_map(|chunk| Arc::make_mut(&mut chunk.entries)).map(|(_, value)| value)
    }

    /// The entry with the lowest key.
    pub fn first(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    /// The entries from a key on.
    pub fn iter_from<'a, Q: Ord + ?Sized>(
        &'a self,
        from: Bound<&Q>,
    ) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V, Q>
    where
        K: Borrow<Q>,
    {
        let (chunk, skipped) = match from {
            Bound::Unbounded => (0, 0),
            Bound::Included(key) | Bound::Excluded(key) => match self.locate(key) {
                (chunk, Ok(place)) if matches!(from, Bound::Excluded(_)) => (chunk, place + 1),
                (chunk, Ok(place) | Err(place)) => (chunk, place),
            },
        };
        self.chunks[chunk..]
            .iter()
            .flat_map(|chunk| chunk.entries.iter())
            .skip(skipped)
            .map(|(key, value)| (key, value))
    }

    /// The keys whose values differ between two maps, perhaps twice. Looks only at the entries that they do not share.
    pub fn differences(&self, other: &SharedMap<K, V>) -> Vec<K>
    where
        V: PartialEq,
    {
        let mut keys = Vec::new();
        if Arc::ptr_eq(&self.chunks, &other.chunks) {
            return keys;
        }

        let mut compare = |chunk: &Chunk<K, V>, map: &SharedMap<K, V>| {
            let differing = chunk.entries.iter().filter(|(key, value)| map.get(key) != Some(value));
            keys.extend(differing.map(|(key, _)| key.clone()));
        };

        // A shared chunk has the same first key in both maps, so a walk in the order of those keys meets it in both at once.
        let (mut own, mut others) = (&self.chunks[..], &other.chunks[..]);
        while let ([one, ..], [another, ..]) = (own, others) {
            if Arc::ptr_eq(&one.entries, &another.entries) {
                (own, others) = (&own[1..], &others[1..]);
            } else if one.first <= another.first {
                compare(one, other);
                own = &own[1..];
            } else {
                compare(another, self);
                others = &others[1..];
            }
        }
        own.iter().for_each(|chunk| compare(chunk, other));
        others.iter().for_each(|chunk| compare(chunk, self));

        keys
    }

    fn value_mut(&mut self, chunk: usize, place: usize) -> &mut V {
        let chunk = &mut Arc::make_mut(&mut self.chunks)[chunk];
        &mut Arc::make_mut(&mut chunk.entries)[place].1
    }

    /// The chunk that has or would get a key, and the place in it.
    fn locate<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
    {
        let Some(later) = self.chunks.get(1..) else { return (0, Err(0)) };
        let chunk = later.partition_point(|chunk| chunk.first.borrow() <= key);
        (chunk, self.chunks[chunk].entries.binary_search_by(|(known, _)| known.borrow().cmp(key)))
    }
}

impl<K: Ord + Clone + Borrow<str>, V: Clone> SharedMap<K, V> {
    /// Like [`SharedMap::get`], for a name that is asked for again and again. Once [`SharedMap::find_mut`] has found it, that
    /// needs one comparison instead of a search.
    pub fn find(&self, key: &K) -> Option<&V> {
        let (chunk, place) = self.locate_name(key)?;
        Some(&self.chunks[chunk].entries[place].1)
    }

    /// The same for a change.
    pub fn find_mut(&mut self, key: &K) -> Option<&mut V> {
        self.hints.fit(self.len);

        let (chunk, place) = self.locate_name(key)?;
        Some(self.value_mut(chunk, place))
    }

    #[inline(always)]
    fn locate_name(&self, key: &K) -> Option<(usize, usize)> {
        if self.len == 1 { (self.chunks[0].first == *key).then_some((0, 0)) } else { self.locate_by_hint(key) }
    }

    fn locate_by_hint(&self, key: &K) -> Option<(usize, usize)> {
        let hint = self.hints.of(key.borrow());

        if let Some((chunk, place)) = hint.map(|hint| hint.get())
            && let Some((known, _)) = self.chunks.get(chunk).and_then(|chunk| chunk.entries.get(place))
            && known == key
        {
            return Some((chunk, place));
        }

        let (chunk, Ok(place)) = self.locate::<K>(key) else { return None };
        if let Some(hint) = hint {
            hint.set(chunk, place);
        }
        Some((chunk, place))
    }
}

impl<K: Clone, V> Chunk<K, V> {
    fn new(entries: Vec<(K, V)>) -> Self {
        Chunk { first: entries[0].0.clone(), entries: Arc::new(entries) }
    }
}

impl<K: Ord + Clone, V: Clone> Extend<(K, V)> for SharedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        entries.into_iter().for_each(|(key, value)| drop(self.insert(key, value)));
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = SharedMap::default();
        map.extend(entries);
        map
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Ord + Clone, V: Clone + Eq> Eq for SharedMap<K, V> {}

#[cfg(test)]
mod tests;

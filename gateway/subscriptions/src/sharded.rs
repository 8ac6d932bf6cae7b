//! A map that is cheap to copy, and to compare with its copy.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::limits::Tally;

const NAME_SHARDS: u32 = 128;
const NUMBERS_IN_SHARD: u64 = 64;

/// A map from the names of streams. It does not keep their order.
pub(crate) type ByName<V> = ShardedMap<Arc<str>, V>;

/// Each decision works on a copy of the state, so copies share their shards until they change one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ShardedMap<K, V> {
    /// None is empty.
    shards: Arc<BTreeMap<u64, Arc<BTreeMap<K, V>>>>,
    tally: Tally,
}

/// A key of a [`ShardedMap`].
pub(crate) trait Key: Ord + Clone + Borrow<Self::Borrowed> {
    type Borrowed: Ord + ?Sized;

    fn shard(key: &Self::Borrowed) -> u64;

    /// The text that counts in a [`Tally`].
    fn name(key: &Self::Borrowed) -> &str;
}

impl<K, V> Default for ShardedMap<K, V> {
    fn default() -> ShardedMap<K, V> {
        ShardedMap { shards: Arc::default(), tally: Tally::default() }
    }
}

impl<K: Key, V: Clone + PartialEq> ShardedMap<K, V> {
    pub(crate) fn get(&self, key: &K::Borrowed) -> Option<&V> {
        self.shards.get(&K::shard(key))?.get(key)
    }

    pub(crate) fn contains(&self, key: &K::Borrowed) -> bool {
        self.get(key).is_some()
    }

    pub(crate) fn len(&self) -> usize {
        self.tally.streams
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.shards.values().flat_map(|shard| shard.iter())
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        Arc::make_mut(&mut self.shards).values_mut().flat_map(|shard| Arc::make_mut(shard).values_mut())
    }

    /// Returns the earlier value.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let shard = Arc::make_mut(&mut self.shards).entry(K::shard(key.borrow())).or_default();
        let earlier = Arc::make_mut(shard).insert(key.clone(), value);
        if earlier.is_none() {
            self.tally.add(K::name(key.borrow()));
        }
        earlier
    }

    pub(crate) fn remove(&mut self, key: &K::Borrowed) -> Option<V> {
        if !self.contains(key) {
            return None;
        }
        let shards = Arc::make_mut(&mut self.shards);
        let shard = Arc::make_mut(shards.entry(K::shard(key)).or_default());
        let removed = shard.remove(key);
        if shard.is_empty() {
            shards.remove(&K::shard(key));
        }
        self.tally.subtract(K::name(key));
        removed
    }

    /// The keys whose values differ, perhaps twice. Looks only at the shards that the maps do not share.
    pub(crate) fn differences(&self, other: &ShardedMap<K, V>) -> Vec<K> {
        let mut keys = Vec::new();
        if Arc::ptr_eq(&self.shards, &other.shards) {
            return keys;
        }
        for (one, other) in [(self, other), (other, self)] {
            for (number, shard) in one.shards.iter() {
                let other = other.shards.get(number);
                if other.is_some_and(|other| Arc::ptr_eq(shard, other)) {
                    continue;
                }
                let differing =
                    shard.iter().filter(|(key, value)| other.and_then(|it| it.get::<K>(key)) != Some(value));
                keys.extend(differing.map(|(key, _)| key.clone()));
            }
        }
        keys
    }
}

impl<V: Clone + PartialEq> ByName<V> {
    pub(crate) fn tally(&self) -> Tally {
        self.tally
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.iter().map(|(name, _)| name)
    }

    pub(crate) fn remove_if(&mut self, is_removed: impl Fn(&str) -> bool) {
        let names: Vec<Arc<str>> = self.names().filter(|name| is_removed(name)).cloned().collect();
        for name in names {
            self.remove(&name);
        }
    }
}

impl<K: Key, V: Clone + PartialEq> Extend<(K, V)> for ShardedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Key + Serialize, V: Clone + PartialEq + Serialize> Serialize for ShardedMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de, V: Clone + PartialEq + Deserialize<'de>> Deserialize<'de> for ByName<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ByName<V>, D::Error> {
        let mut map = ByName::default();
        map.extend(BTreeMap::<Arc<str>, V>::deserialize(deserializer)?);
        Ok(map)
    }
}

impl Key for Arc<str> {
    type Borrowed = str;

    /// By the hash FNV-1a. Names that collide only make copies slower.
    fn shard(name: &str) -> u64 {
        let hash = name.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        u64::from((hash >> 16) % NAME_SHARDS)
    }

    fn name(name: &str) -> &str {
        name
    }
}

impl Key for u64 {
    type Borrowed = u64;

    /// Neighbours share a shard, so the map keeps the order of its keys.
    fn shard(number: &u64) -> u64 {
        number / NUMBERS_IN_SHARD
    }

    fn name(_: &u64) -> &str {
        ""
    }
}

//! A map from the names of streams that is cheap to copy, and to compare with its copy.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::limits::Tally;

const SHARDS: u32 = 128;

type Shard<V> = BTreeMap<Arc<str>, V>;

/// Each decision works on a copy of the state, so copies share their shards until they change one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ByName<V> {
    /// None is empty.
    shards: Arc<BTreeMap<u32, Arc<Shard<V>>>>,
    tally: Tally,
}

impl<V> Default for ByName<V> {
    fn default() -> ByName<V> {
        ByName { shards: Arc::default(), tally: Tally::default() }
    }
}

impl<V: Clone + PartialEq> ByName<V> {
    pub(crate) fn get(&self, name: &str) -> Option<&V> {
        self.shards.get(&shard_of(name))?.get(name)
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    pub(crate) fn len(&self) -> usize {
        self.tally.streams
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn tally(&self) -> Tally {
        self.tally
    }

    /// All entries, not in the order of their names.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &V)> {
        self.shards.values().flat_map(|shard| shard.iter())
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.iter().map(|(name, _)| name)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        Arc::make_mut(&mut self.shards).values_mut().flat_map(|shard| Arc::make_mut(shard).values_mut())
    }

    pub(crate) fn insert(&mut self, name: Arc<str>, value: V) {
        let shard = Arc::make_mut(&mut self.shards).entry(shard_of(&name)).or_default();
        if Arc::make_mut(shard).insert(name.clone(), value).is_none() {
            self.tally.add(&name);
        }
    }

    pub(crate) fn remove(&mut self, name: &str) {
        if !self.contains(name) {
            return;
        }
        let shards = Arc::make_mut(&mut self.shards);
        let shard = Arc::make_mut(shards.entry(shard_of(name)).or_default());
        shard.remove(name);
        if shard.is_empty() {
            shards.remove(&shard_of(name));
        }
        self.tally.subtract(name);
    }

    pub(crate) fn remove_if(&mut self, is_removed: impl Fn(&str) -> bool) {
        let names: Vec<Arc<str>> = self.names().filter(|name| is_removed(name)).cloned().collect();
        for name in names {
            self.remove(&name);
        }
    }

    /// The names whose values differ, perhaps twice. Looks only at the shards that the maps do not share.
    pub(crate) fn differences(&self, other: &ByName<V>) -> Vec<Arc<str>> {
        let mut names = Vec::new();
        if Arc::ptr_eq(&self.shards, &other.shards) {
            return names;
        }
        for (one, other) in [(self, other), (other, self)] {
            for (number, shard) in one.shards.iter() {
                let other = other.shards.get(number);
                if other.is_some_and(|other| Arc::ptr_eq(shard, other)) {
                    continue;
                }
                let differing = shard.iter().filter(|(name, value)| other.and_then(|it| it.get(*name)) != Some(value));
                names.extend(differing.map(|(name, _)| name.clone()));
            }
        }
        names
    }
}

impl<V: Clone + PartialEq> Extend<(Arc<str>, V)> for ByName<V> {
    fn extend<I: IntoIterator<Item = (Arc<str>, V)>>(&mut self, entries: I) {
        for (name, value) in entries {
            self.insert(name, value);
        }
    }
}

impl<V: Clone + PartialEq + Serialize> Serialize for ByName<V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de, V: Clone + PartialEq + Deserialize<'de>> Deserialize<'de> for ByName<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ByName<V>, D::Error> {
        let mut map = ByName::default();
        map.extend(Shard::deserialize(deserializer)?);
        Ok(map)
    }
}

/// By the hash FNV-1a. Names that collide only make copies slower.
fn shard_of(name: &str) -> u32 {
    let hash = name.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    (hash >> 16) % SHARDS
}

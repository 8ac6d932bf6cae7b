//! A map from the names of streams that knows its [`Tally`], and is stored as a JSON object.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use ursula_common::SharedMap;

use crate::limits::Tally;

/// Each decision works on a copy of the state, so copies share their entries until they change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ByName<V: Clone> {
    values: SharedMap<Arc<str>, V>,
    tally: Tally,
}

impl<V: Clone> Default for ByName<V> {
    fn default() -> ByName<V> {
        ByName { values: SharedMap::default(), tally: Tally::default() }
    }
}

impl<V: Clone + PartialEq> ByName<V> {
    pub(crate) fn get(&self, name: &str) -> Option<&V> {
        self.values.get(name)
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    pub(crate) fn len(&self) -> usize {
        self.values.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    pub(crate) fn tally(&self) -> Tally {
        self.tally
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &V)> {
        self.values.iter()
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.values.keys()
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.values.values()
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.values.values_mut()
    }

    /// Returns the earlier value.
    pub(crate) fn insert(&mut self, name: Arc<str>, value: V) -> Option<V> {
        let earlier = self.values.insert(name.clone(), value);
        if earlier.is_none() {
            self.tally.add(&name);
        }

        earlier
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<V> {
        let removed = self.values.remove(name)?;
        self.tally.subtract(name);

        Some(removed)
    }

    pub(crate) fn remove_if(&mut self, is_removed: impl Fn(&str) -> bool) {
        let names: Vec<Arc<str>> = self.names().filter(|name| is_removed(name)).cloned().collect();
        for name in names {
            self.remove(&name);
        }
    }

    /// See [`SharedMap::differences`].
    pub(crate) fn differences(&self, other: &ByName<V>) -> Vec<Arc<str>> {
        self.values.differences(&other.values)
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
        map.extend(BTreeMap::<Arc<str>, V>::deserialize(deserializer)?);

        Ok(map)
    }
}

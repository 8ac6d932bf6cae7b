//! The leases of single streams, indexed so that a decision costs what has changed, however many leases there are.
//!
//! With the one lease of the protocol, a slow stream holds up all others. Here each stream has a wake of its own under the usual
//! rules, so `ack` and `release` work unchanged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};
use ursula_common::SharedMap;

use crate::by_name::ByName;
use crate::limits::Tally;
use crate::wake::{StreamLease, Wake};

/// The leases of single streams. A stream has at most one. A clone shares them, and the indexes are not stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "BTreeMap<u64, StreamLease>")]
pub struct StreamLeases {
    by_generation: SharedMap<u64, Arc<StreamLease>>,
    generations: ByName<u64>,
    /// The generations of the wakes that no worker has, or whose last delivery has failed.
    unsettled: Arc<BTreeSet<u64>>,
    holder_bytes: usize,
}

impl StreamLeases {
    /// Whether this stream has a lease.
    pub fn has_stream(&self, name: &str) -> bool {
        self.generations.contains(name)
    }

    /// Whether a generation names the wake of a single stream.
    pub(crate) fn has_generation(&self, generation: u64) -> bool {
        self.by_generation.contains_key(&generation)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_generation.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_generation.is_empty()
    }

    /// The number of leases, and the bytes of the names of their streams and holders.
    pub(crate) fn tally(&self) -> Tally {
        Tally { streams: self.len(), name_bytes: self.generations.tally().name_bytes + self.holder_bytes }
    }

    pub(crate) fn get(&self, generation: u64) -> Option<&StreamLease> {
        self.by_generation.get(&generation).map(Arc::as_ref)
    }

    pub(crate) fn wake_of_stream(&self, name: &str) -> Option<&Wake> {
        let generation = self.generations.get(name)?;
        self.get(*generation).map(|lease| &lease.wake)
    }

    /// All leases with their generations, the oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &StreamLease)> {
        self.by_generation.iter().map(|(generation, lease)| (*generation, lease.as_ref()))
    }

    /// Those that no worker has, or whose last delivery has failed.
    pub(crate) fn unsettled(&self) -> impl Iterator<Item = (u64, &StreamLease)> {
        self.unsettled.iter().filter_map(|generation| Some((*generation, self.get(*generation)?)))
    }

    /// Adds a lease, or replaces it by a later state of the same wake.
    pub(crate) fn insert(&mut self, generation: u64, lease: StreamLease) {
        if !self.has_generation(generation) {
            self.generations.insert(lease.wake.stream.clone(), generation);
        }
        self.set_unsettled(generation, lease.wake.until.is_none() || lease.failure.is_some());
        self.holder_bytes += holder_bytes(&lease);
        if let Some(earlier) = self.by_generation.insert(generation, Arc::new(lease)) {
            self.holder_bytes -= holder_bytes(&earlier);
        }
    }

    pub(crate) fn remove(&mut self, generation: u64) {
        let Some(lease) = self.by_generation.remove(&generation) else { return };
        self.generations.remove(&lease.wake.stream);
        self.set_unsettled(generation, false);
        self.holder_bytes -= holder_bytes(&lease);
    }

    /// Removes the leases of these streams.
    pub(crate) fn remove_if(&mut self, is_removed: impl Fn(&str) -> bool) {
        for (generation, lease) in self.clone().iter() {
            if is_removed(&lease.wake.stream) {
                self.remove(generation);
            }
        }
    }

    /// Changes every lease, but not its stream.
    pub(crate) fn change_all(&mut self, change: impl Fn(&mut StreamLease)) {
        for (generation, lease) in self.clone().iter() {
            let mut lease = lease.clone();
            change(&mut lease);
            self.insert(generation, lease);
        }
    }

    /// The generations whose leases differ in another set, perhaps twice.
    pub(crate) fn differing_generations(&self, other: &StreamLeases) -> Vec<u64> {
        self.by_generation.differences(&other.by_generation)
    }

    /// The streams that have another lease or none in another set, perhaps twice.
    pub(crate) fn differing_streams(&self, other: &StreamLeases) -> Vec<Arc<str>> {
        self.generations.differences(&other.generations)
    }

    fn set_unsettled(&mut self, generation: u64, is_unsettled: bool) {
        if is_unsettled {
            Arc::make_mut(&mut self.unsettled).insert(generation);
        } else if self.unsettled.contains(&generation) {
            Arc::make_mut(&mut self.unsettled).remove(&generation);
        }
    }
}

fn holder_bytes(lease: &StreamLease) -> usize {
    lease.wake.holder.as_deref().map_or(0, str::len)
}

impl From<BTreeMap<u64, StreamLease>> for StreamLeases {
    fn from(stored: BTreeMap<u64, StreamLease>) -> StreamLeases {
        let mut leases = StreamLeases::default();
        for (generation, lease) in stored {
            leases.insert(generation, lease);
        }
        leases
    }
}

impl Serialize for StreamLeases {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.by_generation.iter())
    }
}

//! The cache of computed states, and the computations that are under way.

use std::collections::HashMap;
use std::hash::RandomState;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};
use ursula_common::{ContentType, Millis, Offset, StreamId, StreamKey};

/// Expected number of cached states.
const STATES: usize = 4096;
/// States that are being computed or wait for that.
pub(super) const COMPUTATIONS_MAX: usize = 1024;

/// Identifies a state.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct StateKey {
    pub(super) stream: StreamKey,
    pub(super) id: StreamId,
    /// That of the program.
    pub(super) digest: Arc<str>,
    /// `None` for the newest state, which is replaced as the stream grows.
    pub(super) at: Option<Offset>,
}

/// What a fold computed from the beginning of a stream up to an offset.
#[derive(Debug, Clone)]
pub(crate) struct State {
    pub(crate) content: Bytes,
    pub(crate) content_type: ContentType,
    pub(crate) at: Offset,
    /// Why the fold stopped there, if the stream goes on.
    pub(crate) problem: Option<Arc<str>>,
    /// Whether another version of the fold computed it.
    pub(super) is_foreign: bool,
    /// When it was computed.
    pub(super) since: Millis,
}

#[derive(Clone)]
struct Weight;

impl Weighter<StateKey, Arc<State>> for Weight {
    fn weight(&self, key: &StateKey, state: &Arc<State>) -> u64 {
        (key.stream.name.as_str().len() + state.content.len() + 512) as u64
    }
}

pub(super) struct States {
    cache: Cache<StateKey, Arc<State>, Weight, RandomState>,
    computations: Arc<Mutex<Computations>>,
}

type Computations = HashMap<StateKey, Arc<tokio::sync::Mutex<()>>>;

impl States {
    pub(super) fn new(bytes_max: usize) -> States {
        // A single shard, so that a large state fits.
        let options = OptionsBuilder::new()
            .weight_capacity(bytes_max as u64)
            .estimated_items_capacity(STATES)
            .shards(1)
            .build()
            .expect("invariant: both sizes are set");
        let (hasher, lifecycle) = (RandomState::new(), DefaultLifecycle::default());
        States { cache: Cache::with_options(options, Weight, hasher, lifecycle), computations: Arc::default() }
    }

    pub(super) fn get(&self, key: &StateKey) -> Option<Arc<State>> {
        self.cache.get(key)
    }

    pub(super) fn insert(&self, key: StateKey, state: Arc<State>) {
        self.cache.insert(key, state);
    }

    /// Memory of the cached states.
    pub(super) fn bytes(&self) -> u64 {
        self.cache.weight()
    }

    /// The number of computations.
    pub(super) fn computations(&self) -> usize {
        lock(&self.computations).len()
    }

    /// Joins the computation of a state, or begins one. `None` if there are too many.
    pub(super) fn begin(&self, key: &StateKey) -> Option<Computation> {
        let mut known = lock(&self.computations);
        if known.len() >= COMPUTATIONS_MAX && !known.contains_key(key) {
            return None;
        }
        let turn = known.entry(key.clone()).or_default().clone();
        Some(Computation { key: key.clone(), turn, computations: self.computations.clone() })
    }
}

/// A place in the queue for the computation of one state.
pub(super) struct Computation {
    key: StateKey,
    turn: Arc<tokio::sync::Mutex<()>>,
    computations: Arc<Mutex<Computations>>,
}

impl Computation {
    /// Waits until no other task computes the state.
    pub(super) async fn turn(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.turn.lock().await
    }
}

impl Drop for Computation {
    fn drop(&mut self) {
        let mut known = lock(&self.computations);
        // One reference is here, and one in the map.
        if Arc::strong_count(&self.turn) == 2 {
            known.remove(&self.key);
        }
    }
}

fn lock(computations: &Mutex<Computations>) -> MutexGuard<'_, Computations> {
    computations.lock().unwrap_or_else(PoisonError::into_inner)
}

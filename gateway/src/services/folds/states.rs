//! The cache of computed states, and the computations that are under way.

use std::collections::HashMap;
use std::hash::RandomState;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};
use tokio::time::Instant;
use ursula_common::{ContentType, Offset, StreamId, StreamKey};
use ursula_protocol::fold::FoldEntry;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::origin::{self, Origin};
use super::patches::Patches;

/// Expected number of cached states.
const STATES: usize = 4096;
/// States that are being computed or wait for that.
const COMPUTATIONS_MAX: usize = 1024;
/// Earlier states of one stream and program that can be found as bases.
const POSITIONS_MAX: usize = 128;
/// Memory for the positions of all streams.
const POSITIONS_BYTES_MAX: usize = 1 << 20;

/// Identifies a state.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct StateKey {
    pub(super) stream: StreamKey,
    pub(super) id: StreamId,
    /// That of the program.
    pub(super) digest: Arc<str>,
    /// Whether the fold skips the events that it refuses.
    pub(super) skip_refused: bool,
    /// `None` for the newest state, which is replaced as the stream grows.
    pub(super) at: Option<Offset>,
}

impl StateKey {
    /// The key of the newest state of a stream.
    pub(super) fn newest(stream: &StreamKey, id: StreamId, fold: &FoldEntry) -> StateKey {
        let (digest, skip_refused) = (origin::digest(&fold.version), fold.skip_refused);
        StateKey { stream: stream.clone(), id, digest, skip_refused, at: None }
    }
}

/// What a fold computed from a stream up to an offset.
#[derive(Debug, Clone)]
pub(crate) struct State {
    pub(crate) content: Bytes,
    pub(crate) content_type: ContentType,
    pub(super) at: Offset,
    /// Bytes after `at` that the fold has seen, and that are not a whole event yet.
    pub(super) pending: u64,
    pub(super) origin: Origin,
    /// A hash of the content and the origin, with 63 bits.
    pub(super) tag: u64,
    /// Why the fold stopped at `at`, and when.
    pub(super) problem: Option<(Arc<str>, Instant)>,
    pub(crate) patches: Patches,
}

impl State {
    pub(super) fn new(content: Bytes, content_type: ContentType, at: Offset, origin: Origin) -> State {
        let tag = xxh3_64_with_seed(&content, xxh3_64(origin.add_to(&content_type).as_str().as_bytes())) >> 1;
        State { content, content_type, at, pending: 0, origin, tag, problem: None, patches: Patches::default() }
    }

    /// The same state, after which the fold cannot go on.
    pub(super) fn stopped(&self, problem: Arc<str>) -> State {
        State { problem: Some((problem, Instant::now())), patches: Patches::default(), ..self.clone() }
    }

    /// The end of the bytes that the fold has seen.
    pub(super) fn reached(&self) -> Offset {
        Offset(self.at.0 + self.pending)
    }
}

/// A value in a [`StateCache`].
pub(super) trait Memory {
    /// The bytes that the value occupies.
    fn memory(&self) -> usize;
}

impl Memory for State {
    fn memory(&self) -> usize {
        self.content.len() + self.patches.bytes()
    }
}

/// The offsets at which earlier states of a stream were cached, in ascending order. The states may be evicted since.
#[derive(Clone, Default)]
struct Positions(Vec<Offset>);

impl Positions {
    /// Adds an offset. If there are too many, the one that is closest to its predecessor goes, so that the rest stay spread out.
    fn add(&mut self, new: Offset) {
        let Positions(all) = self;
        let Err(place) = all.binary_search(&new) else { return };
        all.insert(place, new);
        if all.len() > POSITIONS_MAX {
            let others = (1..all.len()).filter(|index| *index != place);
            let closest = others.min_by_key(|index| all[*index].0 - all[index - 1].0).unwrap_or_default();
            all.remove(closest);
        }
    }
}

impl Memory for Positions {
    fn memory(&self) -> usize {
        size_of_val(&*self.0)
    }
}

#[derive(Clone)]
pub(super) struct Weight;

impl<T: Memory> Weighter<StateKey, Arc<T>> for Weight {
    fn weight(&self, key: &StateKey, value: &Arc<T>) -> u64 {
        (key.stream.name.as_str().len() + value.memory() + 512) as u64
    }
}

/// A value for each state, within a limit of memory.
pub(super) type StateCache<T> = Cache<StateKey, Arc<T>, Weight, RandomState>;

pub(super) fn state_cache<T: Memory>(bytes_max: usize) -> StateCache<T> {
    // A single shard, so that a large value fits.
    let options = OptionsBuilder::new()
        .weight_capacity(bytes_max as u64)
        .estimated_items_capacity(STATES)
        .shards(1)
        .build()
        .expect("invariant: both sizes are set");
    Cache::with_options(options, Weight, RandomState::new(), DefaultLifecycle::default())
}

/// The computed states of a gateway, and the computations under way.
pub(super) struct States {
    cache: StateCache<State>,
    /// By the key of the newest state.
    positions: StateCache<Positions>,
    computations: Arc<Mutex<Computations>>,
}

type Computations = HashMap<StateKey, Arc<tokio::sync::Mutex<()>>>;

impl States {
    pub(super) fn new(bytes_max: usize) -> States {
        States {
            cache: state_cache(bytes_max),
            positions: state_cache(POSITIONS_BYTES_MAX),
            computations: Arc::default(),
        }
    }

    pub(super) fn get(&self, key: &StateKey) -> Option<Arc<State>> {
        self.cache.get(key)
    }

    pub(super) fn insert(&self, key: StateKey, state: Arc<State>) {
        if let Some(at) = key.at {
            // Of two concurrent changes one may be lost, which only costs a base.
            let newest = StateKey { at: None, ..key.clone() };
            let mut positions = self.positions.get(&newest).map(Arc::unwrap_or_clone).unwrap_or_default();
            positions.add(at);
            self.positions.insert(newest, Arc::new(positions));
        }
        self.cache.insert(key, state);
    }

    /// The cached earlier states of the stream and program of `key` up to an offset, the latest first.
    pub(super) fn earlier(&self, key: &StateKey, until: Offset) -> impl Iterator<Item = Arc<State>> {
        let positions = self.positions.get(&StateKey { at: None, ..key.clone() }).map(Arc::unwrap_or_clone);
        let positions = positions.unwrap_or_default().0.into_iter().rev().filter(move |at| *at <= until);
        positions.filter_map(move |at| self.get(&StateKey { at: Some(at), ..key.clone() }))
    }

    /// Memory of the cached states.
    pub(super) fn bytes(&self) -> u64 {
        self.cache.weight()
    }

    /// The number of computations.
    pub(super) fn computations(&self) -> usize {
        lock(&self.computations).len()
    }

    /// Joins the computation of a state, or begins one. `None` if there are too many: a bucket gets at most half of them.
    pub(super) fn begin(&self, key: &StateKey) -> Option<Computation> {
        let mut known = lock(&self.computations);
        let of_bucket = || known.keys().filter(|other| other.stream.bucket == key.stream.bucket).count();
        let is_full = || known.len() >= COMPUTATIONS_MAX || of_bucket() >= COMPUTATIONS_MAX / 2;
        if known.len() >= COMPUTATIONS_MAX / 2 && !known.contains_key(key) && is_full() {
            return None;
        }
        let lock = known.entry(key.clone()).or_default().clone();
        Some(Computation { key: key.clone(), lock, computations: self.computations.clone() })
    }
}

/// A place in the queue for the computation of one state.
pub(super) struct Computation {
    key: StateKey,
    lock: Arc<tokio::sync::Mutex<()>>,
    computations: Arc<Mutex<Computations>>,
}

impl Computation {
    /// Waits until no other task computes the state.
    pub(super) async fn lock(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.lock.lock().await
    }
}

impl Drop for Computation {
    fn drop(&mut self) {
        let mut known = lock(&self.computations);
        // One reference is here, and one in the map.
        if Arc::strong_count(&self.lock) == 2 {
            known.remove(&self.key);
        }
    }
}

fn lock(computations: &Mutex<Computations>) -> MutexGuard<'_, Computations> {
    computations.lock()
}

//! What readers, the offloader, the compactor and the status of a group tell each other about its objects. Local to
//! one term of a leader; does no I/O.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use ursula_cold::pack::PackId;
use ursula_cold::store::StoreError;

/// Findings about the objects of one group.
#[derive(Debug, Default)]
pub(crate) struct PackHealth {
    /// The last packs of objects that the leader should verify: at most one for each object.
    pub(super) suspects: RefCell<BTreeSet<u64>>,
    /// A sentence for each object that is missing or damaged.
    pub(in crate::groups) damaged: RefCell<Vec<String>>,
    /// A repair waits for a pack, even for an empty one.
    pub(in crate::groups) wants_pack: Cell<bool>,
    /// Objects with deleted or trimmed data, by their nonces: its size, and when this leader found it.
    garbage: RefCell<BTreeMap<u64, (u64, Instant)>>,
    /// The sum of these, which is read much more often than it changes.
    garbage_total: Cell<Garbage>,
}

/// Deleted and trimmed data that is still in objects.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Garbage {
    pub(crate) objects: usize,
    pub(crate) bytes: u64,
    since: Option<Instant>,
}

impl Garbage {
    /// The time since the oldest was found.
    pub(crate) fn age(&self) -> Duration {
        self.since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// The most damaged objects that the status of a group names.
const NAMED_MAX: usize = 8;

impl PackHealth {
    /// Asks for a verification of the object that an error names as missing, damaged or unreadable.
    pub(in crate::groups) fn suspect(&self, error: &StoreError) {
        self.suspects.borrow_mut().extend(error.defective().and_then(PackId::parse).map(|id| id.last));
    }

    /// Records that an object has garbage, and how many bytes of streams that is.
    pub(super) fn found_garbage(&self, nonce: u64, bytes: u64) {
        let mut garbage = self.garbage.borrow_mut();
        let Garbage { bytes: total, since, .. } = self.garbage_total.get();
        let (known, found) = garbage.entry(nonce).or_insert((0, Instant::now()));
        let (bytes, since) = (total - std::mem::replace(known, bytes) + bytes, since.or(Some(*found)));
        self.garbage_total.set(Garbage { objects: garbage.len(), bytes, since });
    }

    /// Forgets the garbage of the objects whose nonces `is_gone` accepts.
    pub(super) fn forget_garbage(&self, is_gone: impl Fn(u64) -> bool) {
        let mut garbage = self.garbage.borrow_mut();
        garbage.retain(|nonce, _| !is_gone(*nonce));
        let bytes = garbage.values().map(|(bytes, _)| bytes).sum();
        let since = garbage.values().map(|(_, since)| *since).min();
        self.garbage_total.set(Garbage { objects: garbage.len(), bytes, since });
    }

    pub(crate) fn garbage(&self) -> Garbage {
        self.garbage_total.get()
    }

    /// The number of missing or damaged objects.
    pub(crate) fn damaged_len(&self) -> usize {
        self.damaged.borrow().len()
    }

    /// Sentences about the missing or damaged objects.
    pub(crate) fn report(&self) -> Vec<String> {
        let damaged = self.damaged.borrow();
        let more = (damaged.len() > NAMED_MAX)
            .then(|| format!("{} more objects are missing or damaged", damaged.len() - NAMED_MAX));
        damaged.iter().take(NAMED_MAX).cloned().chain(more).collect()
    }
}

//! What readers, the offloader, the compactor and the status of a group tell each other about its objects. Local to
//! this replica; does no I/O.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use ursula_cold::pack::PackId;
use ursula_cold::store::StoreError;

/// Findings about the objects of one group.
#[derive(Debug, Default)]
pub(crate) struct PackHealth {
    /// The last packs of objects that the leader should verify: at most one for each object.
    pub(super) suspects: RefCell<BTreeSet<u64>>,
    /// A sentence for each object that is missing or damaged.
    pub(super) damaged: RefCell<Vec<String>>,
    /// A repair waits for a pack, even for an empty one.
    pub(super) wants_pack: Cell<bool>,
}

/// The most damaged objects that the status of a group names.
const NAMED_MAX: usize = 8;

impl PackHealth {
    /// Asks for a verification of the object that an error names as missing or damaged.
    pub(super) fn suspect(&self, error: &StoreError) {
        if let StoreError::NotFound(name) | StoreError::Damaged { name, .. } = error {
            self.suspects.borrow_mut().extend(PackId::parse(name).map(|id| id.last));
        }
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

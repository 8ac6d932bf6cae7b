//! The findings of a load, for its caller.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::load::Shared;
use crate::violation::Violation;

/// Findings. Cheap to clone.
#[derive(Clone)]
pub struct Found(pub(super) Arc<Shared>);

impl Found {
    /// The first violations.
    pub fn violations(&self) -> Vec<Violation> {
        self.0.findings.after(0)
    }

    /// Whether there are no violations.
    pub fn is_good(&self) -> bool {
        self.0.findings.counts().is_empty()
    }

    /// From now on every stream in a slot has to accept an append.
    pub fn expect_service(&self) {
        self.0.acks.expect_all();
    }

    /// Whether each stream has accepted one.
    pub fn is_served(&self) -> bool {
        self.0.acks.have_come()
    }

    /// Starts a new measurement of [`Found::longest_gap`].
    pub fn measure_gaps(&self) {
        self.0.acks.mark();
    }

    /// The longest time that a writer has had no acknowledgement.
    pub fn longest_gap(&self) -> Duration {
        self.0.acks.gap().worst
    }

    /// The number of appends that were refused temporarily, or have an unknown outcome.
    pub fn failed_appends(&self) -> u64 {
        self.0.counters.refused.load(Ordering::Relaxed) + self.0.counters.unknown.load(Ordering::Relaxed)
    }

    /// How often the models of features, deletions, finding and restores have checked each kind of response.
    pub fn checked(&self) -> BTreeMap<&'static str, u64> {
        self.0.checked.counts()
    }

    /// The numbers of the persons whose erasures are done, in that order and without the first `skip`. Their names and their
    /// content have [`PERSON`](crate::PERSON) and this number.
    pub fn erased(&self, skip: usize) -> Vec<u32> {
        self.0.erased_persons(skip)
    }

    /// The number of acknowledged appends.
    pub fn acked(&self) -> u64 {
        self.0.counters.acked.load(Ordering::Relaxed)
    }
}

//! Counts what the models have checked, so that a run that has checked nothing fails.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// What even the shortest run checks.
const REQUIRED: [&str; 7] =
    ["selection_events", "up_to_date", "states", "live_states", "claims", "webhooks", "quota_decisions"];

/// The number of checks of each kind.
#[derive(Debug, Default)]
pub(crate) struct Checked(Mutex<BTreeMap<&'static str, u64>>);

impl Checked {
    pub(crate) fn count(&self, what: &'static str) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(what).or_default() += 1;
    }

    pub(crate) fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// A required kind of check that never ran.
    pub(super) fn missing(&self) -> Option<&'static str> {
        let counts = self.counts();
        REQUIRED.into_iter().find(|what| !counts.contains_key(what))
    }
}

#[cfg(test)]
mod tests;

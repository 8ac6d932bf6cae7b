//! Decides which streams are at risk, and answers the questions of a decision about them.

use std::sync::Arc;

use ursula_common::Millis;

use super::{Stream, Tails};
use crate::state::State;

impl Tails {
    /// Enters the latest time of any group. Streams expire by the time of their group, and a gateway's clock can be behind.
    pub fn set_latest_time(&mut self, time: Millis) {
        self.risks.latest_time = time;
    }

    pub(crate) fn latest_time(&self) -> Millis {
        self.risks.latest_time
    }

    pub(crate) fn lost(&self) -> impl Iterator<Item = &Arc<str>> {
        self.risks.lost.iter()
    }

    pub(crate) fn is_lost(&self, name: &str) -> bool {
        self.risks.lost.contains(name)
    }

    pub(crate) fn unmarked(&self) -> impl Iterator<Item = Stream<'_>> {
        self.risks.unmarked.iter().filter_map(|name| self.stream(name))
    }

    pub(super) fn assess(&mut self, name: &Arc<str>, state: &State) {
        self.risks.remove(name);

        let tail = self.get(name);
        if !self.sizes.counts_missed || tail.is_none() && !self.gone.contains(name) {
            return;
        }

        let has_gap = tail.is_some_and(|tail| state.uncounted_gap(name, tail).is_some());
        let is_lost = has_gap || state.orphaned_mark(name, tail).is_some();
        let is_unmarked = tail.is_some_and(|tail| state.needs_mark(name, tail));

        if is_lost {
            self.risks.lost.insert(name.clone());
        }
        if is_unmarked {
            self.risks.unmarked.insert(name.clone());
        }
    }
}

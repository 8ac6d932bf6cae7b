//! Keeps the streams in memory within their limits, however many have work or a pause, and asks for those that are next.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Tails;
use super::entry::Class;
use super::queue::{LineId, LineKind};
use crate::limits::{AT_ONCE_MAX, SHORT_LIST_MAX};
use crate::retry_order::Lane;
use crate::state::State;

impl Tails {
    /// Whether the owner should search beyond the window for folders that have work and no turns.
    pub fn should_look_ahead(&self) -> bool {
        // Half of the room stays for new events.
        let has_room = !self.tally(Class::Retirable).exceeds(self.sizes.ahead / 2) && self.ahead_max() > 0;

        !self.window.is_whole() && self.folders_after.is_some() && has_room
    }

    /// Whether a folder has streams for its next turns, so that such a search can skip it.
    pub fn has_tickets(&self, folder: &str) -> bool {
        let waiting = |kind| self.queue.len(&LineId { folder: folder.into(), kind });

        waiting(LineKind::Window) > 0 || waiting(LineKind::Ahead) >= self.next_count()
    }

    /// Ends the window earlier until it has no more streams than it may.
    pub(super) fn shrink_window(&mut self, state: &State) {
        let size = if self.is_crowded() { 0 } else { self.sizes.window };

        while self.tally(Class::Found).exceeds(size) {
            let Some(last) = self.found.last().cloned() else { break };
            self.window.until = Some(last.clone());
            self.classify(last, state);
        }
    }

    pub(super) fn drop_streams_ahead(&mut self) {
        while self.tally(Class::Ahead).exceeds(self.ahead_max()) {
            let Some(last) = self.queue.last_ahead().map(|ticket| ticket.name.clone()) else { break };
            self.take(&last);
            self.risks.remove(&last);
        }
    }

    /// Of many stalled streams, asks for those whose retries are next, and drops the others once they are too many.
    pub(super) fn follow_retries(&mut self, state: &State) {
        let is_overfull = self.tally(Class::Paused).exceeds(2 * self.sizes.window);
        if !self.has_many_stalled || !self.has_other_retries && !is_overfull {
            return;
        }

        let next: Vec<&Arc<str>> = Lane::WAITING.into_iter().flat_map(|lane| self.next_retries(state, lane)).collect();
        let absent: Vec<Arc<str>> = next.iter().copied().filter(|name| self.get(name).is_none()).cloned().collect();

        // A lookup can show that a stream is gone, and then another one is among the next.
        self.has_other_retries = !absent.is_empty();
        self.unknown.extend(absent);

        if is_overfull {
            let next = BTreeSet::from_iter(next);
            let paused = self.all.iter().filter(|(name, entry)| entry.class == Class::Paused && !next.contains(name));

            for name in Vec::from_iter(paused.map(|(name, _)| name.clone())) {
                self.take(&name);
                self.risks.remove(&name);
                // Until a low watermark has passed it, the search of each new gateway finds it in vain.
                self.passed += 1;
            }
        }
    }

    /// The first streams of a lane, without those whose attempts the next decision forgets.
    fn next_retries<'a>(&self, state: &'a State, lane: Lane) -> Vec<&'a Arc<str>> {
        let names = state.stalls.lane(lane).map(|(name, _)| name).take(AT_ONCE_MAX);

        names.filter(|name| !self.inconsistent.contains(*name)).take(self.next_count()).collect()
    }

    /// As many streams as one claim can take.
    fn next_count(&self) -> usize {
        SHORT_LIST_MAX.min(self.sizes.window)
    }

    /// A stream that is processed ahead of the window keeps its cursor until the window has come to it.
    fn ahead_max(&self) -> usize {
        let has_many_cursors = self.tally(Class::Retirable).exceeds(self.sizes.ahead);

        if has_many_cursors || self.is_crowded() { 0 } else { self.sizes.window.min(self.sizes.ahead) }
    }
}

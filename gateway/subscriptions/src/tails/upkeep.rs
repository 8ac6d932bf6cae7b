//! When a subscription must move its low watermark or remove cursors, and what it needs to know for that.

use std::collections::BTreeSet;
use std::sync::Arc;

use ursula_common::Millis;

use super::entry::Class;
use super::{Stream, Tails};
use crate::limits::{AT_ONCE_MAX, Sizes};
use crate::state::State;
use crate::tail::Tail;

/// Cursors of deleted streams are removed in batches of at most this size.
const GONE_BATCH: usize = 64;
const OVERDUE_BATCHES: usize = 4;

impl Tails {
    /// Whether the subscription has too many streams to list the idle ones.
    pub fn is_overfull(&self, state: &State) -> bool {
        let most = self.sizes.open;
        let is_large = self.open.exceeds(most) || state.cursors.tally().exceeds(2 * most) || self.all.len() > 8 * most;
        is_large && !state.omits_idle && state.linked().has_wildcard()
    }

    /// Whether further work can only be found after the low watermark has moved.
    pub fn must_advance(&self) -> bool {
        !self.window.is_whole() && !self.is_crowded() && self.were_handed_out()
    }

    /// Whether there is a batch of cursors to remove, or searches meet too many idle streams, as after a restore.
    pub fn should_tidy(&self) -> bool {
        let has_deleted = self.gone.len().saturating_sub(self.kept.len()) >= GONE_BATCH.min(self.sizes.batch);
        has_deleted || self.should_advance()
    }

    /// Whether there are several such batches.
    pub fn is_overdue(&self) -> bool {
        let deleted = self.gone.len().saturating_sub(self.kept.len());
        self.tally(Class::Retirable).streams + deleted >= OVERDUE_BATCHES * self.sizes.batch
    }

    /// Begins a look for soft-deleted streams. Returns the deleted streams with a cursor that must be looked up.
    pub fn begin_soft_deleted(&mut self, state: &State, now: Millis) -> Vec<Arc<str>> {
        self.kept.retain(|name, (_, until)| *until > now && state.has_cursor(name));

        let unknown = self.deleted(state).filter(|name| !self.kept.contains_key(*name));
        unknown.take(AT_ONCE_MAX).cloned().collect()
    }

    /// Enters a deleted stream that can be undeleted until a time. Returns `false` if there is no room for its cursor.
    pub fn keep(&mut self, state: &State, name: Arc<str>, tail: Tail, until: Millis) -> bool {
        let is_replaced = self.all.contains_key(&name) || self.kept.get(&name).is_some_and(|(_, later)| *later > until);
        let has_work = state.has_work(&name, &tail);
        if is_replaced || !has_work && !state.has_cursor(&name) {
            return true;
        }
        // The cursor of a processed stream only stays until the low watermark passes it.
        let has_room = !has_work || self.kept.len() < self.sizes.kept || self.kept.contains_key(&name);
        if has_room {
            self.kept.insert(name, (tail, until));
        }
        has_room
    }

    /// The deleted streams that still have a cursor.
    pub fn deleted<'a>(&'a self, state: &'a State) -> impl Iterator<Item = &'a Arc<str>> {
        self.gone.iter().filter(|name| state.has_cursor(name))
    }

    pub(crate) fn should_advance(&self) -> bool {
        let has_batch = self.tally(Class::Retirable).streams >= self.sizes.batch;
        let Some(state) = self.settled.as_ref().filter(|_| self.complete_before.is_some()) else { return false };
        if !state.omits_idle {
            return has_batch;
        }

        let processed = self.kept().filter(|(name, tail)| !state.has_work(name, tail));
        let has_kept = || self.kept.len() >= self.sizes.batch && processed.count() >= self.sizes.batch;
        (has_batch || self.passed >= self.sizes.window || has_kept()) && self.were_handed_out()
    }

    /// The number of streams with work that the state names, without those that only wait for a retry.
    pub(crate) fn pending_count(&self) -> usize {
        self.tally(Class::Pending).streams
    }

    pub(crate) fn sizes(&self) -> Sizes {
        self.sizes
    }

    pub(crate) fn complete_before(&self) -> Option<Millis> {
        self.complete_before
    }

    pub(crate) fn gone(&self) -> &BTreeSet<Arc<str>> {
        &self.gone
    }

    pub(crate) fn kept(&self) -> impl Iterator<Item = Stream<'_>> {
        self.kept.iter().map(|(name, (tail, _))| (name, tail))
    }

    pub(crate) fn is_soft_deleted(&self, name: &str) -> bool {
        self.kept.contains_key(name)
    }

    /// The processed streams whose cursors a low watermark could replace.
    pub(crate) fn retirable(&self) -> impl Iterator<Item = Stream<'_>> {
        let entries = self.all.iter().filter(|(_, entry)| entry.class == Class::Retirable);
        entries.map(|(name, entry)| (name, &entry.tail))
    }

    /// Whether so many streams had a turn and still have work that the state has no room for more: back pressure.
    pub(super) fn is_crowded(&self) -> bool {
        self.tally(Class::Pending).exceeds(self.sizes.pending)
    }

    /// Whether each stream that waited at the last move of the low watermark was handed out since. So a move gives
    /// cursors only to streams that came later, and never to more than a window.
    fn were_handed_out(&self) -> bool {
        let mut older = self.by_age.iter().take_while(|ticket| ticket.round <= self.barrier);
        older.all(|ticket| self.settled.as_ref().is_some_and(|state| state.is_handed_out(&ticket.name)))
    }
}

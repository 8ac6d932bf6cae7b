//! Removes what a subscription no longer needs: the cursors of deleted and of finished streams.
//!
//! A finished stream still exists, and a stream without a cursor normally begins at its start. The *horizon* tells the two apart:
//! a closed stream without a cursor is finished if its last record is older. A commit time never changes, and a new stream has
//! later ones, whatever its name.

use std::collections::BTreeSet;
use std::sync::Arc;

use ursula_common::{Millis, Selection};

use super::Transition;
use crate::cursors::CursorMap;
use crate::event::{Event, Note};
use crate::tails::Tails;

/// Cursors of deleted streams are removed in batches of this size.
const GONE_MIN: usize = 64;
/// Cursors of finished streams are normally removed in batches of this size.
pub const FINISHED_MIN: usize = 1024;
/// The maximum number of cursors removed per log record.
const REMOVED_MAX: usize = 4096;
/// Closed streams with work that get a cursor, so that the horizon can pass them. More of them hold it back.
const PINNED_MAX: usize = 1024;

impl Tails {
    /// Whether there is a batch of finished streams for [`Transition::retire`].
    pub fn should_retire(&self, batch: usize) -> bool {
        self.complete_before.is_some() && self.finished().len() >= batch
    }
}

impl Transition<'_> {
    /// Moves the horizon as far as the tails allow, and removes the cursors of the finished streams before it.
    pub fn retire(&mut self) {
        let Some(complete_before) = self.tails.complete_before else { return };
        let (state, old) = (&self.state, Millis(self.state.horizon));
        let (kept, bare): (Vec<_>, Vec<_>) =
            state.pending(self.tails).partition(|(name, tail)| state.cursor(name, tail).is_some());
        let (mut closed, open): (Vec<_>, Vec<_>) = bare.into_iter().partition(|(_, tail)| tail.is_closed);
        closed.sort_by_key(|(_, tail)| tail.written);
        let room = PINNED_MAX.saturating_sub(kept.iter().filter(|(_, tail)| tail.is_closed).count());
        let first_unpinned = closed.get(room).map_or(complete_before, |(_, tail)| tail.written.unwrap_or(old));
        let horizon = complete_before.min(first_unpinned).max(old);
        let is_before = |written: Option<Millis>| written.is_some_and(|written| written < horizon);
        let finished = self.tails.finished().filter(|(_, tail)| !tail.has_bytes() || is_before(tail.written));
        let streams: Vec<_> = finished.map(|(name, _)| name.clone()).take(REMOVED_MAX).collect();
        if streams.is_empty() {
            return;
        }
        // An open stream may be closed without another record.
        let passed =
            closed.into_iter().take(room).filter(|(_, tail)| tail.written.is_none() || is_before(tail.written));
        let cursors: CursorMap =
            passed.chain(open).map(|(name, tail)| (name.clone(), tail.cursor(tail.start))).collect();
        self.emit(Event::Retired { horizon: horizon.0, streams, cursors });
    }

    /// The deleted streams that still have a cursor.
    pub fn deleted(&self) -> impl Iterator<Item = Arc<str>> {
        self.tails.gone().iter().filter(|name| self.state.has_cursor(name)).cloned()
    }

    /// Removes the names of erased streams, also from the links. Ends with the whole state, so that everything before it can be
    /// trimmed.
    ///
    /// `unkept` are the [deleted](Self::deleted) streams that cannot be undeleted. Their names are removed too, because an
    /// interrupted erasure may have left them. The others need their cursors after an undelete.
    pub fn erase(&mut self, erased: &Selection, unkept: &BTreeSet<Arc<str>>) {
        let (state, gone) = (&mut self.state, self.tails.gone());
        let is_gone = |name: &Arc<str>| erased.contains(name) || unkept.contains(name) && gone.contains(name);
        Arc::make_mut(&mut state.explicit).retain(|name| !erased.contains(name));
        Arc::make_mut(&mut state.config).streams.retain(|name| !erased.contains(name));
        let cursors: Vec<Arc<str>> =
            state.cursors.iter().map(|(name, _)| name).filter(|name| is_gone(name)).cloned().collect();
        cursors.iter().for_each(|name| state.cursors.remove(name));
        let stalled: Vec<Arc<str>> = state.stalls.streams.keys().filter(|name| is_gone(name)).cloned().collect();
        stalled.iter().for_each(|name| state.stalls.remove(name));
        state.leases.retain(|_, lease| !is_gone(&lease.wake.stream));
        // A lease goes on with its other streams. Any other wake begins again if work remains.
        state.wake = state.wake.take().and_then(|mut wake| {
            if is_gone(&wake.stream) || wake.snapshot.keys().any(is_gone) {
                Arc::make_mut(&mut wake.snapshot).retain(|name, _| !is_gone(name));
                wake.has_erased = true;
                wake.stream = wake.snapshot.keys().next().filter(|_| wake.is_delivered)?.clone();
            }
            Some(wake)
        });
        self.events = vec![Event::whole(state)];
    }

    /// Moves cursors back to the ends of streams that lost bytes in a restore: new bytes could be missed otherwise.
    pub(super) fn rewind(&mut self) {
        let lost = self.tails.active().filter(|(name, tail)| self.state.is_beyond(name, tail));
        let cursors: CursorMap = lost.map(|(name, tail)| (name.clone(), tail.cursor(tail.tail))).collect();
        if !cursors.is_empty() {
            self.emit(Event::Acked { cursors, until: None, note: None });
        }
    }

    /// Removes the cursors of streams that no longer exist, once there are many.
    pub(super) fn forget(&mut self) {
        let streams: Vec<_> = self.deleted().take(REMOVED_MAX).collect();
        if streams.len() >= GONE_MIN {
            self.emit(Event::Forgotten { streams });
        }
    }

    /// Forgets the attempts on messages that were deleted, trimmed or unlinked.
    pub(super) fn forget_stalls(&mut self) {
        let is_gone = |name: &str, cursor: &crate::Cursor| {
            self.tails.get(name).is_none_or(|tail| {
                !cursor.is_of(tail)
                    || cursor.offset() != self.state.next_message(name, tail)
                    || !self.state.has_work(name, tail)
            })
        };
        let gone = self.state.stalls.streams.iter().filter(|(name, stalled)| is_gone(name, &stalled.cursor));
        let streams: Vec<_> = gone.map(|(name, _)| name.clone()).collect();
        if !streams.is_empty() {
            self.note(Note::Vanished(streams));
        }
    }
}

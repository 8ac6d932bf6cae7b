//! Removes what a subscription no longer needs: the cursors of deleted and of processed streams, and erased names.
//!
//! A processed stream still exists, and a stream without a cursor normally begins at its start. A *low watermark* tells
//! the two apart. A commit time never changes, and new records have later ones, whatever the name of their stream.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ursula_common::{Millis, Selection};

use super::Transition;
use crate::cursors::CursorMap;
use crate::event::Event;
use crate::snapshot::Erased;
use crate::state::State;
use crate::tail::Tail;
use crate::tails::Stream;

impl<'a> Transition<'a> {
    /// Lets a subscription that has too many streams for a cursor each leave out the idle ones.
    pub fn omit_idle(&mut self) {
        self.state.omit_idle();
        self.emit_state(Erased::default());
    }

    /// Moves the low watermark if that is due, and removes cursors. The tails have the soft-deleted streams;
    /// `looked_up` are the deleted streams that were looked for among them.
    pub fn tidy(&mut self, looked_up: &[Arc<str>]) {
        self.count_missed();

        let is_counted = |name: &str| self.state.orphaned_mark(name, None).is_none();
        let is_ended = |name: &&Arc<str>| {
            self.tails.gone().contains(*name) && !self.tails.is_soft_deleted(name) && is_counted(name)
        };
        let streams: Vec<_> = looked_up.iter().filter(is_ended).cloned().collect();
        if !streams.is_empty() {
            self.emit(Event::Forgotten { streams });
        }
        let is_due = self.tails.must_advance() || self.tails.should_advance();
        let Some(time) = self.tails.complete_before().filter(|_| is_due) else { return };
        self.sweep(time);
    }

    /// Moves the low watermark of the window, at most up to a time before which the tails are complete.
    fn sweep(&mut self, complete_before: Millis) {
        let latest =
            self.state.sweep.as_ref().map_or(Millis(0), |sweep| sweep.latest()).max(Millis(self.state.low_watermark));
        let window = self.tails.window().clone();
        let unpinned: Vec<Stream<'_>> = self.without_cursor().filter(|(name, _)| window.contains(name)).collect();
        let Some(low_watermark) = self.next_low_watermark(&unpinned, complete_before) else { return };

        // An earlier low watermark would deliver messages again.
        if low_watermark < latest {
            return;
        }

        let mut after = self.state.clone();
        Arc::make_mut(after.sweep.get_or_insert_default()).advance(&window, low_watermark);
        let streams = self.behind_low_watermark(&after);
        if streams.is_empty() && !self.state.omits_idle {
            return;
        }

        let passed = unpinned.into_iter().filter(|(_, tail)| tail.created < low_watermark);
        let cursors = passed.map(|(name, tail)| (name.clone(), self.pin(name, tail))).collect();
        self.emit(Event::Swept { window, low_watermark: low_watermark.0, streams, cursors });
    }

    /// How far the low watermark can move past these streams, each of which then needs a cursor. A window limits their
    /// number. A subscription that lists all streams has none, so a backlog holds its low watermark back.
    fn next_low_watermark(&self, unpinned: &[Stream<'_>], complete_before: Millis) -> Option<Millis> {
        if self.state.omits_idle {
            return Some(complete_before);
        }

        // Only a search can tell whether the low watermark of a record `retired` covers such a stream.
        let is_in_doubt =
            |(name, tail): &Stream<'_>| self.state.swept_until(name).is_none() && !self.state.is_located(name, tail);
        if unpinned.iter().any(is_in_doubt) {
            return None;
        }

        // Open streams keep their cursors anyway, and their number has a limit.
        let closed = unpinned.iter().filter(|(name, tail)| tail.is_closed && !self.tails.is_soft_deleted(name));
        let mut created: Vec<Millis> = closed.map(|(_, tail)| tail.created).collect();
        created.sort_unstable();

        let room = self.tails.sizes().batch.saturating_sub(self.tails.pending_count());
        Some(created.get(room).map_or(complete_before, |first_left| complete_before.min(*first_left)))
    }

    /// The live and the soft-deleted streams that need a cursor before a low watermark passes them. It would hide their
    /// work.
    fn without_cursor(&self) -> impl Iterator<Item = Stream<'a>> {
        let streams = self.tails.iter().chain(self.tails.kept());
        let unpinned = streams.filter(|(name, tail)| self.state.cursor(name, tail).is_none());

        unpinned.filter(|(name, tail)| self.state.has_work(name, tail) || self.keeps_cursor(name, tail))
    }

    /// While a subscription is small, the next event of an open stream needs no search for its position.
    /// Missed work can only be counted while its position is known.
    fn keeps_cursor(&self, name: &str, tail: &Tail) -> bool {
        !self.state.omits_idle && !tail.is_closed || self.tails.is_lost(name)
    }

    /// The streams that no longer need their cursors in a state with a later low watermark.
    fn behind_low_watermark(&self, after: &State) -> Vec<Arc<str>> {
        let streams =
            self.tails.retirable().chain(self.tails.kept()).filter(|(name, tail)| !self.keeps_cursor(name, tail));
        let processed = streams.filter(|(name, tail)| self.state.has_cursor(name) && !self.state.has_work(name, tail));
        processed
            .filter(|(name, tail)| after.is_behind_low_watermark(name, tail))
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Marks the links by name to streams that are about to be erased. After a crash, nothing else would tell them from
    /// links that wait for their streams.
    pub fn mark_for_erasure(&mut self, names: &[&str]) {
        let state = &mut self.state;
        let marked = state.erasing.len();
        for name in names.iter().copied() {
            if state.explicit.contains(name) || state.config.streams.contains(name) {
                Arc::make_mut(&mut state.erasing).insert(name.into());
            }
        }
        if state.erasing.len() > marked {
            self.emit_state(Erased::default());
        }
    }

    /// Notes that an erasure begins to copy the dead letters, or has finished. No replay begins in between.
    pub fn set_copying_letters(&mut self, is_copying: bool) {
        let since = is_copying.then_some(self.context.now.0);

        if self.state.copying_letters_since != since {
            self.state.copying_letters_since = since;
            self.emit_state(Erased::default());
        }
    }

    /// Removes the names of erased streams, also from the links. The log has them until it gets a new base.
    ///
    /// `unkept` are the deleted streams that cannot be undeleted. Their names are removed too, because an interrupted
    /// erasure may have left them. The others need their cursors after an undelete. `successors` has the next stream
    /// that exists after each erased [boundary](State::boundaries).
    pub fn erase(
        &mut self,
        erased: &Selection,
        unkept: &BTreeSet<Arc<str>>,
        successors: &BTreeMap<Arc<str>, Option<Arc<str>>>,
    ) {
        let state = &mut self.state;
        let gone = self.tails.gone();
        let removed = Erased::new(erased, unkept.intersection(gone).cloned());
        let is_gone = |name: &str| removed.contains(name);
        Arc::make_mut(&mut state.explicit).retain(|name| !erased.contains(name));
        Arc::make_mut(&mut state.config).streams.retain(|name| !erased.contains(name));
        state.erasing = Arc::default();
        state.cursors.remove_if(is_gone);
        state.replays.remove_if(is_gone);
        state.missed.remove_if(|name| erased.contains(name));
        let stalled: Vec<Arc<str>> = state.stalls.streams.names().filter(|name| is_gone(name)).cloned().collect();
        for name in stalled {
            state.stalls.remove(&name);
        }
        if let Some(sweep) = state.sweep.as_mut().map(Arc::make_mut) {
            for (boundary, next) in successors {
                sweep.move_boundary(boundary, next.as_ref());
            }
            // The window of a gateway may end at an erased name. This makes it search again.
            sweep.moves += 1;
        }
        state.leases.remove_if(is_gone);
        // A lease goes on with its other streams. Any other wake begins again if work remains.
        state.wake = state.wake.take().and_then(|mut wake| {
            if is_gone(&wake.stream) || wake.snapshot.keys().any(|name| is_gone(name)) {
                Arc::make_mut(&mut wake.snapshot).retain(|name, _| !is_gone(name));
                wake.has_erased = true;
                wake.stream = wake.snapshot.keys().next().filter(|_| wake.is_delivered)?.clone();
            }
            Some(wake)
        });
        state.index_stalls();

        self.emit_state(removed);

        // Earlier records of this decision may have the names, and no trim could separate them from a whole state.
        if let Some(whole) = self.events.pop_if(|event| event.state().is_some()) {
            self.events = vec![whole];
        }
    }

    /// Moves cursors back to the ends of streams that lost bytes in a restore: new bytes could be missed otherwise.
    pub(super) fn rewind(&mut self) {
        let streams = self.tails.inconsistent().filter_map(|name| self.tails.stream(name));
        let lost = streams.filter(|(name, tail)| self.state.is_beyond(name, tail));
        let cursors: CursorMap = lost.map(|(name, tail)| (name.clone(), tail.cursor(tail.tail))).collect();
        self.set_cursors(cursors);
    }
}

//! Removes what a subscription no longer needs: the cursors of deleted and of processed streams, and erased names.
//!
//! A processed stream still exists, and a stream without a cursor normally begins at its start. A *horizon* tells the
//! two apart. A commit time never changes, and new records have later ones, whatever the name of their stream.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ursula_common::{Millis, Selection};

use super::Transition;
use crate::cursors::CursorMap;
use crate::event::Event;
use crate::state::State;
use crate::tails::Stream;

impl<'a> Transition<'a> {
    /// Lets a subscription that has too many streams for a cursor each begin to sweep.
    pub fn begin_sweep(&mut self) {
        self.state.sweep.get_or_insert_default();
        self.events.push(Event::whole(&self.state));
    }

    /// Moves the horizon if that is due, and removes cursors. The tails have the kept streams; `looked_up` are the
    /// deleted streams that were looked for among them.
    pub fn tidy(&mut self, looked_up: &[Arc<str>]) {
        let is_ended = |name: &&Arc<str>| self.tails.gone().contains(*name) && !self.tails.is_kept(name);
        let streams: Vec<_> = looked_up.iter().filter(is_ended).cloned().collect();
        if !streams.is_empty() {
            self.emit(Event::Forgotten { streams });
        }
        let is_due = self.tails.must_advance() || self.tails.should_advance();
        let Some(time) = self.tails.complete_before().filter(|_| is_due) else { return };
        if self.state.sweep.is_some() { self.sweep(time) } else { self.retire(time) }
    }

    /// Moves the horizon of the window.
    fn sweep(&mut self, horizon: Millis) {
        let mut after = self.state.clone();
        let sweep = Arc::make_mut(after.sweep.get_or_insert_default());
        // An earlier horizon would deliver messages again.
        if horizon < sweep.latest().max(Millis(self.state.horizon)) {
            return;
        }
        let window = self.tails.window().clone();
        sweep.advance(&window, horizon);
        let passed = self.without_cursor().filter(|(name, tail)| window.contains(name) && tail.created < horizon);
        let cursors = passed.map(|(name, tail)| (name.clone(), self.state.pin(name, tail))).collect();
        let streams = self.behind_horizon(&after);
        self.emit(Event::Swept { window, horizon: horizon.0, streams, cursors });
    }

    /// Moves the horizon of closed streams, which is all that earlier versions know. A batch of closed streams with work
    /// gets a cursor so that it can pass them, and further ones hold it back.
    fn retire(&mut self, complete_before: Millis) {
        let state = &self.state;
        let is_held = |(name, tail): &Stream<'_>| tail.is_closed && !self.tails.is_kept(name);
        let (mut closed, others): (Vec<_>, Vec<_>) = self.without_cursor().partition(is_held);
        if closed.iter().any(|(name, tail)| !state.is_located(name, tail)) {
            return;
        }
        closed.sort_by_key(|(_, tail)| tail.appended_at_least());
        let pending = self.tails.iter().filter(|(name, tail)| tail.is_closed && state.has_work(name, tail));
        let room = self.tails.sizes().batch.saturating_sub(pending.count() - closed.len());
        let first_unpinned = closed.get(room).map_or(complete_before, |(_, tail)| tail.appended_at_least());
        let horizon = complete_before.min(first_unpinned).0.max(state.horizon);
        let streams = self.behind_horizon(&State { horizon, ..state.clone() });
        if streams.is_empty() {
            return;
        }
        // Open streams need a cursor too, because they may be closed without another record.
        let passed = closed.into_iter().take(room).filter(|(_, tail)| tail.appended_at_least().0 < horizon);
        let cursors = passed.chain(others).map(|(name, tail)| (name.clone(), state.pin(name, tail))).collect();
        self.emit(Event::Retired { horizon, streams, cursors });
    }

    /// The live and the kept streams whose work a later horizon would hide.
    fn without_cursor(&self) -> impl Iterator<Item = Stream<'a>> {
        let streams = self.tails.iter().chain(self.tails.kept());
        streams.filter(|(name, tail)| self.state.cursor(name, tail).is_none() && self.state.has_work(name, tail))
    }

    /// The streams that no longer need their cursors in a state with a later horizon.
    fn behind_horizon(&self, after: &State) -> Vec<Arc<str>> {
        let streams = self.tails.retirable().chain(self.tails.kept());
        let processed = streams.filter(|(name, tail)| self.state.has_cursor(name) && !self.state.has_work(name, tail));
        processed.filter(|(name, tail)| after.is_behind_horizon(name, tail)).map(|(name, _)| name.clone()).collect()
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
            self.events.push(Event::whole(state));
        }
    }

    /// Removes the names of erased streams, also from the links. Ends with the whole state, so that everything before it can be
    /// trimmed.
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
        let is_gone = |name: &str| erased.contains(name) || unkept.contains(name) && gone.contains(name);
        Arc::make_mut(&mut state.explicit).retain(|name| !erased.contains(name));
        Arc::make_mut(&mut state.config).streams.retain(|name| !erased.contains(name));
        state.erasing = Arc::default();
        state.cursors.remove_if(is_gone);
        state.replays.remove_if(is_gone);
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
        self.events = vec![Event::whole(state)];
    }

    /// Moves cursors back to the ends of streams that lost bytes in a restore: new bytes could be missed otherwise.
    pub(super) fn rewind(&mut self) {
        let streams = self.tails.inconsistent().filter_map(|name| self.tails.stream(name));
        let lost = streams.filter(|(name, tail)| self.state.is_beyond(name, tail));
        let cursors: CursorMap = lost.map(|(name, tail)| (name.clone(), tail.cursor(tail.tail))).collect();
        self.set_cursors(cursors);
    }
}

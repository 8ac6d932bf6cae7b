//! The streams of a subscription that a gateway keeps in memory, indexed so that a decision costs what has changed.
//!
//! It has every stream that the state names, and the other streams with work within a window of names. The window has
//! all names, except in a large backlog. Until a subscription sweeps, it also has the idle open streams.

mod upkeep;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::{iter, mem};

use ursula_common::{Millis, Offset};

use crate::limits::{Sizes, Tally};
use crate::state::State;
use crate::sweep::Window;
use crate::tail::{Position, Tail};

/// An estimate of the memory of a stream in all indexes, without its name.
const STREAM_BYTES: usize = 320;

/// A stream with its name.
pub(crate) type Stream<'a> = (&'a Arc<str>, &'a Tail);

/// The owner keeps this between decisions. Before each, it enters all changes and calls [`Tails::settle`]. It answers
/// [`Tails::unknown`] and [`Tails::take_search`] in the same way until nothing is left, and calls [`Tails::complete`].
///
/// Invariant: the streams are read after the state that they are used with. So a cursor beyond a tail means that the
/// stream lost bytes in a restore.
#[derive(Debug, Clone, Default)]
pub struct Tails {
    sizes: Sizes,
    /// The state that the indexes were made for.
    settled: Option<State>,
    /// Streams that are linked by name, or about to be.
    named: Arc<BTreeSet<Arc<str>>>,

    all: BTreeMap<Arc<str>, Entry>,
    /// Names whose place in the indexes may be outdated.
    changed: BTreeSet<Arc<str>>,
    /// Names that must be looked up.
    unknown: BTreeSet<Arc<str>>,
    /// Names in the state whose streams no longer exist.
    gone: BTreeSet<Arc<str>>,
    /// Deleted streams that can be undeleted until a time, as of the last look for them.
    kept: BTreeMap<Arc<str>, (Tail, Millis)>,
    /// Streams with a cursor beyond their end, or with attempts on a message that no longer exists.
    inconsistent: BTreeSet<Arc<str>>,

    /// The streams with work that are neither stalled nor leased, in the order in which they began to wait.
    queue: BTreeSet<Turn>,
    /// The streams with a turn whose position needs a search.
    unlocated: BTreeSet<Turn>,
    /// Counts the calls of [`Tails::complete`].
    round: u64,

    window: Window,
    needs_search: bool,
    /// The streams of [`Class::Found`].
    found: BTreeSet<Arc<str>>,
    /// The round of the last move of the horizon. The next waits until the streams up to that round had their turn.
    barrier: u64,
    /// Idle streams that were entered in vain since that move.
    passed: usize,
    /// Changes that are missing here have this commit time or a later one, in every group; `None` if that is not known.
    complete_before: Option<Millis>,

    by_class: [Tally; 4],
    open: Tally,
}

#[derive(Debug, Clone)]
struct Entry {
    tail: Tail,
    class: Class,
    turn: Option<Turn>,
    /// Whether it has a lease of its own. It keeps its turn then, but is not in the queue.
    is_leased: bool,
    /// The position at which it waits, if that is known.
    waits_at: Option<Offset>,
}

/// Why a stream is in memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Class {
    /// It has work, and the state names it.
    Pending,
    /// It has work, and only a search by time finds it.
    Found,
    /// It is processed, and a horizon could replace its cursor.
    Retirable,
    /// It is processed, and stays.
    Idle,
}

/// A place in the queue. Rounds come first, so that no clock and no busy stream can make another stream starve.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    round: u64,
    appended: Millis,
    name: Arc<str>,
}

impl Tails {
    /// No streams yet. `named` are those that are linked by name, or about to be.
    pub fn new(sizes: Sizes, named: Arc<BTreeSet<Arc<str>>>) -> Tails {
        Tails { sizes, unknown: BTreeSet::clone(&named), named, ..Tails::default() }
    }

    /// A stream.
    pub fn get(&self, name: &str) -> Option<&Tail> {
        self.all.get(name).map(|entry| &entry.tail)
    }

    /// All streams, in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Tail)> {
        self.all.iter().map(|(name, entry)| (name, &entry.tail))
    }

    /// An estimate of the memory in use.
    pub fn memory_bytes(&self) -> usize {
        let name_bytes: usize = self.by_class.iter().map(|tally| tally.name_bytes).sum();
        name_bytes + STREAM_BYTES * (self.all.len() + self.kept.len())
    }

    /// The names within which all streams with work are here.
    pub fn window(&self) -> &Window {
        &self.window
    }

    /// Enters a stream that is new or has changed.
    pub fn insert(&mut self, name: Arc<str>, tail: Tail) {
        let entry = match self.take(&name).filter(|before| before.tail.id == tail.id) {
            Some(before) => Entry { tail: Tail { found: tail.found.or(before.tail.found), ..tail }, ..before },
            None => Entry { tail, class: Class::Idle, turn: None, is_leased: false, waits_at: None },
        };
        self.gone.remove(&name);
        self.kept.remove(&name);
        self.unknown.remove(&name);
        self.changed.insert(name.clone());
        self.put(name, entry);
    }

    /// Enters that a stream does not exist.
    pub fn remove(&mut self, name: &str) {
        self.take(name);
        self.unknown.remove(name);
        self.gone.insert(name.into());
        self.changed.insert(name.into());
    }

    /// Enters the result of a search for a position: see [`Tail::with_found`].
    pub fn locate(&mut self, name: &Arc<str>, searched: &Tail) {
        if let Some(entry) = self.all.get_mut(name).filter(|entry| entry.tail.id == searched.id) {
            entry.tail.found = searched.found;
            self.changed.insert(name.clone());
        }
    }

    /// The names whose changes count also outside the window, perhaps twice.
    pub fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.all.keys().chain(&self.gone).chain(self.named.iter())
    }

    /// Enters that changes of a stream may have been missed.
    pub fn distrust(&mut self, name: &str) {
        self.unknown.insert(name.into());
    }

    /// The names that must be entered or removed before the next decision.
    pub fn unknown(&self) -> impl Iterator<Item = &Arc<str>> {
        self.unknown.iter()
    }

    /// Whether the window is new. The owner must then enter its streams that changed since their horizons. The window
    /// ends earlier when it fills.
    pub fn take_search(&mut self) -> bool {
        mem::take(&mut self.needs_search)
    }

    /// Ends a round: every change before this commit time has been entered and settled.
    pub fn complete(&mut self, before: Option<Millis>) {
        self.complete_before = before;
        self.round += 1;
    }

    /// Brings the indexes up to date, and drops the streams that are not needed. The state is one that is in the log.
    pub fn settle(&mut self, state: &State) {
        self.follow(state);
        for name in mem::take(&mut self.changed) {
            self.classify(name, state);
        }
        if state.sweep.is_some() {
            self.shrink_window();
        }
    }

    /// The streams whose positions need a search from a time on, in the order of the queue.
    pub fn unlocated<'a>(&'a self, state: &'a State) -> impl Iterator<Item = (&'a Arc<str>, &'a Tail, Millis)> {
        self.unlocated.iter().filter_map(|turn| {
            let (name, tail) = self.stream(&turn.name)?;
            match state.position(name, tail) {
                Position::Since(time) => Some((name, tail, time)),
                Position::At(_) => None,
            }
        })
    }

    /// Whether there may be streams with work that no list can show yet.
    pub(crate) fn has_backlog(&self) -> bool {
        !self.window.is_whole() || !self.unlocated.is_empty()
    }

    pub(crate) fn stream(&self, name: &str) -> Option<Stream<'_>> {
        self.all.get_key_value(name).map(|(name, entry)| (name, &entry.tail))
    }

    /// The streams with work that are not stalled, the longest waiting first. Leased ones may be missing. `state` may be
    /// that of a decision in the making: the streams that it has moved come last.
    pub(crate) fn waiting<'a>(&'a self, state: &'a State) -> impl Iterator<Item = Stream<'a>> {
        let keeps_turn = |(name, tail): &Stream<'_>| {
            let entry = &self.all[*name];
            entry.turn.is_some() && entry.waits_at == state.position(name, tail).known()
        };
        let queued = self.queue_of(state).filter_map(|turn| self.stream(&turn.name)).filter(keeps_turn);
        let changed = self.settled.iter().flat_map(|settled| BTreeSet::from_iter(state.differences(settled)));
        let moved = changed.filter_map(|name| self.stream(&name)).filter(move |stream| !keeps_turn(stream));
        queued.chain(moved).filter(|(name, tail)| !state.stalls.streams.contains(name) && state.has_work(name, tail))
    }

    pub(crate) fn inconsistent(&self) -> impl Iterator<Item = &Arc<str>> {
        self.inconsistent.iter()
    }

    /// The queue, and at their places in it the streams whose leases a decision in the making has ended.
    fn queue_of<'a>(&'a self, state: &State) -> impl Iterator<Item = &'a Turn> {
        let differing = self.settled.iter().flat_map(|settled| state.leases.differing_streams(&settled.leases));
        let entries = differing.filter_map(|name| self.all.get(&name)).filter(|entry| entry.is_leased);
        let released: BTreeSet<&Turn> = entries.filter_map(|entry| entry.turn.as_ref()).collect();
        let mut released = released.into_iter().peekable();
        let mut queued = self.queue.iter().peekable();
        iter::from_fn(move || {
            let earlier = released.next_if(|turn| queued.peek().is_none_or(|next| turn < next));
            earlier.or_else(|| queued.next())
        })
    }

    /// Notes what is different in a newer state.
    fn follow(&mut self, state: &State) {
        let Some(before) = self.settled.replace(state.clone()) else {
            let names = state.cursors.names().chain(state.stalls.streams.names()).chain(state.replays.names());
            let handed_out = state.wakes().flat_map(|(_, wake)| wake.snapshot.keys());
            self.changed.extend(names.chain(handed_out).cloned());
            self.open_window(state);
            return;
        };
        self.changed.extend(state.differences(&before));
        self.changed.extend(state.leases.differing_streams(&before.leases));
        for (one, other) in [(state, &before), (&before, state)] {
            let handed_out = one.wake.iter().flat_map(|wake| wake.snapshot.keys());
            self.changed.extend(handed_out.filter(|name| !other.is_handed_out(name)).cloned());
        }
        let moves = |state: &State| state.sweep.as_ref().map(|sweep| sweep.moves);
        if state.horizon != before.horizon {
            self.changed.extend(self.unlocated.iter().map(|turn| turn.name.clone()));
            // Another gateway may have processed these, and removed their cursors again.
            let finished = self.found.iter().filter(|name| self.all[*name].tail.appended.0 < state.horizon);
            self.changed.extend(finished.cloned());
        }
        if moves(state) != moves(&before) {
            self.changed.extend(self.all.keys().cloned());
            self.barrier = self.round;
            self.passed = 0;
            // The search before the first sweep may have ended early.
            if !self.window.is_whole() || before.sweep.is_none() {
                self.open_window(state);
            }
        }
    }

    fn open_window(&mut self, state: &State) {
        let from = state.sweep.as_ref().map(|sweep| sweep.mark.clone()).unwrap_or_default();
        self.window = Window { from, until: None };
        self.needs_search = true;
    }

    fn shrink_window(&mut self) {
        let size = if self.is_crowded() { 0 } else { self.sizes.window };
        while self.tally(Class::Found).exceeds(size) {
            let Some(last) = self.found.last().cloned() else { break };
            self.take(&last);
            self.window.until = Some(last);
        }
    }

    fn classify(&mut self, name: Arc<str>, state: &State) {
        let is_in_state = state.has_cursor(&name)
            || state.stalls.streams.contains(&name)
            || state.replays.contains(&name)
            || state.is_handed_out(&name);
        let tail = self.get(&name);
        if state.has_outdated_stall(&name, tail) || tail.is_some_and(|tail| state.is_beyond(&name, tail)) {
            self.inconsistent.insert(name.clone());
        } else {
            self.inconsistent.remove(&name);
        }
        let Some(mut entry) = self.take(&name) else {
            if !is_in_state {
                self.gone.remove(&name);
            } else if !self.gone.contains(&name) {
                self.unknown.insert(name);
            }
            return;
        };
        let has_work = state.has_work(&name, &entry.tail);
        let is_named = self.named.contains(&name) || state.is_explicit(&name);
        let is_listed = is_named || state.sweep.is_none() && !entry.tail.is_closed;
        entry.class = match has_work {
            true if is_in_state || is_named => Class::Pending,
            true if self.window.contains(&name) => Class::Found,
            true => return,
            false if is_listed || state.is_handed_out(&name) => Class::Idle,
            false if is_in_state => Class::Retirable,
            false => {
                self.passed += usize::from(entry.class == Class::Idle);
                return;
            }
        };
        let position = state.position(&name, &entry.tail).known();
        let has_moved = entry.waits_at.is_some() && entry.waits_at != position;
        if !has_work || state.stalls.streams.contains(&name) {
            entry.turn = None;
        } else if entry.turn.is_none() || has_moved {
            entry.turn = Some(Turn { round: self.round, appended: entry.tail.appended, name: name.clone() });
        }
        entry.waits_at = position;
        entry.is_leased = state.leases.has_stream(&name);
        self.put(name, entry);
    }

    fn tally(&self, class: Class) -> Tally {
        self.by_class[class as usize]
    }

    fn put(&mut self, name: Arc<str>, entry: Entry) {
        self.by_class[entry.class as usize].add(&name);
        if !entry.tail.is_closed {
            self.open.add(&name);
        }
        if entry.class == Class::Found {
            self.found.insert(name.clone());
        }
        if !entry.is_leased {
            self.queue.extend(entry.turn.clone());
        }
        if entry.waits_at.is_none() {
            self.unlocated.extend(entry.turn.clone());
        }
        self.all.insert(name, entry);
    }

    fn take(&mut self, name: &str) -> Option<Entry> {
        let entry = self.all.remove(name)?;
        self.by_class[entry.class as usize].subtract(name);
        if !entry.tail.is_closed {
            self.open.subtract(name);
        }
        if entry.class == Class::Found {
            self.found.remove(name);
        }
        if let Some(turn) = &entry.turn {
            self.queue.remove(turn);
            self.unlocated.remove(turn);
        }
        Some(entry)
    }
}

impl FromIterator<(Arc<str>, Tail)> for Tails {
    fn from_iter<I: IntoIterator<Item = (Arc<str>, Tail)>>(streams: I) -> Tails {
        let mut tails = Tails::default();
        for (name, tail) in streams {
            tails.insert(name, tail);
        }
        tails
    }
}

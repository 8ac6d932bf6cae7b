//! The streams of a subscription that a gateway keeps in memory, indexed so that a decision costs what has changed.
//!
//! It has every stream that the state names, and the other streams with work within a window of names. The window has
//! all names, except in a large backlog; some streams ahead of it then get turns, too. Of many stalled streams it has only
//! those whose retries are next. Until a subscription omits them, it also has the idle open streams.

mod assess;
mod bounds;
mod classify;
mod entry;
mod queue;
mod risks;
mod upkeep;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use ursula_common::Millis;

use crate::limits::{Sizes, Tally};
use crate::state::State;
use crate::sweep::Window;
use crate::tail::{Position, Tail};
use entry::{CLASSES, Entry};
use queue::{Queue, Ticket};
use risks::Risks;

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
    risks: Risks,

    /// Whether more streams are stalled than stay in memory.
    has_many_stalled: bool,
    /// Whether the next retries may be other streams than at the last look.
    has_other_retries: bool,

    /// The streams with work that are neither stalled nor leased.
    queue: Queue,
    /// Those of them whose position needs a search.
    unlocated: Queue,
    /// Those of them that are not ahead of the window, in the order in which they began to wait.
    by_age: BTreeSet<Ticket>,
    /// See [`Pattern::before_folders`](crate::Pattern::before_folders).
    folders_after: Option<String>,
    /// Counts the calls of [`Tails::complete`].
    round: u64,

    window: Window,
    needs_search: bool,
    /// The streams of the class `Found`.
    found: BTreeSet<Arc<str>>,
    /// The round of the last move of the low watermark. The next waits until the streams up to that round had their
    /// turn.
    barrier: u64,
    /// Idle and paused streams that were entered in vain since that move.
    passed: usize,
    /// Changes that are missing here have this commit time or a later one, in every group; `None` if that is not known.
    complete_before: Option<Millis>,

    by_class: [Tally; CLASSES],
    open: Tally,
}

impl Tails {
    /// No streams yet. `named` are those that are linked by name, or about to be.
    pub fn new(sizes: Sizes, named: Arc<BTreeSet<Arc<str>>>) -> Tails {
        Tails { sizes, unknown: BTreeSet::clone(&named), named, ..Tails::default() }
    }

    /// Changes the sizes, which depend on the feature level.
    pub fn set_sizes(&mut self, sizes: Sizes) {
        if sizes.counts_missed != self.sizes.counts_missed {
            self.changed.extend(self.all.keys().cloned());
        }

        self.sizes = sizes;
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
            Some(before) => Entry { tail: tail.after(&before.tail), ..before },
            None => Entry::new(tail),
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

    /// Whether the window is new. The owner must then enter its streams that changed since their low watermarks. The
    /// window ends earlier when it fills.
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

        if state.omits_idle {
            self.shrink_window(state);
        }
        self.drop_streams_ahead();
        self.follow_retries(state);

        self.queue.remove_empty_lines();
        self.unlocated.remove_empty_lines();
    }

    /// The streams whose positions need a search from a time on, in the order of the queue.
    pub fn unlocated<'a>(&'a self, state: &'a State) -> impl Iterator<Item = (&'a Arc<str>, &'a Tail, Millis)> {
        self.unlocated.iter().filter_map(|ticket| {
            let (name, tail) = self.stream(&ticket.name)?;
            match state.position(name, tail) {
                Position::Since(time) => Some((name, tail, time)),
                Position::At(_) => None,
            }
        })
    }

    /// Whether there may be streams with work that no list can show yet.
    pub(crate) fn has_backlog(&self) -> bool {
        !self.window.is_whole() || self.unlocated.iter().next().is_some() || self.has_many_stalled
    }

    /// The time of a record that a stream has not handled: its last one when it began to wait.
    pub(crate) fn waiting_since(&self, name: &str, tail: &Tail) -> Millis {
        let waiting = self.all.get(name).and_then(|entry| entry.waiting.as_ref());
        waiting.map_or(tail.appended, |waiting| waiting.ticket.appended)
    }

    pub(crate) fn stream(&self, name: &str) -> Option<Stream<'_>> {
        self.all.get_key_value(name).map(|(name, entry)| (name, &entry.tail))
    }

    /// The streams with work that are not stalled, in the order of the queue. Leased ones may be missing. `state` may be
    /// that of a decision in the making: the streams that it has moved come last.
    pub(crate) fn waiting<'a>(&'a self, state: &'a State) -> impl Iterator<Item = Stream<'a>> {
        let keeps_ticket = |(name, tail): &Stream<'_>| {
            let waiting = self.all[*name].waiting.as_ref();
            waiting.is_some_and(|waiting| waiting.at == state.position(name, tail).known())
        };
        let queued = self.queue_of(state).filter_map(|ticket| self.stream(&ticket.name)).filter(keeps_ticket);

        let differing = |settled: &State| [state.differences(settled), state.leases.differing_streams(&settled.leases)];
        let changed = self.settled.iter().flat_map(move |settled| BTreeSet::from_iter(differing(settled).concat()));
        let moved = changed.filter_map(|name| self.stream(&name)).filter(move |stream| !keeps_ticket(stream));
        queued.chain(moved).filter(|(name, tail)| !state.stalls.streams.contains(name) && state.has_work(name, tail))
    }

    pub(crate) fn inconsistent(&self) -> impl Iterator<Item = &Arc<str>> {
        self.inconsistent.iter()
    }

    /// The streams whose leases a decision in the making has ended, and then the queue.
    fn queue_of<'a>(&'a self, state: &State) -> impl Iterator<Item = &'a Ticket> {
        let differing = self.settled.iter().flat_map(|settled| state.leases.differing_streams(&settled.leases));
        let entries = differing.filter_map(|name| self.all.get(&name)).filter(|entry| entry.is_leased);
        let released: BTreeSet<&Ticket> = entries.filter_map(|entry| Some(&entry.waiting.as_ref()?.ticket)).collect();

        released.into_iter().chain(self.queue.iter())
    }

    /// Notes what is different in a newer state.
    fn follow(&mut self, state: &State) {
        let had_many_stalled = self.has_many_stalled;
        self.has_many_stalled = state.stalls.streams.len() > self.sizes.window;

        let Some(before) = self.settled.replace(state.clone()) else { return self.begin(state) };

        self.changed.extend(state.differences(&before));
        self.changed.extend(state.leases.differing_streams(&before.leases));
        for (one, other) in [(state, &before), (&before, state)] {
            let handed_out = one.wake.iter().flat_map(|wake| wake.snapshot.keys());
            self.changed.extend(handed_out.filter(|name| !other.is_handed_out(name)).cloned());
        }

        if state.has_missed_work() != before.has_missed_work() {
            self.changed.extend(self.all.keys().cloned());
        }

        // Other settings give up on other streams.
        self.has_other_retries |= state.config.dead_letter != before.config.dead_letter;
        self.has_other_retries |= self.changed.iter().any(|name| before.stalls.streams.contains(name));
        self.has_other_retries |= state.stalls.streams.len() != before.stalls.streams.len();
        if had_many_stalled && !self.has_many_stalled {
            self.changed.extend(state.stalls.streams.names().filter(|name| !self.all.contains_key(*name)).cloned());
        }

        let low_watermarks = |state: &State| (state.low_watermark, state.sweep.as_ref().map(|sweep| sweep.moves));
        let lists_other_streams = state.omits_idle != before.omits_idle;
        if low_watermarks(state) != low_watermarks(&before) || lists_other_streams {
            self.changed.extend(self.all.keys().cloned());
            self.barrier = self.round;
            self.passed = 0;

            // A search ends early when the tails become overfull.
            if !self.window.is_whole() || lists_other_streams {
                self.open_window(state);
            }
        }
    }

    /// Follows the first state.
    fn begin(&mut self, state: &State) {
        let is_needed = |name: &&Arc<str>| !self.has_many_stalled || !state.is_only_stalled(name);
        let names = state.cursors.names().chain(state.stalls.streams.names()).filter(is_needed);
        let handed_out = state.wakes().flat_map(|(_, wake)| wake.snapshot.keys());
        self.changed.extend(names.chain(state.replays.names()).chain(handed_out).cloned());

        self.has_other_retries = true;
        self.folders_after = state.pattern().and_then(|pattern| pattern.before_folders());
        self.open_window(state);
    }

    fn open_window(&mut self, state: &State) {
        let sweep = state.sweep.as_ref().filter(|_| state.omits_idle);
        let from = sweep.map(|sweep| sweep.mark.clone()).unwrap_or_default();

        self.window = Window { from, until: None };
        self.needs_search = true;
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

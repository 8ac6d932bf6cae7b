//! The order in which streams with work are handed out. Each folder has its own lines, and the lines take turns.
//!
//! The order is in the memory of one gateway. It follows the log, so it also knows what other gateways have handed out.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::iter;
use std::sync::Arc;

use ursula_common::Millis;

/// A place in a line. Rounds come first, so that no clock and no busy stream can make another stream starve.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket {
    pub(super) round: u64,
    pub(super) appended: Millis,
    pub(super) name: Arc<str>,
}

/// Names a line.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LineId {
    pub(super) folder: Arc<str>,
    pub(super) kind: LineKind,
}

/// Without a large backlog the window has all names, and so each folder has only the first line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LineKind {
    /// Streams of the window, the longest waiting first.
    Window,
    /// Other streams that the state names, in the same order.
    Named,
    /// Any other streams, the newest event first. None can starve here, because the window comes to each.
    Ahead,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Queue {
    lines: BTreeMap<LineId, Line>,
    /// The lines by their places: the next one first.
    rotation: BTreeMap<u64, LineId>,
    next_place: u64,
    /// The lines of the kind [`LineKind::Ahead`] by their lengths.
    ahead: BTreeSet<(usize, LineId)>,
    /// Lines that have become empty. They keep their places while their streams are entered again.
    emptied: BTreeSet<LineId>,
}

#[derive(Debug, Clone)]
struct Line {
    place: u64,
    tickets: BTreeSet<Ticket>,
}

impl Queue {
    pub(super) fn insert(&mut self, id: &LineId, ticket: Ticket) {
        if !self.lines.contains_key(id) {
            let place = self.take_last_place(id);
            self.lines.insert(id.clone(), Line { place, tickets: BTreeSet::new() });
        }

        self.change(id, |tickets| tickets.insert(ticket));
    }

    pub(super) fn remove(&mut self, id: &LineId, ticket: &Ticket) {
        self.change(id, |tickets| tickets.remove(ticket));
    }

    /// Lets all other lines go before this one, which has had a turn.
    pub(super) fn rotate(&mut self, id: &LineId) {
        let Some(before) = self.lines.get(id).map(|line| line.place) else { return };
        self.rotation.remove(&before);

        let place = self.take_last_place(id);
        if let Some(line) = self.lines.get_mut(id) {
            line.place = place;
        }
    }

    pub(super) fn remove_empty_lines(&mut self) {
        for id in std::mem::take(&mut self.emptied) {
            if self.len(&id) > 0 {
                continue;
            }
            if let Some(line) = self.lines.remove(&id) {
                self.rotation.remove(&line.place);
            }
        }
    }

    pub(super) fn len(&self, id: &LineId) -> usize {
        self.lines.get(id).map_or(0, |line| line.tickets.len())
    }

    /// The first stream of each line, then the second of each, and so on.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Ticket> {
        let mut unvisited = self.rotation.values().map(|id| (id.kind, self.lines[id].tickets.iter()));
        let mut visited = VecDeque::new();

        iter::from_fn(move || {
            loop {
                let (kind, mut tickets) = unvisited.next().or_else(|| visited.pop_front())?;
                let next = if kind == LineKind::Ahead { tickets.next_back() } else { tickets.next() };

                if next.is_some() {
                    visited.push_back((kind, tickets));
                    return next;
                }
            }
        })
    }

    /// The stream ahead of the window that is missed least: the last one of the longest line.
    pub(super) fn last_ahead(&self) -> Option<&Ticket> {
        let (_, longest) = self.ahead.last()?;
        self.lines[longest].tickets.first()
    }

    fn take_last_place(&mut self, id: &LineId) -> u64 {
        self.next_place += 1;
        self.rotation.insert(self.next_place, id.clone());
        self.next_place
    }

    fn change(&mut self, id: &LineId, change: impl FnOnce(&mut BTreeSet<Ticket>) -> bool) {
        let Some(line) = self.lines.get_mut(id) else { return };
        let before = line.tickets.len();
        if !change(&mut line.tickets) {
            return;
        }

        let after = line.tickets.len();
        if after == 0 {
            self.emptied.insert(id.clone());
        }

        if id.kind == LineKind::Ahead {
            self.ahead.remove(&(before, id.clone()));
            if after > 0 {
                self.ahead.insert((after, id.clone()));
            }
        }
    }
}

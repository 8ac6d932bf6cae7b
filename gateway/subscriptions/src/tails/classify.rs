//! Decides why each stream is in memory, and where it waits. Keeps the indexes of [`Tails`] in step with its entries.

use std::sync::Arc;

use super::Tails;
use super::entry::{Class, Entry, Waiting};
use super::queue::{LineId, LineKind, Ticket};
use crate::limits::{CONTINUATIONS_MAX, Tally};
use crate::state::State;

impl Tails {
    /// Enters a name again, after its stream or what the state says about it has changed.
    pub(super) fn classify(&mut self, name: Arc<str>, state: &State) {
        self.assess(&name, state);

        let tail = self.get(&name);
        let is_beyond = tail.is_some_and(|tail| state.is_beyond(&name, tail));
        let is_known = tail.is_some() || self.gone.contains(&name);
        let is_inconsistent = is_beyond || is_known && state.has_outdated_stall(&name, tail);

        if is_inconsistent {
            self.inconsistent.insert(name.clone());
        } else {
            self.inconsistent.remove(&name);
        }

        let Some(mut entry) = self.take(&name) else { return self.classify_absent(name, state) };

        let has_work = state.has_work(&name, &entry.tail);
        self.rotate_if_served(&name, &entry, has_work, state);

        let class =
            if has_work { Some(self.class_with_work(&name, state)) } else { self.idle_class(&name, &entry, state) };
        let Some(class) = class else {
            self.passed += usize::from(entry.class == Class::Idle);
            self.risks.remove(&name);
            return;
        };

        entry.class = class;
        entry.is_leased = state.leases.has_stream(&name);
        entry.waiting = self.place(&name, &entry, has_work, state);
        self.put(name, entry);
    }

    fn classify_absent(&mut self, name: Arc<str>, state: &State) {
        if !state.mentions(&name) {
            self.gone.remove(&name);
            return;
        }

        let can_stay_away = self.has_many_stalled && state.is_only_stalled(&name);
        if !self.gone.contains(&name) && !can_stay_away {
            self.unknown.insert(name);
        }
    }

    fn class_with_work(&self, name: &Arc<str>, state: &State) -> Class {
        if self.is_named(name, state) {
            Class::Pending
        } else if state.is_only_stalled(name) && !self.inconsistent.contains(name) {
            Class::Paused
        } else if state.mentions(name) {
            Class::Pending
        } else if self.window.contains(name) {
            Class::Found
        } else {
            Class::Ahead
        }
    }

    /// `None` if the stream is not needed.
    fn idle_class(&self, name: &str, entry: &Entry, state: &State) -> Option<Class> {
        let is_listed = self.is_named(name, state) || !state.omits_idle && !entry.tail.is_closed;

        if is_listed || state.is_handed_out(name) {
            Some(Class::Idle)
        } else if state.mentions(name) || self.is_lost(name) {
            Some(Class::Retirable)
        } else {
            None
        }
    }

    fn is_named(&self, name: &str, state: &State) -> bool {
        self.named.contains(name) || state.is_explicit(name)
    }

    /// A line has had its turn when one of its streams was handed out, by any gateway.
    fn rotate_if_served(&mut self, name: &str, entry: &Entry, has_work: bool, state: &State) {
        let Some(waiting) = entry.queued() else { return };
        let position = state.position(name, &entry.tail).known();

        if waiting.at.is_none() && position.is_some() {
            self.unlocated.rotate(&waiting.line);
        }

        let has_moved = waiting.at.is_some() && waiting.at != position;
        if has_moved || !has_work || state.leases.has_stream(name) || state.stalls.streams.contains(name) {
            self.queue.rotate(&waiting.line);
        }
    }

    /// Where a stream waits from now on. The entry has its new class and lease, and its earlier place.
    fn place(&self, name: &Arc<str>, entry: &Entry, has_work: bool, state: &State) -> Option<Waiting> {
        let keeps_place = entry.is_leased && entry.waiting.is_some();
        if state.stalls.streams.contains(name) || !has_work && !keeps_place {
            return None;
        }

        let at = state.position(name, &entry.tail).known();
        let line = self.line_of(name, entry.class);
        let round = if line.kind == LineKind::Ahead { 0 } else { self.round };
        let ticket = Ticket { round, appended: entry.tail.appended, name: name.clone() };
        let last = Waiting { line, ticket, at, until: entry.tail.tail, continuations: 0 };

        let Some(before) = &entry.waiting else { return Some(last) };
        if entry.is_leased {
            return Some(Waiting { at: before.at.or(at), ..before.clone() });
        }
        if last.line.kind == LineKind::Ahead {
            return Some(last);
        }

        let has_moved = before.at.is_some() && before.at != at;
        if !has_moved {
            let ticket = if before.line.kind == LineKind::Ahead { last.ticket } else { before.ticket.clone() };
            return Some(Waiting { line: last.line, ticket, at, ..*before });
        }

        let has_only_new_work = at >= Some(before.until);
        if has_only_new_work && state.has_stream_leases() && before.continuations < CONTINUATIONS_MAX {
            return Some(Waiting { ticket: before.ticket.clone(), continuations: before.continuations + 1, ..last });
        }

        Some(last)
    }

    fn line_of(&self, name: &str, class: Class) -> LineId {
        let kind = if class == Class::Ahead {
            LineKind::Ahead
        } else if self.window.contains(name) {
            LineKind::Window
        } else {
            LineKind::Named
        };

        LineId { folder: self.folder_of(name).into(), kind }
    }

    /// The folder that takes turns with others, with its last slash. It is empty for all streams without one.
    pub fn folder_of<'a>(&self, name: &'a str) -> &'a str {
        let Some(rest) = self.folders_after.as_deref().and_then(|prefix| name.strip_prefix(prefix)) else { return "" };
        let Some(slash) = rest.find('/') else { return "" };

        &name[..=name.len() - rest.len() + slash]
    }

    pub(super) fn tally(&self, class: Class) -> Tally {
        self.by_class[class as usize]
    }

    pub(super) fn put(&mut self, name: Arc<str>, entry: Entry) {
        self.by_class[entry.class as usize].add(&name);
        if !entry.tail.is_closed {
            self.open.add(&name);
        }
        if entry.class == Class::Found {
            self.found.insert(name.clone());
        }

        if let Some(Waiting { line, ticket, at, .. }) = entry.queued() {
            self.queue.insert(line, ticket.clone());
            if line.kind != LineKind::Ahead {
                self.by_age.insert(ticket.clone());
            }
            if at.is_none() {
                self.unlocated.insert(line, ticket.clone());
            }
        }

        self.all.insert(name, entry);
    }

    pub(super) fn take(&mut self, name: &str) -> Option<Entry> {
        let entry = self.all.remove(name)?;

        self.by_class[entry.class as usize].subtract(name);
        if !entry.tail.is_closed {
            self.open.subtract(name);
        }
        if entry.class == Class::Found {
            self.found.remove(name);
        }

        if let Some(Waiting { line, ticket, .. }) = entry.queued() {
            self.queue.remove(line, ticket);
            self.by_age.remove(ticket);
            self.unlocated.remove(line, ticket);
        }

        Some(entry)
    }
}

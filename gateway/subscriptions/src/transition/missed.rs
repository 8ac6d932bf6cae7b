//! Counts the work that was removed unhandled, and marks the cursors of work that could be.

use std::sync::Arc;
use ursula_common::Check;

use super::Transition;
use crate::cursors::{Cursor, CursorMap};
use crate::event::Event;
use crate::limits::REVIEWED_MAX;
use crate::missed::{MissedWork, Removal};
use crate::tail::Tail;

impl Transition<'_> {
    /// Does all that a change of the streams asks for, apart from a wake.
    pub fn review(&mut self) {
        self.count_missed();
        self.mark_waiting(usize::MAX);
    }

    /// Counts the work that has expired or was trimmed. This comes before a worker can move its cursor.
    pub fn count_missed(&mut self) {
        let now = self.context.now.max(self.tails.latest_time());
        let mut missed = Vec::new();
        let mut cursors = CursorMap::new();

        for name in self.tails.lost().filter(|name| !self.is_in_progress(name)).take(REVIEWED_MAX) {
            let tail = self.tails.get(name);
            let work =
                |reason, from, until, Check(check)| MissedWork { stream: name.clone(), reason, from, until, check };

            if let Some(mut cursor) = self.state.orphaned_mark(name, tail) {
                if now.0 >= cursor.expires {
                    missed.push(work(
                        Removal::Expired,
                        cursor.offset().0,
                        cursor.offset().0,
                        cursor.client_offset().check,
                    ));
                }

                cursor.expires = 0;
                cursors.insert(name.clone(), cursor);
            }

            if let Some(tail) = tail
                && let Some(from) = self.state.uncounted_gap(name, tail)
            {
                missed.push(work(Removal::Trimmed, from.0, tail.earliest.0, tail.lineage.check));

                // The cursor stays before the gap, so that the worker learns of it.
                let mut cursor = self.state.marked(name, tail);
                cursor.counted = tail.earliest.0 - cursor.offset().0;
                cursors.insert(name.clone(), cursor);
            }
        }

        self.set_cursors(cursors);
        self.note_missed(missed);
    }

    /// Notes that the dead letters of missed work up to this number are in their stream.
    pub fn report_missed_letters(&mut self, until: u64) {
        if self.state.missed.letters.first().is_some_and(|(number, _)| *number <= until) {
            self.emit(Event::MissedLetters(until));
        }
    }

    pub(super) fn note_missed(&mut self, missed: Vec<MissedWork>) {
        if !missed.is_empty() && self.tails.sizes().counts_missed {
            self.emit(Event::Missed(missed));
        }
    }

    /// Marks the cursors of waiting work among so many streams. New cursors take at most half of the room for pending ones.
    pub(super) fn mark_waiting(&mut self, streams_max: usize) {
        let mut room = (self.tails.sizes().pending / 2).saturating_sub(self.tails.pending_count());
        let mut cursors = CursorMap::new();

        for (name, tail) in self.tails.unmarked().take(streams_max) {
            let is_new = !self.state.has_cursor(name);
            let is_judged = self.state.orphaned_mark(name, Some(tail)).is_none();
            if is_new && room == 0 || !is_judged || !self.state.needs_mark(name, tail) {
                continue;
            }

            room -= usize::from(is_new);
            cursors.insert(name.clone(), self.state.marked(name, tail));
            if cursors.len() == REVIEWED_MAX {
                break;
            }
        }

        self.set_cursors(cursors);
    }

    /// The cursor that keeps the position of a stream. A soft-deleted stream gets no mark, because it was deleted.
    pub(super) fn pin(&self, name: &str, tail: &Tail) -> Cursor {
        let is_marked = self.tails.sizes().counts_missed && !self.tails.is_soft_deleted(name);
        if is_marked { self.state.marked(name, tail) } else { self.state.pin(name, tail) }
    }

    /// The cursor without its mark, for a stream that ended while its holder handled all of its work.
    pub(super) fn handled_before_end(&self, name: &Arc<str>) -> Option<(Arc<str>, Cursor)> {
        let mut cursor = self.state.orphaned_mark(name, self.tails.get(name))?;
        cursor.expires = 0;

        Some((name.clone(), cursor))
    }

    /// Whether a worker or a receiver has the stream, and may have read its work before that was removed.
    fn is_in_progress(&self, name: &str) -> bool {
        let of_all = self.state.wake.as_ref().filter(|wake| wake.snapshot.contains_key(name));
        let wake = self.state.leases.wake_of_stream(name).or(of_all);

        wake.is_some_and(|wake| wake.is_delivered || self.state.failures().next().is_none())
    }
}

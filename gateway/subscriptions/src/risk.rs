//! Tells from a cursor and a stream whether work was removed unhandled, or could be without a trace.
//!
//! A trim leaves a gap between the position and the earliest byte. An expired stream leaves nothing, and looks like a
//! deleted one. So the cursor of waiting work gets a *mark* with the earliest time at which its stream can expire: a
//! stream that is gone before that time was deleted by a client.

use ursula_common::{Millis, Offset};

use crate::cursors::Cursor;
use crate::state::State;
use crate::tail::{Expiry, Tail};

/// A mark is renewed when appends have prolonged the life of its stream by this part of its time to live.
const MARKS_PER_TTL: u64 = 16;

impl State {
    /// Whether work was missed since a client has last cleared that.
    pub fn has_missed_work(&self) -> bool {
        self.missed.count > 0
    }

    /// The marked cursor of a stream that no longer exists. `tail` is the stream that has its name now.
    pub(crate) fn orphaned_mark(&self, name: &str, tail: Option<&Tail>) -> Option<Cursor> {
        let marked = self.cursors.get(name).copied().filter(|cursor| cursor.expires > 0);
        marked.filter(|cursor| tail.is_none_or(|tail| cursor.in_stream(tail).is_none()))
    }

    /// Where trimmed work begins that must be counted.
    pub(crate) fn uncounted_gap(&self, name: &str, tail: &Tail) -> Option<Offset> {
        // A replay moves the cursor back over processed messages.
        if !tail.has_retention || self.replays.contains(name) {
            return None;
        }

        // The gap of a busy stream grows all the time, and the status tells of it already.
        let was_counted = self.cursor(name, tail).is_some_and(|cursor| cursor.counted > 0);
        if was_counted && self.has_missed_work() && tail.has_bytes() {
            return None;
        }

        Some(self.owed_from(name, tail)).filter(|from| *from < tail.earliest)
    }

    /// Whether the state lacks what it needs to tell a later removal of the work in this stream.
    pub(crate) fn needs_mark(&self, name: &str, tail: &Tail) -> bool {
        let cursor = self.cursor(name, tail);
        let marked = cursor.map_or(0, |cursor| cursor.expires);
        if !self.has_work(name, tail) {
            return marked > 0;
        }

        // No cursor could keep this position.
        if self.swept_until(name).is_none() && !self.is_located(name, tail) {
            return false;
        }

        let is_outdated = match tail.expiry {
            // The lifetime can also become shorter, or be removed.
            Some(Expiry { at, ttl_ms }) => marked == 0 || marked > at.0 || at.0 - marked > ttl_ms / MARKS_PER_TTL,
            None => marked > 0,
        };
        is_outdated || tail.has_retention && cursor.is_none() && self.may_have_older_gap(name, tail)
    }

    /// The cursor that keeps the position of a stream, with its present mark.
    pub(crate) fn marked(&self, name: &str, tail: &Tail) -> Cursor {
        let mut cursor = self.pin(name, tail);
        let expiry = tail.expiry.filter(|_| self.has_work(name, tail));

        cursor.expires = expiry.map_or(0, |expiry| expiry.at.0);
        cursor.counted = self.owed_from(name, tail).0.saturating_sub(cursor.offset().0);
        cursor
    }

    /// From this offset on, each byte is certainly work, and was not counted as missed.
    fn owed_from(&self, name: &str, tail: &Tail) -> Offset {
        let Some(position) = self.position(name, tail).known() else { return tail.earliest };
        let cursor = self.cursor(name, tail);

        // A search does not tell whether trimmed records were processed.
        let is_searched =
            tail.found.is_some() && tail.has_bytes() && cursor.is_none_or(|cursor| cursor.since.is_some());
        let is_older = cursor.is_none() && self.may_have_older_gap(name, tail);
        if position == tail.start && (is_searched || is_older) {
            let known = tail.earliest_before_retention.filter(|_| !is_searched);
            return position.max(known.unwrap_or(tail.earliest));
        }

        position.max(cursor.map_or(position, |cursor| Offset(cursor.offset().0 + cursor.counted)))
    }

    /// Whether a stream without a cursor may have been trimmed before the subscription was created.
    fn may_have_older_gap(&self, name: &str, tail: &Tail) -> bool {
        tail.created < Millis(self.created_at) && self.swept_until(name).is_none()
    }
}

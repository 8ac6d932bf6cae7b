//! Where the processing of a stream goes on: at its cursor, or without one where the low watermarks say.

use ursula_common::{Millis, Offset};

use crate::cursors::Cursor;
use crate::migrate;
use crate::state::State;
use crate::tail::{Position, Tail};

impl State {
    /// Whether a stream has messages that were not processed, or may have until a search has told.
    pub fn has_work(&self, name: &str, tail: &Tail) -> bool {
        tail.has_after(self.position_at_least(name, tail))
    }

    /// The time before which the streams from this name on need a cursor to have work.
    pub fn low_watermark_from(&self, name: &str) -> Millis {
        self.sweep.as_ref().map_or(Millis(0), |sweep| sweep.earliest_from(name))
    }

    /// The times from which a gateway must find the open streams, and the closed ones, from this name on.
    pub fn search_times_from(&self, name: &str) -> (Millis, Millis) {
        let low_watermark = self.low_watermark_from(name);
        let of_open = if self.omits_idle { low_watermark } else { Millis(0) };

        (of_open, low_watermark.max(Millis(self.low_watermark)))
    }

    /// The cursor of this incarnation.
    pub(crate) fn cursor(&self, name: &str, tail: &Tail) -> Option<Cursor> {
        self.cursors.get(name)?.in_stream(tail)
    }

    pub(crate) fn position(&self, name: &str, tail: &Tail) -> Position {
        let Some(cursor) = self.cursor(name, tail) else { return self.position_by_low_watermark(name, tail) };
        match cursor.since {
            Some(time) => tail.first_since(Millis(time)),
            None => Position::At(cursor.offset().min(tail.tail)),
        }
    }

    /// The position, or the start of the stream if only a search can tell.
    pub(crate) fn position_at_least(&self, name: &str, tail: &Tail) -> Offset {
        self.position(name, tail).known().unwrap_or(tail.start)
    }

    /// Whether the position is known, so that the stream can be handed out.
    pub(crate) fn is_located(&self, name: &str, tail: &Tail) -> bool {
        self.position(name, tail).known().is_some()
    }

    /// The cursor that keeps the position of a stream when its low watermark moves.
    pub(crate) fn pin(&self, name: &str, tail: &Tail) -> Cursor {
        if self.swept_until(name).is_some() {
            tail.pin(self.position(name, tail))
        } else {
            tail.cursor(self.position_at_least(name, tail))
        }
    }

    /// Whether a stream is processed, and the low watermark alone would say so too.
    pub(crate) fn is_behind_low_watermark(&self, name: &str, tail: &Tail) -> bool {
        let is_covered = self.swept_until(name).is_some_and(|low_watermark| tail.appended < low_watermark);
        is_covered && !self.has_work(name, tail)
    }

    /// Where the next message begins that can be read.
    pub(crate) fn next_message(&self, name: &str, tail: &Tail) -> Offset {
        self.position_at_least(name, tail).max(tail.earliest)
    }

    /// Where the work ends that a wake hands out.
    pub(crate) fn end_of_work(&self, name: &str, tail: &Tail) -> Cursor {
        let replayed = self.replays.get(name).and_then(|replay| replay.current()?.until.in_stream(tail));
        replayed.unwrap_or(tail.cursor(tail.tail))
    }

    /// Whether the cursor is after the end of its stream.
    pub(crate) fn is_beyond(&self, name: &str, tail: &Tail) -> bool {
        self.cursor(name, tail).is_some_and(|cursor| cursor.offset() > tail.tail)
    }

    /// Whether the attempts on a stream concern a message that was deleted, trimmed or unlinked.
    pub(crate) fn has_outdated_stall(&self, name: &str, tail: Option<&Tail>) -> bool {
        let Some(stalled) = self.stalls.streams.get(name) else { return false };
        let Some(tail) = tail.filter(|tail| stalled.cursor.is_of(tail)) else { return true };
        stalled.cursor.offset() != self.next_message(name, tail) || !self.has_work(name, tail)
    }

    pub(crate) fn swept_until(&self, name: &str) -> Option<Millis> {
        Some(self.sweep.as_ref()?.low_watermark(name)).filter(|low_watermark| *low_watermark > Millis(0))
    }

    fn position_by_low_watermark(&self, name: &str, tail: &Tail) -> Position {
        match self.swept_until(name) {
            Some(low_watermark) => tail.first_since(low_watermark),
            None => migrate::position_before_sweep(tail, Millis(self.low_watermark)),
        }
    }
}

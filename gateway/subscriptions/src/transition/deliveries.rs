//! Notes how the deliveries of wakes and the moves of dead letters went.

use std::sync::Arc;
use std::time::Duration;

use ursula_common::Offset;

use super::{Ending, Transition};
use crate::config::Kind;
use crate::cursors::{Cursor, CursorMap};
use crate::delivery::{DeadLetter, RETRY_AFTER_MAX, Report};
use crate::event::{Event, Note};
use crate::limits::SHORT_LIST_MAX;
use crate::pauses::backoff;

/// The pause after a message could not be moved to the dead-letter stream.
const DEAD_LETTER_PAUSE: Duration = Duration::from_secs(10);
const REASON_CHARS_MAX: usize = 300;

impl Transition<'_> {
    /// Notes how the move of a message to the dead-letter stream went: the offset after the message, or why it failed.
    pub fn report_dead_letter(&mut self, letter: &DeadLetter, moved: Result<Offset, String>) {
        if self.state.stalls.streams.get(&letter.stream).is_none_or(|stalled| stalled.cursor != letter.cursor) {
            return;
        }
        let stream = letter.stream.clone();
        match moved {
            Ok(next) => {
                let cursors = CursorMap::from([(stream.clone(), letter.cursor.moved_to(next))]);
                self.emit(Event::Acked { cursors, until: None, note: Some(Note::DeadLettered(stream)) });
            }
            Err(reason) => {
                let retry_at = self.context.now.after(DEAD_LETTER_PAUSE).0;
                self.note(Note::DeadLetterFailed { stream, reason: shortened(&reason), retry_at });
            }
        }
    }

    /// Notes how the delivery of a wake went. A late report about an earlier wake changes nothing.
    pub fn report(&mut self, wake_id: &str, report: Report) {
        let Some((generation, wake)) = self.state.wakes().find(|(_, wake)| wake.id == wake_id) else { return };
        match report {
            Report::Done => {
                let is_ahead = |(name, cursor): &(&Arc<str>, &Cursor)| match self.tails.get(name) {
                    Some(tail) if cursor.is_of(tail) => cursor.offset() > self.state.position_at_least(name, tail),
                    _ => false,
                };
                let ahead = wake.snapshot.iter().filter(is_ahead);
                let mut cursors: CursorMap = ahead.map(|(name, cursor)| (name.clone(), *cursor)).collect();

                let ended = wake.snapshot.keys().filter(|name| self.tails.gone().contains(*name));
                cursors.extend(ended.filter_map(|name| self.handled_before_end(name)));

                self.emit_for(
                    generation,
                    Event::Acked { cursors, until: Some(self.lease_end(generation)), note: None },
                );
                self.end(generation, Ending::Done);
                self.wake();
            }
            // The receiver or a worker was faster than its answer.
            _ if wake.is_delivered => {}
            Report::Accepted => {
                let has_lease = matches!(self.state.config.kind, Kind::Webhook(_));
                self.emit_for(generation, Event::Delivered { until: has_lease.then(|| self.lease_end(generation)) });
            }
            Report::TooLarge(reason) if self.state.leases.has_generation(generation) => {
                self.fail(generation, &reason, None)
            }
            // The whole list becomes a short one, and a short one half as long.
            Report::TooLarge(_) if self.state.short_list.is_none() || wake.snapshot.len() > 1 => {
                let streams = self.state.short_list.map_or(SHORT_LIST_MAX, |_| wake.snapshot.len() / 2);
                self.note(Note::ShortList(streams));
                self.end(generation, Ending::Done);
                self.wake();
            }
            Report::TooLarge(reason) => self.fail(generation, &reason, None),
            Report::Failed { reason, retry_after } => self.fail(generation, &reason, retry_after),
        }
    }

    fn fail(&mut self, generation: u64, reason: &str, retry_after: Option<Duration>) {
        let attempts = self.state.failure_of(generation).map_or(0, |failure| failure.attempts);
        let backoff = backoff(attempts, self.context.random);
        let asked = retry_after.unwrap_or_default();
        let pause = backoff.max(asked).min(RETRY_AFTER_MAX);
        let retry_at = self.context.now.after(pause).0;
        self.emit_for(generation, Event::Failed { reason: shortened(reason), retry_at, is_asked: asked > backoff });
        if self.state.has_all_leases() {
            self.give_way(generation, pause);
        }
    }
}

fn shortened(reason: &str) -> String {
    reason.chars().take(REASON_CHARS_MAX).collect()
}

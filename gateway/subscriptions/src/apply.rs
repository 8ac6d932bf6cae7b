//! What each record of the log does to the state.

use std::sync::Arc;

use ursula_common::Millis;

use crate::config::Kind;
use crate::cursors::CursorMap;
use crate::event::{Event, Note};
use crate::state::State;
use crate::wake::{FailedDeliveries, StreamLease, Wake};

impl State {
    /// The state after the records of a log that begins with a whole state.
    pub fn fold(mut state: Option<State>, events: Vec<Event>) -> Option<State> {
        for event in events {
            match &mut state {
                Some(state) => state.apply(event),
                None => state = event.state().cloned(),
            }
        }
        state
    }

    pub(crate) fn apply(&mut self, event: Event) {
        match event {
            Event::State(state) => {
                *self = *state;
            }
            Event::Head { state, erased } => self.replace_head(*state, &erased),
            // These repeat what the state has.
            Event::SnapshotBegin(_) | Event::SnapshotPart(_) | Event::SnapshotEnd { .. } => {}
            Event::Lease { generation, event } => self.apply_to_wake(Some(generation), *event),
            Event::Woken { .. }
            | Event::Delivered { .. }
            | Event::Failed { .. }
            | Event::Claimed { .. }
            | Event::Acked { .. }
            | Event::Ended => self.apply_to_wake(None, event),
            Event::Linked { streams, cursors } => {
                Arc::make_mut(&mut self.explicit).extend(streams);
                self.cursors.extend(cursors);
            }
            Event::Unlinked { stream, is_matched } => {
                Arc::make_mut(&mut self.explicit).remove(&stream);
                if !is_matched {
                    self.cursors.remove(&stream);
                    self.replays.remove(&stream);
                }
            }
            Event::Retried => self.end_pauses(),
            Event::Forgotten { streams } => self.replace_cursors(&streams, CursorMap::new()),
            Event::Retired { low_watermark, streams, cursors } => {
                self.low_watermark = low_watermark;
                self.replace_cursors(&streams, cursors);
            }
            Event::Swept { window, low_watermark, streams, cursors } => {
                Arc::make_mut(self.sweep.get_or_insert_default()).advance(&window, Millis(low_watermark));
                self.replace_cursors(&streams, cursors);
            }
            Event::Replaying { stream, replay } => {
                if replay.messages.is_empty() {
                    self.replays.remove(&stream);
                } else {
                    self.replays.insert(stream, replay);
                }
            }
            Event::Replayed(stream, until) => self.replayed = Some((stream, until)),
            Event::Missed(missed) => self.missed.add(missed, self.config.dead_letter.is_some()),
            Event::MissedLetters(until) => self.missed.drop_letters(until),
        }
    }

    /// Applies a record to the wake of one stream, or without a generation to that of the subscription.
    fn apply_to_wake(&mut self, lease: Option<u64>, event: Event) {
        let mut changed = lease.and_then(|generation| self.leases.get(generation)).cloned();
        let (wake, failure) = match &mut changed {
            Some(changed) => (Some(&mut changed.wake), &mut changed.failure),
            None if lease.is_none() => (self.wake.as_mut(), &mut self.failure),
            None => (None, &mut None),
        };
        match event {
            Event::Woken { id, at, stream, snapshot } => {
                self.generation += 1;
                let wake = Wake { id, since: at, stream, snapshot: Arc::new(snapshot), ..Wake::default() };
                return self.set_wake(lease, Some(wake));
            }
            Event::Ended => return self.set_wake(lease, None),
            Event::Delivered { until } => {
                *failure = None;
                if let Some(wake) = wake {
                    wake.is_delivered = true;
                    wake.until = until;
                }
            }
            Event::Failed { reason, retry_at, is_asked } => {
                let attempts = failure.as_ref().map_or(0, |failure| failure.attempts) + 1;
                *failure = Some(FailedDeliveries { attempts, reason, retry_at, is_asked });
            }
            Event::Claimed { worker, until, snapshot } => {
                if let Some(wake) = wake {
                    wake.is_delivered = true;
                    wake.holder = Some(worker);
                    wake.until = Some(until);
                    wake.snapshot = Arc::new(snapshot);
                }
            }
            Event::Acked { cursors, until, note } => {
                if let Some(wake) = wake.filter(|_| until.is_some()) {
                    wake.is_delivered = true;
                    wake.until = until;
                    wake.has_progress |= !cursors.is_empty();
                    for name in cursors.keys() {
                        self.stalls.progress(name);
                    }
                    if let Kind::Webhook(_) = self.config.kind {
                        *failure = None;
                    }
                }
                self.cursors.extend(cursors);
                if let Some(note) = note {
                    self.apply_note(note);
                }
            }
            other => return self.apply(other),
        }
        if let Some((generation, changed)) = lease.zip(changed) {
            self.leases.insert(generation, changed);
        }
    }

    fn set_wake(&mut self, lease: Option<u64>, wake: Option<Wake>) {
        let Some(generation) = lease else {
            self.wake = wake;
            return;
        };

        if let Some(stream) = self.leases.get(generation).map(|lease| lease.wake.stream.clone()) {
            self.leases.remove(generation);
            self.update_lane(&stream);
        }

        if let Some(wake) = wake {
            let stream = wake.stream.clone();
            self.leases.insert(generation, StreamLease { wake, failure: None });
            self.update_lane(&stream);
        }
    }

    fn apply_note(&mut self, note: Note) {
        match note {
            Note::Stalled { stream, stalled, retry_at } => {
                if !self.has_stream_leases() {
                    self.stalls.wakes = self.stalls.wakes.saturating_add(1);
                    self.stalls.retry_at = retry_at;
                }
                self.set_stalled(stream, stalled);
            }
            Note::Vanished(streams) => {
                for stream in streams {
                    self.stalls.remove(&stream);
                }
            }
            Note::DeadLettered(stream) => self.stalls.progress(&stream),
            Note::DeadLetterFailed { stream, reason, retry_at } => {
                if let Some(mut stalled) = self.stalls.streams.get(&stream).cloned() {
                    stalled.error = Some(reason);
                    stalled.retry_at = retry_at;
                    self.set_stalled(stream, stalled);
                }
            }
            Note::ShortList(streams) => self.short_list = Some(streams),
            Note::Exceeded(_) => {}
        }
    }

    fn replace_cursors(&mut self, removed: &[Arc<str>], added: CursorMap) {
        for stream in removed {
            self.cursors.remove(stream);
        }
        self.cursors.extend(added);
    }

    fn end_pauses(&mut self) {
        let end_pause = |failure: &mut Option<FailedDeliveries>| {
            if let Some(failure) = failure {
                failure.retry_at = 0;
            }
        };
        self.leases.change_all(|lease| end_pause(&mut lease.failure));
        end_pause(&mut self.failure);
        self.stalls.retry_at = 0;
        for stalled in self.stalls.streams.values_mut() {
            stalled.retry_at = 0;
        }
        self.index_stalls();
    }
}

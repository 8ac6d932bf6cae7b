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
            Event::State(state) | Event::StateV2(state) | Event::StateV3(state) | Event::StateV4(state) => {
                *self = *state;
            }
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
            Event::Retired { horizon, streams, cursors } => {
                self.horizon = horizon;
                self.retired += streams.len() as u64;
                self.replace_cursors(&streams, cursors);
            }
            Event::Swept { window, horizon, streams, cursors } => {
                Arc::make_mut(self.sweep.get_or_insert_default()).advance(&window, Millis(horizon));
                self.replace_cursors(&streams, cursors);
            }
            Event::Replaying { stream, replay } if replay.messages.is_empty() => self.replays.remove(&stream),
            Event::Replaying { stream, replay } => self.replays.insert(stream, replay),
            Event::Replayed(stream, until) => self.replayed = Some((stream, until)),
        }
    }

    /// Applies a record to the wake of one stream, or without a generation to that of the subscription.
    fn apply_to_wake(&mut self, lease: Option<u64>, event: Event) {
        let (wake, failure) = match lease.map(|generation| self.leases.get_mut(&generation).map(Arc::make_mut)) {
            None => (self.wake.as_mut(), &mut self.failure),
            Some(Some(lease)) => (Some(&mut lease.wake), &mut lease.failure),
            Some(None) => (None, &mut None),
        };
        match event {
            Event::Woken { id, at, stream, snapshot } => {
                self.generation += 1;
                let wake = Wake { id, since: at, stream, snapshot: Arc::new(snapshot), ..Wake::default() };
                self.set_wake(lease, Some(wake));
            }
            Event::Ended => self.set_wake(lease, None),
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
            other => self.apply(other),
        }
    }

    fn set_wake(&mut self, lease: Option<u64>, wake: Option<Wake>) {
        let Some(generation) = lease else {
            self.wake = wake;
            return;
        };
        match wake {
            Some(wake) => self.leases.insert(generation, Arc::new(StreamLease { wake, failure: None })),
            None => self.leases.remove(&generation),
        };
    }

    fn apply_note(&mut self, note: Note) {
        match note {
            Note::Stalled { stream, stalled, retry_at } if self.has_stream_leases() => {
                self.stalls.retry_at = self.stalls.retry_at.max(retry_at);
                self.stalls.streams.insert(stream, stalled);
            }
            Note::Stalled { stream, stalled, retry_at } => self.stalls.add(stream, stalled, retry_at),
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
                    self.stalls.streams.insert(stream, stalled);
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
        let of_streams = self.leases.values_mut().flat_map(|lease| &mut Arc::make_mut(lease).failure);
        for failure in of_streams.chain(&mut self.failure) {
            failure.retry_at = 0;
        }
        self.stalls.retry_at = 0;
        for stalled in self.stalls.streams.values_mut() {
            stalled.retry_at = 0;
        }
    }
}

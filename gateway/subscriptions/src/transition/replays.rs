//! Hands dead letters to the workers again, from their original streams.

use std::collections::BTreeMap;
use std::sync::Arc;

use ursula_common::Offset;

use super::Transition;
use crate::cursors::{Cursor, CursorMap};
use crate::event::{Event, Note};
use crate::limits::REPLAYS_MAX;
use crate::missed::{MissedWork, Removal};
use crate::replay::{Replay, ReplayedMessage};
use crate::state::State;
use crate::tail::Tail;

impl State {
    /// How many more dead letters can wait to be handled again.
    pub fn replay_room(&self) -> usize {
        REPLAYS_MAX.saturating_sub(self.replay_count())
    }

    /// Where the next replay begins in the dead-letter stream of this name.
    pub fn replayed_in(&self, name: &str, dead_letters: &Tail) -> Offset {
        let replayed = self.replayed.as_ref().filter(|(stream, _)| **stream == *name);
        let cursor = replayed.and_then(|(_, cursor)| cursor.in_stream(dead_letters));
        cursor.map_or(dead_letters.start, |cursor| cursor.offset()).max(dead_letters.earliest)
    }
}

impl Transition<'_> {
    /// Queues the messages of the dead letters up to `until`, which were read after the state `read_with`. Returns
    /// `false` and changes nothing if another replay was faster, or an erasure has begun to copy them.
    pub fn replay(&mut self, read_with: &State, messages: &[(Arc<str>, ReplayedMessage)], until: Cursor) -> bool {
        let Some(dead_letter) = &read_with.config.dead_letter else { return false };
        if self.state.replayed != read_with.replayed
            || !self.state.is_same(read_with)
            || self.state.copying_letters_since.is_some()
        {
            return false;
        }
        let mut replays: BTreeMap<&Arc<str>, Replay> = BTreeMap::new();
        for (name, message) in messages {
            let waiting = || self.state.replays.get(name).cloned().unwrap_or_default();
            replays.entry(name).or_insert_with(waiting).messages.push(*message);
        }
        for (name, replay) in replays {
            self.emit(Event::Replaying { stream: name.clone(), replay });
        }
        self.emit(Event::Replayed(dead_letter.stream.clone(), until));
        true
    }

    /// Moves the cursors of streams without a holder back to their next replayed message, or forward again after it.
    pub(super) fn advance_replays(&mut self) {
        if self.state.replays.is_empty() {
            return;
        }
        let before = self.state.clone();
        for (name, replay) in before.replays.iter().filter(|(name, _)| !before.is_handed_out(name)) {
            let tail = self.tails.get(name);
            let is_left = |message: &ReplayedMessage| {
                let until = tail.and_then(|tail| message.until.in_stream(tail));
                tail.zip(until).is_some_and(|(tail, until)| before.next_message(name, tail) < until.offset())
            };
            if replay.current().is_some_and(is_left) {
                continue;
            }
            if let Some(tail) = tail.filter(|tail| tail.has_retention) {
                self.count_trimmed_replays(name, tail, replay);
            }

            let mut replay = replay.clone();
            if let Some(resume) = replay.resume.take() {
                replay.messages.remove(0);
                self.resume(name, resume);
            }
            match tail {
                Some(tail) => self.go_back(name, tail, &mut replay),
                None => replay.messages.clear(),
            }
            self.emit(Event::Replaying { stream: name.clone(), replay });
        }
    }

    /// Counts the messages that the retention has removed while they waited to be handled again.
    fn count_trimmed_replays(&mut self, name: &Arc<str>, tail: &Tail, replay: &Replay) {
        let position = self.state.position_at_least(name, tail);
        let range = |message: &ReplayedMessage| {
            Some((message.from.in_stream(tail)?.offset(), message.until.in_stream(tail)?.offset()))
        };

        let is_current_done = replay.current().and_then(range).is_some_and(|(_, until)| position >= until);
        let waiting = replay.messages.iter().skip(usize::from(is_current_done)).filter_map(range);

        let missed = waiting.filter(|(from, _)| *from < tail.earliest).map(|(from, until)| MissedWork {
            stream: name.clone(),
            reason: Removal::Trimmed,
            check: tail.lineage.check.0,
            from: from.0,
            until: until.0,
        });
        self.note_missed(missed.collect());
    }

    fn resume(&mut self, name: &Arc<str>, resume: Cursor) {
        // A worker can acknowledge more than it was given.
        let has_passed = self.tails.get(name).is_some_and(|tail| {
            let resume = resume.in_stream(tail).filter(|resume| resume.since.is_none());
            resume.is_some_and(|resume| self.state.position_at_least(name, tail) >= resume.offset())
        });
        if !has_passed {
            self.set_cursors(CursorMap::from([(name.clone(), resume)]));
        }
    }

    /// Moves the cursor to the first message that still exists.
    fn go_back(&mut self, name: &Arc<str>, tail: &Tail, replay: &mut Replay) {
        let processed = self.state.position(name, tail).known().unwrap_or(tail.tail);
        replay.messages.retain(|message| {
            let range = message.from.in_stream(tail).zip(message.until.in_stream(tail));
            range.is_some_and(|(from, until)| {
                (tail.earliest..until.offset()).contains(&from.offset()) && until.offset() <= processed
            })
        });
        let Some(first) = replay.messages.first() else { return };
        replay.resume = Some(self.pin(name, tail));
        self.set_cursors(CursorMap::from([(name.clone(), first.from)]));
        if self.state.stalls.streams.contains(name) {
            self.note(Note::Vanished(vec![name.clone()]));
        }
    }
}

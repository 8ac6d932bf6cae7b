//! The orders in which commands find streams: by deadline, by turn in the offload queue, and kept sources by their forks.
//!
//! Memory has the entries of changed streams, and commands maintain them. Tables have the entries of the others; one of a stream that
//! has changed since is outdated.

use std::sync::Arc;

use ursula_common::{Millis, StreamId, StreamKey};

use crate::State;
use crate::entries::{self, DEADLINE, TURN};
use crate::offload::Queued;
use crate::stream::{ForkId, Presence, Stream};
use crate::streams::{Reader, merged};

/// What is known of the entries in tables without reading them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct StoredOrders {
    /// No deadline is earlier; `None` if there is none.
    pub(crate) first_deadline: Option<Deadline>,
    /// The number of streams that wait for a pack.
    pub(crate) turns: usize,
    /// None of them has an earlier turn.
    pub(crate) first_turn: u64,
}

/// A place in the order of deadlines.
pub(crate) type Deadline = (Millis, StreamId);

/// The streams in tables with a deadline, in its order. A tombstone has no key.
pub(crate) type StoredDeadlines = std::iter::Peekable<Box<dyn Iterator<Item = (Deadline, Option<StreamKey>)>>>;

impl State {
    /// Makes a stream one of the changed ones, which changes no counter. Returns whether it exists and was not among them.
    pub(crate) fn pull(&mut self, key: &StreamKey) -> bool {
        self.streams.reader.touched.add_record(&key.name);
        if self.streams.reader.tables().is_none() || self.streams.changed.get(key).is_some() {
            return false;
        }
        let Some(stream) = self.streams.stored(key) else { return false };
        self.stored.turns -= usize::from(stream.turn().is_some());
        self.add_changed(key, stream);
        true
    }

    /// Adds a stream to the changed ones, and to their orders.
    pub(crate) fn add_changed(&mut self, key: &StreamKey, stream: Arc<Stream>) {
        self.deadlines.extend(stream.deadline_entry().map(|entry| (entry, key.clone())));
        if let (Some(packs), Some(turn)) = (&mut self.packs, stream.turn()) {
            packs.queue.insert(turn, Queued::Stream(key.clone()));
        }
        self.timers.add_entry(key, &stream);
        self.kept.add_sources(key, &stream);
        self.streams.changed.set(key, Some(stream));
    }

    /// Pulls the next stream that is due at `now`, unless a changed one comes before it. `stored` is from [`stored_deadlines`].
    pub(crate) fn pull_due(&mut self, stored: &mut StoredDeadlines) {
        while let Some((entry, key)) = stored.peek() {
            let is_next = entry.0 <= self.now && self.deadlines.first().is_none_or(|(first, _)| entry < first);
            if !is_next {
                break;
            }
            if let Some(key) = key.as_ref().filter(|key| self.streams.changed.get(key).is_none()) {
                self.pull(key);
            }
            stored.next();
        }
        self.stored.first_deadline = stored.peek().map(|(first, _)| *first);
    }

    /// What waits for packs, by turn.
    pub(crate) fn queue(&self) -> impl Iterator<Item = (u64, Queued)> {
        let changed =
            self.packs.iter().flat_map(|packs| packs.queue.iter()).map(|(turn, waiting)| (*turn, waiting.clone()));
        merged(changed, self.stored_turns().map(|(turn, key)| (turn, Queued::Stream(key))))
    }

    /// The number of entries in [`State::queue`].
    pub(crate) fn queue_len(&self) -> usize {
        self.packs.as_ref().map_or(0, |packs| packs.queue.len()) + self.stored.turns
    }

    /// No turn in [`State::queue`] is earlier; `None` if it is empty. Exact after the commit of a pack.
    pub(crate) fn first_turn(&self) -> Option<u64> {
        let changed = self.packs.as_ref().and_then(|packs| packs.queue.first()).map(|(turn, _)| *turn);
        changed.into_iter().chain((self.stored.turns > 0).then_some(self.stored.first_turn)).min()
    }

    /// Pulls the streams that wait under these turns, which ascend.
    pub(crate) fn pull_turns(&mut self, turns: impl Iterator<Item = u64>) {
        let keys: Vec<StreamKey> = {
            let mut stored = self.stored_turns().peekable();
            let key = |turn| {
                while stored.next_if(|(known, _)| *known < turn).is_some() {}
                stored.next_if(|(known, _)| *known == turn).map(|(_, key)| key)
            };
            turns.filter_map(key).collect()
        };
        keys.iter().for_each(|key| _ = self.pull(key));
        let first = self.stored_turns().next();
        self.stored.first_turn = first.map_or(0, |(turn, _)| turn);
    }

    fn stored_turns(&self) -> impl Iterator<Item = (u64, StreamKey)> {
        let decode = |turn: &[u8], key: Option<&[u8]>| Some((entries::split_number(turn)?.0, decode_value(key)?));
        let scan =
            || self.streams.reader.scan(&[TURN], &entries::number_key(TURN, self.stored.first_turn), Millis(0), decode);
        let stored = (self.stored.turns > 0).then(scan).into_iter().flatten();
        let stored = stored.filter_map(|(turn, key)| Some((turn, key?)));
        stored.filter(|(_, key)| self.streams.changed.get(key).is_none()).take(self.stored.turns)
    }

    /// The kept stream on which a fork holds a reference.
    pub(crate) fn kept_source(&self, fork: &ForkId) -> Option<StreamKey> {
        let stored = || self.streams.reader.get(&entries::source_key(fork), entries::decode_key);
        let stored = || (self.kept.count > 0).then(stored)?.filter(|key| self.streams.changed.get(key).is_none());
        self.kept.sources.get(fork).cloned().or_else(stored)
    }
}

/// The deadlines in the tables of `reader`. Commands may change the state while they go through these.
pub(crate) fn stored_deadlines(reader: &Reader, first: Option<Deadline>) -> StoredDeadlines {
    stored_order(reader, DEADLINE, first)
}

/// The entries of a kind that is ordered by time.
pub(crate) fn stored_order(reader: &Reader, kind: u8, first: Option<Deadline>) -> StoredDeadlines {
    let decode = |entry: &[u8], key: Option<&[u8]>| Some((entries::decode_deadline(entry)?, decode_value(key)?));
    let scan = first.map(|first| reader.scan(&[kind], &entries::deadline_key(kind, first), Millis(0), decode));
    (Box::new(scan.into_iter().flatten()) as Box<dyn Iterator<Item = _>>).peekable()
}

/// The stream that an entry names, unless it is a tombstone. `None` for damage.
fn decode_value(value: Option<&[u8]>) -> Option<Option<StreamKey>> {
    match value {
        Some(value) => entries::decode_key(value).map(Some),
        None => Some(None),
    }
}

impl Stream {
    /// Its place in the order of deadlines.
    pub(crate) fn deadline_entry(&self) -> Option<Deadline> {
        (self.presence == Presence::Live && self.due_at().is_some()).then_some((self.indexed, self.id))
    }

    /// Its turn, if it waits for a pack.
    pub(crate) fn turn(&self) -> Option<u64> {
        self.offload.as_ref().map(|offload| offload.turn).filter(|turn| *turn > 0)
    }
}

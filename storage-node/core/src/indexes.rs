//! The orders in which commands find streams: by deadline, by ticket in the offload queue, and soft-deleted sources by
//! their forks.
//!
//! Memory has the entries of changed streams, and commands maintain them. Tables have the entries of the others; one of a stream that
//! has changed since is outdated.

use std::sync::Arc;

use ursula_common::{Millis, StreamId, StreamKey};

use crate::State;
use crate::entries::{self, DEADLINE, TICKET};
use crate::offload::Queued;
use crate::stream::{ForkId, Presence, Stream};
use crate::streams::{Reader, merged};

/// What is known of the entries in tables without reading them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct StoredOrders {
    /// No deadline is earlier; `None` if there is none.
    pub(crate) first_deadline: Option<Deadline>,
    /// The number of streams that wait for a pack.
    pub(crate) tickets: usize,
    /// None of them has an earlier ticket.
    pub(crate) first_ticket: u64,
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
        self.stored.tickets -= usize::from(stream.ticket().is_some());
        self.add_changed(key, stream);
        true
    }

    /// Adds a stream to the changed ones, and to their orders.
    pub(crate) fn add_changed(&mut self, key: &StreamKey, stream: Arc<Stream>) {
        self.deadlines.extend(stream.deadline_entry().map(|entry| (entry, key.clone())));
        if let (Some(packs), Some(ticket)) = (&mut self.packs, stream.ticket()) {
            packs.queue.insert(ticket, Queued::Stream(key.clone()));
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

    /// What waits for packs, by ticket.
    pub(crate) fn queue(&self) -> impl Iterator<Item = (u64, Queued)> {
        let changed =
            self.packs.iter().flat_map(|packs| packs.queue.iter()).map(|(ticket, waiting)| (*ticket, waiting.clone()));
        merged(changed, self.stored_tickets().map(|(ticket, key)| (ticket, Queued::Stream(key))))
    }

    /// The number of entries in [`State::queue`].
    pub(crate) fn queue_len(&self) -> usize {
        self.packs.as_ref().map_or(0, |packs| packs.queue.len()) + self.stored.tickets
    }

    /// No ticket in [`State::queue`] is earlier; `None` if it is empty. Exact after the commit of a pack.
    pub(crate) fn first_ticket(&self) -> Option<u64> {
        let changed = self.packs.as_ref().and_then(|packs| packs.queue.first()).map(|(ticket, _)| *ticket);
        changed.into_iter().chain((self.stored.tickets > 0).then_some(self.stored.first_ticket)).min()
    }

    /// Pulls the streams that wait under these tickets, which ascend.
    pub(crate) fn pull_tickets(&mut self, tickets: impl Iterator<Item = u64>) {
        let keys: Vec<StreamKey> = {
            let mut stored = self.stored_tickets().peekable();
            let key = |ticket| {
                while stored.next_if(|(known, _)| *known < ticket).is_some() {}
                stored.next_if(|(known, _)| *known == ticket).map(|(_, key)| key)
            };
            tickets.filter_map(key).collect()
        };
        keys.iter().for_each(|key| _ = self.pull(key));
        let first = self.stored_tickets().next();
        self.stored.first_ticket = first.map_or(0, |(ticket, _)| ticket);
    }

    fn stored_tickets(&self) -> impl Iterator<Item = (u64, StreamKey)> {
        let decode = |ticket: &[u8], key: Option<&[u8]>| Some((entries::split_number(ticket)?.0, decode_value(key)?));
        let scan = || {
            self.streams.reader.scan(
                &[TICKET],
                &entries::number_key(TICKET, self.stored.first_ticket),
                Millis(0),
                decode,
            )
        };
        let stored = (self.stored.tickets > 0).then(scan).into_iter().flatten();
        let stored = stored.filter_map(|(ticket, key)| Some((ticket, key?)));
        stored.filter(|(_, key)| self.streams.changed.get(key).is_none()).take(self.stored.tickets)
    }

    /// The soft-deleted stream on which a fork holds a reference.
    pub(crate) fn soft_deleted_source(&self, fork: &ForkId) -> Option<StreamKey> {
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

    /// Its ticket, if it waits for a pack.
    pub(crate) fn ticket(&self) -> Option<u64> {
        self.offload.as_ref().map(|offload| offload.ticket).filter(|ticket| *ticket > 0)
    }
}

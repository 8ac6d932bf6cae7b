//! Moves changed streams into tables. The host writes the changes of a copy on another thread, while the original goes on.

use std::cmp::Ordering;
use std::io;
use std::sync::Arc;

use ursula_common::{Millis, StreamKey};

use crate::entries::{self, Entry};
use crate::indexes::StoredOrders;
use crate::offload::Queued;
use crate::quota::usage::Usage;
use crate::streams::{Evicted, KnownStream, Streams};
use crate::{Change, Changes, SharedMap, State, Tables};

/// Changes of this many times their budget are flushed while apply waits: the flushes of the host do not keep up.
const BUDGETS_MAX: usize = 4;

/// The estimated memory of the streams of a state, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StreamMemory {
    /// Of those that have changed since the last flush.
    pub changed: usize,
    /// Of the cache.
    pub cached: usize,
}

impl State {
    /// Lets a new state keep its streams in tables, which are empty. Changed streams may use `budget_bytes` before a flush is due, and
    /// the cache twice as much.
    #[must_use]
    pub fn with_tables(mut self, tables: Arc<dyn Tables>, budget_bytes: usize) -> State {
        self.streams.reader.renew(tables);
        self.streams.budget_bytes = budget_bytes;
        self
    }

    /// Its tables, if it has got some.
    pub fn tables(&self) -> Option<&Arc<dyn Tables>> {
        self.streams.reader.attached()
    }

    /// Replaces the tables by others with the same content, for example after a merge.
    pub fn replace_tables(&mut self, tables: Arc<dyn Tables>) {
        self.streams.reader.replace(tables);
    }

    /// The memory of its streams.
    pub fn memory(&self) -> StreamMemory {
        StreamMemory { changed: self.streams.changed.bytes, cached: self.streams.cached_bytes() }
    }

    /// Whether the changed streams exceed their budget.
    pub fn is_flush_due(&self) -> bool {
        self.streams.reader.is_attached() && self.streams.changed.bytes > self.streams.budget_bytes
    }

    /// What tables need to have all streams as they are now. Blocks.
    ///
    /// # Errors
    /// If a table cannot be read.
    pub fn changes(&self) -> io::Result<Changes> {
        let (mut before, mut after, mut time) = (Vec::new(), Vec::new(), Millis(0));
        for (bucket, name, slot) in self.streams.changed.iter() {
            let key = StreamKey { bucket: bucket.clone(), name: name.clone() };
            let stored = self.streams.stored(&key);
            if stored != *slot {
                stored.iter().for_each(|stream| entries::add(&mut before, &key, stream));
                slot.iter().for_each(|stream| entries::add(&mut after, &key, stream));
                time = slot
                    .iter()
                    .chain(&stored)
                    .fold(time, |time, stream| time.max(stream.touched).max(stream.appended.time()));
            }
        }
        self.check_reads().map(|()| Changes { entries: difference(before, after), time })
    }

    /// Whether tables had the same content in an earlier copy of this state.
    pub fn has_tables_of(&self, copy: &State) -> bool {
        Arc::ptr_eq(&self.streams.reader.version, &copy.streams.reader.version)
    }

    /// Takes tables with the [changes](State::changes) of an earlier copy. Only later changes stay in memory.
    ///
    /// # Panics
    /// Unless the state [has the tables of](State::has_tables_of) the copy.
    pub fn settle(&mut self, copy: &State, tables: Arc<dyn Tables>) -> Evicted {
        assert!(self.has_tables_of(copy), "invariant: changes are flushed once");
        let (waiting, changed) = (self.queue_len(), std::mem::take(&mut self.streams.changed));
        let deadlines =
            [self.stored.first_deadline, std::mem::take(&mut self.deadlines).first().map(|(first, _)| *first)];
        let (first_deadline, first_ticket) =
            (deadlines.into_iter().flatten().min(), self.first_ticket().unwrap_or_default());
        self.timers.settle();
        self.kept.sources = SharedMap::default();
        let postings = std::mem::take(&mut self.streams.postings);
        if let Some(packs) = &mut self.packs {
            let removed = packs.queue.iter().filter(|(_, waiting)| matches!(waiting, Queued::Removed(_)));
            packs.queue = removed.map(|(ticket, waiting)| (*ticket, waiting.clone())).collect();
        }
        let mut flushed = copy.streams.changed.iter().peekable();
        for (bucket, name, slot) in changed.iter() {
            let old = flushed.next_if(|(old_bucket, old_name, _)| (*old_bucket, *old_name) == (bucket, name));
            if old.is_none_or(|(_, _, old)| !is_same(old, slot)) {
                let key = StreamKey { bucket: bucket.clone(), name: name.clone() };
                match slot {
                    Some(stream) => self.add_changed(&key, stream.clone()),
                    None => drop(self.streams.changed.set(&key, None)),
                }
                if !self.is_importing() {
                    self.streams.post(&key);
                }
            }
        }
        assert!(flushed.next().is_none(), "invariant: a name stays among the changed ones until it is flushed");
        let tickets = waiting - self.packs.as_ref().map_or(0, |packs| packs.queue.len());
        self.stored = StoredOrders { first_deadline, tickets, first_ticket };
        let removed = self.streams.removed.iter().filter(|(id, ())| copy.streams.removed.get(id).is_none());
        self.streams.removed = removed.map(|(id, ())| (*id, ())).collect();
        self.streams.reader.renew(tables);
        let mut evicted = self.streams.add_generation(copy.streams.changed.clone());
        evicted.layers.push(Arc::new(changed));
        evicted.postings = postings;
        evicted
    }

    /// Empties the cache, which may have names of erased streams.
    pub fn drop_cache(&mut self) -> Evicted {
        self.streams.drop_cache()
    }

    /// Whether [`State::spill`] would flush.
    pub(crate) fn is_overfull(&self) -> bool {
        self.is_flush_due() && self.streams.changed.bytes / BUDGETS_MAX > self.streams.budget_bytes
    }

    /// Flushes at once if the changed streams are far beyond their budget. Blocks.
    ///
    /// # Errors
    /// If a table cannot be read or written. See [`State::read`].
    pub fn spill(&mut self) -> io::Result<()> {
        if let Some(tables) = self.tables().filter(|_| self.is_overfull()) {
            let flushed = self.changes().and_then(|changes| tables.with(changes));
            if let Some(tables) = self.streams.reader.failure.record(flushed) {
                let copy = State { streams: self.streams.clone(), ..State::new(self.group, self.data_groups) };
                self.settle(&copy, tables);
            }
        }
        self.check_reads()
    }

    /// Forgets all streams and their usage, but no other counter.
    pub(crate) fn forget_streams(&mut self) {
        for bucket in self.buckets.values_mut() {
            bucket.usage = Usage::default();
        }
        let mut streams = Streams::default();
        streams.budget_bytes = self.streams.budget_bytes;
        streams.reader = std::mem::take(&mut self.streams.reader);
        if let Some(emptied) = streams.reader.attached().map(|tables| tables.emptied()) {
            streams.reader.renew(emptied);
        }
        self.timers = Default::default();
        (self.streams, self.deadlines, self.kept, self.stored) =
            (streams, SharedMap::default(), Default::default(), Default::default());
    }
}

fn is_same(one: &KnownStream, other: &KnownStream) -> bool {
    one.as_ref().map(Arc::as_ptr) == other.as_ref().map(Arc::as_ptr)
}

/// The changes that turn some entries into others.
fn difference(mut before: Vec<Entry>, mut after: Vec<Entry>) -> Vec<Change> {
    for entries in [&mut before, &mut after] {
        entries.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        // Terms of one stream can collide.
        entries.dedup_by(|a, b| a.0 == b.0);
    }
    let mut changes = Vec::with_capacity(after.len());
    let (mut before, mut after) = (before.into_iter().peekable(), after.into_iter().peekable());
    loop {
        let (old, new) = match before.peek().zip(after.peek()).map(|(old, new)| old.0.cmp(&new.0)) {
            Some(Ordering::Less) => (before.next(), None),
            Some(Ordering::Greater) => (None, after.next()),
            Some(Ordering::Equal) => (before.next(), after.next()),
            None if before.peek().is_some() => (before.next(), None),
            None => (None, after.next()),
        };
        changes.push(match (old, new) {
            (None, None) => return changes,
            (old, new) if old == new => continue,
            (old, Some((key, value))) => Change { key, value: Some(value), is_new: old.is_none() },
            (Some((key, _)), None) => Change { key, value: None, is_new: false },
        });
    }
}

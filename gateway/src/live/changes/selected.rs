//! The new changes of one selection, for all its readers in this gateway that want the same events.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use ursula_common::budget::{Budget, Reservation};
use ursula_common::{CommitPosition, Selection};
use ursula_protocol::follow::events::EventChoice;

use super::framing::FrameEvents;

/// Events that a selection buffers for readers that are slightly behind.
const BUFFER_BYTES_MAX: usize = 1 << 20;

/// The position of each group, beginning with group 1. `None` if it is not known.
pub(super) type Positions = Arc<Vec<Option<CommitPosition>>>;

/// The buffered changes of one selection, and the number of its readers.
#[derive(Debug)]
pub(super) struct SelectedChanges {
    pub(super) selection: Selection,
    pub(super) choice: EventChoice,
    /// Feeds of groups that were opened for this version of the selections, or a later one, have the changes.
    pub(super) version: u64,
    buffer: Mutex<Buffer>,
    /// Counts changes of `buffer`.
    news: watch::Sender<u64>,
    readers: AtomicUsize,
}

#[derive(Debug)]
struct Buffer {
    /// The number of the first entry. Entries are numbered from 0.
    first: u64,
    entries: VecDeque<Entry>,
    /// The memory of the entries.
    reserved: Reservation,
}

#[derive(Debug, Clone)]
pub(super) enum Entry {
    Events(Arc<Frame>),
    /// Changes of this group follow from here on. A reader may have to read earlier ones first.
    Begins(usize, CommitPosition),
}

/// The events of one page of a group, framed once for all readers.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) group: usize,
    /// The position of the group before them.
    pub(super) after: CommitPosition,
    /// The position of the group after them.
    pub(super) next: CommitPosition,
    /// The positions of all groups after them, which the last event has as its id. `None` while the feed of a group lacks the
    /// selection.
    pub(super) positions: Option<Positions>,
    pub(super) events: FrameEvents,
}

impl Entry {
    fn memory_bytes(&self) -> usize {
        let events = match self {
            Entry::Events(frame) => frame.events.memory_bytes() + size_of::<Frame>(),
            Entry::Begins(..) => 0,
        };
        events + size_of::<Entry>()
    }
}

impl SelectedChanges {
    pub(super) fn new(selection: Selection, choice: EventChoice, version: u64, budget: &Budget) -> SelectedChanges {
        let buffer = Buffer { first: 0, entries: VecDeque::new(), reserved: budget.share(selection.bucket()).open() };
        let (buffer, news, readers) = (Mutex::new(buffer), watch::channel(0).0, AtomicUsize::new(0));
        SelectedChanges { selection, choice, version, buffer, news, readers }
    }

    /// Adds an entry, and drops the oldest ones beyond the limits. Readers that need them read the changes again.
    pub(super) fn push(&self, entry: Entry) {
        let mut buffer = self.lock();
        buffer.reserved.force_grow(entry.memory_bytes());
        buffer.entries.push_back(entry);
        while buffer.entries.len() > 1 && (buffer.reserved.units() > BUFFER_BYTES_MAX || buffer.reserved.is_exceeded())
        {
            let oldest = buffer.entries.pop_front().map_or(0, |entry| entry.memory_bytes());
            let left = buffer.reserved.units().saturating_sub(oldest);
            buffer.reserved.shrink_to(left);
            buffer.first += 1;
        }
        drop(buffer);
        self.news.send_modify(|count| *count = count.wrapping_add(1));
    }

    /// The entry with this number: `Ok(None)` if it does not exist yet, an error if it was dropped.
    pub(super) fn get(&self, number: u64) -> Result<Option<Entry>, Dropped> {
        let buffer = self.lock();
        let index = number.checked_sub(buffer.first).ok_or(Dropped)?;
        Ok(usize::try_from(index).ok().and_then(|index| buffer.entries.get(index)).cloned())
    }

    /// The number of the next entry.
    pub(super) fn end(&self) -> u64 {
        let buffer = self.lock();
        buffer.first + buffer.entries.len() as u64
    }

    /// Adds a reader, which waits for entries with the receiver.
    pub(super) fn enter(&self) -> watch::Receiver<u64> {
        self.readers.fetch_add(1, Ordering::SeqCst);
        self.news.subscribe()
    }

    pub(super) fn leave(&self) {
        self.readers.fetch_sub(1, Ordering::SeqCst);
    }

    pub(super) fn has_readers(&self) -> bool {
        self.readers.load(Ordering::SeqCst) > 0
    }

    fn lock(&self) -> MutexGuard<'_, Buffer> {
        self.buffer.lock()
    }
}

/// A reader is so far behind that its next entry is gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Dropped;

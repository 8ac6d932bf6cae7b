//! The recent changes of a group, for gateways whose clients follow many streams.
//!
//! Kept from the first request of a gateway until they are of no use to any client that was there. Holds names and offsets; the bytes
//! are read when a gateway takes the change.

mod erased;

use std::collections::{HashMap, VecDeque};
use std::rc::Rc;

use tokio::sync::Notify;
use tokio::time::Instant;
use ursula_common::{
    Check, ClientOffset, CommitPosition, Inherited, Lineage, Millis, Offset, Selection, StreamId, StreamKey,
};
use ursula_stream_core::StreamEvent;

use erased::{Erased, Sieve};

/// Changes that a group remembers. A gateway that needs older ones searches the streams.
pub(crate) const CHANGES_MAX: usize = 16_384;
/// Bytes of one stream that are sent together, unless a single record has more.
const RUN_BYTES: u64 = 1 << 20;

/// The last [`CHANGES_MAX`] changes of a group, and the positions between which they are complete.
#[derive(Debug)]
pub(crate) struct RecentChanges {
    /// All changes after this position are known. `None` until the next entry: its index is not known before.
    start: Option<CommitPosition>,
    /// The last applied entry.
    end: CommitPosition,
    /// In the order of the log.
    changes: VecDeque<Change>,
    /// The newest stream. The effects of its creation do not repeat its name.
    created: Option<(StreamId, StreamKey)>,
    /// Notified after each entry.
    news: Rc<Notify>,
    kept_until: Instant,
    /// The changes since a gateway last asked for them.
    unasked: usize,
    /// The names that were erased since the changes were last marked, each with the last entry that did so.
    erased: HashMap<StreamKey, u64>,
}

#[derive(Debug)]
struct Change {
    entry: CommitPosition,
    subject: Subject,
    /// Whether the next purge removes its name.
    is_erased: bool,
}

#[derive(Debug)]
enum Subject {
    Stream(StreamChange),
    Erased(Erased),
}

#[derive(Debug)]
struct StreamChange {
    key: StreamKey,
    stream: StreamId,
    what: What,
}

#[derive(Debug, Clone, Copy)]
enum What {
    /// A record from the first offset to the second.
    Appended(Offset, Offset),
    Event(StreamEvent),
}

/// What happened to a stream. Readers learn it in the order of the fields, whatever the order was: records before
/// `trimmed` cannot be read any more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StreamChanges {
    pub(crate) key: StreamKey,
    pub(crate) stream: StreamId,
    pub(crate) created: Option<ClientOffset>,
    pub(crate) has_new_attributes: bool,
    pub(crate) has_new_limits: bool,
    pub(crate) trimmed: Option<ClientOffset>,
    /// Where the first record begins.
    pub(crate) start: Offset,
    /// The end and the commit time of each record. They have no gap.
    pub(crate) records: Vec<(Offset, Millis)>,
    pub(crate) closed: Option<ClientOffset>,
    pub(crate) deleted: Option<ClientOffset>,
}

/// The selected changes up to a position.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Selected {
    pub(crate) streams: Vec<StreamChanges>,
    pub(crate) next: CommitPosition,
}

impl RecentChanges {
    /// `applied` is the last applied entry, if it is known.
    pub(crate) fn new(applied: Option<CommitPosition>, kept_until: Instant) -> RecentChanges {
        RecentChanges {
            start: applied,
            end: applied.unwrap_or_default(),
            changes: VecDeque::new(),
            created: None,
            news: Rc::default(),
            kept_until,
            unasked: 0,
            erased: HashMap::new(),
        }
    }

    /// Forgets everything, because the state was replaced or imported.
    pub(crate) fn restart(&mut self) {
        let news = self.news.clone();
        *self = RecentChanges { news, ..RecentChanges::new(None, self.kept_until) };
        self.news.notify_waiters();
    }

    /// Notes that the current entry erases a stream. Earlier streams of that name go with it.
    pub(crate) fn note_erasure(&mut self, key: &StreamKey) {
        // One pass over the changes serves many erasures.
        if self.erased.len() >= CHANGES_MAX {
            self.mark_erased();
        }
        self.erased.insert(key.owner(), self.end.index);
    }

    /// Forgets the changes of erased streams, because they have their names.
    pub(crate) fn forget_erased(&mut self) {
        self.mark_erased();
        for change in self.changes.iter_mut().filter(|change| change.is_erased) {
            if let Subject::Stream(StreamChange { key, .. }) = &change.subject {
                change.subject = Subject::Erased(Erased::of(key));
            }
        }
        self.created = None;
    }

    fn mark_erased(&mut self) {
        let erased = std::mem::take(&mut self.erased);
        for change in self.changes.iter_mut().take_while(|_| !erased.is_empty()) {
            if let Subject::Stream(StreamChange { key, .. }) = &change.subject {
                change.is_erased |= erased.get(key).is_some_and(|last| change.entry.index <= *last);
            }
        }
    }

    /// Keeps the changes until this time at least.
    pub(crate) fn keep(&mut self, until: Instant) {
        self.kept_until = self.kept_until.max(until);
        self.unasked = 0;
    }

    /// Whether no gateway has asked in time, and even the client that left last has missed more changes than are remembered.
    pub(crate) fn is_unused(&self) -> bool {
        self.unasked > CHANGES_MAX && self.kept_until <= Instant::now()
    }

    /// Number of changes.
    pub(crate) fn len(&self) -> usize {
        self.changes.len()
    }

    /// The position after which all changes are known, and that of the last applied entry.
    pub(crate) fn range(&self) -> Option<(CommitPosition, CommitPosition)> {
        self.start.map(|start| (start, self.end))
    }

    /// Resolves when another entry is applied.
    pub(crate) fn news(&self) -> Rc<Notify> {
        self.news.clone()
    }

    /// Called before the entry `index` is applied, with the time of the state.
    pub(crate) fn begin(&mut self, index: u64, time: Millis) {
        self.start.get_or_insert(CommitPosition { index: index - 1, time });
        self.end.index = index;
    }

    /// Adds a record. `appended_to` is the stream that the op names, if the op is an append.
    pub(crate) fn appended(
        &mut self,
        stream: StreamId,
        (at, end): (Offset, Offset),
        appended_to: Option<&StreamKey>,
        time: Millis,
    ) {
        let created = self.created.as_ref().filter(|(created, _)| *created == stream).map(|(_, key)| key);
        // Readers cannot see companions: their creation is no event.
        if let Some(key) = created.or(appended_to).filter(|key| key.name.kind().is_announced()) {
            self.push(key.clone(), stream, What::Appended(at, end), time);
        }
    }

    /// Adds an event.
    pub(crate) fn happened(&mut self, key: StreamKey, stream: StreamId, event: StreamEvent, time: Millis) {
        if let StreamEvent::Created(_) = event {
            self.created = Some((stream, key.clone()));
        }
        self.push(key, stream, What::Event(event), time);
    }

    fn push(&mut self, key: StreamKey, stream: StreamId, what: What, time: Millis) {
        self.unasked = self.unasked.saturating_add(1);
        if self.changes.len() == CHANGES_MAX {
            self.start = self.changes.pop_front().map(|oldest| oldest.entry);
        }
        let (entry, subject) =
            (CommitPosition { index: self.end.index, time }, Subject::Stream(StreamChange { key, stream, what }));
        self.changes.push_back(Change { entry, subject, is_erased: false });
    }

    /// Called when the entry has been applied, with the time of the state.
    pub(crate) fn finish(&mut self, time: Millis) {
        self.end.time = time;
        self.news.notify_waiters();
    }

    /// The changes of selected streams after a position, up to the entry that reaches `bytes_max`, and none after the entry
    /// `until`. `None` if some of them are not known.
    pub(crate) fn after(
        &self,
        after: &CommitPosition,
        selections: &[Selection],
        bytes_max: u64,
        until: u64,
    ) -> Option<Selected> {
        if !after.reaches(&self.start?) {
            return None;
        }
        let sieve = Sieve::new(selections);
        // A replica that lags must not move the position back, or it would repeat changes.
        let next = if after.reaches(&self.end) { *after } else { self.end };
        let mut selected = Selected { streams: Vec::new(), next };
        let (mut runs, mut bytes, mut last) = (HashMap::new(), 0, None);
        for change in self.later(after) {
            if change.entry.index > until {
                let time = last.map_or(after.time, |last: CommitPosition| last.time);
                selected.next = CommitPosition { index: until, time };
                break;
            }
            if let Some(last) = last.filter(|last| bytes >= bytes_max && *last != change.entry) {
                selected.next = last;
                break;
            }
            last = Some(change.entry);
            let of_stream = match &change.subject {
                Subject::Stream(of_stream) => of_stream,
                Subject::Erased(erased) if sieve.may_contain(erased) => return None,
                Subject::Erased(_) => continue,
            };
            let is_selected = |selection: &Selection| {
                *selection.bucket() == of_stream.key.bucket && selection.contains(of_stream.key.name.as_str())
            };
            if selections.iter().any(is_selected) {
                bytes += add(&mut selected.streams, &mut runs, of_stream, change.entry.time);
            }
        }
        Some(selected)
    }

    /// The first position from `wanted` on after which no change of these selections was erased.
    pub(crate) fn after_erased(&self, wanted: CommitPosition, selections: &[Selection]) -> CommitPosition {
        let sieve = Sieve::new(selections);
        let is_missed =
            |change: &&Change| matches!(&change.subject, Subject::Erased(erased) if sieve.may_contain(erased));
        self.later(&wanted).rfind(is_missed).map_or(wanted, |change| change.entry)
    }

    /// The changes after a position.
    fn later(&self, after: &CommitPosition) -> impl DoubleEndedIterator<Item = &Change> + use<'_> {
        let is_before = |change: &Change| match after.index {
            0 => change.entry.time < after.time,
            index => change.entry.index <= index,
        };
        self.changes.range(self.changes.partition_point(is_before)..)
    }
}

/// Adds a change to the other ones of its stream. `runs` has the place of the last ones. Returns the size of the record.
fn add(
    streams: &mut Vec<StreamChanges>,
    runs: &mut HashMap<StreamId, usize>,
    change: &StreamChange,
    time: Millis,
) -> u64 {
    let record_end = match change.what {
        What::Appended(_, end) => end,
        What::Event(_) => Offset::ZERO,
    };
    let has_room =
        |run: &StreamChanges| run.records.is_empty() || record_end.0.saturating_sub(run.start.0) <= RUN_BYTES;
    // What follows a deletion belongs to the undeleted stream.
    let continues = |run: &StreamChanges| has_room(run) && run.deleted.is_none();
    let place = runs.get(&change.stream).copied().filter(|place| continues(&streams[*place]));
    let place = place.unwrap_or_else(|| {
        streams.push(StreamChanges::new(change.key.clone(), change.stream));
        runs.insert(change.stream, streams.len() - 1);
        streams.len() - 1
    });
    let run = &mut streams[place];
    match change.what {
        What::Appended(at, end) => {
            if run.records.is_empty() {
                run.start = at;
            }
            run.records.push((end, time));
            return end.0 - at.0;
        }
        What::Event(StreamEvent::Created(at)) => run.created = Some(at),
        What::Event(StreamEvent::Attributes) => run.has_new_attributes = true,
        What::Event(StreamEvent::Retention) => run.has_new_limits = true,
        What::Event(StreamEvent::Trimmed(to)) => run.trimmed = Some(to),
        What::Event(StreamEvent::Closed(at)) => run.closed = Some(at),
        What::Event(StreamEvent::Deleted(at)) => run.deleted = Some(at),
    }
    0
}

impl StreamChanges {
    /// Removes the records before `earliest`. The reader learns of the trim at once, so that it sees no silent gap.
    pub(crate) fn trim(&mut self, earliest: ClientOffset) {
        if !self.records.is_empty() && self.start < earliest.at {
            (self.start, self.trimmed) = (earliest.at, Some(earliest));
            self.records.retain(|(end, _)| *end > earliest.at);
        }
    }

    /// A lineage for a stream that has ended meanwhile. It shows the offsets of these events as the stream did, because
    /// clients recognise a repeated event by its offset.
    pub(crate) fn lineage_of_events(&self) -> Lineage {
        let offsets = [self.created, self.trimmed, self.closed, self.deleted].into_iter().flatten();
        let mut parts: Vec<_> =
            offsets.map(|offset| Inherited { end: offset.at.bytes(), check: offset.check }).collect();
        parts.sort_by_key(|part| part.end);

        Lineage::new(Check::NONE, parts)
    }

    fn new(key: StreamKey, stream: StreamId) -> StreamChanges {
        StreamChanges {
            key,
            stream,
            created: None,
            has_new_attributes: false,
            has_new_limits: false,
            trimmed: None,
            start: Offset::ZERO,
            records: Vec::new(),
            closed: None,
            deleted: None,
        }
    }
}

#[cfg(test)]
mod tests;

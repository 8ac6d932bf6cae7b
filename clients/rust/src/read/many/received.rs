//! Recognises the events that a server repeats after a reconnect, and the messages that follow a gap.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::SystemTime;

use super::gaps::{Gaps, OpenGaps};
use super::marks::{Change, Kind, Marks};
use super::resume::ResumePoint;
use crate::{Event, EventData, Offset};

/// Streams that are remembered. With more, the half with the oldest messages is forgotten.
const STREAMS_MAX: usize = 100_000;

#[derive(Default)]
pub(super) struct Received {
    /// The end and the time of the last message of each stream. Those from a stored position have no time.
    last: BTreeMap<String, (Offset, Option<SystemTime>)>,
    gaps: Gaps,
    /// The marks of the events after the last id.
    marks: Marks,
    /// Those that have changed since the last [`ResumePoint`].
    changed: Marks,
    /// Whether an id has arrived since then.
    has_new_id: bool,
    /// The marks of earlier connections that this one has not repeated yet.
    awaited: Marks,
}

impl Received {
    pub(super) fn new(marks: Marks, gaps: OpenGaps) -> Received {
        let last = marks.ends.iter().filter_map(|(stream, end)| Some((stream.clone(), (end.clone()?, None)))).collect();
        Received { last, gaps: Gaps::new(gaps), marks, ..Received::default() }
    }

    /// The place of the newest event. `after` is the last id.
    pub(super) fn place(&mut self, after: Option<String>) -> ResumePoint {
        ResumePoint {
            after,
            has_new_id: take(&mut self.has_new_id),
            marks: take(&mut self.changed),
            gaps: self.gaps.take_update(),
        }
    }

    pub(super) fn reconnect(&mut self) {
        self.awaited = self.marks.clone();
        self.awaited.ends.retain(|_, end| end.is_some());
    }

    /// An id covers the events of its connection. Those of other groups may still be repeated after it.
    pub(super) fn pass_id(&mut self) {
        self.marks = self.awaited.clone();
        self.changed = self.awaited.clone();
        self.has_new_id = true;
    }

    pub(super) fn end_repeats(&mut self) {
        self.awaited = Marks::default();
    }

    /// Returns whether a message is new. One with an old offset and a later time is of a new stream with the same name.
    pub(super) fn add(&mut self, message: &Event) -> bool {
        if self.awaited.deletion(&message.stream).is_some_and(|end| message.next <= *end) {
            return false;
        }
        let last = self.last.get(&*message.stream);
        let is_new = last.is_none_or(|(end, time)| message.next > *end || (time.is_some() && message.time > *time));
        if is_new || last.is_some_and(|(end, _)| message.next == *end) {
            self.awaited.ends.remove(&*message.stream);
        }
        if !is_new {
            return false;
        }
        self.mark_end(&message.stream, Some(message.next.clone()));
        if self.last.len() >= STREAMS_MAX {
            let mut times: Vec<_> = self.last.values().map(|(_, time)| *time).collect();
            let median = *times.select_nth_unstable(STREAMS_MAX / 2).1;
            self.last.retain(|_, (_, time)| *time > median);
        }
        self.last.insert(message.stream.to_string(), (message.next.clone(), message.time));
        true
    }

    /// Marks a new message if it is the first one after messages that were trimmed before they arrived.
    pub(super) fn marked(&mut self, message: Event, is_filtered: bool) -> Event {
        let gap_end = self.gaps.close(&message.stream);
        let after_trim = gap_end.is_some_and(|end| is_filtered || message.offset <= end);
        Event { after_trim, ..message }
    }

    /// Returns whether a change is new. Of the changes that the program does not want, only deletions need a mark.
    pub(super) fn change(&mut self, change: &Event, is_wanted: bool) -> bool {
        let stream = &*change.stream;
        let kind = match change.data {
            EventData::Created => Kind::Created,
            EventData::Closed => Kind::Closed,
            EventData::Deleted => Kind::Deleted,
            EventData::Trimmed => Kind::Trimmed,
            // Deletions are unknown, so an offset without a time proves nothing.
            EventData::Skipped => {
                self.last.retain(|_, (_, time)| time.is_some());
                self.end_repeats();
                return true;
            }
            _ => return true,
        };
        if kind != Kind::Trimmed {
            self.gaps.close(stream);
        } else if self.last.get(stream).is_none_or(|(end, _)| *end < change.offset) {
            self.gaps.open(stream, &change.offset);
        }
        let change = Change { kind, offset: change.offset.clone() };
        if self.awaited.remove_change(stream, &change) {
            return false;
        }
        if kind == Kind::Deleted {
            self.last.remove(stream);
            self.awaited.ends.remove(stream);
            self.mark_end(stream, None);
        }
        if kind == Kind::Deleted || is_wanted {
            let changes = self.marks.changes.entry(stream.to_owned()).or_default();
            changes.push(change);
            self.changed.changes.insert(stream.to_owned(), changes.clone());
        }
        true
    }

    fn mark_end(&mut self, stream: &str, end: Option<Offset>) {
        self.changed.ends.insert(stream.to_owned(), end.clone());
        self.marks.ends.insert(stream.to_owned(), end);
    }
}

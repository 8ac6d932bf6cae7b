//! Recognises the events that a server repeats after a reconnect, and the messages that follow a gap.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::SystemTime;

use super::Place;
use super::resume::Marks;
use crate::{Event, EventData, Offset};

/// Streams that are remembered. With more, the half with the oldest messages is forgotten.
const STREAMS_MAX: usize = 100_000;

#[derive(Default)]
pub(super) struct Received {
    /// The end and the time of the last message of each stream. Those from a stored position have no time.
    last: BTreeMap<String, (Offset, Option<SystemTime>)>,
    /// Where streams begin that were trimmed beyond their last message.
    gaps: BTreeMap<String, Offset>,
    /// The marks of the events after the last id.
    marks: Marks,
    /// Those that have changed since the last [`Place`].
    changed: Marks,
    /// Whether an id has arrived since then.
    has_new_id: bool,
    /// The marks of earlier connections that this one has not repeated yet.
    awaited: Marks,
}

impl Received {
    pub(super) fn new(marks: Marks) -> Received {
        let last = marks.iter().map(|(stream, end)| (stream.clone(), (Offset::from(&**end), None))).collect();
        Received { last, marks, ..Received::default() }
    }

    /// The place of the newest event. `after` is the last id.
    pub(super) fn place(&mut self, after: Option<String>) -> Place {
        Place::Together { after, has_new_id: take(&mut self.has_new_id), marks: take(&mut self.changed) }
    }

    pub(super) fn reconnect(&mut self) {
        self.awaited = self.marks.clone();
        self.awaited.retain(|_, mark| !mark.is_empty());
    }

    /// An id covers the events of its connection. Those of other groups may still be repeated after it.
    pub(super) fn pass_id(&mut self) {
        (self.marks, self.changed, self.has_new_id) = (self.awaited.clone(), self.awaited.clone(), true);
    }

    pub(super) fn end_repeats(&mut self) {
        self.awaited.clear();
    }

    /// Returns whether a message is new. One with an old offset and a later time is of a new stream with the same name.
    pub(super) fn add(&mut self, message: &Event) -> bool {
        if self.awaited_deletion(&message.stream).is_some_and(|end| message.next <= end) {
            return false;
        }
        let last = self.last.get(&*message.stream);
        let is_new = last.is_none_or(|(end, time)| message.next > *end || (time.is_some() && message.time > *time));
        if is_new || last.is_some_and(|(end, _)| message.next == *end) {
            self.awaited.remove(&*message.stream);
        }
        if !is_new {
            return false;
        }
        self.mark(message.stream.to_string(), message.next.to_string());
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
        let after_trim =
            self.gaps.remove(&*message.stream).is_some_and(|begins| is_filtered || begins == message.offset);
        Event { after_trim, ..message }
    }

    /// Returns whether a change is new. Of the changes that the program does not want, only deletions need a mark.
    pub(super) fn change(&mut self, change: &Event, is_wanted: bool) -> bool {
        let stream = &*change.stream;
        let kind = match change.data {
            EventData::Created => "created",
            EventData::Closed => "closed",
            EventData::Deleted => {
                self.gaps.remove(stream);
                "deleted"
            }
            EventData::Trimmed => {
                self.trim(stream, &change.offset);
                "trimmed"
            }
            // Deletions are unknown, so an offset without a time proves nothing.
            EventData::Skipped => {
                self.last.retain(|_, (_, time)| time.is_some());
                self.end_repeats();
                return true;
            }
            _ => return true,
        };
        let (key, mark) = (format!("\n{stream}"), format!("{kind} {};", change.offset));
        if let Some(awaited) = self.awaited.get_mut(&key).filter(|awaited| awaited.contains(&mark)) {
            *awaited = awaited.replacen(&mark, "", 1);
            if awaited.is_empty() {
                self.awaited.remove(&key);
            }
            return false;
        }
        let is_deletion = matches!(change.data, EventData::Deleted);
        if is_deletion {
            self.last.remove(stream);
            self.awaited.remove(stream);
            self.mark(stream.to_owned(), String::new());
        }
        if is_deletion || is_wanted {
            let earlier = self.marks.remove(&key).unwrap_or_default();
            self.mark(key, earlier + &mark);
        }
        true
    }

    fn trim(&mut self, stream: &str, earliest: &Offset) {
        if self.last.get(stream).is_none_or(|(end, _)| end < earliest) {
            if self.gaps.len() >= STREAMS_MAX {
                self.gaps.pop_first();
            }
            self.gaps.insert(stream.to_owned(), earliest.clone());
        }
    }

    /// Where a stream ended whose deletion the server has yet to repeat.
    fn awaited_deletion(&self, stream: &str) -> Option<Offset> {
        let changes = self.awaited.get(&format!("\n{stream}"))?;
        changes.split(';').find_map(|change| change.strip_prefix("deleted ")).map(Offset::from)
    }

    fn mark(&mut self, key: String, mark: String) {
        self.changed.insert(key.clone(), mark.clone());
        self.marks.insert(key, mark);
    }
}

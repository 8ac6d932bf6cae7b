//! Recognises the messages that a server repeats after a reconnect, and those that follow a gap.

use std::collections::BTreeMap;
use std::time::SystemTime;

use crate::{Event, EventData, Offset};

/// Streams that are remembered. With more, the half with the oldest messages is forgotten.
const STREAMS_MAX: usize = 100_000;

pub(super) struct Received {
    /// The end and the time of the last message of each stream. Those from a stored position have no time.
    last: BTreeMap<String, (Offset, Option<SystemTime>)>,
    /// Where streams begin that were trimmed beyond their last message.
    gaps: BTreeMap<String, Offset>,
}

impl Received {
    pub(super) fn new(ends: BTreeMap<String, Offset>) -> Received {
        Received { last: ends.into_iter().map(|(stream, end)| (stream, (end, None))).collect(), gaps: BTreeMap::new() }
    }

    /// Adds a message, unless it is repeated. One with an old offset and a later time is of a new stream with the same name.
    pub(super) fn add(&mut self, message: &Event) -> bool {
        let last = self.last.get(&*message.stream);
        if last.is_some_and(|(end, time)| message.next <= *end && (time.is_none() || message.time <= *time)) {
            return false;
        }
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

    /// Notes a gap, and forgets what a change makes invalid.
    pub(super) fn change(&mut self, change: &Event) {
        match change.data {
            EventData::Deleted => {
                self.last.remove(&*change.stream);
                self.gaps.remove(&*change.stream);
            }
            EventData::Trimmed if self.last.get(&*change.stream).is_none_or(|(end, _)| *end < change.offset) => {
                if self.gaps.len() >= STREAMS_MAX {
                    self.gaps.pop_first();
                }
                self.gaps.insert(change.stream.to_string(), change.offset.clone());
            }
            // Deletions are unknown, so an offset without a time proves nothing.
            EventData::Skipped => self.last.retain(|_, (_, time)| time.is_some()),
            _ => {}
        }
    }
}

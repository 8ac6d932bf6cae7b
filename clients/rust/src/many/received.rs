//! Recognises the messages that a server repeats after a reconnect.

use std::collections::BTreeMap;
use std::time::SystemTime;

use crate::{Event, EventData, Offset};

/// Streams that are remembered. With more, the half with the oldest messages is forgotten.
const STREAMS_MAX: usize = 100_000;

/// The end and the time of the last message of each stream. Those from a stored position have no time.
pub(super) struct Received(BTreeMap<String, (Offset, Option<SystemTime>)>);

impl Received {
    pub(super) fn new(ends: BTreeMap<String, Offset>) -> Received {
        Received(ends.into_iter().map(|(stream, end)| (stream, (end, None))).collect())
    }

    /// Adds a message, unless it is repeated. One with an old offset and a later time is of a new stream with the same name.
    pub(super) fn add(&mut self, message: &Event) -> bool {
        let last = self.0.get(&*message.stream);
        if last.is_some_and(|(end, time)| message.next <= *end && (time.is_none() || message.time <= *time)) {
            return false;
        }
        if self.0.len() >= STREAMS_MAX {
            let mut times: Vec<_> = self.0.values().map(|(_, time)| *time).collect();
            let median = *times.select_nth_unstable(STREAMS_MAX / 2).1;
            self.0.retain(|_, (_, time)| *time > median);
        }
        self.0.insert(message.stream.to_string(), (message.next.clone(), message.time));
        true
    }

    /// Forgets what a change makes invalid.
    pub(super) fn change(&mut self, change: &Event) {
        match change.data {
            EventData::Deleted => drop(self.0.remove(&*change.stream)),
            // Deletions are unknown, so an offset without a time proves nothing.
            EventData::Skipped => self.0.retain(|_, (_, time)| time.is_some()),
            _ => {}
        }
    }
}

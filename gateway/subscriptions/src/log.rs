//! Adds up the records of a log, page by page, and knows which of them are still needed.
//!
//! A log begins with its *base*: a whole state, or a snapshot in several records. Decisions go on between the records
//! of a snapshot, which has the state at its first record:
//!
//! ```text
//! ... earlier records | begin | part | decision | part | decision | end | decision ...
//!                     ^ trimmed here, after the end
//! ```
//!
//! A reader that has the state skips the snapshot, so an unfinished one changes nothing. A reader that begins at it puts
//! the parts together, and then applies the decisions that it has passed.

use ursula_common::{Offset, json};

use crate::event::{Event, decode_one};
use crate::state::State;

const PART_PREFIX: &[u8] = br#"{"snapshot_part":"#;

/// A log, as far as it was read.
#[derive(Debug, Clone, Default)]
pub struct Log {
    /// `None` until the base is complete.
    state: Option<State>,
    /// The offset after the last record.
    at: Offset,
    base: Snapshot,
    /// The snapshot that has begun last, while it has no end.
    unfinished: Option<Snapshot>,
    /// Whether the last record is a [request](Event::request_to_wait).
    ends_with_request: bool,
    /// Without a state: the snapshot so far, and the decisions since its first record.
    assembly: Option<(State, Vec<Event>)>,
}

/// Where a state is in the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// Where its first record begins.
    pub from: Offset,
    /// It has all changes before this offset, and none after it.
    pub covers: Offset,
    /// The size of its records.
    pub bytes: u64,
    /// The number of its parts.
    pub parts: u64,
}

/// The records are of a later version, or damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unreadable;

impl Log {
    /// The state after the last record.
    pub fn state(&self) -> Option<&State> {
        self.state.as_ref()
    }

    /// The offset after the last record.
    pub fn at(&self) -> Offset {
        self.at
    }

    /// The last complete state. The records before it can be trimmed.
    pub fn base(&self) -> Snapshot {
        self.base
    }

    /// The only snapshot that may get further records.
    pub fn unfinished(&self) -> Option<Snapshot> {
        self.unfinished
    }

    /// Whether a gateway has [asked](Event::request_to_wait) to append the next record.
    pub fn ends_with_request(&self) -> bool {
        self.ends_with_request
    }

    /// The size of the records that a new base would replace, without the present one.
    pub fn bytes_after_base(&self) -> u64 {
        self.at.0.saturating_sub(self.base.from.0 + self.base.bytes)
    }

    /// Adds stored records that begin at an offset.
    ///
    /// # Errors
    /// [`Unreadable`]. The log must then be dropped.
    pub fn read(&mut self, from: Offset, stored: &[u8]) -> Result<(), Unreadable> {
        self.at = from;

        for message in json::messages(stored) {
            let bytes = message.len() as u64 + 1;
            self.ends_with_request = false;

            if self.state.is_some() && message.starts_with(PART_PREFIX) {
                self.count_part(bytes);
            } else if let Some(event) = decode_one(message).map_err(|_| Unreadable)? {
                self.ends_with_request = event == Event::request_to_wait();
                self.add(event, bytes)?;
            }

            self.at.0 += bytes;
        }

        self.at = Offset(from.0 + stored.len() as u64);
        Ok(())
    }

    /// The log after the records of a decision, which end at an offset and lead to this state.
    #[must_use]
    pub fn after_decision(&self, state: State, events: &[Event], end: Offset) -> Log {
        let mut log = Log { state: Some(state), at: end, ends_with_request: false, assembly: None, ..*self };

        if events.iter().any(|event| event.state().is_some()) {
            log.base = Snapshot { from: self.at, covers: end, bytes: end.0 - self.at.0, parts: 0 };
            log.unfinished = None;
        }

        log
    }

    fn add(&mut self, event: Event, bytes: u64) -> Result<(), Unreadable> {
        let record = Snapshot { from: self.at, covers: Offset(self.at.0 + bytes), bytes, parts: 0 };

        if let Some(state) = event.state() {
            *self = Log { state: Some(state.clone()), at: self.at, base: record, ..Log::default() };
            return Ok(());
        }

        match event {
            Event::SnapshotBegin(head) => {
                self.unfinished = Some(record);
                if self.state.is_none() {
                    self.assembly = Some((*head, Vec::new()));
                }
            }
            Event::SnapshotPart(part) => {
                self.count_part(bytes);
                if let Some((state, _)) = &mut self.assembly {
                    state.add_part(part);
                }
            }
            Event::SnapshotEnd { parts } => self.end_snapshot(parts, bytes)?,
            decision => match (&mut self.state, &mut self.assembly) {
                (Some(state), _) => state.apply(decision),
                (None, Some((_, decisions))) => decisions.push(decision),
                // A trim ends at the start of an append, which may have records before its whole state.
                (None, None) => {}
            },
        }

        Ok(())
    }

    fn count_part(&mut self, bytes: u64) {
        if let Some(snapshot) = &mut self.unfinished {
            snapshot.bytes += bytes;
            snapshot.parts += 1;
        }
    }

    fn end_snapshot(&mut self, parts: u64, bytes: u64) -> Result<(), Unreadable> {
        let snapshot = self.unfinished.take().filter(|snapshot| snapshot.parts == parts).ok_or(Unreadable)?;
        self.base = Snapshot { bytes: snapshot.bytes + bytes, ..snapshot };

        if let Some((state, decisions)) = self.assembly.take() {
            self.state = State::fold(Some(state), decisions);
        }

        Ok(())
    }
}

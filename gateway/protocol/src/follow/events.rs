//! The events of a connection that follows many streams. Each names its stream.
//!
//! An event here ends without an empty line: the last one of a piece gets the position of the client as its id, and the
//! others none, so that a client never resumes between changes that were made together. The events of a piece can be a hundred
//! times as large as its changes, so they are made in parts.

use std::collections::VecDeque;
use std::fmt::Write;

use bytes::Bytes;
use ursula_common::work::{Meter, SLICE};
use ursula_common::{Attributes, ClientOffset};

use crate::content::DataKind;
use crate::records::{self, Items, quoted};
use crate::{Filter, sse};

/// The types of events that only these connections have.
pub const FOLLOW_EVENTS: [&str; 6] = ["created", "attributes", "trimmed", "closed", "deleted", "skipped"];

/// A part ends with the event that reaches this size,
const PART_BYTES: usize = 64 << 10;
/// or with the message that reaches this [work](ursula_common::work).
const PART_WORK: usize = 128 * SLICE;

/// Which events a connection has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct EventChoice {
    /// Selects the `data` events.
    pub filter: Filter,
    /// Whether there are `attributes` events.
    pub has_attributes: bool,
    /// Whether there are no `data` events.
    pub omits_data: bool,
}

/// What happened to one stream, in the order of the fields.
#[derive(Debug, Clone, Default)]
pub struct StreamChange {
    /// The name of the stream.
    pub stream: String,
    /// Whether records are left out, because their stored bytes are damaged.
    pub is_damaged: bool,
    /// Whether an operator has accepted the loss of those records.
    pub is_lost: bool,
    /// Where the own records of the new stream begin.
    pub created: Option<ClientOffset>,
    /// Its attributes, if they may be new.
    pub attributes: Option<Attributes>,
    /// Where the stream begins now.
    pub trimmed: Option<ClientOffset>,
    /// New records, and their form.
    pub records: Option<(DataKind, Items)>,
    /// The final offset of the stream.
    pub closed: Option<ClientOffset>,
    /// The final offset of the deleted stream.
    pub deleted: Option<ClientOffset>,
}

/// Changes whose events are still to be made.
#[derive(Debug, Clone, Default)]
pub struct Unframed {
    changes: VecDeque<StreamChange>,
    /// Whether the first change has had the events that come before its records.
    has_begun: bool,
}

impl Unframed {
    /// Whether all events are made.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// The size of the records that are left.
    pub fn stored_bytes(&self) -> usize {
        self.changes.iter().filter_map(|change| change.records.as_ref()).map(|(_, items)| items.stored().len()).sum()
    }
}

impl FromIterator<StreamChange> for Unframed {
    fn from_iter<I: IntoIterator<Item = StreamChange>>(changes: I) -> Unframed {
        Unframed { changes: changes.into_iter().collect(), has_begun: false }
    }
}

/// Why a client cannot learn of some changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Skipped {
    /// The position of the client is damaged, or belongs to another bucket or cluster.
    UnknownPosition,
    /// The position is so old that only the streams themselves tell what has changed.
    Removals,
}

/// Events of a connection, without the end of the last one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Events(String);

impl Events {
    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Their size.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Adds other events.
    pub fn extend(&mut self, other: &Events) {
        if !other.is_empty() {
            self.begin();
            self.0.push_str(&other.0);
        }
    }

    /// Adds the next part of the chosen events, in [slices](ursula_common::work). A part can end within a record, and with a filter
    /// it can be empty.
    pub async fn add_part(&mut self, unframed: &mut Unframed, choice: &EventChoice) {
        let (mut meter, bytes_max) = (Meter::default(), self.len() + PART_BYTES);
        let is_full = |events: &Events, meter: &Meter| events.len() >= bytes_max || meter.used() >= PART_WORK;

        while let Some(change) = unframed.changes.front_mut().filter(|_| !is_full(self, &meter)) {
            if !std::mem::replace(&mut unframed.has_begun, true) {
                self.open_change(change, choice, &mut meter).await;
            }

            if let Some((kind, items)) = change.records.as_mut().filter(|_| !choice.omits_data) {
                while let Some(item) = items.next() {
                    if choice.filter.matches(*kind, &item.data, &mut meter).await {
                        meter.spend(records::EVENT_WORK + item.data.len()).await;
                        self.data(&records::object(*kind, item, Some(&change.stream)));
                    }
                    if is_full(self, &meter) && !items.is_done() {
                        return;
                    }
                }
            }

            self.report("closed", &change.stream, change.closed);
            self.report("deleted", &change.stream, change.deleted);
            unframed.changes.pop_front();
            unframed.has_begun = false;
        }
    }

    /// Adds the event that the client has everything.
    pub fn up_to_date(&mut self) {
        self.begin();
        self.0.push_str("event: control\ndata:{\"upToDate\":true}\n");
    }

    /// Adds the event that some changes are missing.
    pub fn skip(&mut self, skipped: Skipped) {
        let (code, message) = match skipped {
            Skipped::UnknownPosition => (
                "unknown_position",
                "the position belongs to another bucket or server: changes before this event are missing, so read the \
                 streams again",
            ),
            Skipped::Removals => (
                "old_position",
                "deleted and trimmed streams are not reported for the time before this event: list the streams to find \
                 deleted ones",
            ),
        };
        self.begin();
        writeln!(self.0, "event: skipped\ndata:{{\"code\":\"{code}\",\"message\":\"{message}\"}}")
            .expect("a string takes all");
    }

    /// The bytes to send. `position` is where the client resumes after them.
    pub fn finish(mut self, position: Option<&str>) -> Bytes {
        if let Some(position) = position {
            writeln!(self.0, "id:{position}").expect("a string takes all");
        }
        self.0.push('\n');
        self.0.into()
    }

    /// The events of `finished` with another position. `length` is their [size](Events::len) before they were finished.
    pub fn refinish(finished: &[u8], length: usize, position: Option<&str>) -> Bytes {
        [&finished[..length], &Events::default().finish(position)].concat().into()
    }

    /// Adds the events that come before the records of a change. Drops the records if none of them can match.
    async fn open_change(&mut self, change: &mut StreamChange, choice: &EventChoice, meter: &mut Meter) {
        let stream = change.stream.as_str();
        if change.is_damaged {
            self.skip_damaged(stream, change.is_lost);
        }
        self.report("created", stream, change.created);
        if let Some(attributes) = change.attributes.as_ref().filter(|_| choice.has_attributes) {
            self.begin();
            let (stream, attributes) = (quoted(stream), sse::escape_separators(attributes.as_str().into()));
            writeln!(self.0, "event: attributes\ndata:{{\"stream\":{stream},\"attributes\":{attributes}}}")
                .expect("a string takes all");
        }
        self.report("trimmed", stream, change.trimmed);

        if let Some((kind, items)) = &change.records
            && !choice.filter.may_match(*kind, items.stored(), meter).await
        {
            change.records = None;
        }
    }

    fn data(&mut self, object: &str) {
        self.begin();
        self.0.push_str("event: data\ndata:");
        sse::push_messages(&mut self.0, object);
        self.0.push('\n');
    }

    fn skip_damaged(&mut self, stream: &str, is_lost: bool) {
        let lost = if is_lost { r#","lost":true"# } else { "" };
        let message =
            quoted(&format!("records of {stream} are damaged and were left out: a read of the stream says which"));
        self.begin();
        let stream = quoted(stream);
        writeln!(
            self.0,
            "event: skipped\ndata:{{\"code\":\"history_damaged\",\"message\":{message},\"stream\":{stream}{lost}}}"
        )
        .expect("a string takes all");
    }

    fn report(&mut self, event: &str, stream: &str, at: Option<ClientOffset>) {
        let Some(at) = at else { return };
        self.begin();
        writeln!(self.0, "event: {event}\ndata:{{\"stream\":{},\"offset\":\"{at}\"}}", quoted(stream))
            .expect("a string takes all");
    }

    /// Ends the event before.
    fn begin(&mut self) {
        if !self.0.is_empty() {
            self.0.push('\n');
        }
    }
}

#[cfg(test)]
mod tests;

//! The events of a connection that follows many streams. Each names its stream.
//!
//! An event here ends without an empty line: the last one of a piece gets the position of the client as its id, and the
//! others none, so that a client never resumes between changes that were made together.

use std::fmt::Write;

use bytes::Bytes;
use ursula_common::work::Meter;
use ursula_common::{Attributes, Offset};

use crate::content::DataKind;
use crate::records::{self, Items, quoted};
use crate::{Filter, sse};

/// The types of events that only these connections have.
pub const FOLLOW_EVENTS: [&str; 6] = ["created", "attributes", "trimmed", "closed", "deleted", "skipped"];

/// Which events a connection has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct EventChoice {
    /// Selects the `data` events.
    pub filter: Filter,
    /// Whether there are `attributes` events.
    pub has_attributes: bool,
}

/// What happened to one stream, in the order of the fields.
#[derive(Debug)]
pub struct StreamChange {
    /// The name of the stream.
    pub stream: String,
    /// Where the own records of the new stream begin.
    pub created: Option<Offset>,
    /// Its attributes, if they may be new.
    pub attributes: Option<Attributes>,
    /// Where the stream begins now.
    pub trimmed: Option<Offset>,
    /// New records, and their form.
    pub records: Option<(DataKind, Items)>,
    /// The final offset of the stream.
    pub closed: Option<Offset>,
    /// The final offset of the deleted stream.
    pub deleted: Option<Offset>,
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

    /// Adds the chosen events of a stream, in [slices](ursula_common::work).
    pub async fn add(&mut self, change: StreamChange, choice: &EventChoice) {
        let StreamChange { stream, created, attributes, trimmed, records, closed, deleted } = change;
        let (stream, mut meter) = (stream.as_str(), Meter::default());
        self.report("created", stream, created);
        if let Some(attributes) = attributes.filter(|_| choice.has_attributes) {
            self.begin();
            let (stream, attributes) = (quoted(stream), sse::escape_separators(attributes.as_str().into()));
            writeln!(self.0, "event: attributes\ndata:{{\"stream\":{stream},\"attributes\":{attributes}}}")
                .expect("a string takes all");
        }
        self.report("trimmed", stream, trimmed);
        if let Some((kind, items)) = records
            && choice.filter.may_match(kind, items.stored(), &mut meter).await
        {
            for item in items {
                if !choice.filter.matches(kind, &item.data, &mut meter).await {
                    continue;
                }
                meter.spend(records::EVENT_WORK + item.data.len()).await;
                self.begin();
                self.0.push_str("event: data\ndata:");
                sse::push_messages(&mut self.0, &records::object(kind, item, Some(stream)));
                self.0.push('\n');
            }
        }
        self.report("closed", stream, closed);
        self.report("deleted", stream, deleted);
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

    /// Adds the event that records of a stream are left out, because their stored bytes are damaged.
    pub fn skip_damaged(&mut self, stream: &str) {
        let message =
            quoted(&format!("records of {stream} are damaged and were left out: a read of the stream says which"));
        self.begin();
        let stream = quoted(stream);
        writeln!(
            self.0,
            "event: skipped\ndata:{{\"code\":\"history_damaged\",\"message\":{message},\"stream\":{stream}}}"
        )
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

    fn report(&mut self, event: &str, stream: &str, at: Option<Offset>) {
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

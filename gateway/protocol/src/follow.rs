//! GET of a bucket with `live=sse`: one connection follows many streams.

pub mod events;
mod position;

use http::HeaderMap;
use ursula_common::limits::SELECTED_MAX;
use ursula_common::selection::Part;
use ursula_common::{BucketName, Millis, Selection, StreamName};

use crate::headers::{self, LAST_EVENT_ID};
use crate::query::invalid;
use crate::read::{self, Reconnect};
use crate::{Filter, ProtocolError, at, query, sse};
use events::EventChoice;
pub use position::{FollowPosition, Origin, SearchProgress};

/// The head of a request that follows many streams.
#[derive(Debug, Clone, PartialEq)]
pub struct FollowParts {
    /// The streams.
    pub selection: Selection,
    /// Their events.
    pub choice: EventChoice,
    /// Where the events begin.
    pub from: FollowFrom,
    /// Whether the client reconnects.
    pub reconnect: Reconnect,
    /// Whether the client of an event stream wants announced heartbeats.
    pub heartbeat: Option<sse::Heartbeat>,
}

/// Where the events begin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FollowFrom {
    /// With new changes.
    Now,
    /// With the beginning of each stream.
    Start,
    /// With the first change at or after this time.
    Time(Millis),
    /// After the event with this id; see [`FollowPosition::parse`].
    Event(String),
}

impl FollowParts {
    /// Whether the client names all streams, so that it learns no names.
    pub fn is_by_name(&self) -> bool {
        self.selection.parts().iter().all(|part| part.is_name)
    }

    /// Parses a query that has `live`.
    pub(crate) fn parse(bucket: BucketName, text: Option<&str>, headers: &HeaderMap) -> Result<Self, ProtocolError> {
        let (mut parts, mut from, mut last_event) = (Vec::new(), None, None);
        for (name, value) in query::pairs(text) {
            match name {
                "live" if value == "sse" => {}
                "live" => return Err(invalid("live", "must be sse: a long poll waits for a single stream")),
                "after" | "at" if from.is_some() => {
                    return Err(invalid("after", "must be given only once, and not together with at"));
                }
                "after" if value == "start" => from = Some(FollowFrom::Start),
                "after" => from = Some(FollowFrom::Event(value.into_owned())),
                "at" => from = Some(FollowFrom::Time(at::parse(&value)?)),
                "stream" => parts.push(Part::name(StreamName::parse(&value)?.as_str())),
                "prefix" => parts.push(Part::prefix(value)),
                "limit" | "last" | "before" | "until" => {
                    return Err(invalid(name, "cannot be used while many streams are followed"));
                }
                "offset" => return Err(invalid("offset", "belongs to a single stream: use after or at")),
                query::LAST_EVENT_ID if !value.is_empty() => last_event = Some(value.into_owned()),
                _ => {}
            }
        }
        if parts.len() > SELECTED_MAX {
            return Err(invalid("stream", "must be given at most 4096 times: use a prefix"));
        }
        if parts.is_empty() {
            parts.push(Part::prefix(""));
        }
        // A browser that reconnects repeats its first URL and adds the header, or a polyfill adds a parameter.
        let header = headers::single(headers, LAST_EVENT_ID)?.filter(|seen| !seen.is_empty());
        let mut reconnect = Reconnect::No;
        match header.or(last_event.as_deref()) {
            None => {}
            Some(sse::END_ID) => reconnect = Reconnect::AfterEnd { is_polyfill: header.is_none() },
            Some(seen) => {
                from = Some(FollowFrom::Event(seen.to_owned()));
                reconnect = match read::accepts_events(headers) {
                    true => Reconnect::EventSourceClient,
                    false => Reconnect::FetchClient,
                };
            }
        }
        let selection = Selection::new(bucket, parts);
        let choice = EventChoice { filter: Filter::parse(text)?, has_attributes: query::flag(text, "attributes")? };
        let heartbeat = sse::Heartbeat::parse(text)?;
        Ok(FollowParts { selection, choice, from: from.unwrap_or(FollowFrom::Now), reconnect, heartbeat })
    }
}

#[cfg(test)]
mod tests;

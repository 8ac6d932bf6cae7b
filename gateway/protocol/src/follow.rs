//! A bucket with `live=sse`: one connection follows many streams. A `POST` names them in its body, because proxies refuse long URLs.

pub mod events;
mod position;

use http::{HeaderMap, Method};
use ursula_common::limits::SELECTED_MAX;
use ursula_common::selection::Part;
use ursula_common::{BucketName, Millis, Selection, StreamName};

use crate::headers::{self, LAST_EVENT_ID};
use crate::query::invalid;
use crate::read::{self, Reconnect};
use crate::{Filter, ProtocolError, at, query, sse};
use events::EventChoice;
pub use position::{FollowPosition, Origin, SearchProgress};

/// The most bytes of a body with names.
pub const NAMES_BYTES_MAX: usize = 64 << 10;

/// The head of a request that follows many streams.
#[derive(Debug, Clone, PartialEq)]
pub struct FollowParts {
    /// The streams.
    pub selection: Selection,
    /// Whether the body selects further streams.
    pub takes_body: bool,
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

    /// Adds the streams that a body selects, which has the form of a query.
    ///
    /// # Errors
    /// If it has no names or prefixes, too many, or anything else.
    pub fn select_from(&mut self, body: &[u8]) -> Result<(), ProtocolError> {
        let wrong = || invalid("stream", "and prefix must be the only content of the body, as in stream=a&stream=b");
        let text = str::from_utf8(body).map_err(|_| wrong())?.trim_ascii_end();
        let mut parts = selected(Some(text))?;
        if parts.is_empty() || query::has_other(Some(text), &["stream", "prefix"]) {
            return Err(wrong());
        }

        parts.extend_from_slice(self.selection.parts());
        self.selection = selection(self.selection.bucket().clone(), parts)?;
        Ok(())
    }

    /// Parses a query that has `live`.
    pub(crate) fn parse(
        method: &Method,
        bucket: BucketName,
        text: Option<&str>,
        headers: &HeaderMap,
    ) -> Result<Self, ProtocolError> {
        let (mut from, mut last_event) = (None, None);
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
                "limit" | "last" | "before" | "until" => {
                    return Err(invalid(name, "cannot be used while many streams are followed"));
                }
                "offset" => return Err(invalid("offset", "belongs to a single stream: use after or at")),
                query::LAST_EVENT_ID if !value.is_empty() => last_event = Some(value.into_owned()),
                _ => {}
            }
        }

        let takes_body = method == Method::POST;
        let mut parts = selected(text)?;
        if parts.is_empty() && !takes_body {
            parts.push(Part::prefix(""));
        }
        let selection = selection(bucket, parts)?;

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

        let (filter, has_attributes) = (Filter::parse(text)?, query::flag(text, "attributes")?);
        let omits_data = query::has(text, "data") && !query::flag(text, "data")?;
        let choice = EventChoice { filter, has_attributes, omits_data };
        let heartbeat = sse::Heartbeat::parse(text)?;
        Ok(FollowParts { selection, takes_body, choice, from: from.unwrap_or(FollowFrom::Now), reconnect, heartbeat })
    }
}

/// The names and prefixes of a query.
fn selected(text: Option<&str>) -> Result<Vec<Part>, ProtocolError> {
    let mut parts = Vec::new();
    for (name, value) in query::pairs(text) {
        match name {
            "stream" => parts.push(Part::name(StreamName::parse(&value)?.as_str())),
            "prefix" => parts.push(Part::prefix(value)),
            _ => {}
        }
    }
    Ok(parts)
}

fn selection(bucket: BucketName, parts: Vec<Part>) -> Result<Selection, ProtocolError> {
    if parts.len() > SELECTED_MAX {
        return Err(invalid("stream", "must be given at most 4096 times: use a prefix"));
    }
    Ok(Selection::new(bucket, parts))
}

/// Refuses a body beyond [`NAMES_BYTES_MAX`].
pub fn too_many_names() -> ProtocolError {
    invalid("stream", "must be in a body of at most 64 KiB: use a prefix")
}

#[cfg(test)]
mod tests;

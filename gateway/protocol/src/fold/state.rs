//! Requests for the state of a stream.

use std::fmt;

use http::HeaderMap;
use ursula_common::verb::ReadFrom;
use ursula_common::{Check, ClientOffset, StreamKey};

use crate::headers::{self, LAST_EVENT_ID};
use crate::{IfNoneMatch, ProtocolError, Reconnect, accepts_events, at, query, read, sse};

/// The head of a request for the state of a stream.
#[derive(Debug, Clone, PartialEq)]
pub struct StateParts {
    /// The stream.
    pub key: StreamKey,
    /// The state up to this position or time. [`ReadFrom::Now`] is the tail, [`ReadFrom::Start`] the beginning.
    pub at: ReadFrom,
    /// The check that came with that position.
    pub check: Check,
    /// Whether the response continues with every update.
    pub is_live: bool,
    /// Whether the client reconnects to an event stream.
    pub reconnect: Reconnect,
    /// Whether the client of an event stream wants announced heartbeats.
    pub heartbeat: Option<sse::Heartbeat>,
    /// For a live request: the state that the client has.
    pub seen: Option<StateId>,
    /// For a live request: whether the client applies patches.
    pub accepts_patches: bool,
    /// Whether the client accepts a state that lacks events.
    pub accepts_partial: bool,
    /// The versions that the client has.
    pub if_none_match: IfNoneMatch,
}

impl StateParts {
    /// Parses the query and the headers of a request for the state of `key`.
    ///
    /// # Errors
    /// The first rule that the request breaks.
    pub fn parse(key: StreamKey, text: Option<&str>, headers: &HeaderMap) -> Result<Self, ProtocolError> {
        let invalid = |name, problem| ProtocolError::InvalidQuery { name, problem };
        let (mut from, mut is_live, mut last_event) = (None, false, None);
        let mut accepts_patches = false;
        for (name, value) in query::pairs(text) {
            match name {
                "offset" if from.is_some() => return Err(invalid(name, "must be given only once, and without at")),
                "offset" => from = Some(read::read_from(&value)?),
                "at" if from.is_some() => return Err(invalid(name, "must be given only once, and without offset")),
                "at" => from = Some((ReadFrom::Time(at::parse(&value)?), Check::NONE)),
                "live" if value == "sse" => is_live = true,
                "live" => return Err(invalid(name, "must be sse for a state; omit it for a response without waiting")),
                "patch" if value == "true" || value == "false" => accepts_patches = value == "true",
                "patch" => return Err(invalid(name, "must be true or false")),
                query::LAST_EVENT_ID if !value.is_empty() => last_event = Some(value.into_owned()),
                _ => {}
            }
        }
        if accepts_patches && !is_live {
            return Err(invalid("patch", "needs live=sse"));
        }
        let (mut seen, mut reconnect) = (None, Reconnect::No);
        if is_live {
            seen = match from {
                None | Some((ReadFrom::Now | ReadFrom::Start, _)) => None,
                Some((ReadFrom::At(at), check)) => Some(StateId { at: ClientOffset { at, check }, tag: None }),
                Some((ReadFrom::Time(_), _)) => return Err(invalid("at", "cannot be combined with live")),
            };
            let header = headers::single(headers, LAST_EVENT_ID)?.filter(|seen| !seen.is_empty());
            match header.or(last_event.as_deref()) {
                None => {}
                Some(sse::END_ID) => reconnect = Reconnect::AfterEnd { is_polyfill: header.is_none() },
                Some(text) => {
                    let problem = "must be the id of an event of this state";
                    let wrong = match header {
                        Some(_) => headers::invalid(LAST_EVENT_ID, problem),
                        None => invalid("lastEventId", problem),
                    };
                    // After a `data` event, the client still lacks the `control` event with the rest.
                    seen = Some(StateId::parse(text).ok_or(wrong)?).filter(|seen| seen.tag.is_some());
                    reconnect =
                        if accepts_events(headers) { Reconnect::EventSourceClient } else { Reconnect::FetchClient };
                }
            }
        }
        let (at, check) = from.filter(|_| !is_live).unwrap_or((ReadFrom::Now, Check::NONE));
        let if_none_match = IfNoneMatch::from_headers(headers);
        let heartbeat = if is_live { sse::Heartbeat::parse(text)? } else { None };
        let accepts_partial = query::boolean("partial", query::text(text, "partial")?)?;
        Ok(StateParts {
            key,
            at,
            check,
            is_live,
            reconnect,
            heartbeat,
            seen,
            accepts_patches,
            accepts_partial,
            if_none_match,
        })
    }
}

/// Identifies a state of a stream. Its text is the id of a `control` event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateId {
    /// The state covers the stream up to this offset.
    pub at: ClientOffset,
    /// Tells states with the same offset apart: the tag of the state, and in the lowest bit whether the fold has stopped. `None`
    /// stands for any of them.
    pub tag: Option<u64>,
}

impl StateId {
    /// See [`StateHead::tag`](crate::respond::StateHead::tag).
    pub fn state_tag(self) -> Option<u64> {
        self.tag.map(|tag| tag >> 1)
    }

    fn parse(text: &str) -> Option<StateId> {
        let (at, tag) = text.split_once('~').map_or((text, None), |(at, tag)| (at, Some(tag)));
        let tag = tag.map(|tag| u64::from_str_radix(tag, 16)).transpose().ok()?;
        Some(StateId { at: at.parse().ok()?, tag })
    }
}

impl fmt::Display for StateId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.tag {
            Some(tag) => write!(f, "{}~{tag:016x}", self.at),
            None => self.at.fmt(f),
        }
    }
}

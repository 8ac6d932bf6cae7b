//! GET: read a stream, once or live.
//!
//! A read accepts any offset, and moves it back to the tail or to the start of its message or record. Clients need offsets that
//! the server never returned: the official Yjs layer continues at the tail plus one.

pub(crate) mod page;
pub(crate) mod range;
pub(crate) mod scan;
pub(crate) mod whole;

use http::HeaderMap;
use ursula_common::verb::{ReadFrom, StreamInfo};
use ursula_common::{Check, ClientOffset, Millis, Offset, StreamKey};

use crate::headers::{self, ACCEPT, LAST_EVENT_ID};
use crate::query::{self, invalid};
use crate::{Filter, Format, IfNoneMatch, ProtocolError, at, cursor, sse};

/// The head of a read request.
#[derive(Debug, Clone, PartialEq)]
pub struct ReadParts {
    /// The stream.
    pub key: StreamKey,
    /// Where the read begins.
    pub from: ReadFrom,
    /// The check that came with that position.
    pub check: Check,
    /// How many of the newest messages or records the read begins with. Then `from` is the start.
    pub last: Option<u64>,
    /// Where the read ends, if not at the tail.
    pub until: Option<Until>,
    /// Which messages or records it returns.
    pub filter: Filter,
    /// What the read does at the tail.
    pub live: Live,
    /// The form of the response.
    pub format: Format,
    /// Whether the client takes the bytes of a record after its line, instead of base64 within it.
    pub takes_raw_bytes: bool,
    /// The most messages of a JSON stream, objects of [`Format::Records`], or bytes of any other stream to return.
    pub limit: Option<u64>,
    /// Whether the client reconnects to an event stream.
    pub reconnect: Reconnect,
    /// Whether the client of an event stream wants announced heartbeats.
    pub heartbeat: Option<sse::Heartbeat>,
    /// Whether the response waits until the stream exists.
    pub waits_for_stream: bool,
    /// Whether the read renews the time to live. A reader that waits at the tail does that in any case.
    pub renews_ttl: bool,
    /// The cursor of the client's last response.
    pub cursor: Option<u64>,
    /// The versions that the client has.
    pub if_none_match: IfNoneMatch,
}

/// Where a read ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Until {
    /// At the offset in the parameter of this name.
    Offset(&'static str, ClientOffset),
    /// Before the first record of this time or later.
    Time(Millis),
}

/// What a read does at the tail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Live {
    /// The response ends.
    No,
    /// The response waits for new data, once.
    LongPoll,
    /// The response continues with server-sent events.
    Sse,
}

/// Whether a client reconnects to an event stream, and what kind of client it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reconnect {
    /// It connects for the first time.
    No,
    /// It names the last event that it received, and can read the status of the response.
    FetchClient,
    /// It names the last event that it received, and is an `EventSource`, which shows no status to its program.
    EventSourceClient,
    /// It has received the last event of the stream.
    AfterEnd {
        /// Whether the query says so, not the header.
        is_polyfill: bool,
    },
}

impl ReadParts {
    pub(crate) fn parse(key: StreamKey, text: Option<&str>, headers: &HeaderMap) -> Result<Self, ProtocolError> {
        let mut from = None;
        let mut live = Live::No;
        let mut client_cursor = None;
        let (mut last_event, mut limit, mut waits_for_stream) = (None, None, false);
        let (mut format, mut takes_raw_bytes) = (Format::Content, false);
        for (name, value) in query::pairs(text) {
            match name {
                "offset" if from.is_some() => return Err(invalid("offset", "must be given only once, and without at")),
                "offset" => from = Some(read_from(&value)?),
                "at" if from.is_some() => return Err(invalid("at", "must be given only once, and without offset")),
                "at" => from = Some((ReadFrom::Time(at::parse(&value)?), Check::NONE)),
                "live" => {
                    live = match &*value {
                        "long-poll" => Live::LongPoll,
                        "sse" => Live::Sse,
                        // A response without waiting would make the client poll without a pause.
                        _ => {
                            return Err(invalid(
                                "live",
                                "must be long-poll or sse; omit it for a response without waiting",
                            ));
                        }
                    }
                }
                "cursor" => client_cursor = cursor::parse(&value),
                "limit" if limit.is_some() => return Err(invalid("limit", "must be given only once")),
                "limit" => {
                    let problem = "must be a number of messages, records or bytes, from 1 to 18446744073709551615";
                    let count = headers::digits(&value).filter(|count| *count > 0);
                    limit = Some(count.ok_or(invalid("limit", problem))?);
                }
                "format" if value == "records" => format = Format::Records,
                "format" => return Err(invalid("format", "must be records or omitted")),
                "bytes" if value == "raw" => takes_raw_bytes = true,
                "missing" if value == "wait" => waits_for_stream = true,
                "missing" => return Err(invalid("missing", "must be wait, or omitted")),
                query::LAST_EVENT_ID if !value.is_empty() => last_event = Some(value.into_owned()),
                _ => {}
            }
        }
        let (mut last, until, filter) = (query::count(text, "last")?, until(text)?, Filter::parse(text)?);
        match last {
            None => query::refuse(text, &["before"], "needs last: to end a read from the start, use until")?,
            Some(_) => query::refuse(text, &["offset", "at", "limit"], "cannot be combined with last")?,
        }
        if live != Live::No {
            query::refuse(text, &["before"], "cannot be combined with live, which continues at the tail")?;
        }
        if live != Live::No && filter.joins() {
            return Err(invalid("join", "cannot be combined with live"));
        }
        if live != Live::No && from.is_none() && last.is_none() {
            return Err(invalid(
                "live",
                "needs an offset (-1, now, or one that the stream returned), a time in at, or last",
            ));
        }
        if live != Live::Sse && waits_for_stream {
            return Err(invalid("missing", "needs live=sse"));
        }
        let mut reconnect = Reconnect::No;
        // A browser that reconnects repeats its first URL and adds the header. Polyfills that cannot send the header
        // add a parameter to the URL.
        if live == Live::Sse {
            let header = headers::single(headers, LAST_EVENT_ID)?.filter(|seen| !seen.is_empty());
            let problem = "must be an offset of the stream";
            let invalid = match header {
                Some(_) => headers::invalid(LAST_EVENT_ID, problem),
                None => invalid("lastEventId", problem),
            };
            match header.or(last_event.as_deref()) {
                None => {}
                Some(sse::END_ID) => reconnect = Reconnect::AfterEnd { is_polyfill: header.is_none() },
                Some(seen) => {
                    (from, last) = (Some(read_at(seen.parse().map_err(|_| invalid)?)), None);
                    reconnect =
                        if accepts_events(headers) { Reconnect::EventSourceClient } else { Reconnect::FetchClient };
                }
            }
        }
        let (from, check) = from.unwrap_or((ReadFrom::Start, Check::NONE));
        Ok(ReadParts {
            key,
            from,
            check,
            last,
            until,
            filter,
            live,
            format,
            takes_raw_bytes,
            limit,
            reconnect,
            heartbeat: if live == Live::Sse { sse::Heartbeat::parse(text)? } else { None },
            waits_for_stream,
            renews_ttl: crate::headers::renews_ttl(headers),
            cursor: client_cursor,
            if_none_match: IfNoneMatch::from_headers(headers),
        })
    }

    /// Refuses a live read that would have to wait for its end.
    ///
    /// # Errors
    /// [`ProtocolError::InvalidQuery`].
    pub fn check_until(&self, now: Millis) -> Result<(), ProtocolError> {
        match self.until {
            Some(Until::Time(time)) if time > now && self.live != Live::No => Err(invalid(
                "until",
                "must not be in the future with live: omit it, and close the connection at that time",
            )),
            _ => Ok(()),
        }
    }
}

/// Parses `before` or `until`.
fn until(text: Option<&str>) -> Result<Option<Until>, ProtocolError> {
    let offset = |name, value: &str| {
        value
            .parse()
            .map(|at| Until::Offset(name, at))
            .map_err(|_| invalid(name, "must be an offset that the stream returned"))
    };
    match (query::single(text, "before")?, query::single(text, "until")?) {
        (None, None) => Ok(None),
        (Some(_), Some(_)) => Err(invalid("before", "cannot be combined with until")),
        (Some(before), None) => offset("before", &before).map(Some),
        (None, Some(until)) if until.contains('_') => offset("until", &until).map(Some),
        (None, Some(until)) => at::parse_named("until", &until).map(Until::Time).map(Some),
    }
}

/// Where the response to a `GET` with this query begins, if it ends at the tail. `None` if the metadata of the stream does not
/// tell, or if the query is invalid.
pub(crate) fn whole_start(text: Option<&str>, info: &StreamInfo) -> Option<Offset> {
    let (mut from, mut check) = (ReadFrom::Start, Check::NONE);
    for (name, value) in query::pairs(text) {
        match name {
            "offset" => (from, check) = read_from(&value).ok()?,
            "at" | "contains" | "format" | "last" | "limit" | "live" | "until" | "where" => return None,
            _ => {}
        }
    }
    // A response to `offset=now` depends on the time of the request.
    info.start_of(from).ok().filter(|_| from != ReadFrom::Now && info.lineage.accepts_start(from, check))
}

/// Whether the request accepts `text/event-stream` by name, as every `EventSource` does.
pub fn accepts_events(headers: &HeaderMap) -> bool {
    let accepted = headers.get_all(ACCEPT).iter().filter_map(|types| types.to_str().ok());
    accepted.flat_map(|types| types.split(',')).any(|kind| kind.trim_start().starts_with("text/event-stream"))
}

/// Parses the parameter `offset`.
pub(crate) fn read_from(text: &str) -> Result<(ReadFrom, Check), ProtocolError> {
    match text {
        "-1" => Ok((ReadFrom::Start, Check::NONE)),
        "now" => Ok((ReadFrom::Now, Check::NONE)),
        _ => text
            .parse()
            .map(read_at)
            .map_err(|_| invalid("offset", "must be -1, now, or an offset that the stream returned")),
    }
}

fn read_at(offset: ClientOffset) -> (ReadFrom, Check) {
    (ReadFrom::At(offset.at), offset.check)
}

#[cfg(test)]
mod tests;

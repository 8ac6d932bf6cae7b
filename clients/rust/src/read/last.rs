//! Reads the last events of a stream, backwards and page by page.

use std::sync::Arc;

use http::Method;

use crate::read::event::{lines, record};
use crate::read::filter::has_more;
use crate::read::info::{may_be_state, properties, refuse_state};
use crate::transport::Transport;
use crate::transport::error::code;
use crate::transport::request::{Repeat, Request, encoded};
use crate::transport::time;
use crate::{Error, Event, Filter, Offset, Position, Stream};

/// The limit of the parameter `last`.
const LAST_MAX: u64 = 100_000;

/// Which events count as the last ones.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct LastOptions {
    before: Option<Position>,
    filter: Filter,
}

impl LastOptions {
    /// Only events before this offset or time. The offset of the oldest event of a page selects the page before it.
    pub fn before(self, end: impl Into<Position>) -> LastOptions {
        LastOptions { before: Some(end.into()), ..self }
    }

    /// Only events that match.
    pub fn matching(self, filter: Filter) -> LastOptions {
        LastOptions { filter, ..self }
    }
}

/// The result of [`Stream::last_with`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Last {
    /// The events, oldest first. Fewer than requested if there are no earlier ones.
    pub events: Vec<Event>,
    /// The offset up to which the server has looked: a reader continues here.
    pub next: Offset,
    /// The beginning of the stream, if trimmed messages may be the reason for fewer events.
    pub earliest_offset: Option<Offset>,
}

impl Stream {
    /// The newest events, oldest first. The cost does not depend on the length of the stream.
    ///
    /// # Errors
    /// Those of [`Stream::last_with`].
    pub async fn last(&self, count: u64) -> Result<Vec<Event>, Error> {
        Ok(self.last_with(count, &LastOptions::default()).await?.events)
    }

    /// The newest events that match a filter, or that come before a position.
    ///
    /// # Errors
    /// The count is 0, the stream is missing, the offset was trimmed, the token does not permit reading, or the server cannot read
    /// backwards.
    pub async fn last_with(&self, count: u64, options: &LastOptions) -> Result<Last, Error> {
        last(self.transport(), &self.path(), &self.name().into(), count, options).await
    }
}

pub(crate) async fn last(
    transport: &Transport,
    path: &str,
    stream: &Arc<str>,
    count: u64,
    options: &LastOptions,
) -> Result<Last, Error> {
    if count == 0 {
        return Err(Error::invalid("the number of last events must be at least 1"));
    }
    let before = |offset: &Offset| format!("&before={}", encoded(offset.as_str()));
    let mut bound = match &options.before {
        None | Some(Position::Now) => String::new(),
        Some(Position::Start) => return Ok(Last { events: Vec::new(), next: Offset::start(), earliest_offset: None }),
        Some(Position::Offset(end)) => before(end),
        Some(Position::Time(end)) => format!("&until={}", time::milliseconds(*end)),
    };
    if may_be_state(path) {
        properties(transport, path).await?;
    }
    let transport = transport.hedged_if(options.filter.is_empty());
    let (mut newest_first, mut left) = (Vec::new(), count);
    // The part of the stream that the pages have covered.
    let mut covered: Option<(Offset, Offset)> = None;
    let (next, earliest) = loop {
        let path = format!("{path}?format=records&last={}{bound}{}", left.min(LAST_MAX), options.filter.query());
        let response = match (transport.send(&Request::new(Method::GET, path, Repeat::Read)).await, &covered) {
            (Err(error), Some((start, next))) if was_trimmed(&error, start) => {
                break (next.clone(), Some(start.clone()));
            }
            (response, _) => response?,
        };
        refuse_state(&response.headers)?;
        let (end, has_more) = (response.next_offset()?, has_more(&response.headers)?);
        let start = response.header("stream-start-offset").map(Offset::from);
        let start = start.ok_or_else(|| Error::malformed("the response has no Stream-Start-Offset header"))?;
        if has_more && covered.as_ref().is_some_and(|(last, _)| *last == start) {
            return Err(Error::stuck(start.as_str()));
        }
        let page: Option<Vec<Event>> = lines(&response.body).map(|line| record(&line, stream)).collect();
        let page = page.ok_or_else(|| Error::malformed("the server sent an invalid record"))?;
        left =
            left.checked_sub(page.len() as u64).ok_or_else(|| Error::malformed("the server sent too many records"))?;
        newest_first.extend(page.into_iter().rev());
        let next = covered.map_or(end, |(_, next)| next);
        if left == 0 || !has_more {
            break (next, response.header("stream-earliest-offset").filter(|_| left > 0).map(Offset::from));
        }
        (bound, covered) = (before(&start), Some((start, next)));
    };
    if let Some(oldest) = newest_first.last_mut() {
        oldest.after_trim = earliest.is_some();
    }
    newest_first.reverse();
    Ok(Last { events: newest_first, next, earliest_offset: earliest })
}

/// Whether the part before `start` was trimmed between two pages. An offset of a deleted stream with this name is gone, too.
fn was_trimmed(error: &Error, start: &Offset) -> bool {
    let is_later = |earliest: Offset| earliest.is_comparable(start) && earliest >= *start;
    error.has_code(code::OFFSET_GONE) && error.earliest_offset().is_some_and(is_later)
}

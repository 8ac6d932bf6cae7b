//! The parts of a reader that let the server choose the events: a filter, and a beginning at the last events.

use http::HeaderMap;

use super::{Connection, Reader};
use crate::read::{filter, last};
use crate::transport::error::code;
use crate::transport::request::{encoded, text};
use crate::transport::time;
use crate::{Error, Event, LastOptions, Offset, Position};

impl Reader {
    pub(super) fn is_filtered(&self) -> bool {
        !self.plan.filter.is_empty()
    }

    /// Reads the last events, and moves the position to the end of what the server has looked at.
    pub(super) async fn last_events(&mut self, count: u64) -> Result<Vec<Event>, Error> {
        let options = LastOptions::default().matching(self.plan.filter.clone());
        let last = match last::last(&self.transport, &self.plan.path, &self.plan.stream, count, &options).await {
            // Every record of a stream that does not exist yet is a new one.
            Err(error) if error.has_code(code::STREAM_NOT_FOUND) => return Ok(Vec::new()),
            last => last?,
        };
        (self.position, self.waits_for_stream, self.is_live) = (last.next.into(), false, self.plan.follows);
        self.gap = last.earliest_offset;
        self.translate_end(last.events.first()).await?;
        self.accept(last.events)
    }

    /// The parameters of a filtered read. Without matches, nothing else would stop the scan at the end.
    pub(super) fn scan_query(&self) -> String {
        let until = match &self.plan.to {
            _ if !self.is_filtered() => return String::new(),
            None | Some(Position::Now) => String::new(),
            Some(Position::Start) => "&until=0".to_owned(),
            Some(Position::Offset(end)) => format!("&until={}", encoded(end.as_str())),
            // The events of the last millisecond belong to the read.
            Some(Position::Time(end)) => format!("&until={}", time::milliseconds(*end) + 1),
        };
        until + &self.plan.filter.query()
    }

    /// Whether a response covers the rest of a filtered read. Forgets a gap that lies before the beginning of the scan.
    pub(super) fn completes_scan(&mut self, headers: &HeaderMap) -> Result<bool, Error> {
        if !self.is_filtered() {
            return Ok(false);
        }
        if matches!(self.position, Position::Time(_)) {
            let start = text(headers, "stream-start-offset").map(Offset::from);
            self.gap = self.gap.take().filter(|earliest| start.is_none_or(|start| start <= *earliest));
        }
        Ok(!filter::has_more(headers)?)
    }

    /// Ends a filtered reader whose scan has reached its end without a match there.
    pub(super) fn end_if_passed(&mut self) {
        let has_passed = match (&self.position, &self.plan.to) {
            (Position::Offset(at), Some(Position::Offset(end))) => at.is_comparable(end) && at >= end,
            (_, end) => *end == Some(Position::Start),
        };
        if has_passed && self.is_filtered() {
            self.connection = Connection::End;
        }
    }
}

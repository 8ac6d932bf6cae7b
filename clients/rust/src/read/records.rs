//! Reads a response with `format=records` as it arrives.

use std::sync::Arc;

use bytes::BytesMut;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::time::timeout;

use super::heartbeats::SILENCE;
use crate::read::event::{lines, record};
use crate::transport::SleepWatch;
use crate::transport::request::{is, next_offset};
use crate::{APPEND_BYTES_MAX, Error, Event, Offset};

/// The longest line: a record with an escape of JSON for each byte, and its other fields.
const LINE_BYTES_MAX: usize = 7 * APPEND_BYTES_MAX;

/// A response with one record on each line.
pub(super) struct Records {
    body: Incoming,
    sleeps: SleepWatch,
    buffer: BytesMut,
    /// Whether the whole response was received.
    pub(super) is_complete: bool,
    /// Where the stream continues after the whole response.
    pub(super) next: Offset,
    pub(super) is_tail: bool,
    pub(super) is_closed: bool,
    /// Whether the response covers the rest of a filtered read.
    pub(super) is_scanned: bool,
}

impl Records {
    pub(super) fn new(
        response: http::Response<Incoming>,
        is_scanned: bool,
        sleeps: SleepWatch,
    ) -> Result<Records, Error> {
        let (head, body) = response.into_parts();
        let (is_tail, is_closed) = (is(&head.headers, "stream-up-to-date"), is(&head.headers, "stream-closed"));
        let next = next_offset(&head.headers)?;
        Ok(Records { body, sleeps, buffer: BytesMut::new(), is_complete: false, next, is_tail, is_closed, is_scanned })
    }

    /// The next events; `None` at the end of the response, or of the connection.
    pub(super) async fn read(&mut self, stream: &Arc<str>) -> Result<Option<Vec<Event>>, Error> {
        loop {
            let frame = tokio::select! {
                biased;
                frame = timeout(SILENCE, self.body.frame()) => frame,
                () = self.sleeps.woke() => return Ok(None),
            };
            let bytes = match frame {
                Ok(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
                // The last line may have no line feed. A part of a record means that the connection was lost.
                Ok(None) => {
                    let rest = self.buffer.split().freeze();
                    let last = record(&rest, stream);
                    self.is_complete = rest.is_empty() || last.is_some();
                    return Ok(last.map(|event| vec![event]));
                }
                Ok(Some(Err(_))) | Err(_) => return Ok(None),
            };
            if self.buffer.len() > LINE_BYTES_MAX {
                return Err(Error::malformed("the server sent a record without an end"));
            }
            self.buffer.extend_from_slice(&bytes);
            let Some(end) = bytes.iter().rposition(|byte| *byte == b'\n') else { continue };
            let whole = self.buffer.split_to(self.buffer.len() - bytes.len() + end + 1).freeze();
            let events: Option<Vec<Event>> = lines(&whole).map(|line| record(&line, stream)).collect();
            return events.map(Some).ok_or_else(|| Error::malformed("the server sent an invalid record"));
        }
    }
}

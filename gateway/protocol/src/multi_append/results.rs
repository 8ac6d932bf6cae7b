//! The response: for each line, what the response to a plain append would say.

use core::fmt::NumBuffer;

use bytes::Bytes;
use http::{Response, StatusCode};
use ursula_common::{ClientOffset, Error};

use crate::headers::{CACHE_CONTROL, CONTENT_TYPE};
use crate::response::{self, NDJSON, NO_STORE};
use crate::{Refusal, Stored, status};

/// About the length of the result of a producer.
const RESULT_BYTES: usize = 128;

/// What became of a line.
#[derive(Debug)]
pub struct Outcome {
    /// The result of its append.
    pub result: Result<Stored, Refusal>,
    /// Whether it has created its stream.
    pub is_created: bool,
}

impl Outcome {
    /// The outcome of a line that has created nothing.
    pub fn of(result: Result<Stored, Refusal>) -> Outcome {
        Outcome { result, is_created: false }
    }

    /// The status in its result.
    pub fn status(&self) -> StatusCode {
        self.result.as_ref().map_or_else(Refusal::status, Stored::status)
    }
}

/// The body of the response so far.
#[derive(Debug)]
pub struct Results(Vec<u8>);

impl Results {
    /// Has room for so many lines.
    pub fn with_capacity(lines: usize) -> Results {
        Results(Vec::with_capacity(lines * RESULT_BYTES))
    }

    /// Adds the result of a line.
    pub fn add(&mut self, line: usize, outcome: &Outcome) {
        self.0.extend_from_slice(b"{\"line\":");
        self.0.extend_from_slice(line.format_into(&mut NumBuffer::new()).as_bytes());
        self.member("status", outcome.status().as_str().as_bytes());
        if outcome.is_created {
            self.member("created", b"true");
        }
        match &outcome.result {
            Ok(Stored { reply, .. }) => self.position(reply.end(), reply.closed, reply.producer),
            Err(refusal) => self.refused(refusal),
        }
        self.0.extend_from_slice(b"}\n");
    }

    /// The response.
    pub fn finish(self) -> Response<Bytes> {
        let mut response = response::new(status::OK, self.0.into());
        response.headers_mut().extend([(CONTENT_TYPE, NDJSON), (CACHE_CONTROL, NO_STORE)]);
        response
    }

    fn refused(&mut self, refusal: &Refusal) {
        match refusal.error() {
            Some(&Error::StreamClosed { tail, producer }) => self.position(tail, true, producer),
            Some(&(Error::StreamSeqConflict { tail } | Error::OffsetMismatch { tail })) => {
                self.position(tail, false, None)
            }
            Some(&Error::StaleEpoch { current }) => self.number_member("producer_epoch", current),
            Some(&Error::ProducerGap { expected, received }) => {
                self.number_member("producer_expected_seq", expected);
                self.number_member("producer_received_seq", received);
            }
            _ => {}
        }
        if let Some(seconds) = refusal.retry_after() {
            self.number_member("retry_after", seconds);
        }
        self.member("error", b"");
        serde_json::to_writer(&mut self.0, &refusal.detail()).expect("a vector takes all bytes");
    }

    fn position(&mut self, tail: ClientOffset, is_closed: bool, producer: Option<(u64, u64)>) {
        self.member("next_offset", b"\"");
        self.0.extend_from_slice(&tail.text());
        self.0.push(b'"');
        if is_closed {
            self.member("closed", b"true");
        }
        if let Some((epoch, seq)) = producer {
            self.number_member("producer_epoch", epoch);
            self.number_member("producer_seq", seq);
        }
    }

    #[inline(always)]
    fn number_member(&mut self, name: &str, number: u64) {
        self.member(name, number.format_into(&mut NumBuffer::new()).as_bytes());
    }

    #[inline(always)]
    fn member(&mut self, name: &str, value: &[u8]) {
        self.0.extend_from_slice(b",\"");
        self.0.extend_from_slice(name.as_bytes());
        self.0.extend_from_slice(b"\":");
        self.0.extend_from_slice(value);
    }
}

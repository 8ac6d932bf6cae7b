//! The response: for each line, what the response to a plain append would say.

use std::io::Write as _;

use bytes::Bytes;
use http::{Response, StatusCode};
use ursula_common::json;
use ursula_common::verb::Appended;

use crate::headers::{self, CACHE_CONTROL, CONTENT_TYPE};
use crate::response::{self, NDJSON, NO_STORE};
use crate::{Context, status};

/// About the length of the result of a producer.
const RESULT_BYTES: usize = 128;

/// What became of a line.
#[derive(Debug)]
pub enum Outcome {
    /// It is stored. This saves the headers of a response.
    Appended(Appended, Context),
    /// The response that a plain append would get.
    Answered(Box<Response<Bytes>>),
}

impl Outcome {
    /// The status in its result.
    pub fn status(&self) -> StatusCode {
        match self {
            Outcome::Appended(reply, context) => status::appended(reply, *context),
            Outcome::Answered(response) => response.status(),
        }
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

    /// Adds the result of a line. `is_created` if the line has created its stream.
    pub fn add(&mut self, line: usize, outcome: &Outcome, is_created: bool) {
        self.0.extend_from_slice(b"{\"line\":");
        self.number(line as u64);
        self.member("status", outcome.status().as_str().as_bytes());
        if is_created {
            self.member("created", b"true");
        }
        match outcome {
            Outcome::Appended(reply, _) => self.appended(reply),
            Outcome::Answered(response) => self.answered(response),
        }
        self.0.extend_from_slice(b"}\n");
    }

    /// The response.
    pub fn finish(self) -> Response<Bytes> {
        let mut response = response::new(status::OK, self.0.into());
        response.headers_mut().extend([(CONTENT_TYPE, NDJSON), (CACHE_CONTROL, NO_STORE)]);
        response
    }

    fn appended(&mut self, reply: &Appended) {
        self.tail(&reply.tail.text());
        if reply.closed {
            self.member("closed", b"true");
        }
        if let Some((epoch, seq)) = reply.producer {
            self.member("producer_epoch", b"");
            self.number(epoch);
            self.member("producer_seq", b"");
            self.number(seq);
        }
    }

    fn answered(&mut self, response: &Response<Bytes>) {
        if let Some(tail) = response.headers().get(headers::STREAM_NEXT_OFFSET) {
            self.tail(tail.as_bytes());
        }
        // The values of these headers are valid in JSON.
        let members = [
            ("closed", headers::STREAM_CLOSED),
            ("producer_epoch", headers::PRODUCER_EPOCH),
            ("producer_seq", headers::PRODUCER_SEQ),
            ("producer_expected_seq", headers::PRODUCER_EXPECTED_SEQ),
            ("producer_received_seq", headers::PRODUCER_RECEIVED_SEQ),
            ("retry_after", headers::RETRY_AFTER),
        ];
        for (name, header) in members {
            if let Some(value) = response.headers().get(header) {
                self.member(name, value.as_bytes());
            }
        }
        if let error @ [_, ..] = json::inside(response.body(), b'{') {
            self.0.push(b',');
            self.0.extend_from_slice(error);
        }
    }

    fn tail(&mut self, text: &[u8]) {
        self.member("next_offset", b"\"");
        self.0.extend_from_slice(text);
        self.0.push(b'"');
    }

    fn member(&mut self, name: &str, value: &[u8]) {
        for part in [b",\"", name.as_bytes(), b"\":", value] {
            self.0.extend_from_slice(part);
        }
    }

    fn number(&mut self, number: u64) {
        write!(self.0, "{number}").expect("a vector takes all bytes");
    }
}

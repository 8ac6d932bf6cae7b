//! Parses server-sent events, as the HTML standard defines them, from pieces of a body.

use std::mem::take;
use std::time::Duration;

use crate::Error;

/// The largest event: a page and one record, with an escape of JSON for each byte.
const EVENT_BYTES_MAX: usize = 128 << 20;

/// A complete event.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ServerEvent {
    /// The type; empty if the server named none.
    pub(crate) kind: Vec<u8>,
    /// The data lines, joined by line feeds.
    pub(crate) data: Vec<u8>,
    /// The last id that was received, also before this event.
    pub(crate) id: Vec<u8>,
}

/// Parses events from pieces of a body.
#[derive(Debug, Default)]
pub(crate) struct Parser {
    input: Vec<u8>,
    /// The start of the current line in `input`, and the end of the bytes that were searched for the end of the line.
    line: usize,
    seen: usize,
    /// The last line ended in CR. If LF follows, it belongs to the same line end.
    after_return: bool,
    /// Whether the first line was read, which may begin with a byte order mark.
    has_begun: bool,
    event: ServerEvent,
    id: Vec<u8>,
    /// The interval of heartbeats that the server has announced last.
    pub(crate) heartbeat_interval: Option<Duration>,
    /// Advice of the server for the user.
    pub(crate) hint: Option<String>,
}

impl Parser {
    /// Adds bytes of the body.
    ///
    /// # Errors
    /// If an event is too large.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.input.drain(..self.line);
        (self.line, self.seen) = (0, self.seen - self.line);
        self.input.extend_from_slice(bytes);
        match self.input.len() + self.event.data.len() > EVENT_BYTES_MAX {
            true => Err(Error::malformed("the server sent an invalid event: too large")),
            false => Ok(()),
        }
    }

    /// The next complete event. Events without data are skipped.
    pub(crate) fn next(&mut self) -> Option<ServerEvent> {
        loop {
            if self.after_return && self.seen < self.input.len() {
                self.after_return = false;
                if self.input[self.seen] == b'\n' {
                    (self.line, self.seen) = (self.seen + 1, self.seen + 1);
                }
            }
            let Some(length) = self.input[self.seen..].iter().position(|byte| matches!(byte, b'\n' | b'\r')) else {
                self.seen = self.input.len();
                return None;
            };
            let (begin, end) = (self.line, self.seen + length);
            self.after_return = self.input[end] == b'\r';
            (self.line, self.seen) = (end + 1, end + 1);
            if begin == end {
                self.has_begun = true;
                let mut event = take(&mut self.event);
                // Each data line has added a line feed.
                if event.data.pop().is_some() {
                    event.id.clone_from(&self.id);
                    return Some(event);
                }
            } else {
                self.field(begin, end);
            }
        }
    }

    fn field(&mut self, begin: usize, end: usize) {
        let mut line = &self.input[begin..end];
        if !self.has_begun {
            line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
        }
        self.has_begun = true;
        let colon = line.iter().position(|byte| *byte == b':');
        let value = colon.map_or(&[][..], |colon| &line[colon + 1..]);
        let value = value.strip_prefix(b" ").unwrap_or(value);
        match &line[..colon.unwrap_or(line.len())] {
            b"event" => self.event.kind = value.to_vec(),
            b"data" => {
                self.event.data.extend_from_slice(value);
                self.event.data.push(b'\n');
            }
            b"id" if !value.contains(&0) => self.id = value.to_vec(),
            // Comments have an empty name.
            b"" => match value.strip_prefix(b"hint=") {
                Some(hint) => self.hint = Some(String::from_utf8_lossy(hint).into_owned()),
                None => self.heartbeat_interval = announced_interval(value).or(self.heartbeat_interval),
            },
            // Reconnection times are meant for browsers: this library has its own.
            _ => {}
        }
    }
}

fn announced_interval(comment: &[u8]) -> Option<Duration> {
    let digits = comment.strip_prefix(b"heartbeat=")?;
    let milliseconds: u32 = str::from_utf8(digits).ok()?.parse().ok()?;
    Some(Duration::from_millis(milliseconds.into()))
}

#[cfg(test)]
mod tests;

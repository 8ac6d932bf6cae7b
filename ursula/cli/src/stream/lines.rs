//! Appends the lines of an input in order: each line of text as a record, JSON messages in batches. The stored lines are always the
//! first lines of the input.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;
use ursula_client::{ContentKind, Writer};
use ursula_common::limits::APPEND_BYTES_MAX;

use super::input::Input;
use super::messages::{Found, Messages};
use super::say;
use crate::failure::Failure;

/// How long a signal waits for the appends in flight.
const LAST_APPENDS_WAIT: Duration = Duration::from_secs(5);

/// The result of a run: the number of stored records, and the next offset.
pub(super) struct Stored {
    pub(super) records: u64,
    pub(super) next: Option<String>,
}

/// How much of the input is stored so far.
#[derive(Debug, Default)]
pub(super) struct Progress {
    writer: OnceCell<Writer>,
    /// Whether messages are not lines.
    has_messages: Cell<bool>,
    /// Numbers of appended records, each with the number of empty lines before the end of the next one.
    empty_lines: RefCell<VecDeque<(u64, u64)>>,
}

impl Progress {
    /// Adds the progress to the reason for an early end.
    pub(super) fn after(&self, reason: &str) -> String {
        let records = self.records();
        let (count, noun) = match self.has_messages.get() {
            true => (records, "message"),
            false => (records + self.empty_lines_before(records), "line"),
        };

        match count {
            0 => format!("{reason}; no line was stored before"),
            1 => format!("{reason}; the first {noun} is stored"),
            _ => format!("{reason}; the first {count} {noun}s are stored"),
        }
    }

    /// The message after a signal. It waits for the appends in flight, so that a second run can continue after them.
    pub(super) async fn interrupted(&self) -> String {
        let Some(writer) = self.writer.get() else {
            return "interrupted, an append in flight may be stored".to_owned();
        };

        match timeout(LAST_APPENDS_WAIT, writer.flush()).await {
            Ok(Ok(_)) => self.after("interrupted"),
            Ok(Err(_)) | Err(_) => self.after("interrupted, appends in flight may be stored"),
        }
    }

    fn records(&self) -> u64 {
        self.writer.get().map_or(0, |writer| writer.progress().messages)
    }

    /// Notes that the next record, after `appended` others, is on this line.
    fn at(&self, appended: u64, line: u64) {
        let (mut counts, empty) = (self.empty_lines.borrow_mut(), line.saturating_sub(appended + 1));
        if counts.back().map_or(0, |(_, count)| *count) != empty {
            let stored = self.records();
            while counts.get(1).is_some_and(|(records, _)| *records < stored) {
                counts.pop_front();
            }
            counts.push_back((appended, empty));
        }
    }

    fn empty_lines_before(&self, records: u64) -> u64 {
        let counts = self.empty_lines.borrow();
        counts.iter().rev().find(|(appended, _)| *appended < records).map_or(0, |(_, count)| *count)
    }
}

/// Appends all lines or messages.
///
/// # Errors
/// Those of the input, after everything before them is stored, and those of the gateway.
pub(super) async fn append(
    writer: Writer,
    content_type: &str,
    input: Input,
    keeps_arrays: bool,
    progress: &Progress,
) -> Result<Stored, Failure> {
    let messages = if keeps_arrays { Messages::of_lines() } else { Messages::default() };
    let messages = (ContentKind::of(content_type) == ContentKind::Json).then_some(messages);
    let mut records = Records { input, messages, lines: 0 };
    let writer = progress.writer.get_or_init(|| writer);
    let mut appended = 0;
    let read = loop {
        let next = tokio::select! {
            biased;
            error = writer.failure() => return Err(error.into()),
            next = records.next() => next,
        };
        let record = match next {
            Ok(Some(record)) => record,
            Ok(None) => break Ok(()),
            Err(failure) => break Err(failure),
        };
        progress.has_messages.set(!records.are_lines());
        progress.at(appended, records.line());
        if let Err(error) = writer.append_bytes(record).await {
            break Err(error.into());
        }
        appended += 1;
    };
    let stored = writer.flush().await?;
    read?;
    Ok(Stored { records: stored.messages, next: stored.next.map(|next| next.to_string()) })
}

/// Splits an input into records.
struct Records {
    input: Input,
    /// Finds messages; `None` if the content is not JSON.
    messages: Option<Messages>,
    /// Number of lines of text.
    lines: u64,
}

impl Records {
    /// Whether each record is a line.
    fn are_lines(&self) -> bool {
        self.messages.as_ref().is_none_or(Messages::are_lines)
    }

    /// The line of the last record, counted from 1.
    fn line(&self) -> u64 {
        self.messages.as_ref().map_or(self.lines, Messages::lines)
    }

    async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        let Some(messages) = &mut self.messages else { return self.text().await };
        loop {
            let (bytes, is_all) = self.input.buffer();
            match messages.take(bytes, is_all)? {
                Found::Message(message) => return Ok(Some(message)),
                Found::Part => self.input.fill().await?,
                Found::End => return Ok(None),
            }
        }
    }

    /// One line, with a line feed even if the input lacks the last one.
    async fn text(&mut self) -> Result<Option<Bytes>, Failure> {
        self.lines += 1;
        let Some(mut body) = self.input.line(self.lines, APPEND_BYTES_MAX).await? else { return Ok(None) };

        if !body.ends_with(b"\n") {
            if self.lines == 1 && body.trim_ascii_end().contains(&b'\r') {
                say(
                    "the input is one line, because CR ends none: for a record of each, pipe it through tr '\\r' '\\n'",
                );
            }
            body = [&body[..], b"\n"].concat().into();
        }
        Ok(Some(body))
    }
}

#[cfg(test)]
mod tests;

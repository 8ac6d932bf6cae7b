//! Splits JSON input into messages: one per line, the elements of an array, or values over several lines. Works on the bytes that
//! were read so far, which may be the beginning of a long input.

use bytes::{Buf, Bytes, BytesMut};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Deserializer, Error};
use ursula_common::limits::APPEND_BYTES_MAX;

use crate::cluster::paint::size;
use crate::failure::Failure;

/// The largest message. An append puts it into brackets.
pub(super) const MESSAGE_BYTES_MAX: usize = APPEND_BYTES_MAX - 2;

const SINGLE_ARRAY: &str = "the only line is an array, which may be one message or many: omit --lines to append its \
                            elements, or add --keep-arrays to append it as one message";

const INNER_MARK: &str = "a byte order mark is within the input, as in files that were joined: append each file by \
                          itself, or remove the mark";

/// Splits an input into messages.
#[derive(Debug, Default)]
pub(super) struct Messages {
    shape: Shape,
    /// Number of complete lines before the next byte.
    lines: u64,
    /// Number of the next bytes that are known to have no line feed.
    searched: usize,
}

/// The form of the input. The first line that is not empty decides.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    #[default]
    Unknown,
    /// Each line is a message, even if it is an array. A single line with an array is refused: it may be a file of messages.
    Lines,
    /// Values over several lines. Each value is a message; of an array, each element.
    Values,
    /// The same, and the next byte is within an array.
    Array(ArrayPosition),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ArrayPosition {
    Begin,
    AfterElement,
    AfterComma,
}

/// The next item of the input.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Found {
    Message(Bytes),
    /// The message is incomplete: more input is needed.
    Part,
    End,
}

impl Messages {
    /// For an input in which each line is a message, whatever the first one is.
    pub(super) fn of_lines() -> Messages {
        Messages { shape: Shape::Lines, ..Messages::default() }
    }

    /// Number of lines up to the end of the last message.
    pub(super) fn lines(&self) -> u64 {
        self.lines
    }

    /// Whether each line is a message.
    pub(super) fn are_lines(&self) -> bool {
        matches!(self.shape, Shape::Unknown | Shape::Lines)
    }

    /// Takes the next message from the beginning of `bytes`. With `is_all`, the input ends with them.
    ///
    /// # Errors
    /// If the input is not JSON; the text names the line.
    pub(super) fn take(&mut self, bytes: &mut BytesMut, is_all: bool) -> Result<Found, Failure> {
        loop {
            let found = match self.shape {
                Shape::Unknown | Shape::Lines => self.line(bytes, is_all)?,
                Shape::Values | Shape::Array(_) => self.value(bytes, is_all)?,
            };
            if let Some(found) = found {
                return Ok(found);
            }
        }
    }

    /// `None` if the line is empty, or the input has another shape.
    fn line(&mut self, bytes: &mut BytesMut, is_all: bool) -> Result<Option<Found>, Failure> {
        let end = bytes[self.searched..].iter().position(|byte| *byte == b'\n').map(|at| self.searched + at + 1);
        let Some(end) = end.or((is_all && !bytes.is_empty()).then_some(bytes.len())) else {
            self.searched = bytes.len();
            if bytes.len() <= MESSAGE_BYTES_MAX {
                return Ok(Some(if is_all { Found::End } else { Found::Part }));
            }
            // An array that is larger than a message can only be an array of messages.
            if self.shape == Shape::Unknown && bytes.trim_ascii_start().starts_with(b"[") {
                (self.shape, self.searched) = (Shape::Values, 0);
                return Ok(None);
            }
            return Err(self.too_long());
        };
        let line = bytes[..end].trim_ascii_end();
        if line.is_empty() {
            self.skip(bytes, end);
            return Ok(None);
        }
        let message = match serde_json::from_slice::<&RawValue>(line) {
            Ok(message) => {
                let begin = line.len() - line.trim_ascii_start().len();
                begin..begin + message.get().len()
            }
            Err(error) if self.shape == Shape::Unknown && error.is_eof() => {
                (self.shape, self.searched) = (Shape::Values, 0);
                return Ok(None);
            }
            Err(error) => return Err(self.not_json(bytes, &error)),
        };
        if message.len() > MESSAGE_BYTES_MAX {
            return Err(self.too_long());
        }
        // Only a second line tells that an array is one message.
        if self.shape == Shape::Unknown && line[message.start] == b'[' && bytes[end..].trim_ascii().is_empty() {
            let may_continue = !is_all && bytes.len() - end <= MESSAGE_BYTES_MAX;
            return if may_continue { Ok(Some(Found::Part)) } else { Err(Failure::refused(SINGLE_ARRAY)) };
        }

        self.shape = Shape::Lines;
        let line = self.skip(bytes, end);
        Ok(Some(Found::Message(line.slice(message))))
    }

    /// `None` after white space or punctuation between values.
    fn value(&mut self, bytes: &mut BytesMut, is_all: bool) -> Result<Option<Found>, Failure> {
        let space = bytes.len() - bytes.trim_ascii_start().len();
        self.skip(bytes, space);
        let Some(&first) = bytes.first() else {
            return match (is_all, self.shape) {
                (false, _) => Ok(Some(Found::Part)),
                (true, Shape::Array(_)) => Err(self.wrong(1, "the array has no end")),
                (true, _) => Ok(Some(Found::End)),
            };
        };
        let next = match (self.shape, first) {
            (Shape::Values, b'[') => Some(Shape::Array(ArrayPosition::Begin)),
            (Shape::Array(ArrayPosition::Begin | ArrayPosition::AfterElement), b']') => Some(Shape::Values),
            (Shape::Array(ArrayPosition::AfterElement), b',') => Some(Shape::Array(ArrayPosition::AfterComma)),
            (Shape::Array(ArrayPosition::AfterElement), _) => {
                return Err(self.wrong(1, "a comma or the end of the array must follow an element"));
            }
            _ => None,
        };
        if let Some(next) = next {
            self.shape = next;
            bytes.advance(1);
            return Ok(None);
        }
        let end = match <&RawValue>::deserialize(&mut Deserializer::from_slice(bytes)) {
            Ok(value) => value.get().len(),
            Err(error) if error.is_eof() && !is_all => bytes.len() + 1,
            Err(error) => return Err(self.not_json(bytes, &error)),
        };
        if end > MESSAGE_BYTES_MAX {
            return Err(self.too_long());
        }
        // A number may continue in the next bytes.
        let may_continue = end == bytes.len() && bytes.last().is_some_and(u8::is_ascii_digit);
        if end > bytes.len() || may_continue && !is_all {
            return Ok(Some(Found::Part));
        }
        if may_continue && self.shape != Shape::Values {
            return Err(self.wrong(1, "the array has no end"));
        }

        if self.shape != Shape::Values {
            self.shape = Shape::Array(ArrayPosition::AfterElement);
        }
        Ok(Some(Found::Message(self.skip(bytes, end))))
    }

    fn skip(&mut self, bytes: &mut BytesMut, length: usize) -> Bytes {
        let skipped = bytes.split_to(length).freeze();
        self.lines += skipped.iter().filter(|byte| **byte == b'\n').count() as u64;
        self.searched = 0;
        skipped
    }

    fn not_json(&self, bytes: &[u8], error: &Error) -> Failure {
        let line = bytes.split(|byte| *byte == b'\n').nth(error.line().saturating_sub(1)).unwrap_or_default();
        let rest = line.get(error.column().saturating_sub(1)..).unwrap_or_default();
        if rest.starts_with("\u{feff}".as_bytes()) {
            return self.wrong(error.line(), INNER_MARK);
        }

        let text = error.to_string();
        let why = text.split(" at line ").next().unwrap_or_default();
        let hint = match self.shape == Shape::Lines && error.is_eof() {
            true => "; each line must be a complete message, like the first line",
            false => "",
        };
        self.wrong(error.line(), &format!("{why} at column {}{hint}", error.column()))
    }

    /// An error in a line, counted from the next byte.
    fn wrong(&self, line: usize, why: &str) -> Failure {
        Failure::refused(format!("line {} is not JSON: {why}", self.lines + line as u64))
    }

    fn too_long(&self) -> Failure {
        let longest = size(MESSAGE_BYTES_MAX as u64);
        Failure::refused(format!("line {}: a message is longer than {longest}", self.lines + 1))
    }
}

#[cfg(test)]
mod tests;

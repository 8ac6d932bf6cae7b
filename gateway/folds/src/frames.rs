//! Splits the pages of a stream into events. Only pages of JSON streams end with an event; others can end anywhere.
//!
//! Where an event ends depends only on the bytes up to there, never on the pages.

use serde_json::value::RawValue;

use crate::error::{Cause, FoldError};

/// An event of a page.
pub(crate) struct Event<'a> {
    /// The stored bytes of the page before it; 0 if it began in an earlier page.
    pub(crate) start: u64,
    pub(crate) content: Content<'a>,
}

/// What an event contains.
pub(crate) enum Content<'a> {
    /// Valid JSON.
    Json(&'a str),
    Bytes(&'a [u8]),
    /// No fold can process it.
    Invalid(FoldError),
}

/// How the events of a stream are delimited, if its pages can end within one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Framing {
    /// A JSON value on each line. An object needs no line break after it, so that the last line counts without one.
    Lines,
    /// JSON values, one after the other.
    Values,
    /// Each event follows its length, a number in groups of seven bits.
    Lengths,
}

/// The events of a page of a JSON stream.
pub(crate) fn messages(page: &[u8]) -> Result<Vec<Event<'_>>, FoldError> {
    let messages: Vec<&RawValue> = serde_json::from_slice(page)
        .map_err(|error| FoldError::new(Cause::Event, format!("the page is not an array of messages: {error}")))?;
    let mut next = 0;
    let events = messages.into_iter().map(|message| {
        let start = next;
        // A stored message ends with a comma.
        next += message.get().len() as u64 + 1;
        Event { start, content: Content::Json(message.get()) }
    });
    Ok(events.collect())
}

/// Splits pages into events, and keeps an incomplete event for the next page.
pub(crate) struct Splitter {
    framing: Framing,
    bytes_max: usize,
    pending: Vec<u8>,
    /// The search for the end of `pending`.
    search: OpenEvent,
}

/// A page as events.
pub(crate) struct Split<'a> {
    pub(crate) events: Vec<Event<'a>>,
    page: &'a [u8],
    /// Where the incomplete event at its end begins, and the search for the end of that.
    at: usize,
    search: OpenEvent,
}

impl Splitter {
    pub(crate) fn new(framing: Framing, bytes_max: usize) -> Splitter {
        Splitter { framing, bytes_max, pending: Vec::new(), search: OpenEvent::Begin }
    }

    /// The size of the incomplete event.
    pub(crate) fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Forgets the incomplete event.
    pub(crate) fn clear(&mut self) {
        *self = Splitter::new(self.framing, self.bytes_max);
    }

    /// The events that end in a page. `joined` gets the first one if it began earlier. Changes nothing before [`Self::advance`].
    pub(crate) fn split<'a>(&self, page: &'a [u8], joined: &'a mut Vec<u8>) -> Split<'a> {
        let (mut search, mut at) = (self.search, 0);
        let mut events = Vec::new();
        if !self.pending.is_empty() {
            let Some(end) = search.end(self.framing, page) else { return Split { events, page, at, search } };
            *joined = [&self.pending, &page[..end]].concat();
            events.push(Event { start: 0, content: self.content(joined) });
            at = end;
        }
        loop {
            if self.framing != Framing::Lengths {
                at = page.len() - page[at..].trim_ascii_start().len();
            }
            search = OpenEvent::Begin;
            let Some(len) = search.end(self.framing, &page[at..]) else { break };
            events.push(Event { start: at as u64, content: self.content(&page[at..at + len]) });
            at += len;
        }
        Split { events, page, at, search }
    }

    /// Moves on to the end of a page, or to the index of the event that stopped the fold.
    pub(crate) fn advance(
        &mut self,
        split: &Split<'_>,
        folded: Result<(), (usize, FoldError)>,
    ) -> Result<(), FoldError> {
        let Split { events, page, at, search } = split;
        if let Err((index, error)) = folded {
            if index > 0 {
                self.clear();
            }
            return Err(error.after(events[index].start));
        }
        if !events.is_empty() {
            self.clear();
        }
        self.keep(&page[*at..], *search).map_err(|error| error.after(*at as u64))
    }

    /// Adds to the incomplete event.
    fn keep(&mut self, bytes: &[u8], search: OpenEvent) -> Result<(), FoldError> {
        if self.pending.len() + bytes.len() > self.bytes_max {
            return Err(self.too_large());
        }
        self.pending.extend_from_slice(bytes);
        self.search = search;
        Ok(())
    }

    fn content<'a>(&self, frame: &'a [u8]) -> Content<'a> {
        let invalid = |reason: String| Content::Invalid(FoldError::new(Cause::Event, reason));
        if frame.len() > self.bytes_max {
            return Content::Invalid(self.too_large());
        }
        match self.framing {
            Framing::Lines | Framing::Values => match serde_json::from_slice::<&RawValue>(frame) {
                Ok(value) => Content::Json(value.get()),
                Err(error) => invalid(format!("the event is not JSON: {error}")),
            },
            Framing::Lengths => match frame.iter().position(|byte| *byte < 0x80) {
                Some(last) => Content::Bytes(&frame[last + 1..]),
                None => invalid("the event does not begin with its length".to_owned()),
            },
        }
    }

    fn too_large(&self) -> FoldError {
        FoldError::new(Cause::StateSize, format!("the next event exceeds {} bytes", self.bytes_max))
    }
}

/// What is known about an event whose end has not been found.
#[derive(Debug, Clone, Copy)]
enum OpenEvent {
    Begin,
    /// It ends with its line.
    Line,
    /// A number or a word, which ends before the next delimiter.
    Word,
    /// An object, an array or a string.
    Nested {
        depth: usize,
        is_in_string: bool,
        is_escaped: bool,
    },
    /// Within the length.
    Length {
        len: u64,
        shift: u32,
    },
    /// This many bytes are missing.
    Rest(u64),
}

impl OpenEvent {
    /// Reads more bytes of the event, and returns how many of them belong to it if it is complete.
    fn end(&mut self, framing: Framing, bytes: &[u8]) -> Option<usize> {
        let mut at = 0;
        loop {
            let rest = &bytes[at..];
            match self {
                OpenEvent::Begin => {
                    *self = match (framing, rest.first()?) {
                        (Framing::Lengths, _) => OpenEvent::Length { len: 0, shift: 0 },
                        (Framing::Lines, b'{') | (Framing::Values, b'{' | b'[' | b'"') => {
                            OpenEvent::Nested { depth: 0, is_in_string: false, is_escaped: false }
                        }
                        (Framing::Lines, _) => OpenEvent::Line,
                        (Framing::Values, _) => OpenEvent::Word,
                    }
                }
                OpenEvent::Line => return rest.iter().position(|byte| *byte == b'\n').map(|last| last + 1),
                OpenEvent::Word => {
                    return rest.iter().position(|byte| byte.is_ascii_whitespace() || b"{[\"".contains(byte));
                }
                OpenEvent::Nested { depth, is_in_string, is_escaped } => {
                    let is_last = |byte: &u8| {
                        match byte {
                            b'\n' if framing == Framing::Lines => return true,
                            _ if *is_escaped => *is_escaped = false,
                            b'"' => *is_in_string = !*is_in_string,
                            _ if *is_in_string => *is_escaped = *byte == b'\\',
                            b'{' | b'[' => *depth += 1,
                            b'}' | b']' => *depth -= 1,
                            _ => {}
                        }
                        *depth == 0 && !*is_in_string
                    };
                    return rest.iter().position(is_last).map(|last| last + 1);
                }
                OpenEvent::Length { len, shift } => {
                    let byte = *rest.first()?;
                    at += 1;
                    *len |= u64::from(byte & 0x7f) << *shift;
                    *shift += 7;
                    if byte < 0x80 {
                        *self = OpenEvent::Rest(*len);
                    } else if *shift == 56 {
                        return Some(at);
                    }
                }
                OpenEvent::Rest(missing) => {
                    if *missing <= rest.len() as u64 {
                        return Some(at + *missing as usize);
                    }
                    *missing -= rest.len() as u64;
                    return None;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;

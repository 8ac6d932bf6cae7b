//! [`Cursor`]: reads a text that may not be JSON, and checks everything that it passes.

use serde::de::IgnoredAny;

/// A position in a text. Its methods return `None` where the text is not JSON.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cursor<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(text: &'a str) -> Cursor<'a> {
        Cursor { text, at: 0 }
    }

    /// The size of the whole text.
    pub(super) fn len(&self) -> usize {
        self.text.len()
    }

    pub(super) fn position(&self) -> usize {
        self.at
    }

    /// The text from an earlier position to this one.
    pub(super) fn since(&self, earlier: Cursor<'a>) -> &'a str {
        &self.text[earlier.at..self.at]
    }

    /// The following bytes, up to a limit.
    pub(super) fn next_bytes(&self, len_max: usize) -> &'a [u8] {
        let rest = &self.text.as_bytes()[self.at..];
        &rest[..rest.len().min(len_max)]
    }

    /// Passes a value that is known to be valid.
    pub(super) fn advance(&mut self, len: usize) {
        self.at += len;
    }

    /// Passes white space, and returns the next byte.
    pub(super) fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.as_bytes().get(self.at)? {
                b' ' | b'\t' | b'\r' | b'\n' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    /// Passes a value.
    pub(super) fn value(&mut self) -> Option<&'a str> {
        self.probe(usize::MAX)
    }

    /// Passes a value if it is shorter than a limit. The byte after it is then within the limit, too.
    pub(super) fn probe(&mut self, len_max: usize) -> Option<&'a str> {
        self.peek()?;
        let mut values = serde_json::Deserializer::from_slice(self.next_bytes(len_max)).into_iter::<IgnoredAny>();
        values.next()?.ok()?;
        let len = Some(values.byte_offset()).filter(|len| *len < len_max)?;
        let value = self.text.get(self.at..self.at + len)?;
        self.at += len;
        Some(value)
    }

    /// Enters an object or passes a comma, and returns the next name; the inner `None` after the end of the object.
    pub(super) fn member(&mut self, is_first: bool) -> Option<Option<&'a str>> {
        if !self.has_next(is_first, b'}')? {
            return Some(None);
        }
        let name = self.value().filter(|name| name.starts_with('"'))?;
        self.accept(b':').then_some(Some(name))
    }

    /// Enters an array or passes a comma; false after the end of the array.
    pub(super) fn element(&mut self, is_first: bool) -> Option<bool> {
        self.has_next(is_first, b']')
    }

    /// The elements from this one on, as long as each is shorter than a limit.
    pub(super) fn small_elements(mut self, len_max: usize) -> impl Iterator<Item = &'a str> {
        let first = self.probe(len_max);
        let mut is_first = true;
        let next = move || match std::mem::take(&mut is_first) {
            true => first,
            false => self.accept(b',').then(|| self.probe(len_max))?,
        };
        std::iter::from_fn(next).fuse()
    }

    fn has_next(&mut self, is_first: bool, end: u8) -> Option<bool> {
        self.at += usize::from(is_first);
        if self.accept(end) {
            return Some(false);
        }
        (is_first || self.accept(b',')).then_some(true)
    }

    fn accept(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }
}

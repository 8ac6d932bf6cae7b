//! [`Cursor`]: reads a text that may not be JSON, and checks everything that it passes.

use serde::de::IgnoredAny;

/// The deepest nesting that [`plain_end`] passes.
const PLAIN_DEPTH_MAX: usize = 8;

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
        let bytes = self.next_bytes(len_max);
        let len = plain_end(bytes, 0, PLAIN_DEPTH_MAX).or_else(|| {
            let mut values = serde_json::Deserializer::from_slice(bytes).into_iter::<IgnoredAny>();
            values.next()?.ok().map(|_| values.byte_offset())
        });
        let len = len.filter(|len| *len < len_max)?;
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

    /// Passes a comma and a plain member within a limit, and returns its name, which has no escapes. Otherwise does not move.
    pub(super) fn plain_member(&mut self, len_max: usize) -> Option<&'a str> {
        let bytes = self.next_bytes(len_max);
        let name_end = name_end(bytes, 1).filter(|_| bytes[0] == b',')?;
        let end = plain_end(bytes, name_end + 1, PLAIN_DEPTH_MAX).filter(|end| *end < bytes.len())?;
        let name = self.text.get(self.at + 1..self.at + name_end)?;
        self.at += end;
        Some(name)
    }

    /// Passes a comma and a plain element within a limit. Otherwise does not move.
    pub(super) fn plain_element(&mut self, len_max: usize) -> Option<()> {
        let bytes = self.next_bytes(len_max);
        self.at += plain_end(bytes, 1, PLAIN_DEPTH_MAX).filter(|end| *end < bytes.len() && bytes[0] == b',')?;
        Some(())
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

/// Where the value at a position ends, if it is valid and plain: without white space, escapes and exponents. Most values are, and this
/// is several times faster than a parser for each of them.
fn plain_end(bytes: &[u8], at: usize, depth: usize) -> Option<usize> {
    let digits = |at: usize| {
        let count = bytes.get(at..)?.iter().take_while(|byte| byte.is_ascii_digit()).count();
        (count > 0).then_some(at + count)
    };
    let word = |word: &[u8]| bytes[at..].starts_with(word).then_some(at + word.len());
    match *bytes.get(at)? {
        b'"' => string_end(bytes, at),
        b't' => word(b"true"),
        b'f' => word(b"false"),
        b'n' => word(b"null"),
        open @ (b'{' | b'[') => {
            let (close, depth) = (if open == b'{' { b'}' } else { b']' }, depth.checked_sub(1)?);
            let mut end = at + usize::from(*bytes.get(at + 1)? == close);
            while bytes[end] != close {
                let start = if open == b'{' { name_end(bytes, end + 1)? + 1 } else { end + 1 };
                end = plain_end(bytes, start, depth)?;
                bytes.get(end).filter(|byte| [b',', close].contains(byte))?;
            }
            Some(end + 1)
        }
        first => {
            let start = at + usize::from(first == b'-');
            let whole = digits(start).filter(|end| bytes[start] != b'0' || *end == start + 1)?;
            let end = if bytes.get(whole) == Some(&b'.') { digits(whole + 1)? } else { whole };
            (!matches!(bytes.get(end), Some(b'e' | b'E'))).then_some(end)
        }
    }
}

/// The position of the colon after a plain name.
fn name_end(bytes: &[u8], at: usize) -> Option<usize> {
    bytes.get(at).filter(|byte| **byte == b'"')?;
    string_end(bytes, at).filter(|end| bytes.get(*end) == Some(&b':'))
}

fn string_end(bytes: &[u8], quote: usize) -> Option<usize> {
    let last = quote + 1 + bytes[quote + 1..].iter().position(|byte| matches!(byte, b'"' | b'\\' | ..0x20))?;
    (bytes[last] == b'"').then_some(last + 1)
}

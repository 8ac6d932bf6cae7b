//! Parts of valid JSON as text, so that numbers keep all their digits. Other input gives other parts, but never a panic.

use super::string::string_end;

/// The bytes from a position on that are not part of a string, with their positions.
#[inline]
pub fn outside_strings(json: &[u8], mut at: usize) -> impl Iterator<Item = (usize, u8)> {
    std::iter::from_fn(move || {
        loop {
            let byte = *json.get(at)?;
            at += 1;
            match byte {
                b'"' => at = string_end(json, at),
                _ => return Some((at - 1, byte)),
            }
        }
    })
}

/// How many objects or arrays a byte outside of a string opens: 1, 0 or -1.
#[inline]
pub fn nesting(byte: u8) -> isize {
    isize::from(matches!(byte, b'[' | b'{')) - isize::from(matches!(byte, b']' | b'}'))
}

/// A position in valid JSON.
#[derive(Debug, Clone, Copy)]
pub struct Scanner<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Scanner<'a> {
    /// The beginning of a text.
    pub fn new(text: &'a str) -> Scanner<'a> {
        Scanner { text, at: 0 }
    }

    /// The next byte after white space, without a move beyond it.
    pub fn peek(&mut self) -> Option<u8> {
        let bytes = self.text.as_bytes();
        while matches!(bytes.get(self.at), Some(b' ' | b'\t' | b'\r' | b'\n')) {
            self.at += 1;
        }
        bytes.get(self.at).copied()
    }

    /// Passes a value and returns its text.
    pub fn value(&mut self) -> &'a str {
        let first = self.peek();
        let start = self.at;
        match first {
            Some(b'"') => self.at = string_end(self.text.as_bytes(), start + 1),
            Some(b'{' | b'[') => {
                let mut depth = 0;
                let last = outside_strings(self.text.as_bytes(), start).find(|(_, byte)| {
                    depth += nesting(*byte);
                    depth == 0
                });
                self.at = last.map_or(self.text.len(), |(at, _)| at + 1);
            }
            _ => {
                let rest = self.text.as_bytes().get(self.at..).unwrap_or_default();
                let ends = |byte: &u8| matches!(byte, b',' | b']' | b'}' | b' ' | b'\t' | b'\r' | b'\n');
                self.at += rest.iter().position(ends).unwrap_or(rest.len());
            }
        }
        self.text.get(start..self.at).unwrap_or_default()
    }

    /// Enters an object, or passes a comma, and returns the next name; `None` at the end of the object.
    pub fn name(&mut self) -> Option<&'a str> {
        if matches!(self.peek(), Some(b'{' | b',')) {
            self.at += 1;
        }
        if self.peek() != Some(b'"') {
            self.at += 1;
            return None;
        }
        let name = self.value();
        if self.peek() == Some(b':') {
            self.at += 1;
        }
        Some(name)
    }

    /// Enters an array, or passes a comma. False at the end of the array.
    pub fn has_element(&mut self) -> bool {
        if matches!(self.peek(), Some(b'[' | b',')) {
            self.at += 1;
        }
        !matches!(self.peek(), None | Some(b']'))
    }

    /// Passes the end of an array, after `has_element` has found it.
    pub fn leave_array(&mut self) {
        self.at += 1;
    }
}

/// The type of a value, for messages.
pub fn type_of(value: &str) -> &'static str {
    match value.as_bytes().first() {
        Some(b'"') => "a string",
        Some(b'{') => "an object",
        Some(b'[') => "an array",
        Some(b't' | b'f') => "a boolean",
        Some(b'n') => "null",
        _ => "a number",
    }
}

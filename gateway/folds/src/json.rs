//! Parts of valid JSON as text, so that numbers keep all their digits. Other input gives other parts, but never a panic.

use std::borrow::Cow;
use std::fmt;

/// A position in valid JSON.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scanner<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Scanner<'a> {
    pub(crate) fn new(text: &'a str) -> Scanner<'a> {
        Scanner { text, at: 0 }
    }

    /// The next byte after white space, without a move beyond it.
    pub(crate) fn peek(&mut self) -> Option<u8> {
        let bytes = self.text.as_bytes();
        while matches!(bytes.get(self.at), Some(b' ' | b'\t' | b'\r' | b'\n')) {
            self.at += 1;
        }
        bytes.get(self.at).copied()
    }

    /// Passes a value and returns its text.
    pub(crate) fn value(&mut self) -> &'a str {
        let first = self.peek();
        let start = self.at;
        match first {
            Some(b'"') => self.pass_string(),
            Some(b'{' | b'[') => self.pass_nested(),
            _ => {
                let rest = self.text.as_bytes().get(self.at..).unwrap_or_default();
                let ends = |byte: &u8| matches!(byte, b',' | b']' | b'}' | b' ' | b'\t' | b'\r' | b'\n');
                self.at += rest.iter().position(ends).unwrap_or(rest.len());
            }
        }
        self.text.get(start..self.at).unwrap_or_default()
    }

    /// Enters an object, or passes a comma, and returns the next name; `None` at the end of the object.
    pub(crate) fn name(&mut self) -> Option<&'a str> {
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
    pub(crate) fn has_element(&mut self) -> bool {
        if matches!(self.peek(), Some(b'[' | b',')) {
            self.at += 1;
        }
        !matches!(self.peek(), None | Some(b']'))
    }

    fn pass_string(&mut self) {
        let bytes = self.text.as_bytes();
        self.at += 1;
        while let Some(byte) = bytes.get(self.at) {
            self.at += match byte {
                b'"' => break,
                b'\\' => 2,
                _ => 1,
            };
        }
        self.at = (self.at + 1).min(bytes.len());
    }

    fn pass_nested(&mut self) {
        let bytes = self.text.as_bytes();
        let mut depth = 0usize;
        while let Some(byte) = bytes.get(self.at) {
            match byte {
                b'"' => {
                    self.pass_string();
                    continue;
                }
                b'{' | b'[' => depth += 1,
                b'}' | b']' => depth = depth.saturating_sub(1),
                _ => {}
            }
            self.at += 1;
            if depth == 0 {
                break;
            }
        }
    }
}

/// What a JSON string contains; `None` if the value is not a string.
pub(crate) fn string(value: &str) -> Option<Cow<'_, str>> {
    let inner = value.strip_prefix('"')?.strip_suffix('"')?;
    // Most strings are so short that the general search of `str` takes longer.
    match inner.bytes().any(|byte| byte == b'\\') {
        true => serde_json::from_str(value).ok().map(Cow::Owned),
        false => Some(Cow::Borrowed(inner)),
    }
}

/// Appends a text as a JSON string.
pub(crate) fn write_string(text: &str, out: &mut String) {
    let plain = text.bytes().all(|byte| byte >= 0x20 && byte != b'"' && byte != b'\\');
    if plain {
        out.push('"');
        out.push_str(text);
        out.push('"');
    } else {
        out.push_str(&serde_json::Value::from(text).to_string());
    }
}

/// The type of a value, for messages.
pub(crate) fn type_of(value: &str) -> &'static str {
    match value.as_bytes().first() {
        Some(b'"') => "a string",
        Some(b'{') => "an object",
        Some(b'[') => "an array",
        Some(b't' | b'f') => "a boolean",
        Some(b'n') => "null",
        _ => "a number",
    }
}

/// A JSON pointer. Its text is as in the fragment of a URI, so that it has no spaces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pointer {
    tokens: Vec<Box<str>>,
}

impl Pointer {
    /// Parses a pointer; the whole value has the empty one.
    pub(crate) fn parse(text: &str) -> Result<Pointer, String> {
        if text.is_empty() {
            return Ok(Pointer { tokens: Vec::new() });
        }
        let wrong = |reason: &str| format!("{text:?} is not a JSON pointer: {reason}");
        let rest = text.strip_prefix('/').ok_or_else(|| wrong("it begins with a slash, such as /user/id"))?;
        let token = |token: &str| {
            let token = decode(token).ok_or_else(|| wrong("% is followed by two hexadecimal digits"))?;
            let escaped = token.replace("~1", "").replace("~0", "");
            if escaped.contains('~') {
                return Err(wrong("a tilde is written as ~0, and a slash as ~1"));
            }
            Ok(token.replace("~1", "/").replace("~0", "~").into_boxed_str())
        };
        Ok(Pointer { tokens: rest.split('/').map(token).collect::<Result<_, _>>()? })
    }

    /// The value in a valid JSON text that the pointer names.
    pub(crate) fn find<'a>(&self, text: &'a str) -> Option<&'a str> {
        if self.tokens.is_empty() {
            return Some(text.trim_ascii());
        }
        let mut scanner = Scanner::new(text);
        for token in &self.tokens {
            let found = match scanner.peek()? {
                b'{' => enter_member(&mut scanner, token),
                b'[' => enter_element(&mut scanner, token),
                _ => false,
            };
            if !found {
                return None;
            }
        }
        Some(scanner.value())
    }
}

/// Moves to the value with this name.
fn enter_member(scanner: &mut Scanner<'_>, token: &str) -> bool {
    while let Some(name) = scanner.name() {
        if string(name).is_some_and(|name| name == token) {
            return true;
        }
        scanner.value();
    }
    false
}

/// Moves to the element with this index.
fn enter_element(scanner: &mut Scanner<'_>, token: &str) -> bool {
    let is_canonical = token == "0" || !token.starts_with(['0', '+']);
    let Some(index) = token.parse::<usize>().ok().filter(|_| is_canonical) else { return false };
    for _ in 0..index {
        if !scanner.has_element() {
            return false;
        }
        scanner.value();
    }
    scanner.has_element()
}

impl fmt::Display for Pointer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for token in &self.tokens {
            f.write_str("/")?;
            for byte in token.bytes() {
                match byte {
                    b'~' => f.write_str("~0")?,
                    b'/' => f.write_str("~1")?,
                    b'%' | b'"' | b'\\' | ..=b' ' | 0x7f.. => write!(f, "%{byte:02X}")?,
                    _ => write!(f, "{}", char::from(byte))?,
                }
            }
        }
        Ok(())
    }
}

/// Decodes `%20` and the like.
fn decode(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        rest = after;
        if *first != b'%' {
            bytes.push(*first);
            continue;
        }
        let (digits, after) = rest.split_at_checked(2)?;
        let digit = |byte: u8| char::from(byte).to_digit(16);
        bytes.push(u8::try_from(digit(digits[0])? * 16 + digit(digits[1])?).ok()?);
        rest = after;
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests;

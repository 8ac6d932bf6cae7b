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

    /// Passes the end of an array, after `has_element` has found it.
    pub(crate) fn leave_array(&mut self) {
        self.at += 1;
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
///
/// A string can contain half of a surrogate pair, such as `\ud83d`, which UTF-8 cannot express. So the result is WTF-8: UTF-8 in which
/// such a half has three bytes, like its neighbours.
pub(crate) fn wtf8(value: &str) -> Option<Cow<'_, [u8]>> {
    let mut rest = value.strip_prefix('"')?.strip_suffix('"')?.as_bytes();
    // Most strings are so short that the general search of `str` takes longer.
    let escape = |bytes: &[u8]| bytes.iter().position(|byte| *byte == b'\\');
    if escape(rest).is_none() {
        return Some(Cow::Borrowed(rest));
    }
    let mut text = Vec::with_capacity(rest.len());
    while let Some(at) = escape(rest) {
        text.extend_from_slice(&rest[..at]);
        rest = &rest[at..];
        let Some(unit) = escaped_unit(rest) else {
            text.push(match *rest.get(1)? {
                b'b' => 8,
                b'f' => 12,
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                other => other,
            });
            rest = &rest[2..];
            continue;
        };
        match char::decode_utf16([unit].into_iter().chain(escaped_unit(&rest[6..]))).next()? {
            Ok(character) => {
                text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                rest = &rest[6 * character.len_utf16()..];
            }
            Err(_) => {
                text.extend([0xed, 0x80 | ((unit >> 6) as u8 & 0x3f), 0x80 | (unit as u8 & 0x3f)]);
                rest = &rest[6..];
            }
        }
    }
    text.extend_from_slice(rest);
    Some(Cow::Owned(text))
}

/// The number in a leading `\uXXXX`.
fn escaped_unit(bytes: &[u8]) -> Option<u16> {
    u16::from_str_radix(str::from_utf8(bytes.strip_prefix(b"\\u")?.get(..4)?).ok()?, 16).ok()
}

/// The half of a surrogate pair with which a text in WTF-8 begins.
pub(crate) fn leading_half(text: &[u8]) -> Option<u16> {
    let [0xed, second @ 0xa0..=0xbf, third, ..] = *text else { return None };
    Some(0xd000 | (u16::from(second & 0x3f) << 6) | u16::from(third & 0x3f))
}

/// Appends a text in WTF-8 as a JSON string.
pub(crate) fn write_wtf8(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    write_escaped(text, out);
    out.push(b'"');
}

/// Appends a text in WTF-8 as the inside of a JSON string.
pub(crate) fn write_escaped(mut text: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = text.iter().position(|byte| matches!(byte, ..0x20 | b'"' | b'\\' | 0xed)) {
        out.extend_from_slice(&text[..at]);
        let half = leading_half(&text[at..]);
        match (half, text[at]) {
            (Some(half), _) => out.extend_from_slice(format!("\\u{half:04x}").as_bytes()),
            (None, 0xed) => out.push(0xed),
            (None, byte @ (b'"' | b'\\')) => out.extend([b'\\', byte]),
            (None, byte @ (8..=10 | 12 | 13)) => out.extend([b'\\', b"btn fr"[usize::from(byte - 8)]]),
            (None, byte) => out.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
        }
        text = &text[at + if half.is_some() { 3 } else { 1 }..];
    }
    out.extend_from_slice(text);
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

/// The member of a valid JSON text, if that is an object.
pub(crate) fn member<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut scanner = Scanner::new(text);
    (scanner.peek()? == b'{' && enter_member(&mut scanner, name)).then(|| scanner.value())
}

/// Moves to the value with this name. Of equal names the last one counts, as in JavaScript and Python.
fn enter_member(scanner: &mut Scanner<'_>, token: &str) -> bool {
    let mut found = None;
    while let Some(name) = scanner.name() {
        if wtf8(name).is_some_and(|name| *name == *token.as_bytes()) {
            found = Some(*scanner);
        }
        scanner.value();
    }
    found.map(|found| *scanner = found).is_some()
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

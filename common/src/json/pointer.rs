//! JSON pointers (RFC 6901). Filters and patches write them as strings. Folds write them as in the fragment of a URI, so that they
//! have no spaces: `/a%20b` of a fold is `/a b` of a filter.

use std::fmt;

use percent_encoding::percent_decode_str;

use super::scanner::Scanner;
use super::string::wtf8;

/// Why a text is no pointer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InvalidPointer {
    /// It does not begin with a slash.
    Start,
    /// A tilde is not followed by 0 or 1.
    Tilde,
}

/// The keys and indexes of a pointer, one at a time. The whole value has the empty pointer.
pub fn steps(pointer: &[u8]) -> impl Iterator<Item = Result<Vec<u8>, InvalidPointer>> {
    let mut parts = pointer.split(|byte| *byte == b'/');
    let start = parts.next().filter(|before| !before.is_empty()).map(|_| Err(InvalidPointer::Start));
    start.into_iter().chain(parts.map(unescaped))
}

fn unescaped(step: &[u8]) -> Result<Vec<u8>, InvalidPointer> {
    let mut pieces = step.split(|byte| *byte == b'~');
    let mut key = pieces.next().unwrap_or_default().to_vec();
    for piece in pieces {
        let [digit @ (b'0' | b'1'), rest @ ..] = piece else { return Err(InvalidPointer::Tilde) };
        key.push(if *digit == b'0' { b'~' } else { b'/' });
        key.extend_from_slice(rest);
    }
    Ok(key)
}

/// The element of an array that a step names.
pub fn index(step: &[u8]) -> Option<usize> {
    str::from_utf8(step).ok().filter(|_| matches!(step, b"0" | [b'1'..=b'9', ..]))?.parse().ok()
}

/// A pointer to one value.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Pointer {
    steps: Vec<Vec<u8>>,
}

impl Pointer {
    /// Parses a pointer of a fold.
    ///
    /// # Errors
    /// A sentence with the rule that it breaks.
    pub fn parse(text: &str) -> Result<Pointer, String> {
        let wrong = |reason: &str| format!("{text:?} is not a JSON pointer: {reason}");
        let mut parts = text.split('/');
        if parts.next() != Some("") {
            return Err(wrong("it begins with a slash, such as /user/id"));
        }
        let has_digits = |escape: &str| escape.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
        let step = |part: &str| {
            let step = percent_decode_str(part).decode_utf8().ok().filter(|_| part.split('%').skip(1).all(has_digits));
            let step = step.ok_or_else(|| wrong("% is followed by two hexadecimal digits"))?;
            unescaped(step.as_bytes()).map_err(|_| wrong("a tilde is written as ~0, and a slash as ~1"))
        };
        Ok(Pointer { steps: parts.map(step).collect::<Result<_, _>>()? })
    }

    /// Parses a pointer of a filter.
    ///
    /// # Errors
    /// The rule that it breaks.
    pub fn parse_string(text: &str) -> Result<Pointer, InvalidPointer> {
        Ok(Pointer { steps: steps(text.as_bytes()).collect::<Result<_, _>>()? })
    }

    /// The value in a valid JSON text that the pointer names.
    pub fn find<'a>(&self, text: &'a str) -> Option<&'a str> {
        if self.steps.is_empty() {
            return Some(text.trim_ascii());
        }
        let mut scanner = Scanner::new(text);
        for step in &self.steps {
            let found = match scanner.peek()? {
                b'{' => enter_member(&mut scanner, step),
                b'[' => enter_element(&mut scanner, step),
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
pub fn member<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut scanner = Scanner::new(text);
    (scanner.peek()? == b'{' && enter_member(&mut scanner, name.as_bytes())).then(|| scanner.value())
}

/// Moves to the value with this name. Of equal names the last one counts, as in JavaScript and Python.
fn enter_member(scanner: &mut Scanner<'_>, step: &[u8]) -> bool {
    let mut found = None;
    while let Some(name) = scanner.name() {
        if wtf8(name).is_some_and(|name| *name == *step) {
            found = Some(*scanner);
        }
        scanner.value();
    }
    found.map(|found| *scanner = found).is_some()
}

/// Moves to the element with this index.
fn enter_element(scanner: &mut Scanner<'_>, step: &[u8]) -> bool {
    let Some(index) = index(step) else { return false };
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
        for step in &self.steps {
            f.write_str("/")?;
            for byte in step.iter().copied() {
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

#[cfg(test)]
mod tests;

//! Tests a condition in one pass over a JSON text, however deep the pointer is. The pass can pause between any two tokens.

use super::{Comparison, Condition};
use crate::json;
use crate::work::SLICE;

/// The work for a token on the way to the pointer, apart from its bytes.
const TOKEN_WORK: usize = 8;
/// The same for a comparison, and for each byte of a number in it.
const COMPARISON_WORK: usize = 24;
const DIGIT_WORK: usize = 2;

/// A pass over one value.
pub(super) struct Walk<'a> {
    condition: &'a Condition,
    text: &'a [u8],
    at: usize,
    /// The innermost object or array that the pointer leads through or to.
    inner: Option<Container>,
    /// Those around it.
    outer: Vec<Container>,
    /// How many objects and arrays are open within it that the pointer does not lead to.
    skipped: usize,
    /// Whether the last value at the pointer meets the comparison. Parsers keep the last of equal keys.
    pub(super) holds: bool,
}

#[derive(Clone, Copy)]
enum Container {
    /// An object, before a key.
    Key,
    /// An object, after a key, and whether the pointer has that key.
    Member(bool),
    /// An array, and how many elements come before the one that the pointer means, unless that is past.
    Element(Option<usize>),
    /// An array in which the pointer means any element, and whether an earlier one has met the condition.
    Any(bool),
    /// The array at the pointer, each of whose elements is compared.
    Compared,
}

impl<'a> Walk<'a> {
    pub(super) fn new(condition: &'a Condition, text: &'a [u8]) -> Walk<'a> {
        Walk { condition, text, at: 0, inner: None, outer: Vec::new(), skipped: 0, holds: false }
    }

    pub(super) fn is_done(&self) -> bool {
        self.at >= self.text.len()
    }

    /// Goes on for about a slice, and returns the work.
    pub(super) fn advance(&mut self) -> usize {
        let mut work = 0;
        while work < SLICE && !self.is_done() {
            let start = self.at;
            match self.skipped {
                0 => work += self.token(),
                _ => self.skip(start + SLICE - work),
            }
            work += self.at - start;
        }
        work
    }

    /// Passes over what the pointer does not lead to, up to about `end`.
    fn skip(&mut self, end: usize) {
        let end = end.min(self.text.len());
        while self.skipped > 0 && self.at < end {
            self.at += 1;
            match self.text[self.at - 1] {
                b'"' => self.at = json::string_end(self.text, self.at),
                b'[' | b'{' => self.skipped += 1,
                b']' | b'}' => self.skipped -= 1,
                _ => {}
            }
        }
    }

    /// Takes a token, and returns its work apart from its bytes.
    fn token(&mut self) -> usize {
        let (text, start) = (self.text, self.at);
        self.at += 1;
        match text[start] {
            b':' | ..=b' ' => return 0,
            b',' => {
                self.inner = self.inner.map(|inner| inner.after_comma(self.holds));
                return 0;
            }
            b']' | b'}' => {
                self.holds |= matches!(self.inner, Some(Container::Any(true)));
                self.inner = self.outer.pop();
                return 0;
            }
            b'[' | b'{' => {}
            b'"' => self.at = json::string_end(text, self.at),
            _ => {
                let rest = &text[self.at..];
                let end = rest.iter().position(|byte| matches!(byte, b',' | b']' | b'}' | ..=b' '));
                self.at += end.unwrap_or(rest.len());
            }
        }
        let token = &text[start..self.at];
        match self.inner {
            Some(Container::Key) => {
                let is_meant = is_key(json::inside(token, b'"'), &self.condition.path[self.outer.len()]);
                self.inner = Some(Container::Member(is_meant));
            }
            None | Some(Container::Member(true) | Container::Element(Some(0)) | Container::Any(false)) => {
                return self.wanted(token);
            }
            Some(Container::Compared) if !self.holds && !is_opening(token) => return self.compare(token),
            Some(Container::Member(false) | Container::Element(_) | Container::Any(true) | Container::Compared) => {
                self.skipped = usize::from(is_opening(token));
            }
        }
        TOKEN_WORK
    }

    /// Takes the first token of a value that the pointer leads through or to.
    fn wanted(&mut self, token: &[u8]) -> usize {
        let Condition { path, comparison, .. } = self.condition;
        let step = path.get(self.outer.len() + usize::from(self.inner.is_some()));
        self.holds = step.is_none() && comparison.is_none();
        let container = match (token, step) {
            (b"{", Some(_)) => Some(Container::Key),
            (b"[", Some(step)) if step == "*" => Some(Container::Any(false)),
            (b"[", Some(step)) => Some(Container::Element(json::index(step.as_bytes()))),
            (b"[", None) if comparison.is_some() => Some(Container::Compared),
            (_, None) if !is_opening(token) => return self.compare(token),
            _ => None,
        };
        match container {
            Some(container) => self.outer.extend(self.inner.replace(container)),
            None => self.skipped = usize::from(is_opening(token)),
        }
        TOKEN_WORK
    }

    fn compare(&mut self, token: &[u8]) -> usize {
        let comparison = self.condition.comparison.as_ref();
        self.holds = comparison.is_none_or(|comparison| comparison.holds(token));
        let digits = if token.starts_with(b"\"") { 0 } else { DIGIT_WORK * token.len() };
        COMPARISON_WORK * comparison.map_or(1, Comparison::count) + digits
    }
}

impl Container {
    /// `holds` is the result for the value before the comma.
    fn after_comma(self, holds: bool) -> Container {
        match self {
            Container::Key | Container::Member(_) => Container::Key,
            Container::Element(before) => Container::Element(before.and_then(|before| before.checked_sub(1))),
            Container::Any(earlier) => Container::Any(earlier || holds),
            Container::Compared => Container::Compared,
        }
    }
}

fn is_opening(token: &[u8]) -> bool {
    matches!(token, b"[" | b"{")
}

/// Whether a stored key is this step of a pointer. Escapes only make a key longer.
fn is_key(key: &[u8], step: &str) -> bool {
    key.len() >= step.len() && *json::unescaped_beyond(key, step.len()) == *step.as_bytes()
}

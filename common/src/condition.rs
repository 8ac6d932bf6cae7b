//! Conditions on JSON values, such as `/type=tool_call`. Gateways apply them to messages, and storage nodes to attributes. They work
//! on the stored text, and build no tree.

mod comparison;
mod decimal;
mod term;
mod walk;

use crate::json::{self, InvalidPointer};
use crate::limits::FILTER_TERM_BYTES_MAX;
use crate::work::Meter;
use comparison::Comparison;
use decimal::Decimal;
use walk::Walk;

/// A test of the value at a JSON pointer.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Condition {
    /// As the client wrote it.
    text: String,
    /// The keys and indexes of the pointer. In an array, `*` means any element.
    path: Vec<String>,
    /// `None` if the value only has to exist.
    comparison: Option<Comparison>,
    is_negated: bool,
}

impl Condition {
    /// Parses a condition.
    ///
    /// # Errors
    /// The problem, as the rest of a sentence about the condition.
    pub fn parse(text: &str) -> Result<Condition, &'static str> {
        if text.is_empty() || text.len() > FILTER_TERM_BYTES_MAX {
            return Err("must be a condition of 1 to 1024 bytes, such as /type=tool_call");
        }
        let absent = text.strip_prefix('!').filter(|rest| !rest.is_empty() && !rest.starts_with('='));
        let (pointer, rest) = split_pointer(absent.unwrap_or(text))?;
        let (comparison, is_negated) = match (rest, absent) {
            ("", _) => (None, absent.is_some()),
            (_, Some(_)) => return Err("can have ! only before a pointer alone: write /type!=token"),
            (_, None) => (Some(Comparison::parse(rest)?), rest.starts_with('!')),
        };
        Ok(Condition { text: text.to_owned(), path: path(&pointer)?, comparison, is_negated })
    }

    /// The text from which it was parsed.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether a valid JSON value meets the condition. The work is linear in the size of the value, whatever the condition.
    pub async fn matches(&self, value: &[u8], meter: &mut Meter) -> bool {
        let mut walk = Walk::new(self, value);
        while !walk.is_done() {
            meter.spend(walk.advance()).await;
        }
        walk.holds != self.is_negated
    }
}

/// The pointer at the beginning of a condition, and the rest.
fn split_pointer(text: &str) -> Result<(String, &str), &'static str> {
    if text.starts_with('"') {
        let mut strings = serde_json::Deserializer::from_str(text).into_iter::<String>();
        let pointer = strings.next().and_then(Result::ok).ok_or("has a pointer in quotes that is no JSON string")?;
        return Ok((pointer, &text[strings.byte_offset()..]));
    }
    match text.split_at(text.find(['=', '!', '<', '>']).unwrap_or(text.len())) {
        (pointer, _) if pointer.ends_with(' ') => {
            Err("has a space after its pointer: remove it, or put the pointer in quotes")
        }
        (pointer, rest) => Ok((pointer.to_owned(), rest)),
    }
}

fn path(pointer: &str) -> Result<Vec<String>, &'static str> {
    let step = |step: Result<Vec<u8>, InvalidPointer>| match step {
        Ok(step) => Ok(String::from_utf8_lossy(&step).into_owned()),
        Err(InvalidPointer::Start) => Err("must begin with a JSON pointer, and that with /: write /type=tool_call"),
        Err(InvalidPointer::Tilde) => Err("has an invalid pointer: write ~ in a key as ~0, and / as ~1"),
    };
    json::steps(pointer.as_bytes()).map(step).collect()
}

#[cfg(test)]
mod tests;

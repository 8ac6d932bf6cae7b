//! Conditions on JSON values, such as `/type=tool_call`. Gateways apply them to messages, and storage nodes to attributes. They work
//! on the stored text, and build no tree.

mod decimal;

use std::cmp::Ordering;

use crate::json;
use crate::limits::FILTER_TERM_BYTES_MAX;
use decimal::Decimal;

/// A test of the value at a JSON pointer.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Condition {
    /// As the client wrote it.
    text: String,
    /// The keys and indexes of the pointer.
    path: Vec<String>,
    /// `None` if the value only has to exist.
    comparison: Option<Comparison>,
    is_negated: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Comparison {
    /// How the value may compare with the operand.
    accepted: &'static [Ordering],
    operand: String,
    /// Whether the operand is only a text, even if it looks like a number or a literal.
    is_quoted: bool,
}

/// Each operator comes before those that it begins with.
const OPERATORS: [(&str, &[Ordering]); 6] = [
    ("!=", &[Ordering::Equal]),
    ("<=", &[Ordering::Less, Ordering::Equal]),
    (">=", &[Ordering::Greater, Ordering::Equal]),
    ("=", &[Ordering::Equal]),
    ("<", &[Ordering::Less]),
    (">", &[Ordering::Greater]),
];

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

    /// Whether a valid JSON value meets the condition.
    pub fn matches(&self, value: &[u8]) -> bool {
        let found = self.path.iter().try_fold(value.trim_ascii(), |value, step| child(value, step));
        let holds = |found: &[u8]| match &self.comparison {
            None => true,
            Some(comparison) => comparison.holds(found) || json::elements(found).any(|one| comparison.holds(one)),
        };
        found.is_some_and(holds) != self.is_negated
    }
}

impl Comparison {
    fn parse(text: &str) -> Result<Comparison, &'static str> {
        let split = OPERATORS.iter().find_map(|(operator, accepted)| Some((text.strip_prefix(operator)?, *accepted)));
        let unknown = "must have one of the operators =, !=, <, <=, > and >= after its pointer";
        let (operand, accepted) = split.ok_or(unknown)?;
        if operand.starts_with(['=', '<', '>', ' ']) {
            return Err(
                "has an unknown operator, or a space after it: write /id=1, and put a value that begins so in quotes",
            );
        }
        let is_quoted = operand.starts_with('"');
        let operand = match is_quoted {
            true => serde_json::from_str(operand).map_err(|_| "has a value in quotes that is no JSON string")?,
            false => operand.to_owned(),
        };
        Ok(Comparison { accepted, operand, is_quoted })
    }

    fn holds(&self, value: &[u8]) -> bool {
        let operand = self.operand.as_bytes();
        let order = match value.first() {
            Some(b'"') => Some(json::unescaped(json::inside(value, b'"')).as_ref().cmp(operand)),
            _ if self.is_quoted => None,
            Some(b't' | b'f' | b'n') => return self.accepted == [Ordering::Equal] && value == operand,
            _ => Decimal::parse(value).zip(Decimal::parse(operand)).map(|(value, operand)| value.compare(&operand)),
        };
        order.is_some_and(|order| self.accepted.contains(&order))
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
    if !pointer.is_empty() && !pointer.starts_with('/') {
        return Err("must begin with a JSON pointer, and that with /: write /type=tool_call");
    }
    if pointer.split('~').skip(1).any(|escaped| !escaped.starts_with(['0', '1'])) {
        return Err("has an invalid pointer: write ~ in a key as ~0, and / as ~1");
    }
    Ok(pointer.split('/').skip(1).map(|step| step.replace("~1", "/").replace("~0", "~")).collect())
}

/// The member of an object, or the element of an array. Parsers keep the last of equal keys.
fn child<'a>(value: &'a [u8], step: &str) -> Option<&'a [u8]> {
    if value.starts_with(b"[") {
        let is_index = step == "0" || !step.starts_with(['0', '+']);
        return json::elements(value).nth(step.parse().ok().filter(|_| is_index)?);
    }
    // Escapes only make a key longer.
    let is_meant = |key: &[u8]| key.len() >= step.len() && *json::unescaped(key) == *step.as_bytes();
    json::members(value).filter(|(key, _)| is_meant(key)).last().map(|(_, value)| value)
}

#[cfg(test)]
mod tests;

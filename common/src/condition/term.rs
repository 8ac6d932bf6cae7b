//! Terms for an index of attributes. A term is a hash of a top-level key and a value. Equal values have equal terms, so an index finds
//! every match of an equality, and perhaps more. Stored: the hash of a value never changes.

use std::collections::BTreeMap;

use serde_json::value::RawValue;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::{Condition, Decimal};
use crate::{Attributes, json};

impl Condition {
    /// The term that all attributes have which meet the condition. `None` unless it is an equality of a top-level member.
    pub fn term(&self) -> Option<u64> {
        self.equality().map(|(key, operand)| term(key, operand.as_bytes()))
    }

    /// The key and the operand.
    fn equality(&self) -> Option<(&str, &str)> {
        let ([key], Some(comparison), false) = (&self.path[..], &self.comparison, self.is_negated) else { return None };
        Some((key, comparison.equality()?))
    }
}

impl Attributes {
    /// The terms of the top-level members, and of the elements of those that are arrays. `None` if they are more than `count_max`.
    pub fn terms(&self, count_max: usize) -> Option<Vec<u64>> {
        terms(self.as_str()).filter(|terms| terms.len() <= count_max)
    }
}

fn terms(attributes: &str) -> Option<Vec<u64>> {
    let mut terms = Vec::new();
    for (key, value) in serde_json::from_str::<BTreeMap<String, &RawValue>>(attributes).ok()? {
        let values = if value.get().starts_with('[') { serde_json::from_str(value.get()).ok()? } else { vec![value] };
        for value in values.into_iter().map(|value| value.get().as_bytes()) {
            match value.first() {
                Some(b'[' | b'{') => {}
                Some(b'"') => terms.push(term(&key, &json::unescaped_beyond(json::inside(value, b'"'), value.len()))),
                _ => terms.push(term(&key, value)),
            }
        }
    }
    terms.sort_unstable();
    terms.dedup();
    Some(terms)
}

/// An unquoted operand means a text and a number. So a text that looks like a number has the term of that number.
fn term(key: &str, value: &[u8]) -> u64 {
    let number = Decimal::parse(value).map(|number| number.canonical());
    xxh3_64_with_seed(number.as_deref().unwrap_or(value), xxh3_64(key.as_bytes()))
}

#[cfg(test)]
mod tests;

//! Differences between two JSON values.

use std::collections::BTreeSet;

use serde::Serialize;
use serde_json::Value;

/// A part of the way to a value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(untagged)]
pub enum PathPart {
    /// An element of an array.
    Index(usize),
    /// A member of an object.
    Key(String),
}

/// A value that differs between two states.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Difference {
    /// Where the value is. Empty if the states differ as a whole.
    pub path: Vec<PathPart>,
    /// The value in the first state; `None` if it was added.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<Value>,
    /// The value in the second state; `None` if it was removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<Value>,
}

/// All differences, in the order of their paths. Objects are compared by key, arrays by index, other values as a whole.
pub(super) fn between(before: &Value, after: &Value) -> Vec<Difference> {
    let mut found = Vec::new();
    compare(&mut Vec::new(), Some(before), Some(after), &mut found);
    found
}

fn compare(path: &mut Vec<PathPart>, before: Option<&Value>, after: Option<&Value>, found: &mut Vec<Difference>) {
    let parts: BTreeSet<PathPart> = match (before, after) {
        (Some(Value::Object(before)), Some(Value::Object(after))) => {
            before.keys().chain(after.keys()).cloned().map(PathPart::Key).collect()
        }
        (Some(Value::Array(before)), Some(Value::Array(after))) => {
            (0..before.len().max(after.len())).map(PathPart::Index).collect()
        }
        (before, after) if before == after => return,
        (before, after) => {
            return found.push(Difference { path: path.clone(), before: before.cloned(), after: after.cloned() });
        }
    };
    for part in parts {
        let (before, after) = (member(before, &part), member(after, &part));
        path.push(part.clone());
        compare(path, before, after, found);
        path.pop();
    }
}

fn member<'a>(value: Option<&'a Value>, part: &PathPart) -> Option<&'a Value> {
    match part {
        PathPart::Index(index) => value?.get(index),
        PathPart::Key(key) => value?.get(key),
    }
}

#[cfg(test)]
mod tests;

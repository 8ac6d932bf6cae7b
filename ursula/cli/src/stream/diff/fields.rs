//! Compares JSON by its fields, so that the order of members, white space and escapes do not count. Numbers count as they are
//! written. Pure.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::Serialize;
use ursula_common::json::{self, Pointer, Scanner};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128, xxh3_128_with_seed};

use crate::stream::sink::as_json;

/// Values that are nested deeper are compared as text.
const DEPTH_MAX: usize = 64;
/// The most changes that are named for one pair of events.
const CHANGES_MAX: usize = 100;

/// The pointers and the values of the members of an object or an array.
type Members<'a> = Vec<(String, &'a str)>;

/// The fields that do not count. In their pointers, `*` stands for every name and index.
pub(super) struct Ignored(Vec<Vec<String>>);

/// A field that differs. A side that lacks it has `None`.
#[derive(Serialize)]
pub(super) struct Change {
    pub(super) pointer: String,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "as_json")]
    pub(super) left: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "as_json")]
    pub(super) right: Option<String>,
}

/// Checks the value of `--ignore`.
pub(super) fn parse_pattern(text: &str) -> Result<String, &'static str> {
    if !text.starts_with('/') {
        return Err("a JSON pointer begins with a slash, such as /id");
    }

    Pointer::parse_string(text).map_err(|_| "in a JSON pointer, a tilde is written as ~0, and a slash as ~1")?;
    Ok(text.to_owned())
}

impl Ignored {
    pub(super) fn new(patterns: &[String]) -> Ignored {
        Ignored(patterns.iter().map(|pattern| pattern.split('/').map(str::to_owned).collect()).collect())
    }

    fn has(&self, pointer: &str) -> bool {
        self.0.iter().any(|pattern| {
            let mut steps = pointer.split('/');
            let begins_so =
                pattern.iter().all(|wanted| steps.next().is_some_and(|step| wanted == step || wanted == "*"));

            begins_so && steps.next().is_none()
        })
    }
}

/// Calls `visit` with the pointer and the text of each field that counts. An object or an array is visited as its bracket.
pub(super) fn walk(value: &str, ignored: &Ignored, visit: &mut impl FnMut(&str, &str)) {
    walk_at(&mut Scanner::new(value), &mut String::new(), 0, ignored, visit);
}

fn walk_at(
    scanner: &mut Scanner<'_>,
    pointer: &mut String,
    depth: usize,
    ignored: &Ignored,
    visit: &mut impl FnMut(&str, &str),
) {
    if ignored.has(pointer) {
        scanner.value();
        return;
    }

    match scanner.peek() {
        Some(bracket @ (b'{' | b'[')) if depth < DEPTH_MAX => {
            visit(pointer, if bracket == b'{' { "{" } else { "[" });
            each_member(scanner, pointer, |scanner, pointer| walk_at(scanner, pointer, depth + 1, ignored, visit));
        }
        _ => visit(pointer, scanner.value()),
    }
}

/// Calls `take` at each member of an object or an array, with its pointer. `take` must pass the value.
fn each_member<'a>(
    scanner: &mut Scanner<'a>,
    pointer: &mut String,
    mut take: impl FnMut(&mut Scanner<'a>, &mut String),
) {
    let parent = pointer.len();

    if scanner.peek() == Some(b'{') {
        while let Some(name) = scanner.name() {
            push_name(pointer, name);
            take(scanner, pointer);
            pointer.truncate(parent);
        }
        return;
    }

    let mut index = 0;
    while scanner.has_element() {
        write!(pointer, "/{index}").expect("a string takes all");
        take(scanner, pointer);
        pointer.truncate(parent);
        index += 1;
    }
    scanner.leave_array();
}

fn push_name(pointer: &mut String, quoted: &str) {
    let name = json::wtf8(quoted).unwrap_or_default();

    pointer.push('/');
    for letter in String::from_utf8_lossy(&name).chars() {
        match letter {
            '~' => pointer.push_str("~0"),
            '/' => pointer.push_str("~1"),
            _ => pointer.push(letter),
        }
    }
}

/// The hash of one field.
pub(super) fn hash(pointer: &str, value: &str) -> u128 {
    let seed = xxh3_64(pointer.as_bytes());

    match json::wtf8(value) {
        Some(text) => xxh3_128_with_seed(&text, !seed),
        None => xxh3_128_with_seed(value.as_bytes(), seed),
    }
}

/// A hash that equal values share.
pub(super) fn fingerprint(value: &str, ignored: &Ignored) -> u128 {
    let mut sum = 0u128;
    walk(value, ignored, &mut |pointer, value| sum = sum.wrapping_add(hash(pointer, value)));

    sum
}

/// A hash that the events of one type share: that of their `type`, or else of their names.
pub(super) fn shape(value: &str) -> u128 {
    if let Some(kind) = json::member(value, "type") {
        return hash("/type", kind);
    }

    let members = members(value, "").unwrap_or_default();
    members.iter().fold(0, |sum, (pointer, _)| sum ^ xxh3_128(pointer.as_bytes()))
}

/// `None` unless the value is an object or an array.
fn members<'a>(value: &'a str, pointer: &str) -> Option<Members<'a>> {
    let mut scanner = Scanner::new(value);
    scanner.peek().filter(|first| matches!(first, b'{' | b'['))?;

    let mut members = Vec::new();
    each_member(&mut scanner, &mut pointer.to_owned(), |scanner, pointer| {
        members.push((pointer.clone(), scanner.value()));
    });
    Some(members)
}

/// The first fields that differ, in the order of the left value.
pub(super) fn changes(left: &str, right: &str, ignored: &Ignored) -> Vec<Change> {
    let mut changes = Vec::new();
    add_changes("", Some(left), Some(right), ignored, &mut changes);

    changes
}

fn add_changes(pointer: &str, left: Option<&str>, right: Option<&str>, ignored: &Ignored, changes: &mut Vec<Change>) {
    let is_equal = left.map(|value| hash("", value)) == right.map(|value| hash("", value));
    if is_equal || ignored.has(pointer) || changes.len() == CHANGES_MAX {
        return;
    }

    let Some((left_members, right_members)) = members_of_both(pointer, left, right) else {
        let (left, right) = (left.map(str::to_owned), right.map(str::to_owned));
        changes.push(Change { pointer: pointer.to_owned(), left, right });
        return;
    };

    let mut unpaired: BTreeMap<String, &str> = right_members.into_iter().collect();
    for (pointer, value) in left_members {
        add_changes(&pointer, Some(value), unpaired.remove(&pointer), ignored, changes);
    }
    for (pointer, value) in unpaired {
        add_changes(&pointer, None, Some(value), ignored, changes);
    }
}

/// The members of two objects, or of two arrays.
fn members_of_both<'a>(
    pointer: &str,
    left: Option<&'a str>,
    right: Option<&'a str>,
) -> Option<(Members<'a>, Members<'a>)> {
    let (left, right) = (left?, right?);
    if json::type_of(left) != json::type_of(right) || pointer.matches('/').count() >= DEPTH_MAX {
        return None;
    }

    members(left, pointer).zip(members(right, pointer))
}

#[cfg(test)]
mod tests;

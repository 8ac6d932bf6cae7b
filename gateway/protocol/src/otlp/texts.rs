//! Takes texts out of JSON without building a tree, which can be many times as large. The JSON need not be valid:
//! exporters cut long attributes off.

use std::iter::from_fn;

use ursula_common::json::{Scanner, wtf8};

/// A longer attribute of a stream is cut. All of them fit into the attributes, also as escapes.
pub(super) const LABEL_CHARS_MAX: usize = 100;

pub(super) fn unquoted(value: &str) -> &str {
    value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(value)
}

/// The content of a string, unless it is empty.
pub(super) fn text(value: &str) -> Option<String> {
    let bytes = wtf8(value).filter(|bytes| !bytes.is_empty())?;
    match String::from_utf8(bytes.into_owned()) {
        Ok(text) => Some(text),
        Err(error) => Some(String::from_utf8_lossy(error.as_bytes()).into_owned()),
    }
}

/// A string or an integer as an attribute of a stream.
pub(super) fn label(value: &str) -> Option<String> {
    match text(value) {
        Some(text) if text.len() <= LABEL_CHARS_MAX => Some(text),
        Some(text) => Some(cut(&text)),
        None => value.parse::<i64>().ok().map(|number| number.to_string()),
    }
}

pub(super) fn cut(text: &str) -> String {
    let end = text.char_indices().nth(LABEL_CHARS_MAX).map_or(text.len(), |(at, _)| at);
    text[..end].to_owned()
}

/// The elements of an array. Any other value has none.
pub(super) fn elements(array: &str) -> impl Iterator<Item = &str> {
    let mut scanner = Scanner::new(if array.starts_with('[') { array } else { "" });
    from_fn(move || scanner.has_element().then(|| scanner.value())).take_while(|value| !value.is_empty())
}

/// The names and values of an object. Any other value has none.
pub(super) fn members(object: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut scanner = Scanner::new(if object.starts_with('{') { object } else { "" });
    from_fn(move || Some((unquoted(scanner.name()?), scanner.value())))
}

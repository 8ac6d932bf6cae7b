//! The query of a request.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;

use crate::{ProtocolError, path};

/// The query parameters that the server reads. It ignores all others.
pub const PARAMETERS: [&str; 22] = [
    ACCESS_TOKEN,
    "after",
    "all",
    "as",
    "at",
    "before",
    "cursor",
    "forks",
    "format",
    "id",
    LAST_EVENT_ID,
    "limit",
    "list",
    "live",
    "missing",
    "offset",
    "opt-in",
    "patch",
    "pending_only",
    "prefix",
    "skip-refused",
    "stream",
];

/// Replaces the header `Authorization`; the name is that of RFC 6750.
pub(crate) const ACCESS_TOKEN: &str = "access_token";

/// Replaces the header `Last-Event-ID`. Polyfills write it as `lastEventId`, `Last-Event-ID`, `lastEventID` or
/// `evs_last_event_id`.
pub(crate) const LAST_EVENT_ID: &str = "lastEventId";

/// The last value of a parameter that must be valid text.
///
/// # Errors
/// [`ProtocolError::InvalidQuery`].
pub(crate) fn text(query: Option<&str>, wanted: &'static str) -> Result<Option<String>, ProtocolError> {
    let mut found = None;
    for (_, value) in encoded_pairs(query).filter(|(name, _)| *name == wanted) {
        let problem = "must be UTF-8, with two hexadecimal digits after each %";
        let value = value.replace('+', " ");
        let value = path::decode(&value).map_err(|_| ProtocolError::InvalidQuery { name: wanted, problem })?;
        found = Some(value.into_owned());
    }
    Ok(found)
}

/// Like [`text`], for a parameter whose second value must not be ignored.
///
/// # Errors
/// [`ProtocolError::InvalidQuery`].
pub(crate) fn single(query: Option<&str>, name: &'static str) -> Result<Option<String>, ProtocolError> {
    match encoded_pairs(query).filter(|(other, _)| *other == name).count() {
        0 | 1 => text(query, name),
        _ => Err(ProtocolError::InvalidQuery { name, problem: "must be given only once" }),
    }
}

/// Whether a query has this parameter.
pub(crate) fn has(query: Option<&str>, wanted: &str) -> bool {
    encoded_pairs(query).any(|(name, _)| name == wanted)
}

/// The parameters of a query, in order, with decoded values.
pub(crate) fn pairs(query: Option<&str>) -> impl Iterator<Item = (&'static str, Cow<'_, str>)> {
    encoded_pairs(query).map(|(name, value)| (name, decode(value)))
}

/// Whether a pair of an encoded query has this name.
pub(crate) fn is_parameter(pair: &str, name: &str) -> bool {
    decode(pair.split('=').next().unwrap_or_default()) == name
}

fn encoded_pairs(query: Option<&str>) -> impl Iterator<Item = (&'static str, &str)> {
    query.unwrap_or_default().split('&').filter_map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        Some((parameter(&decode(name))?, value))
    })
}

fn parameter(name: &str) -> Option<&'static str> {
    let letters = name.strip_prefix("evs_").unwrap_or(name).bytes().filter(u8::is_ascii_alphabetic);
    match letters.map(|letter| letter.to_ascii_lowercase()).eq(*b"lasteventid") {
        true => Some(LAST_EVENT_ID),
        false => PARAMETERS.into_iter().find(|known| *known == name),
    }
}

/// Decodes text as forms encode it, with `+` for a space. Invalid UTF-8 becomes U+FFFD, which no valid value contains.
fn decode(text: &str) -> Cow<'_, str> {
    if !text.contains('+') {
        return percent_decode_str(text).decode_utf8_lossy();
    }
    Cow::Owned(percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned())
}

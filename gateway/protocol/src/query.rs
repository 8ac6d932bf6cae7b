//! The query of a request.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;
use ursula_common::limits::LIST_ITEMS_MAX;

use crate::{ProtocolError, headers, query};

/// The query parameters that the server reads. It ignores all others, except in a request that removes data.
pub const PARAMETERS: [&str; 50] = [
    ACCESS_TOKEN,
    "after",
    "all",
    "as",
    "at",
    "attributes",
    "before",
    "bucket",
    "bytes",
    "confirm",
    "contains",
    "cursor",
    "data",
    "delimiter",
    "expires-at",
    "fold",
    "forks",
    "format",
    "having",
    "heartbeat",
    "id",
    "ignore-case",
    "join",
    TIMER_KEY,
    "last",
    LAST_EVENT_ID,
    "limit",
    "list",
    "live",
    "lose-state",
    "matching",
    "max-age",
    "max-bytes",
    "missing",
    "offset",
    "open-ended",
    "opt-in",
    "order",
    "partial",
    "patch",
    "pending_only",
    "prefix",
    "skip-refused",
    "stream",
    "ttl",
    "until",
    "usage",
    "wait",
    "where",
    "within",
];

/// Replaces the header `Authorization`; the name is that of RFC 6750.
pub(crate) const ACCESS_TOKEN: &str = "access_token";

/// The idempotency key of a timer. Other requests treat it as unknown, because proxies take API keys under this name.
pub(crate) const TIMER_KEY: &str = "key";

/// Replaces the header `Last-Event-ID`. Polyfills write it as `lastEventId`, `Last-Event-ID`, `lastEventID` or
/// `evs_last_event_id`.
pub(crate) const LAST_EVENT_ID: &str = "lastEventId";

/// The last value of a parameter that must be valid text.
///
/// # Errors
/// [`ProtocolError::InvalidQuery`].
pub(crate) fn text(query: Option<&str>, wanted: &'static str) -> Result<Option<String>, ProtocolError> {
    all(query, wanted).map(|mut values| values.pop())
}

/// All values of a parameter that must be valid text.
///
/// # Errors
/// [`ProtocolError::InvalidQuery`].
pub(crate) fn all(query: Option<&str>, wanted: &'static str) -> Result<Vec<String>, ProtocolError> {
    let problem = "must be UTF-8, with two hexadecimal digits after each %";
    let decode = |value: &str| {
        percent_decoded(&value.replace('+', " ")).map(Cow::into_owned).map_err(|_| invalid(wanted, problem))
    };
    encoded_pairs(query).filter(|(name, _)| *name == wanted).map(|(_, value)| decode(value)).collect()
}

/// Whether a parameter is `true`.
///
/// # Errors
/// [`ProtocolError::InvalidQuery`] unless it is `true`, `false` or missing.
pub(crate) fn flag(query: Option<&str>, name: &'static str) -> Result<bool, ProtocolError> {
    boolean(name, single(query, name)?)
}

/// The same for a value of the parameter `name`.
///
/// # Errors
/// Those of [`flag`].
pub(crate) fn boolean(name: &'static str, value: Option<String>) -> Result<bool, ProtocolError> {
    match value.as_deref() {
        None | Some("false") => Ok(false),
        Some("true") => Ok(true),
        Some(_) => Err(invalid(name, "must be true or false")),
    }
}

/// A number of matches, messages or records.
///
/// # Errors
/// [`ProtocolError::InvalidQuery`].
pub(crate) fn count(query: Option<&str>, name: &'static str) -> Result<Option<u64>, ProtocolError> {
    let parse = |text: String| headers::digits(&text).filter(|count| (1..=100_000).contains(count));
    single(query, name)?.map(|text| parse(text).ok_or(invalid(name, "must be a number from 1 to 100000"))).transpose()
}

/// Whether a query has a parameter other than these and [`ACCESS_TOKEN`], even one that no request takes.
pub(crate) fn has_other(query: Option<&str>, names: &[&str]) -> bool {
    let is_taken = |pair| is_parameter(pair, ACCESS_TOKEN) || names.iter().any(|name| is_parameter(pair, name));
    query.unwrap_or_default().split('&').any(|pair| !pair.is_empty() && !is_taken(pair))
}

/// Refuses the first of these parameters that a query has. To ignore it would give the client a wrong result.
///
/// # Errors
/// [`ProtocolError::InvalidQuery`].
pub(crate) fn refuse(query: Option<&str>, names: &[&str], problem: &'static str) -> Result<(), ProtocolError> {
    encoded_pairs(query).find(|(name, _)| names.contains(name)).map_or(Ok(()), |(name, _)| Err(invalid(name, problem)))
}

pub(crate) fn invalid(name: &'static str, problem: &'static str) -> ProtocolError {
    ProtocolError::InvalidQuery { name, problem }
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

/// The most entries of a page of a list.
pub(crate) fn list_limit(text: Option<&str>) -> Result<u32, ProtocolError> {
    let mut limit = LIST_ITEMS_MAX;
    for (_, value) in query::pairs(text).filter(|(name, _)| *name == "limit") {
        let problem = "must be a number, at least 1";
        let wanted = headers::digits(&value).filter(|limit| *limit > 0);
        let wanted = wanted.ok_or(ProtocolError::InvalidQuery { name: "limit", problem })?;
        limit = u32::try_from(wanted).unwrap_or(LIST_ITEMS_MAX).min(LIST_ITEMS_MAX);
    }
    Ok(limit)
}

/// Decodes percent-encoded text, which must be valid.
pub(crate) fn percent_decoded(text: &str) -> Result<Cow<'_, str>, ProtocolError> {
    let mut rest = text.as_bytes();
    if !rest.contains(&b'%') {
        return Ok(Cow::Borrowed(text));
    }
    while let Some(at) = rest.iter().position(|byte| *byte == b'%') {
        match rest[at..] {
            [_, high, low, ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => rest = &rest[at + 3..],
            _ => return Err(ProtocolError::InvalidPath),
        }
    }
    percent_decode_str(text).decode_utf8().map_err(|_| ProtocolError::InvalidPath)
}

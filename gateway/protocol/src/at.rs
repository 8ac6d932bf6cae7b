//! Points in time. Responses have them as RFC 3339, and the query parameter `at` also in milliseconds since 1970.

use std::time::{Duration, UNIX_EPOCH};

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use ursula_common::Millis;

use crate::{ProtocolError, headers};

/// The last millisecond of the year 9999.
const LAST_MS: u64 = 253_402_300_799_999;

/// The longest date: one with nanoseconds and a zone takes 35 bytes.
const BYTES_MAX: usize = 35;
/// Numbers with this many digits are seconds of our time. In milliseconds they would be days of 1970.
const DIGITS_OF_SECONDS: usize = 10;
/// The end of the year 9999. RFC 3339 has no later time.
pub(crate) const LATEST: Millis = Millis(253_402_300_799_999);

/// Parses the decoded value. `+` in a query means a space, so a space before the zone counts as `+`. One between date and time
/// is common, too.
///
/// # Errors
/// [`ProtocolError::InvalidQuery`].
pub(crate) fn parse(text: &str) -> Result<Millis, ProtocolError> {
    parse_named("at", text)
}

/// The time in a parameter.
///
/// # Errors
/// [`ProtocolError::InvalidQuery`].
pub(crate) fn parameter(text: Option<&str>, name: &'static str) -> Result<Option<Millis>, ProtocolError> {
    crate::query::single(text, name)?.map(|time| parse_named(name, &time)).transpose()
}

/// Like [`parse`], for another parameter.
pub(crate) fn parse_named(name: &'static str, text: &str) -> Result<Millis, ProtocolError> {
    let invalid = |problem| ProtocolError::InvalidQuery { name, problem };
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        if text.len() == DIGITS_OF_SECONDS && !text.starts_with('0') {
            return Err(invalid("must be in milliseconds since 1970, and this number looks like seconds"));
        }
        return headers::digits(text).map(Millis).ok_or(invalid("is too large"));
    }
    let problem =
        "must be an RFC 3339 date and time with a zone, like 2030-01-31T12:00:00Z, or milliseconds since 1970";
    parse_date(text).ok_or(invalid(problem))
}

/// Parses RFC 3339 with a zone.
pub(crate) fn parse_date(text: &str) -> Option<Millis> {
    if text.len() > BYTES_MAX {
        return None;
    }
    let text = text.replacen(' ', if text.get(10..11) == Some(" ") { "T" } else { "+" }, 1).replacen(' ', "+", 1);
    let date = OffsetDateTime::parse(&text, &Rfc3339).ok()?;
    // Commit times are whole milliseconds, so the first one at or after a fraction is the next one. No record is from before
    // 1970.
    let millis = date.unix_timestamp_nanos().div_euclid(1_000_000);
    let is_whole = date.unix_timestamp_nanos().rem_euclid(1_000_000) == 0;
    Some(Millis(u64::try_from(if is_whole { millis } else { millis + 1 }).unwrap_or(0)))
}

/// Formats a time like a client's `Stream-Expires-At`, in whole seconds.
pub fn in_seconds(at: Millis) -> String {
    let seconds = i64::try_from(at.0 / 1000).unwrap_or(i64::MAX);
    let date = OffsetDateTime::from_unix_timestamp(seconds).ok().and_then(|date| date.format(&Rfc3339).ok());
    date.unwrap_or_else(|| format!("{seconds} s after 1970"))
}

/// A point in time as RFC 3339 with milliseconds. `None` if it is not known or after the year 9999.
pub(crate) fn in_millis(time: Millis) -> Option<String> {
    let is_known = (1..=LAST_MS).contains(&time.0);
    is_known.then(|| humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(time.0)).to_string())
}

#[cfg(test)]
mod tests;

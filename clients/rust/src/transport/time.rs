//! Parses times as the server sends them, and as people type them, and formats them (RFC 3339).

use std::time::{Duration, SystemTime};

use serde::de::{Deserialize, Deserializer, Error};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

const DAY: Duration = Duration::from_secs(24 * 3600);

/// Parses a date and time with a zone, such as `2026-12-22T08:19:28.123Z`.
pub(crate) fn parse(text: &str) -> Option<SystemTime> {
    OffsetDateTime::parse(text, &Rfc3339).ok().map(SystemTime::from)
}

/// A time in UTC, rounded up to milliseconds, and not before 1970. `None` after the year 9999.
pub(crate) fn format(time: SystemTime) -> Option<String> {
    let total_ms = milliseconds_up(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
    let date = OffsetDateTime::from_unix_timestamp_nanos(i128::from(total_ms) * 1_000_000).ok()?;
    date.format(&Rfc3339).ok()
}

/// Rounds up, so that no timer is early.
pub(crate) fn milliseconds_up(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

/// Parses a field of a response.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(field: D) -> Result<SystemTime, D::Error> {
    parse(&String::deserialize(field)?).ok_or_else(|| D::Error::custom("invalid time"))
}

/// Parses a field that a response may leave out.
pub(crate) fn deserialize_some<'de, D: Deserializer<'de>>(field: D) -> Result<Option<SystemTime>, D::Error> {
    deserialize(field).map(Some)
}

/// The last time before `now` at which it was this time of the day, such as `14:32Z` or `14:32:05+09:00`.
pub(crate) fn last(text: &str, now: SystemTime) -> Option<SystemTime> {
    let (clock, zone) = text.split_at(text.find(['Z', 'z', '+', '-'])?);
    let seconds = if clock.len() == "14:32".len() { ":00" } else { "" };
    let long_ago = parse(&format!("1969-12-30T{clock}{seconds}{zone}"))?;

    let days = now.duration_since(long_ago).ok()?.as_secs() / DAY.as_secs();
    long_ago.checked_add(DAY * u32::try_from(days).ok()?)
}

/// Milliseconds since 1970; 0 for earlier times.
pub(crate) fn milliseconds(time: SystemTime) -> u128 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_millis())
}

//! Times in flags: dates, times of the day, and distances from now such as `10m`. A time needs a zone, because a person means
//! the local one and a server has another.

use std::time::{Duration, UNIX_EPOCH};

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use ursula_common::clock::SystemClock;
use ursula_common::units::UnitError;
use ursula_common::{Clock, Millis, units};

const DAY_MS: u64 = 86_400_000;
/// Numbers with this many digits are seconds of our time. In milliseconds they would be days of 1970.
const DIGITS_OF_SECONDS: usize = 10;
/// The end of the year 9999, after which RFC 3339 has no dates.
const LAST_MS: u64 = 253_402_300_799_999;

/// A time in the past, in any notation.
pub fn past(text: &str) -> Result<Millis, String> {
    check_zone(text)?;
    if let Some(time) = recent(text, SystemClock.now()) {
        return Ok(time);
    }
    if text.len() == DIGITS_OF_SECONDS && number(text).is_some() {
        return Err("a number means milliseconds since 1970, and this one looks like seconds".to_owned());
    }
    let date = || OffsetDateTime::parse(text, &Rfc3339).ok().map(|date| date.unix_timestamp_nanos() / 1_000_000);
    let known = "use a time such as 2030-01-31T12:00:00Z, 14:32Z, 10m (ago), or milliseconds since 1970";
    let millis = number(text).map(i128::from).or_else(date).ok_or(known)?;
    let millis = u64::try_from(millis).ok().filter(|millis| *millis <= LAST_MS);
    millis.map(Millis).ok_or_else(|| "the time must be after 1970 and before the year 10000".to_owned())
}

/// A time in the past for a parameter. The server checks dates, numbers and offsets.
pub(crate) fn for_server(text: &str) -> Result<String, String> {
    check_zone(text)?;
    Ok(recent(text, SystemClock.now()).map_or_else(|| text.to_owned(), |time| time.0.to_string()))
}

/// A time in the future for a header. The server checks dates.
pub(crate) fn future(text: &str) -> Result<String, String> {
    check_zone(text)?;
    Ok(upcoming(text, SystemClock.now()).map_or_else(|| text.to_owned(), |time| rfc3339(date_of(time))))
}

/// A duration, which must have a unit.
pub(crate) fn duration(text: &str) -> Result<Duration, &'static str> {
    distance(text)
        .map(Duration::from_millis)
        .ok_or("use a whole number with a unit, such as 500ms, 30s, 10m, 1h30m or 7d")
}

/// A date and time, which must have a zone.
pub(crate) fn with_zone(text: &str) -> Result<OffsetDateTime, &'static str> {
    let known = "use a date and time with a zone, such as 2030-01-31T12:00:00Z or 2030-01-31T13:00:00+01:00";
    OffsetDateTime::parse(text, &Rfc3339).map_err(|_| known)
}

/// The date of a time, which converts to the times of the client library.
pub fn date_of(time: Millis) -> OffsetDateTime {
    (UNIX_EPOCH + Duration::from_millis(time.0.min(LAST_MS))).into()
}

/// A time in UTC as the server writes it, with milliseconds.
pub(crate) fn rfc3339(time: impl Into<OffsetDateTime>) -> String {
    let time = time.into();
    let (hour, minute, second, milli) = time.to_hms_milli();
    format!("{}T{hour:02}:{minute:02}:{second:02}.{milli:03}Z", time.date())
}

/// `10m` before `now`, or the last time at which it was `14:32Z`. `None` for any other notation.
fn recent(text: &str, now: Millis) -> Option<Millis> {
    let since = |of_day| (now.0 + DAY_MS - of_day) % DAY_MS;
    distance(text).or_else(|| time_of_day(text).map(since)).map(|ago| Millis(now.0.saturating_sub(ago)))
}

/// `10m` after `now`, or the next time at which it is `14:32Z`. `None` for any other notation.
fn upcoming(text: &str, now: Millis) -> Option<Millis> {
    let until = |of_day| DAY_MS - (now.0 + DAY_MS - of_day) % DAY_MS;
    distance(text).or_else(|| time_of_day(text).map(until)).map(|wait| Millis(now.0.saturating_add(wait)))
}

/// The milliseconds of `90s`, `10m`, `2h`, `7d`, or of a sum such as `1h30m`.
fn distance(text: &str) -> Option<u64> {
    match units::millis_with_unit(text) {
        Err(UnitError::TooLarge) => Some(u64::MAX),
        millis => millis.ok(),
    }
}

/// Refuses a time that lacks nothing but its zone.
fn check_zone(text: &str) -> Result<(), String> {
    if clock_time(text).is_none() && with_zone(&format!("{text}Z")).is_err() {
        return Ok(());
    }
    Err(format!(
        "the time has no zone, so it may be off by hours: write {text}Z for UTC, or add an offset as in {text}+09:00"
    ))
}

/// The milliseconds from midnight in UTC to `14:32Z` or `14:32+09:00`.
fn time_of_day(text: &str) -> Option<u64> {
    let (clock, zone) = text.split_at(text.find(['Z', 'z', '+', '-'])?);
    let ahead_seconds = with_zone(&format!("2000-01-01T00:00:00{zone}")).ok()?.offset().whole_seconds();

    let millis = clock_time(clock)?.cast_signed() - i64::from(ahead_seconds) * 1000;
    Some(millis.rem_euclid(DAY_MS.cast_signed()).cast_unsigned())
}

/// The milliseconds from midnight to `14:32`, `9:05` or `14:32:05`.
fn clock_time(text: &str) -> Option<u64> {
    let (hours, rest) = text.split_once(':')?;
    let (minutes, seconds) = rest.split_once(':').unwrap_or((rest, "00"));
    let has_form = hours.len() <= 2 && minutes.len() == 2 && seconds.len() == 2;
    let (hours, minutes, seconds) = (number(hours)?, number(minutes)?, number(seconds)?);
    // A leap second is the first second of the next minute.
    (has_form && hours < 24 && minutes < 60 && seconds <= 60).then(|| (hours * 3600 + minutes * 60 + seconds) * 1000)
}

fn number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

#[cfg(test)]
mod tests;

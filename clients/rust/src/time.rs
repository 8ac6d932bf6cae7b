//! Parses times as the server sends them, and as people type them, and formats them (RFC 3339).

use std::time::{Duration, SystemTime};

use serde::de::{Deserialize, Deserializer, Error};

const DAY: i64 = 24 * 3600;
const ZONE_STARTS: [char; 4] = ['Z', 'z', '+', '-'];

/// Parses a date and time with a zone, such as `2026-12-22T08:19:28.123Z`.
pub(crate) fn parse(text: &str) -> Option<SystemTime> {
    let (date, rest) = text.split_at_checked(10)?;
    let rest = rest.strip_prefix(['T', 't', ' '])?;
    let [year, month, day] = numbers(date, '-', [4, 2, 2])?;
    // The zone begins after the seconds and their fraction.
    let (clock, zone) = rest.split_at(rest.find(ZONE_STARTS)?);
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
    let is_number = !fraction.is_empty() && fraction.bytes().all(|digit| digit.is_ascii_digit());
    let nanoseconds = format!("{fraction:0<9.9}").parse::<u64>().ok().filter(|_| is_number)?;
    let seconds = days(year, month, day)? * DAY + seconds_of(clock)? - offset_of(zone)?;
    at(seconds)?.checked_add(Duration::from_nanos(nanoseconds))
}

/// A time in UTC, rounded up to milliseconds, and not before 1970. `None` after the year 9999.
pub(crate) fn format(time: SystemTime) -> Option<String> {
    let total_ms = milliseconds_up(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
    let seconds = i64::try_from(total_ms / 1000).ok()?;
    let date = seconds / DAY;
    let year = (1970..=9999).find(|year| days(*year, 12, 31) >= Some(date))?;
    let month = (1..=12).rfind(|month| days(year, *month, 1) <= Some(date))?;
    let day = date - days(year, month, 1)? + 1;
    let clock = format!("{:02}:{:02}:{:02}", seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
    Some(format!("{year}-{month:02}-{day:02}T{clock}.{:03}Z", total_ms % 1000))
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
    let (clock, zone) = text.split_at(text.find(ZONE_STARTS)?);
    let clock = if clock.len() == 5 { format!("{clock}:00") } else { clock.to_owned() };
    let seconds = (seconds_of(&clock)? - offset_of(zone)?).rem_euclid(DAY);
    let now = i64::try_from(now.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs()).ok()?;
    let today = now - now.rem_euclid(DAY) + seconds;
    at(if today > now { today - DAY } else { today })
}

/// Milliseconds since 1970; 0 for earlier times.
pub(crate) fn milliseconds(time: SystemTime) -> u128 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_millis())
}

fn at(seconds: i64) -> Option<SystemTime> {
    let (epoch, distance) = (SystemTime::UNIX_EPOCH, Duration::from_secs(seconds.unsigned_abs()));
    if seconds < 0 { epoch.checked_sub(distance) } else { epoch.checked_add(distance) }
}

/// The seconds by which a zone, such as `Z` or `+09:00`, is ahead of UTC.
fn offset_of(zone: &str) -> Option<i64> {
    let (sign, distance) = match zone.split_at_checked(1)? {
        ("Z" | "z", "") => return Some(0),
        ("+", distance) => (1, distance),
        ("-", distance) => (-1, distance),
        _ => return None,
    };
    let [hours, minutes] = numbers(distance, ':', [2, 2])?;
    (hours < 24 && minutes < 60).then_some(sign * (hours * 3600 + minutes * 60))
}

fn seconds_of(clock: &str) -> Option<i64> {
    let [hours, minutes, seconds] = numbers(clock, ':', [2, 2, 2])?;
    // A leap second is the first second of the next minute.
    (hours < 24 && minutes < 60 && seconds <= 60).then_some(hours * 3600 + minutes * 60 + seconds)
}

/// Days since 1970 in the Gregorian calendar.
fn days(year: i64, month: i64, day: i64) -> Option<i64> {
    const BEFORE_MONTH: [i64; 12] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334];
    let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let index = usize::try_from(month - 1).ok().filter(|index| *index < 12)?;
    let length = match month {
        2 => 28 + i64::from(is_leap),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    };
    let leap_days = |years: i64| years / 4 - years / 100 + years / 400;
    let years = (year - 1970) * 365 + leap_days(year - 1) - leap_days(1969);
    let is_valid = year > 0 && (1..=length).contains(&day);
    is_valid.then(|| years + BEFORE_MONTH[index] + i64::from(is_leap && month > 2) + day - 1)
}

/// Numbers with these counts of digits.
fn numbers<const N: usize>(text: &str, separator: char, digits: [usize; N]) -> Option<[i64; N]> {
    let mut parts = text.split(separator);
    let mut numbers = [0; N];
    for (number, digits) in numbers.iter_mut().zip(digits) {
        let part =
            parts.next().filter(|part| part.len() == digits && part.bytes().all(|digit| digit.is_ascii_digit()))?;
        *number = part.parse().ok()?;
    }
    parts.next().is_none().then_some(numbers)
}

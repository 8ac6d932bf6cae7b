//! Times of the day in flags, as the client libraries take them.

use std::convert::Infallible;
use std::time::UNIX_EPOCH;

use ursula_client::Position;

/// The last time at which it was `14:32` or `14:32:05` in UTC, in milliseconds since 1970. `None` for any other notation.
pub(crate) fn time_of_day(text: &str) -> Option<u64> {
    match text.parse() {
        Ok(Position::Time(time)) if text.len() <= "14:32:05".len() => {
            u64::try_from(time.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()
        }
        _ => None,
    }
}

/// A time for the parameter `at`. The server checks all notations but the time of the day.
pub(crate) fn for_server(text: &str) -> Result<String, Infallible> {
    Ok(time_of_day(text).map_or_else(|| text.to_owned(), |millis| millis.to_string()))
}

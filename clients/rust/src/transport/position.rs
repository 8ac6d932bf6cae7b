//! Where a read begins or ends: the start, now, an offset or a time.

use std::str::FromStr;
use std::time::SystemTime;

use super::request::encoded;
use super::time;
use crate::{Error, Offset};

/// Where to begin, or to end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Position {
    /// The beginning of the stream. If it was trimmed, the earliest stored message.
    Start,
    /// The end of the stream at the time of the request.
    Now,
    /// An offset that the server returned.
    Offset(Offset),
    /// The first record that was stored at this time or later.
    Time(SystemTime),
}

impl Position {
    /// The query parameter of this position.
    pub(crate) fn query(&self) -> String {
        match self {
            Position::Start => "offset=-1".to_owned(),
            Position::Now => "offset=now".to_owned(),
            Position::Offset(offset) => format!("offset={}", encoded(offset.as_str())),
            Position::Time(time) => format!("at={}", time::milliseconds(*time)),
        }
    }

    /// Parses what a person types; see the implementation of [`FromStr`].
    pub(crate) fn parse(text: &str, now: SystemTime) -> Result<Position, Error> {
        match text {
            "start" | "-1" => return Ok(Position::Start),
            "now" => return Ok(Position::Now),
            _ => {}
        }
        // Offsets have no colon.
        if !text.contains(':') && !text.is_empty() {
            return Ok(Position::Offset(Offset::from(text)));
        }
        let time = time::parse(text).or_else(|| time::last(text, now)).map(Position::Time);
        time.ok_or_else(|| {
            let known =
                "an offset, start, now, or a time with a zone, such as 2026-12-22T08:19:28Z, 14:32Z or 14:32+09:00";
            Error::invalid(format!("{text:?} is no position: use {known}"))
        })
    }
}

/// `start` or `-1`, `now`, an offset, a date and time (`2026-12-22T08:19:28Z`), or a time of the last 24 hours (`14:32Z`,
/// `14:32+09:00`). A time without a zone is refused.
impl FromStr for Position {
    type Err = Error;

    fn from_str(text: &str) -> Result<Position, Error> {
        #[expect(clippy::disallowed_methods, reason = "a time of the day means its last occurrence")]
        Position::parse(text, SystemTime::now())
    }
}

impl From<Offset> for Position {
    fn from(offset: Offset) -> Position {
        Position::Offset(offset)
    }
}

impl From<&Offset> for Position {
    fn from(offset: &Offset) -> Position {
        Position::Offset(offset.clone())
    }
}

impl From<SystemTime> for Position {
    fn from(time: SystemTime) -> Position {
        Position::Time(time)
    }
}

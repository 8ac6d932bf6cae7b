//! Positions in a stream: an offset, a time, the start or the tail.

use std::fmt::{self, Display, Formatter};
use std::str::FromStr;
use std::sync::Arc;
use std::time::SystemTime;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::request::encoded;
use crate::{Error, START, time};

/// A position that the server returned. Store it as text, and pass it back to continue there.
///
/// Of two offsets of a stream, the greater one is the later position.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Offset {
    text: Arc<str>,
}

impl Offset {
    /// The start of every stream. Unlike [`Position::Start`], a read from here fails if messages were trimmed.
    pub fn start() -> Offset {
        Offset::from(START)
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.text
    }

    /// The position within the stream as a decimal number. Unlike the whole offset, it stays the same after a restore.
    pub(crate) fn stable_position(&self) -> &str {
        let digits = self.as_str().split_once('_').map_or(self.as_str(), |(_, digits)| digits);
        let number = digits.trim_start_matches('0');
        if number.is_empty() { "0" } else { number }
    }

    /// Whether the order of two offsets means something. A restore gives a stream offsets with another number.
    pub(crate) fn is_comparable(&self, other: &Offset) -> bool {
        let [own, others] = [self, other].map(|offset| offset.number());
        own == others || [self, other].contains(&&Offset::start())
    }

    /// Whether both begin alike. If not, only the server knows whether they belong to one stream.
    pub(crate) fn has_same_check(&self, other: &Offset) -> bool {
        let [own, others] = [self, other].map(|offset| offset.as_str().split_once('_').map(|(stream, _)| stream));
        own == others || [self, other].contains(&&Offset::start())
    }

    /// The last four digits before the position. The check in front of them changes at the start of a fork's own events.
    fn number(&self) -> Option<&str> {
        let (stream, _) = self.as_str().split_once('_')?;
        stream.get(stream.len().saturating_sub(4)..)
    }
}

impl From<&str> for Offset {
    fn from(text: &str) -> Offset {
        Offset { text: text.into() }
    }
}

impl Display for Offset {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Serialize for Offset {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Offset {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Offset, D::Error> {
        Ok(Offset::from(&*String::deserialize(deserializer)?))
    }
}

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

#[cfg(test)]
mod tests;

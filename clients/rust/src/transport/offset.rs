//! The offsets of a stream, and how they compare.

use std::fmt::{self, Display, Formatter};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::START;

/// A position that the server returned. Store it as text, and pass it back to continue there.
///
/// Of two offsets of a stream, the greater one is the later position.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Offset {
    text: Arc<str>,
}

impl Offset {
    /// The start of every stream. Unlike [`Position::Start`](crate::Position::Start), a read from here fails if
    /// messages were trimmed.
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

#[cfg(test)]
mod tests;

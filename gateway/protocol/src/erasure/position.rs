//! Where an erasure or its preview continues. The client holds the position, so the server stores no name.
//!
//! The checksum finds mistakes, and is no signature. A position must never grant anything: it can only skip streams.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ursula_common::StreamName;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::ProtocolError;
use crate::list::QueryId;
use crate::query::invalid;

/// A place among the selected streams.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    /// What happens to the streams.
    pub phase: Phase,
    /// The list that is being read.
    pub pass: Pass,
    /// The stored name after which that list continues. Only a bound: it comes from a client, and names no stream.
    pub after: String,
}

/// What happens to the selected streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// They are listed.
    Preview = 0,
    /// Their forks are checked, so that a refusal comes before the first removal.
    Check = 1,
    /// They are removed.
    Remove = 2,
}

/// The lists of a phase, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pass {
    /// Soft-deleted streams. One that is undeleted meanwhile is in the next list.
    SoftDeleted = 0,
    /// All others.
    Live = 1,
    /// Soft-deleted streams again, for those that were deleted meanwhile.
    SoftDeletedAgain = 2,
}

impl Position {
    /// The beginning of a phase.
    pub fn start(phase: Phase) -> Position {
        Position { phase, pass: Pass::SoftDeleted, after: String::new() }
    }

    /// The position after a name of this list.
    #[must_use]
    pub fn after(&self, name: &StreamName) -> Position {
        Position { after: name.to_string(), ..*self }
    }

    /// The beginning of the next list; `None` after the last one.
    pub fn next_list(&self) -> Option<Position> {
        let (phase, pass) = match (self.phase, self.pass) {
            (phase, Pass::SoftDeleted) => (phase, Pass::Live),
            (Phase::Preview, _) | (Phase::Remove, Pass::SoftDeletedAgain) => return None,
            (phase, Pass::Live) => (phase, Pass::SoftDeletedAgain),
            (Phase::Check, Pass::SoftDeletedAgain) => (Phase::Remove, Pass::SoftDeleted),
        };
        Some(Position { phase, pass, after: String::new() })
    }

    /// The text for clients.
    pub fn text(&self, query: QueryId) -> String {
        let mut bytes = vec![self.phase as u8, self.pass as u8];
        bytes.extend(self.after.as_bytes());
        bytes.extend(xxh3_64_with_seed(&bytes, query.0).to_be_bytes());
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Parses the value of `after` in a request that takes these phases.
    ///
    /// # Errors
    /// [`ProtocolError::InvalidQuery`].
    pub fn parse(text: &str, query: QueryId, phases: &[Phase]) -> Result<Position, ProtocolError> {
        let problem = "is not from a response to this request: keep the method and the selection, or begin again";
        decode(text, query, phases).ok_or(invalid("after", problem))
    }
}

fn decode(text: &str, query: QueryId, phases: &[Phase]) -> Option<Position> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    let (bytes, checksum) = bytes.split_last_chunk()?;
    if xxh3_64_with_seed(bytes, query.0) != u64::from_be_bytes(*checksum) {
        return None;
    }
    let ([phase, pass], name) = bytes.split_first_chunk()?;
    Some(Position {
        phase: *phases.iter().find(|known| **known as u8 == *phase)?,
        pass: [Pass::SoftDeleted, Pass::Live, Pass::SoftDeletedAgain]
            .into_iter()
            .find(|known| *known as u8 == *pass)?,
        after: std::str::from_utf8(name).ok()?.to_owned(),
    })
}

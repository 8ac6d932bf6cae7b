//! Wakes that a worker or a receiver took and did not finish. Each counts against the first stream that it left unfinished.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::by_name::ByName;
use crate::cursors::Cursor;
use crate::pauses::{self, ATTEMPTS_STUCK, ATTEMPTS_TOLERATED};

/// The wakes without progress of one subscription.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stalls {
    /// Their number since the last progress in any stream.
    pub(crate) wakes: u32,
    /// No wake begins before this time, because several streams stalled one after the other, or too many are stalled.
    pub(crate) retry_at: u64,
    pub(crate) streams: ByName<Stalled>,
}

/// A stream whose next message was handed out without success.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stalled {
    /// The position before the message.
    pub cursor: Cursor,
    /// How often it was handed out without success. Zero if a worker may only have stopped before it.
    pub attempts: u32,
    /// When it is tried again, in milliseconds since 1970.
    pub retry_at: u64,
    /// The length of a pause that also holds for claims of the whole subscription. Other pauses only delay its wakes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub firm_ms: Option<u64>,
    /// Whether a worker has named this stream as the one that failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_reported: bool,
    /// Its next attempt is the last, and the one before ended by a crash that another stream may have caused.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_suspect: bool,
    /// Why it could not be moved to the dead-letter stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl Stalls {
    pub(crate) fn is_empty(&self) -> bool {
        self.streams.is_empty() && self.wakes == 0 && self.retry_at == 0
    }

    /// The attempts on a stream; `None`, which sorts first, if it is not stalled.
    pub(crate) fn attempts(&self, name: &str) -> Option<u32> {
        self.streams.get(name).map(|stalled| stalled.attempts)
    }

    /// The pause of all streams after one more attempt on this one. A single bad message must not delay the other streams.
    pub(crate) fn pause_of_all(&self, name: &str, random: u128) -> Duration {
        let streams = self.streams.len() + usize::from(!self.streams.contains(name));
        pauses::after_attempts(self.wakes.saturating_add(1).min(streams as u32), random)
    }

    pub(crate) fn add(&mut self, name: Arc<str>, stalled: Stalled, retry_at: u64) {
        self.wakes = self.wakes.saturating_add(1);
        self.retry_at = retry_at;
        self.streams.insert(name, stalled);
    }

    /// The cursor of a stream has moved.
    pub(crate) fn progress(&mut self, name: &str) {
        self.streams.remove(name);
        (self.wakes, self.retry_at) = (0, 0);
    }

    /// The stalled message of a stream no longer exists.
    pub(crate) fn remove(&mut self, name: &str) {
        self.streams.remove(name);
        if self.streams.is_empty() {
            *self = Stalls::default();
        }
    }

    /// The count that a subscription shows.
    pub(crate) fn count(&self) -> u32 {
        self.streams.values().map(|stalled| stalled.attempts).fold(self.wakes, u32::max)
    }

    /// Whether a message keeps failing, or cannot be moved to the dead-letter stream.
    pub(crate) fn is_stuck(&self) -> bool {
        self.count() >= ATTEMPTS_STUCK || self.streams.values().any(|stalled| stalled.error.is_some())
    }

    /// Why the subscription counts as failed.
    pub(crate) fn reason(&self) -> Option<String> {
        if let Some(error) = self.streams.values().find_map(|stalled| stalled.error.clone()) {
            return Some(error);
        }
        let (name, stalled) = self.streams.iter().max_by_key(|(name, stalled)| (stalled.attempts, *name))?;
        let (count, at) = (self.count(), stalled.cursor.offset());
        (count >= ATTEMPTS_TOLERATED)
            .then(|| format!("{count} wake-ups ended without an acknowledgement; {name} waits at the offset {at}"))
    }
}

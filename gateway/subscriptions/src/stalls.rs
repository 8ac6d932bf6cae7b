//! Wakes that a worker or a receiver took and did not finish. Each counts against the first stream that it left unfinished.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::by_name::ByName;
use crate::cursors::Cursor;
use crate::pauses::{self, ATTEMPTS_STUCK, ATTEMPTS_TOLERATED};
use crate::retry_order::{Indexed, Lane, RetryOrder};

/// The wakes without progress of one subscription.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stalls {
    /// Their number since the last progress in any stream.
    pub(crate) wakes: u32,
    /// No wake begins before this time, because several streams stalled one after the other.
    pub(crate) retry_at: u64,
    /// After a change that goes past the methods, call [`Stalls::index`].
    pub(crate) streams: ByName<Stalled>,
    #[serde(skip)]
    order: RetryOrder,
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
    /// Why its last attempt has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Arc<str>>,
}

impl Stalled {
    pub(crate) fn text_bytes(&self) -> usize {
        self.error.as_deref().unwrap_or_default().len() + self.reason.as_deref().unwrap_or_default().len()
    }

    fn indexed(&self) -> Indexed {
        Indexed {
            retry_at: self.retry_at,
            paused_at: self.retry_at.saturating_sub(self.firm_ms.unwrap_or_default()),
            attempts: self.attempts,
            has_error: self.error.is_some(),
            text_bytes: self.text_bytes(),
        }
    }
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

    /// The streams of a lane, each with the end of its pause, the earliest first.
    pub(crate) fn lane(&self, lane: Lane) -> impl Iterator<Item = (&Arc<str>, u64)> {
        self.order.lane(lane)
    }

    pub(crate) fn insert(&mut self, name: Arc<str>, stalled: Stalled, lane: Lane) {
        let indexed = stalled.indexed();

        if let Some(earlier) = self.streams.insert(name.clone(), stalled) {
            self.order.remove(&name, earlier.indexed());
        }
        self.order.add(&name, indexed, lane);
    }

    pub(crate) fn change_lane(&mut self, name: &Arc<str>, lane: Lane) {
        if let Some(stalled) = self.streams.get(name) {
            self.order.change_lane(name, stalled.indexed(), lane);
        }
    }

    /// Builds the indexes again.
    pub(crate) fn index(&mut self, lane_of: impl Fn(&str, &Stalled) -> Lane) {
        self.order = RetryOrder::default();

        for (name, stalled) in self.streams.iter() {
            self.order.add(name, stalled.indexed(), lane_of(name, stalled));
        }
    }

    /// The cursor of a stream has moved.
    pub(crate) fn progress(&mut self, name: &Arc<str>) {
        self.remove(name);
        (self.wakes, self.retry_at) = (0, 0);
    }

    /// The stalled message of a stream no longer exists.
    pub(crate) fn remove(&mut self, name: &Arc<str>) {
        if let Some(stalled) = self.streams.remove(name) {
            self.order.remove(name, stalled.indexed());
        }

        if self.streams.is_empty() {
            *self = Stalls::default();
        }
    }

    /// The number of streams with at least one attempt.
    pub(crate) fn attempted(&self) -> usize {
        self.order.attempted
    }

    pub(crate) fn text_bytes(&self) -> usize {
        self.order.text_bytes
    }

    /// No pause of a stream began much later than this.
    pub(crate) fn latest_pause_began(&self) -> u64 {
        self.order.latest_beginning()
    }

    /// A stream whose message cannot be moved to the dead-letter stream, or else the one with the most attempts.
    pub(crate) fn worst(&self) -> Option<(&Arc<str>, &Stalled)> {
        let name = self.order.worst()?;
        Some((name, self.streams.get(name)?))
    }

    /// The count that a subscription shows.
    pub(crate) fn count(&self) -> u32 {
        let attempts = self.worst().map_or(0, |(_, stalled)| stalled.attempts);
        attempts.max(self.wakes)
    }

    /// Whether a message keeps failing, or cannot be moved to the dead-letter stream.
    pub(crate) fn is_stuck(&self) -> bool {
        self.count() >= ATTEMPTS_STUCK || self.worst().is_some_and(|(_, stalled)| stalled.error.is_some())
    }

    /// Why the subscription counts as failed. Gateways log this, so it lacks the reasons of workers: no erasure reaches a log.
    pub(crate) fn reason(&self) -> Option<String> {
        let (name, stalled) = self.worst()?;
        if stalled.error.is_some() {
            return stalled.error.clone();
        }

        let (count, at) = (self.count(), stalled.cursor.client_offset());
        if count < ATTEMPTS_TOLERATED {
            return None;
        }

        let what =
            if stalled.is_reported { "attempts have failed" } else { "wake-ups ended without an acknowledgement" };
        Some(format!("{count} {what}; {name} waits at the offset {at}"))
    }
}

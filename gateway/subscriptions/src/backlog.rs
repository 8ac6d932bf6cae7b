//! The backlog of a subscription: its streams with unhandled events, whether they wait, are leased or pause after a failure.

use std::sync::Arc;

use serde::Serialize;
use ursula_common::Millis;
use ursula_common::verb::ReadFrom;

use crate::state::State;
use crate::tail::{Position, Tail};
use crate::tails::Tails;

/// The streams among which the oldest work is sought. Only a read tells the time of a record.
const OLDEST_MAX: usize = 8;

/// A backlog as responses show it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Backlog {
    /// Streams with work.
    pub streams: u64,
    /// The age of the oldest unhandled event; 0 without one.
    pub age_seconds: u64,
    /// Whether only a sample of the streams was counted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_estimate: bool,
}

/// The part of a backlog that a gateway has in memory.
#[derive(Debug)]
pub struct KnownBacklog {
    /// Streams with work.
    pub streams: u64,
    /// Whether the streams that [only a search finds](State::has_unlisted_work) are left out.
    pub needs_search: bool,
    /// The work that has waited longest.
    pub oldest: Vec<OldWork>,
}

/// The first unhandled record of a stream.
#[derive(Debug)]
pub struct OldWork {
    /// The stream.
    pub stream: Arc<str>,
    /// Where to read it.
    pub from: ReadFrom,
    /// Its commit time is not after this one.
    pub not_after: Millis,
}

impl State {
    /// What the tails tell of the backlog.
    pub fn known_backlog(&self, tails: &Tails) -> KnownBacklog {
        let pending = Vec::from_iter(tails.iter().filter(|(name, tail)| self.has_work(name, tail)));
        let needs_search = !tails.window().is_whole();

        // Not all stalled streams are in memory.
        let is_counted = |name: &str| !self.stalls.streams.contains(name) && (!needs_search || self.has_name(name));
        let deleted = tails.gone().iter().filter(|name| self.stalls.streams.contains(name)).count();
        let streams = self.stalls.streams.len() - deleted + pending.iter().filter(|(name, _)| is_counted(name)).count();

        let mut oldest =
            Vec::from_iter(pending.into_iter().map(|(name, tail)| (tails.waiting_since(name, tail), name, tail)));
        oldest.sort_by_key(|(since, ..)| *since);
        let oldest = oldest.into_iter().take(OLDEST_MAX).map(|(_, name, tail)| self.old_work(name, tail));

        KnownBacklog { streams: streams as u64, needs_search, oldest: oldest.collect() }
    }

    /// Whether a linked stream has work, and the state does not name it.
    pub fn has_unlisted_work(&self, name: &str, tail: &Tail) -> bool {
        !self.has_name(name) && self.has_work(name, tail)
    }

    fn has_name(&self, name: &str) -> bool {
        self.is_explicit(name) || self.mentions(name)
    }

    fn old_work(&self, name: &Arc<str>, tail: &Tail) -> OldWork {
        let from = match self.position(name, tail) {
            Position::At(at) => ReadFrom::At(at.max(tail.earliest)),
            Position::Since(time) => ReadFrom::Time(time),
        };
        OldWork { stream: name.clone(), from, not_after: tail.appended }
    }
}

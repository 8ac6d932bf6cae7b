//! Streams that were trimmed beyond their last received message. In doubt it reports a gap; it never hides one.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use serde::{Deserialize, Serialize};

use crate::Offset;

/// Gaps that a position lists.
const LISTED_MAX: usize = 64;
/// Streams in each collection of a reader.
const STREAMS_MAX: usize = 100_000;

#[derive(Default)]
pub(super) struct Gaps {
    known: OpenGaps,
    /// No gap ends after this offset.
    highest: Option<Offset>,
    /// Streams that have no unlisted gap.
    settled: BTreeSet<String>,
    has_changed: bool,
}

/// The gaps that no message has followed yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OpenGaps {
    /// Where the gap of each stream ends.
    listed: BTreeMap<String, Offset>,
    /// Any stream may have a gap that ends at this offset or before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    unlisted: Option<Offset>,
}

impl Gaps {
    pub(super) fn new(known: OpenGaps) -> Gaps {
        let highest = known.listed.values().chain(&known.unlisted).max().cloned();
        Gaps { known, highest, ..Gaps::default() }
    }

    pub(super) fn open(&mut self, stream: &str, end: &Offset) {
        // A reader that is behind can learn of a later trim first.
        if self.known.listed.get(stream).is_some_and(|known| known >= end) {
            return;
        }
        self.known.listed.insert(stream.to_owned(), end.clone());
        self.highest = self.highest.take().max(Some(end.clone()));
        self.has_changed = true;
        if self.known.listed.len() > STREAMS_MAX {
            self.known = self.summary();
            self.settled.clear();
        }
    }

    /// Forgets the gap of a stream. Returns its last possible end, if there may have been one.
    pub(super) fn close(&mut self, stream: &str) -> Option<Offset> {
        let end = self.known.listed.remove(stream);
        self.has_changed |= end.is_some();
        if self.known.unlisted.is_none() || self.settled.contains(stream) {
            return end;
        }
        if self.settled.len() >= STREAMS_MAX {
            self.settled.clear();
        }
        self.settled.insert(stream.to_owned());
        end.max(self.known.unlisted.clone())
    }

    /// The gaps for a position, if they have changed since the last call.
    pub(super) fn take_update(&mut self) -> Option<OpenGaps> {
        if !take(&mut self.has_changed) {
            return None;
        }
        Some(if self.known.listed.len() > LISTED_MAX { self.summary() } else { self.known.clone() })
    }

    fn summary(&self) -> OpenGaps {
        OpenGaps { listed: BTreeMap::new(), unlisted: self.highest.clone() }
    }
}

impl OpenGaps {
    pub(super) fn is_empty(&self) -> bool {
        self.listed.is_empty() && self.unlisted.is_none()
    }
}

#[cfg(test)]
mod tests;

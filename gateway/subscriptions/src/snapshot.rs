//! A state that is too large for one record. Its *head* has everything but the cursors and the stalled streams, which
//! follow in *parts*.
//!
//! Decisions go on between the parts, or a busy subscription would stop for seconds. A later state ends an unfinished one, so no
//! part with an erased name can arrive after the erasure.

use std::collections::BTreeMap;
use std::iter;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use ursula_common::Selection;

use crate::by_name::ByName;
use crate::cursors::CursorMap;
use crate::limits::AVERAGE_NAME_BYTES;
use crate::stalls::{Stalled, Stalls};
use crate::state::State;

/// The stored size of a cursor, a stalled stream and a lease, without their texts.
const CURSOR_BYTES: usize = 64;
const STALLED_BYTES: usize = 192;
const LEASE_BYTES: usize = 320;

/// Some of the cursors and the stalled streams of a state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotPart {
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    cursors: CursorMap,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    stalls: BTreeMap<Arc<str>, Stalled>,
}

/// The streams that leave a state with an erasure.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Erased {
    /// Sorted.
    names: Vec<Arc<str>>,
    prefixes: Vec<Arc<str>>,
}

impl Erased {
    pub(crate) fn new(selection: &Selection, more: impl Iterator<Item = Arc<str>>) -> Erased {
        let mut erased = Erased { names: more.collect(), prefixes: Vec::new() };

        for part in selection.parts() {
            let list = if part.is_name { &mut erased.names } else { &mut erased.prefixes };
            list.push(part.text.as_str().into());
        }

        erased.names.sort();
        erased
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        let is_named = self.names.binary_search_by(|erased| (**erased).cmp(name)).is_ok();
        is_named || self.prefixes.iter().any(|prefix| name.starts_with(&**prefix))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.names.is_empty() && self.prefixes.is_empty()
    }
}

impl State {
    /// About the size of the whole state in the log. It is rather too large, because JSON can double a text.
    pub fn stored_bytes(&self) -> usize {
        let links = self.explicit.iter().chain(&self.config.streams);
        self.bytes_with(links.map(|name| name.len()).sum())
    }

    /// The same without a walk over the links by name, whose names may be longer than this assumes.
    pub fn rough_bytes(&self) -> usize {
        self.bytes_with((self.explicit.len() + self.config.streams.len()) * AVERAGE_NAME_BYTES)
    }

    fn bytes_with(&self, link_bytes: usize) -> usize {
        let (cursors, stalls, leases) = (self.cursors.tally(), self.stalls.streams.tally(), self.leases.tally());
        let names = cursors.name_bytes + stalls.name_bytes + 2 * leases.name_bytes + link_bytes;
        let numbers = CURSOR_BYTES * cursors.streams + STALLED_BYTES * stalls.streams + LEASE_BYTES * leases.streams;

        numbers + 2 * (names + self.stalls.text_bytes()) + self.missed.stored_bytes()
    }

    /// The state without its cursors and its stalled streams.
    pub fn head(&self) -> State {
        let mut stalls = Stalls::default();
        stalls.wakes = self.stalls.wakes;
        stalls.retry_at = self.stalls.retry_at;

        State { cursors: ByName::default(), stalls, ..self.clone() }
    }

    /// What the head lacks, in parts of about this size.
    pub fn parts(&self, part_bytes: usize) -> impl Iterator<Item = SnapshotPart> + Send {
        let mut cursors = self.cursors.iter();
        let mut stalls = self.stalls.streams.iter();

        iter::from_fn(move || {
            let mut part = SnapshotPart::default();
            let mut bytes = 0;

            while bytes < part_bytes.max(1) {
                if let Some((name, cursor)) = cursors.next() {
                    bytes += CURSOR_BYTES + name.len();
                    part.cursors.insert(name.clone(), *cursor);
                } else if let Some((name, stalled)) = stalls.next() {
                    bytes += STALLED_BYTES + name.len() + stalled.text_bytes();
                    part.stalls.insert(name.clone(), stalled.clone());
                } else {
                    break;
                }
            }

            if bytes > 0 { Some(part) } else { None }
        })
    }

    /// Adds a part to a head.
    pub(crate) fn add_part(&mut self, part: SnapshotPart) {
        self.cursors.extend(part.cursors);

        for (name, stalled) in part.stalls {
            self.set_stalled(name, stalled);
        }
    }

    /// Takes everything from a head, but keeps the cursors and the stalled streams that are not erased.
    pub(crate) fn replace_head(&mut self, head: State, erased: &Erased) {
        let before = std::mem::replace(self, head);
        self.cursors = before.cursors;
        self.stalls.streams = before.stalls.streams;

        if !erased.is_empty() {
            self.cursors.remove_if(|name| erased.contains(name));
            self.stalls.streams.remove_if(|name| erased.contains(name));
        }

        self.index_stalls();
    }
}

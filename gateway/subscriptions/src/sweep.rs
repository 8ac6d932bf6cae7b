//! The low watermarks of a subscription: a stream without a cursor is processed strictly before the low watermark of
//! its name.
//!
//! A low watermark can move once each older stream with work has a cursor. With a backlog those would be too many, so
//! it moves for one window of names after the other. Without a backlog, one window has all names.
//!
//! A low watermark is compared with the last record of a stream, because reads and snapshots also count as changes. Windows are
//! ranges of names, because a list by the last append changes while it is read.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use ursula_common::Millis;

/// A half-open range of names. The default has all names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// The first name.
    pub from: Arc<str>,
    /// The first name after the range; `None` if it has no end.
    pub until: Option<Arc<str>>,
}

impl Window {
    /// Whether a name is in the range.
    pub fn contains(&self, name: &str) -> bool {
        *self.from <= *name && self.until.as_deref().is_none_or(|until| name < until)
    }

    /// Whether the range has all names.
    pub fn is_whole(&self) -> bool {
        self.from.is_empty() && self.until.is_none()
    }
}

/// See the documentation of the module.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sweep {
    /// Each low watermark holds from its name up to the next one. Without one, or with 0, the sweep has not come by
    /// yet.
    #[serde(rename = "horizons")]
    low_watermarks: BTreeMap<Arc<str>, u64>,
    /// Where the next window begins.
    pub(crate) mark: Arc<str>,
    /// Counts the moves.
    pub(crate) moves: u64,
}

impl Sweep {
    pub(crate) fn low_watermark(&self, name: &str) -> Millis {
        let mut before = self.low_watermarks.range::<str, _>((Unbounded, Included(name)));
        Millis(before.next_back().map_or(0, |(_, time)| *time))
    }

    /// The earliest low watermark of the names from this one on.
    pub(crate) fn earliest_from(&self, name: &str) -> Millis {
        let later = self.low_watermarks.range::<str, _>((Excluded(name), Unbounded));
        later.map(|(_, time)| Millis(*time)).fold(self.low_watermark(name), Millis::min)
    }

    pub(crate) fn latest(&self) -> Millis {
        Millis(self.low_watermarks.values().copied().max().unwrap_or_default())
    }

    /// Gives a window another low watermark. The next window follows it, or is the first again.
    pub(crate) fn advance(&mut self, window: &Window, low_watermark: Millis) {
        let after = window.until.clone().map(|until| (until.clone(), self.low_watermark(&until).0));
        self.low_watermarks.retain(|name, _| !window.contains(name));
        self.low_watermarks.insert(window.from.clone(), low_watermark.0);
        self.low_watermarks.extend(after);
        self.mark = window.until.clone().unwrap_or_default();
        self.moves += 1;
    }

    /// The names at which the low watermark changes. They were names of streams.
    pub(crate) fn boundaries(&self) -> impl Iterator<Item = &Arc<str>> {
        self.low_watermarks.keys().filter(|name| !name.is_empty())
    }

    /// Moves a boundary to the name of the next stream that exists, if there is one. No stream gets another low
    /// watermark.
    pub(crate) fn move_boundary(&mut self, boundary: &str, next: Option<&Arc<str>>) {
        if !self.low_watermarks.contains_key(boundary) {
            return;
        }
        if let Some(next) = next {
            self.low_watermarks.insert(next.clone(), self.low_watermark(next).0);
        }
        self.low_watermarks.remove(boundary);
        if *self.mark == *boundary {
            self.mark = next.cloned().unwrap_or_default();
        }
    }
}

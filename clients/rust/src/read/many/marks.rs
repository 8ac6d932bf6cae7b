//! What a reader has of the events that the server repeats after a reconnect, and its form in a stored position.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Offset;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub(super) struct Marks {
    /// The end of the last message of each stream; `None` after a deletion.
    pub(super) ends: BTreeMap<String, Option<Offset>>,
    pub(super) changes: BTreeMap<String, Vec<Change>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) kind: Kind,
    pub(super) offset: Offset,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Created,
    Closed,
    Trimmed,
    Deleted,
}

/// The key `NAME` has the end. A line feed and `NAME` has the changes, each as `KIND OFFSET;`.
type Stored = BTreeMap<String, String>;

impl Marks {
    pub(super) fn is_empty(&self) -> bool {
        self.ends.is_empty() && self.changes.is_empty()
    }

    pub(super) fn update(&mut self, newer: Marks) {
        self.ends.extend(newer.ends);
        self.changes.extend(newer.changes);
    }

    /// Where a stream ended at its first marked deletion.
    pub(super) fn deletion(&self, stream: &str) -> Option<&Offset> {
        let deletion = self.changes.get(stream)?.iter().find(|change| change.kind == Kind::Deleted)?;
        Some(&deletion.offset)
    }

    /// Returns whether the change was marked.
    pub(super) fn remove_change(&mut self, stream: &str, change: &Change) -> bool {
        let Some(changes) = self.changes.get_mut(stream) else { return false };
        let Some(index) = changes.iter().position(|marked| marked == change) else { return false };
        changes.remove(index);
        if changes.is_empty() {
            self.changes.remove(stream);
        }
        true
    }
}

impl From<Stored> for Marks {
    fn from(stored: Stored) -> Marks {
        let mut marks = Marks::default();
        for (key, text) in stored {
            if let Some(stream) = key.strip_prefix('\n') {
                marks.changes.insert(stream.to_owned(), text.split(';').filter_map(Change::parse).collect());
            } else {
                marks.ends.insert(key, (!text.is_empty()).then(|| Offset::from(&*text)));
            }
        }
        marks
    }
}

impl From<Marks> for Stored {
    fn from(marks: Marks) -> Stored {
        let mut stored = Stored::new();
        for (stream, end) in marks.ends {
            stored.insert(stream, end.map(|end| end.to_string()).unwrap_or_default());
        }
        for (stream, changes) in marks.changes {
            stored.insert(format!("\n{stream}"), changes.iter().map(Change::text).collect());
        }
        stored
    }
}

impl Change {
    fn parse(text: &str) -> Option<Change> {
        let (name, offset) = text.split_once(' ')?;
        let kinds = [Kind::Created, Kind::Closed, Kind::Trimmed, Kind::Deleted];
        let kind = kinds.into_iter().find(|kind| kind.name() == name)?;
        Some(Change { kind, offset: Offset::from(offset) })
    }

    fn text(&self) -> String {
        format!("{} {};", self.kind.name(), self.offset)
    }
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Kind::Created => "created",
            Kind::Closed => "closed",
            Kind::Trimmed => "trimmed",
            Kind::Deleted => "deleted",
        }
    }
}

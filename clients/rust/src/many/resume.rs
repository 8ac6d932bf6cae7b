//! The text with which a program continues to follow many streams.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Place;
use super::gaps::OpenGaps;
use super::marks::Marks;
use crate::{Event, Offset};

/// Where to continue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Resume {
    /// The last id of the server, or the beginning before the first id; `None` if each stream has a connection of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) after: Option<String>,
    /// The marks of the events after that id, or of all events.
    pub(super) streams: Marks,
    #[serde(default, skip_serializing_if = "OpenGaps::is_empty")]
    pub(super) gaps: OpenGaps,
    #[serde(skip)]
    is_separate: bool,
}

impl Resume {
    /// Ids of servers are no JSON.
    pub(super) fn parse(text: &str) -> Resume {
        let parsed =
            serde_json::from_str(text).map(|parsed: Resume| Resume { is_separate: parsed.after.is_none(), ..parsed });
        parsed.unwrap_or_else(|_| Resume { after: Some(text.to_owned()), ..Resume::default() })
    }

    /// Whether the text belongs to a server that follows many streams only on separate connections.
    pub(super) fn is_separate(text: &str) -> bool {
        Resume::parse(text).is_separate
    }

    /// Continues after an event.
    pub(super) fn pass(&mut self, event: &Event, place: Place) {
        match place {
            Place::Together { after, has_new_id, marks, gaps } => {
                if has_new_id {
                    self.streams = Marks::default();
                }
                self.after = after;
                self.streams.update(marks);
                if let Some(gaps) = gaps {
                    self.gaps = gaps;
                }
            }
            Place::Separate(positions) => {
                self.is_separate = true;
                self.streams.ends.extend(positions.into_iter().map(|(stream, end)| (stream, Some(end))));
                self.streams.ends.insert(event.stream.to_string(), Some(event.next.clone()));
            }
        }
    }

    /// The position of each stream that has a connection of its own.
    pub(super) fn positions(self) -> BTreeMap<String, Offset> {
        self.streams.ends.into_iter().filter_map(|(stream, end)| Some((stream, end?))).collect()
    }

    /// `None` if nothing was received.
    pub(super) fn text(&self) -> Option<String> {
        match &self.after {
            Some(after) if self.streams.is_empty() && self.gaps.is_empty() => Some(after.clone()),
            None if !self.is_separate => None,
            _ => serde_json::to_string(self).ok(),
        }
    }
}

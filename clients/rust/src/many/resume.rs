//! The text with which a program continues to follow many streams.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Place;
use crate::{Event, EventData, Offset};

/// Where to continue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Resume {
    /// The last id of the server, or the beginning before the first id; `None` if each stream has a connection of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) after: Option<String>,
    /// The ends of the events after that id, or of all events.
    pub(super) streams: BTreeMap<String, Offset>,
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
            Place::Id(id) => {
                self.after = Some(id);
                self.streams.clear();
                return;
            }
            Place::AfterId(id) => {
                if id.is_some() && id != self.after {
                    self.after = id;
                    self.streams.clear();
                }
                // The offset of a change, such as a trim, can lie before messages that were received.
                if !matches!(event.data, EventData::Json(_) | EventData::Binary(_)) {
                    return;
                }
            }
            Place::Separate(positions) => {
                self.is_separate = true;
                self.streams.extend(positions);
            }
        }
        self.streams.insert(event.stream.to_string(), event.next.clone());
    }

    /// `None` if nothing was received.
    pub(super) fn text(&self) -> Option<String> {
        match &self.after {
            Some(after) if self.streams.is_empty() => Some(after.clone()),
            None if !self.is_separate => None,
            _ => serde_json::to_string(self).ok(),
        }
    }
}

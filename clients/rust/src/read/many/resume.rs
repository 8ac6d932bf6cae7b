//! The text with which a program continues to follow many streams.

use serde::{Deserialize, Serialize};

use super::gaps::OpenGaps;
use super::marks::Marks;

/// Where to continue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Resume {
    /// The last id of the server, or the beginning before the first id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) after: Option<String>,
    /// The marks of the events after that id.
    pub(super) streams: Marks,
    #[serde(default, skip_serializing_if = "OpenGaps::is_empty")]
    pub(super) gaps: OpenGaps,
}

/// Where an event is among those of all streams. Events that are sent together have one id, at the last of them.
pub(super) struct ResumePoint {
    /// The last id, or the beginning.
    pub(super) after: Option<String>,
    /// Whether `marks` replace those of the previous event, instead of adding to them.
    pub(super) has_new_id: bool,
    pub(super) marks: Marks,
    /// `None` if they are those of the previous event.
    pub(super) gaps: Option<OpenGaps>,
}

impl Resume {
    /// Ids of servers are no JSON.
    pub(super) fn parse(text: &str) -> Resume {
        serde_json::from_str(text).unwrap_or_else(|_| Resume { after: Some(text.to_owned()), ..Resume::default() })
    }

    /// Continues after an event.
    pub(super) fn pass(&mut self, ResumePoint { after, has_new_id, marks, gaps }: ResumePoint) {
        if has_new_id {
            self.streams = Marks::default();
        }
        self.after = after;
        self.streams.update(marks);
        if let Some(gaps) = gaps {
            self.gaps = gaps;
        }
    }

    /// `None` if nothing was received.
    pub(super) fn text(&self) -> Option<String> {
        match &self.after {
            Some(after) if self.streams.is_empty() && self.gaps.is_empty() => Some(after.clone()),
            None => None,
            Some(_) => serde_json::to_string(self).ok(),
        }
    }
}

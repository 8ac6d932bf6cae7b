//! Dead letters that are handled again. The cursor of their stream goes back to each of them, and then returns.
//!
//! A second append would show readers the event twice, and is impossible in a closed stream.

use serde::{Deserialize, Serialize};

use crate::cursors::Cursor;

/// The dead letters of one stream that wait to be handled again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    pub(crate) messages: Vec<ReplayedMessage>,
    /// Where the cursor returns to; `None` until it has gone back to the first message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) resume: Option<Cursor>,
}

/// A message in its original stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplayedMessage {
    /// The position before it.
    pub from: Cursor,
    /// The position after it.
    pub until: Cursor,
    /// The position after its dead letter, in the dead-letter stream.
    pub letter: Cursor,
}

impl Replay {
    /// The message that the cursor has gone back to.
    pub(crate) fn current(&self) -> Option<&ReplayedMessage> {
        self.resume.and(self.messages.first())
    }
}

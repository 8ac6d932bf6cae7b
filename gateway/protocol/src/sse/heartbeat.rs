//! The parameter `heartbeat`, with which a reader asks for frequent heartbeats while events flow.

use std::time::Duration;

use crate::{ProtocolError, query};

/// How a response with announced heartbeats begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Heartbeat {
    /// The reader expects events, so heartbeats are frequent from the start.
    Active,
    /// They become frequent with the next event.
    Idle,
}

impl Heartbeat {
    pub(crate) fn parse(query: Option<&str>) -> Result<Option<Heartbeat>, ProtocolError> {
        match query::text(query, "heartbeat")?.as_deref() {
            None => Ok(None),
            Some("active") => Ok(Some(Heartbeat::Active)),
            Some("idle") => Ok(Some(Heartbeat::Idle)),
            Some(_) => Err(query::invalid("heartbeat", "must be active or idle")),
        }
    }
}

/// The comment which promises some bytes at least this often, until the next announcement.
pub fn announcement(interval: Duration) -> String {
    format!(":heartbeat={}\n", interval.as_millis())
}

/// Whether whole events have more than a position. A control event comes last, so the first one decides.
pub fn has_news(events: &[u8]) -> bool {
    events.starts_with(b"event: ") && !events.starts_with(b"event: control")
}

//! The records in the log of a subscription. `docs/formats/subscriptions.md` describes them.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::state::State;
use crate::tails::Cursor;

/// What happened to a subscription. Streams are named by their paths, times are in milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// Everything before this record adds up to this state. The log begins with such a record.
    State(Box<State>),
    /// Streams were linked by name.
    Linked {
        /// The streams.
        streams: Vec<Arc<str>>,
        /// Where work begins; for the others before their first byte.
        cursors: BTreeMap<Arc<str>, Cursor>,
    },
    /// A link by name was removed.
    Unlinked {
        /// The stream.
        stream: Arc<str>,
        /// Whether the pattern still links it.
        is_matched: bool,
    },
    /// A wake of the next generation began.
    Woken {
        /// The id of the wake.
        id: String,
        /// When it began.
        at: u64,
        /// The stream that caused it.
        stream: Arc<str>,
        /// For webhooks: the new ends of the streams that the request reports, and that its answer can acknowledge.
        snapshot: BTreeMap<Arc<str>, Cursor>,
    },
    /// The receiver has the request, or the wake stream the event.
    Delivered {
        /// For webhooks: when the lease ends.
        until: Option<u64>,
    },
    /// A delivery failed.
    Failed {
        /// Why.
        reason: String,
        /// When it is tried again.
        retry_at: u64,
    },
    /// The next attempt need not wait.
    Retried,
    /// A worker has the lease.
    Claimed {
        /// The name of the worker.
        worker: Arc<str>,
        /// When the lease ends.
        until: u64,
        /// The ends of the streams with work that the worker was given. Earlier versions did not store them.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        snapshot: BTreeMap<Arc<str>, Cursor>,
    },
    /// The worker is alive, and has processed streams up to these cursors.
    Acked {
        /// The new cursors.
        cursors: BTreeMap<Arc<str>, Cursor>,
        /// When the lease ends; absent if it does not change.
        until: Option<u64>,
    },
    /// The wake and its lease ended.
    Ended,
    /// Cursors of streams that no longer exist were removed.
    Forgotten {
        /// The streams.
        streams: Vec<Arc<str>>,
    },
}

/// The stored form of records: messages of a JSON stream.
pub fn encode(events: &[Event]) -> Vec<u8> {
    let mut stored = Vec::new();
    for event in events {
        serde_json::to_writer(&mut stored, event).expect("events have text keys and plain values");
        stored.push(b',');
    }
    stored
}

/// Decodes stored records.
///
/// # Errors
/// If a later version wrote them, or they are damaged.
pub fn decode(stored: &[u8]) -> Result<Vec<Event>, serde_json::Error> {
    let messages = stored.strip_suffix(b",").unwrap_or(stored);
    serde_json::from_slice(&[&b"["[..], messages, b"]"].concat())
}

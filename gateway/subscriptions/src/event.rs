//! The records in the log of a subscription. These types are their stored format: see `docs/formats/subscriptions.md`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::cursors::{Cursor, CursorMap};
use crate::migrate;
use crate::missed::MissedWork;
use crate::replay::Replay;
use crate::snapshot::{Erased, SnapshotPart};
use crate::stalls::Stalled;
use crate::state::State;
use crate::sweep::Window;

/// What happened to a subscription. Streams are named by their paths, times are in milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// Everything before this record adds up to this state. The log begins with such a record.
    #[serde(rename = "state_v5", alias = "state", alias = "state_v2", alias = "state_v3", alias = "state_v4")]
    State(Box<State>),
    /// Stands for a whole state that is too large for a record, and whose other streams have not changed.
    Head {
        /// The new [head](State::head).
        state: Box<State>,
        /// The streams whose cursors and attempts are removed.
        erased: Erased,
    },
    /// A snapshot in several records begins with the head of the present state. An unfinished one before it never ends.
    SnapshotBegin(Box<State>),
    /// More of that state.
    SnapshotPart(SnapshotPart),
    /// The snapshot is complete.
    SnapshotEnd {
        /// The number of its parts.
        parts: u64,
    },
    /// A record about the wake of one stream, not about that of the subscription.
    Lease {
        /// The generation of that wake.
        generation: u64,
        /// What happened to it.
        event: Box<Event>,
    },
    /// Streams were linked by name.
    Linked {
        /// The streams.
        streams: Vec<Arc<str>>,
        /// Where work begins; for the others before their first byte.
        cursors: CursorMap,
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
        snapshot: CursorMap,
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
        /// Whether the receiver has asked for that time.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_asked: bool,
    },
    /// The next attempt need not wait.
    Retried,
    /// A worker has the lease.
    Claimed {
        /// The name of the worker.
        worker: Arc<str>,
        /// When the lease ends.
        until: u64,
        /// The ends of the streams with work that the worker was given. They can be missing.
        #[serde(default, skip_serializing_if = "CursorMap::is_empty")]
        snapshot: CursorMap,
    },
    /// The worker is alive, and has processed streams up to these cursors.
    Acked {
        /// The new cursors.
        cursors: CursorMap,
        /// When the lease ends; absent if it does not change.
        until: Option<u64>,
        /// What else happened.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        note: Option<Note>,
    },
    /// The wake and its lease ended.
    Ended,
    /// Cursors of streams that no longer exist were removed.
    Forgotten {
        /// The streams.
        streams: Vec<Arc<str>>,
    },
    /// Finished streams left the state. This record is only read.
    Retired {
        /// The new low watermark: a closed stream without a cursor is finished if its last record is older.
        #[serde(rename = "horizon")]
        low_watermark: u64,
        /// The streams whose cursors are removed.
        streams: Vec<Arc<str>>,
        /// New cursors at the start of streams with work, which must not count as finished.
        cursors: CursorMap,
    },
    /// The low watermark of a range of names moved.
    Swept {
        /// The names.
        window: Window,
        /// A stream of the window without a cursor is processed strictly before this commit time.
        #[serde(rename = "horizon")]
        low_watermark: u64,
        /// The idle streams whose cursors are removed.
        streams: Vec<Arc<str>>,
        /// New cursors of streams with older work.
        cursors: CursorMap,
    },
    /// The dead letters of a stream that wait to be handled again have changed.
    Replaying {
        /// The stream.
        stream: Arc<str>,
        /// Those that wait now.
        replay: Replay,
    },
    /// This dead-letter stream was replayed up to here.
    Replayed(Arc<str>, Cursor),
    /// Work was removed before a worker handled it.
    Missed(Vec<MissedWork>),
    /// The dead letters of missed work up to this number are in their stream.
    MissedLetters(u64),
}

/// What else an ack records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Note {
    /// A wake ended without progress.
    Stalled {
        /// The first stream that it handed out.
        stream: Arc<str>,
        /// The attempts on that stream.
        stalled: Stalled,
        /// When the next wake for any stream may begin.
        retry_at: u64,
    },
    /// The stalled messages of these streams no longer exist.
    Vanished(Vec<Arc<str>>),
    /// The stalled message of this stream is in the dead-letter stream.
    DeadLettered(Arc<str>),
    /// A stalled message could not be moved to the dead-letter stream.
    DeadLetterFailed {
        /// Its stream.
        stream: Arc<str>,
        /// Why.
        reason: String,
        /// When it is tried again.
        retry_at: u64,
    },
    /// Webhooks have a short list of at most so many streams.
    ShortList(usize),
    /// This note is only read, and has no effect.
    Exceeded(Option<String>),
}

impl Event {
    /// The record with a whole state.
    pub fn whole(state: &State) -> Event {
        Event::State(Box::new(state.clone()))
    }

    /// Asks the other gateways to wait for the next record, because this one keeps losing the race. It changes no state, so
    /// every version can read it.
    pub fn request_to_wait() -> Event {
        Event::Acked { cursors: CursorMap::new(), until: None, note: None }
    }

    /// Ends the wait after such a request, if its gateway has nothing to append after all.
    pub fn nothing() -> Event {
        Event::Forgotten { streams: Vec::new() }
    }

    /// The whole state, if the record has one.
    pub fn state(&self) -> Option<&State> {
        match self {
            Event::State(state) => Some(state),
            _ => None,
        }
    }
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

/// Decodes a stored record. Skips a message that does not have the form of a record.
///
/// # Errors
/// If a later version wrote the record, or it is damaged.
pub(crate) fn decode_one(message: &[u8]) -> Result<Option<Event>, serde_json::Error> {
    match serde_json::from_slice(message) {
        Err(_) if migrate::is_foreign(message) => Ok(None),
        event => event.map(Some),
    }
}

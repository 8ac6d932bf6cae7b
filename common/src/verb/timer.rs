//! Timers of streams, and the ops that change and fire them. See `docs/adr/0071-timers.md`.

use std::sync::Arc;

use bytes::Bytes;

use super::Producer;
use crate::{AttributePatch, ContentType, Millis, StreamKey};

/// A change that the server makes to a stream later.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timer {
    /// Its name within the stream.
    pub id: Arc<str>,
    /// When it is due.
    pub time: TimerTime,
    /// The bytes that it appends, in stored form; may be empty.
    pub body: Bytes,
    /// The change that it makes to the attributes.
    pub attributes: Option<AttributePatch>,
    /// Whether it closes the stream.
    pub close: bool,
    /// The timer is cancelled as soon as the attributes do not have these values; `null` stands for an absent one.
    pub condition: Option<AttributePatch>,
}

impl Timer {
    /// What counts towards [`TIMERS_BYTES_MAX`](crate::limits::TIMERS_BYTES_MAX).
    pub fn bytes(&self) -> usize {
        let patches = self.attributes.iter().chain(&self.condition);
        let patch_bytes: usize = patches.map(|patch| patch.as_str().len()).sum();
        self.id.len() + self.body.len() + patch_bytes
    }
}

/// When a timer is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimerTime {
    /// This many milliseconds after it is set.
    After(u64),
    /// At this time, or at once if that has passed.
    At(Millis),
    /// After this many milliseconds without an append of a client, and without a renewal.
    Idle(u64),
}

/// A request of a client about one timer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeTimer {
    /// The stream.
    pub key: StreamKey,
    /// The change.
    pub change: TimerChange,
    /// The type of the body of a new timer. It must match the type of the stream, unless the body is empty.
    pub content_type: Option<ContentType>,
    /// A change does nothing if one of the same kind, for the same id, had this key. Renewals ignore it.
    pub idempotency_key: Option<Arc<str>>,
    /// The change is refused if the stream knows a later epoch of this producer. The sequence number is ignored.
    pub producer: Option<Producer>,
}

/// What happens to a timer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TimerChange {
    /// Sets a timer, in place of a pending one with its id. If it is due already, it fires in the same step.
    Set(Timer),
    /// Cancels the timer with this id, if it is pending.
    Cancel(Arc<str>),
    /// Restarts the idle time of the timer with this id.
    Renew(Arc<str>),
}

impl TimerChange {
    /// The id of the timer.
    pub fn id(&self) -> &str {
        match self {
            TimerChange::Set(timer) => &timer.id,
            TimerChange::Cancel(id) | TimerChange::Renew(id) => id,
        }
    }
}

/// Fires the next timer of a stream, if that is due and has this body. Otherwise it only corrects the place of the
/// stream in the order of timers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FireTimer {
    /// The stream.
    pub key: StreamKey,
    /// A copy of the timer's body, because the bytes of a stream are read from the entry that appended them.
    pub body: Bytes,
    /// The time when the leader made this op. The op may be applied after an outage, which is no idle time.
    pub clock: TimerClock,
}

/// The time by which a leader judges timers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimerClock {
    /// The time of the group.
    pub now: Millis,
    /// Since when clients have been able to write to the group.
    pub available_since: Millis,
}

/// The result of a timer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimerFired {
    /// How long after its deadline it fired.
    pub late_ms: u64,
    /// Whether it skipped an effect that no longer fits into the stream.
    pub is_incomplete: bool,
}

/// The timers of a stream, as clients see them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimerList {
    /// The type of the stream.
    pub content_type: ContentType,
    /// The time of the clocks. The deadlines are in this time, too.
    pub now: Millis,
    /// In the order in which they would fire.
    pub pending: Vec<ListedTimer>,
    /// The id of the last timer that was [incomplete](TimerFired::is_incomplete).
    pub incomplete: Option<Arc<str>>,
    /// How far commit times are ahead of `now`.
    pub ahead_ms: u64,
}

/// A pending timer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedTimer {
    /// The timer as it was set.
    pub timer: Timer,
    /// When it fires, unless something changes.
    pub due: Millis,
}

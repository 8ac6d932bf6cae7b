//! The messages for timers.

use bytes::Bytes;
use prost::Message;

use super::field::{Field, fields, message};
use super::{Key, Producer};
use crate::limits::{TIMER_ID_BYTES_MAX, TIMER_IDLE_MS_MIN, TIMER_KEY_BYTES_MAX, TIMER_MS_MAX, TIMERS_BYTES_MAX};
use crate::{Error, Millis, verb};

/// Encodes the timers of a stream for a gateway.
pub fn encode_list(list: verb::TimerList) -> Bytes {
    TimerList::from(list).encode_to_vec().into()
}

/// Decodes the timers of a stream.
///
/// # Errors
/// [`Error::Malformed`] for anything that [`encode_list`] does not write.
pub fn decode_list(bytes: Bytes) -> Result<verb::TimerList, Error> {
    TimerList::decode(bytes).map_err(|_| Error::Malformed)?.try_into()
}

message! {
    Timer = verb::Timer {
        id: String = 1 (string),
        time: TimerTime = 2 (message, required),
        body: Bytes = 3 (bytes = "bytes"),
        attributes: Option<String> = 4 (string, optional),
        close: bool = 5 (bool),
        condition: Option<String> = 6 (string, optional),
    } if |timer| timer.bytes() <= TIMERS_BYTES_MAX
}

/// The message for [`verb::TimerTime`].
#[derive(Clone, Copy, PartialEq, Message)]
pub struct TimerTime {
    /// 1 after, 2 at, 3 idle.
    #[prost(uint32, tag = 1)]
    pub kind: u32,
    /// A duration, or a time since the Unix epoch.
    #[prost(uint64, tag = 2)]
    pub ms: u64,
}

message! {
    ChangeTimer = verb::ChangeTimer {
        key: Key = 1 (message, required),
        change: TimerChange = 2 (message, required),
        content_type: Option<String> = 3 (string, optional),
        idempotency_key: Option<String> = 4 (string, optional),
        producer: Option<Producer> = 5 (message, optional),
    } if |op| {
        op.key.name.kind().is_visible()
            && (1..=TIMER_ID_BYTES_MAX).contains(&op.change.id().len())
            && op.idempotency_key.as_ref().is_none_or(|key| key.len() <= TIMER_KEY_BYTES_MAX)
    }
}

/// The message for [`verb::TimerChange`]: exactly one of the fields.
#[derive(Clone, PartialEq, Message)]
pub struct TimerChange {
    /// The new timer.
    #[prost(message, optional, tag = 1)]
    pub set: Option<Timer>,
    /// The id of the timer to cancel.
    #[prost(string, optional, tag = 2)]
    pub cancel: Option<String>,
    /// The id of the timer to renew.
    #[prost(string, optional, tag = 3)]
    pub renew: Option<String>,
}

message! {
    FireTimer = verb::FireTimer {
        key: Key = 1 (message, required),
        body: Bytes = 2 (bytes = "bytes"),
        clock: TimerClock = 3 (message, required),
    }
}

message! {
    TimerClock = verb::TimerClock {
        now: u64 = 1 (uint64),
        available_since: u64 = 2 (uint64),
    }
}

message! {
    TimerFired = verb::TimerFired {
        late_ms: u64 = 1 (uint64),
        is_incomplete: bool = 2 (bool),
    }
}

message! {
    TimerList = verb::TimerList {
        content_type: String = 1 (string),
        now: u64 = 2 (uint64),
        pending: Vec<ListedTimer> = 3 (message, repeated),
        incomplete: Option<String> = 4 (string, optional),
        ahead_ms: u64 = 5 (uint64),
    }
}

message! {
    ListedTimer = verb::ListedTimer {
        timer: Timer = 1 (message, required),
        due: u64 = 2 (uint64),
    }
}

fields! {
    verb::TimerTime as TimerTime: time_into_wire, time_from_wire;
    verb::TimerChange as TimerChange: change_into_wire, change_from_wire;
}

fn time_into_wire(time: verb::TimerTime) -> TimerTime {
    match time {
        verb::TimerTime::After(ms) => TimerTime { kind: 1, ms },
        verb::TimerTime::At(Millis(ms)) => TimerTime { kind: 2, ms },
        verb::TimerTime::Idle(ms) => TimerTime { kind: 3, ms },
    }
}

fn time_from_wire(TimerTime { kind, ms }: TimerTime) -> Option<verb::TimerTime> {
    match (kind, ms) {
        (1, 0..=TIMER_MS_MAX) => Some(verb::TimerTime::After(ms)),
        (2, _) => Some(verb::TimerTime::At(Millis(ms))),
        (3, TIMER_IDLE_MS_MIN..=TIMER_MS_MAX) => Some(verb::TimerTime::Idle(ms)),
        _ => None,
    }
}

fn change_into_wire(change: verb::TimerChange) -> TimerChange {
    let none = TimerChange::default();
    match change {
        verb::TimerChange::Set(timer) => TimerChange { set: Some(timer.into()), ..none },
        verb::TimerChange::Cancel(id) => TimerChange { cancel: Some(id.into_wire()), ..none },
        verb::TimerChange::Renew(id) => TimerChange { renew: Some(id.into_wire()), ..none },
    }
}

fn change_from_wire(TimerChange { set, cancel, renew }: TimerChange) -> Option<verb::TimerChange> {
    match (set, cancel, renew) {
        (Some(timer), None, None) => timer.try_into().ok().map(verb::TimerChange::Set),
        (None, Some(id), None) => Some(verb::TimerChange::Cancel(id.into())),
        (None, None, Some(id)) => Some(verb::TimerChange::Renew(id.into())),
        _ => None,
    }
}

//! Converts the messages for timers.

use bytes::Bytes;
use prost::Message;

use super::field::{Field, fields, messages};
use super::{TimerChange, TimerList, TimerTime};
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

messages! {
    Timer = verb::Timer { id, time, body, attributes, close, condition } if |timer| timer.bytes() <= TIMERS_BYTES_MAX;

    ChangeTimer = verb::ChangeTimer { key, change, content_type, idempotency_key, producer } if |op| {
        op.key.name.kind().is_visible()
            && (1..=TIMER_ID_BYTES_MAX).contains(&op.change.id().len())
            && op.idempotency_key.as_ref().is_none_or(|key| key.len() <= TIMER_KEY_BYTES_MAX)
    };

    FireTimer = verb::FireTimer { key, body, clock };

    TimerClock = verb::TimerClock { now, available_since };

    TimerFired = verb::TimerFired { late_ms, is_incomplete };

    TimerList = verb::TimerList { content_type, now, pending, incomplete, ahead_ms };

    ListedTimer = verb::ListedTimer { timer, due };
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

//! The timers in the record of a stream. Persisted: field numbers are never reused or changed.

use prost::Message;
use ursula_common::limits::TIMER_KEYS_MAX;
use ursula_common::verb::Timer;
use ursula_common::{Millis, wire};

use crate::CodecError;
use crate::stream_timers::{PendingTimer, StreamTimers};

#[derive(Clone, PartialEq, Message)]
pub(super) struct TimersRecord {
    #[prost(message, repeated, tag = "1")]
    pending: Vec<PendingRecord>,
    #[prost(fixed64, repeated, tag = "2")]
    keys: Vec<u64>,
    #[prost(uint64, tag = "3")]
    indexed: u64,
    #[prost(string, optional, tag = "4")]
    incomplete: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
struct PendingRecord {
    #[prost(message, required, tag = "1")]
    timer: wire::timer::Timer,
    #[prost(uint64, tag = "2")]
    since: u64,
    #[prost(fixed64, optional, tag = "3")]
    key: Option<u64>,
}

impl TimersRecord {
    pub(super) fn of(timers: &StreamTimers) -> TimersRecord {
        let pending = timers.pending.iter().map(|pending| PendingRecord {
            timer: (*pending.timer).clone().into(),
            since: pending.since.0,
            key: pending.key,
        });
        TimersRecord {
            pending: pending.collect(),
            keys: timers.keys.clone(),
            indexed: timers.indexed.0,
            incomplete: timers.incomplete.as_deref().map(str::to_owned),
        }
    }

    pub(super) fn into_timers(self) -> Result<StreamTimers, CodecError> {
        if self.keys.len() > TIMER_KEYS_MAX {
            return Err(CodecError::Damaged);
        }
        let mut timers = StreamTimers {
            pending: Vec::with_capacity(self.pending.len()),
            keys: self.keys,
            indexed: Millis(self.indexed),
            incomplete: self.incomplete.map(Into::into),
        };
        for record in self.pending {
            let timer = Timer::try_from(record.timer)?;
            if timers.get(&timer.id).is_some() || !timers.has_room_for(&timer) {
                return Err(CodecError::Damaged);
            }
            timers.pending.push(PendingTimer::new(timer, Millis(record.since), record.key));
        }
        Ok(timers)
    }
}

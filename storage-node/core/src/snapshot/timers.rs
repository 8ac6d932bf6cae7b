//! The timers in the record of a stream.

use ursula_common::Millis;
use ursula_common::limits::TIMER_KEYS_MAX;
use ursula_common::verb::Timer;

use super::record;
use crate::CodecError;
use crate::stream_timers::{PendingTimer, StreamTimers};

impl record::Timers {
    pub(super) fn of(timers: &StreamTimers) -> record::Timers {
        let pending = timers.pending.iter().map(|pending| record::PendingTimer {
            timer: (*pending.timer).clone().into(),
            since: pending.since.0,
            key: pending.key,
        });
        record::Timers {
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
        for pending in self.pending {
            let timer = Timer::try_from(pending.timer)?;
            if timers.get(&timer.id).is_some() || !timers.has_room_for(&timer) {
                return Err(CodecError::Damaged);
            }
            timers.pending.push(PendingTimer::new(timer, Millis(pending.since), pending.key));
        }
        Ok(timers)
    }
}

//! Follows the wall clock of the machine without its short jumps. Pure: callers pass in the readings of both clocks.
//!
//! Streams expire by this time, so a wall clock that is wrong for a moment must not expire any. This clock advances with
//! the uptime of the machine, which cannot be set:
//!
//! | the wall clock | this clock |
//! |---|---|
//! | differs by up to 2 s | corrects a tenth of the elapsed time |
//! | differs by more: a jump | adopts it once the jump has lasted for 30 s |
//! | jumps more than 10 minutes into new time | adopts it once it has lasted for a twentieth of that distance |
//! | differs, and most other nodes agree with it | adopts it at once ([`SteadyClock::adopt`]) |
//! | is set for the first time after a start without a valid time | adopts it at once |
//!
//! A jump that lasts cannot be told from a correction. But one into the future deletes streams, so operators get more time
//! to notice it the further it goes: 72 minutes for a day, and 18 days for a year. A return from a jump into the past
//! reaches no new time. After a suspended laptop wakes up there is no difference, because the uptime includes the suspension.

use std::time::Duration;

use super::Millis;

/// In microseconds, like all numbers here. Larger differences are jumps.
const JUMP_MIN: i64 = 2_000_000;
/// The correction is at most the elapsed time divided by this number.
const SLEW: i64 = 10;
/// A jump is adopted after this time.
const JUMP_LASTS: i64 = 30_000_000;
/// Or after this part of its distance into new time, if that is longer.
const JUMP_LASTS_PART: i64 = 20;
/// 2023-01-01 in microseconds. An earlier time means that the machine has no valid time yet.
const UNSET_BEFORE: i64 = 1_672_531_200_000_000;

/// See the documentation of the module.
#[derive(Debug, Clone, Default)]
pub struct SteadyClock {
    /// This clock minus the uptime; `None` before the first reading.
    offset: Option<i64>,
    /// The wall clock minus this clock at the last reading.
    ahead: i64,
    last_look: i64,
    /// The uptime at the first reading after the last jump.
    jumped_at: i64,
    /// The highest `offset` so far.
    offset_max: i64,
}

impl SteadyClock {
    /// A clock without readings. The first one adopts the wall clock.
    pub const fn new() -> SteadyClock {
        SteadyClock { offset: None, ahead: 0, last_look: 0, jumped_at: 0, offset_max: i64::MIN }
    }

    /// The current time for these readings of the uptime and of the wall clock, which counts from the Unix epoch.
    pub fn read(&mut self, uptime: Duration, wall: Duration) -> Millis {
        let (uptime, wall) = (micros(uptime), micros(wall));
        let seen = wall - uptime;
        let was_unset = |offset: &i64| uptime + *offset < UNSET_BEFORE && wall >= UNSET_BEFORE;
        let before = self.offset.filter(|offset| !was_unset(offset)).unwrap_or(seen);

        let ahead = seen - before;
        if self.ahead.abs() <= JUMP_MIN || (ahead - self.ahead).abs() > JUMP_MIN {
            self.jumped_at = uptime;
        }

        self.offset_max = self.offset_max.max(before);
        let must_last = JUMP_LASTS.max((seen - self.offset_max) / JUMP_LASTS_PART);
        let offset = if ahead.abs() <= JUMP_MIN {
            let step_max = (uptime - self.last_look).max(0) / SLEW;
            before + ahead.clamp(-step_max, step_max)
        } else if uptime - self.jumped_at >= must_last {
            seen
        } else {
            before
        };

        self.offset = Some(offset);
        self.ahead = seen - offset;
        self.last_look = self.last_look.max(uptime);
        Millis(u64::try_from((uptime + offset) / 1000).unwrap_or_default())
    }

    /// How many milliseconds the wall clock was ahead at the last reading, if it has jumped; otherwise 0.
    pub fn clock_jump_ms(&self) -> i64 {
        if self.ahead.abs() > JUMP_MIN { self.ahead / 1000 } else { 0 }
    }

    /// Adopts the wall clock at the next reading.
    pub fn adopt(&mut self) {
        self.offset = None;
    }
}

fn micros(time: Duration) -> i64 {
    i64::try_from(time.as_micros()).unwrap_or(i64::MAX / 4)
}

#[cfg(test)]
mod tests;

//! Which heartbeats a reader asks for, and how long its connection may be silent. Reads no clock and does no I/O.

use std::time::Duration;

use tokio::time::Instant;

/// The silence limit if the server has announced no interval.
pub(crate) const SILENCE: Duration = Duration::from_secs(45);
/// A reader is active while the server announces at most this interval.
const ACTIVE_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// An alarm comes after this many intervals, or when one heartbeat is this late.
const MISSED_MAX: u32 = 3;
const LATENESS_MAX: Duration = Duration::from_secs(5);
/// Alarms are forgotten after this time without one.
const ALARM_MEMORY: Duration = Duration::from_secs(60);

/// What a reader remembers from one connection to the next.
#[derive(Debug, Default)]
pub(super) struct Heartbeats {
    is_idle: bool,
    alarm_at: Option<Instant>,
    /// Alarms that have followed another one within a minute.
    further_alarms: u32,
}

impl Heartbeats {
    /// The value of the parameter `heartbeat`.
    pub(super) fn mode(&self) -> &'static str {
        if self.is_idle { "idle" } else { "active" }
    }

    pub(super) fn announced(&mut self, interval: Duration) {
        self.is_idle = interval > ACTIVE_INTERVAL_MAX;
    }

    pub(super) fn count_alarm(&mut self, now: Instant) {
        self.further_alarms = if self.has_recent_alarm(now) { self.further_alarms.saturating_add(1) } else { 0 };
        self.alarm_at = Some(now);
    }

    /// The silence limit of a connection on which the server has announced `interval`.
    pub(super) fn limit(&self, interval: Option<Duration>, hedge_delay: Duration, now: Instant) -> Duration {
        let Some(interval) = interval else { return SILENCE };
        let usual = (interval * MISSED_MAX).min(interval + LATENESS_MAX);
        let doublings = if self.has_recent_alarm(now) { self.further_alarms } else { 0 };
        let raised = usual.saturating_mul(2_u32.saturating_pow(doublings)).max(hedge_delay);
        raised.min(SILENCE).max(usual)
    }

    fn has_recent_alarm(&self, now: Instant) -> bool {
        self.alarm_at.is_some_and(|at| now - at < ALARM_MEMORY)
    }
}

#[cfg(test)]
mod tests;

//! The plans with timers. They draw nothing, so a seed has the same cluster with and without them.

use std::time::Duration;

use ursula_soak::{LoadOptions, TimerOptions};

use super::Plan;

/// How long an outage lasts.
pub(crate) const OUTAGE: Duration = Duration::from_secs(300);
/// How long the load runs before the faults, so that these meet pending timers.
pub(super) const TIME_BEFORE_FAULTS: Duration = Duration::from_millis(1200);
/// Enough for one failed attempt of the leader.
const LATE_MAX: Duration = Duration::from_millis(500);

impl Plan {
    /// Adds the load `timers`.
    pub(super) fn with_timers(mut self) -> Plan {
        let offloaded = self.loss.is_some_and(|loss| loss.under_load);
        self.load.timers = Some(TimerOptions { offloaded, late_max: LATE_MAX });
        // The other load makes room.
        self.load = LoadOptions { rate: Some(10.0), followers: 0, auditors: 0, probes: 0, lives: 0, ..self.load };
        self
    }

    /// Prepares an outage. It takes long, so the cluster and the other load are small.
    pub(super) fn with_outage(mut self) -> Plan {
        self.nodes = 3;
        self.holds_level = false;
        self.load.planned_outage = OUTAGE;
        self.load = LoadOptions { slots: 2, writers: 1, rate: Some(5.0), keepers: 0, ..self.load };
        self.load = LoadOptions { followers: 0, auditors: 0, probes: 0, lifetimes: 0, ..self.load };
        self
    }
}

//! Judges by the work of a group whether it should share its leader with its [siblings](super::siblings). Pure.
//!
//! One leader saves two of three syncs, which is most of the cost while entries are small. With full entries, or with many
//! reads, the leader's own work is the limit, and the leaders of the placement have more capacity.

use std::time::Duration;

use tokio::time::Instant;

use crate::replicas::Activity;

/// The interval of samples. Two in a row must agree, so that a single large request moves nothing.
pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_millis(300);
/// The ops of all siblings for one entry of each, from which a leader's work on them exceeds the cost of two more syncs.
const HEAVY_OPS: u64 = 192;
/// A group leaves the leader of its placement only below this, so that a steady load moves it once.
const LIGHT_OPS: u64 = 128;
/// With fewer entries than one in this time, ops are counted for this time. So they are heavy from 19,000 a second on.
const CYCLE_MAX: Duration = Duration::from_millis(10);
/// With fewer entries in a sample, groups hardly ever meet in a sync.
const ENTRIES_MIN: u64 = 6;
/// A group stays co-located for this time without load, and co-locates at most once in this time. Each transfer delays
/// its appends for a moment, and moves its tails.
const HOLD: Duration = Duration::from_secs(60);

/// The load of a group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Load {
    /// Too little to matter, or not known yet.
    #[default]
    Idle,
    /// Many small entries: the group joins its siblings.
    Light,
    /// It goes to the leader of its placement.
    Heavy,
}

/// Where a group is led.
#[derive(Debug, Clone, Copy)]
pub(super) struct LeaderPlace {
    /// The number of siblings, with the group itself.
    pub(super) siblings: usize,
    /// Whether the leader is the one that the placement prefers.
    pub(super) is_home: bool,
}

/// Follows the load of a group while its replica here leads.
#[derive(Debug, Default)]
pub(super) struct LoadMeter {
    load: Load,
    last_sample: Option<(Instant, Activity)>,
    /// The load between the last two samples.
    last_window: Load,
    light_at: Option<Instant>,
    /// When the group last left its home to join its siblings.
    colocated_at: Option<Instant>,
}

impl LoadMeter {
    pub(super) fn load(&self) -> Load {
        self.load
    }

    /// Forgets the load, because another replica leads or has led.
    pub(super) fn reset(&mut self) {
        *self = LoadMeter { colocated_at: self.colocated_at, ..LoadMeter::default() };
    }

    /// Lets the group co-locate again at once, because a fault or a drain has brought it home, and not its load.
    pub(super) fn forget_colocation(&mut self) {
        self.colocated_at = None;
    }

    /// Takes the total work of the replica until now.
    pub(super) fn sample(&mut self, now: Instant, total: Activity, place: LeaderPlace) {
        let Some((before, earlier)) = self.last_sample.replace((now, total)) else { return };
        let window = self.classify(total.since(earlier), now - before, place);
        let is_steady = std::mem::replace(&mut self.last_window, window) == window;

        match window {
            Load::Heavy if is_steady => self.load = Load::Heavy,
            Load::Light if is_steady => self.colocate(now, place),
            Load::Heavy | Load::Light | Load::Idle => {}
        }
        if self.load == Load::Light && !is_recent(self.light_at, now) {
            self.load = Load::Idle;
        }
    }

    fn classify(&self, work: Activity, time: Duration, place: LeaderPlace) -> Load {
        let cycles = work.entries.max((time.as_millis() / CYCLE_MAX.as_millis()) as u64).max(1);
        let ops = work.ops() * place.siblings as u64 / cycles;

        if ops >= HEAVY_OPS {
            Load::Heavy
        } else if work.entries >= ENTRIES_MIN && (ops < LIGHT_OPS || !self.would_leave_home(place)) {
            Load::Light
        } else {
            Load::Idle
        }
    }

    /// Whether a light load would move the group away from the leader that its placement prefers.
    fn would_leave_home(&self, place: LeaderPlace) -> bool {
        place.is_home && self.load != Load::Light
    }

    fn colocate(&mut self, now: Instant, place: LeaderPlace) {
        if self.would_leave_home(place) {
            if is_recent(self.colocated_at, now) {
                return;
            }
            self.colocated_at = Some(now);
        }

        self.load = Load::Light;
        self.light_at = Some(now);
    }
}

fn is_recent(moment: Option<Instant>, now: Instant) -> bool {
    moment.is_some_and(|moment| now - moment < HOLD)
}

#[cfg(test)]
mod tests;

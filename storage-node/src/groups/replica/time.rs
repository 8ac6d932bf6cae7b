//! The time by which a group stamps entries and judges lifetimes. Never uses a clock that only this node vouches for,
//! unless the group has no other member.
//!
//! After a wrong clock, the time of a group can be ahead of the clocks. It cannot go back, so the leader continues it
//! with the monotonic clock, and records the skew in the log: see `docs/adr/0073-groups-record-their-skew.md`.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::debug;
use ursula_common::limits::SKEW_DECAY_PART;
use ursula_common::verb::{Lifetime, Op, Timer, TimerChange, TimerTime};
use ursula_common::{GroupId, Millis};

use super::Group;
use crate::replication::fitness::is_ahead;

/// How often a leader looks whether another node has reported its clock.
const REPORT_POLL: Duration = Duration::from_millis(10);
/// An idle group writes an entry when its skew has changed by this much. With the decay, that is every 10 s.
const SKEW_STEP: Duration = Duration::from_millis(100);

/// One moment in both times. They differ only after a wrong clock.
#[derive(Debug, Clone, Copy)]
pub(super) struct Times {
    /// For commit times and durations.
    pub(in crate::groups) group: Millis,
    /// For absolute deadlines.
    clock: Millis,
}

/// The point from which a replica continues the time of its group.
#[derive(Debug, Clone, Copy)]
pub(super) struct Anchor {
    /// The last applied entry at that point.
    applied: Option<u64>,
    time: Millis,
    at: Instant,
}

impl Anchor {
    fn now(&self) -> Millis {
        let elapsed = self.at.elapsed();
        self.time.after(elapsed - elapsed / SKEW_DECAY_PART as u32)
    }
}

impl Group {
    /// The current time of the group. While it is unknown, that of the last entry, so that nothing expires.
    pub(crate) fn now(&self) -> Millis {
        self.times().group
    }

    /// How far the time of the group is ahead of the clocks. Zero if they agree, or this replica does not lead.
    pub(crate) fn ahead(&self) -> Duration {
        let Some(times) = self.known_times().filter(|_| self.replica.leads()) else { return Duration::ZERO };
        let restored = self.state.borrow().streams().latest_commit_time();
        let latest = times.group.max(self.last_time()).max(restored);
        if is_ahead(latest, times.clock) { latest.since(times.clock) } else { Duration::ZERO }
    }

    /// Notes regularly when entries were applied. This replica may have to continue from the last one.
    pub(crate) fn watch_time(&self) {
        self.anchor();
    }

    /// Whether the leader should write an entry only to record the skew.
    pub(in crate::groups) fn is_skew_outdated(&self) -> bool {
        let Some(times) = self.known_times() else { return false };
        let recorded = self.recorded_skew();
        let current = times.group.since(times.clock);
        current.abs_diff(recorded) >= SKEW_STEP || current.is_zero() != recorded.is_zero()
    }

    /// The op with which an entry of these times must begin.
    pub(super) fn clock_op(&self, times: Times) -> Option<Op> {
        if times.group.since(times.clock) == self.recorded_skew() {
            return None;
        }
        debug!(situation = "recorded_skews", group = %self.id, "the time of the group is ahead of the clocks");
        Some(Op::RecordClock(times.clock))
    }

    /// Waits until a leader knows the time. The node that has elected it is about to report.
    pub(super) async fn time_of_next_entry(&self) -> Times {
        loop {
            let known = self.known_times();
            if let Some(times) = known.filter(|_| !self.deadline_awaits_log()) {
                return times;
            }
            // The entry will be refused.
            if !self.replica.leads() || self.closed.get() {
                return self.times();
            }
            if known.is_none() {
                debug!(situation = "entries_wait_for_the_time", group = %self.id, "no other node has reported its clock");
            }
            sleep(REPORT_POLL).await;
        }
    }

    /// Whether an absolute deadline is queued at a new leader. Entries that it has yet to apply may be ahead of the clocks.
    fn deadline_awaits_log(&self) -> bool {
        let has_deadline = || self.queue.borrow().ops().any(|op| absolute_deadline(op).is_some());
        self.replica.led_term().is_none() && has_deadline()
    }

    fn times(&self) -> Times {
        self.known_times().unwrap_or_else(|| {
            let last = self.last_time();
            Times { group: last, clock: self.last_clock_time() }
        })
    }

    fn known_times(&self) -> Option<Times> {
        let mut times = self.times_by_clocks()?;
        let has_skew = !self.recorded_skew().is_zero() || is_ahead(self.last_time(), times.group);
        if has_skew {
            times.group = times.group.max(self.anchor().now());
        }
        Some(times)
    }

    /// The times of a group that is not ahead. Nodes follow a jump of their machines' clocks only once it has lasted. But a
    /// jump back counts for absolute deadlines at once: it may be a correction.
    fn times_by_clocks(&self) -> Option<Times> {
        let (steady, system) = if self.replica.is_alone() || self.is_forming_cluster() {
            (self.fitness.now(), self.fitness.system_time())
        } else {
            let last = self.last_clock_time();
            let steady = self.fitness.agreed_time(last)?;
            (steady, self.fitness.agreed_system_time(last).unwrap_or(steady))
        };
        Some(Times { group: steady, clock: if is_ahead(steady, system) { system } else { steady } })
    }

    /// Moves the anchor to the last entry. A leader that continues the time keeps its anchor, or it would lose the latency
    /// of every commit.
    fn anchor(&self) -> Anchor {
        let (applied, last) = (self.replica.applied(), self.last_time());
        let is_continuing = || !self.recorded_skew().is_zero() && self.replica.led_term().is_some();
        let anchor = match self.anchor.get() {
            Some(known) if known.now() >= last && (known.applied == applied || is_continuing()) => {
                Anchor { applied, ..known }
            }
            Some(_) | None => Anchor { applied, time: last, at: Instant::now() },
        };
        self.anchor.set(Some(anchor));
        anchor
    }

    fn recorded_skew(&self) -> Duration {
        self.state.borrow().streams().skew()
    }

    /// The time of the last entry.
    fn last_time(&self) -> Millis {
        self.state.borrow().streams().now()
    }

    /// What the clocks showed at the last entry.
    fn last_clock_time(&self) -> Millis {
        Millis(self.last_time().0.saturating_sub(self.recorded_skew().as_millis() as u64))
    }

    /// Nodes compare their clocks only once the first entries of the meta group have formed the cluster.
    fn is_forming_cluster(&self) -> bool {
        self.id == GroupId::META && self.cluster.borrow().is_none() && self.replica.led_term().is_some()
    }
}

/// The `Stream-Expires-At` of a stream, or the `at` of a new timer.
fn absolute_deadline(op: &Op) -> Option<Millis> {
    if let Op::Create(create) = op
        && let Lifetime::ExpiresAt { at, .. } = create.lifetime
    {
        return Some(at);
    }
    if let Op::ChangeRetention(op) = op
        && let Lifetime::ExpiresAt { at, .. } = op.change.lifetime
    {
        return Some(at);
    }
    if let Op::ChangeTimer(op) = op
        && let TimerChange::Set(Timer { time: TimerTime::At(at), .. }) = op.change
    {
        return Some(at);
    }
    None
}

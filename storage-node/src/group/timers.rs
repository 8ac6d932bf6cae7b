//! Fires the timers of a group on its leader, and knows since when clients have been able to write, because an outage is
//! no idle time. The state machine decides each op again. See `docs/adr/0071-timers.md`.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use tracing::{debug, warn};
use ursula_common::task::spawn_local;
use ursula_common::verb::{FireTimer, Op, Reply, TimerClock};
use ursula_common::{Error, Millis, StreamKey};

use super::Group;

/// The task runs while a timer is due within this time, which is more than the interval of the core's maintenance.
const LOOKAHEAD: Duration = Duration::from_millis(150);
/// Timers that become due within this time share an entry.
const TICK: Duration = Duration::from_millis(10);
/// Pause after an op was refused, or a table has failed.
const FAILED_PAUSE: Duration = Duration::from_millis(250);
/// An interruption of this length restarts idle time.
const OUTAGE_MIN: Duration = Duration::from_secs(1);

/// What a replica knows about timers beside the state.
#[derive(Default)]
pub(super) struct TimerWork {
    /// Whether the task of [`Group::start_timers`] runs.
    is_running: Cell<bool>,
    available: Cell<Option<Available>>,
    /// The earliest deadline among the ops that the task has made last.
    oldest_due: Cell<Option<Millis>>,
}

/// A period in which clients were able to write. It is in the time of the group, so a jump of the clock ends it, too.
#[derive(Clone, Copy)]
struct Available {
    term: u64,
    since: Millis,
    until: Millis,
}

impl Group {
    /// Records regularly whether clients can write to this leader.
    pub(crate) fn watch_availability(&self, has_gateway: bool) {
        let Some(term) = self.replica.led_term() else { return };
        let state = self.state.borrow();
        let is_stuck = self.proposing_since.get().is_some_and(|since| since.elapsed() >= OUTAGE_MIN);
        if has_gateway && !is_stuck && state.leadership_is_confirmed() && state.streams().accepts_writes() {
            let clock = self.timer_clock();
            self.timers.available.set(Some(Available { term, since: clock.available_since, until: clock.now }));
        }
    }

    /// The time by which this leader judges timers.
    pub(crate) fn timer_clock(&self) -> TimerClock {
        let now = self.group_time();
        let lasts = |last: &Available| Some(last.term) == self.replica.led_term() && now.since(last.until) < OUTAGE_MIN;
        let current = self.timers.available.get().filter(lasts);
        // The clock may have jumped ahead and back without an entry in between.
        TimerClock { now, available_since: current.map_or(now, |period| period.since.min(now)) }
    }

    /// For how long the oldest due timer has been waiting.
    pub(crate) fn timers_overdue(&self) -> Duration {
        self.timers.oldest_due.get().map(|due| self.group_time().since(due)).unwrap_or_default()
    }

    /// Starts to fire the timers that are due soon, unless that is in progress.
    pub(crate) fn start_timers(self: &Rc<Self>) {
        if self.timers.is_running.get() || !self.has_timer_within(LOOKAHEAD) {
            return;
        }
        self.timers.is_running.set(true);
        let group = self.clone();
        spawn_local(async move {
            while group.has_timer_within(LOOKAHEAD) {
                let pause = group.fire_piece().await.unwrap_or(FAILED_PAUSE);
                sleep(pause).await;
            }
            group.timers.oldest_due.set(None);
            group.timers.is_running.set(false);
        });
    }

    fn has_timer_within(&self, time: Duration) -> bool {
        let next = self.state.borrow().streams().next_timer();
        next.is_some_and(|at| at <= self.group_time().after(time)) && self.replica.leads() && !self.closed.get()
    }

    /// An earlier leader may have had a clock that is ahead.
    fn group_time(&self) -> Millis {
        self.state.borrow().streams().now().max(self.now())
    }

    /// Proposes the ops for some due timers. Returns the pause before the next ones.
    async fn fire_piece(&self) -> Result<Duration, Error> {
        let began = Instant::now();
        let clock = self.timer_clock();
        let limit = self.state.borrow().tables().store().shared.sizes.piece_streams.into();
        // Timers also become overdue while their tables cannot be read.
        self.timers.oldest_due.update(|known| known.or(Some(clock.now)));
        let keys = self.due_streams(clock.now, limit).await?;
        let ops: Vec<(FireTimer, Millis)> =
            self.ask(|streams| keys.iter().filter_map(|key| streams.timer_op(key, clock)).collect()).await?;
        self.timers.oldest_due.set(ops.iter().map(|(_, due)| *due).min());
        for result in join_all(ops.into_iter().map(|(op, _)| self.fire(op))).await {
            result?;
        }
        Ok(if keys.len() >= limit { self.pause_after_piece(began) } else { TICK })
    }

    /// Up to `limit` streams from tables and as many from memory, so that neither can starve the other.
    async fn due_streams(&self, now: Millis, limit: usize) -> Result<Vec<StreamKey>, Error> {
        let mut keys = Vec::new();
        if self.state.borrow().streams().needs_timer_scan(now) {
            let scan = self.inspect(move |streams| streams.scan_timers(now, limit)).await;
            let scan = scan.map_err(|error| self.unreadable(&error))?;
            self.state.borrow_mut().finish_timer_scan(&scan);
            keys = scan.streams;
        }
        if !keys.is_empty() {
            debug!(situation = "timers_from_tables", group = %self.id, "due timers are loaded");
        }
        keys.extend(self.state.borrow().streams().due_in_memory(now).take(limit).cloned());
        Ok(keys)
    }

    async fn fire(&self, op: FireTimer) -> Result<(), Error> {
        let bucket = op.key.bucket.clone();
        let Reply::TimerFired(fired) = self.result_of_own(Op::FireTimer(op)).await? else { return Ok(()) };
        self.metrics.timer_lateness_seconds.record(Duration::from_millis(fired.late_ms));
        if fired.is_incomplete {
            self.metrics.timers_incomplete.increment(1);
            warn!(%bucket, "a timer has skipped a change that no longer fits into its stream");
        }
        Ok(())
    }
}

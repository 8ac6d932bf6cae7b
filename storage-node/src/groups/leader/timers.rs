//! Fires the timers of a group on its leader, and knows since when clients have been able to write, because an outage is
//! no idle time. The state machine decides each op again. See `docs/adr/0071-timers.md`.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};
use tracing::{debug, warn};
use ursula_common::verb::{FireTimer, Op, Reply, TimerClock};
use ursula_common::{Error, Millis};
use ursula_stream_core::{TimerBatch, TimerRotation, View};

use super::Leader;
use crate::groups::replica::Group;

/// The task works while a timer is due within this time, which is more than the interval of the core's maintenance.
const LOOKAHEAD: Duration = Duration::from_millis(150);
/// Timers that become due within this time share an entry.
const TICK: Duration = Duration::from_millis(10);
/// Pause after an op was refused, or a table has failed.
const FAILED_PAUSE: Duration = Duration::from_millis(250);
/// An interruption of this length restarts idle time.
const OUTAGE_MIN: Duration = Duration::from_secs(1);

/// What a leader knows about timers beside the state.
#[derive(Default)]
pub(super) struct TimerWork {
    /// Wakes the task that fires them, unless that is at work.
    due_soon: Notify,
    available: Cell<Option<Available>>,
    /// The earliest deadline among the ops that the task has made last.
    oldest_due: Cell<Option<Millis>>,
}

/// A period in which clients were able to write. It is in the time of the group, so a jump of the clock ends it, too.
#[derive(Clone, Copy)]
struct Available {
    since: Millis,
    until: Millis,
}

/// What is due after a batch.
enum Left {
    Nothing,
    More,
}

impl Leader {
    /// Records regularly whether clients can write to this leader.
    pub(super) fn watch_availability(&self, has_gateway: bool) {
        let state = self.group.state.borrow();
        let is_stuck = self.group.proposing_since.get().is_some_and(|since| since.elapsed() >= OUTAGE_MIN);
        if has_gateway && !is_stuck && state.leadership_is_confirmed() && state.streams().accepts_writes() {
            let clock = self.group.timer_clock();
            self.timers.available.set(Some(Available { since: clock.available_since, until: clock.now }));
        }
    }

    /// For how long the oldest due timer has been waiting.
    pub(crate) fn timers_overdue(&self) -> Duration {
        self.timers.oldest_due.get().map(|due| self.group.group_time().since(due)).unwrap_or_default()
    }

    /// Starts to fire the timers that are due soon, unless that is in progress.
    pub(super) fn wake_timers(&self) {
        if self.group.has_timer_within(LOOKAHEAD) {
            self.timers.due_soon.notify_waiters();
        }
    }

    pub(super) async fn run_timers(self: Rc<Self>) {
        loop {
            self.timers.due_soon.notified().await;

            let mut rotation = TimerRotation::default();
            while self.group.has_timer_within(LOOKAHEAD) {
                let began = Instant::now();
                let demand = self.group.state.borrow().demand.clone();
                let mark = demand.mark();

                match self.fire_batch(&mut rotation).await {
                    Ok(Left::Nothing) => sleep(TICK).await,
                    // The offload must catch up, whatever clients do.
                    Ok(Left::More) if self.group.has_many_waiting_streams() => {
                        sleep(self.group.pause_after_batch(began)).await;
                    }
                    Ok(Left::More) => demand.give_way(mark, self.group.pause_after_batch(began)).await,
                    Err(_) => {
                        rotation = TimerRotation::default();
                        sleep(FAILED_PAUSE).await;
                    }
                }
            }
            self.timers.oldest_due.set(None);
        }
    }

    /// Proposes the ops for some due timers.
    async fn fire_batch(&self, rotation: &mut TimerRotation) -> Result<Left, Error> {
        let clock = self.group.timer_clock();
        // Timers also become overdue while their tables cannot be read.
        self.timers.oldest_due.update(|known| known.or(Some(clock.now)));

        let TimerBatch { streams: keys, has_more, .. } = self.group.next_timer_batch(rotation, clock.now).await?;
        let ops: Vec<(FireTimer, Millis)> =
            self.group.ask(|streams| keys.iter().filter_map(|key| streams.timer_op(key, clock)).collect()).await?;
        self.timers.oldest_due.set(ops.iter().map(|(_, due)| *due).min());

        // Without an op, nothing else would let the other tasks of the core run.
        if ops.is_empty() {
            yield_now().await;
        }
        for result in join_all(ops.into_iter().map(|(op, _)| self.fire(op))).await {
            result?;
        }

        Ok(if has_more { Left::More } else { Left::Nothing })
    }

    async fn fire(&self, op: FireTimer) -> Result<(), Error> {
        let bucket = op.key.bucket.clone();
        let Reply::TimerFired(fired) = self.result_of(Op::FireTimer(op)).await? else { return Ok(()) };
        self.group.metrics.timer_lateness_seconds.record(Duration::from_millis(fired.late_ms));
        if fired.is_incomplete {
            self.group.metrics.timers_incomplete.increment(1);
            warn!(%bucket, "a timer has skipped a change that no longer fits into its stream");
        }
        Ok(())
    }
}

impl Group {
    /// The time by which this leader judges timers.
    pub(crate) fn timer_clock(&self) -> TimerClock {
        let now = self.group_time();
        let last = self.leader().and_then(|leader| leader.timers.available.get());
        let current = last.filter(|last| now.since(last.until) < OUTAGE_MIN);
        // The clock may have jumped ahead and back without an entry in between.
        TimerClock { now, available_since: current.map_or(now, |period| period.since.min(now)) }
    }

    fn has_timer_within(&self, time: Duration) -> bool {
        let next = self.state.borrow().streams().next_timer();
        next.is_some_and(|at| at <= self.group_time().after(time))
    }

    /// An earlier leader may have had a clock that is ahead.
    fn group_time(&self) -> Millis {
        self.state.borrow().streams().now().max(self.now())
    }

    async fn next_timer_batch(&self, rotation: &mut TimerRotation, now: Millis) -> Result<TimerBatch, Error> {
        let limit = self.state.borrow().tables().store().shared.sizes.batch_streams.into();
        let mut moved = std::mem::take(rotation);
        let choose = move |streams: &View<'_>| (moved.next_batch(streams, now, limit), moved);

        let needs_tables = self.state.borrow().streams().needs_timer_scan(now);
        let chosen = match needs_tables {
            true => self.inspect(choose).await,
            false => self.state.borrow().streams().read(choose),
        };
        let (batch, moved) = chosen.map_err(|error| self.unreadable(&error))?;
        *rotation = moved;

        if needs_tables {
            self.state.borrow_mut().finish_timer_scan(&batch.progress);
        }
        if needs_tables && !batch.streams.is_empty() {
            debug!(situation = "timers_from_tables", group = %self.id, "due timers are loaded");
        }

        Ok(batch)
    }
}

//! The load of timers, which `crate::model::timer` checks.
//!
//! Each owner takes some steps in a new stream, and then leaves it alone, so that its timers fire from tables. It
//! deletes its oldest streams, so memory is bounded here and in the server.

mod requests;
mod steps;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::load::caller::Caller;
use crate::load::{Shared, TimerOptions};
use crate::model::timer::{Action, Outcome, Pending, Progress, Sender, Step, Time, TimedStream};
use crate::violation::Violation;
use requests::Requests;

const OWNERS: usize = 4;
/// The streams that an owner keeps.
const RUNS_MAX: usize = 8;
/// The steps in one stream; fewer than the keys that it remembers.
const STEPS_MAX: usize = 14;
/// The timers that each owner sets after the last fault.
const LAST_TIMERS: usize = 3;
const PAUSE: Duration = Duration::from_millis(20);

/// A stream with timers.
#[derive(Clone, Default)]
pub(super) struct Run {
    name: String,
    model: TimedStream,
    step_count: u64,
    /// The epoch of the last append that was read, or 0.
    epoch: u64,
    /// The acknowledged steps with keys.
    replayable: Vec<Step>,
    /// A step that the model does not have yet.
    in_flight: Option<Step>,
}

/// The only client of some streams.
struct Owner {
    shared: Arc<Shared>,
    options: TimerOptions,
    requests: Requests,
    random: StdRng,
}

impl Shared {
    fn timed(&self) -> MutexGuard<'_, BTreeMap<String, Run>> {
        self.timed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs from when the cluster has timers until the load stops, and the timers that are due soon have fired.
    pub(super) async fn run_timers(self: Arc<Self>, options: TimerOptions) {
        match Requests(Caller::new(&self, 0)).set_up(options.offloaded).await {
            Ok(true) => {}
            Ok(false) => return,
            Err(violation) => return self.findings.add(violation),
        }
        let mut owners = JoinSet::new();
        for index in 0..OWNERS {
            let mut owner = Owner::new(&self, options, index);
            let shared = self.clone();
            owners.spawn(async move { shared.findings.check("timers", owner.run(index).await) });
        }
        owners.join_all().await;
    }

    /// Checks a restored cluster. It `is_complete` if everything was offloaded before the loss.
    pub(super) async fn judge_timers(self: &Arc<Self>, options: TimerOptions, is_complete: bool) {
        let runs = std::mem::take(&mut *self.timed());
        let mut owners = JoinSet::new();
        for (index, run) in runs.into_values().enumerate() {
            let mut owner = Owner::new(self, options, index);
            owners.spawn(async move { owner.check_restored(run, is_complete).await });
        }
        for result in owners.join_all().await {
            self.findings.check("timers after the loss", result);
        }
    }
}

impl Owner {
    fn new(shared: &Arc<Shared>, options: TimerOptions, index: usize) -> Owner {
        let random = StdRng::seed_from_u64(shared.options.seed ^ (0x713e << 32) ^ ((index as u64) << 48));
        Owner { shared: shared.clone(), options, requests: Requests(Caller::new(shared, index)), random }
    }

    async fn run(&mut self, index: usize) -> Result<(), Violation> {
        let prefix = format!("{}-{index}", self.shared.options.seed);
        let mut runs = VecDeque::new();
        let mut count = 0;
        while !self.shared.stops() {
            count += 1;
            let mut run = self.create(format!("{prefix}/{count}")).await?;
            self.take_some_steps(&mut run).await?;
            runs.push_back(run);
            if runs.len() > RUNS_MAX
                && let Some(mut oldest) = runs.pop_front()
            {
                self.finish(&mut oldest, self.shared.options.outage_max()).await?;
                self.shared.timed().remove(&oldest.name);
                self.requests.delete(&oldest.name).await?;
            }
        }
        // A restart would wake a timer that its leader has overlooked. These timers meet none.
        let mut last = self.create(format!("{prefix}/last")).await?;
        for _ in 0..LAST_TIMERS {
            let step = last.next_step(Action::Set(self.some_timer()));
            self.take(&mut last, step).await?;
        }
        runs.push_back(last);
        for run in &mut runs {
            self.finish(run, self.options.late_max).await?;
        }
        Ok(())
    }

    async fn create(&mut self, name: String) -> Result<Run, Violation> {
        self.requests.create(&name).await?;
        Ok(Run { name, ..Run::default() })
    }

    async fn take_some_steps(&mut self, run: &mut Run) -> Result<(), Violation> {
        for _ in 0..self.random.random_range(2..=STEPS_MAX) {
            let was_closed = run.model.is_closed();
            let step = self.some_step(run);
            self.take(run, step).await?;
            if was_closed || self.shared.stops() {
                break;
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    async fn check_restored(&mut self, mut run: Run, is_complete: bool) -> Result<(), Violation> {
        run.model.restore(is_complete);
        if let Some(step) = run.in_flight.take().filter(|step| step.sender == Sender::Current) {
            self.take(&mut run, step).await?;
        }
        for _ in self.list(&mut run).await?.due {
            self.shared.checked.count("restored_timers");
        }
        self.finish(&mut run, self.options.late_max).await
    }

    /// Waits for the timers that are due soon, and then replays an old request.
    async fn finish(&mut self, run: &mut Run, late_max: Duration) -> Result<(), Violation> {
        let mut progress = Progress::default();
        loop {
            let pending = self.list(run).await?;
            if progress.is_done(&pending, late_max.as_millis() as u64).map_err(|found| found.seen(&run.name))? {
                break;
            }
            self.shared.checked.count("waits_for_timers");
            sleep(Duration::from_millis(Progress::PAUSE_MS)).await;
        }
        match self.some_replay(run) {
            Some(step) => self.take(run, step).await,
            None => self.observe(run).await,
        }
    }

    /// Takes a step, and checks the stream. Copies of the run are left for the check of a restore.
    async fn take(&mut self, run: &mut Run, step: Step) -> Result<(), Violation> {
        self.shared.timed().insert(run.name.clone(), Run { in_flight: Some(step), ..run.clone() });
        let outcome = self.requests.take(&run.name, step, run.epoch).await?;
        run.model.answered(step, outcome).map_err(|found| found.seen(&run.name))?;
        let has_key = matches!(step.action, Action::Set(_) | Action::Cancel(_));
        if has_key && step.sender == Sender::Current && matches!(outcome, Outcome::Created | Outcome::Done) {
            run.replayable.push(step);
        }
        match (step.sender, step.action, outcome) {
            (Sender::Stale, ..) => self.shared.checked.count("stale_timer_changes"),
            (Sender::Replay, ..) => self.shared.checked.count("replayed_timer_changes"),
            (_, Action::Renew(_), Outcome::Done) => self.shared.checked.count("renewed_timers"),
            (_, Action::Cancel(_), _) => self.shared.checked.count("cancelled_timers"),
            _ => {}
        }
        if self.random.random_ratio(1, 4) {
            self.requests.0.turn();
        }
        self.observe(run).await?;
        self.shared.timed().insert(run.name.clone(), run.clone());
        Ok(())
    }

    /// The right time, in milliseconds since 1970.
    fn time_of_day(&self) -> u64 {
        ((self.shared.options.time_of_day)().unix_timestamp_nanos() / 1_000_000) as u64
    }

    async fn list(&mut self, run: &mut Run) -> Result<Pending, Violation> {
        let pending = self.requests.list(&run.name).await?;
        run.model.note_time(self.time_of_day());
        run.model.listed(&pending).map_err(|found| found.seen(&run.name))?;
        Ok(pending)
    }

    async fn observe(&mut self, run: &mut Run) -> Result<(), Violation> {
        self.list(run).await?;
        let (events, is_closed) = self.requests.read(&run.name).await?;
        run.epoch = events.iter().rfind(|event| !event.is_of_timer).map_or(0, |event| event.number);
        for timer in run.model.read(&events, is_closed).map_err(|found| found.seen(&run.name))? {
            self.shared.checked.count("fired_timers");
            if matches!(timer.time, Time::Idle(_)) {
                self.shared.checked.count("fired_idle_timers");
            }
            if timer.closes {
                self.shared.checked.count("closes_by_timers");
            }
        }
        let patched = self.requests.patched(&run.name).await?;
        run.model.patched(&patched).map_err(|found| found.seen(&run.name))
    }
}

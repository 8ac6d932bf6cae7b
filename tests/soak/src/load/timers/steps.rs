//! Draws the steps of the load of timers.

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use super::{Owner, Run};
use crate::model::timer::{Action, Progress, Sender, Step, Time, Timer};

/// The attributes that timers name in their `while`.
pub(super) const CONDITIONS: [&str; 2] = ["run", "turn"];
const IDLE_ID: &str = "alive";
const IDS: [&str; 4] = [IDLE_ID, "sleep", "approval", "retry"];
/// Short delays race with the next steps. Long ones outlast faults, and a year outlasts every jump of a clock.
const DELAYS_MS: [u64; 8] = [0, 80, 150, 300, 600, 1000, 7000, 365 * 86_400_000];
const IDLE_MS: [u64; 3] = [200, 600, Progress::HORIZON_MS];

impl Run {
    pub(super) fn next_step(&mut self, action: Action) -> Step {
        self.step_count += 1;
        Step { number: self.step_count, action, sender: Sender::Current }
    }
}

impl Owner {
    pub(super) fn some_step(&mut self, run: &mut Run) -> Step {
        let Some(replay) = self.some_replay(run) else { return run.next_step(Action::Set(self.some_timer())) };
        let used_id = match replay.action {
            Action::Set(timer) => timer.id,
            _ => self.pick(&IDS),
        };
        let action = match self.random.random_range(0..30) {
            0..10 => Action::Set(self.some_timer()),
            10..14 => Action::Cancel(used_id),
            14..19 => Action::Renew(IDLE_ID),
            19..24 => return run.next_step(Action::Append),
            24..26 => return run.next_step(Action::EndCondition(self.pick(&CONDITIONS))),
            26 => return run.next_step(Action::Close),
            _ => return replay,
        };
        let is_stale = run.epoch > 0 && self.random.random_ratio(1, 4);
        Step { sender: if is_stale { Sender::Stale } else { Sender::Current }, ..run.next_step(action) }
    }

    pub(super) fn some_replay(&mut self, run: &Run) -> Option<Step> {
        run.replayable.choose(&mut self.random).map(|step| Step { sender: Sender::Replay, ..*step })
    }

    pub(super) fn some_timer(&mut self) -> Timer {
        let now = self.time_of_day();
        let (id, time) = match self.random.random_range(0..5) {
            0 | 1 => (IDLE_ID, Time::Idle(self.pick(&IDLE_MS))),
            2 | 3 => (self.pick(&IDS), Time::After(self.pick(&DELAYS_MS))),
            _ => (self.pick(&IDS), Time::At(now + self.pick(&DELAYS_MS))),
        };
        let condition = self.random.random_ratio(1, 2).then(|| self.pick(&CONDITIONS));
        Timer { id, time, closes: self.random.random_ratio(1, 8), condition }
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        *all.choose(&mut self.random).expect("there is something to choose from")
    }
}

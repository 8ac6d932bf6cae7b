//! A random walk beside a model of timers. The ops of the leader arrive late, twice or never.

use std::collections::{BTreeMap, BTreeSet};

use ursula_common::Attributes;
use ursula_common::verb::{Ack, BucketStep};

use super::*;
use crate::tests::dice::{Dice, run_walks};

const STEPS: u64 = 600;
const NAMES: [&str; 4] = ["a", "c", "d", "e"];

#[derive(Default)]
struct Model {
    content: Vec<u8>,
    attributes: Attributes,
    is_closed: bool,
    /// Each with its deadline if there is no outage.
    timers: Vec<(Timer, u64)>,
    keys: BTreeSet<String>,
}

impl Model {
    /// Whether the change is new, or the code of its error.
    fn change(&mut self, op: &ChangeTimer, now: u64) -> Result<bool, &'static str> {
        let id = op.change.id();
        if let TimerChange::Renew(_) = op.change {
            return if self.postpone(Some(id), now) { Ok(true) } else { Err("timer_not_found") };
        }
        let new = if let TimerChange::Set(timer) = &op.change { Some(timer) } else { None };
        let key = op.idempotency_key.as_ref().map(|key| format!("{} {id} {key}", new.is_some()));
        if key.as_ref().is_some_and(|key| self.keys.contains(key)) {
            return Ok(false);
        }
        if new.is_some() && self.is_closed {
            return Err("stream_closed");
        }
        if new.is_some_and(|timer| !holds(timer, &self.attributes)) {
            return Err("timer_condition_unmet");
        }
        self.keys.extend(key);
        self.timers.retain(|(timer, _)| *timer.id != *id);
        if let Some(timer) = new {
            let due = match timer.time {
                TimerTime::After(ms) | TimerTime::Idle(ms) => now + ms,
                TimerTime::At(at) => at.0.max(now),
            };
            if due == now {
                self.perform(timer.clone());
            } else {
                self.timers.push((timer.clone(), due));
            }
        }
        Ok(true)
    }

    /// Returns whether there was such an idle timer.
    fn postpone(&mut self, id: Option<&str>, now: u64) -> bool {
        let mut is_found = false;
        for (timer, due) in self.timers.iter_mut().filter(|(timer, _)| id.is_none_or(|id| *id == *timer.id)) {
            if let TimerTime::Idle(ms) = timer.time {
                *due = now + ms;
                is_found = true;
            }
        }
        is_found
    }

    fn patch(&mut self, patch: &AttributePatch) {
        self.attributes = self.attributes.patched(patch).expect("small");
        self.timers.retain(|(timer, _)| holds(timer, &self.attributes));
    }

    fn close(&mut self) {
        self.is_closed = true;
        self.timers.clear();
    }

    /// The index of the timer that must fire first.
    fn due(&self, clock: TimerClock) -> Option<usize> {
        let deadlines = self.timers.iter().map(|(timer, due)| match timer.time {
            TimerTime::Idle(ms) => (clock.available_since.0 + ms).max(*due),
            _ => *due,
        });
        deadlines.zip(0..).filter(|(due, _)| *due <= clock.now.0).min().map(|(_, index)| index)
    }

    fn fire(&mut self, clock: TimerClock) {
        let (timer, _) = self.timers.remove(self.due(clock).expect("only a pending timer that is due fires"));
        self.perform(timer);
    }

    fn perform(&mut self, timer: Timer) {
        self.content.extend(timer.body);
        if let Some(patch) = &timer.attributes {
            self.patch(patch);
        }
        if timer.close {
            self.close();
        }
    }
}

/// The walk uses a single attribute.
fn holds(timer: &Timer, attributes: &Attributes) -> bool {
    timer.condition.as_ref().is_none_or(|condition| condition.as_str() == attributes.as_str())
}

struct Walk {
    world: World,
    dice: Dice,
    models: BTreeMap<&'static str, Model>,
    available_since: Millis,
    /// All ops that a leader has made.
    made: Vec<FireTimer>,
    fired: usize,
}

impl Walk {
    fn new(seed: u64) -> Walk {
        let mut world = World::with_tables(seed);
        let mut dice = Dice(seed);
        let keep_deleted = dice.chance(50).then_some(5);
        let step =
            BucketStep { bucket: bucket("default"), order: 1, ack: Ack::Quorum, keep_deleted, default_ttl: None };
        for op in [Op::InstallBucket(step), Op::EnableOffload, Op::Maintenance(2)] {
            world.apply(GROUP, op, None);
        }
        world.count_streams(GROUP);
        let mut walk =
            Walk { world, dice, models: BTreeMap::new(), available_since: START, made: Vec::new(), fired: 0 };
        NAMES.into_iter().for_each(|name| walk.create(name));
        walk
    }

    fn create(&mut self, name: &'static str) {
        let lifetime = self.dice.pick(&[Lifetime::Forever, Lifetime::Ttl(3600)]);
        self.world.run(Create { lifetime, ..create(name) }).expect("created");
        self.models.insert(name, Model::default());
    }

    fn step(&mut self) {
        let name = self.dice.pick(&NAMES);
        let now = self.world.now;
        let model = self.models.get_mut(name).expect("a model");
        match self.dice.below(100) {
            0..40 => {
                let op = random_change(&mut self.dice, name, now);
                let expected = model.change(&op, now.0).map(Reply::TimerChanged);
                assert_eq!(self.world.run(op).map_err(|error| error.code()), expected);
            }
            40..48 if !model.is_closed => {
                self.world.run(append(name, "x")).expect("appended");
                model.content.push(b'x');
                model.postpone(None, now.0);
            }
            48..53 => {
                let status = random_status(&mut self.dice);
                model.patch(&status);
                self.world.run(patch(name, status)).expect("patched");
            }
            53 => {
                self.world.run(close(name)).expect("closed");
                model.close();
            }
            40..48 | 54 => {
                self.world.run(delete(name)).expect("deleted");
                self.create(name);
            }
            55 => self.available_since = now,
            56..58 => drop(self.world.apply(GROUP, Op::Expire, None)),
            58..68 => self.made.extend(self.world.timer_ops(self.available_since)),
            68..78 if !self.made.is_empty() => {
                let op = self.dice.pick(&self.made[self.made.len().saturating_sub(4)..]);
                self.apply(op);
            }
            78..82 => self.catch_up(),
            _ => self.world.now.0 += self.dice.pick(&[1, 99, 100, 400]),
        }
    }

    fn apply(&mut self, op: FireTimer) {
        if let Reply::TimerFired(_) = self.world.run(Op::FireTimer(op.clone())).expect("decided") {
            self.models.get_mut(op.key.name.as_str()).expect("a model").fire(op.clock);
            self.fired += 1;
        }
    }

    /// A leader that is not disturbed fires all due timers, and then has nothing to do.
    fn catch_up(&mut self) {
        let mut rounds = 0;
        while self.world.has_due_timers() {
            rounds += 1;
            assert!(rounds < 50, "the leader spins");
            for op in self.world.timer_ops(self.available_since) {
                self.apply(op);
            }
        }
        let clock = self.world.clock(self.available_since);
        assert!(self.models.values().all(|model| model.due(clock).is_none()), "a timer is missed");
    }

    fn compare(&self) {
        for (name, model) in &self.models {
            let info = self.world.info(name).expect("a stream");
            assert_eq!(self.world.read(name).expect("content").as_bytes(), model.content);
            assert_eq!(info.attributes.unwrap_or_default(), model.attributes);
            assert_eq!(info.closed, model.is_closed);
            assert_eq!(info.timers as usize, model.timers.len());
        }
    }
}

fn random_status(dice: &mut Dice) -> AttributePatch {
    field("status", dice.pick(&["running", "done"]))
}

/// There are fewer different keys than a stream remembers.
fn random_change(dice: &mut Dice, name: &str, now: Millis) -> ChangeTimer {
    let id = dice.pick(&["one", "two", "six"]);
    let ms = dice.pick(&[100, 200, 2000]);
    let kind = match dice.below(5) {
        0 => TimerChange::Cancel(id.into()),
        1 => TimerChange::Renew(id.into()),
        _ => TimerChange::Set(Timer {
            id: id.into(),
            time: dice.pick(&[TimerTime::After(ms), TimerTime::Idle(ms), TimerTime::At(Millis(now.0 + ms - 150))]),
            body: dice.pick(&["", "p", "q", "long"]).into(),
            attributes: dice.chance(30).then(|| random_status(dice)),
            close: dice.chance(5),
            condition: dice.chance(30).then(|| random_status(dice)),
        }),
    };
    let idempotency_key = dice.chance(60).then(|| dice.below(4).to_string().into());
    ChangeTimer { idempotency_key, ..change(name, kind) }
}

#[test]
#[ignore = "slow"]
fn each_timer_fires_once_and_in_time() {
    // A step takes as long as several commands of other walks.
    run_walks(4 * STEPS, |seed| {
        let mut walk = Walk::new(seed);
        for _ in 0..STEPS {
            walk.step();
            walk.compare();
        }
        walk.catch_up();
        assert!(walk.fired > 0);
    });
}

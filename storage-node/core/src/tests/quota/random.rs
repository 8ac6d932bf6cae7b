//! Random ops in a bucket with quotas, while messages are lost, delayed, repeated and reordered, and groups restart. The
//! bucket never grows beyond its quota, every refusal was right at some moment since its request, and nothing is lost.

use std::collections::BTreeMap;

use bytes::Bytes;
use ursula_common::SagaId;
use ursula_common::verb::AskAllotment;

use super::super::dice::{Dice, run_walks};
use super::*;
use crate::{Message, State};

/// An op that waits for a larger allotment.
struct Waiting {
    op: Op,
    group: GroupId,
    missing: MissingAllotment,
    /// The moment of the last request to the meta group.
    asked: usize,
    state: Request,
}

enum Request {
    /// To be sent, or lost.
    New,
    /// The saga answers.
    Pending(SagaId),
    Allotted(Allotment),
}

/// What the bucket uses after a step, and its limits; `None` while they change.
struct Moment {
    used: BTreeMap<ClusterQuota, u64>,
    limits: Option<BTreeMap<ClusterQuota, u64>>,
}

struct Walk {
    dice: Dice,
    world: World,
    waiting: Vec<Waiting>,
    /// Allotments that may arrive again, and requests of earlier leaders.
    late: Vec<(GroupId, ClusterQuota, Allotment)>,
    asked: Vec<AskAllotment>,
    past: Vec<Moment>,
    limits: BTreeMap<ClusterQuota, u64>,
    /// Whether a change of the quotas is not effective yet.
    is_changing: Option<SagaId>,
}

impl Walk {
    fn new(seed: u64) -> Walk {
        let mut walk = Walk {
            dice: Dice(seed),
            world: World::with_tables(seed),
            waiting: Vec::new(),
            late: Vec::new(),
            asked: Vec::new(),
            past: Vec::new(),
            limits: BTreeMap::new(),
            is_changing: None,
        };
        walk.world.apply(GroupId::META, Op::EnableBucketSettings, None);
        walk.note();
        walk.change();
        walk
    }

    fn count(&self) -> BTreeMap<ClusterQuota, u64> {
        let of_group = |quota| {
            let used = |state: &State| state.counting.used(quota, &state.streams, &bucket("default"));
            (quota, self.world.groups.iter().map(used).sum())
        };
        ClusterQuota::ALL.map(of_group).into()
    }

    /// Checks the use after a step.
    fn note(&mut self) {
        let (used, limits) = (self.count(), self.is_changing.is_none().then(|| self.limits.clone()));
        if let (Some(before), Some(limits)) = (self.past.last(), &limits) {
            for (quota, limit) in limits {
                let (before, now) = (before.used[quota], used[quota]);
                assert!(now <= before.max(*limit), "{quota:?}: {now} of {limit}");
            }
        }
        self.past.push(Moment { used, limits });
    }

    fn step(&mut self) {
        match self.dice.below(100) {
            0..30 => self.client(),
            30..70 => self.deliver(),
            70..88 => self.ask(),
            88..91 => self.repeat(),
            91..94 => self.resend(),
            94..96 => self.restart(),
            96 if self.dice.chance(30) => {
                drop(self.world.apply(GroupId(1 + self.dice.below(2) as u32), Op::ExemptInternalStreams, None));
            }
            96..98 => self.world.pass(0.5),
            98 => drop(self.world.apply(GroupId(1), Op::Expire, None)),
            _ => self.change(),
        }
        self.note();
        self.is_changing.take_if(|saga| self.world.finished.contains_key(&(GroupId::META, *saga)));
    }

    fn client(&mut self) {
        let name = self.dice.pick(&["a1", "a2", "a3", "a4", "b1", "b2", "b3", "b4"]);
        let name = if self.dice.chance(20) { self.dice.pick(&[FOLDS, MODULE, SUBSCRIPTION]) } else { name };
        let body = Bytes::from(vec![b'x'; self.dice.below(6) as usize]);
        let lifetime = if self.dice.chance(20) { Lifetime::Ttl(1) } else { Lifetime::Forever };
        let op = match self.dice.below(10) {
            0..4 => Create { body, lifetime, ..create(name) }.op(),
            4..7 if !body.is_empty() => ursula_common::verb::Append { body, ..append(name, "") }.op(),
            7 => trim(name, self.dice.below(9)),
            8 if !name.starts_with('~') => fork(name, self.dice.pick(&["a1", "b1"])).op(),
            _ => delete(name),
        };
        self.submit(op);
    }

    /// Applies an op, or lets it wait for a larger allotment.
    fn submit(&mut self, op: Op) {
        let group = group_of(&op);
        match self.world.state(group).view().missing_allotment(&op) {
            None => {
                let op = self.world.look_for_cut(op);
                self.world.apply(group, op, None);
            }
            Some(missing) if self.waiting.len() < 8 => {
                self.waiting.push(Waiting { op, group, missing, asked: self.past.len(), state: Request::New });
            }
            Some(_) => {}
        }
    }

    fn deliver(&mut self) {
        if self.world.in_flight.is_empty() {
            return;
        }
        let index = self.dice.below(self.world.in_flight.len() as u64) as usize;
        let flight = self.world.in_flight.swap_remove(index);
        if self.world.in_flight.len() > 40 || self.dice.chance(10) {
            return;
        }
        if self.dice.chance(20) {
            self.world.in_flight.push(flight.clone());
        }
        self.world.deliver(flight);
    }

    /// Continues with one of the ops that wait.
    fn ask(&mut self) {
        if self.waiting.is_empty() {
            return;
        }
        let index = self.dice.below(self.waiting.len() as u64) as usize;
        let mut waiting = self.waiting.swap_remove(index);
        let outcome = match &waiting.state {
            Request::New => {
                let Some(ask) = self.world.state(waiting.group).ask_allotment(&waiting.missing) else {
                    return self.submit(waiting.op);
                };
                self.asked.push(ask.clone());
                waiting.asked = self.past.len() - 1;
                match self.world.apply(GroupId::META, Op::AskAllotment(ask), None) {
                    Answer::Done(outcome) => Some(outcome),
                    Answer::Pending(saga) => {
                        waiting.state = Request::Pending(saga);
                        None
                    }
                }
            }
            Request::Pending(saga) => self.world.finished.get(&(GroupId::META, *saga)).cloned(),
            Request::Allotted(allotment) => {
                self.world.allot(waiting.group, waiting.missing.quota, *allotment);
                return self.submit(waiting.op);
            }
        };
        match outcome {
            None => {}
            // The answer is lost.
            Some(_) if self.dice.chance(10) => waiting.state = Request::New,
            Some(Ok(Reply::Allotment(allotment))) => {
                self.late.push((waiting.group, waiting.missing.quota, allotment));
                waiting.state = Request::Allotted(allotment);
            }
            Some(Ok(Reply::QuotaLeft(left))) => {
                if self.world.is_exceeded(waiting.group, &waiting.missing, left) {
                    return self.check_refusal(&waiting);
                }
                waiting.state = Request::New;
            }
            Some(Err(Error::QuotaPending)) => waiting.state = Request::New,
            Some(other) => panic!("{other:?}"),
        }
        self.waiting.push(waiting);
    }

    fn check_refusal(&self, waiting: &Waiting) {
        let MissingAllotment { quota, amount, .. } = waiting.missing;
        let is_full = |Moment { used, limits }: &Moment| match limits {
            Some(limits) => limits.get(&quota).is_some_and(|limit| used[&quota] + amount > *limit),
            None => true,
        };
        assert!(
            self.past[waiting.asked..].iter().any(is_full),
            "{quota:?}: {amount} more would have fitted all the time"
        );
    }

    /// Something arrives late, or twice.
    fn repeat(&mut self) {
        if !self.late.is_empty() {
            let (group, quota, allotment) = self.dice.pick(&self.late);
            self.world.allot(group, quota, allotment);
        }
        if !self.asked.is_empty() && self.dice.chance(50) {
            let ask = self.dice.pick(&self.asked);
            let (group, quota) = (ask.group, ask.quota);
            let answer = self.world.apply(GroupId::META, Op::AskAllotment(ask), None);
            if let Answer::Done(Ok(Reply::Allotment(allotment))) = answer {
                self.late.push((group, quota, allotment));
            }
        }
    }

    fn resend(&mut self) {
        for from in (0..3).map(GroupId) {
            let outbox: Vec<Message> = self.world.state(from).outbox().collect();
            self.world.in_flight.extend(outbox.into_iter().map(|message| InFlight::Request { from, message }));
        }
    }

    fn restart(&mut self) {
        let group = self.dice.below(3) as usize;
        let bytes = self.world.groups[group].view().encode();
        self.world.groups[group] = State::decode(bytes.clone().into()).expect("a snapshot is read");
        assert!(self.world.groups[group].view().encode() == bytes, "a snapshot holds everything");
    }

    fn change(&mut self) {
        if self.is_changing.is_some() {
            return;
        }
        let limits = [Some(3 + self.dice.below(5)), Some(10 + self.dice.below(20))];
        let [streams, bytes] = limits.map(|limit| limit.filter(|_| self.dice.chance(85)));
        let change = BucketChange { streams: Some(streams), bytes: Some(bytes), ..BucketChange::default() };
        let limits = [(ClusterQuota::Streams, streams), (ClusterQuota::Bytes, bytes)];
        self.limits = limits.into_iter().filter_map(|(quota, limit)| Some((quota, limit?))).collect();
        let configure = ConfigureBucket { bucket: bucket("default"), create: None, change };
        if let Answer::Pending(saga) = self.world.apply(GroupId::META, Op::ConfigureBucket(configure), None) {
            self.is_changing = Some(saga);
        }
    }

    /// When nothing is under way any more, every group can use all that is left.
    fn finish(mut self) {
        self.waiting.clear();
        for _ in 0..100 {
            // Otherwise expired streams would leave room later.
            for group in [1, 2].map(GroupId) {
                self.world.apply(group, Op::Expire, None);
            }
            self.resend();
            self.world.settle();
        }
        self.is_changing = None;
        for group in ["a", "b"] {
            let Some(limit) = self.limits.get(&ClusterQuota::Streams).copied() else { continue };
            let left = limit.saturating_sub(self.count()[&ClusterQuota::Streams]);
            let names: Vec<String> = (0..=left).map(|number| format!("{group}-last-{number}")).collect();
            let (last, others) = names.split_last().expect("at least one");
            others.iter().for_each(|name| assert_eq!(self.world.submit(create(name)), created(true, 0), "{name}"));
            assert_eq!(self.world.submit(create(last)), FULL);
            others.iter().for_each(|name| drop(self.world.submit(delete(name)).expect("deleted")));
        }
        assert_eq!(self.world.state(GroupId::META).outbox().count(), 0, "every collection ends");
    }
}

#[test]
#[ignore = "slow"]
fn quotas_are_exact_whatever_happens_to_messages() {
    const COMMANDS_EACH: u64 = 1000;
    run_walks(COMMANDS_EACH, |seed| {
        let mut walk = Walk::new(seed);
        (0..COMMANDS_EACH).for_each(|_| walk.step());
        walk.finish();
    });
}

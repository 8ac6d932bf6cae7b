//! Timers: their limits, and what they mean for quotas, lifetimes and outages.

mod random;
mod rotation;
mod skew;

use ursula_common::limits::{TIMER_KEYS_MAX, TIMERS_MAX};
use ursula_common::verb::{
    Append, ChangeTimer, ClusterQuota, CollectAllotment, Create, FireTimer, Lifetime, Op, PatchAttributes, Reply,
    Timer, TimerChange, TimerClock, TimerTime,
};
use ursula_common::{AttributePatch, Error, GroupId, Millis};

use super::world::*;
use crate::TimerRotation;

const GROUP: GroupId = GroupId(1);
const CHANGED: Result<Reply, Error> = Ok(Reply::TimerChanged(true));
const KNOWN: Result<Reply, Error> = Ok(Reply::TimerChanged(false));

impl Verb for ChangeTimer {
    fn op(self) -> Op {
        Op::ChangeTimer(Box::new(self))
    }
}

impl World {
    fn clock(&self, available_since: Millis) -> TimerClock {
        TimerClock { now: self.now, available_since }
    }

    /// The next ops of a leader whose streams are in tables.
    fn timer_ops(&mut self, available_since: Millis) -> Vec<FireTimer> {
        let clock = self.clock(available_since);
        let leader = &mut self.replicas[GROUP.0 as usize].state;
        let copy = leader.clone();
        let batch = TimerRotation::default().next_batch(&copy.view(), clock.now, 1);
        leader.finish_timer_scan(&batch.progress);
        batch.streams.iter().filter_map(|key| copy.view().timer_op(key, clock)).map(|(op, _)| op).collect()
    }

    fn has_due_timers(&self) -> bool {
        self.replicas[GROUP.0 as usize].state.next_timer().is_some_and(|at| at <= self.now)
    }

    /// Lets time pass, fires what is due, and returns the content of the stream `a`.
    fn after(&mut self, seconds: f64, available_since: Millis) -> String {
        self.pass(seconds);
        while self.has_due_timers() {
            for op in self.timer_ops(available_since) {
                self.run(Op::FireTimer(op)).expect("decided");
            }
        }
        self.read("a").expect("a stream")
    }
}

fn world(lifetime: Lifetime) -> World {
    let mut world = World::with_tables(1);
    world.run(Create { lifetime, ..create("a") }).expect("created");
    world
}

/// A timer that appends its id.
fn timer(id: &str, time: TimerTime) -> Timer {
    Timer { id: id.into(), time, body: id.to_owned().into(), attributes: None, close: false, condition: None }
}

fn change(name: &str, change: TimerChange) -> ChangeTimer {
    ChangeTimer { key: key(name), change, content_type: Some(text()), idempotency_key: None, producer: None }
}

fn set(timer: Timer) -> ChangeTimer {
    change("a", TimerChange::Set(timer))
}

fn field(name: &str, value: &str) -> AttributePatch {
    AttributePatch::parse(format!(r#"{{"{name}":"{value}"}}"#).as_bytes()).expect("a patch")
}

fn patch(name: &str, patch: AttributePatch) -> Op {
    Op::PatchAttributes(PatchAttributes { key: key(name), patch, expected_tag: None })
}

#[test]
fn a_refused_timer_changes_nothing() {
    let mut world = world(Lifetime::ExpiresAt { text: "soon".into(), at: Millis(START.0 + 5000) });
    world.run(Append { producer: by("p", 2, 0), ..append("a", "x") }).expect("appended");
    world.run(patch("a", field("large", &"x".repeat(4000)))).expect("patched");
    for number in 0..TIMERS_MAX {
        assert_eq!(world.run(set(timer(&number.to_string(), TimerTime::After(1)))), CHANGED);
    }
    let good = timer("0", TimerTime::After(4999));
    let refusals = [
        (set(timer("one more", TimerTime::After(1))), Error::TooManyTimers),
        (set(Timer { body: vec![b'x'; 4090].into(), ..good.clone() }), Error::TooManyTimers),
        (set(timer("0", TimerTime::After(5000))), Error::TimerAfterExpiry),
        (set(Timer { attributes: Some(field("more", &"x".repeat(99))), ..good.clone() }), Error::AttributesTooLarge),
        (ChangeTimer { producer: by("p", 1, 0), ..set(good.clone()) }, Error::StaleEpoch { current: 2 }),
        (ChangeTimer { content_type: None, ..set(good.clone()) }, Error::ContentTypeMismatch { expected: text() }),
    ];
    let before = world.state(GROUP).view().encode();
    for (op, error) in refusals {
        assert_eq!(world.run(ChangeTimer { idempotency_key: Some("k".into()), ..op }), Err(error));
        assert_eq!(world.state(GROUP).view().encode(), before);
    }
    assert_eq!(world.run(set(good)), CHANGED);
}

#[test]
fn a_stream_remembers_its_last_keys_and_those_of_pending_timers() {
    let mut world = world(Lifetime::Forever);
    let keyed = |id, number: usize| ChangeTimer {
        idempotency_key: Some(number.to_string().into()),
        ..set(timer(id, TimerTime::After(1)))
    };
    assert_eq!(world.run(keyed("pending", 0)), CHANGED);
    for number in 0..=TIMER_KEYS_MAX {
        assert_eq!(world.run(keyed("replaced", number)), CHANGED);
    }
    assert_eq!(world.run(keyed("pending", 0)), KNOWN);
    assert_eq!(world.run(keyed("replaced", 1)), KNOWN);
    assert_eq!(world.run(keyed("replaced", 0)), CHANGED);
}

#[test]
fn a_timer_that_is_due_fires_before_another_request_can_replace_it() {
    let mut world = world(Lifetime::Forever);
    assert_eq!(world.run(set(timer("approval", TimerTime::After(0)))), CHANGED);
    assert_eq!(world.read("a").as_deref(), Ok("approval"));
    assert_eq!(world.after(1.0, START), "approval");
}

#[test]
fn a_timer_pays_its_quota_when_it_is_set() {
    let mut world = world(Lifetime::Forever);
    assert_eq!(world.run(set(timer("paid", TimerTime::After(1000)))), CHANGED);
    let collect = CollectAllotment { bucket: bucket("default"), quota: ClusterQuota::Bytes, order: 1 };
    world.apply(GROUP, Op::CollectAllotment(collect), None);
    let unpaid = set(timer("unpaid", TimerTime::After(1))).op();
    assert_eq!(world.state(GROUP).view().missing_allotment(&unpaid).map(|missing| missing.amount), Some(6));
    assert_eq!(world.run(unpaid), Err(Error::QuotaPending));
    assert_eq!(world.after(1.0, START), "paid");
}

#[test]
fn a_time_to_live_begins_after_the_last_timer() {
    let mut world = world(Lifetime::Ttl(10));
    world.run(set(timer("woke", TimerTime::After(60_000)))).expect("set");
    world.pass(500.0);
    world.apply(GROUP, Op::Expire, None);
    assert_eq!(world.after(0.0, START), "woke");
    assert_eq!(world.after(9.0, START), "woke");
    world.pass(1.0);
    world.apply(GROUP, Op::Expire, None);
    assert_eq!(world.state(GROUP).stats().streams, 0);
}

#[test]
fn an_outage_restarts_idle_time_for_at_most_ten_minutes() {
    let mut world = world(Lifetime::Forever);
    world.run(set(timer("short.", TimerTime::Idle(30_000)))).expect("set");
    world.run(set(timer("long.", TimerTime::Idle(3_600_000)))).expect("set");
    world.run(set(timer("fixed.", TimerTime::After(60_000)))).expect("set");
    world.pass(7200.0);
    let back = world.now;
    assert_eq!(world.after(29.0, back), "fixed.");
    assert_eq!(world.after(1.0, back), "fixed.short.");
    assert_eq!(world.after(569.0, back), "fixed.short.");
    assert_eq!(world.after(1.0, back), "fixed.short.long.");
}

#[test]
fn timers_wait_while_writes_are_stopped() {
    let mut world = world(Lifetime::Forever);
    world.run(set(timer("woke", TimerTime::After(1)))).expect("set");
    world.pass(1.0);
    let queued = world.timer_ops(START).remove(0);
    world.apply(GROUP, Op::StopWrites, None);
    assert_eq!(world.run(Op::FireTimer(queued)), Err(Error::WritesStopped));
    assert_eq!(world.after(1.0, START), "");
    world.apply(GROUP, Op::ResumeWrites, None);
    assert_eq!(world.after(0.0, START), "woke");
}

#[test]
fn a_patch_that_no_longer_fits_is_skipped_and_reported() {
    let mut world = world(Lifetime::Forever);
    let large = "x".repeat(3000);
    let closing = Timer { attributes: Some(field("one", &large)), close: true, ..timer("end", TimerTime::After(1)) };
    world.run(set(closing)).expect("set");
    world.run(patch("a", field("two", &large))).expect("patched");
    assert_eq!(world.after(1.0, START), "end");
    assert!(world.info("a").expect("a stream").closed);
    let list = world.state(GROUP).view().list_timers(&key("a"), world.clock(START)).expect("a list");
    assert_eq!(list.incomplete.as_deref(), Some("end"));
}

#[test]
fn a_fork_inherits_no_timer_and_keeps_none_alive() {
    let mut world = world(Lifetime::Forever);
    world.run(set(timer("woke", TimerTime::After(1)))).expect("set");
    world.run(fork("copy", "a")).expect("forked");
    assert_eq!(world.state(GROUP).stats().timers, 1);
    world.run(delete("a")).expect("deleted");
    assert_eq!(world.state(GROUP).stats().timers, 0);
}

/// These bytes must never change. They include the hash of an idempotency key.
#[test]
fn golden_bytes_of_a_stream_with_a_timer() {
    let mut world = world(Lifetime::Forever);
    world.run(ChangeTimer { idempotency_key: Some("k".into()), ..set(timer("t", TimerTime::Idle(300))) }).expect("set");
    let record = crate::snapshot::encode_stream(&world.state(GROUP).stream(&key("a")).expect("a stream"));
    let hex: String = record.iter().map(|byte| format!("{byte:02x}")).collect();
    let golden = "10012080d095ffbc31320a746578742f706c61696ea801808080c0d6fcf3c501b001808080c0d6fcf3c501ca01320a1f\
                  0a0d0a01741205080310ac021a01741080d095ffbc31192db3c7d9db44f51312082db3c7d9db44f51318acd295ffbc31";
    assert_eq!(hex, golden);
}

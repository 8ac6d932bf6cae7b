//! Deadlines in a group whose time is ahead of the clocks.

use std::time::Duration;

use super::*;
use crate::State;

const YEAR_MS: u64 = 365 * 86_400_000;

impl World {
    /// Records that the clocks are this far behind the group.
    fn set_skew(&mut self, ms: u64) {
        self.apply(GROUP, Op::RecordClock(Millis(self.now.0 - ms)), None);
    }

    /// Lets time pass, and runs the sweep and the timers. Returns the content of the stream `a` and the number of streams.
    fn sweep_after(&mut self, seconds: f64) -> (String, usize) {
        let content = self.after(seconds, START);
        self.run(Op::Expire).expect("a sweep");
        assert!(self.state(GROUP).next_expiry().is_none_or(|at| at > self.now), "the sweep comes to an end");
        (content, self.state(GROUP).stats().streams)
    }

    /// Creates a stream that expires at this time, and sets a timer for it on the stream `a`.
    fn set_deadlines(&mut self, at: Millis) {
        let lifetime = Lifetime::ExpiresAt { text: "then".into(), at };
        self.run(Create { lifetime, ..create("ends") }).expect("created");
        assert_eq!(self.run(set(timer("at", TimerTime::At(at)))), CHANGED);
    }
}

#[test]
fn absolute_deadlines_wait_for_the_clocks_and_durations_do_not() {
    let mut world = world(Lifetime::Forever);
    world.set_skew(YEAR_MS);
    let at = Millis(START.0 - YEAR_MS + 60_000);
    world.set_deadlines(at);
    assert_eq!(world.run(set(timer("after", TimerTime::After(2000)))), CHANGED);

    let list = world.state(GROUP).view().list_timers(&key("a"), world.clock(START)).expect("timers");
    let left: Vec<Duration> = list.pending.iter().map(|listed| listed.due.since(list.now)).collect();
    assert_eq!(left, [Duration::from_secs(2), Duration::from_secs(60)]);
    assert_eq!((list.pending[1].due, list.ahead_ms), (at, YEAR_MS));

    assert_eq!(world.sweep_after(2.0), ("after".to_owned(), 2));
    assert_eq!(world.sweep_after(57.875), ("after".to_owned(), 2));
    assert!(world.read("ends").is_ok());
    assert_eq!(world.sweep_after(0.125), ("afterat".to_owned(), 1));
}

#[test]
fn a_deadline_from_before_the_skew_waits_too() {
    let mut world = world(Lifetime::Forever);
    world.set_deadlines(Millis(START.0 + 10_000));
    world.set_skew(20_000);
    assert_eq!(world.sweep_after(29.0), (String::new(), 2));

    let restored = State::decode(world.state(GROUP).view().encode().into()).expect("a state");
    assert_eq!(restored.skew, world.state(GROUP).skew);
    assert_eq!(world.sweep_after(1.0), ("at".to_owned(), 1));
}

#[test]
fn a_deadline_is_not_forgotten_when_the_clocks_are_set_forward_again() {
    let mut world = world(Lifetime::Forever);
    world.set_deadlines(Millis(START.0 + 1000));
    world.set_skew(YEAR_MS);
    assert_eq!(world.sweep_after(40.0), (String::new(), 2));

    world.set_skew(0);
    assert_eq!(world.sweep_after(10.0), ("at".to_owned(), 1));
}

#[test]
fn a_deadline_is_on_time_while_the_skew_decays() {
    let mut world = world(Lifetime::Forever);
    world.set_skew(YEAR_MS);
    world.pass(10_000.0);
    world.set_deadlines(Millis(world.now.0 - YEAR_MS + 100_000));
    assert_eq!(world.sweep_after(0.0), (String::new(), 2));

    // That is 100 s for the clocks.
    world.pass(99.0);
    world.set_skew(YEAR_MS - 1000);
    assert_eq!(world.sweep_after(0.0), ("at".to_owned(), 1));
}

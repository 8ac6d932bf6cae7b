//! The model of timers.

use super::kind;
use crate::model::timer::*;
use crate::violation::ViolationKind::*;

const TIMER: Timer = Timer { id: "a", time: Time::At(500), closes: false, condition: Some("run") };

fn step(number: u64, action: Action) -> Step {
    Step { number, action, sender: Sender::Current }
}

/// A stream in which step 1 has set a timer.
fn with(timer: Timer) -> TimedStream {
    let mut stream = TimedStream::default();
    stream.answered(step(1, Action::Set(timer)), Outcome::Created).unwrap();
    stream
}

fn fired(time: u64) -> Event {
    Event { number: 1, is_of_timer: true, time }
}

fn pending(now: u64, due: u64) -> Pending {
    Pending { now, due: [(1, due)].into(), ahead_ms: 0 }
}

#[test]
fn a_timer_fires_exactly_once() {
    assert_eq!(kind(with(TIMER).read(&[fired(500)], false)), None);
    assert_eq!(kind(with(TIMER).read(&[fired(500), fired(600)], false)), Some(Twice));
    assert_eq!(kind(TimedStream::default().read(&[fired(500)], false)), Some(Invented));
    let mut stream = with(TIMER);
    stream.listed(&Pending::default()).unwrap();
    assert_eq!(kind(stream.read(&[], false)), Some(Lost));
}

#[test]
fn a_timer_keeps_its_deadline() {
    assert_eq!(kind(with(TIMER).read(&[fired(499)], false)), Some(Reordered));
    let mut stream = with(Timer { time: Time::After(100), ..TIMER });
    assert_eq!(kind(stream.listed(&pending(400, 501))), Some(Unexpected));
    stream.listed(&pending(400, 500)).unwrap();
    assert_eq!(kind(stream.listed(&pending(450, 550))), Some(Unexpected));
    assert_eq!(kind(stream.read(&[fired(499)], false)), Some(Reordered));
}

#[test]
fn a_cancelled_timer_has_fired_before_or_never_does() {
    for action in [Action::Cancel("a"), Action::Set(TIMER), Action::EndCondition("run"), Action::Close] {
        let mut stream = with(TIMER);
        stream.answered(step(2, action), Outcome::Done).unwrap();
        let is_closed = stream.is_closed();
        assert_eq!(kind(stream.listed(&pending(0, 500))), Some(Returned));
        assert_eq!(kind(stream.clone().read(&[fired(500)], is_closed)), None);
        stream.read(&[], is_closed).unwrap();
        assert_eq!(kind(stream.read(&[fired(500)], is_closed)), Some(Returned));
    }
}

#[test]
fn event_patch_and_close_come_together() {
    let closing = || with(Timer { closes: true, ..TIMER });
    assert_eq!(kind(closing().read(&[fired(500)], false)), Some(Unexpected));
    assert_eq!(kind(closing().read(&[], true)), Some(Unexpected));
    let mut stream = closing();
    stream.read(&[fired(500)], true).unwrap();
    assert_eq!(kind(stream.patched(&[].into())), Some(Lost));
    let mut stream = closing();
    stream.patched(&[1].into()).unwrap();
    assert_eq!(kind(stream.read(&[], false)), Some(Lost));
}

#[test]
fn stale_and_replayed_requests_set_nothing() {
    let answer = |sender, outcome| kind(with(TIMER).answered(Step { sender, ..step(1, Action::Set(TIMER)) }, outcome));
    assert_eq!(answer(Sender::Stale, Outcome::StaleEpoch), None);
    assert_eq!(answer(Sender::Stale, Outcome::Created), Some(Stale));
    assert_eq!(answer(Sender::Replay, Outcome::Done), None);
    assert_eq!(answer(Sender::Replay, Outcome::Created), Some(Twice));
}

#[test]
fn appends_and_renewals_postpone_an_idle_timer() {
    let mut stream = with(Timer { time: Time::Idle(100), ..TIMER });
    let append = Event { number: 2, is_of_timer: false, time: 500 };
    assert_eq!(kind(stream.clone().read(&[append, fired(599)], false)), Some(Reordered));
    assert_eq!(kind(stream.clone().read(&[append, fired(600)], false)), None);

    let other = Event { is_of_timer: true, ..append };
    stream.answered(step(2, Action::Set(Timer { id: "b", ..TIMER })), Outcome::Created).unwrap();
    stream.read(&[other], false).unwrap();
    assert_eq!(kind(stream.clone().read(&[other, fired(599)], false)), None);
    stream.answered(step(3, Action::Renew("a")), Outcome::Done).unwrap();
    assert_eq!(kind(stream.read(&[other, fired(599)], false)), Some(Reordered));
}

#[test]
fn a_restore_has_the_timer_or_its_event() {
    let mut stream = with(TIMER);
    stream.read(&[fired(500)], false).unwrap();
    stream.restore(true);
    assert_eq!(kind(stream.listed(&pending(600, 500))), Some(Returned));
    stream.restore(false);
    stream.listed(&pending(600, 500)).unwrap();
    stream.listed(&Pending::default()).unwrap();
    assert_eq!(kind(stream.read(&[], false)), Some(Lost));
}

#[test]
fn due_timers_fire_in_time_unless_the_clock_stands_still() {
    let end = |list: fn(u64) -> Pending| {
        let mut progress = Progress::default();
        let mut results = (0..1000).map(|count| progress.is_done(&list(100 * count), 500));
        kind(results.find(|result| *result != Ok(false)).unwrap())
    };
    assert_eq!(end(|now| if now < 900 { pending(now, 500) } else { Pending::default() }), None);
    assert_eq!(end(|now| if now < 1100 { pending(now, 500) } else { Pending::default() }), Some(Stale));
    assert_eq!(end(|now| pending(now, now + 100)), Some(Stale));
    assert_eq!(end(|_| pending(400, 500)), None);
}

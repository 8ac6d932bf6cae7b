//! The clock after jumps and corrections of the wall clock.

use super::*;

const HOUR: i64 = 3600;

/// A machine whose clock is looked at every 100 ms.
struct Machine {
    steady: SteadyClock,
    uptime_ms: i64,
    /// What the wall clock is wrong by.
    wrong_ms: i64,
}

/// When the machine starts.
const BEGIN_MS: i64 = 1_700_000_000_000;

impl Machine {
    fn new(wrong_seconds: i64) -> Machine {
        let mut machine = Machine { steady: SteadyClock::new(), uptime_ms: 5000, wrong_ms: wrong_seconds * 1000 };
        machine.look();
        machine
    }

    /// What the steady clock is wrong by.
    fn look(&mut self) -> i64 {
        let wall = BEGIN_MS + self.uptime_ms + self.wrong_ms;
        let (uptime, wall) = (Duration::from_millis(self.uptime_ms as u64), Duration::from_millis(wall as u64));
        self.steady.read(uptime, wall).0 as i64 - BEGIN_MS - self.uptime_ms
    }

    /// Lets so many seconds pass, and returns by how much the steady clock was wrong at most.
    fn pass(&mut self, seconds: i64) -> i64 {
        let looks = (0..seconds * 10).map(|_| {
            self.uptime_ms += 100;
            self.look()
        });
        looks.max_by_key(|wrong| wrong.abs()).unwrap_or_default()
    }
}

#[test]
fn ignores_a_short_jump() {
    let mut machine = Machine::new(0);
    machine.pass(HOUR);
    for jump in [HOUR * 1000, -HOUR * 1000, 400 * 24 * HOUR * 1000] {
        machine.wrong_ms = jump;
        let wrong = machine.pass(20);
        assert_eq!((wrong, machine.steady.clock_jump_ms()), (0, jump));
        machine.wrong_ms = 0;
        machine.pass(20);
        assert_eq!((machine.look(), machine.steady.clock_jump_ms()), (0, 0));
    }
}

#[test]
fn follows_a_corrected_clock_after_30_seconds() {
    for wrong in [-600, 365 * 24 * HOUR] {
        let mut machine = Machine::new(wrong);
        machine.wrong_ms = 0;
        machine.pass(30);
        assert_eq!(machine.look(), wrong * 1000);
        machine.pass(1);
        assert_eq!((machine.look(), machine.steady.clock_jump_ms()), (0, 0));
    }
}

#[test]
fn a_long_jump_into_the_future_must_last_for_a_twentieth_of_its_distance() {
    let mut machine = Machine::new(0);
    machine.wrong_ms = 24 * HOUR * 1000;
    assert_eq!(machine.pass(72 * 60), 0);
    machine.pass(1);
    assert_eq!(machine.look(), machine.wrong_ms);
}

#[test]
fn returns_from_the_past_after_30_seconds() {
    let mut machine = Machine::new(0);
    for wrong_ms in [-365 * 24 * HOUR * 1000, 0] {
        machine.wrong_ms = wrong_ms;
        machine.pass(31);
        assert_eq!(machine.look(), wrong_ms);
    }
}

#[test]
fn each_jump_must_last_by_itself() {
    let mut machine = Machine::new(0);
    for jump in [60, 120, -HOUR] {
        machine.wrong_ms = jump * 1000;
        assert_eq!(machine.pass(20), 0);
    }
}

#[test]
fn the_time_before_a_jump_was_seen_does_not_count() {
    let mut machine = Machine::new(0);
    machine.uptime_ms += HOUR * 1000;
    machine.wrong_ms = 60_000;
    assert_eq!(machine.look(), 0);
}

#[test]
fn adopts_the_first_valid_time_at_once() {
    let mut machine = Machine::new(-50 * 365 * 24 * HOUR);
    machine.pass(30);
    machine.wrong_ms = 0;
    assert_eq!((machine.pass(1), machine.steady.clock_jump_ms()), (0, 0));
}

#[test]
fn adopts_the_wall_clock_on_request() {
    let mut machine = Machine::new(HOUR);
    machine.wrong_ms = 0;
    machine.pass(1);
    machine.steady.adopt();
    assert_eq!(machine.look(), 0);
}

#[test]
fn corrects_a_small_difference_without_going_back() {
    let mut machine = Machine::new(0);
    machine.wrong_ms = 1000;
    assert_eq!(machine.pass(5), 500);
    assert_eq!(machine.pass(5), 1000);
    machine.wrong_ms = -1000;
    let mut last = machine.look() + machine.uptime_ms;
    for _ in 0..300 {
        machine.pass(1);
        let now = machine.look() + machine.uptime_ms;
        assert!(now > last, "time goes forward");
        last = now;
    }
    assert_eq!(machine.look(), -1000);
}

#[test]
fn suspension_is_not_a_jump() {
    let mut machine = Machine::new(0);
    machine.uptime_ms += 8 * HOUR * 1000;
    assert_eq!((machine.pass(1), machine.steady.clock_jump_ms()), (0, 0));
}

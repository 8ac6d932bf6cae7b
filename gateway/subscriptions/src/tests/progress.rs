//! Wakes without progress: pauses, the order of streams, and dead letters.

use super::*;

fn world(extra: &str) -> World {
    let mut world = World::new(pull(&format!(r#""pattern":"*"{extra}"#)), &[]);
    world.put("a", 10);
    world
}

impl World {
    /// A worker claims and gives up. Returns the streams that it got.
    fn stall(&mut self) -> String {
        let claimed = self.claim_short().expect("a lease");
        self.release(&claimed).expect("a release");
        paths(&claimed.streams).join(" ")
    }

    pub(super) fn pause(&self) -> u64 {
        self.state.next_check(&self.tails).map_or(0, |at| at.0.saturating_sub(self.now))
    }
}

#[test]
fn wakes_wait_longer_from_the_third_attempt_on_until_there_is_progress() {
    let mut world = world("");
    for _ in 0..2 {
        world.stall();
        assert_eq!((world.state.status(), world.is_woken()), (Status::Active, true));
    }
    for seconds in [1, 2, 4, 8, 16, 32, 60, 60] {
        world.stall();
        let pause = world.pause();
        assert!((seconds * 800..=seconds * 1200).contains(&pause), "{seconds} s: {pause} ms");
        world.now += pause - 1;
        world.check();
        assert_eq!((world.state.status(), world.is_woken()), (Status::Failed, false));
        world.now += 1;
        world.check();
        assert!(world.is_woken());
    }
    let reason = format!("10 wake-ups ended without an acknowledgement; a waits at the offset {}", text(0));
    assert_eq!(world.state.failure_reason(), Some(reason));
    let claimed = world.claim("w").expect("a lease");
    assert_eq!(world.ack(&claimed, &[("a", 5)], true), Ok(true));
    assert_eq!(world.state.status(), Status::Active);
}

#[test]
fn other_streams_go_first_and_do_not_wait_for_a_bad_message() {
    let mut world = world("");
    world.put("b", 1);
    assert_eq!(world.stall(), "a b");
    let claimed = world.claim("w").expect("a lease");
    assert_eq!(paths(&claimed.streams), ["b", "a"]);
    assert_eq!(world.ack(&claimed, &[("b", 1)], true), Ok(true));
    assert_eq!([world.stall(), world.stall(), world.stall()], ["a", "a", "a"]);
    assert!(!world.is_woken());
    world.put("b", 2);
    world.check();
    assert!(world.is_woken());
    let claimed = world.claim_short().expect("a lease");
    assert_eq!((paths(&claimed.streams), world.finish(&claimed)), (vec!["b"], Ok(false)));
    assert_eq!(world.state.status(), Status::Failed, "the message still waits");
    world.tails.remove("a");
    world.check();
    assert_eq!(world.state.status(), Status::Active);
}

#[test]
fn a_worker_that_fails_on_every_stream_is_woken_less_often() {
    let mut world = world("");
    ["b", "c", "d"].iter().for_each(|name| world.put(name, 1));
    assert_eq!([world.stall(), world.stall(), world.stall()], ["a b c d", "b c d", "c d"]);
    assert!(!world.is_woken() && world.pause() > 0);
}

#[test]
fn a_message_goes_to_the_dead_letter_stream_after_its_attempts() {
    let mut world = world(r#","dead_letter":{"stream":"dead","max_attempts":2}"#);
    assert!(!world.state.linked().contains("dead"));
    world.stall();
    assert_eq!(world.state.dead_letters(Millis(world.now)).next(), None);
    world.stall();
    assert_eq!(world.claim("w"), Err(SubscriptionError::NoPendingWork));
    let letter = world.state.dead_letters(Millis(world.now)).next().expect("a dead letter");
    assert_eq!((&*letter.target, &*letter.stream, letter.attempts), ("dead", "a", 2));
    world.decide(|transition| transition.report_dead_letter(&letter, Err("closed".to_owned())));
    assert_eq!(world.state.failure_reason().as_deref(), Some("closed"));
    world.now += world.pause();
    assert_eq!(world.state.dead_letters(Millis(world.now)).next(), Some(letter.clone()), "with the same producer");
    world.decide(|transition| transition.report_dead_letter(&letter, Ok(Offset(4))));
    world.decide(|transition| transition.report_dead_letter(&letter, Ok(Offset(9))));
    assert_eq!((world.state.status(), world.pending()), (Status::Active, vec![("a".to_owned(), 4)]));
}

#[test]
fn progress_in_a_busy_stream_does_not_hide_a_bad_message() {
    for is_short in [true, false] {
        let mut world = world(r#","dead_letter":{"stream":"dead","max_attempts":2}"#);
        ["b", "c"].iter().for_each(|name| world.put(name, 1));
        // Each worker handles its list in order, and fails at "b".
        for end in 10..16 {
            world.put("a", end);
            let claimed = if is_short { world.claim_short() } else { world.claim("w") }.expect("a lease");
            let pending = claimed.streams.iter().filter(|link| link.has_pending);
            let done =
                pending.take_while(|link| &*link.path != "b").map(|link| (&*link.path, offset(&link.tail_offset)));
            world.ack(&claimed, &done.collect::<Vec<_>>(), false).expect("an acknowledgement");
            world.release(&claimed).expect("a release");
        }
        let letter = world.state.dead_letters(Millis(world.now)).next().expect("a dead letter");
        assert_eq!((&*letter.stream, letter.attempts), ("b", 2));
        assert!(world.pending().iter().all(|(name, _)| name != "c"), "{:?}", world.pending());
    }
}

#[test]
fn a_worker_that_stops_or_loses_a_stream_makes_no_dead_letter() {
    let mut world = world(r#","dead_letter":{"stream":"dead","max_attempts":1}"#);
    let claimed = world.claim_short().expect("a lease");
    world.ack(&claimed, &[("a", 5)], false).expect("an acknowledgement");
    world.release(&claimed).expect("a release");
    assert_eq!((world.state.dead_letters(Millis(world.now)).next(), world.state.status()), (None, Status::Active));

    let mut world = self::world(r#","dead_letter":{"stream":"dead","max_attempts":1}"#);
    world.tails.insert("b".into(), fork(7, 0, 1));
    let claimed = world.claim_short().expect("a lease");
    world.tails.insert("b".into(), fork(8, 0, 1));
    assert!(world.ack(&claimed, &[("a", 10), ("b", 1)], true).is_err());
    world.release(&claimed).expect("a release");
    assert_eq!(world.state.dead_letters(Millis(world.now)).next(), None);
}

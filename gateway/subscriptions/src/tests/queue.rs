//! The order in which streams are handed out, and what stays in memory for that.

use super::*;
use crate::limits::CONTINUATIONS_MAX;

fn world(pattern: &str, sizes: Sizes) -> World {
    let mut world = World::new(pull(&format!(r#""pattern":"{pattern}","leases":"stream""#)), &[]);
    world.tails = Tails::new(sizes, Arc::default());
    world
}

impl World {
    /// Handles the next stream, and returns its name.
    fn handle_next(&mut self) -> String {
        let claimed = self.claim_short().expect("a lease");
        self.finish(&claimed).expect("an acknowledgement");

        claimed.streams[0].path.to_string()
    }

    fn put_now(&mut self, name: &str) {
        self.now += 1;
        self.tails.insert(name.into(), Tail { created: Millis(self.now), appended: Millis(self.now), ..tail(1) });
    }
}

#[test]
fn folders_take_turns() {
    for pattern in ["chats/*/*", "chats/**"] {
        let mut world = world(pattern, Sizes::default());
        for name in ["a/1", "a/2", "a/3", "a/4", "b/1", "b/2"] {
            world.put_now(&format!("chats/{name}"));
        }
        assert_eq!(world.handle_next(), "chats/a/1");

        world.put_now("chats/c/1");
        let order = Vec::from_iter((0..6).map(|_| world.handle_next()[6..].to_owned()));
        assert_eq!(order, ["b/1", "a/2", "c/1", "b/2", "a/3", "a/4"]);
    }
}

#[test]
fn streams_with_a_folder_each_keep_the_order_of_their_events() {
    let mut world = world("runs/*/log", Sizes::default());
    world.put_now("runs/b/log");
    world.put_now("runs/a/log");

    assert_eq!(world.handle_next(), "runs/b/log");
}

#[test]
fn a_stream_that_gets_work_during_its_lease_continues_and_then_gives_way() {
    let mut world = world("*", Sizes::default());
    world.put_now("run");
    world.put_now("other");

    for step in 0..=u64::from(CONTINUATIONS_MAX) {
        let claimed = world.claim_short().expect("a lease");
        assert_eq!(paths(&claimed.streams), ["run"]);

        world.put("run", step + 2);
        world.finish(&claimed).expect("an acknowledgement");
    }

    assert_eq!(world.handle_next(), "other");
}

#[test]
fn a_new_event_gets_a_turn_beside_a_backlog_that_exceeds_the_window() {
    for (pattern, question) in [("*/*", "b/question"), ("a/*", "a/question")] {
        let mut world = world(pattern, Sizes { window: 8, ..Sizes::default() });
        world.state.omit_idle();
        for number in 0..100 {
            world.put_now(&format!("a/{number}"));
        }
        world.handle_next();
        assert!(world.tails.iter().count() <= 17, "a window, and as many streams ahead of it");

        world.put_now(question);
        let next = Vec::from_iter((0..3).map(|_| world.handle_next()));
        assert!(next.contains(&question.to_owned()), "{next:?}");
    }
}

#[test]
fn of_many_paused_streams_only_the_next_ones_are_in_memory() {
    let sizes = Sizes { window: 4, ..Sizes::default() };
    let mut world = world("*", sizes);
    for number in 0..40 {
        world.put(&number.to_string(), 1);
        let claimed = world.claim_short().expect("a lease");
        assert_eq!(world.renew(&claimed, failure(&number.to_string(), Some(100_000 - number))), Ok(()));
    }
    assert!(world.tails.iter().count() <= 9);

    world.tails = Tails::new(sizes, Arc::default());
    world.tails.settle(&world.state);
    assert_eq!(Vec::from_iter(world.tails.unknown().map(|name| &**name)), ["36", "37", "38", "39"]);
    assert_eq!(world.state.link_of("0", &world.tails, true).map(|link| link.acked_offset), Some(text(0)));
}

#[test]
fn a_first_retry_does_not_wait_for_all_streams_whose_pauses_have_ended() {
    let mut world = world("*", Sizes::default());
    for name in (0..20).map(|number| number.to_string()).chain(["crashed".to_owned()]) {
        world.put(&name, 1);
        let claimed = world.claim_short().expect("a lease");
        assert_eq!(world.renew(&claimed, failure(&name, (name != "crashed").then_some(1000))), Ok(()));
    }

    world.now += 1000;
    let claims = world.claim_many("w", 2).expect("leases");
    assert!(claims.iter().any(|claimed| paths(&claimed.streams) == ["crashed"]));
}

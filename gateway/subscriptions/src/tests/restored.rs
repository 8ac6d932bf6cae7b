//! Cursors and acknowledgements from before a restore.

use ursula_common::Former;

use super::*;

fn at(number: u64, bytes: u64) -> u64 {
    Offset::first_of(number).0 + bytes
}

/// The stream after a restore that kept `kept` bytes, and after appends up to `end`.
fn restored(old: &Tail, number: u64, kept: u64, end: u64) -> Tail {
    let former = Former { id: old.id, tail: Offset(at(old.tail.number(), kept)) };
    let (id, first) = (StreamId(old.id.0 + 100), Offset::first_of(number));
    let former = old.former.iter().copied().chain([former]).collect();
    Tail { id, start: first, earliest: first, tail: Offset(at(number, end)), former, ..old.clone() }
}

fn processed_up_to(end: u64) -> World {
    World::new(pull(r#""pattern":"*""#), &[("a", end)])
}

#[test]
fn a_cursor_stays_or_moves_back_to_the_restored_tail() {
    for (cursor, position) in [(3, 3), (10, 10), (11, 10), (25, 10)] {
        let mut world = processed_up_to(cursor);
        let once = restored(&tail(cursor), 5, 10, 40);
        world.tails.insert("a".into(), once.clone());
        assert_eq!(world.pending(), [("a".to_owned(), at(5, position))]);
        world.tails.insert("a".into(), restored(&once, 9, 30, 50));
        assert_eq!(world.pending(), [("a".to_owned(), at(9, position))], "after a second restore");
    }
}

#[test]
fn a_cursor_of_a_lost_stream_of_the_same_name_does_not_count() {
    let mut world = processed_up_to(8);
    world.tails.insert("a".into(), restored(&Tail { id: StreamId(7), ..tail(10) }, 5, 10, 10));
    assert_eq!(world.pending(), [("a".to_owned(), at(5, 0))]);
}

#[test]
fn a_worker_can_acknowledge_restored_messages_but_not_lost_ones() {
    let mut world = processed_up_to(3);
    world.put("a", 20);
    let claimed = world.claim("w").expect("a lease");
    world.tails.insert("a".into(), restored(&tail(20), 5, 10, 40));
    let refused = world.ack(&claimed, &[("a", 20)], false).expect_err("these messages are lost");
    assert!(refused.to_string().contains("a restore lost"), "{refused}");
    assert_eq!(world.ack(&claimed, &[("a", 10)], true), Ok(true));
    assert_eq!(world.pending(), [("a".to_owned(), at(5, 10))]);
}

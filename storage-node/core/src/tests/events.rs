//! Events of streams, for readers who follow many of them.

use ursula_common::verb::{Create, Lifetime, Op, Retention};
use ursula_common::{ClientOffset, GroupId, Offset};

use super::world::*;
use crate::StreamEvent::{self, Closed, Created, Deleted, Trimmed};

/// The events since the last call, with the names of their streams.
fn events(world: &mut World) -> Vec<(String, StreamEvent)> {
    std::mem::take(&mut world.events).into_iter().map(|(key, _, event)| (key.name.to_string(), event)).collect()
}

fn one(name: &str, event: fn(ClientOffset) -> StreamEvent, at: u64) -> (String, StreamEvent) {
    (name.to_owned(), event(Offset(at).into()))
}

#[test]
fn streams_report_the_events_of_their_life() {
    let mut world = World::new();
    world.run(create("a")).expect("created");
    assert_eq!(events(&mut world), [one("a", Created, 0)]);
    world.run(create("a")).expect("it exists");
    world.run(append("a", "one.")).expect("appended");
    world.run(append("a", "two.")).expect("appended");
    assert_eq!(events(&mut world), []);
    world.run(trim("a", 4)).expect("trimmed");
    world.run(trim("a", 4)).expect("trimmed already");
    assert_eq!(events(&mut world), [one("a", Trimmed, 4)]);
    world.run(close("a")).expect("closed");
    world.run(close("a")).expect("closed already");
    assert_eq!(events(&mut world), [one("a", Closed, 8)]);
    world.run(delete("a")).expect("deleted");
    assert_eq!(events(&mut world), [one("a", Deleted, 8)]);
    world.run(Create { closed: true, body: "all".into(), ..create("a") }).expect("created");
    assert_eq!(events(&mut world), [one("a", Created, 0), one("a", Closed, 3)]);
}

#[test]
fn a_fork_begins_after_what_it_inherits() {
    let mut world = world_with("a");
    events(&mut world);
    world.run(fork_at("b", "a", 8, 0)).expect("forked");
    assert_eq!(events(&mut world), [one("b", Created, 8)]);
    // The source is hidden at first, and removed with its last fork.
    world.run(delete("a")).expect("deleted");
    assert_eq!(events(&mut world), [one("a", Deleted, 12)]);
    world.run(delete("b")).expect("deleted");
    world.settle();
    assert_eq!(events(&mut world), [one("b", Deleted, 8)]);
}

#[test]
fn readers_learn_of_a_trim_although_a_fork_needs_the_bytes() {
    let mut world = world_with("a");
    world.run(fork("b", "a")).expect("forked");
    events(&mut world);
    world.run(trim("a", 8)).expect("trimmed");
    assert_eq!(events(&mut world), [one("a", Trimmed, 8)]);
    assert!(world.effects.is_empty());
}

#[test]
fn expiry_is_reported_once() {
    let mut world = World::new();
    let retention = Retention { max_age: Some(32), ..Retention::default() };
    world.run(Create { retention, body: "old.".into(), ..create("a") }).expect("created");
    world.run(Create { lifetime: Lifetime::Ttl(20), ..create("a2") }).expect("created");
    events(&mut world);
    world.pass(40.0);
    world.run(Op::Expire).expect("expired");
    assert_eq!(events(&mut world), [one("a2", Deleted, 0), one("a", Trimmed, 4)]);
    world.run(Op::Expire).expect("nothing is left");
    assert_eq!(events(&mut world), []);
}

#[test]
fn companions_are_not_visible() {
    let mut world = world_with("a");
    events(&mut world);
    world.run(upload("a", 1, "state")).expect("uploaded");
    world.run(publish("a", 4, 1, 5)).expect("published");
    assert_eq!(events(&mut world), []);
    world.run(delete("a")).expect("deleted");
    assert_eq!(events(&mut world), [one("a", Deleted, 12)]);
    assert_eq!(world.state(GroupId(1)).stats().streams, 0);
}

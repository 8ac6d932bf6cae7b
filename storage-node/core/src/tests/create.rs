//! Create: when a request matches the existing stream.

use ursula_common::verb::{Append, Create, Created, Lifetime, Reply};
use ursula_common::{Check, ContentType, Error, Millis, Offset};

use super::world::*;
use crate::Effect;

fn exists(tail: u64) -> Result<Reply, Error> {
    Err(Error::StreamExists { tail: Offset(tail).into(), closed: false })
}

fn until(text: &str, at: u64) -> Lifetime {
    Lifetime::ExpiresAt { text: text.into(), at: Millis(at) }
}

#[test]
fn a_repeated_create_changes_nothing() {
    let mut world = World::new();
    assert_eq!(world.run(Create { body: "x".into(), ..create("a") }), created(true, 1));
    assert_eq!(world.run(Create { body: "other".into(), ..create("a") }), created(false, 1));
    assert!(world.effects.is_empty());
    assert_eq!(world.read("a").as_deref(), Ok("x"));
    assert_eq!(world.run(create("nobucket:a")), Err(Error::BucketNotFound));
}

#[test]
fn compares_the_media_type_without_parameters() {
    let mut world = World::new();
    let typed = |text: &str| Create { content_type: Some(ContentType::parse(text)), ..create("a") };
    assert_eq!(world.run(create("a")), created(true, 0));
    // The answer has the type as created.
    assert_eq!(world.run(typed("Text/Plain; charset=utf-8")), created(false, 0));
    assert_eq!(world.run(typed("text/html")), exists(0));
    assert_eq!(world.run(Create { content_type: None, ..create("a") }), exists(0));
    let none = Create { content_type: None, ..create("a2") };
    assert!(world.run(none.clone()).is_ok());
    assert_eq!(world.info("a2").map(|info| info.content_type), Ok(ContentType::default()));
    assert!(world.run(none).is_ok());
    assert!(world.run(Create { content_type: Some(ContentType::default()), ..create("a2") }).is_ok());
}

#[test]
fn compares_the_lifetime_as_written() {
    let mut world = World::new();
    let lives = |lifetime| Create { lifetime, ..create("a") };
    let far = START.0 + 3_600_000;
    assert_eq!(world.run(lives(Lifetime::Ttl(60))), created(true, 0));
    assert_eq!(world.run(lives(Lifetime::Ttl(60))), created(false, 0));
    assert_eq!(world.run(lives(Lifetime::Ttl(61))), exists(0));
    assert_eq!(world.run(lives(Lifetime::Forever)), exists(0));
    assert_eq!(world.run(lives(until("t", far))), exists(0));
    assert_eq!(world.run(delete("a")), Ok(Reply::Done));
    assert_eq!(world.run(lives(until("t", far))), created(true, 0));
    assert_eq!(world.run(lives(until("t", far))), created(false, 0));
    assert_eq!(world.run(lives(until("u", far))), exists(0));
    assert_eq!(world.info("a").map(|info| info.lifetime), Ok(until("t", far)));
}

#[test]
fn compares_the_current_closed_flag() {
    let mut world = World::new();
    let closed = || Create { closed: true, ..create("a") };
    assert_eq!(world.run(create("a")), created(true, 0));
    assert_eq!(world.run(closed()), exists(0));
    assert!(world.run(close("a")).is_ok());
    assert_eq!(world.run(create("a")), Err(Error::StreamExists { tail: Offset(0).into(), closed: true }));
    let known = Created { new: false, tail: Offset(0), closed: true, content_type: text(), check: Check::NONE };
    assert_eq!(world.run(closed()), Ok(Reply::Created(known)));
}

#[test]
fn a_deleted_name_can_be_used_again_with_a_new_id() {
    let mut world = World::new();
    assert_eq!(world.run(Create { body: "old".into(), ..create("a") }), created(true, 3));
    let old = world.info("a").expect("the stream exists").id;
    assert_eq!(world.run(delete("a")), Ok(Reply::Done));
    assert_eq!(world.effects, [Effect::Removed { stream: old }]);
    assert_eq!(world.run(delete("a")), Err(Error::StreamNotFound));
    assert_eq!(world.info("a"), Err(Error::StreamNotFound));
    assert_eq!(world.run(create("a")), created(true, 0));
    assert!(world.info("a").expect("the stream exists").id > old);
    assert_eq!(world.read("a").as_deref(), Ok(""));
}

#[test]
fn rejects_offsets_of_an_earlier_stream_of_the_name() {
    let mut world = World::new();
    let again = || Create { body: "text".into(), numbered: true, ..create("a") };
    let tail = |world: &World| world.info("a").expect("the stream exists").tail;
    assert_eq!(world.run(again()), created(true, 4));
    world.run(delete("a")).expect("deleted");
    // A request of an older version keeps its meaning.
    assert_eq!(world.run(Create { numbered: false, ..again() }), created(true, 4));
    let mut tails = vec![tail(&world)];
    for _ in 0..5 {
        world.run(delete("a")).expect("deleted");
        world.run(again()).expect("created");
        tails.push(tail(&world));
        let info = world.info("a").expect("the stream exists");
        assert_eq!((info.earliest, info.tail.bytes()), (info.tail.first(), 4));
        assert_eq!(world.read("a").as_deref(), Ok("text"));
    }
    assert!(tails.is_sorted_by(|a, b| a.first() < b.first()), "{tails:?}");

    let expecting = |offset| Append { expected_offset: Some(offset), ..append("a", "!") };
    let here = tail(&world);
    assert_eq!(world.run(expecting(tails[4])), Err(Error::OffsetMismatch { tail: here.into() }));
    assert!(world.run(expecting(here)).is_ok());
    let from = |offset| fork_at("b", "a", offset, 0);
    let here = tail(&world);
    assert_eq!(world.run(from(tails[4].0)), Err(Error::ForkOffsetInvalid { tail: here.into() }));
    world.run(from(0)).expect("zero is the start of any stream");
    assert_eq!(world.info("b").expect("the stream exists").tail, here.first());
    assert!(matches!(world.run(from(0)), Ok(Reply::Created(found)) if !found.new));
    assert!(matches!(world.run(from(here.first().0)), Ok(Reply::Created(found)) if !found.new));
}

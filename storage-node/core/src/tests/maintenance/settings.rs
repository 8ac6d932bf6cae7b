//! The default lifetime of a bucket, and erasures of streams that were selected by a condition.

use ursula_common::verb::{BucketChange, ConfigureBucket, EraseUnchanged, Reply};
use ursula_common::{Attributes, Offset};

use super::*;
use crate::State;

fn set_default_ttl(world: &mut World, seconds: Option<u32>) {
    let change = BucketChange { default_ttl: Some(seconds), ..BucketChange::default() };
    world.apply(GroupId::META, Op::EnableBucketSettings, None);
    world
        .run(Op::ConfigureBucket(ConfigureBucket { bucket: bucket("default"), create: None, change }))
        .expect("changed");
    for state in &mut world.groups {
        *state = State::decode(state.view().encode().into()).expect("a checkpoint");
    }
}

#[test]
fn only_new_streams_of_clients_without_a_lifetime_get_the_default() {
    let mut world = world_with("a-old");
    set_default_ttl(&mut world, Some(60));
    let cases = [
        (create("a-old"), Lifetime::Forever),
        (create("b-new"), Lifetime::Ttl(60)),
        (Create { lifetime: Lifetime::Ttl(5), ..create("a-own") }, Lifetime::Ttl(5)),
        (Create { lifetime: Lifetime::NoDefault, ..create("a-none") }, Lifetime::Forever),
        (fork("a-fork", "a-old"), Lifetime::Forever),
        (Create { lifetime: Lifetime::NoDefault, ..fork("b-fork", "b-new") }, Lifetime::Forever),
        (create(crate::tests::quota::SUBSCRIPTION), Lifetime::Forever),
    ];
    for (create, lifetime) in cases {
        let name = create.key.name.to_string();
        world.run(create.clone()).expect("created");
        world.run(create).expect("it matches");
        assert_eq!(world.info(&name).expect("it exists").lifetime, lifetime, "{name}");
    }
    world.pass(60.0);
    assert!(world.info("b-new").is_err());
}

#[test]
fn a_repeated_creation_matches_after_the_default_has_changed() {
    let mut world = World::new();
    set_default_ttl(&mut world, Some(60));
    world.run(create("a")).expect("created");
    for seconds in [Some(5), None] {
        set_default_ttl(&mut world, seconds);
        assert_eq!(world.run(create("a")), created(false, 0));
        assert_eq!(world.run(Create { lifetime: Lifetime::Ttl(60), ..create("a") }), created(false, 0));
        assert!(world.run(Create { lifetime: Lifetime::NoDefault, ..create("a") }).is_err());
    }
}

#[test]
fn an_erasure_spares_a_stream_that_has_changed() {
    let mut world = world_with("a");
    let tag = Attributes::default().tag();
    let erase = |tag, tail| {
        let stream = Incarnation { key: key("a"), id: StreamId(1) };
        Op::EraseUnchanged(EraseUnchanged { stream, attributes_tag: Some(tag), tail: Some(Offset(tail)) })
    };
    assert_eq!(world.run(erase(!tag, 12)), Err(Error::AttributesMismatch));
    assert_eq!(world.run(erase(tag, 8)), Err(Error::AttributesMismatch));
    assert_eq!(world.run(erase(tag, 12)), Ok(Reply::Done));
    assert_eq!(world.info("a"), Err(Error::StreamNotFound));
}

//! Buckets: the meta group, the other groups, and delayed steps.

use ursula_common::verb::{
    Ack, BucketChange, BucketSettings, BucketStep, ConfigureBucket, Create, Lifetime, Op, Reply, SagaStep,
};
use ursula_common::{Error, GroupId};

use super::world::*;
use crate::{Answer, Destination, State};

const THERE: [Result<Ack, Error>; 3] = [const { Ok(Ack::Quorum) }; 3];
const NOWHERE: [Result<Ack, Error>; 3] = [const { Err(Error::BucketNotFound) }; 3];

fn new() -> Op {
    Op::CreateBucket(bucket("bucket"), Ack::Quorum)
}

fn gone() -> Op {
    Op::DeleteBucket(bucket("bucket"))
}

fn known(world: &World) -> [Result<Ack, Error>; 3] {
    [0, 1, 2].map(|group| world.state(GroupId(group)).bucket(&bucket("bucket")).map(|settings| settings.ack))
}

#[test]
fn creates_and_deletes_a_bucket_in_every_group() {
    let mut world = World::new();
    assert_eq!(known(&world), NOWHERE);
    assert_eq!(world.run(new()), Ok(Reply::Bucket(true)));
    assert_eq!(known(&world), THERE);
    assert_eq!(world.run(new()), Ok(Reply::Bucket(false)));
    assert_eq!(world.run(create("bucket:a")), created(true, 0));
    assert_eq!(world.run(delete("bucket:a")), Ok(Reply::Done));
    assert_eq!(world.run(gone()), Ok(Reply::Done));
    assert_eq!(known(&world), NOWHERE);
    assert_eq!(world.run(gone()), Err(Error::BucketNotFound));
    assert_eq!(world.run(create("bucket:a")), Err(Error::BucketNotFound));
    assert_eq!(world.run(new()), Ok(Reply::Bucket(true)));
}

#[test]
fn the_default_bucket_cannot_be_deleted() {
    let mut world = World::new();
    assert_eq!(world.run(Op::CreateBucket(bucket("default"), Ack::Quorum)), Ok(Reply::Bucket(false)));
    assert_eq!(world.run(Op::DeleteBucket(bucket("default"))), Err(Error::BucketProtected));
    let step =
        BucketStep { bucket: bucket("default"), order: 9, ack: Ack::Quorum, keep_deleted: None, default_ttl: None };
    assert_eq!(world.apply(GroupId(1), Op::DropBucket(step), None), Answer::Done(Err(Error::BucketProtected)));
}

#[test]
fn a_bucket_is_busy_until_every_group_has_answered() {
    let mut world = World::new();
    assert!(matches!(world.apply(GroupId::META, new(), None), Answer::Pending(_)));
    assert_eq!(known(&world)[0], Err(Error::BucketBusy));
    for op in [new(), gone()] {
        assert_eq!(world.apply(GroupId::META, op, None), Answer::Done(Err(Error::BucketBusy)));
    }
    let [first, second] = &world.in_flight[..] else { panic!("one message for each group") };
    let (first, second) = (first.clone(), second.clone());
    world.in_flight.clear();
    world.deliver(first);
    world.settle();
    let waiting: Vec<_> = world.state(GroupId::META).outbox().map(|message| message.to).collect();
    assert_eq!(waiting, [Destination::Group(GroupId(2))]);
    assert_eq!(known(&world), [Err(Error::BucketBusy), Ok(Ack::Quorum), Err(Error::BucketNotFound)]);
    world.deliver(second);
    world.settle();
    assert_eq!(known(&world), THERE);
}

#[test]
fn restores_a_bucket_that_is_not_empty() {
    for holder in ["bucket:a", "bucket:b"] {
        let mut world = World::new();
        world.run(new()).expect("created");
        world.run(create(holder)).expect("created");
        assert_eq!(world.run(gone()), Err(Error::BucketNotEmpty));
        assert_eq!(known(&world), THERE);
        assert_eq!(world.state(GroupId::META).outbox().count(), 0);
        world.run(delete(holder)).expect("deleted");
        assert_eq!(world.run(gone()), Ok(Reply::Done));
    }
}

#[test]
fn hidden_streams_keep_a_bucket_and_expired_ones_do_not() {
    let mut world = World::new();
    world.run(new()).expect("created");
    for n in 0..3 {
        world.run(Create { lifetime: Lifetime::Ttl(1), ..create(&format!("bucket:a{n}")) }).expect("created");
    }
    world.run(Create { lifetime: Lifetime::Ttl(9), ..fork("b", "bucket:a0") }).expect("forked");
    world.pass(1.0);
    assert_eq!(world.run(gone()), Err(Error::BucketNotEmpty));
    assert_eq!(world.state(GroupId(1)).stats().streams, 1, "the others have expired");
    world.run(delete("b")).expect("deleted");
    world.settle();
    assert_eq!(world.run(gone()), Ok(Reply::Done));
}

#[test]
#[ignore = "slow"]
fn many_expired_streams_take_more_than_one_command() {
    let mut world = World::new();
    world.run(new()).expect("created");
    for n in 0..=crate::expire::EXPIRE_STREAMS_MAX {
        world.run(Create { lifetime: Lifetime::Ttl(1), ..create(&format!("bucket:a{n}")) }).expect("created");
    }
    world.pass(1.0);
    assert!(matches!(world.apply(GroupId::META, gone(), None), Answer::Pending(_)));
    world.settle();
    let outbox: Vec<_> = world.state(GroupId::META).outbox().collect();
    assert_eq!(outbox.len(), 1, "group 1 asks for patience");
    world.in_flight = outbox.into_iter().map(|message| InFlight::Request { from: GroupId::META, message }).collect();
    world.settle();
    assert_eq!(known(&world), NOWHERE);
}

#[test]
fn delayed_steps_change_nothing() {
    let mut world = World::new();
    world.apply(GroupId::META, new(), None);
    let installs = world.in_flight.clone();
    world.settle();
    world.apply(GroupId::META, gone(), None);
    let drops = world.in_flight.clone();
    world.settle();
    for flight in installs.clone() {
        world.deliver(flight);
    }
    assert_eq!(known(&world), NOWHERE, "an old install after the drop");
    world.run(new()).expect("created");
    for flight in drops.into_iter().chain(installs) {
        world.deliver(flight);
    }
    world.settle();
    assert_eq!(known(&world), THERE, "an old drop after the next install");
}

#[test]
fn a_delayed_drop_does_not_undo_a_restore() {
    let mut world = World::new();
    world.run(new()).expect("created");
    world.run(create("bucket:a")).expect("created");
    world.apply(GroupId::META, gone(), None);
    let drops = world.in_flight.clone();
    world.settle();
    assert_eq!(known(&world), THERE);
    world.run(delete("bucket:a")).expect("deleted");
    for flight in drops {
        world.deliver(flight);
    }
    world.settle();
    assert_eq!(known(&world), THERE);
}

#[test]
fn ignores_unexpected_answers() {
    let mut world = World::new();
    let Answer::Pending(saga) = world.apply(GroupId::META, new(), None) else { panic!("it waits") };
    world.in_flight.clear();
    let numbers: Vec<_> = world.state(GroupId::META).outbox().map(|message| message.message).collect();
    let mut say = |message, outcome| {
        world.apply(GroupId::META, Op::SagaStep(SagaStep { saga, message, outcome }), None);
        world.state(GroupId::META).outbox().count()
    };
    assert_eq!(say(numbers[0] + 1, Ok(Reply::Done)), 2);
    assert_eq!(say(u32::MAX, Ok(Reply::Done)), 2);
    assert_eq!(say(numbers[0], Err(Error::Malformed)), 2, "a bucket is nowhere or everywhere");
    assert_eq!(say(numbers[0], Ok(Reply::Done)), 1);
    assert_eq!(say(numbers[0], Ok(Reply::Done)), 1);
    assert_eq!(say(numbers[1], Ok(Reply::Done)), 0);
    assert_eq!(known(&world)[0], Ok(Ack::Quorum));
}

fn configure(create: Option<Ack>, change: BucketChange) -> Op {
    Op::ConfigureBucket(ConfigureBucket { bucket: bucket("bucket"), create, change })
}

#[test]
fn a_create_compares_only_the_settings_that_it_names() {
    let mut world = World::new();
    let limited = BucketChange { readers: Some(Some(5)), ..BucketChange::default() };
    let create = |change| configure(Some(Ack::Quorum), change);
    assert_eq!(world.run(create(limited)), Err(Error::UpgradePending));
    world.apply(GroupId::META, Op::EnableBucketSettings, None);
    assert_eq!(world.run(configure(None, limited)), Err(Error::BucketNotFound));
    assert_eq!(world.run(create(limited)), Ok(Reply::Bucket(true)));
    for op in [create(limited), new()] {
        assert_eq!(world.run(op), Ok(Reply::Bucket(false)));
    }
    let unlimited = BucketChange { readers: Some(None), ..BucketChange::default() };
    assert_eq!(world.run(create(unlimited)), Err(Error::BucketExists));
    assert_eq!(world.run(configure(Some(Ack::Offloaded), limited)), Err(Error::BucketExists));
}

#[test]
fn a_change_keeps_the_settings_that_it_does_not_name() {
    let mut world = World::new();
    world.apply(GroupId::META, Op::EnableBucketSettings, None);
    world.run(new()).expect("created");
    let settings = |world: &World| world.state(GroupId::META).bucket(&bucket("bucket")).expect("a bucket");
    let mut expected = BucketSettings::default();
    let limited = BucketChange { readers: Some(Some(5)), ..BucketChange::default() };
    expected.limits.readers = Some(5);
    assert_eq!(world.run(configure(None, limited)), Ok(Reply::BucketSettings(expected)));
    let public = BucketChange { is_public: Some(true), ..BucketChange::default() };
    expected.is_public = true;
    assert_eq!(world.run(configure(None, public)), Ok(Reply::BucketSettings(expected)));
    // A refused removal keeps them, too.
    world.run(create("bucket:a")).expect("created");
    assert_eq!(world.run(gone()), Err(Error::BucketNotEmpty));
    assert_eq!(settings(&world), expected);
    let unlimited = BucketChange { readers: Some(None), ..BucketChange::default() };
    expected.limits.readers = None;
    assert_eq!(world.run(configure(None, unlimited)), Ok(Reply::BucketSettings(expected)));
}

#[test]
fn rejects_ops_in_the_wrong_group() {
    let mut meta = State::new(GroupId::META, 1);
    let mut data = State::new(GroupId(1), 1);
    let apply = |state: &mut State, op| {
        state.apply(crate::Command { at: START, origin: None, op }, &mut Vec::new()).expect("applied")
    };
    let malformed = Answer::Done(Err(Error::Malformed));
    for op in [new(), gone(), configure(None, BucketChange::default()), Op::EnableBucketSettings] {
        assert_eq!(apply(&mut data, op), malformed);
    }
    let step =
        BucketStep { bucket: bucket("bucket"), order: 1, ack: Ack::Quorum, keep_deleted: None, default_ttl: None };
    let wrong = [create("a").op(), append("a", "x").op(), delete("a"), touch("a"), Op::InstallBucket(step)];
    for op in wrong {
        assert_eq!(apply(&mut meta, op), malformed);
    }
}

#[test]
fn a_bucket_with_offloaded_acks_enables_offload() {
    let mut world = World::new();
    let ours = |ack| Op::CreateBucket(bucket("bucket"), ack);
    assert_eq!(world.run(ours(Ack::Offloaded)), Err(Error::StoreUnavailable), "the store has not answered yet");
    assert_eq!(known(&world), NOWHERE);
    world.apply(GroupId::META, Op::EnableOffload, None);
    assert_eq!(world.run(ours(Ack::Offloaded)), Ok(Reply::Bucket(true)));
    assert_eq!(world.run(ours(Ack::Offloaded)), Ok(Reply::Bucket(false)));
    assert_eq!(world.run(ours(Ack::Quorum)), Err(Error::BucketExists));
    assert_eq!(world.run(Op::CreateBucket(bucket("default"), Ack::Offloaded)), Err(Error::BucketExists));
    let everywhere: [Result<Ack, Error>; 3] = [const { Ok(Ack::Offloaded) }; 3];
    assert_eq!(known(&world), everywhere);
    assert!([1, 2].iter().all(|group| world.state(GroupId(*group)).offload_lag().is_some()));

    // Some groups drop the bucket before another one refuses.
    world.run(create("bucket:b")).expect("created");
    assert_eq!(world.run(gone()), Err(Error::BucketNotEmpty));
    assert_eq!(known(&world), everywhere);
    // A delayed step changes nothing.
    let late =
        BucketStep { bucket: bucket("bucket"), order: 0, ack: Ack::Quorum, keep_deleted: None, default_ttl: None };
    world.apply(GroupId(1), Op::InstallBucket(late), None);
    assert_eq!(known(&world), everywhere);
}

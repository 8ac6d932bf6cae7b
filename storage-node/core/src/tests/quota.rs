//! Quotas of streams and stored bytes in the whole cluster.

mod random;

use ursula_common::verb::{
    Ack, Allotment, BucketChange, BucketSettings, ClusterQuota, CollectAllotment, ConfigureBucket, Create, Lifetime,
    Op, PublishSnapshot, Reply, Retention, SetAllotment, SnapshotCondition,
};
use ursula_common::{Error, GroupId, SessionId};

use super::world::*;
use crate::expire::EXPIRE_STREAMS_MAX;
use crate::{Answer, MissingAllotment, Origin};

const FULL: Result<Reply, Error> = Err(Error::StreamQuotaExceeded);
const TOO_LONG: Result<Reply, Error> = Err(Error::ByteQuotaExceeded);
const FOLDS: &str = "~ds/folds/table/bootstrap";
const MODULE: &str = "~ds/fold-modules/1/bootstrap";
pub(super) const SUBSCRIPTION: &str = "~ds/subscriptions/1/bootstrap";

impl World {
    /// Submits an op like a leader, which asks for larger allotments first.
    fn submit(&mut self, verb: impl Verb) -> Result<Reply, Error> {
        let op = verb.op();
        let group = group_of(&op);
        while let Some(missing) = self.state(group).view().missing_allotment(&op) {
            let ask = self.state(group).ask_allotment(&missing).expect("there is a quota");
            match self.run_meta(Op::AskAllotment(ask)) {
                Ok(Reply::Allotment(allotment)) => self.allot(group, missing.quota, allotment),
                Ok(Reply::QuotaLeft(left)) if self.is_exceeded(group, &missing, left) => {
                    return Err(missing.quota.exceeded());
                }
                Ok(Reply::QuotaLeft(_)) | Err(Error::QuotaPending) => self.settle(),
                other => panic!("{other:?}"),
            }
        }
        self.run(op)
    }

    fn run_meta(&mut self, op: Op) -> Result<Reply, Error> {
        match self.apply(GroupId::META, op, None) {
            Answer::Done(outcome) => outcome,
            Answer::Pending(saga) => {
                self.settle();
                self.finished.remove(&(GroupId::META, saga)).expect("the saga has finished")
            }
        }
    }

    /// Whether something does not fit if this much of the quota is left outside of the group.
    fn is_exceeded(&self, group: GroupId, missing: &MissingAllotment, left: u64) -> bool {
        let unused = self.state(group).unused_allotment(&missing.bucket, missing.quota);
        unused.is_some_and(|unused| unused + left < missing.amount)
    }

    fn allot(&mut self, group: GroupId, quota: ClusterQuota, allotment: Allotment) {
        self.apply(group, Op::SetAllotment(SetAllotment { bucket: bucket("default"), quota, allotment }), None);
    }

    /// Makes a group count the streams of the default bucket.
    pub(super) fn count_streams(&mut self, group: GroupId) {
        for quota in ClusterQuota::ALL {
            let collect = CollectAllotment { bucket: bucket("default"), quota, order: 1 };
            self.apply(group, Op::CollectAllotment(collect), None);
            self.allot(group, quota, Allotment { order: 2, amount: Some(1 << 40) });
        }
    }

    fn limit(&mut self, change: BucketChange) {
        let configure = ConfigureBucket { bucket: bucket("default"), create: None, change };
        assert!(matches!(self.run_meta(Op::ConfigureBucket(configure)), Ok(Reply::BucketSettings(_))));
    }
}

fn streams(limit: impl Into<Option<u64>>) -> BucketChange {
    BucketChange { streams: Some(limit.into()), ..BucketChange::default() }
}

fn bytes(limit: impl Into<Option<u64>>) -> BucketChange {
    BucketChange { bytes: Some(limit.into()), ..BucketChange::default() }
}

/// A world whose default bucket has a quota.
fn limited(change: BucketChange) -> World {
    let mut world = World::new();
    world.apply(GroupId::META, Op::EnableBucketSettings, None);
    world.limit(change);
    world
}

#[test]
fn all_retained_snapshots_are_stored_bytes() {
    let mut world = limited(bytes(20));
    let retention = Retention { max_snapshots: Some(2), ..Retention::default() };
    world.submit(Create { retention, ..create("a") }).expect("created");
    for number in [1, 2] {
        world.submit(append("a", "four")).expect("appended");
        world.submit(upload("a", number, "state")).expect("uploaded");
        world.submit(publish("a", 4 * number, number, 5)).expect("published");
    }
    assert_eq!(world.submit(upload("a", 3, "abc")), TOO_LONG, "18 of 20 bytes are used");
    world.submit(upload("a", 3, "ab")).expect("uploaded");
    world
        .submit(PublishSnapshot { condition: SnapshotCondition::Is([2; 32]), ..publish("a", 8, 3, 2) })
        .expect("replaced");
    world.submit(append("a", "again")).expect("the replaced snapshot is no longer stored");
}

#[test]
fn a_bucket_has_exactly_as_many_streams_as_its_quota_allows() {
    let mut world = limited(streams(5));
    // Group 1 has the streams `a`, group 2 the streams `b`.
    for name in ["a1", "b1", "a2", "a3", "a4"] {
        assert_eq!(world.submit(create(name)), created(true, 0), "{name}");
    }
    for name in ["a5", "b2"] {
        assert_eq!(world.submit(create(name)), FULL, "{name}");
    }
    // An existing stream needs no room, and a wrong request has its own error.
    assert_eq!(world.submit(create("a1")), created(false, 0));
    assert!(matches!(world.submit(Create { content_type: None, ..create("a1") }), Err(Error::StreamExists { .. })));
    assert_eq!(world.submit(upload("a1", 7, "a snapshot")), created(true, 10), "no stream for clients");
    world.submit(delete("a1")).expect("deleted");
    assert_eq!(world.submit(create("b2")), created(true, 0), "what one group releases, another can use");
    assert_eq!(world.submit(create("a1")), FULL);
}

#[test]
fn an_expired_stream_leaves_room() {
    let mut world = limited(streams(1));
    world.submit(Create { lifetime: Lifetime::Ttl(1), ..create("a1") }).expect("created");
    assert_eq!(world.submit(create("b1")), FULL);
    world.pass(1.0);
    assert_eq!(world.submit(create("b1")), created(true, 0));
}

#[test]
fn stored_bytes_are_those_that_can_be_read() {
    let mut world = limited(bytes(20));
    let used = |world: &World| -> u64 {
        let shares = [1, 2]
            .map(|group| world.state(GroupId(group)).buckets.get(&bucket("default")).expect("it exists").shares.bytes);
        shares.into_iter().flatten().map(|share| share.used).sum()
    };
    world.submit(create("a1")).expect("created");
    for (body, total) in [("one.", 4), ("two.", 8), ("six.", 12)] {
        world.submit(append("a1", body)).expect("appended");
        assert_eq!(used(&world), total);
    }
    assert_eq!(world.submit(append("a1", "nine bytes")), TOO_LONG);
    assert_eq!(world.submit(close("a1")).map(drop), Ok(()), "closing needs no room");
    world.submit(trim("a1", 4)).expect("trimmed");
    assert_eq!(used(&world), 8);
    world.submit(fork("b1", "a1")).expect("forked");
    world.submit(append("b1", "own.")).expect("appended");
    assert_eq!(used(&world), 12, "a fork counts its own bytes");
    world.submit(delete("a1")).expect("deleted");
    assert_eq!(used(&world), 12, "the fork needs the bytes of its source");
    world.submit(upload("b1", 7, "snapshot")).expect("uploaded");
    assert_eq!(used(&world), 20, "snapshots count");
    assert_eq!(world.submit(append("b1", "x")), TOO_LONG);
    world.submit(delete("b1")).expect("deleted");
    world.settle();
    assert_eq!(used(&world), 0);
}

#[test]
fn a_limit_below_the_use_refuses_new_data_and_deletes_nothing() {
    let mut world = World::new();
    world.apply(GroupId::META, Op::EnableBucketSettings, None);
    for name in ["a1", "a2", "b1", "b2"] {
        world.submit(create(name)).expect("created");
    }
    world.limit(streams(2));
    assert_eq!([1, 2].map(|group| world.state(GroupId(group)).stats().streams), [2, 2]);
    for gone in ["a1", "b1"] {
        assert_eq!(world.submit(create("a3")), FULL);
        world.submit(delete(gone)).expect("deleted");
        assert_eq!(world.submit(create(gone)), FULL, "the bucket still has as many streams as it may have");
    }
    world.submit(delete("a2")).expect("deleted");
    assert_eq!(world.submit(create("b1")), created(true, 0));
    assert_eq!(world.submit(create("a1")), FULL);
    world.limit(streams(3));
    assert_eq!(world.submit(create("a1")), created(true, 0));
    assert_eq!(world.submit(create("a2")), FULL);
    world.limit(streams(None));
    assert!((0..9).all(|n| world.submit(create(&format!("a-{n}"))).is_ok()));
    let shares = |group| world.state(GroupId(group)).buckets.get(&bucket("default")).expect("it exists").shares.clone();
    assert_eq!(shares(1), Default::default(), "the group counts no more");
}

#[test]
fn a_new_bucket_is_limited_from_its_first_moment() {
    let mut world = World::new();
    world.apply(GroupId::META, Op::EnableBucketSettings, None);
    let change = BucketChange { streams: Some(Some(1)), ..BucketChange::default() };
    let configure = ConfigureBucket { bucket: bucket("bucket"), create: Some(Ack::Quorum), change };
    let answer = world.apply(GroupId::META, Op::ConfigureBucket(configure), None);
    assert!(matches!(answer, Answer::Pending(_)));
    let first = world.in_flight.remove(0);
    world.deliver(first);
    // The bucket exists in one group only.
    assert!(world.state(GroupId(1)).view().missing_allotment(&create("bucket:a1").op()).is_some());
    assert_eq!(world.run(create("bucket:a1")), Err(Error::QuotaPending));
    world.settle();
    let settings = world.state(GroupId::META).bucket(&bucket("bucket")).expect("a bucket");
    assert_eq!(settings, BucketSettings::default().changed(change));
}

#[test]
fn delayed_messages_change_nothing() {
    let mut world = limited(streams(9));
    world.submit(create("a1")).expect("created");
    let share = |world: &World| {
        world.state(GroupId(1)).buckets.get(&bucket("default")).expect("it exists").shares.streams.expect("a share")
    };
    let before = share(&world);
    assert!(before.allotted > before.used && before.is_reusable);
    let late = Allotment { order: before.order - 1, amount: Some(100) };
    world.allot(GroupId(1), ClusterQuota::Streams, late);
    world.allot(GroupId(1), ClusterQuota::Streams, Allotment { amount: None, ..late });
    let collect = CollectAllotment { bucket: bucket("default"), quota: ClusterQuota::Streams, order: before.order - 1 };
    let answer = world.apply(GroupId(1), Op::CollectAllotment(collect), None);
    let known = Allotment { order: before.order, amount: Some(before.allotted) };
    assert_eq!(answer, Answer::Done(Ok(Reply::Allotment(known))));
    assert_eq!(share(&world), before);
}

#[test]
fn a_refused_op_stays_refused() {
    let mut world = limited(streams(9));
    let origin = Some(Origin { session: SessionId(7), seq: 0, acked: 0 });
    let refuse = Op::RefuseForQuota(ClusterQuota::Streams);
    assert_eq!(world.apply(GroupId(1), refuse.clone(), origin), Answer::Done(FULL));
    assert_eq!(world.submit(create("a1")), created(true, 0), "there is room");
    assert_eq!(world.apply(GroupId(1), create("a2").op(), origin), Answer::Done(FULL), "a late copy of the op");
    // If a copy was applied before, its answer counts.
    let origin = Some(Origin { session: SessionId(7), seq: 1, acked: 0 });
    assert_eq!(world.apply(GroupId(1), create("a2").op(), origin), Answer::Done(created(true, 0)));
    assert_eq!(world.apply(GroupId(1), refuse, origin), Answer::Done(created(true, 0)));
}

#[test]
fn a_fork_without_room_can_be_repeated() {
    let mut world = limited(streams(2));
    world.submit(create("a1")).expect("created");
    world.submit(create("b1")).expect("created");
    let origin = Some(Origin { session: SessionId(7), seq: 0, acked: 0 });
    // The leader lets the op pass, and the room is taken while the source answers.
    let repeat = |world: &mut World| match world.apply(GroupId(1), fork("a2", "b1").op(), origin) {
        Answer::Pending(saga) => {
            world.settle();
            world.finished[&(GroupId(1), saga)].clone()
        }
        Answer::Done(outcome) => outcome,
    };
    assert_eq!(repeat(&mut world), Err(Error::QuotaPending));
    world.limit(streams(None));
    assert_eq!(repeat(&mut world), Err(Error::QuotaPending), "the group does not know yet");
    assert_eq!(world.submit(create("a3")), created(true, 0));
    assert_eq!(repeat(&mut world), created(true, 0));
    assert_eq!(repeat(&mut world), created(true, 0));
}

#[test]
#[ignore = "slow"]
fn a_group_counts_when_everything_has_expired() {
    let mut world = World::new();
    for number in 0..=EXPIRE_STREAMS_MAX {
        world.run(Create { lifetime: Lifetime::Ttl(1), ..create(&format!("a-{number}")) }).expect("created");
    }
    world.pass(1.0);
    let collect = CollectAllotment { bucket: bucket("default"), quota: ClusterQuota::Streams, order: 5 };
    let mut count = || world.apply(GroupId(1), Op::CollectAllotment(collect.clone()), None);
    assert_eq!(count(), Answer::Done(Err(Error::Overloaded)), "one command may not be enough");
    assert_eq!(count(), Answer::Done(Ok(Reply::Allotment(Allotment { order: 5, amount: Some(0) }))));
}

#[test]
fn what_the_server_writes_by_itself_does_not_count() {
    let mut world = limited(BucketChange { bytes: Some(Some(4)), ..streams(2) });
    world.submit(Create { body: "four".into(), ..create(FOLDS) }).expect("created");
    assert_eq!(world.submit(append(FOLDS, "x")), TOO_LONG, "as in earlier versions");
    for group in [GroupId(1), GroupId(2)] {
        world.apply(group, Op::ExemptInternalStreams, None);
    }
    world.submit(Create { body: "four".into(), ..create("a") }).expect("there is room again");
    world.submit(Create { body: "long".into(), ..create(SUBSCRIPTION) }).expect("the second stream");
    assert_eq!(world.submit(create("~ds/subscriptions/2/bootstrap")), FULL);
    assert_eq!(world.submit(Create { body: "x".into(), ..create(MODULE) }), TOO_LONG);
    for name in [FOLDS, SUBSCRIPTION, "~ds/waker/all/bootstrap"] {
        world.submit(create(name)).expect("it exists or is created");
        world.submit(append(name, "more")).expect("appended in a full bucket");
    }
}

//! Stopped writes, and the offload of everything before them.

use ursula_common::packs::PackRef;
use ursula_common::verb::{Ack, BucketChange, ConfigureBucket, Op, Reply};
use ursula_common::{Error, GroupId, Offset};

use super::dice::{Dice, run_walks};
use super::world::{World, append, bucket, create, delete, fork, home, key, trim, world_with};
use crate::{Answer, OffloadProgress, State};

const DONE: Answer = Answer::Done(Ok(Reply::Done));

#[test]
fn a_stopped_group_refuses_writes_until_it_resumes() {
    let (mut world, group) = (world_with("a"), home(&key("a")));
    assert_eq!(world.apply(group, Op::StopWrites, None), DONE);
    for op in [Op::Create(create("a")), Op::Append(append("a", "x")), trim("a", 0), delete("a")] {
        assert_eq!(world.run(op), Err(Error::WritesStopped));
    }
    assert!(world.info("a").is_ok());
    assert!(State::decode(world.state(group).view().encode().into()).expect("a checkpoint").are_writes_stopped());
    assert_eq!(world.apply(group, Op::ResumeWrites, None), DONE);
    assert!(world.run(append("a", "x")).is_ok());
    assert!(matches!(world.apply(group, Op::OffloadAll, None), Answer::Done(Err(Error::ClusterRefused { .. }))));
}

#[test]
fn a_fork_in_flight_is_refused_after_the_stop() {
    let (mut world, group) = (world_with("a"), home(&key("b")));
    let Answer::Pending(saga) = world.apply(group, Op::Create(fork("b", "a")), None) else { panic!("it waits") };
    world.apply(group, Op::StopWrites, None);
    world.settle();
    assert_eq!(world.finished[&(group, saga)], Err(Error::WritesStopped));
    assert_eq!(world.state(home(&key("a"))).view().forks(&key("a"), 9), []);
}

#[test]
fn only_public_access_can_end_while_writes_are_stopped() {
    let mut world = World::new();
    for op in [Op::EnableBucketSettings, Op::StopWrites] {
        assert_eq!(world.apply(GroupId::META, op, None), DONE);
    }
    let public = |is_public| {
        let change = BucketChange { is_public: Some(is_public), ..BucketChange::default() };
        Op::ConfigureBucket(ConfigureBucket { bucket: bucket("default"), create: None, change })
    };
    assert_eq!(world.run(public(true)), Err(Error::WritesStopped));
    assert_eq!(world.run(Op::CreateBucket(bucket("more"), Ack::Quorum)), Err(Error::WritesStopped));
    assert!(world.run(public(false)).is_ok());
}

/// Commits the next pack, with at most so many streams.
fn pack(world: &mut World, group: GroupId, streams_max: usize) -> Option<OffloadProgress> {
    let plan = world.state(group).view().plan_pack(1 << 20, streams_max)?;
    let ends: Vec<Offset> = plan.streams.iter().map(|planned| planned.end).collect();
    let object = PackRef { first: plan.pack, last: plan.pack, nonce: plan.pack, bytes: 1, hash: [0; 32] };
    assert_eq!(world.apply(group, Op::CommitPack(Box::new(plan.commit(object, &ends))), None), DONE);
    Some(world.state(group).offload_progress(&plan, &ends))
}

/// The model is a flag for the stop, and the offload is complete when no further pack is due.
#[test]
fn everything_is_offloaded_exactly_when_the_target_is_reached() {
    run_walks(2000, |seed| {
        let (mut dice, mut world, group) = (Dice(seed), World::new(), home(&key("a-0")));
        world.apply(group, Op::EnableOffload, None);
        let (mut is_stopped, mut target) = (false, None);
        for _ in 0..200 {
            let name = format!("a-{}", dice.below(6));
            match dice.below(12) {
                0 => {
                    (is_stopped, target) = (!is_stopped, None);
                    world.apply(group, if is_stopped { Op::StopWrites } else { Op::ResumeWrites }, None);
                }
                1 | 2 => {
                    assert_eq!(world.apply(group, Op::OffloadAll, None) == DONE, is_stopped);
                    target = world.state(group).complete_offload_target().filter(|_| is_stopped);
                }
                3 | 4 => {
                    if let (Some(progress), Some(target)) =
                        (pack(&mut world, group, 1 + dice.below(2) as usize), target)
                    {
                        let is_due = world.state(group).offload_lag().is_some_and(|lag| lag.due);
                        assert_eq!(progress.reaches(&target), !is_due);
                    }
                }
                _ => {
                    let op = dice.pick(&[Op::Create(create(&name)), Op::Append(append(&name, "x")), delete(&name)]);
                    let answer = world.apply(group, op, None);
                    assert_eq!(answer == Answer::Done(Err(Error::WritesStopped)), is_stopped);
                }
            }
        }
    });
}

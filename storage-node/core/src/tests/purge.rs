//! The numbers of purges and their requests, and the progress of a group.

use ursula_common::verb::{Op, PurgeStep, Reply};
use ursula_common::{Error, GroupId, Millis};

use super::world::*;
use crate::{Answer, GroupPurge, Requests, State, StorePurge};

/// Applies an op, and restarts the group.
fn apply(world: &mut World, group: GroupId, op: Op) -> Answer {
    let answer = world.apply(group, op, None);
    let state = &mut world.groups[group.0 as usize];
    *state = State::decode(state.view().encode().into()).expect("a snapshot is read");
    answer
}

fn request(world: &mut World) -> Millis {
    let Answer::Done(Ok(Reply::PurgeRequested(number))) = apply(world, GroupId::META, Op::RequestPurge) else {
        panic!("a request is accepted")
    };
    number
}

#[test]
fn a_purge_serves_only_the_requests_before_it() {
    let mut world = World::new();
    let step = |world: &mut World, step| {
        apply(world, GroupId::META, Op::Purge(step));
        world.state(GroupId::META).purges()
    };
    let (first, second) = (request(&mut world), request(&mut world));
    let purge = step(&mut world, PurgeStep::Begin).running.expect("it runs").number;
    let late = request(&mut world);
    assert!(first < second && second < purge && purge < late, "within one millisecond");

    let purges = step(&mut world, PurgeStep::Begin);
    assert_eq!(
        (purges.running.map(|it| it.number), purges.pending()),
        (Some(purge), Requests { count: 3, oldest: first })
    );
    assert_eq!(step(&mut world, PurgeStep::End(first)), purges, "the end of another purge");
    let purges = step(&mut world, PurgeStep::End(purge));
    assert_eq!((purges.done, purges.pending()), (purge, Requests { count: 1, oldest: late }));
}

#[test]
fn a_group_takes_the_steps_of_its_last_purge_in_order() {
    let (mut world, group, old, new) = (World::new(), GroupId(1), Millis(1), Millis(2));
    assert_eq!(apply(&mut world, group, Op::Purge(PurgeStep::Begin)), Answer::Done(Err(Error::Malformed)));
    world.run(Op::EnableOffload).expect("enabled");
    for (step, number, store) in [
        (PurgeStep::Mark(old), old, StorePurge::Done),
        (PurgeStep::MarkWithStore(new), new, StorePurge::Rewrite),
        (PurgeStep::Mark(old), new, StorePurge::Rewrite),
        (PurgeStep::Rewritten(old), new, StorePurge::Rewrite),
        (PurgeStep::Deleted(new), new, StorePurge::Rewrite),
        (PurgeStep::Rewritten(new), new, StorePurge::Delete(START)),
        (PurgeStep::Deleted(old), new, StorePurge::Delete(START)),
        (PurgeStep::Deleted(new), new, StorePurge::Done),
        (PurgeStep::MarkWithStore(new), new, StorePurge::Done),
    ] {
        apply(&mut world, group, Op::Purge(step));
        assert_eq!(world.state(group).purge(), GroupPurge { number, store }, "{step:?}");
    }
}

#[test]
fn a_delayed_request_of_a_fork_is_refused_after_its_name_was_dropped() {
    let mut world = world_with("a");
    world.apply(GroupId(2), fork("b-fork", "a").op(), None);
    let delayed = world.in_flight[0].clone();
    world.settle();
    world.run(delete("b-fork")).expect("deleted");
    world.settle();
    apply(&mut world, GroupId(1), Op::Purge(PurgeStep::Mark(START)));
    assert!(!String::from_utf8_lossy(&world.state(GroupId(1)).view().encode()).contains("b-fork"));
    world.deliver(delayed);
    assert_eq!(world.state(GroupId(1)).view().forks(&key("a"), 9), []);
}

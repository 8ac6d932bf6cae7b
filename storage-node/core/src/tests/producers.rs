//! Streams with many producers.

use std::time::Duration;

use ursula_common::limits::{PRODUCER_ACTIVE, PRODUCERS_ACTIVE_MAX, PRODUCERS_EVICTED, PRODUCERS_MAX};
use ursula_common::verb::{Append, Op, Producer, Reply};
use ursula_common::{Error, GroupId, Millis};

use super::world::{START, append, create, key};
use crate::{Answer, Command, State};

struct Group {
    state: State,
    now: Millis,
}

impl Group {
    fn new() -> Group {
        let mut group = Group { state: State::new(GroupId(1), 2), now: START };
        group.apply(Op::Create(create("a"))).expect("created");
        group
    }

    fn apply(&mut self, op: Op) -> Result<Reply, Error> {
        let command = Command { at: self.now, origin: None, op };
        let Answer::Done(outcome) = self.state.apply(command, &mut Vec::new()).expect("applied") else {
            panic!("it is decided at once")
        };
        outcome
    }

    fn send(&mut self, producer: usize, epoch: u64, seq: u64) -> Result<Reply, Error> {
        let id = format!("p{producer}").into();
        self.apply(Op::Append(Append { producer: Some(Producer { id, epoch, seq }), ..append("a", "x") }))
    }

    fn known(&self) -> usize {
        let stream = self.state.stream(&key("a")).expect("the stream exists");
        stream.rare.as_ref().map_or(0, |rare| rare.producers.len())
    }
}

#[test]
fn refuses_producers_until_eviction_is_enabled() {
    let mut group = Group::new();
    (0..PRODUCERS_MAX).for_each(|producer| drop(group.send(producer, 0, 0).expect("accepted")));
    assert_eq!(group.send(PRODUCERS_MAX, 0, 0), Err(Error::TooManyProducers));

    group.apply(Op::EvictProducers).expect("enabled");
    group.send(PRODUCERS_MAX, 0, 0).expect("accepted");
    let read = State::decode(group.state.view().encode().into()).expect("a snapshot");
    assert!(read.evicts_producers);
}

#[test]
fn evicts_only_silent_producers() {
    let (mut group, tabs) = (Group::new(), 10_000);
    group.apply(Op::EvictProducers).expect("enabled");
    for tab in 0..tabs {
        group.now = group.now.after(Duration::from_millis(1));
        group.send(tab, 0, 0).expect("accepted");
    }
    assert_eq!(group.known(), tabs);
    group.send(0, 0, 1).expect("it is known after 9,999 others");

    group.now = group.now.after(PRODUCER_ACTIVE + Duration::from_millis(1));
    (0..PRODUCERS_EVICTED).for_each(|tab| drop(group.send(tabs + tab, 0, 0).expect("accepted")));
    assert!(group.known() <= PRODUCERS_MAX + PRODUCERS_EVICTED, "{}", group.known());
    group.send(0, 0, 2).expect("the last 4,096 are known however long they are silent");
    // After a gap error, the client would wait for its earlier appends, which were accepted long ago.
    assert_eq!(group.send(1, 3, 1), Err(Error::StaleEpoch { current: 3 }));
    group.send(1, 4, 0).expect("a new epoch goes on");
    group.state.view().check();
}

#[test]
fn a_flood_of_producers_takes_bounded_memory() {
    let mut group = Group::new();
    group.apply(Op::EvictProducers).expect("enabled");
    // All append at the same time: as many are evicted as necessary, and not all.
    for producer in 0..PRODUCERS_ACTIVE_MAX + 3 * PRODUCERS_EVICTED {
        group.send(producer, 0, 0).expect("accepted");
        assert!(group.known() <= PRODUCERS_ACTIVE_MAX + PRODUCERS_EVICTED);
    }
    assert!(group.known() >= PRODUCERS_ACTIVE_MAX);
    group.state.view().check();
}

//! One replica of one group: answers and order, on disk and in memory.

mod elections;
mod faults;
mod leases;
mod members;
mod pipeline;
mod recorder;
mod retention;
mod votes;
mod world;

use std::rc::Rc;

use bytes::Bytes;
use tokio::task::LocalSet;
use ursula_common::verb::{Append, Op};
use ursula_common::workers::Workers;
use ursula_common::{Check, Millis, NodeId, StreamKey};
use ursula_wal::FaultIo;

use super::*;
use crate::disk::checkpoint::Put;
use crate::metrics::Metrics;

/// Counts commands, and answers each with the sum of the time stamps so far.
#[derive(Default)]
struct Sums {
    commands: usize,
    sum: u64,
}

impl StateMachine for Sums {
    type Prepared = ();
    type Decoded = ();

    async fn prepare(_: &RefCell<Self>, _: &[Command]) -> io::Result<()> {
        Ok(())
    }

    fn apply(&mut self, commands: Vec<Command>, (): (), _entry: Option<&LoggedEntry>) -> Vec<Answer> {
        let answer = |command: Command| {
            self.commands += 1;
            self.sum += command.at.0;
            Answer::Done(Err(Error::StaleEpoch { current: self.sum }))
        };
        commands.into_iter().map(answer).collect()
    }

    fn freeze(_: &Rc<RefCell<Self>>) -> LocalBoxFuture<'static, io::Result<(StateParts, Option<Tables>)>> {
        Box::pin(async { Ok((Box::new(|_: Put<'_>| Ok(())) as StateParts, None)) })
    }

    fn decode(_: Bytes, _: Tables) -> io::Result<()> {
        Ok(())
    }

    fn unoffloaded_ranges((): &()) -> Ranges {
        Box::new(std::iter::empty())
    }

    fn restore(&mut self, (): (), _places: GroupIndex) {}
}

fn command(at: u64, body_bytes: usize) -> Command {
    let append = Append {
        key: StreamKey::parse("default", "stream").expect("a name"),
        content_type: None,
        body: Bytes::from(vec![0; body_bytes]),
        close: false,
        producer: None,
        stream_seq: None,
        expected_offset: None,
        expected_check: Check::NONE,
    };
    Command { at: Millis(at), origin: None, op: Op::Append(append) }
}

fn sum(current: u64) -> Answer {
    Answer::Done(Err(Error::StaleEpoch { current }))
}

/// Runs `test` with a replica that leads.
async fn with_replica(on_disk: bool, test: impl AsyncFnOnce(&Replica<Sums>, &Rc<RefCell<Sums>>)) {
    let run = async {
        let (group, machine) = (GroupId(3), Rc::new(RefCell::new(Sums::default())));
        let storage = if on_disk { world::open(&FaultIo::new(64 << 20), 4)(group) } else { Storage::Memory };
        let peers = Peers::new(NodeId(7), 0, None, Workers::here(), Metrics::new(1).expect("metrics"));
        let replica = Replica::start(group, machine.clone(), storage, peers).await.expect("a replica");
        replica.initialize([NodeId(7)]).await.expect("a group");
        replica.wait_for_leadership().await.expect("a leader");
        test(&replica, &machine).await;
        replica.stop().await;
    };
    LocalSet::new().run_until(run).await;
}

#[tokio::test]
async fn answers_every_command_in_order() {
    for on_disk in [true, false] {
        with_replica(on_disk, async |replica, machine| {
            assert_eq!(replica.propose(vec![command(1, 0)]).await, Ok(vec![sum(1)]));
            let entry = vec![command(10, 0), command(100, 5), command(1000, 0)];
            assert_eq!(replica.propose(entry).await, Ok(vec![sum(11), sum(111), sum(1111)]));
            assert_eq!(replica.propose(Vec::new()).await, Ok(Vec::new()));
            assert_eq!(machine.borrow().commands, 4);
            assert_eq!(replica.confirm_leadership().await, Ok(()));
        })
        .await;
    }
}

#[tokio::test]
async fn a_stopped_replica_refuses_commands_and_names_no_leader() {
    let not_leader = Error::NotLeader { leader: None, term: 1 };
    for on_disk in [true, false] {
        with_replica(on_disk, async |replica, machine| {
            replica.propose(vec![command(1, 0)]).await.expect("an answer");
            replica.stop().await;
            assert_eq!(replica.propose(vec![command(2, 0)]).await, Err(not_leader.clone()));
            assert_eq!(replica.confirm_leadership().await, Err(not_leader.clone()));
            assert_eq!(replica.lead().leader, None);
            assert_eq!(replica.status(GroupId::META).lead.leader, None);
            assert_eq!(machine.borrow().sum, 1);
        })
        .await;
    }
}

#[tokio::test]
async fn a_replica_in_memory_refuses_other_members() {
    with_replica(false, async |replica, _| {
        let refused = replica.add_learner(NodeId(8)).await.expect_err("refused");
        assert!(refused.to_string().contains("--data-dir"), "{refused}");
        replica.propose(vec![command(1, 0)]).await.expect("an answer");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn checkpoints_bound_the_log() {
    with_replica(true, async |replica, machine| {
        let log = &replica.disk.as_ref().expect("a disk").log;
        let body_bytes = world::SIZES.checkpoint_log_bytes as usize / 10;
        for at in 0..100 {
            replica.propose(vec![command(at, body_bytes)]).await.expect("an answer");
            replica.run_maintenance().await;
        }
        let first = log.purged().expect("a purge");
        assert!(first + world::SIZES.entries_kept + 20 > 100, "the log begins after entry {first}");
        assert_eq!(machine.borrow().commands, 100, "nothing was lost with the log");
    })
    .await;
}

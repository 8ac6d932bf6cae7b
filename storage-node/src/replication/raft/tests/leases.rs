//! What proves to a leader that no other replica leads.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep};

use super::super::Error;
use super::super::config::{MAJORITY_LOST, READ_LEASE};
use super::world::{Mode, World, command, with_voters};

fn others(leader: u64) -> [u64; 2] {
    let mut others = [1, 2, 3].into_iter().filter(|node| *node != leader);
    [others.next().expect("one"), others.next().expect("two")]
}

async fn elected(world: &World, among: [u64; 2]) -> u64 {
    loop {
        match among.into_iter().find(|node| world.replica(*node).leads()) {
            Some(node) => return node,
            None => sleep(Duration::from_millis(1)).await,
        }
    }
}

/// A process that was paused finds old replies in its sockets. They prove only what was true when the requests were
/// sent; meanwhile another replica may lead. Here the links are paused instead of the process.
#[tokio::test(start_paused = true)]
async fn delayed_replies_prove_nothing() {
    with_voters(3, 1, async |world| {
        let old = world.leader().await;
        world.append(1).await;
        let [first, second] = others(old);
        let wires = [&world.wires[&(old, first)], &world.wires[&(old, second)]];
        let replica = world.replica(old).clone();
        // An entry reaches both followers, but their replies are delayed.
        wires.iter().for_each(|wire| wire.set(Mode::Hold));
        let proposer = replica.clone();
        let proposal = spawn_local(async move { proposer.propose(vec![command(2)]).await });
        sleep(Duration::from_millis(20)).await;
        world.set(old, Mode::Freeze);
        let new = elected(world, [first, second]).await;
        world.replica(new).propose(vec![command(3)]).await.expect("committed by two of three");
        // After the first reply it sends the commit index to the second follower, whose old reply arrives then.
        for wire in wires {
            wire.set(Mode::Mute);
            sleep(Duration::from_millis(1)).await;
        }
        proposal.await.expect("it ended").expect("all followers had stored it");
        assert!(replica.leads(), "it does not know its successor");
        assert_eq!(world.journal(old), [1, 2], "it lacks an acknowledged command");
        assert!(replica.prover()().is_err());
        assert!(matches!(replica.confirm_leadership().await, Err(Error::NotLeader { .. })));
    })
    .await;
}

/// A follower does not store its promise. If it voted after a restart at once, another leader could be elected while the old
/// one still trusts its lease.
#[tokio::test(start_paused = true)]
async fn a_restarted_follower_does_not_vote_at_once() {
    with_voters(3, 1, async |world| {
        let leader = world.leader().await;
        world.append(1).await;
        let [first, second] = others(leader);
        world.set(leader, Mode::Cut);
        for follower in [first, second] {
            let dead = world.kill(follower).await;
            world.restart(dead).await;
        }
        world.set(leader, Mode::Cut);
        let restarted = Instant::now();
        let candidate = world.replica(first);
        while !candidate.leads() {
            candidate.raft.trigger().elect(true).await.expect("it runs");
            sleep(Duration::from_millis(10)).await;
        }
        let waited = restarted.elapsed();
        assert!(waited > READ_LEASE, "elected {waited:?} after the restart");
        assert!(matches!(world.replica(leader).confirm_leadership().await, Err(Error::NotLeader { .. })));
    })
    .await;
}

/// Node 3 misses the transfer of node 1, and the others elect a leader whose entries do not arrive. Returns that leader and its
/// follower, once node 3 has got the transfer after all. `keeps_promise` is false for a follower that votes as in version 0.2.0.
async fn delay_a_transfer(world: &World, keeps_promise: bool) -> (u64, u64) {
    let vote = |node: u64| world.replica(node).raft.server_metrics().borrow_watched().vote;
    let transfer = async |node: u64, from| {
        let request = TransferLeaderRequest::new(from, 3, None);
        world.replica(node).raft.handle_transfer_leader(request).await.expect("it runs").expect("accepted");
    };
    assert_eq!(world.leader().await, 1);
    world.append(1).await;
    world.agreed(&[1, 2, 3], 1).await;
    let first = vote(1);
    world.set_all(Mode::NoEntries);
    world.set(3, Mode::Cut);
    world.replica(1).raft.trigger().transfer_leader(2).await.expect("it runs");
    let (leader, follower) = (2, 1);
    while !world.replica(leader).leads() || !world.replica(leader).is_led() {
        sleep(Duration::from_millis(1)).await;
    }
    world.wires[&(3, follower)].set(Mode::Open);
    // Lets the link connect. Node 3 asks for no pre-vote yet, whose refusal would tell it the new term.
    sleep(Duration::from_millis(500)).await;
    if !keeps_promise {
        world.wires[&(leader, follower)].set(Mode::Cut);
        transfer(follower, vote(leader)).await;
    }
    transfer(3, first).await;
    sleep(Duration::from_millis(20)).await;
    (leader, follower)
}

#[tokio::test(start_paused = true)]
async fn a_delayed_transfer_does_not_end_the_promise_to_a_later_leader() {
    with_voters(3, 1, async |world| {
        let (leader, follower) = delay_a_transfer(world, true).await;
        assert_eq!(world.replica(3).lead().term, world.replica(leader).lead().term, "it stands for election");
        assert!(!world.replica(3).leads());
        assert_eq!(world.replica(follower).lead(), world.replica(leader).lead());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_deposed_within_its_lease_confirms_no_read() {
    with_voters(3, 1, async |world| {
        let (leader, _) = delay_a_transfer(world, false).await;
        world.replica(3).propose(vec![command(2)]).await.expect("committed by two of three");
        let replica = world.replica(leader).clone();
        assert!(replica.leads(), "it does not know its successor");
        let read = spawn_local(async move { replica.confirm_leadership().await });
        sleep(Duration::from_millis(1)).await;
        world.wires[&(3, leader)].set(Mode::Open);
        assert!(matches!(read.await.expect("it ended"), Err(Error::NotLeader { .. })));
    })
    .await;
}

/// An isolated leader still leads for itself, but must not be reported as leader.
#[tokio::test(start_paused = true)]
async fn a_leader_without_a_quorum_is_reported_as_none() {
    with_voters(3, 1, async |world| {
        let leader = world.leader().await;
        world.append(1).await;
        assert!(world.replica(leader).standing().knows_leader);
        others(leader).into_iter().for_each(|other| world.set(other, Mode::Cut));
        sleep(2 * MAJORITY_LOST).await;
        assert!(world.replica(leader).leads(), "it does not know its successor");
        assert!(!world.replica(leader).standing().knows_leader);
        world.set_all(Mode::Open);
        world.append(2).await;
        let leader = world.leader().await;
        assert!(world.replica(leader).standing().knows_leader);
    })
    .await;
}

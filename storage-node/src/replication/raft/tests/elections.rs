//! Elections: the first one, after the loss of a leader, and in partitions.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use ursula_common::NodeId;

use super::super::Error;
use super::world::{GROUP, Mode, command, with_voters};

#[tokio::test(start_paused = true)]
async fn elects_a_leader_and_commits() {
    with_voters(3, 1, async |world| {
        let leader = world.leader().await;
        for at in 1..=10 {
            world.append(at).await;
        }
        assert_eq!(world.agreed(&[1, 2, 3], 10).await, (1..=10).collect::<Vec<_>>());
        let status = world.replica(leader).status(GROUP);
        assert_eq!(status.lead.leader, Some(NodeId(leader)));
        assert_eq!(status.progress.len(), 3);
        for other in [1, 2, 3].into_iter().filter(|node| *node != leader) {
            let replica = world.replica(other);
            assert!(matches!(replica.propose(vec![command(11)]).await, Err(Error::NotLeader { .. })));
            assert!(matches!(replica.confirm_leadership().await, Err(Error::NotLeader { .. })));
            assert_eq!(replica.lead(), status.lead);
        }
    })
    .await;
}

/// Only the timers count here; real processes are measured end to end elsewhere.
#[tokio::test(start_paused = true)]
async fn replaces_a_dead_leader_when_the_promises_end() {
    for nodes in [3, 5] {
        with_voters(nodes, 1, async |world| {
            let leader = world.leader().await;
            world.append(1).await;
            let began = Instant::now();
            world.kill(leader).await;
            world.append(2).await;
            let gap = began.elapsed();
            assert!(gap < Duration::from_secs(1), "{gap:?}");
            assert!(gap > Duration::from_millis(750), "a promise was broken after {gap:?}");
            let living: Vec<u64> = world.nodes.keys().copied().collect();
            assert_eq!(world.agreed(&living, 2).await, [1, 2]);
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn five_nodes_survive_the_loss_of_two() {
    with_voters(5, 1, async |world| {
        for at in 1..=2 {
            let leader = world.leader().await;
            world.append(at).await;
            world.kill(leader).await;
        }
        world.append(3).await;
        let living: Vec<u64> = world.nodes.keys().copied().collect();
        assert_eq!(world.agreed(&living, 3).await, [1, 2, 3]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_partitioned_follower_does_not_disrupt_on_return() {
    with_voters(3, 1, async |world| {
        let leader = world.leader().await;
        world.append(1).await;
        let term = world.replica(leader).lead().term;
        let away = [1, 2, 3].into_iter().find(|node| *node != leader).expect("a follower");
        world.set(away, Mode::Cut);
        sleep(Duration::from_secs(30)).await;
        assert_eq!(world.replica(away).lead().term, term, "it only sent pre-votes");
        world.append(2).await;
        world.set(away, Mode::Open);
        assert_eq!(world.agreed(&[1, 2, 3], 2).await, [1, 2]);
        sleep(Duration::from_secs(5)).await;
        assert_eq!((world.leader().await, world.replica(leader).lead().term), (leader, term));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_one_way_partitioned_follower_does_not_disrupt() {
    with_voters(3, 1, async |world| {
        let leader = world.leader().await;
        world.append(1).await;
        let term = world.replica(leader).lead().term;
        let deaf = [1, 2, 3].into_iter().find(|node| *node != leader).expect("a follower");
        for from in [1, 2, 3].into_iter().filter(|from| *from != deaf) {
            world.wires[&(from, deaf)].set(Mode::Cut);
        }
        let before = world.ballots();
        sleep(Duration::from_secs(30)).await;
        assert!(world.ballots() > before, "it asks for votes");
        assert_eq!((world.leader().await, world.replica(leader).lead().term), (leader, term));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_quorum_neither_commits_nor_confirms() {
    with_voters(3, 1, async |world| {
        let old = world.leader().await;
        world.append(1).await;
        world.set(old, Mode::Cut);
        assert_eq!(world.replica(old).confirm_leadership().await, Ok(()), "no other replica can lead yet");
        let others: Vec<u64> = [1, 2, 3].into_iter().filter(|node| *node != old).collect();
        let new = loop {
            match others.iter().find(|node| world.replica(**node).leads()) {
                Some(node) => break *node,
                None => sleep(Duration::from_millis(1)).await,
            }
        };
        assert!(world.replica(old).leads(), "it does not know its successor");
        assert!(matches!(world.replica(old).confirm_leadership().await, Err(Error::NotLeader { .. })));
        assert!(
            matches!(world.replica(old).propose(vec![command(9)]).await, Err(Error::NotLeader { .. })),
            "its lease is over"
        );
        world.replica(new).propose(vec![command(2)]).await.expect("committed by two of three");
        world.set(old, Mode::Open);
        assert_eq!(world.agreed(&[1, 2, 3], 2).await, [1, 2]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_uncommitted_proposal_of_a_deposed_leader_is_unknown() {
    with_voters(3, 1, async |world| {
        let old = world.leader().await;
        world.append(1).await;
        world.set(old, Mode::Cut);
        let replica = world.replica(old).clone();
        let lost = tokio::task::spawn_local(async move { replica.propose(vec![command(9)]).await });
        sleep(Duration::from_secs(5)).await;
        assert!(!lost.is_finished(), "it may still be committed");
        world.append(2).await;
        world.set(old, Mode::Open);
        assert_eq!(lost.await.expect("it ended"), Err(Error::OutcomeUnknown));
        assert_eq!(world.agreed(&[1, 2, 3], 2).await, [1, 2], "this time it was not");
    })
    .await;
}

//! Members that join, catch up, vote, lead and leave.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use ursula_common::NodeId;

use super::super::Error;
use super::world::{GROUP, Mode, SIZES, World, command, with_nodes, with_voters};
use crate::disk::data_dir::Tombstone;

fn set(nodes: &[u64]) -> BTreeSet<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

async fn caught_up(world: &World, leader: u64, node: u64) {
    loop {
        let status = world.replica(leader).status(GROUP);
        match status.progress.get(&NodeId(node)) {
            Some(progress) if progress.matched >= status.last => return,
            Some(_) | None => sleep(Duration::from_millis(10)).await,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_learner_catches_up_and_replaces_a_voter() {
    with_nodes(4, 1, async |world| {
        world.replica(1).initialize([1, 2, 3].map(NodeId)).await.expect("a group");
        for at in 1..=20 {
            world.append(at).await;
        }
        let leader = world.leader().await;
        let replica = world.replica(leader).clone();
        assert!(replica.change_voters(&set(&[1, 2, 3, 4]), false).await.is_err(), "only learners become voters");
        replica.add_learner(NodeId(4)).await.expect("a learner");
        caught_up(world, leader, 4).await;
        assert_eq!(replica.status(GROUP).learners, set(&[4]));
        let leaves = [1, 2, 3].into_iter().find(|node| *node != leader).expect("a follower");
        let stay: Vec<u64> = [1, 2, 3, 4].into_iter().filter(|node| *node != leaves).collect();
        replica.change_voters(&set(&stay), true).await.expect("changed");
        let status = replica.status(GROUP);
        assert_eq!((status.voters, status.learners), (vec![set(&stay)], set(&[leaves])), "it stays as a learner");
        replica.remove_learners(&set(&[leaves])).await.expect("removed");
        assert!(replica.status(GROUP).learners.is_empty());
        world.kill(leaves).await;
        world.append(21).await;
        assert_eq!(world.agreed(&stay, 21).await, (1..=21).collect::<Vec<_>>());
        // The new voter counts: it completes the quorum without one of the old ones.
        let dies = stay.iter().copied().find(|node| *node != leader && *node != 4).expect("a follower");
        world.kill(dies).await;
        world.append(22).await;
        assert_eq!(world.agreed(&[leader, 4], 22).await.len(), 22);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn removes_a_learner() {
    with_nodes(2, 1, async |world| {
        let replica = world.replica(1).clone();
        replica.initialize([NodeId(1)]).await.expect("a group");
        world.append(1).await;
        replica.add_learner(NodeId(2)).await.expect("a learner");
        world.agreed(&[1, 2], 1).await;
        replica.remove_learners(&set(&[2])).await.expect("removed");
        world.append(2).await;
        sleep(Duration::from_secs(5)).await;
        assert_eq!((world.journal(1), world.journal(2)), (vec![1, 2], vec![1]));
        assert!(replica.status(GROUP).learners.is_empty());
    })
    .await;
}

/// The replica has forgotten the later leader, so the earlier one could form a quorum with it.
#[tokio::test(start_paused = true)]
async fn a_removed_replica_follows_no_leader_from_before_its_removal() {
    with_nodes(3, 1, async |world| {
        world.replica(1).initialize([1, 2].map(NodeId)).await.expect("a group");
        world.append(1).await;
        let leader = world.leader().await;
        let replica = world.replica(leader).clone();
        let removal = Tombstone { group: GROUP.0, term: replica.led_term().expect("it leads") + 1, last: 1 };
        world.replica(3).disk.as_ref().expect("a disk").dir.write_tombstone(removal).expect("a tombstone");
        let dead = world.kill(3).await;
        world.restart(dead).await;
        replica.add_learner(NodeId(3)).await.expect("a learner");
        sleep(Duration::from_secs(5)).await;
        assert_eq!(world.journal(3), [0; 0]);
        replica.transfer_leader(NodeId(3 - leader)).await.expect("transferred");
        world.append(2).await;
        assert_eq!(world.agreed(&[1, 2, 3], 2).await, [1, 2]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_vote_leads_until_it_transfers() {
    with_voters(3, 1, async |world| {
        let leader = world.leader().await;
        world.append(1).await;
        let stay = [leader % 3 + 1, (leader + 1) % 3 + 1];
        let replica = world.replica(leader).clone();
        replica.change_voters(&set(&stay), true).await.expect("changed");
        replica.propose(vec![command(2)]).await.expect("committed by the two others");
        assert_eq!(replica.confirm_leadership().await, Ok(()));
        replica.transfer_leader(NodeId(stay[0])).await.expect("transferred");
        world.append(3).await;
        world.replica(stay[0]).remove_learners(&set(&[leader])).await.expect("gone");
        assert_eq!(world.agreed(&stay, 3).await, [1, 2, 3]);
        let status = world.replica(stay[0]).status(GROUP);
        assert_eq!((status.voters, status.learners), (vec![set(&stay)], set(&[])));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_fenced_replica_acknowledges_nothing() {
    with_voters(3, 1, async |world| {
        world.append(1).await;
        let leader = world.leader().await;
        let [fenced, dies] = [leader % 3 + 1, (leader + 1) % 3 + 1];
        world.agreed(&[leader, fenced], 1).await;
        world.kill(dies).await;
        world.replica(fenced).hold(true);
        let replica = world.replica(leader).clone();
        let proposed = replica.propose(vec![command(2)]);
        tokio::pin!(proposed);
        assert!(timeout(Duration::from_secs(1), &mut proposed).await.is_err(), "there is no quorum");
        assert_eq!(world.journal(fenced), [1]);
        world.replica(fenced).hold(false);
        world.append(3).await;
        assert_eq!(world.agreed(&[leader, fenced], 3).await.last(), Some(&3));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn transfers_leadership_to_any_voter() {
    with_voters(3, 1, async |world| {
        let mut leader = world.leader().await;
        for at in 1..=6 {
            world.append(at).await;
            let next = leader % 3 + 1;
            world.replica(leader).transfer_leader(NodeId(next)).await.expect("transferred");
            assert!(matches!(world.replica(leader).confirm_leadership().await, Err(Error::NotLeader { .. })));
            leader = next;
            assert_eq!(world.leader().await, leader);
        }
        assert_eq!(world.agreed(&[1, 2, 3], 6).await.len(), 6);
        // A transfer to an unreachable voter fails, and the group continues.
        let away = leader % 3 + 1;
        world.set(away, Mode::Cut);
        let prove = world.replica(leader).prover();
        assert_eq!(prove(), Ok(()));
        let handing_over = world.replica(leader).transfer_leader(NodeId(away));
        tokio::pin!(handing_over);
        assert!(futures_util::poll!(&mut handing_over).is_pending());
        assert!(prove().is_err(), "another leader may be elected at once");
        assert!(handing_over.await.is_err());
        world.append(7).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_lagging_replica_gets_the_log() {
    with_voters(3, 1, async |world| {
        let leader = world.leader().await;
        let away = [1, 2, 3].into_iter().find(|node| *node != leader).expect("a follower");
        world.set(away, Mode::Cut);
        for at in 1..=200 {
            world.append(at).await;
        }
        world.set(away, Mode::Open);
        assert_eq!(world.agreed(&[1, 2, 3], 200).await.len(), 200);
        assert_eq!(world.wires[&(leader, away)].snapshots.load(Ordering::Relaxed), 0);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_behind_the_log_gets_a_snapshot() {
    with_voters(3, 1, async |world| {
        let leader = world.leader().await;
        let away = [1, 2, 3].into_iter().find(|node| *node != leader).expect("a follower");
        world.append(1).await;
        world.set(away, Mode::Cut);
        let body_bytes = SIZES.checkpoint_log_bytes as usize / 8;
        let last = 4 * SIZES.entries_kept;
        let replica = world.replica(leader).clone();
        for at in 2..=last {
            replica.propose(vec![super::command(at, body_bytes)]).await.expect("committed");
            sleep(Duration::from_millis(50)).await;
        }
        let purged = replica.disk.as_ref().and_then(|disk| disk.log.purged());
        assert!(purged.is_some_and(|purged| purged > SIZES.entries_kept), "the log begins after {purged:?}");
        world.set(away, Mode::Open);
        world.append(last + 1).await;
        let journal = world.agreed(&[1, 2, 3], last + 1).await;
        assert!(journal.iter().copied().eq(1..=last + 1), "whole and in order");
        assert!(world.wires[&(leader, away)].snapshots.load(Ordering::Relaxed) > 0);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn survives_restarts_of_leaders() {
    with_voters(3, 1, async |world| {
        for at in 1..=30 {
            world.append(at).await;
            if at % 10 == 0 {
                let dead = world.kill(world.leader().await).await;
                world.restart(dead).await;
            }
        }
        assert_eq!(world.agreed(&[1, 2, 3], 30).await, (1..=30).collect::<Vec<_>>());
    })
    .await;
}

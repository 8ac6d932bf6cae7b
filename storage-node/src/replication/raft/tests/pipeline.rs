//! Several requests of one group are in flight at a time, and many groups share frames.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::spawn_local;
use tokio::time::sleep;

use super::super::answer::APPLY_BACKLOG_MAX;
use super::world::{Mode, command, with_voters};

#[tokio::test(start_paused = true)]
async fn appends_are_pipelined() {
    with_voters(3, 1, async |world| {
        let leader = world.leader().await;
        world.append(1).await;
        let others: Vec<u64> = [1, 2, 3].into_iter().filter(|node| *node != leader).collect();
        let sent = |node: u64| world.wires[&(leader, node)].appends.load(Ordering::Relaxed);
        let before: Vec<usize> = others.iter().map(|node| sent(*node)).collect();
        others.iter().for_each(|node| world.wires[&(leader, *node)].set(Mode::Hold));
        let mut proposals = Vec::new();
        for at in 2..=6 {
            let replica = world.replica(leader).clone();
            proposals.push(spawn_local(async move { replica.propose(vec![command(at)]).await }));
            sleep(Duration::from_millis(10)).await;
        }
        for (node, before) in others.iter().zip(before) {
            assert_eq!(sent(*node), before + 5, "all are in flight");
        }
        assert!(proposals.iter().all(|proposal| !proposal.is_finished()));
        world.set_all(Mode::Open);
        for proposal in proposals {
            proposal.await.expect("it ended").expect("committed");
        }
        assert_eq!(world.agreed(&[1, 2, 3], 6).await, (1..=6).collect::<Vec<_>>());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn later_entries_carry_the_commit_index() {
    with_voters(3, 1, async |world| {
        world.append(1).await;
        assert_eq!(world.agreed(&[1, 2, 3], 1).await, [1]);
        let updates = || world.wires.values().map(|wire| wire.updates.load(Ordering::Relaxed)).sum::<usize>();
        let before = updates();
        for at in 2..=50 {
            world.append(at).await;
        }
        // This includes heartbeats.
        assert!(updates() - before < 10, "{} requests without entries", updates() - before);
        assert_eq!(world.agreed(&[1, 2, 3], 50).await.len(), 50, "without later entries it is sent alone");
    })
    .await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_follower_that_cannot_apply_stores_entries_without_queueing_them() {
    with_voters(2, 1, async |world| {
        let follower = 3 - world.leader().await;
        let gate = world.nodes[&follower].machines[0].borrow().gate.clone();
        let closed = gate.lock().await;
        let last = APPLY_BACKLOG_MAX + 100;
        for at in 1..=last {
            world.append(at).await;
        }
        let backlog = world.replica(follower).apply_backlog();
        assert!(backlog.abs_diff(APPLY_BACKLOG_MAX) < 10, "{backlog}");
        drop(closed);
        assert_eq!(world.agreed(&[1, 2], last).await, Vec::from_iter(1..=last));
    })
    .await;
}

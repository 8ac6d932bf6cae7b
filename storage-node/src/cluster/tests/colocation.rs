//! Groups that share a core co-locate at one leader under a light load, and spread under a heavy one.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

/// Entries and ops of each group in a second.
const IDLE: (u64, u64) = (0, 0);
const LIGHT: (u64, u64) = (200, 1000);
const HEAVY: (u64, u64) = (200, 40_000);
/// The leaders of the placement.
const SPREAD: [u64; 4] = [1, 2, 3, 1];

fn leaders(world: &World) -> [u64; 4] {
    [1, 2, 3, 4].map(|group| world.group(group).1.expect("a leader"))
}

fn terms(world: &World) -> u64 {
    (1..=GROUPS).map(|group| world.term(group)).sum()
}

async fn pass_with(world: &World, (entries, ops): (u64, u64), seconds: u64) {
    world.set_load(entries, ops);
    world.pass(seconds).await;
}

async fn set_state(world: &World, node: u64, state: NodeState) {
    world.propose(ClusterChange::SetNodeState { node: NodeId(node), state }).await.expect("it is accepted");
}

#[tokio::test(start_paused = true)]
async fn colocates_under_a_light_load_and_spreads_under_a_heavy_one() {
    let world = formed(&[1, 2, 3]).await;
    assert_eq!(leaders(&world), SPREAD);

    pass_with(&world, LIGHT, 2).await;
    assert_eq!(leaders(&world), [1; 4]);

    pass_with(&world, HEAVY, 2).await;
    assert_eq!(leaders(&world), SPREAD);
}

#[tokio::test(start_paused = true)]
async fn each_core_colocates_at_another_node() {
    let world = formed(&[1, 2, 3]).await;
    for (node, cores) in [(1, 2), (2, 4), (3, 3)] {
        world.set_cores(node, cores);
        world.pass(15).await;
    }

    pass_with(&world, LIGHT, 2).await;

    assert_eq!(leaders(&world), [2, 1, 2, 1], "as on the node with the fewest cores");
}

#[tokio::test(start_paused = true)]
async fn stays_colocated_through_a_pause_and_spreads_when_the_load_has_ended() {
    let world = formed(&[1, 2, 3]).await;
    pass_with(&world, LIGHT, 5).await;

    pass_with(&world, IDLE, 50).await;
    assert_eq!(leaders(&world), [1; 4]);

    pass_with(&world, IDLE, 25).await;
    assert_eq!(leaders(&world), SPREAD);
}

#[tokio::test(start_paused = true)]
async fn bursts_move_a_group_twice_a_minute_at_most() {
    let world = formed(&[1, 2, 3]).await;
    let before = world.term(2);

    for _ in 0..29 {
        pass_with(&world, LIGHT, 2).await;
        pass_with(&world, HEAVY, 2).await;
    }

    assert_eq!(world.term(2) - before, 4);
}

#[tokio::test(start_paused = true)]
async fn a_drain_moves_colocated_groups_together() {
    let world = formed(&[1, 2, 3]).await;
    pass_with(&world, LIGHT, 5).await;

    set_state(&world, 1, NodeState::Draining).await;
    world.pass(1).await;
    assert_eq!(leaders(&world), [2; 4]);

    set_state(&world, 1, NodeState::Active).await;
    world.pass(15).await;
    assert_eq!(leaders(&world), [1; 4]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stops_hands_colocated_groups_to_one_successor() {
    let world = formed(&[1, 2, 3]).await;
    pass_with(&world, LIGHT, 5).await;

    world.controller(1).transfer_leadership().await;

    assert_eq!(leaders(&world), [2; 4]);
}

#[tokio::test(start_paused = true)]
async fn no_load_brings_groups_back_to_a_node_that_stops() {
    // The last report of the node has any age.
    for (load, delay_ms) in [LIGHT, HEAVY].into_iter().flat_map(|load| [0, 300, 600, 900].map(|ms| (load, ms))) {
        let world = formed(&[1, 2, 3]).await;
        pass_with(&world, load, 5).await;
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;

        world.controller(1).transfer_leadership().await;
        world.pass(3).await;

        assert!(!leaders(&world).contains(&1), "{load:?} after {delay_ms} ms");
        (1..=3).for_each(|node| world.kill(node));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stops_passes_on_a_group_that_still_arrives() {
    let world = formed(&[1, 2, 3]).await;
    let stopping = world.controller(1);
    tokio::spawn(async move { stopping.keep_transferring_leadership().await });
    world.pass(1).await;

    let request = v1::TransferLeaderRequest { group: 2, to: 1 };
    let before = world.term(2);
    world.admin(2).transfer_leader(request).await.expect("it can lead");
    world.pass(1).await;

    assert_eq!(world.term(2) - before, 2);
    assert!(!leaders(&world).contains(&1));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_catching_up_attracts_no_group_at_once() {
    let world = formed(&[1, 2, 3]).await;
    world.set_catching_up(1, true);
    world.pass(2).await;

    pass_with(&world, LIGHT, 8).await;

    assert_eq!(leaders(&world), SPREAD);
}

/// After any restarts, drains and loads, the leaders are those of the last load, and then stay.
#[tokio::test(start_paused = true)]
async fn leadership_settles_after_random_faults_and_loads() {
    for seed in 0..6 {
        let mut random = StdRng::seed_from_u64(seed);
        let world = formed(&[1, 2, 3]).await;
        let mut cores = [1; 3];

        for _ in 0..8 {
            let node = random.random_range(1..=3);
            match random.random_range(0..3) {
                0 => {
                    cores[node as usize - 1] = random.random_range(1..=3);
                    world.set_cores(node, cores[node as usize - 1]);
                }
                1 => {
                    world.kill(node);
                    world.pass(random.random_range(1..8)).await;
                    world.restart(node);
                }
                _ => {
                    set_state(&world, node, NodeState::Draining).await;
                    world.pass(random.random_range(1..4)).await;
                    set_state(&world, node, NodeState::Active).await;
                }
            }
            pass_with(&world, [IDLE, LIGHT, HEAVY][random.random_range(0..3)], random.random_range(2..8)).await;
        }

        let load = [IDLE, LIGHT, HEAVY][seed as usize % 3];
        pass_with(&world, load, 85).await;
        let expected = match (load, cores.into_iter().min()) {
            (LIGHT, Some(1)) => [1; 4],
            (LIGHT, Some(2)) => [2, 1, 2, 1],
            _ => SPREAD,
        };
        assert_eq!(leaders(&world), expected, "seed {seed}");

        let before = terms(&world);
        world.pass(75).await;
        assert_eq!(terms(&world), before, "seed {seed}");
        (1..=3).for_each(|node| world.kill(node));
    }
}

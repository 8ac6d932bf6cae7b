//! Simulates seeds, each in its own process. `URSULA_SIMULATION_SEED` and `URSULA_SIMULATION_COUNT` choose others than
//! those that a change must pass.

use std::path::PathBuf;
use std::process::Command;

use ursula_simulation::{Scenario, Seeds, run_seeds_with};

/// Seeds that a change must pass. Most planted bugs fail one of them: see `just mutants`.
const COUNT: u64 = 100;
/// The seeds are divided among this many tests, which run in parallel.
const PARTS: u64 = 10;

fn program() -> PathBuf {
    env!("CARGO_BIN_EXE_ursula-simulate").into()
}

fn from_environment(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

/// Simulates seeds in sequence, and returns those that fail.
#[expect(clippy::print_stdout, reason = "shown if the test fails")]
fn failures(first: u64, count: u64) -> Vec<u64> {
    let seeds = Seeds { scenario: Scenario::Faults, first, count, jobs: 1, stop_at_first: false };
    run_seeds_with(&program(), &seeds, &mut |line| println!("{line}"))
}

/// Simulates a part of the seeds.
fn pass(part: u64) {
    let count = from_environment("URSULA_SIMULATION_COUNT", COUNT);
    let first = from_environment("URSULA_SIMULATION_SEED", 1);
    let (begin, end) = (first + count * part / PARTS, first + count * (part + 1) / PARTS);
    let failed = failures(begin, end - begin);
    assert_eq!(failed, [0; 0], "see one of them with: ursula-simulate --verbose --seed {:?}", failed.first());
}

macro_rules! parts {
    ($($name:ident = $part:literal;)*) => { $(#[test] fn $name() { pass($part); })* };
}

parts! {
    seeds_of_part_1_pass = 0;
    seeds_of_part_2_pass = 1;
    seeds_of_part_3_pass = 2;
    seeds_of_part_4_pass = 3;
    seeds_of_part_5_pass = 4;
    seeds_of_part_6_pass = 5;
    seeds_of_part_7_pass = 6;
    seeds_of_part_8_pass = 7;
    seeds_of_part_9_pass = 8;
    seeds_of_part_10_pass = 9;
}

#[test]
fn passes_when_the_disk_of_a_follower_hangs() {
    assert_eq!(failures(300, 1), [0; 0]);
}

#[test]
fn passes_when_a_reader_catches_up_at_a_replica_that_lags() {
    assert_eq!(failures(349, 1), [0; 0]);
}

#[test]
fn passes_when_a_group_needs_an_unfit_node_as_its_leader() {
    assert_eq!(failures(645, 1), [0; 0]);
}

#[test]
fn passes_when_a_purge_is_the_first_to_read_damaged_bytes() {
    assert_eq!(failures(191, 1), [0; 0]);
}

#[test]
fn passes_when_an_erasure_follows_a_leader_whose_clock_was_ahead() {
    assert_eq!(failures(372, 1), [0; 0]);
}

#[test]
fn passes_when_a_state_is_read_between_a_replaced_snapshot_and_the_next() {
    assert_eq!(failures(497, 1), [0; 0]);
}

#[test]
fn nightly_passes_when_all_disks_hang_for_two_minutes() {
    // In a debug build this seed computes for longer than `failures` waits.
    let output = Command::new(program()).args(["--seed", "1798257900"]).output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn nightly_passes_when_power_losses_delay_the_start_of_the_load() {
    assert_eq!(failures(1_798_257_826, 1), [0; 0]);
}

#[test]
fn reports_what_the_models_have_checked() {
    let output = trace(24);
    for what in ["selection_events", "states", "claims", "webhooks", "quota_decisions"] {
        assert!(output.lines().any(|line| line.starts_with("checked: ") && line.contains(what)), "{output}");
    }
}

#[test]
fn compares_each_way_to_find_things_with_a_full_scan() {
    let output = trace(36);
    for what in ["attributes", "pages_backwards", "ranges", "live_filters", "searches", "lists", "folders"] {
        assert!(output.lines().any(|line| line.starts_with("checked: ") && line.contains(what)), "{output}");
    }
}

#[test]
fn checks_erasures_and_subscriptions_through_a_restore() {
    let output = trace(78);
    for what in ["erasures", "undeletes", "former_offsets", "restored_subscriptions"] {
        assert!(output.lines().any(|line| line.starts_with("checked: ") && line.contains(what)), "{output}");
    }
}

#[test]
fn passes_when_zones_lose_their_power_and_their_network() {
    let output = Command::new(program()).args(["--verbose", "--seed", "5"]).output().expect("it runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let has = |fault: &str| ["a", "b", "c"].iter().any(|zone| text.contains(&format!("zone {zone} loses {fault}")));
    assert!(output.status.success() && has("power") && has("its network"), "{text}");
}

/// The fingerprint of all messages of a seed, and the number of events.
fn trace(seed: u64) -> String {
    let output = Command::new(program()).args(["--trace", "--seed", &seed.to_string()]).output().expect("it runs");
    assert!(output.status.success(), "seed {seed}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn a_seed_determines_the_simulation() {
    // Seed 10 includes the loss of all nodes, and a restore. Seed 14 has folds, subscriptions and webhooks. Seed 88 has erasures.
    let traces = [1, 2, 10, 14, 88].map(|seed| {
        let first = trace(seed);
        assert!(first.contains("fingerprint"), "{first}");
        assert_eq!(first, trace(seed));
        first
    });
    assert_ne!(traces[0], traces[1]);
}

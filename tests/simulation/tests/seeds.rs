//! Simulates seeds, each in its own process. `URSULA_SIMULATION_SEED` and `URSULA_SIMULATION_COUNT` choose others than
//! those that a change must pass.

use std::path::PathBuf;
use std::process::Command;

use clap::Parser;
use ursula_simulation::{Choice, Plan, Scenario, Seeds, run_seeds_with};

/// Seeds that a change must pass. Most planted bugs fail one of them: see `just mutants`.
const COUNT: u64 = 100;
/// The seeds are divided among this many tests, which run in parallel.
const PARTS: u64 = 10;
/// How many seeds after a pinned one may reach its case instead.
const SPARE_SEEDS: u64 = 15;

fn program() -> PathBuf {
    env!("CARGO_BIN_EXE_ursula-simulate").into()
}

fn from_environment(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

/// Simulates seeds in sequence, and returns those that fail.
#[expect(clippy::print_stdout, reason = "shown if the test fails")]
fn failures(first: u64, count: u64) -> Vec<u64> {
    let seeds =
        Seeds { scenario: Scenario::Faults, choice: Choice::default(), first, count, jobs: 1, stop_at_first: false };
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
    ($($name:ident = $part:literal;)*) => { $(#[test] #[ignore = "slow"] fn $name() { pass($part); })* };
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

/// The part of the simulation that `cargo test` runs.
#[test]
fn a_few_seeds_pass() {
    std::thread::scope(|scope| {
        for seed in 1..=3 {
            scope.spawn(move || simulate("", seed));
        }
    });
}

/// The output of a seed that passes.
fn simulate(flags: &str, seed: u64) -> String {
    let output = Command::new(program()).args(flags.split_whitespace()).args(["--seed", &seed.to_string()]).output();
    let output = output.expect("it runs");
    assert!(output.status.success(), "see: ursula-simulate --verbose {flags} --seed {seed}\n{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// Whether a simulation has checked a kind of response, or reached a situation.
fn has_counted(output: &str, what: &str) -> bool {
    let lines = output.lines().filter_map(|line| line.strip_prefix("checked: ").or(line.strip_prefix("reached: ")));
    lines.flat_map(|line| line.split(", ")).any(|count| count.split_once(' ').is_some_and(|(_, name)| name == what))
}

/// Simulates a pinned seed, which must pass and raise these counters. A change of timing can move a seed out of its case. Then
/// the next seeds with the same flags must pass, too, until one raises them.
#[expect(clippy::print_stdout, reason = "names the seed that should be pinned")]
fn pinned(flags: &str, seed: u64, counters: &[&str]) {
    let reaches = |seed: &u64| {
        let output = simulate(flags, *seed);
        counters.iter().all(|counter| has_counted(&output, counter))
    };
    let reached = (seed..=seed + SPARE_SEEDS).find(reaches);
    let reached = reached.unwrap_or_else(|| panic!("`{flags} --seed {seed}` and the next seeds miss {counters:?}"));
    println!("seed {reached} reaches {counters:?}");
}

#[test]
#[ignore = "slow"]
fn hides_a_killed_leader_from_clients_and_serves_them_within_four_seconds() {
    for seed in 1..=2 {
        pinned("--accident failovers", seed, &["failovers"]);
    }
}

#[test]
#[ignore = "slow"]
fn tokens_flow_while_each_single_fault_lasts() {
    for seed in 1..=13 {
        pinned("--accident lasting-fault", seed, &["lasting_faults"]);
    }
}

#[test]
#[ignore = "slow"]
fn passes_when_the_disk_of_a_follower_hangs() {
    pinned("--accident follower-disk-hangs", 300, &["service_beside_a_hanging_disk"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_a_reader_catches_up_at_a_replica_that_lags() {
    pinned("--load features", 349, &["lagging_feeds"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_a_search_reads_from_a_follower_that_has_missed_a_trim() {
    pinned("--accident lagging-follower", 1, &["pages_before_trims"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_a_feed_resumes_at_a_follower_that_has_missed_a_compaction() {
    pinned("--accident lagging-follower --load features,times", 2, &["reads_of_deleted_packs"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_a_group_needs_an_unfit_node_as_its_leader() {
    pinned("--accident unfit-survivor", 1, &["unfit_successors"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_only_an_unfit_node_can_follow_a_damaged_leader() {
    pinned("--accident damaged-leader", 1, &["unfit_successors"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_a_purge_is_the_first_to_read_damaged_bytes() {
    pinned("--load erasures --accident damaged-records", 1, &["damage_in_purges"]);
}

#[test]
#[ignore = "slow"]
fn keeps_streams_with_lifetimes_when_a_leader_has_started_with_a_wrong_clock() {
    for seed in 1..=2 {
        pinned("--accident wrong-clock-at-start", seed, &["starts_with_a_wrong_clock"]);
    }
}

#[test]
#[ignore = "slow"]
fn keeps_deadlines_after_the_clock_of_a_single_server_was_ahead() {
    for seed in [9, 12] {
        pinned(
            "--accident corrected-clocks",
            seed,
            &["corrected_clocks", "groups_reported_as_ahead", "recorded_skews"],
        );
    }
}

#[test]
#[ignore = "slow"]
fn keeps_deadlines_after_the_clocks_of_all_nodes_were_behind() {
    pinned("--accident corrected-clocks", 10, &["corrected_clocks", "groups_reported_as_ahead", "recorded_skews"]);
}

#[test]
#[ignore = "slow"]
fn keeps_deadlines_when_a_node_follows_a_step_of_its_own_clock() {
    pinned("--accident corrected-clocks", 5, &["corrected_clocks"]);
}

#[test]
#[ignore = "slow"]
fn restores_chains_of_trimmed_and_deleted_forks() {
    let situations = ["restored_deep_forks", "restored_forks_of_kept_streams", "restored_forks_of_trimmed_forks"];
    pinned("--load forks", 2, &situations);
}

#[test]
#[ignore = "slow"]
fn passes_when_an_erasure_follows_a_leader_whose_clock_was_ahead() {
    pinned("--load erasures,store --faults clock", 373, &["purges_ahead_of_the_clock"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_a_state_is_read_between_a_replaced_snapshot_and_the_next() {
    pinned("--load features,times --faults slow-disk", 20, &["retired_bases"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_records_leave_the_log_during_a_slow_read_by_time() {
    pinned("--load times --faults slow-calls", 28, &["offloads_during_searches"]);
}

#[test]
#[ignore = "nightly"]
fn nightly_passes_when_all_disks_hang_for_two_minutes() {
    pinned("--accident all-disks-hang", 1_798_257_900, &["recoveries_after_two_minutes"]);
}

#[test]
#[ignore = "nightly"]
fn nightly_passes_when_power_losses_delay_the_start_of_the_load() {
    pinned("--load plain --faults power-loss-of-most", 1, &["late_starts"]);
}

#[test]
#[ignore = "slow"]
fn reports_what_the_models_have_checked() {
    pinned("--load features", 24, &["selection_events", "states", "claims", "webhooks", "quota_decisions"]);
}

#[test]
#[ignore = "slow"]
fn checks_lines_and_the_leases_of_single_streams() {
    pinned("--load features,parallel", 2, &["lines", "late_lines", "stream_leases"]);
}

#[test]
#[ignore = "slow"]
fn compares_each_way_to_find_things_with_a_full_scan() {
    let ways = ["attributes", "pages_backwards", "ranges", "live_filters", "searches", "lists", "folders"];
    pinned("--load finding", 36, &ways);
}

#[test]
#[ignore = "slow"]
fn checks_erasures_and_subscriptions_through_a_restore() {
    pinned("--load erasures", 92, &["erasures", "undeletes", "former_offsets", "restored_subscriptions"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_zones_lose_their_power_and_their_network() {
    pinned("--load zones", 5, &["zones_without_power", "zones_without_network"]);
}

#[test]
#[ignore = "slow"]
fn erasures_end_although_sectors_are_unreadable() {
    pinned("--load erasures --faults unreadable-sectors,kill", 1, &["unreadable_sectors", "erasures"]);
}

#[test]
#[ignore = "slow"]
fn reads_old_chats_while_their_objects_are_converted() {
    pinned("--load chats,old-packs", 16, &["gets_for_readers", "converted_objects", "objects_given_references"]);
}

#[test]
#[ignore = "slow"]
fn finds_persons_in_compressed_blocks_until_they_are_erased() {
    pinned("--load erasures,store --faults kill", 2, &["erased_from_compressed_blocks"]);
}

#[test]
#[ignore = "slow"]
fn checks_each_change_of_timers_and_fires_them_from_tables() {
    let changes = ["cancelled_timers", "renewed_timers", "replayed_timer_changes", "stale_timer_changes"];
    let effects = ["fired_idle_timers", "closes_by_timers", "waits_for_timers", "timers_from_tables"];
    pinned("--load timers", 1, &[changes, effects].concat());
}

#[test]
#[ignore = "slow"]
fn checks_timers_through_an_upgrade_and_a_restore() {
    pinned("--load timers,store,old-packs", 10, &["converted_objects", "fired_timers", "restored_timers"]);
}

#[test]
#[ignore = "slow"]
fn fires_a_restored_idle_timer_although_the_lost_cluster_was_ahead() {
    pinned("--load timers", 1_798_900_605, &["restored_timers", "fired_idle_timers"]);
}

#[test]
#[ignore = "slow"]
fn restarts_the_idle_time_of_restored_timers() {
    pinned("--load timers", 1_798_820_354, &["restored_timers", "fired_idle_timers"]);
}

#[test]
#[ignore = "slow"]
fn marks_only_the_dead_run_when_gateways_return_long_after_the_nodes() {
    pinned("--accident outage", 2, &["outages_survived"]);
}

#[test]
#[ignore = "nightly"]
fn nightly_marks_only_the_dead_run_after_each_kind_of_outage() {
    for seed in 1..=5 {
        pinned("--accident outage --load timers", seed, &["outages_survived"]);
    }
}

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    choice: Choice,
}

#[test]
fn a_flag_names_the_load_that_the_last_digits_choose() {
    let plan = |flags: &[&str]| format!("{:?}", Plan::new(349, &Flags::parse_from([&[""], flags].concat()).choice));
    assert_eq!(plan(&["--load", "features,finding"]), plan(&[]));
    assert_ne!(plan(&["--load", "features"]), plan(&[]));
}

/// The fingerprint of all messages of a seed, and the number of events.
fn trace(seed: u64) -> String {
    simulate("--trace", seed)
}

#[test]
#[ignore = "slow"]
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

//! Simulates seeds, each in its own process. `URSULA_SIMULATION_SEED` and `URSULA_SIMULATION_COUNT` choose others than
//! those that a change must pass.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use clap::{Parser, ValueEnum};
use ursula_simulation::{Choice, LastingFault, Outage, Plan, Profile, Scenario, Seeds, run_seeds_with};

/// Seeds that a change must pass. Most planted bugs fail one of them: see `just mutants`.
const COUNT: u64 = 100;
/// The seeds are divided among this many tests, which run in parallel.
const PARTS: u64 = 10;
/// The most seeds that a regression may need to reach its situation.
const SEEDS_TO_REACH_MAX: u64 = 40;
/// What the accident with corrected clocks counts if it leaves groups ahead of them.
const GROUPS_AHEAD: [&str; 3] = ["corrected_clocks", "groups_reported_as_ahead", "recorded_skews"];

fn names<T: ValueEnum>() -> Vec<String> {
    let values = T::value_variants().iter().filter_map(T::to_possible_value);
    values.map(|value| value.get_name().to_owned()).collect()
}

fn program() -> PathBuf {
    env!("CARGO_BIN_EXE_ursula-simulate").into()
}

fn from_environment(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

/// Simulates seeds in sequence, and returns those that fail.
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

/// Simulates seeds with these flags until one raises all counters. Each must pass.
fn reach(flags: &str, counters: &[&str]) {
    for seed in 1..=SEEDS_TO_REACH_MAX {
        let output = simulate(flags, seed);
        if counters.iter().all(|counter| has_counted(&output, counter)) {
            println!("`{flags}` needs {seed} seeds to reach {counters:?}");
            return;
        }
    }
    panic!("no seed with `{flags}` reaches {counters:?}");
}

#[test]
#[ignore = "slow"]
fn hides_a_killed_leader_from_clients_and_serves_them_within_four_seconds() {
    reach("--accident failovers", &["failovers"]);
}

#[test]
#[ignore = "slow"]
fn nightly_tokens_flow_while_each_single_fault_lasts() {
    for fault in names::<LastingFault>() {
        reach(&format!("--accident lasting-fault --case {fault}"), &["lasting_faults"]);
    }
}

#[test]
#[ignore = "slow"]
fn a_shared_request_takes_few_syncs_and_frames_and_leadership_settles() {
    reach("--accident shared-requests", &["settled_leaders", "transfers_for_load"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_the_disk_of_a_follower_hangs() {
    reach("--accident follower-disk-hangs", &["service_beside_a_hanging_disk"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_a_reader_catches_up_at_a_replica_that_lags() {
    reach("--load features --faults partition-gateway,slow-link,isolate", &["lagging_feeds"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_a_reader_returns_that_began_at_a_time_which_the_groups_had_not_reached() {
    reach("--load features --faults gateway-clocks-ahead", &["gateways_ahead", "searches_for_sleepers"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_a_search_reads_from_a_follower_that_has_missed_a_trim() {
    reach("--accident lagging-follower", &["pages_before_trims"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_a_feed_resumes_at_a_follower_that_has_missed_a_compaction() {
    reach("--accident lagging-follower --load features,times", &["reads_of_deleted_packs"]);
}

/// About one seed in ten reaches this, when a restart of a node holds up the searches.
#[test]
#[ignore = "slow"]
fn nightly_passes_when_the_low_watermark_moves_during_the_searches_of_a_claim() {
    reach("--accident lagging-follower --load features,times", &["outdated_searches"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_a_group_needs_an_unfit_node_as_its_leader() {
    reach("--accident unfit-survivor", &["unfit_successors"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_only_an_unfit_node_can_follow_a_damaged_leader() {
    reach("--accident damaged-leader", &["unfit_successors"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_a_purge_is_the_first_to_read_damaged_bytes() {
    reach("--load erasures --accident damaged-records", &["damage_in_purges"]);
}

#[test]
#[ignore = "slow"]
fn an_erasure_ends_after_a_node_that_cannot_start_is_replaced() {
    reach("--load erasures --accident lost-log", &["replaced_victims"]);
}

#[test]
#[ignore = "slow"]
fn keeps_streams_with_lifetimes_when_a_leader_has_started_with_a_wrong_clock() {
    for direction in ["ahead", "behind"] {
        reach(&format!("--accident wrong-clock-at-start --case {direction}"), &["starts_with_a_wrong_clock"]);
    }
}

#[test]
#[ignore = "slow"]
fn keeps_deadlines_after_the_clock_of_a_single_server_was_ahead() {
    for change in ["steps", "restarts"] {
        reach(&format!("--accident corrected-clocks --case single-server,ahead,{change}"), &GROUPS_AHEAD);
    }
}

#[test]
#[ignore = "slow"]
fn keeps_deadlines_after_the_clocks_of_all_nodes_were_behind() {
    reach("--accident corrected-clocks --case all-nodes,behind,restarts", &GROUPS_AHEAD);
}

#[test]
#[ignore = "slow"]
fn keeps_deadlines_when_a_node_follows_a_step_of_its_own_clock() {
    reach("--accident corrected-clocks --case one-node,ahead,steps", &["corrected_clocks"]);
}

#[test]
#[ignore = "slow"]
fn restores_chains_of_trimmed_and_deleted_forks() {
    let situations = ["restored_deep_forks", "restored_forks_of_kept_streams", "restored_forks_of_trimmed_forks"];
    reach("--load forks", &situations);
}

#[test]
#[ignore = "slow"]
fn passes_when_an_erasure_follows_a_leader_whose_clock_was_ahead() {
    reach("--load erasures,store --faults clock", &["purges_ahead_of_the_clock"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_a_state_is_read_between_a_replaced_snapshot_and_the_next() {
    reach("--load features,times --faults slow-disk", &["retired_bases"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_a_fork_of_a_trimmed_stream_is_read_before_its_latest_state() {
    reach("--load features,store", &["forks_with_two_states", "earlier_states_of_trimmed_forks"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_records_leave_the_log_during_a_slow_read_by_time() {
    reach("--load times --faults slow-calls", &["offloads_during_searches"]);
}

#[test]
#[ignore = "nightly"]
fn nightly_passes_when_all_disks_hang_for_two_minutes() {
    reach("--accident all-disks-hang", &["recoveries_after_two_minutes"]);
}

#[test]
#[ignore = "nightly"]
fn nightly_passes_when_power_losses_delay_the_start_of_the_load() {
    reach("--load plain --faults power-loss-of-most", &["late_starts"]);
}

#[test]
#[ignore = "slow"]
fn reports_what_the_models_have_checked() {
    reach("--load features", &["selection_events", "states", "claims", "webhooks", "quota_decisions"]);
    reach("--load features", &["usages", "totals_of_traffic", "retention_changes"]);
}

#[test]
#[ignore = "slow"]
fn checks_lines_and_the_leases_of_single_streams() {
    reach("--load features,parallel", &["lines", "late_lines", "sequences", "stream_leases"]);
}

#[test]
#[ignore = "slow"]
fn compares_each_way_to_find_things_with_a_full_scan() {
    let ways = ["attributes", "pages_backwards", "ranges", "live_filters", "searches", "lists", "folders"];
    reach("--load finding", &ways);
}

#[test]
#[ignore = "slow"]
fn checks_erasures_and_subscriptions_through_a_restore() {
    reach("--load erasures,restore", &["erasures", "undeletes", "former_offsets", "restored_subscriptions"]);
}

#[test]
#[ignore = "slow"]
fn moves_to_other_groups_with_erasures_between_the_passes() {
    reach("--profile moves", &["moves", "scrubbed_copies"]);
}

#[test]
#[ignore = "nightly"]
fn nightly_finishes_a_move_that_was_killed_in_its_last_step_although_streams_expire() {
    reach("--profile moves", &["restores_ended_later", "restores_repeated_after_expiry"]);
}

#[test]
#[ignore = "slow"]
fn passes_when_zones_lose_their_power_and_their_network() {
    reach("--load zones", &["zones_without_power", "zones_without_network"]);
}

#[test]
#[ignore = "slow"]
fn erasures_end_although_sectors_are_unreadable() {
    reach("--load erasures --faults unreadable-sectors,kill", &["unreadable_sectors", "erasures"]);
}

#[test]
#[ignore = "slow"]
fn reads_old_chats_while_their_objects_are_merged() {
    reach("--load chats,upgrade", &["gets_for_readers", "objects_given_references"]);
}

#[test]
#[ignore = "slow"]
fn finds_persons_in_compressed_blocks_until_they_are_erased() {
    reach("--load erasures,store --faults kill", &["erased_from_compressed_blocks"]);
}

#[test]
#[ignore = "slow"]
fn checks_each_change_of_timers_and_fires_them_from_tables() {
    let changes = ["cancelled_timers", "renewed_timers", "replayed_timer_changes", "stale_timer_changes"];
    let effects = ["fired_idle_timers", "closes_by_timers", "waits_for_timers", "timers_from_tables"];
    reach("--load timers", &[changes, effects].concat());
}

#[test]
#[ignore = "slow"]
fn checks_timers_through_an_upgrade_and_a_restore() {
    reach("--load timers,restore,upgrade", &["fired_timers", "restored_timers"]);
}

#[test]
#[ignore = "slow"]
fn fires_a_restored_idle_timer_although_the_lost_cluster_was_ahead() {
    reach("--load timers,restore --faults jump-isolated-clocks", &["restored_timers", "fired_idle_timers"]);
}

#[test]
#[ignore = "slow"]
fn restarts_the_idle_time_of_restored_timers() {
    reach("--load timers,restore", &["restored_timers", "fired_idle_timers"]);
}

#[test]
#[ignore = "slow"]
fn marks_only_the_dead_run_when_gateways_return_long_after_the_nodes() {
    reach("--accident outage --case late-gateways", &["outages_survived"]);
}

#[test]
#[ignore = "nightly"]
fn nightly_marks_only_the_dead_run_after_each_kind_of_outage() {
    for outage in names::<Outage>() {
        reach(&format!("--accident outage --load timers --case {outage}"), &["outages_survived"]);
    }
}

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    choice: Choice,
}

#[test]
fn seeds_take_the_profiles_in_turn() {
    let plan = |seed, flags: &[&str]| {
        let choice = Flags::parse_from([&[""], flags].concat()).choice;
        format!("{:?}", Plan::new(seed, &choice))
    };

    let profiles = names::<Profile>();
    for (seed, profile) in (0..100).zip(profiles.iter().cycle()) {
        assert_eq!(plan(seed, &[]), plan(seed, &["--profile", profile]));
    }
    assert_ne!(plan(0, &[]), plan(0, &["--profile", "features"]));
}

#[test]
#[ignore = "slow"]
fn a_seed_determines_the_simulation() {
    let mut traces = BTreeSet::new();
    // With one seed for all, `plain` could draw a restore, and be the same as that profile.
    for (seed, profile) in (2..).zip(["plain", "restore", "features", "erasures"]) {
        let trace = || simulate(&format!("--trace --profile {profile}"), seed);
        let first = trace();

        assert_eq!(first, trace());
        let (_, fingerprint) = first.split_once("fingerprint").expect("a fingerprint");
        assert!(traces.insert(fingerprint.to_owned()), "{profile} has the trace of another profile");
    }
}

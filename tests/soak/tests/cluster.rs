//! Soak runs with three nodes and two gateways. They run in turn, because each needs the whole machine.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use ursula_soak::{FeatureOptions, Kind, LoadOptions, Program, RunOptions, TimerOptions, run};
use ursula_test_s3::S3;
use ursula_tests::{Options, TypeScriptClient, old_release, program};

/// Appends stop when less than half of it is free.
const DISK_BYTES: u64 = 2 << 30;

fn options(kinds: &[Kind], faults: usize, appends: u64) -> RunOptions {
    let gateway_flags = ["--long-poll-timeout-ms", "1000"].map(str::to_owned).into();
    let features = Some(FeatureOptions { calm: Duration::ZERO, steady_clocks: true, small_windows: false });
    RunOptions {
        cluster: Options {
            gateway_flags,
            gateway_settings: "scan_bytes_max = 8192\n".to_owned(),
            ..Options::default()
        },
        with_store: false,
        load: LoadOptions {
            slots: 60,
            writers: 24,
            followers: 20,
            records_max: 2000,
            seekers: 1,
            parallel: true,
            features,
            timers: Some(TimerOptions::default()),
            ..LoadOptions::default()
        },
        kinds: kinds.to_vec(),
        fatal: false,
        hang_max: Duration::from_secs(5),
        appends,
        faults,
        time: Duration::from_secs(20 * 60),
        program: None,
        logs: Some(Path::new(env!("CARGO_TARGET_TMPDIR")).join("soak")),
    }
}

fn good(options: RunOptions) {
    let lock = File::create(Path::new(env!("CARGO_TARGET_TMPDIR")).join("cluster.lock")).expect("a lock file");
    lock.lock().expect("the lock of the clusters");
    let has_timers = options.load.timers.is_some();
    let mut told = String::new();
    let report = run(options, &mut |line| told += &format!("{line}\n")).expect("it runs");
    assert!(report.good, "{told}{}", report.text());
    assert!(!has_timers || report.text().contains("fired_timers"), "no timer has fired: {}", report.text());
}

#[test]
#[ignore = "nightly"]
fn nightly_keeps_everything_after_all_processes_are_killed() {
    good(options(&[Kind::KillAll], 5, 5000));
}

#[test]
#[ignore = "nightly"]
fn nightly_keeps_everything_after_leaders_are_killed() {
    good(options(&[Kind::KillLeader], 10, 5000));
}

#[test]
#[ignore = "nightly"]
fn nightly_switches_to_tls_between_processes_and_back_without_a_failed_append() {
    good(options(&[Kind::SwitchTls], 1, 5000));
}

#[test]
#[ignore = "nightly"]
fn nightly_upgrades_from_the_last_release_and_back_without_a_failed_append() {
    let earlier = Some(old_release(None));
    let (s3, options) = (S3::start(), options(&[Kind::Upgrade], 1, 5000));
    // The level of the last release keeps the way back open.
    let flags = ["--feature-level-max", "4", "--offload-interval-ms", "1000", "--checkpoint-bytes", "262144"];
    let node_flags = [s3.flags("upgrade"), flags.map(str::to_owned).into()].concat();
    let cluster = Options { earlier, node_flags, node_env: S3::env(), ..options.cluster.clone() };
    good(RunOptions { cluster, load: LoadOptions { rate: Some(200.0), ..options.load.clone() }, ..options });
}

#[test]
#[ignore = "slow"]
fn survives_each_kind_of_fault() {
    // These are for `just soak`, or have a test of their own.
    let long = [Kind::DiskHang, Kind::DisksHang, Kind::OlderCopies, Kind::SwitchTls, Kind::Upgrade];
    let kinds: Vec<Kind> = Kind::ALL.into_iter().filter(|kind| !long.contains(kind)).collect();
    let options = options(&kinds, kinds.len(), 5000);
    // Without the right to mount, faults of disks are left out and others occur twice.
    let disk_bytes = ursula_tests::Disk::mount(64 << 20).ok().map(|_| DISK_BYTES);
    let cluster = Options { disk_bytes, ..options.cluster.clone() };
    let load = LoadOptions { chats: true, ..options.load.clone() };
    good(RunOptions { cluster, with_store: true, load, ..options });
}

#[test]
#[ignore = "nightly"]
fn nightly_one_durable_process_keeps_everything() {
    let options = options(&[Kind::KillGateway, Kind::RollingRestart], 10, 5000);
    good(RunOptions { cluster: Options { nodes: 0, gateways: 1, ..options.cluster.clone() }, ..options });
}

/// A program of a client library writes and follows streams while leaders, gateways and the whole cluster are killed,
/// frozen and disconnected.
fn serves(command: String) {
    let kinds = [
        [Kind::KillLeader, Kind::FreezeLeader, Kind::Partition, Kind::ResetConnections],
        [Kind::KillGateway, Kind::FreezeGateway, Kind::CutGateway, Kind::RollingRestart],
        [Kind::KillAll, Kind::FreezeAll, Kind::PartitionAll, Kind::KillNodes],
    ];
    let options = options(&kinds.concat(), kinds.concat().len(), 0);
    // The load of the soak test only shows when the cluster has recovered.
    let load = LoadOptions {
        slots: 8,
        writers: 4,
        followers: 2,
        auditors: 0,
        lives: 0,
        seekers: 0,
        features: None,
        timers: None,
        ..options.load.clone()
    };
    good(RunOptions { load, program: Some(Program { command, messages: 200_000 }), ..options });
}

#[test]
#[ignore = "nightly"]
fn nightly_the_rust_client_loses_nothing() {
    serves(program("examples/soak").display().to_string());
}

#[test]
#[ignore = "nightly"]
fn nightly_the_python_client_loses_nothing() {
    serves(format!("python3 -B {}/../../clients/python/soak.py", env!("CARGO_MANIFEST_DIR")));
}

#[test]
#[ignore = "nightly"]
fn nightly_the_typescript_client_loses_nothing_in_node_and_a_browser() {
    let client = TypeScriptClient::install();
    client.npm(&["run", "build:tests"]);
    let script = client.folder().join("target/soak.js");
    for flag in ["", " --browser"] {
        serves(format!("node {}{flag}", script.display()));
    }
}

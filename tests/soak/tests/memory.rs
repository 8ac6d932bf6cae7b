//! Soak runs against servers in memory: no violations in healthy runs, and violations when a server loses its memory.

use std::time::Duration;

use ursula_soak::{Kind, LoadOptions, RunOptions, run};
use ursula_tests::Options;

fn options(nodes: u32, kinds: &[Kind]) -> RunOptions {
    let gateway_flags = ["--long-poll-timeout-ms", "500"].map(str::to_owned).into();
    RunOptions {
        cluster: Options { nodes, gateways: nodes.max(1), durable: false, gateway_flags, ..Options::default() },
        with_store: false,
        load: LoadOptions {
            slots: 20,
            writers: 8,
            followers: 8,
            auditors: 1,
            lives: 2,
            seekers: 1,
            // Streams are replaced while the test runs.
            records_max: 50,
            ..LoadOptions::default()
        },
        kinds: kinds.to_vec(),
        fatal: false,
        hang_max: Duration::from_secs(5),
        appends: 500,
        faults: kinds.len(),
        time: Duration::from_secs(120),
        program: None,
        logs: None,
    }
}

#[test]
#[ignore = "slow"]
fn reports_nothing_for_one_process() {
    let mut told = String::new();
    let report = run(options(0, &[]), &mut |line| told += &format!("{line}\n")).expect("it runs");
    assert!(report.good, "{told}{}", report.text());
    assert!(report.json()["counts"]["streams_read_whole"].as_u64() > Some(20), "streams have their end too");
    assert!(report.json()["counts"]["searches"].as_u64() > Some(0), "{}", report.text());
}

#[test]
#[ignore = "slow"]
fn reports_nothing_for_one_process_whose_clock_jumps() {
    let mut told = String::new();
    let mut options = options(0, &[Kind::ClockJump]);
    // With nodes, this seed would choose the clock of the leader.
    options.load.seed = 2;
    let report = run(options, &mut |line| told += &format!("{line}\n")).expect("it runs");
    assert!(report.good, "{told}{}", report.text());
    assert_eq!(report.gaps(Kind::ClockJump).len(), 1);
}

#[test]
#[ignore = "slow"]
fn reports_nothing_for_two_tiers_with_faults() {
    let kinds = [Kind::PartitionOut, Kind::CutGateway, Kind::ResetConnections, Kind::FreezeNode];
    let mut told = String::new();
    let report = run(options(1, &kinds), &mut |line| told += &format!("{line}\n")).expect("it runs");
    assert!(report.good, "{told}{}", report.text());
    for kind in kinds {
        assert_eq!(report.gaps(kind).len(), 1, "{}", kind.name());
    }
}

#[test]
#[ignore = "nightly"]
fn nightly_reports_a_server_that_loses_its_memory() {
    let kinds = [Kind::KillNode];
    // Writers can be stopped by the loss, so their appends may never be enough.
    let options = RunOptions { fatal: true, time: Duration::from_secs(20), ..options(1, &kinds) };
    let report = run(options, &mut |_| ()).expect("it runs");
    assert!(!report.good, "it was in memory: {}", report.text());
    assert!(report.json()["violations"]["vanished"].as_u64() > Some(0), "{}", report.text());
}

//! The load against a correct server behind a proxy that falsifies responses.

mod falsifier;

use falsifier::{Falsification, start_falsifier};
use ursula_tests::Server;

use super::*;

/// The appends that a run without violations needs to be valid.
const APPENDS_MAX: u64 = 3000;
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// Runs the load through a falsifying proxy and returns the first violation.
fn found(falsification: Falsification) -> Option<ViolationKind> {
    let server = Server::tiers();
    let gateways = Arc::new(Gateways::over_tcp());
    gateways.set(vec![Some(start_falsifier(&server, falsification))]);
    let options = LoadOptions {
        slots: 6,
        writers: 6,
        followers: 0,
        auditors: 2,
        lives: 1,
        keepers: 0,
        records_max: 40,
        ..LoadOptions::default()
    };
    let load = Load::start(options, gateways).expect("it starts");
    let shared = load.shared.clone();
    let acked = || shared.counters.acked.load(Ordering::Relaxed);
    while shared.findings.after(0).is_empty() && acked() < APPENDS_MAX {
        std::thread::sleep(LOOK_EVERY);
    }
    load.finish();
    shared.findings.after(0).first().map(|violation| violation.kind)
}

#[track_caller]
fn assert_found(falsification: Falsification, kinds: &[ViolationKind]) {
    let kind = found(falsification);
    assert!(kind.is_some_and(|kind| kinds.contains(&kind)), "{falsification:?} was found as {kind:?}");
}

#[test]
#[ignore = "slow"]
fn reports_nothing_for_a_correct_server() {
    assert_eq!(found(Falsification::Never), None);
}

#[test]
fn reports_a_lost_append() {
    // Another append gets the same offset. The order of acknowledgements decides whether both begin there or overlap.
    assert_found(Falsification::Forget, &[ViolationKind::Lost, ViolationKind::Stale, ViolationKind::Gap]);
}

#[test]
fn reports_a_duplicate_append() {
    // Noticed by a reader, or by the writer whose record has another offset than acknowledged.
    assert_found(Falsification::Double, &[ViolationKind::Twice]);
}

#[test]
fn reports_an_append_that_was_refused_but_applied() {
    assert_found(Falsification::Refuse, &[ViolationKind::Twice]);
}

#[test]
fn reports_stale_tails() {
    assert_found(Falsification::OldTails, &[ViolationKind::Stale]);
}

#[test]
fn reports_a_missing_record() {
    assert_found(Falsification::Omit, &[ViolationKind::Lost, ViolationKind::RolledBack]);
}

#[test]
fn reports_reordered_records() {
    assert_found(Falsification::Swap, &[ViolationKind::Reordered]);
}

#[test]
fn reports_truncated_pages() {
    assert_found(Falsification::Cut, &[ViolationKind::Gap]);
}

#[test]
fn reports_ignored_deletes() {
    assert_found(Falsification::Keep, &[ViolationKind::Vanished]);
}

#[test]
fn reports_ignored_closes() {
    assert_found(
        Falsification::LeaveOpen,
        &[ViolationKind::AfterClose, ViolationKind::Stale, ViolationKind::Unexpected],
    );
}

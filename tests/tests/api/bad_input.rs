//! Malformed and rejected requests with their exact responses. None may change state, crash the server, or break the
//! next request on its connection if HTTP allows one.
//!
//! The rows define the expected behaviour.

mod appends;
mod bodies;
mod conflicts;
mod creates;
mod finding;
mod folds;
mod framing;
mod methods;
mod oversized;
mod paths;
mod reads;
mod row;
mod run;
mod snapshots;
mod subscriptions;
mod timers;
mod world;

use std::collections::BTreeSet;
use std::io::Write;

use row::Row;
use tempfile::NamedTempFile;
use ursula_tests::Server;

/// Guards against lost rows.
const ROWS_MIN: usize = 600;

/// Short for rows in which a client stops sending, but long enough for the largest body on a busy machine.
const TIMEOUTS: &str = "header_timeout_ms = 2000\nbody_timeout_ms = 2000\n";

/// Codes that no row can cause: they need 10 PB in a stream, 100 folds, retention, an object store, a fault between the tiers, a
/// concurrent request, a node of an older version, the token of a claim, a setting, or an operator. The codes of tokens have their own
/// table in `gateway/src/http/access/tests.rs`.
const OUT_OF_REACH: [&str; 32] = [
    // It needs an erasure that has failed: see `subscriptions/dead_letters.rs`.
    "ERASURE_UNFINISHED",
    "FENCED",
    "INVALID_OFFSET",
    "bucket_busy",
    "bucket_exists",
    "cluster_refused",
    "disk_full",
    // Like `invalid_line`.
    "earlier_line_failed",
    "history_damaged",
    "https_required",
    // Only a line has it, in a response with the status 200: see `many_appends.rs`.
    "invalid_line",
    // OTLP has errors of another form: see `otlp.rs`.
    "invalid_otlp",
    "malformed_message",
    "memory_full",
    "not_leader",
    "offset_gone",
    "origin_not_allowed",
    "outcome_unknown",
    "overloaded",
    "quota_pending",
    "restoring",
    "result_forgotten",
    "snapshot_incomplete",
    "state_pending",
    "store_away",
    "stream_full",
    "too_many_folds",
    "too_many_producers",
    "unavailable",
    "unsupported_content_type",
    "upgrade_pending",
    "writes_stopped",
];

fn table() -> Vec<Row> {
    let topics = [
        paths::rows(),
        methods::rows(),
        reads::rows(),
        finding::rows(),
        appends::rows(),
        creates::rows(),
        conflicts::rows(),
        snapshots::rows(),
        folds::rows(),
        subscriptions::rows(),
        timers::rows(),
        bodies::rows(),
        framing::rows(),
        oversized::rows(),
    ];
    topics.into_iter().flatten().collect()
}

/// Sends all rows, and returns their number.
fn answers(server: &Server) -> usize {
    let rows = table();
    let mut http = server.connect();
    world::build(&mut http);
    let failures = run::run(server, &rows);
    for process in run::processes(server) {
        assert!(!process.output().contains("panicked"), "a panic:\n{}", process.output());
    }
    assert!(failures.is_empty(), "{} of {} rows:\n{}", failures.len(), rows.len(), failures.join("\n"));
    world::check_hidden_state(&mut server.connect());
    rows.len()
}

fn settings(prefix: &str) -> NamedTempFile {
    let mut file = NamedTempFile::new().expect("a file");
    file.write_all(format!("{prefix}{TIMEOUTS}").as_bytes()).expect("settings are written");
    file
}

fn path(file: &NamedTempFile) -> &str {
    file.path().to_str().expect("the path of a temporary file is UTF-8")
}

#[test]
#[ignore = "nightly"]
fn nightly_one_process() {
    let file = settings("[gateway]\n");
    println!(
        "{} rows",
        answers(&Server::dev_on_disk(&["--allowed-origin=*", "--allowed-host=*", "--config", path(&file)]))
    );
}

#[test]
#[ignore = "slow"]
fn one_process_with_tls() {
    let file = settings("[gateway]\n");
    println!(
        "{} rows",
        answers(&Server::dev_on_disk(&["--tls", "--allowed-origin=*", "--allowed-host=*", "--config", path(&file)]))
    );
}

#[test]
#[ignore = "slow"]
fn two_processes() {
    let file = settings("");
    println!(
        "{} rows",
        answers(&Server::tiers_on_disk(&["--allowed-origin=*", "--allowed-host=*", "--config", path(&file)]))
    );
}

#[test]
fn the_table_covers_all_documented_codes() {
    let rows = table();
    println!("{} rows", rows.len());
    assert!(rows.len() >= ROWS_MIN, "{} rows", rows.len());
    let mut names = BTreeSet::new();
    let twice: Vec<&str> = rows.iter().map(|row| row.what.as_str()).filter(|what| !names.insert(*what)).collect();
    assert!(twice.is_empty(), "more than one row is called {twice:?}");

    let document = include_str!("../../../docs/reference/errors.md");
    let code = |line: &'static str| line.strip_prefix("| `")?.split('`').next();
    let documented: BTreeSet<&str> = document.lines().filter_map(code).collect();
    let reached: BTreeSet<&str> = rows.iter().map(|row| row.code).filter(|code| *code != row::NO_CODE).collect();
    let missing: Vec<_> = documented
        .difference(&reached)
        .filter(|code| !OUT_OF_REACH.contains(code) && !code.starts_with("token_") && **code != "forbidden")
        .collect();
    assert!(missing.is_empty(), "no row for {missing:?}");
    let unknown: Vec<_> = reached.difference(&documented).collect();
    assert!(unknown.is_empty(), "not in docs/reference/errors.md: {unknown:?}");
}

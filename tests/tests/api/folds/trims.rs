//! States of streams that lose their beginning: complete wherever the server could publish one, and marked otherwise.

use serde_json::json;
use ursula_tests::{Server, eventually};

use super::publishing::await_snapshot;
use super::{JSON, add, push, state};

/// The state of a stream, and its start if it is incomplete.
#[track_caller]
fn read(server: &Server, name: &str, query: &str) -> (String, Option<String>) {
    let response = state(server, &format!("/default/__ds/state/{name}?partial=true&{query}"));
    let start = response.header("stream-fold-start").map(str::to_owned);
    let error = response.header("stream-fold-error");
    assert_eq!(error.map(|error| error.starts_with("incomplete: ")), start.as_ref().map(|_| true), "{error:?}");
    (response.text(), start)
}

fn complete(state: &str) -> (String, Option<String>) {
    (state.to_owned(), None)
}

#[track_caller]
fn trim(server: &Server, name: &str, before: &str) {
    let response = server.request("DELETE", &format!("/default/{name}?before={before}"), &[], "");
    assert_eq!(response.status, 204, "{}", response.text());
}

#[track_caller]
fn fork(server: &Server, name: &str, source: &str, headers: &[(&str, &str)]) {
    let source = format!("/default/{source}");
    let headers = [&[("Stream-Forked-From", &*source)], headers].concat();
    assert_eq!(server.request("PUT", &format!("/default/{name}"), &headers, "").status, 201);
}

#[test]
fn states_stay_complete_through_trims_and_forks() {
    let server = Server::tiers();
    let mut http = server.connect();
    push(&server, "sum", "", "sum");
    let first = add(&mut http, "PUT", "/default/a", &json!([1, 2]));
    let second = add(&mut http, "POST", "/default/a", &json!([4]));
    add(&mut http, "POST", "/default/a", &json!([8]));
    trim(&server, "a", &first);
    fork(&server, "b", "a", &[]);
    fork(&server, "early", "a", &[("Stream-Fork-Offset", &second)]);
    fork(&server, "c", "b", &[]);
    // The forks must not depend on the snapshot that their source has now.
    let end = add(&mut http, "POST", "/default/a", &json!([16]));
    trim(&server, "a", &end);
    assert_eq!(server.request("DELETE", "/default/b", &[], "").status, 204);
    add(&mut http, "POST", "/default/c", &json!([32]));

    // This gateway has nothing in its cache.
    let other = server.another_gateway_with(&[]);
    assert_eq!(["a", "early", "c"].map(|name| read(&other, name, "")), ["31", "7", "47"].map(complete));
    assert_eq!(read(&other, "c", &format!("offset={first}")), complete("3"));
    assert_eq!(read(&other, "a", "at=2126-01-01T00:00:00Z"), complete("31"));
    for gone in [format!("offset={second}"), "at=2000-01-01T00:00:00Z".to_owned()] {
        assert!(other.request("GET", &format!("/default/a/state?{gone}"), &[], "").has_code("offset_gone"), "{gone}");
    }
}

#[test]
fn a_trim_knows_the_fold_that_another_gateway_has_just_stored() {
    let server = Server::tiers();
    let other = server.another_gateway_with(&[]);
    let end = add(&mut other.connect(), "PUT", "/default/a", &json!([1, 2]));
    assert_eq!(other.request("GET", "/default/a/state", &[], "").status, 404, "remembers that there is no fold");
    push(&server, "sum", "", "sum");
    trim(&other, "a", &end);
    assert_eq!(read(&server, "a", ""), complete("3"));
}

#[test]
fn a_state_that_lacks_events_says_so_for_good() {
    let server = Server::tiers();
    let mut http = server.connect();
    let first = add(&mut http, "PUT", "/default/late", &json!([1]));
    let second = add(&mut http, "POST", "/default/late", &json!([2]));
    trim(&server, "late", &first);
    push(&server, "sum", "", "sum");
    add(&mut http, "POST", "/default/late", &json!([4]));
    trim(&server, "late", &second);
    fork(&server, "fork", "late", &[]);

    let own = add(&mut http, "PUT", "/default/own", &json!([1]));
    let checkpoint = [("Content-Type", "application/json; fold=\"balance\"")];
    assert_eq!(http.request("PUT", &format!("/default/own/snapshot/{own}"), &checkpoint, "100").status, 201);
    add(&mut http, "POST", "/default/own", &json!([2]));
    trim(&server, "own", &format!("{own}&lose-state=true"));

    let other = server.another_gateway_with(&[]);
    for name in ["late", "fork"] {
        assert_eq!(read(&other, name, ""), ("6".to_owned(), Some(first.clone())), "{name}");
    }
    assert_eq!(read(&other, "own", ""), ("2".to_owned(), Some(own)));
    assert_eq!(other.request("GET", "/default/own/snapshot", &[], "").text(), "100");
}

#[test]
#[ignore = "slow"]
fn a_state_is_published_before_a_retention_removes_its_events() {
    let server = Server::tiers();
    push(&server, "count", "", "count");
    let events = json!(vec![1; 20]);
    assert_eq!(
        server.request("PUT", "/default/a", &[JSON, ("Stream-Retention-Max-Bytes", "64")], events.to_string()).status,
        201
    );
    await_snapshot(&server, "/default/a", None);
    assert!(!server.gateway().output().contains("a lane was lost"), "the node accepts every op of the publisher");
    for _ in 0..2 {
        add(&mut server.connect(), "POST", "/default/a", &events);
    }
    eventually("a trim", || server.request("HEAD", "/default/a", &[], "").header("stream-earliest-offset").map(drop));
    assert_eq!(read(&server.another_gateway_with(&[]), "a", ""), complete("60"));
}

#[test]
#[ignore = "slow"]
fn a_state_before_the_newest_snapshot_begins_with_the_replaced_one() {
    let (folder, path) = (tempfile::tempdir().expect("a folder"), "/default/a");
    let start = |offload_ms: u64| {
        let file = folder.path().join("dev.toml");
        let settings =
            format!("[gateway]\nfold_snapshot_after_bytes = 10\n[node]\noffload_interval_ms = {offload_ms}\n");
        std::fs::write(&file, settings).expect("a file");
        let [file, data] = [file, folder.path().join("data")].map(|path| path.display().to_string());
        Server::dev_with(&["--config", &file, "--data-dir", &data])
    };
    let server = start(50);
    push(&server, "sum", "", "sum");
    let retention = [JSON, ("Stream-Retention-Snapshot", "true")];
    assert_eq!(server.request("PUT", path, &retention, "[1,1,1,1,1,1]").status, 201);
    eventually("a trim", || server.request("HEAD", path, &[], "").header("stream-earliest-offset").map(drop));
    server.gateway().kill();

    // Without an offload, the stream is not trimmed at the second snapshot.
    let server = start(3_600_000);
    let between = add(&mut server.connect(), "POST", path, &json!([2]));
    add(&mut server.connect(), "POST", path, &json!([4, 4, 4, 4, 4, 4]));
    await_snapshot(&server, path, Some(&between));
    server.gateway().kill();

    // This process has nothing in its cache.
    let (server, at_between) = (start(3_600_000), format!("offset={between}"));
    fork(&server, "early", "a", &[("Stream-Fork-Offset", &between)]);
    fork(&server, "late", "a", &[]);
    assert_eq!(read(&server, "a", &at_between), complete("8"));

    // Another version gets the whole old state, and not its own state of the remaining events.
    push(&server, "sum", "", "count");
    let old = state(&server, &format!("{path}/state?partial=true&{at_between}"));
    assert_eq!((&*old.text(), old.header("stream-fold-start")), ("6", None));
    push(&server, "sum", "", "sum");

    // The forks depend neither on their source, nor on its cached states.
    assert_eq!(server.request("DELETE", path, &[], "").status, 204);
    server.gateway().kill();
    let server = start(3_600_000);
    assert_eq!(["early", "late"].map(|name| read(&server, name, "")), ["8", "32"].map(complete));
    assert_eq!(read(&server, "late", &at_between), complete("8"));
}

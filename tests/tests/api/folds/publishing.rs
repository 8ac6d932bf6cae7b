//! States as snapshots: one gateway publishes them, another one takes over, and trimmed streams continue from them.

use serde_json::json;
use tempfile::TempDir;
use ursula_tests::{Server, eventually};

use super::{JSON, add, push, state, value};

/// Waits until a stream has a snapshot after this offset, and returns its offset.
#[track_caller]
pub(super) fn await_snapshot(server: &Server, path: &str, after: Option<&str>) -> String {
    eventually("a published state", || {
        let head = server.request("HEAD", path, &[], "");
        head.header("stream-snapshot-offset").filter(|at| after.is_none_or(|after| *at > after)).map(str::to_owned)
    })
}

/// A file with settings of a gateway that publishes early.
pub(super) fn eager() -> (TempDir, String) {
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("gateway.toml");
    std::fs::write(&file, "fold_snapshot_after_bytes = 10\n").expect("a file");
    let file = file.to_str().expect("text").to_owned();
    (folder, file)
}

#[test]
#[ignore = "slow"]
fn another_gateway_continues_to_publish() {
    let (_folder, file) = eager();
    let first = Server::tiers_with(&["--config", &file], &[]);
    let second = first.another_gateway_with(&["--config", &file]);
    push(&first, "count", "", "count");
    let path = "/v1/stream/counted";
    let retention = [JSON, ("Stream-Retention-Snapshot", "true")];
    assert_eq!(first.request("PUT", path, &retention, "[1,2,3,4,5,6,7,8,9,10]").status, 201);
    let at = await_snapshot(&second, path, None);
    let snapshot = second.request("GET", &format!("{path}/snapshot"), &[], "");
    assert_eq!(value(&snapshot), json!(10));
    assert!(snapshot.header("content-type").is_some_and(|kind| kind.starts_with("application/json; fold=")));
    let published = |server: &Server| server.gateway_metrics().value("ursula_gateway_fold_snapshots_total") > 0.0;
    eventually("a gateway to count the snapshot", || (published(&first) || published(&second)).then_some(()));
    let (publisher, other) = if published(&first) { (&first, &second) } else { (&second, &first) };
    assert!(!published(other), "one gateway publishes");

    publisher.gateway().kill();
    add(&mut other.connect(), "POST", path, &json!([1, 2, 3, 4, 5, 6, 7, 8, 9, 10]));
    await_snapshot(other, path, Some(&at));
    // The events of the first snapshot are gone, and its state is not.
    let head = other.request("HEAD", path, &[], "");
    assert!(head.header("stream-earliest-offset").is_some());
    assert_eq!(value(&state(other, &format!("{path}/state"))), json!(20));
}

#[test]
#[ignore = "slow"]
fn snapshots_of_clients_stay() {
    let (_folder, file) = eager();
    let server = Server::tiers_with(&["--config", &file], &[]);
    let mut http = server.connect();
    push(&server, "count", "", "count");
    let own = add(&mut http, "PUT", "/v1/stream/own", &json!([1]));
    let published = http.request("PUT", &format!("/v1/stream/own/snapshot/{own}"), &[JSON], "{\"by\":\"a client\"}");
    assert_eq!(published.status, 201, "{}", published.text());
    for path in ["/v1/stream/own", "/v1/stream/other"] {
        let method = if path.ends_with("own") { "POST" } else { "PUT" };
        add(&mut http, method, path, &json!([1, 2, 3, 4, 5, 6, 7, 8, 9, 10]));
    }
    // Both are looked at in the same search.
    await_snapshot(&server, "/v1/stream/other", None);
    let kept = server.request("GET", "/v1/stream/own/snapshot", &[], "");
    assert_eq!(kept.text(), "{\"by\":\"a client\"}");
}

/// A version that cannot load the state of the old one keeps that, if the beginning of the stream is gone.
#[test]
#[ignore = "slow"]
fn a_new_version_needs_the_history_or_the_old_state() {
    let (_folder, file) = eager();
    let server = Server::tiers_with(&["--config", &file], &[]);
    let mut http = server.connect();
    push(&server, "fold", "", "latest by /id");
    let events = json!([{ "id": "a", "n": 1 }, { "id": "b", "n": 2 }]);
    let (whole, trimmed) = ("/v1/stream/whole", "/v1/stream/trimmed");
    add(&mut http, "PUT", whole, &events);
    let retention = [JSON, ("Stream-Retention-Snapshot", "true")];
    assert_eq!(server.request("PUT", trimmed, &retention, events.to_string()).status, 201);
    let at = await_snapshot(&server, trimmed, None);
    add(&mut http, "POST", trimmed, &json!({ "id": "c", "n": 3 }));

    push(&server, "fold", "", "text /id");
    assert_eq!(state(&server, &format!("{whole}/state")).text(), "ab", "folded from the beginning");
    assert!(server.request("GET", &format!("{trimmed}/state"), &[], "").has_code("state_incomplete"));
    let old = state(&server, &format!("{trimmed}/state?partial=true"));
    assert_eq!(value(&old), json!({ "a": { "id": "a", "n": 1 }, "b": { "id": "b", "n": 2 } }));
    assert_eq!((old.header("stream-next-offset"), old.header("stream-up-to-date")), (Some(&*at), None));
    assert_eq!(old.header("stream-fold-version"), None);
    assert!(old.header("stream-fold-error").is_some_and(|problem| problem.starts_with("invalid_state: ")), "{old:?}");
    // What the old version needs is still there.
    push(&server, "fold", "", "latest by /id");
    assert_eq!(value(&state(&server, &format!("{trimmed}/state")))["c"], json!({ "id": "c", "n": 3 }));
}

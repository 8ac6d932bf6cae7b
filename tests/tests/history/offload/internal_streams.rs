//! The object store loses the records of all internal streams. Each feature says so, and works again.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tempfile::TempDir;
use ursula_tests::{Response, Server, eventually, run};

const JSON: (&str, &str) = ("Content-Type", "application/json");
const KEYS: &str = "/default/__ds/jwks.json";
const FOLD: &str = "/default/__ds/folds/events?prefix=jobs/";

/// Only a server that may send webhooks has keys. These tests send none.
fn start(data: &Path) -> Server {
    let config = data.with_extension("toml");
    fs::write(&config, "[gateway]\nwebhook_loopback = true\n").expect("settings");
    let [data, config] = [data, &config].map(|path| path.to_str().expect("text"));
    Server::dev_with(&["--config", config, "--data-dir", data, "--store", "local"])
}

#[track_caller]
fn send(server: &Server, method: &str, path: &str, body: &str, status: u16) -> Response {
    let response = server.request(method, path, &[JSON], body);
    assert_eq!(response.status, status, "{method} {path}: {}", response.text());
    response
}

fn get(server: &Server, path: &str) -> Value {
    serde_json::from_slice(&send(server, "GET", path, "", 200).body).expect("JSON")
}

fn subscribe(server: &Server, id: &str) {
    let config = json!({ "type": "pull-wake", "pattern": "jobs/*", "wake_stream": format!("wakes/{id}") });
    send(server, "PUT", &format!("/default/wakes/{id}"), "", 201);
    send(server, "PUT", &format!("/default/__ds/subscriptions/{id}"), &config.to_string(), 201);
}

/// The data directory of a server with keys, a fold and the subscription `old`, and the keys. It is restored, so that only its
/// store has the records.
fn restored_directory(folder: &TempDir) -> (PathBuf, Value) {
    let (old, new) = (folder.path().join("old"), folder.path().join("new"));
    let server = start(&old);
    let keys = get(&server, KEYS);
    send(&server, "PUT", FOLD, "count", 201);
    subscribe(&server, "old");
    server.gateway().terminate();
    assert!(server.gateway().wait().success());

    let from = format!("file://{}/store", old.display());
    let output = run("ursula", &["restore", "--from", &from, "--to-data-dir", new.to_str().expect("text")], &[]);
    assert!(output.status.success(), "{output:?}");
    (new, keys)
}

/// Deletes the packs with records. A restore stores them first, and the metadata after them.
fn lose_records(data: &Path) {
    for group in fs::read_dir(data.join("store/packs")).expect("packs").flatten() {
        let mut packs: Vec<_> = fs::read_dir(group.path()).expect("a group").flatten().map(|it| it.path()).collect();
        packs.sort();
        if group.file_name() != "00000000" && packs.len() > 1 {
            fs::remove_file(&packs[0]).expect("deleted");
        }
    }
}

#[track_caller]
fn assert_lost(response: &Response, remedy: &str) {
    assert!(response.has_code("history_damaged") && response.text().contains(remedy), "{}", response.text());
    assert_eq!(response.header("stream-next-offset"), None, "it would be an offset of the internal stream");
}

#[test]
#[ignore = "slow"]
fn each_feature_reports_its_loss_and_works_again() {
    let folder = tempfile::tempdir().expect("a folder");
    let (data, old_keys) = restored_directory(&folder);
    lose_records(&data);
    let server = start(&data);

    // The keys and the lease start again by themselves.
    assert_ne!(get(&server, KEYS), old_keys);
    subscribe(&server, "new");
    send(&server, "PUT", "/default/jobs/1", "[1,2]", 201);
    eventually("a wake", || (get(&server, "/default/wakes/new") != json!([])).then_some(()));
    for stream in ["webhook-keys", "waker"] {
        let line = server.gateway().line_with(&format!("~ds/{stream}/"));
        assert!(line.contains("ERROR") && line.contains("has lost"), "{line}");
    }

    // Folds wait for a push.
    assert_lost(&send(&server, "GET", "/default/__ds/folds", "", 500), "push each fold again");
    assert_lost(&send(&server, "GET", "/default/jobs/1/state", "", 500), "push each fold again");
    send(&server, "PUT", FOLD, "count", 201);
    assert_eq!(get(&server, "/default/jobs/1/state"), json!(2));

    // A subscription waits for its deletion, and so do the erasures of its bucket.
    let listed = get(&server, "/default/__ds/subscriptions")["subscriptions"].take();
    let statuses: Vec<_> = listed.as_array().expect("a list").iter().map(|it| [&it["id"], &it["status"]]).collect();
    assert_eq!(statuses, [["new", "active"], ["old", "failed"]]);
    assert!(server.gateway().line_with("has the status failed").contains("subscription old"));
    let erasure = "/default/__ds/erasures?stream=none";
    assert_lost(&send(&server, "GET", "/default/__ds/subscriptions/old", "", 500), "delete the subscription");
    assert_lost(&send(&server, "POST", erasure, "", 500), "subscription old");
    send(&server, "DELETE", "/default/__ds/subscriptions/old", "", 204);
    send(&server, "DELETE", "/default/wakes/old", "", 204);
    subscribe(&server, "old");
    send(&server, "POST", erasure, "", 202);
}

#[test]
#[ignore = "slow"]
fn a_store_that_is_not_mounted_loses_nothing() {
    let folder = tempfile::tempdir().expect("a folder");
    let (data, keys) = restored_directory(&folder);
    let (store, elsewhere) = (data.join("store"), folder.path().join("elsewhere"));
    let server = start(&data);

    fs::rename(&store, &elsewhere).expect("moved");
    assert!(send(&server, "GET", KEYS, "", 503).has_code("store_away"));

    fs::rename(&elsewhere, &store).expect("moved back");
    assert_eq!(get(&server, KEYS), keys);
}

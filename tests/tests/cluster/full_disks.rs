//! A cluster whose disks are all full gets healthy by each advice of `disk_full` and of the alert DiskNearlyFull.

use std::fs::{self, File};
use std::path::PathBuf;

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use serde_json::{Value, json};
use ursula_test_s3::S3;
use ursula_tests::{Cluster, Http, Member, Metrics, Options, Response, eventually};

use crate::history::restore::{connect, sum};

const NODES: [u32; 3] = [1, 2, 3];
const SEGMENT_BYTES: u64 = 24 << 20;
const RESERVE_BYTES: u64 = 64 << 20;
/// What a full disk lacks: less than the runs of one user take.
const LACKING_BYTES: u64 = 256 << 10;
const USERS: usize = 8;
const RUNS: usize = 100;

#[test]
#[ignore = "needs root"]
fn a_cluster_without_a_store_accepts_appends_again_after_deletions_alone() {
    follow_the_advice(None);
}

#[test]
#[ignore = "needs root"]
fn a_cluster_with_a_store_accepts_appends_again_after_deletions_alone() {
    follow_the_advice(Some(&S3::start()));
}

fn follow_the_advice(store: Option<&S3>) {
    let cluster = start(store);
    let mut http = connect(&cluster, 0);
    add_runs(&mut http);
    // Erasures must change its log.
    let subscription = r#"{"type":"pull-wake","streams":["user/1/7","user/2/7"],"wake_stream":"steady"}"#;
    let subscribed = ask(&mut http, "PUT", "__ds/subscriptions/jobs", subscription);
    assert!(subscribed.status < 300, "{}", subscribed.text());
    if store.is_some() {
        cluster.wait_until_offloaded();
    }

    fill_disks(&cluster, &mut http);
    for node in NODES {
        fs::remove_file(ballast(&cluster, node)).expect("a file");
    }
    wait_until_healthy(&cluster, &mut http);

    fill_disks(&cluster, &mut http);
    let before = sum(&cluster, "ursula_node_table_bytes");
    for run in 0..RUNS {
        let status = ask(&mut http, "DELETE", &format!("user/0/{run}"), "").status;
        assert!([204, 404].contains(&status), "{status}");
    }
    wait_until_healthy(&cluster, &mut http);
    eventually("smaller tables", || (sum(&cluster, "ursula_node_table_bytes") < 0.95 * before).then_some(()));

    fill_disks(&cluster, &mut http);
    // A purge ends the current segment. Without a store that stays for the last user, so more runs have to go.
    let erasures = ["prefix=user/1/", "matching=true&within=user/&where=/user!=7"].map(|selector| {
        let response = ask(&mut http, "POST", &format!("__ds/erasures?{selector}"), "");
        assert_eq!(response.status, 202, "{}", response.text());
        format!("__ds/erasures/{}", body(&response)["id"].as_str().expect("an id"))
    });
    for erasure in erasures {
        eventually("an erasure", || (body(&ask(&mut http, "GET", &erasure, ""))["status"] == "done").then_some(()));
    }
    wait_until_healthy(&cluster, &mut http);
    for user in 0..USERS {
        let response = ask(&mut http, "GET", &format!("user/{user}/7"), "");
        match user {
            0..7 => assert_eq!(response.status, 404),
            _ => assert_eq!(response.text(), "[7]"),
        }
    }
}

fn start(store: Option<&S3>) -> Cluster {
    let flags = format!(
        "--cores 1 --groups 1 --segment-bytes {SEGMENT_BYTES} --disk-reserve-bytes {RESERVE_BYTES} \
         --table-cache-bytes 0 --erase-deadline-ms 8000 --offload-interval-ms 200"
    );
    let mut node_flags: Vec<String> = flags.split(' ').map(str::to_owned).collect();
    node_flags.extend(store.map(|store| store.flags("full")).unwrap_or_default());
    Cluster::start(Options {
        gateways: 1,
        disk_bytes: Some(400 << 20),
        disk_for_each: true,
        node_flags,
        node_env: S3::env(),
        ..Options::default()
    })
}

/// Their attributes make the tables large. The log stays in its first segment, so only tables can free space.
fn add_runs(http: &mut Http) {
    assert!(ask(http, "PUT", "steady", "").status < 300);
    for user in 0..USERS {
        let create = json!({ "attributes": { "user": user, "title": "x".repeat(4000) } });
        let producer = json!({ "id": "agent", "epoch": 0, "seq": 0 });
        let line = |run| {
            let stream = format!("user/{user}/{run}");
            format!("{}\n", json!({ "stream": stream, "data": run, "producer": producer, "create": create }))
        };
        let lines: String = (0..RUNS).map(line).collect();
        eventually("stored runs", || {
            let response = http.request("POST", "/default/__ds/append", &[], &lines);
            let results = serde_json::Deserializer::from_slice(&response.body).into_iter::<Value>().flatten();
            let stored = results.filter(|result| result["status"].as_u64().is_some_and(|status| status < 300));
            (stored.count() == RUNS).then_some(())
        });
    }
}

/// Leaves each disk a little less than the documented reserve, until the error and the alert say so.
fn fill_disks(cluster: &Cluster, http: &mut Http) {
    let problems = eventually("full disks", || {
        let settled = NODES.map(|node| resize_ballast(cluster, node));
        if settled != [true; 3] || full_nodes(cluster) < 3.0 {
            return None;
        }
        let refused = ask(http, "POST", "steady", "1");
        let has_advice = refused.has_code("disk_full") && refused.text().contains("enlarge it, or delete streams");
        cluster.command(&["status", "--check"], 1).err().filter(|_| has_advice)
    });
    assert!(problems.contains("disk_reserve_bytes"), "{problems}");
}

/// Returns whether the node had nothing left to flush or to delete.
fn resize_ballast(cluster: &Cluster, node: u32) -> bool {
    let metrics = Metrics::fetch(cluster.metrics_url(Member::Node(node)).expect("it runs"));
    let table_bytes = metrics.value("ursula_node_table_bytes") as u64;
    let wanted = RESERVE_BYTES + table_bytes + table_bytes / 8 - LACKING_BYTES;
    let tables = fs::read_dir(cluster.data_folder(node).join("tables")).into_iter().flatten().flatten();
    let file_bytes: u64 = tables.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum();
    let space = statvfs(cluster.data_folder(node)).expect("a file system");
    let free = space.f_bavail * space.f_frsize;
    if free.abs_diff(wanted) < LACKING_BYTES / 8 {
        return file_bytes == table_bytes && metrics.value("ursula_node_changed_streams_bytes") == 0.0;
    }
    let file = File::options().create(true).append(true).open(ballast(cluster, node)).expect("a file");
    let len = file.metadata().expect("a file").len() + free - wanted;
    file.set_len(len).expect("a file");
    fallocate(&file, FallocateFlags::empty(), 0, len).expect("room");
    false
}

fn wait_until_healthy(cluster: &Cluster, http: &mut Http) {
    eventually("the end of the alert", || (full_nodes(cluster) == 0.0).then_some(()));
    eventually("an append", || (ask(http, "POST", "steady", "1").status == 204).then_some(()));
    eventually("a cluster without problems", || cluster.command(&["status", "--check"], 1));
}

fn full_nodes(cluster: &Cluster) -> f64 {
    sum(cluster, r#"ursula_node_unfit_to_lead{reason="disk_full"}"#)
}

fn ballast(cluster: &Cluster, node: u32) -> PathBuf {
    cluster.disk_of(node).expect("a disk").path().join("other")
}

/// A request that is repeated while leaders change.
fn ask(http: &mut Http, method: &str, path: &str, body: &str) -> Response {
    eventually("an answer", || {
        let response = http.request(method, &format!("/default/{path}"), &[("Content-Type", "application/json")], body);
        (response.status < 500 || response.has_code("disk_full")).then_some(response)
    })
}

fn body(response: &Response) -> Value {
    serde_json::from_slice(&response.body).expect("JSON")
}

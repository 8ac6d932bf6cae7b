//! Finished runs leave memory for tables on disk, and clients see no difference.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};
use ursula_tests::{Cluster, Http, Member, Metrics, Options, Response, eventually, tree, with_whole_keys};

use crate::history::restore::{connect, sum};

const JSON: (&str, &str) = ("Content-Type", "application/json");
const RUNS: usize = 6000;
const USERS: usize = 100;
const LINES: usize = 500;
/// Without a cache, each group still keeps this much of its changed streams.
const CHANGED_BYTES: f64 = 256.0 * 1024.0;

fn start(nodes: u32, more: &[&str]) -> Cluster {
    let small = ["--cores", "1", "--groups", "2", "--segment-bytes", "25165824", "--disk-reserve-bytes", "0"];
    let flags = [&small[..], &["--table-cache-bytes", "0", "--checkpoint-bytes", "65536"], more].concat();
    let node_flags = flags.into_iter().map(str::to_owned).collect();
    let cluster = Cluster::start(Options { nodes, gateways: 1, node_flags, ..Options::default() });
    let (mut http, keeps) = (connect(&cluster, 0), [("Bucket-Keep-Deleted", "3600")]);
    eventually("a feature level", || (http.request("PUT", "/shop", &keeps, "").status == 201).then_some(()));
    cluster
}

/// A request that is repeated while a group has no leader.
fn ask(http: &mut Http, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
    let (path, headers) = (format!("/shop{path}"), [&[JSON], headers].concat());
    eventually("an answer", || Some(http.request(method, &path, &headers, body)).filter(|it| it.status != 503))
}

/// Each run has its number as its only event.
fn add_runs(http: &mut Http) {
    let line = |run: usize| {
        let (producer, attributes) = (json!({ "id": "agent", "epoch": 0, "seq": 0 }), json!({ "user": run % USERS }));
        let (stream, create) = (format!("run/{run}"), json!({ "attributes": attributes }));
        format!("{}\n", json!({ "stream": stream, "data": run, "producer": producer, "create": create }))
    };
    for first in (0..RUNS).step_by(LINES) {
        let lines: String = (first..first + LINES).map(line).collect();
        // The producer makes a repetition harmless.
        eventually("stored runs", || {
            let results = http.request("POST", "/shop/__ds/append", &[], &lines);
            let results = serde_json::Deserializer::from_slice(&results.body).into_iter::<Value>().flatten();
            let stored = results.filter(|result| result["status"].as_u64().is_some_and(|status| status < 300));
            (stored.count() == LINES).then_some(())
        });
    }
}

#[track_caller]
fn assert_runs(http: &mut Http) {
    for run in (0..RUNS).step_by(97) {
        assert_eq!(ask(http, "GET", &format!("/run/{run}"), &[], "").text(), format!("[{run}]"));
    }
    let expected: BTreeSet<String> = (7..RUNS).step_by(USERS).map(|run| format!("run/{run}")).collect();
    for order in ["", "&order=recent"] {
        let page = ask(http, "GET", &format!("?list&where=/user=7&prefix=run/{order}"), &[], "");
        let page: Value = serde_json::from_slice(&page.body).expect("JSON");
        let names = page["streams"].as_array().into_iter().flatten().filter_map(|stream| stream["name"].as_str());
        assert_eq!(names.map(str::to_owned).collect::<BTreeSet<_>>(), expected, "one page has all: {page}");
    }
}

fn files(cluster: &Cluster, node: u32, folder: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(cluster.data_folder(node).join(folder)).into_iter().flatten().flatten();
    files.map(|file| file.path()).collect()
}

fn crash(cluster: &mut Cluster) {
    cluster.kill(Member::Node(1));
    cluster.start_member(Member::Node(1));
    cluster.wait_until_ready();
}

#[test]
#[ignore = "slow"]
fn runs_that_are_not_in_memory_work_like_all_others() {
    let mut cluster = start(1, &[]);
    let mut http = connect(&cluster, 0);
    assert_eq!(ask(&mut http, "PUT", "/deleted", &[], "[1]").status, 201);
    assert_eq!(ask(&mut http, "DELETE", "/deleted", &[], "").status, 204);
    add_runs(&mut http);
    eventually("streams that have left memory", || {
        let bytes = ["changed", "cached"].map(|kind| sum(&cluster, &format!("ursula_node_{kind}_streams_bytes")));
        let is_all = sum(&cluster, "ursula_node_streams") > RUNS as f64;
        (is_all && bytes[0] <= 2.0 * CHANGED_BYTES && bytes[1] <= 20.0 * CHANGED_BYTES).then_some(())
    });
    // A merge may replace a file between the list and the read.
    eventually("a table with the documented format", || {
        let mut tables = files(&cluster, 1, "tables").into_iter().flat_map(fs::read);
        tables.any(|table| String::from_utf8_lossy(&with_whole_keys(&table)).contains("nshop\0run/1234")).then_some(())
    });
    crash(&mut cluster);
    assert_runs(&mut http);
    assert!(sum(&cluster, "ursula_node_table_reads_total") > 0.0);

    let producer = |seq| [("Producer-Id", "agent"), ("Producer-Epoch", "0"), ("Producer-Seq", seq)];
    assert_eq!(ask(&mut http, "POST", "/run/1", &producer("0"), "1").status, 204, "a repetition");
    assert_eq!(ask(&mut http, "POST", "/run/2", &producer("1"), "true").status, 200);
    assert_eq!(ask(&mut http, "PUT", "/run/3", &[("Stream-TTL", "60")], "").status, 409, "the name is taken");
    assert_eq!(ask(&mut http, "PUT", "/fork", &[("Stream-Forked-From", "/shop/run/4")], "[null]").status, 201);
    assert_eq!(ask(&mut http, "DELETE", "/run/4", &[], "").status, 204);
    assert!(ask(&mut http, "POST", "/__ds/undelete/deleted", &[], "").status < 300);
    crash(&mut cluster);
    let contents = ["/run/1", "/run/2", "/fork", "/deleted"].map(|path| ask(&mut http, "GET", path, &[], "").text());
    assert_eq!(contents, ["[1]", "[2,true]", "[4,null]", "[1]"]);
}

#[test]
#[ignore = "slow"]
fn a_replica_with_a_damaged_or_missing_table_gets_the_tables_of_another_one() {
    let mut cluster = start(3, &["--log-retain-entries", "1", "--log-scrub-bytes-per-second", "100000000"]);
    let mut http = connect(&cluster, 0);
    add_runs(&mut http);
    let repair = |cluster: &Cluster, node: u32, words: &str| {
        let ready = || {
            Http::connect(cluster.metrics_url(Member::Node(node)).expect("it runs")).request("GET", "/ready", &[], "")
        };
        eventually(words, || Some(ready().text()).filter(|text| text.contains("/tables/") && text.contains(words)));
        assert_runs(&mut connect(cluster, 0));
        eventually("a repair", || cluster.command(&["repair", &node.to_string()], 1).ok());
        eventually("a node that is ready", || (ready().status == 200).then_some(()));
        let metrics = cluster.metrics_url(Member::Node(node)).expect("it runs");
        eventually("all streams", || {
            (Metrics::fetch(metrics).value("ursula_node_streams") >= RUNS as f64).then_some(())
        });
    };
    cluster.kill(Member::Node(2));
    files(&cluster, 2, "tables")
        .iter()
        .filter(|file| fs::metadata(file).is_ok_and(|it| it.len() > 20))
        .for_each(|file| tree::flip(file, 20, 1));
    cluster.start_member(Member::Node(2));
    repair(&cluster, 2, "is damaged after byte 0");

    cluster.kill(Member::Node(3));
    fs::remove_dir_all(cluster.data_folder(3).join("tables")).expect("removed");
    cluster.start_member(Member::Node(3));
    repair(&cluster, 3, "is missing");
    cluster.kill(Member::Node(1));
    assert_runs(&mut http);
}

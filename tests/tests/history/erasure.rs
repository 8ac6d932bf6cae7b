//! Erasures: when one is done, no file of a node, no object, no response and no report has the content or the name, and all other
//! streams are unchanged.

mod default_ttl;
mod pieces;
mod timers;
mod versions;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};
use ursula_test_s3::{Fault, S3};
use ursula_tests::{Cluster, Http, Matches, Member, Options, Response, eventually, run, with_whole_keys};

use super::restore::{NEW, OLD, command, connect, options, read, sum, target};

const JSON: (&str, &str) = ("Content-Type", "application/json");
/// Part of every name, and of all content, that must be erased.
const NAME: &str = "alice@example.com";
const CONTENT: &str = "said-by-alice";
const ERASE: &str = "/shop/__ds/erasures?prefix=users/alice@example.com/&forks=true";
const OTHERS: usize = 12;

fn start(s3: &S3, prefix: &str, nodes: u32, groups: &str) -> Cluster {
    let mut options = options(s3, prefix, nodes, groups, "200");
    options.node_flags.extend(["--erase-deadline-ms", "4000"].map(str::to_owned));
    Cluster::start(options)
}

#[track_caller]
fn must(http: &mut Http, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
    let response = http.request(method, path, &[&[JSON], headers].concat(), body);
    assert!(response.status < 300, "{method} {path}: {}", response.text());
    response
}

fn body(response: &Response) -> Value {
    serde_json::from_slice(&response.body).expect("JSON")
}

fn other(number: usize) -> String {
    format!("/shop/users/other-{number}")
}

/// Writes the streams of Alice in every way that stores content or a name, between those of others.
fn write(http: &mut Http) {
    let keeps = [("Bucket-Keep-Deleted", "3600")];
    eventually("a feature level", || (http.request("PUT", "/shop", &keeps, "").status == 201).then_some(()));
    must(http, "PUT", "/archive", &[], "");
    must(http, "PUT", "/shop/__ds/folds/all?prefix=users/", &[], "latest by /id");
    let own = |name: &str| format!("/shop/users/{NAME}/{name}");
    // Even a block with a single message shrinks.
    let message = json!({ "id": CONTENT, "text": NAME.repeat(20) }).to_string();
    for name in ["chat", "kept", "trimmed"] {
        must(http, "PUT", &own(name), &[("Stream-Attributes", &message)], &message);
        must(
            http,
            "PATCH",
            &format!("/shop/__ds/attributes/users/{NAME}/{name}"),
            &[],
            &json!({ NAME: CONTENT }).to_string(),
        );
    }
    // The subscription has the names in its links and cursors. Its wakes may have them, too, and are erased as well.
    let linked = format!("users/{NAME}/chat");
    let subscription =
        json!({ "type": "pull-wake", "pattern": "users/**", "streams": [linked], "wake_stream": "wakes" });
    must(http, "PUT", "/shop/wakes", &[], "");
    must(http, "PUT", "/shop/__ds/subscriptions/mail", &[], &subscription.to_string());
    for round in 0..3 {
        for number in 0..OTHERS {
            must(
                http,
                if round == 0 { "PUT" } else { "POST" },
                &other(number),
                &[],
                &json!({ "id": round }).to_string(),
            );
            let seq = (round * OTHERS + number).to_string();
            let producer = [("Producer-Id", NAME), ("Producer-Epoch", "0"), ("Producer-Seq", &seq)];
            must(http, "POST", &own("chat"), &producer, &message);
        }
    }
    let tail = |response: Response| response.header("stream-next-offset").expect("a tail").to_owned();
    let at = tail(must(http, "HEAD", &own("chat"), &[], ""));
    assert!(must(http, "GET", &own("chat/state"), &[], "").text().contains(CONTENT));
    must(http, "PUT", &own(&format!("chat/snapshot/{at}")), &[], &message);
    let at = tail(must(http, "HEAD", &own("trimmed"), &[], ""));
    eventually("a trim", || {
        (http.request("DELETE", &own(&format!("trimmed?before={at}")), &[], "").status == 204).then_some(())
    });
    must(http, "DELETE", &own("kept"), &[], "");
    // Forks of her stream, and her forks of streams that stay.
    must(http, "PUT", &format!("/archive/{NAME}"), &[("Stream-Forked-From", &own("chat"))], &message);
    must(http, "PUT", &format!("/archive/{NAME}-2"), &[("Stream-Forked-From", &format!("/archive/{NAME}"))], "");
    for number in 0..4 {
        must(http, "PUT", &own(&format!("fork-{number}")), &[("Stream-Forked-From", &other(number))], &message);
    }
    must(http, "DELETE", &own("fork-0"), &[], "");
}

/// The records of the other streams, with their times.
fn others(http: &mut Http) -> Vec<Vec<(Value, Value)>> {
    let records = |number| {
        let response = must(http, "GET", &format!("{}?format=records", other(number)), &[], "");
        let records = serde_json::Deserializer::from_slice(&response.body).into_iter::<Value>().flatten();
        let records: Vec<_> = records.map(|record| (record["data"].clone(), record["time"].clone())).collect();
        assert!(records.len() == 3 && !records[0].1.is_null(), "{}", response.text());
        records
    };
    (0..OTHERS).map(records).collect()
}

/// The files with a text. Each test first shows that this finds names and records in every folder.
fn files_with(text: &str, folders: &[PathBuf]) -> Vec<String> {
    let output = Command::new("grep").args(["-rlsF", text]).args(folders).output().expect("grep runs");
    let stored = String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect();
    [stored, tables_with(text, folders), compressed_with(text, folders)].concat()
}

fn compressed_with(text: &str, folders: &[PathBuf]) -> Vec<String> {
    let packs = folders.iter().flat_map(|folder| Matches::of(text, &folder.join("packs")).compressed);
    packs.map(|pack| pack.display().to_string()).collect()
}

fn tables_with(text: &str, folders: &[PathBuf]) -> Vec<String> {
    let tables = folders.iter().flat_map(|folder| fs::read_dir(folder.join("tables"))).flatten().flatten();
    let has_text = |table: &PathBuf| {
        fs::read(table).is_ok_and(|bytes| String::from_utf8_lossy(&with_whole_keys(&bytes)).contains(text))
    };
    tables.map(|table| table.path()).filter(has_text).map(|table| table.display().to_string()).collect()
}

fn folders(cluster: &Cluster, store: Option<PathBuf>) -> Vec<PathBuf> {
    (1..=cluster.options().nodes).map(|node| cluster.data_folder(node)).chain(store).collect()
}

#[track_caller]
fn assert_everywhere(folders: &[PathBuf]) {
    for folder in folders.chunks(1) {
        assert!([NAME, CONTENT].iter().all(|text| !files_with(text, folder).is_empty()), "{folder:?} has it");
    }
}

#[track_caller]
fn assert_in_compressed_blocks(folders: &[PathBuf]) {
    for text in [NAME, CONTENT] {
        assert!(!compressed_with(text, folders).is_empty(), "a compressed block has {text}");
    }
}

#[track_caller]
fn assert_nowhere(folders: &[PathBuf]) {
    assert_eq!([NAME, CONTENT].map(|text| files_with(text, folders)), [[""; 0]; 2]);
}

/// Returns the path of the second erasure, which is not done before the first.
fn erase(http: &mut Http) -> String {
    let [_, last] = [ERASE, "/shop/__ds/erasures?stream=wakes"].map(|path| {
        let response =
            eventually("an answer", || Some(http.request("POST", path, &[], "")).filter(|it| it.status < 500));
        assert_eq!(response.status, 202, "{}", response.text());
        body(&response)
    });
    format!("/shop/__ds/erasures/{}", last["id"].as_str().expect("an id"))
}

fn is_done(http: &mut Http, erasure: &str) -> bool {
    body(&http.request("GET", erasure, &[], ""))["status"] == "done"
}

/// Waits until `ursula cluster status --check` names an overdue erasure with this reason.
fn wait_for_report(cluster: &Cluster, reason: &str) {
    eventually(reason, || {
        let problems = cluster.command(&["status", "--check"], 1).err()?;
        problems.lines().any(|line| line.contains("deadline passed") && line.contains(reason)).then_some(())
    });
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn nothing_stays_on_a_node_that_was_down_in_the_store_or_after_a_restore() {
    let s3 = S3::start();
    let mut old = start(&s3, OLD, 3, "3");
    let mut http = connect(&old, 0);
    write(&mut http);
    old.wait_until_offloaded();
    let (before, places) = (others(&mut http), folders(&old, Some(s3.folder(OLD))));
    assert_everywhere(&places);
    assert_in_compressed_blocks(&places);

    old.kill(Member::Node(3));
    let erasure = erase(&mut http);
    assert_eq!(http.request("GET", &format!("/archive/{NAME}-2"), &[], "").status, 404);
    wait_for_report(&old, "node 3 does not answer");
    assert!(!is_done(&mut http, &erasure));
    old.start_member(Member::Node(3));
    eventually("the end of the erasure", || is_done(&mut http, &erasure).then_some(()));
    assert_nowhere(&places);
    assert_eq!(others(&mut http), before);
    eventually("no pending erasure", || (sum(&old, "ursula_node_erasures_pending") == 0.0).then_some(()));

    let members = old.members();
    old.kill_all(&members);
    old.start_members(&members);
    old.wait_until_ready();
    assert_eq!(others(&mut connect(&old, 0)), before);
    drop(old);

    let (whole, verified) = command(&s3, &["backup", "verify"], &[]);
    assert!(whole, "{verified}");
    let new = start(&s3, NEW, 2, "2");
    let (restored, report) = command(&s3, &["restore"], &target(&s3, &new, &[]));
    assert!(restored && report["left_out"] == json!([]), "{report}");
    let mut http = connect(&new, 0);
    assert_eq!(others(&mut http), before);
    assert_nowhere(&folders(&new, Some(s3.folder(NEW))));
    assert!(http.request("GET", &erasure, &[], "").has_code("erasure_not_found"));
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn an_erasure_outlasts_a_store_that_is_away_or_refuses_deletions_and_a_crash() {
    let s3 = S3::start();
    let mut cluster = start(&s3, OLD, 1, "2");
    let mut http = connect(&cluster, 0);
    write(&mut http);
    cluster.wait_until_offloaded();
    let (before, places) = (others(&mut http), folders(&cluster, Some(s3.folder(OLD))));
    assert_everywhere(&places);
    assert_in_compressed_blocks(&places);

    s3.faults().plan(&[Fault::Away], 1);
    let erasure = erase(&mut http);
    wait_for_report(&cluster, "rewrites objects in the store");
    s3.faults().plan(&[Fault::Retained], 1);
    cluster.kill(Member::Node(1));
    cluster.start_member(Member::Node(1));
    wait_for_report(&cluster, "the store refuses to delete objects");
    assert!(!is_done(&mut http, &erasure));
    s3.faults().plan(&[], 1);
    eventually("the end of the erasure", || is_done(&mut http, &erasure).then_some(()));
    assert_nowhere(&places);
    assert_eq!(others(&mut http), before);
}

/// Everything that the gateways answer about the buckets, without a name in the request.
fn responses(cluster: &Cluster, erasure: &str) -> String {
    let lists = ["/shop?list", "/shop?list&order=recent", "/archive?list", "/shop/__ds/deleted", "/shop/__ds/folds"];
    let paths = [&lists[..], &["/shop/__ds/subscriptions", "/shop/__ds/subscriptions/mail", erasure]].concat();
    let of_gateway = |gateway| {
        let mut http = connect(cluster, gateway);
        paths.iter().map(|path| must(&mut http, "GET", path, &[], "").text()).collect::<String>()
    };
    (0..cluster.gateways().len()).map(of_gateway).collect()
}

/// The files of a debug bundle: the status of the cluster, and all pages of every operations listener.
fn bundle(cluster: &Cluster) -> String {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("bundle.tar.gz").display().to_string();
    let node = cluster.node_address(1);
    let mut args = vec!["debug", "bundle", "--address", &node, "--out", &file];
    for member in cluster.members() {
        let url = cluster.metrics_url(member).expect("it runs");
        args.extend(["--metrics-address", url.trim_start_matches("http://").trim_end_matches("/metrics")]);
    }
    let output = run("ursula", &args, &[]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let files = Command::new("tar").args(["-xzOf", &file]).output().expect("tar runs");
    String::from_utf8_lossy(&files.stdout).into_owned()
}

#[test]
#[ignore = "slow"]
fn nothing_stays_in_responses_reports_or_bundles_of_any_gateway() {
    let node_flags = ["--cores", "1", "--groups", "2", "--segment-bytes", "25165824", "--disk-reserve-bytes", "0"];
    let node_flags = node_flags.into_iter().chain(["--erase-deadline-ms", "4000"]).map(str::to_owned).collect();
    let gateway_settings = "audit_log = true".to_owned();
    let cluster = Cluster::start(Options { nodes: 1, node_flags, gateway_settings, ..Options::default() });
    let (mut http, mut other) = (connect(&cluster, 0), connect(&cluster, 1));
    write(&mut http);
    // The fold fails in a gateway that does not get the erasure. Its error quotes the event.
    must(&mut other, "PUT", "/shop/__ds/folds/documents?prefix=users/a", &[], "json-patch");
    must(&mut other, "PUT", "/shop/__ds/folds/strict?prefix=users/zoe", &[], "sum");
    let patch = json!([[{ "op": "remove", "path": format!("/{CONTENT}") }]]).to_string();
    for name in [&format!("{NAME}/doc-1"), &format!("{NAME}/doc-2"), "zoe"] {
        must(&mut other, "PUT", &format!("/shop/users/{name}"), &[], &patch);
        let state = must(&mut other, "GET", &format!("/shop/users/{name}/state?partial=true"), &[], "");
        assert!(state.header("stream-fold-error").is_some(), "{name}");
    }
    let lines_with_either = |text: &str| -> Vec<String> {
        text.lines().filter(|line| line.contains(NAME) || line.contains(CONTENT)).map(str::to_owned).collect()
    };
    let status = || cluster.command(&["status"], 1).expect("a status");
    eventually("a report of the failure", || status().contains(CONTENT).then_some(()));
    assert!(responses(&cluster, "/shop").contains(NAME));

    let erasure = erase(&mut http);
    eventually("the end of the erasure", || is_done(&mut http, &erasure).then_some(()));
    assert_eq!(lines_with_either(&responses(&cluster, &erasure)), [""; 0]);
    eventually("a report of only the stream that stays", || {
        Some(status()).filter(|status| status.contains("users/zoe: invalid_event") && !status.contains(NAME))
    });
    let bundle = bundle(&cluster);
    assert!(bundle.contains("a fold stopped") && bundle.contains("changed by a client"), "it has the logs");
    assert_eq!(lines_with_either(&bundle), [""; 0]);
}

/// Here the log is the only copy of the streams that stay.
#[test]
#[ignore = "slow"]
fn nothing_stays_on_nodes_without_a_store() {
    let flags = ["--cores", "1", "--groups", "2", "--segment-bytes", "25165824", "--disk-reserve-bytes", "0"];
    let flags = flags.into_iter().chain(["--erase-deadline-ms", "4000"]).map(str::to_owned).collect();
    let mut cluster = Cluster::start(Options { node_flags: flags, ..Options::default() });
    let mut http = connect(&cluster, 0);
    write(&mut http);
    let (before, places) = (others(&mut http), folders(&cluster, None));
    assert_everywhere(&places);
    // Each purge writes checkpoints, which move her streams into tables.
    must(&mut http, "PUT", "/shop/first", &[], "");
    let first = body(&must(&mut http, "POST", "/shop/__ds/erasures?stream=first", &[], ""));
    let first = format!("/shop/__ds/erasures/{}", first["id"].as_str().expect("an id"));
    eventually("the end of the erasure", || is_done(&mut http, &first).then_some(()));
    for folder in places.chunks(1) {
        let has_both = || [NAME, CONTENT].iter().all(|text| !tables_with(text, folder).is_empty());
        eventually("tables with her name and her attributes", || has_both().then_some(()));
    }

    let refused = http.request("POST", &ERASE.replace("&forks=true", ""), &[], "");
    assert!(refused.has_code("stream_has_forks"), "{}", refused.text());
    assert_eq!(body(&refused)["error"]["forks"], json!([format!("archive/{NAME}"), format!("archive/{NAME}-2")]));
    assert!(read(&mut http, &format!("/shop/users/{NAME}/fork-1")).contains(CONTENT), "nothing was erased");

    // The second purge finds segments that are redacted already.
    for _ in 0..2 {
        let erasure = erase(&mut http);
        eventually("the end of the erasure", || is_done(&mut http, &erasure).then_some(()));
        assert_nowhere(&places);
        assert_eq!(others(&mut http), before);
    }
    assert_eq!(body(&must(&mut http, "GET", "/shop/__ds/deleted", &[], ""))["streams"], json!([]));

    let members = cluster.members();
    cluster.kill_all(&members);
    cluster.start_members(&members);
    cluster.wait_until_ready();
    assert_eq!(others(&mut connect(&cluster, 0)), before);
}

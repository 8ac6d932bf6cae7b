//! The state at random positions equals that of a separate program, whatever has happened to the cluster.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use ursula_test_s3::S3;
use ursula_tests::{Cluster, Http, Member, Metrics, Options, eventually, run};

use super::publishing::eager;
use super::{JSON, add, value};

const PATH: &str = "/shop/sums";
const POSITIONS: usize = 200;

/// Random numbers that are the same in each run.
fn numbers(seed: u64) -> impl Iterator<Item = usize> {
    std::iter::successors(Some(seed), |last| {
        Some(last.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407))
    })
    .map(|number| (number >> 33) as usize)
}

fn start(s3: &S3, prefix: &str, groups: &str, config: &str) -> Cluster {
    let mut node_flags = s3.flags(prefix);
    node_flags.extend(["--groups", groups].map(str::to_owned));
    let gateway_flags = ["--config", config].map(str::to_owned).into();
    Cluster::start(Options { nodes: 1, node_flags, node_env: S3::env(), gateway_flags, ..Options::default() })
}

fn connect(cluster: &Cluster) -> Http {
    Http::connect(&format!("http://{}", cluster.gateways().into_iter().flatten().next().expect("a gateway")))
}

fn metric(cluster: &Cluster, member: Member, name: &str) -> f64 {
    Metrics::fetch(cluster.metrics_url(member).expect("it runs")).value(name)
}

/// Pushes a version of the fold that adds up this field.
fn push(cluster: &Cluster, field: &str) {
    let pushed =
        connect(cluster).request("PUT", "/shop/__ds/folds/sums?opt-in=true", &[], format!("sum /{field} by /key"));
    assert!(pushed.status < 300, "{}", pushed.text());
}

/// Appends 1,000 events in several packs, and waits for a snapshot with some of them.
fn write(cluster: &Cluster, seed: u64) {
    let (mut http, mut random) = (connect(cluster), numbers(seed));
    let mut next = || random.next().expect("endless");
    let mut event = || json!({ "key": format!("k{}", next() % 7), "amount": next(), "fee": next() % 100 });
    let ends: Vec<_> = (0..10).map(|_| add(&mut http, "POST", PATH, &(0..100).map(|_| event()).collect())).collect();
    eventually("a snapshot", || {
        (http.request("HEAD", PATH, &[], "").header("stream-snapshot-offset") >= Some(&ends[0])).then_some(())
    });
}

/// Folds the stream from its beginning, and compares the states of the server with that.
#[track_caller]
fn compare(cluster: &Cluster, field: &str, events: usize, seed: u64) {
    let mut http = connect(cluster);
    let records = http.request("GET", &format!("{PATH}?format=records"), &[], "").text();
    let mut sums = BTreeMap::<String, i64>::new();
    let after = |line: &str| {
        let record: Value = serde_json::from_str(line).expect("a record");
        let (key, amount) = (&record["data"]["key"], &record["data"][field]);
        *sums.entry(key.as_str().expect("a key").to_owned()).or_default() += amount.as_i64().expect("a number");
        (record["next"].as_str().expect("an offset").to_owned(), json!(sums))
    };
    let expected: Vec<_> = records.lines().map(after).collect();
    assert_eq!(expected.len(), events);
    let now = ("now".to_owned(), json!(sums));
    for (offset, sums) in
        numbers(seed).take(POSITIONS).map(|at| &expected[at % events]).chain([&expected[events - 1], &now])
    {
        assert_eq!(value(&http.request("GET", &format!("{PATH}/state?offset={offset}"), &[], "")), *sums, "{offset}");
    }
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn states_survive_takeover_restart_compaction_restore_and_a_new_version() {
    let (s3, (_folder, config)) = (S3::start(), eager());
    let mut old = start(&s3, "old", "2", &config);
    // Each append becomes a pack, and the restore lacks nothing.
    assert_eq!(connect(&old).request("PUT", "/shop", &[("Bucket-Ack", "offloaded")], "").status, 201);
    push(&old, "amount");
    let settings = [JSON, ("Stream-Fold", "sums"), ("Stream-Retention-Max-Snapshots", "20")];
    assert_eq!(connect(&old).request("PUT", PATH, &settings, "").status, 201);
    write(&old, 1);
    compare(&old, "amount", 1000, 1);

    let has_published = |gateway: &Member| metric(&old, *gateway, "ursula_gateway_fold_snapshots_total") > 0.0;
    let publisher = eventually("the publisher", || [1, 2].map(Member::Gateway).into_iter().find(has_published));
    old.kill(publisher);
    write(&old, 2);
    compare(&old, "amount", 2000, 2);

    eventually("a compaction", || {
        (metric(&old, Member::Node(1), "ursula_node_store_merged_total") > 0.0).then_some(())
    });
    old.start_member(publisher);
    let members = old.members();
    old.kill_all(&members);
    old.start_members(&members);
    old.wait_until_ready();
    compare(&old, "amount", 2000, 3);

    drop(old);
    let new = start(&s3, "new", "3", &config);
    let restore = ["restore", "--from", &s3.flags("old")[1], "--address", &new.node_address(1)].map(str::to_owned);
    let env = S3::env();
    let env: Vec<(&str, &str)> = env.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let restored = run("ursula", &[&restore[..], &s3.flags("new")].concat(), &env);
    assert!(restored.status.success(), "{restored:?}");
    eventually("the restored fold", || {
        (connect(&new).request("HEAD", &format!("{PATH}/state"), &[], "").status == 200).then_some(())
    });
    compare(&new, "amount", 2000, 4);

    push(&new, "fee");
    compare(&new, "fee", 2000, 5);
}

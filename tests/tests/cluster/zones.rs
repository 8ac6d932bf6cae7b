//! Nodes in zones: commands spread the groups, the cluster survives the loss of a zone, and weaknesses are named.

use serde_json::Value;
use ursula_tests::{Cluster, Http, Member, Options, address_of, eventually, run};

const TEXT: (&str, &str) = ("Content-Type", "text/plain");
/// Enough for a stream in each group.
const STREAMS: usize = 32;

/// Starts a node in the zone of each letter. The first three form the cluster.
fn start(letters: &str, groups: &str) -> Cluster {
    let flags = ["--segment-bytes", "25165824", "--disk-reserve-bytes", "0", "--cores", "1", "--groups", groups];
    Cluster::start(Options {
        nodes: letters.len() as u32,
        unclaimed: letters.len() as u32 - 3,
        gateways: 1,
        zones: (1..).zip(letters.chars().map(String::from)).collect(),
        node_flags: flags.map(str::to_owned).to_vec(),
        gateway_flags: ["--op-timeout-ms", "25000"].map(str::to_owned).to_vec(),
        ..Options::default()
    })
}

fn add(cluster: &Cluster, node: u32) -> String {
    cluster.command(&["add-node", "--node", &format!("{node}={}", cluster.node_address(node))], 1).expect("it is added")
}

fn status(cluster: &Cluster, by: u32) -> Value {
    serde_json::from_str(&cluster.command(&["status", "--output", "json"], by).expect("a status")).expect("JSON")
}

fn wait_until_healthy(cluster: &Cluster) {
    eventually("a healthy cluster", || cluster.command(&["status", "--check"], 1).ok());
}

fn wait_for_metric(cluster: &Cluster, cause: &str, holds: impl Fn(u32) -> bool) {
    let url = cluster.metrics_url(Member::Node(1)).expect("it runs");
    let series = format!("ursula_node_placement_problems{{cause=\"{cause}\"}} ");
    eventually(&series, || {
        let text = Http::connect(url).request("GET", address_of(url).1, &[], "").text();
        text.lines().find_map(|line| line.strip_prefix(&series)?.parse().ok()).filter(|value| holds(*value))
    });
}

/// Sends a request for each stream, and returns the bodies of the responses.
#[track_caller]
fn for_each_stream(cluster: &Cluster, method: &str, body: &str, status: u16) -> Vec<String> {
    let mut http = Http::connect(&format!("http://{}", cluster.gateways()[0].clone().expect("it runs")));
    let request = |index| {
        let response = http.request(method, &format!("/v1/stream/zones/{index}"), &[TEXT], body);
        assert_eq!(response.status, status, "{method} {index}: {}", response.text());
        response.text()
    };
    (0..STREAMS).map(request).collect()
}

#[test]
#[ignore = "slow"]
fn six_nodes_in_three_zones_survive_the_loss_of_each_zone() {
    let mut cluster = start("abcabc", "8");
    for_each_stream(&cluster, "PUT", "-", 201);
    for node in 4..=6 {
        assert!(!add(&cluster, node).contains("warning"));
    }
    for (first, zone) in [(1, "a"), (2, "b"), (3, "c")] {
        wait_until_healthy(&cluster);
        let lost = [Member::Node(first), Member::Node(first + 3)];
        cluster.kill_all(&lost);
        for_each_stream(&cluster, "POST", zone, 204);
        let status = status(&cluster, first % 3 + 1);
        for node in [first, first + 3] {
            assert_eq!(status["nodes"][node as usize - 1]["zone"], zone, "known while node {node} is down");
        }
        cluster.start_members(&lost);
    }
    assert_eq!(for_each_stream(&cluster, "GET", "", 200), ["-abc"; STREAMS]);
}

#[test]
#[ignore = "slow"]
fn a_changed_zone_is_reported_until_a_rebalance() {
    let mut cluster = start("abcd", "4");
    add(&cluster, 4);
    wait_until_healthy(&cluster);

    cluster.restart_in_zone(2, "a");
    wait_for_metric(&cluster, "replicas_share_zone", |groups| groups > 0);
    let error = cluster.command(&["status", "--check"], 1).expect_err("a problem");
    assert!(error.contains("share a zone in groups meta, ") && error.contains("cluster rebalance"), "{error}");

    cluster.command(&["rebalance"], 1).expect("it is rebalanced");
    wait_for_metric(&cluster, "replicas_share_zone", |groups| groups == 0);
    wait_until_healthy(&cluster);

    let removed = cluster.command(&["remove-node", "4"], 1).expect("it is removed");
    assert!(removed.contains("warning: the nodes are in only two zones"), "{removed}");
    wait_for_metric(&cluster, "two_zones", |value| value == 1);
}

#[test]
#[ignore = "slow"]
fn a_replacement_keeps_the_groups_in_three_zones() {
    let mut cluster = start("abcab", "4");
    add(&cluster, 4);
    cluster.kill(Member::Node(2));
    let new = format!("5={}", cluster.node_address(5));
    cluster.command(&["replace-node", "2", "--node", &new], 1).expect("it is replaced");
    for group in status(&cluster, 1)["groups"].as_array().expect("groups") {
        let replicas = group["replicas"].as_array().expect("replicas");
        assert!(replicas.contains(&3.into()) && replicas.contains(&5.into()), "{group}");
    }
}

#[test]
#[ignore = "slow"]
fn too_few_groups_are_named_when_a_node_is_added() {
    let cluster = start("aaaa", "2");
    wait_until_healthy(&cluster);
    let words = "too few groups for the nodes: only 2 of 4 nodes can lead streams";
    assert!(add(&cluster, 4).contains(&format!("warning: {words}")));
    assert!(cluster.command(&["status", "--check"], 1).is_err_and(|error| error.contains(words)));
    wait_for_metric(&cluster, "too_few_groups", |nodes| nodes == 1);
}

#[test]
fn refuses_an_invalid_name() {
    let output = run("ursula-storage-node", &["--zone", "rack 1", "--check"], &[]);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("zone must be 1 to 63 "), "{error}");
}

#[test]
fn accepts_a_number_in_the_environment() {
    let output = run("ursula-storage-node", &["--in-memory", "--check"], &[("URSULA_NODE_ZONE", "1")]);
    assert!(output.status.success(), "{output:?}");
}

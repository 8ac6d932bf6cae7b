//! What `/ready`, `ursula cluster status --check` and the metrics say about a storage node that is not healthy.

use ursula_tests::{Cluster, Flow, Http, Member, Metrics, Options, Server, eventually, run, tree};

const THIRD: Member = Member::Node(3);
const STREAM: &str = "/v1/stream/health";
const TEXT: (&str, &str) = ("Content-Type", "text/plain");

/// Three nodes, and a stream in the only group.
fn cluster(flags: &[&str]) -> Cluster {
    let small = ["--groups", "1", "--cores", "1", "--segment-bytes", "25165824", "--disk-reserve-bytes", "0"];
    let node_flags = small.iter().chain(flags).map(|flag| (*flag).to_owned()).collect();
    let cluster = Cluster::start(Options { gateways: 1, node_flags, ..Options::default() });
    assert_eq!(client(&cluster).request("PUT", STREAM, &[TEXT], "x".repeat(200_000)).status, 201);
    wait_until_healthy(&cluster);
    cluster
}

fn client(cluster: &Cluster) -> Http {
    Http::connect(&format!("http://{}", cluster.gateways()[0].as_ref().expect("a gateway")))
}

/// The status and the text of `/ready` at the third node.
fn ready(cluster: &Cluster) -> (u16, String) {
    let response = Http::connect(cluster.metrics_url(THIRD).expect("it runs")).request("GET", "/ready", &[], "");
    (response.status, response.text())
}

fn metric(cluster: &Cluster, name: &str) -> f64 {
    Metrics::fetch(cluster.metrics_url(THIRD).expect("it runs")).value(name)
}

/// Whether the third node is ready, and how many replicas it refuses.
fn gauges(cluster: &Cluster) -> [f64; 2] {
    ["ursula_node_ready", "ursula_node_refused_replicas"].map(|name| metric(cluster, name))
}

fn wait_until_healthy(cluster: &Cluster) {
    eventually("the third node to be ready", || (ready(cluster).0 == 200).then_some(()));
    eventually("a healthy cluster", || cluster.command(&["status", "--check"], 1).ok());
}

/// Refuses all connections between the third node and the other processes.
fn cut_off(cluster: &Cluster) {
    for other in [1, 2] {
        cluster.link(THIRD, other).refuse(true);
        cluster.link(Member::Node(other), 3).refuse(true);
    }
    cluster.link(Member::Gateway(1), 3).refuse(true);
}

/// Waits until `status --check` fails with these words.
fn wait_for_problem(cluster: &Cluster, words: &str) {
    eventually(words, || cluster.command(&["status", "--check"], 1).err().filter(|said| said.contains(words)));
}

#[test]
#[ignore = "slow"]
fn a_restarted_node_is_not_ready_before_it_has_heard_its_leaders() {
    let mut cluster = cluster(&[]);
    cluster.kill(THIRD);
    cut_off(&cluster);
    cluster.start_member(THIRD);
    eventually("the node to miss its leaders", || {
        let (status, text) = ready(&cluster);
        assert_eq!(status, 503, "{text}");
        text.contains("no leader with a majority in group 0, 1").then_some(())
    });
    wait_for_problem(&cluster, "node 3 is catching up in group 0, 1");
    cluster.heal();
    wait_until_healthy(&cluster);
}

#[test]
#[ignore = "slow"]
fn metrics_show_a_damaged_checkpoint_until_it_is_repaired() {
    let mut cluster = cluster(&["--checkpoint-bytes", "65536"]);
    assert_eq!(gauges(&cluster), [1.0, 0.0]);
    let checkpoint = cluster.data_folder(3).join("checkpoints/00000001");
    eventually("a checkpoint", || checkpoint.exists().then_some(()));
    cluster.stop(THIRD);
    tree::flip(&checkpoint, checkpoint.metadata().expect("a file").len() / 2, 0);
    cluster.start_member(THIRD);
    wait_for_problem(&cluster, "node 3 is damaged: group 1");
    assert_eq!(gauges(&cluster), [0.0, 1.0]);
    cluster.command(&["repair", "3"], 1).expect("a repair");
    wait_until_healthy(&cluster);
    assert_eq!(gauges(&cluster), [1.0, 0.0]);
}

/// Damages the largest entry in the log of the third node, in a segment that is complete.
fn damage_log(cluster: &mut Cluster) {
    let entry = eventually("the stream in the log", || {
        let largest = tree::records(&cluster.data_folder(3)).into_iter().max_by_key(|record| record.bytes);
        largest.filter(|record| record.bytes >= 200_000)
    });
    // A restart seals the segment.
    cluster.stop(THIRD);
    cluster.start_member(THIRD);
    wait_until_healthy(cluster);
    tree::flip(&entry.segment, entry.at + entry.bytes / 2, 0);
}

#[test]
#[ignore = "slow"]
fn damage_in_the_log_is_found_without_a_read_and_not_again_after_the_repair() {
    let mut cluster = cluster(&["--log-scrub-bytes-per-second", "1000000000"]);
    damage_log(&mut cluster);
    wait_for_problem(
        &cluster,
        "node 3 is damaged: group 1 has lost something on this node: its log is damaged in file",
    );
    assert_eq!(gauges(&cluster), [0.0, 1.0]);
    cluster.command(&["repair", "3"], 1).expect("a repair");
    wait_until_healthy(&cluster);
    let counters =
        || ["scrub_passes", "scrubbed_segments"].map(|name| metric(&cluster, &format!("ursula_node_log_{name}_total")));
    let before = counters();
    eventually("a whole pass", || (counters()[0] >= before[0] + 2.0).then_some(()));
    assert!(counters()[1] > before[1], "the meta group keeps the damaged segment");
    assert_eq!(gauges(&cluster), [1.0, 0.0]);
}

#[test]
#[ignore = "slow"]
fn the_dump_of_a_repaired_log_advises_no_further_repair() {
    let mut cluster = cluster(&["--log-scrub-bytes-per-second", "1000000000"]);
    damage_log(&mut cluster);
    let dir = cluster.data_folder(3);
    let dump = || run("ursula", &["log", "dump", dir.to_str().expect("a path of text"), "--summary"], &[]);
    assert_eq!(dump().status.code(), Some(3));
    wait_for_problem(&cluster, "node 3 is damaged");
    cluster.command(&["repair", "3"], 1).expect("a repair");
    let output = dump();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && said.contains(": no damage\n") && said.ends_with("nothing needs: 1.\n"),
        "{said}"
    );
}

#[test]
#[ignore = "slow"]
fn a_node_that_learns_late_of_its_rollback_says_to_start_it_again() {
    let mut cluster = cluster(&[]);
    cluster.stop(THIRD);
    cluster.copy_data(3);
    cluster.start_member(THIRD);
    wait_until_healthy(&cluster);
    cluster.stop(THIRD);
    cluster.put_copy_back(3);
    cut_off(&cluster);
    cluster.start_member(THIRD);
    eventually("the replicas to start", || ready(&cluster).1.contains("no leader with a majority").then_some(()));
    cluster.heal();
    let process = cluster.process(THIRD).expect("it was started");
    assert_eq!(process.wait().code(), Some(1));
    process.line_with("error: the data directory is an outdated copy: start the node again");
    cluster.restart(THIRD);
    wait_until_healthy(&cluster);
}

#[test]
#[ignore = "slow"]
fn a_node_and_a_gateway_that_are_cut_off_together_are_not_healthy() {
    let cluster = cluster(&[]);
    for other in [1, 2] {
        for link in
            [cluster.link(THIRD, other), cluster.link(Member::Node(other), 3), cluster.link(Member::Gateway(1), other)]
        {
            link.set(Flow::Stall, Flow::Stall);
        }
    }
    let readiness = || client(&cluster).request("GET", "/ready", &[], "").text();
    eventually("a disconnected gateway", || readiness().contains("disconnected").then_some(()));
    wait_for_problem(&cluster, "node 3 runs, but does not reply to node");
    cluster.heal();
    wait_until_healthy(&cluster);
    eventually("a ready gateway", || readiness().contains("ready").then_some(()));
}

#[test]
fn a_gateway_that_has_lost_all_nodes_says_so() {
    let server = Server::tiers();
    server.node().kill();
    let answer = eventually("a gateway that is not ready", || {
        Some(server.request("GET", "/ready", &[], "")).filter(|answer| answer.status == 503)
    });
    assert_eq!(answer.text(), r#"{"status":"disconnected"}"#);
}

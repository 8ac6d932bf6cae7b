//! Which connections between processes are compressed, as their metrics show.

use ursula_tests::{Cluster, Flow, Http, Member, Metrics, Options, Server, eventually};

const GATEWAY: Member = Member::Gateway(1);
const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const LANES: &str = "ursula_gateway_lane";
const LINKS: &str = "ursula_node_peer";
const STREAM_BYTES: usize = 300_000;

/// Writes a stream that shrinks to almost nothing, and reads it.
fn write(http: &mut Http, name: &str) {
    let path = format!("/default/{name}");
    let content = "token ".repeat(STREAM_BYTES / 6);
    assert_eq!(http.request("PUT", &path, &[TEXT], &content).status, 201);
    assert!(http.request("GET", &path, &[], "").text() == content);
}

/// How many copies of such streams were sent, before and after compression.
fn copies(metrics: &Metrics, prefix: &str) -> (usize, usize) {
    let count = |stage| metrics.value(&format!("{prefix}_{stage}_bytes_total")) as usize / STREAM_BYTES;
    (count("frame"), count("sent"))
}

#[test]
fn nothing_is_compressed_within_a_process() {
    let server = Server::dev();
    write(&mut server.connect(), "run");
    assert!(matches!(copies(&server.gateway_metrics(), LANES), (frames @ 1.., sent) if sent == frames));
}

#[test]
#[ignore = "slow"]
fn replication_and_forwarded_lanes_are_compressed() {
    let flags = ["--groups", "1", "--cores", "1", "--segment-bytes", "25165824", "--disk-reserve-bytes", "0"];
    let cluster =
        Cluster::start(Options { gateways: 1, node_flags: flags.map(str::to_owned).into(), ..Options::default() });
    let metrics = |member| Metrics::fetch(cluster.metrics_url(member).expect("it runs"));
    let connect = || Http::connect(&format!("http://{}", cluster.gateways()[0].as_ref().expect("a gateway")));
    write(&mut connect(), "direct");

    let leader = eventually("a leader", || cluster.leaders().get(&1).copied());
    cluster.link(GATEWAY, leader).set(Flow::Stall, Flow::Stall);
    let gauge = format!("ursula_gateway_node_forwarded{{node=\"{leader}\"}}");
    eventually("a forwarded lane", || (metrics(GATEWAY).value(&gauge) == 1.0).then_some(()));
    write(&mut connect(), "forwarded");

    assert!(matches!(copies(&metrics(GATEWAY), LANES), (2.., 0)));
    let replicated = [1, 2, 3].map(|node| copies(&metrics(Member::Node(node)), LINKS));
    assert!(replicated.iter().any(|copies| matches!(copies, (1.., 0))), "{replicated:?}");
}

#[test]
#[ignore = "slow"]
fn nodes_can_switch_the_compression_off() {
    let flags = ["--groups", "1", "--cores", "1", "--segment-bytes", "25165824", "--disk-reserve-bytes", "0"];
    let node_flags = flags.into_iter().chain(["--link-compression", "false"]).map(str::to_owned).collect();
    let cluster = Cluster::start(Options { gateways: 1, node_flags, ..Options::default() });
    let metrics = |member| Metrics::fetch(cluster.metrics_url(member).expect("it runs"));
    write(&mut Http::connect(&format!("http://{}", cluster.gateways()[0].as_ref().expect("a gateway"))), "plain");

    assert!(matches!(copies(&metrics(GATEWAY), LANES), (frames @ 1.., sent) if sent == frames));
    eventually("replication without compression", || {
        let replicated = [1, 2, 3].map(|node| copies(&metrics(Member::Node(node)), LINKS));
        replicated.iter().any(|copies| matches!(*copies, (frames @ 2.., sent) if sent == frames)).then_some(())
    });
}

//! Partial partitions: calls to a node go through another one while the direct link is broken.

use ursula_tests::{Cluster, Flow, Http, Member, Metrics, Options, eventually};

const GATEWAY: Member = Member::Gateway(1);
const TEXT: (&str, &str) = ("Content-Type", "text/plain");

/// Three nodes that each lead a group.
fn cluster() -> Cluster {
    let flags = ["--groups", "3", "--cores", "1", "--segment-bytes", "25165824", "--disk-reserve-bytes", "0"];
    let cluster =
        Cluster::start(Options { gateways: 1, node_flags: flags.map(str::to_owned).into(), ..Options::default() });
    eventually("a leader on each node", || {
        let leaders = cluster.leaders();
        (1..=3).all(|node| leaders.values().any(|leader| *leader == node)).then_some(())
    });
    cluster
}

fn client(cluster: &Cluster) -> Http {
    Http::connect(&format!("http://{}", cluster.gateways()[0].as_ref().expect("a gateway")))
}

fn wait_for_gauge(cluster: &Cluster, value: f64) {
    let gauge = || {
        Metrics::fetch(cluster.metrics_url(GATEWAY).expect("it runs"))
            .value("ursula_gateway_node_forwarded{node=\"1\"}")
    };
    eventually("the gauge of the link", || (gauge() == value).then_some(()));
}

#[test]
#[ignore = "slow"]
fn a_gateway_reaches_a_leader_through_a_follower() {
    let cluster = cluster();
    cluster.link(GATEWAY, 1).set(Flow::Stall, Flow::Stall);
    wait_for_gauge(&cluster, 1.0);
    let mut http = client(&cluster);
    let content = "x".repeat(200_000);
    for run in 0..12 {
        let path = format!("/v1/stream/run-{run}");
        assert_eq!(http.request("PUT", &path, &[TEXT], &content).status, 201);
        assert!(http.request("GET", &path, &[], "").text() == content);
    }
    assert_eq!(http.request("GET", "/default?list", &[], "").text().matches("run-").count(), 12);
    assert_eq!(http.request("GET", "/ready", &[], "").status, 200);
    cluster.heal();
    wait_for_gauge(&cluster, 0.0);
}

/// The meta group installs a new bucket in every other group.
#[test]
#[ignore = "slow"]
fn two_leaders_reach_each_other_through_a_third_node() {
    let cluster = cluster();
    let meta = eventually("the leader of the meta group", || cluster.leaders().get(&0).copied());
    let other = meta % 3 + 1;
    for link in [cluster.link(Member::Node(meta), other), cluster.link(Member::Node(other), meta)] {
        link.refuse(true);
        link.cut();
    }
    assert_eq!(client(&cluster).request("PUT", "/apart", &[], "").status, 201);
}

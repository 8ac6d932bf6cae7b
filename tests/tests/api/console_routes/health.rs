//! The health of the cluster, as a gateway reports it.

use ursula_tests::{Cluster, Http, Member, Options, eventually};

use super::*;

/// Waits for a health that meets a condition. Each of its problems must name an entry of the runbook.
fn health(cluster: &Cluster, what: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    let url = format!("http://{}", cluster.gateways()[0].as_ref().expect("a gateway"));
    let runbook = include_str!("../../../../docs/runbook.md").to_lowercase();
    eventually(what, || {
        let health = body(&Http::connect(&url).request("GET", "/v1/cluster", &[], ""));
        for problem in health["problems"].as_array().expect("problems") {
            assert!(
                runbook.contains(&format!("\n## {}\n", problem["runbook"].as_str().expect("an anchor"))),
                "{problem}"
            );
        }
        is_wanted(&health).then_some(health)
    })
}

#[test]
#[ignore = "slow"]
fn health_follows_the_loss_of_nodes() {
    let flags = ["--groups", "1", "--cores", "1", "--segment-bytes", "25165824", "--disk-reserve-bytes", "0"];
    let zones = [(1, "a"), (2, "b"), (3, "c")].map(|(node, zone)| (node, zone.to_owned())).into();
    let mut cluster = Cluster::start(Options {
        gateways: 1,
        zones,
        node_flags: flags.map(str::to_owned).into(),
        ..Options::default()
    });
    let healthy = health(&cluster, "a healthy cluster", |health| health["status"] == "healthy");
    assert_eq!((&healthy["nodes"][2]["zone"], &healthy["nodes"][2]["up"]), (&json!("c"), &json!(true)));
    let disk = &healthy["nodes"][2]["disk"];
    assert!(disk["free_bytes"].as_u64() > Some(0) && disk["log_bytes"].as_u64() > Some(0), "{disk}");
    assert_eq!(disk["full"], false);

    let replicas = healthy["groups"][1]["replicas"].as_array().expect("replicas");
    let count =
        |role: &str| replicas.iter().filter(|replica| replica["role"] == role && replica["lag"].is_u64()).count();
    assert_eq!((count("leader"), count("follower")), (1, 2), "{healthy}");

    cluster.kill(Member::Node(3));
    let degraded = health(&cluster, "a degraded cluster", |health| {
        health["status"] == "degraded" && health["nodes"][2]["up"] == false
    });
    assert_eq!(degraded["problems"][0]["runbook"], "targetdown");
    assert!(degraded["summary"].as_str().is_some_and(|text| text.contains("node 3 does not answer")), "{degraded}");

    cluster.kill(Member::Node(2));
    let leaderless = health(&cluster, "no leaders", |health| {
        health["groups"][1]["leader"].is_null() && health["nodes"][1]["up"] == false
    });
    assert_eq!(leaderless["status"], "unavailable");
    assert!(
        leaderless["problems"].as_array().expect("problems").iter().any(|problem| problem["runbook"] == "noleader")
    );

    cluster.kill(Member::Node(1));
    let gone = health(&cluster, "no nodes", |health| health["nodes"][0]["up"] == false);
    assert_eq!((&gone["status"], &gone["nodes"][2]["state"]), (&json!("unavailable"), &json!("unknown")));
}

#[test]
fn only_an_administrator_of_every_bucket_sees_the_health() {
    let (server, _folder) = guarded("");
    assert!(server.request("GET", "/v1/cluster", &[], "").has_code("token_missing"));
    let tenant = bearer(&json!([{ "bucket": "default", "permissions": ["manage"] }]));
    assert!(server.request("GET", "/v1/cluster", &[("Authorization", &tenant)], "").has_code("forbidden"));
    assert_eq!(body(&must(&server, "GET", "/v1/cluster", &[], ""))["status"], "healthy");
}

#[test]
fn health_counts_the_traffic_of_the_gateway() {
    let (server, _folder) = guarded("");
    must(&server, "PUT", "/v1/stream/traffic", &[], "");
    must(&server, "POST", "/v1/stream/traffic", &[], "[123456]");
    must(&server, "GET", "/v1/stream/traffic", &[], "");
    must(&server, "GET", "/v1/stream/traffic", &[], "");

    let health = body(&must(&server, "GET", "/v1/cluster", &[], ""));
    let counters = ["appends", "appended_bytes", "delivered_bytes"].map(|name| health["traffic"][name].as_u64());
    // A message is stored with a comma.
    assert_eq!(counters, [Some(1), Some(7), Some(14)], "{health}");
}

//! Operators see which folds fail, lag and cost the most.

use serde_json::{Value, json};
use ursula_tests::{Server, eventually, run};

use super::{FOLDS, add, push, state};

#[test]
#[ignore = "slow"]
fn metrics_and_the_status_of_the_cluster_name_a_failing_fold() {
    let server = Server::tiers();
    let folds = || {
        let address = server.node_address.as_deref().expect("a storage node");
        let output = run("ursula", &["cluster", "status", "--address", address, "--output", "json"], &[]);
        let status: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        status["folds"].as_array().expect("a list").clone()
    };
    let gauges = || {
        ["failing_streams", "lag_bytes"]
            .map(|name| server.gateway_metrics().value(&format!("ursula_gateway_fold_{name}")))
    };
    let mut http = server.connect();
    push(&server, "good", "good/", "sum");
    push(&server, "strict", "strict/", "sum");
    add(&mut http, "PUT", "/v1/stream/good/1", &(0..200_000).collect());
    add(&mut http, "PUT", "/v1/stream/strict/1", &json!([1, "two", 3]));
    for stream in ["good/1", "strict/1"] {
        let path = format!("/v1/stream/{stream}/state?partial=true");
        eventually("the state to be computed", || (server.request("GET", &path, &[], "").status != 503).then_some(()));
        state(&server, &path);
    }
    let lag = r#""two",3,"#.len();
    eventually("the metrics", || (gauges() == [1.0, lag as f64]).then_some(()));
    // A report lacks the problem if the gateway has not found its stream in time.
    let [strict, good] = eventually("a report", || {
        let report = <[Value; 2]>::try_from(folds()).ok();
        report.filter(|[first, _]| first["failing_streams"] == 1 && first["problem"].is_string())
    });
    assert_eq!(json!([strict["bucket"], strict["name"], strict["lag_bytes"]]), json!(["default", "strict", lag]));
    assert!(strict["problem"].as_str().is_some_and(|text| text.starts_with("strict/1: invalid_event: ")), "{strict}");
    assert!(good["problem"].is_null() && good["busy_ms"].as_u64() > Some(0), "{good}");

    assert_eq!(server.request("DELETE", &format!("{FOLDS}/strict"), &[], "").status, 204);
    eventually("the removed fold to disappear", || (gauges() == [0.0, 0.0]).then_some(()));
    eventually("the next report", || (folds().len() == 1).then_some(()));
}

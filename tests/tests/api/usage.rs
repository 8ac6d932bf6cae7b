//! Bucket usage, and the busiest buckets, streams and subjects: in the API, the metrics and the commands.

use serde_json::{Value, json};
use ursula_tests::{Server, eventually, run};

const JSON: (&str, &str) = ("Content-Type", "application/json");

fn usage(server: &Server, bucket: &str) -> Value {
    server.request("GET", &format!("/{bucket}?usage=true"), &[], "").json()["usage"].take()
}

fn ursula(server: &Server, arguments: &[&str]) -> String {
    let output = run("ursula", arguments, &[("URSULA_URL", &server.base_url)]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn a_bucket_tells_what_its_quotas_count() {
    let server = Server::dev();
    server.request("PUT", "/shop", &[], "");
    let stored = || ["streams", "bytes"].map(|name| usage(&server, "shop")[name].as_u64().expect("a number"));
    assert_eq!(stored(), [0, 0]);

    server.request("PUT", "/shop/chat", &[], vec![7; 1000]);
    for number in 0..9 {
        server.request("PUT", &format!("/shop/branch-{number}"), &[("Stream-Forked-From", "/shop/chat")], "x");
    }
    assert_eq!(stored(), [10, 1009]);

    server.request("DELETE", "/shop/branch-0", &[], "");
    server.request("PATCH", "/shop", &[("Bucket-Max-Bytes", "1008")], "");
    assert_eq!(stored(), [9, 1008]);
    assert!(server.request("PUT", "/shop/more", &[], "x").has_code("quota_exceeded"));

    let shown = ursula(&server, &["bucket", "show", "shop"]);
    assert!(shown.contains("\nbytes                    1008\nmax_bytes                1008\n"), "{shown}");
    let listed = ursula(&server, &["bucket", "ls", "--usage", "sh"]);
    assert!(listed.lines().nth(1).is_some_and(|line| line.split_whitespace().take(2).eq(["9", "1008"])), "{listed}");
    assert!(server.request("GET", "/missing?usage=true", &[], "").has_code("bucket_not_found"));
}

#[test]
#[ignore = "slow"]
fn all_gateways_add_to_totals_that_survive_restarts() {
    let mut first = Server::tiers_on_disk(&[]);
    let second = first.another_gateway();
    first.request("PUT", "/shop", &[], "");

    let large = format!("\"{}\"", "x".repeat(99_998));
    let lines = "{\"stream\":\"chat\",\"data\":1}\n".repeat(3);
    let responses = [
        first.request("PUT", "/shop/chat", &[JSON], &large),
        second.request("POST", "/shop/__ds/append", &[("Content-Type", "application/x-ndjson")], &lines),
        second.request("GET", "/shop/chat", &[], ""),
        first.request("HEAD", "/shop/chat", &[], ""),
    ];
    let sent: usize = responses.iter().map(|response| response.body.len()).sum();
    let expected = json!([6, large.len() + lines.len(), sent]);
    let traffic = |server: &Server| {
        let usage = usage(server, "shop");
        json!([usage["requests"], usage["received_bytes"], usage["sent_bytes"]])
    };
    eventually("the totals", || (traffic(&second) == expected).then_some(()));

    first.restart_node_on_disk();
    let third = first.another_gateway();
    assert_eq!(traffic(&third), expected);
}

#[test]
#[ignore = "slow"]
fn an_abandoned_response_counts_only_with_its_beginning() {
    let server = Server::dev();
    server.request("PUT", "/default/large", &[], vec![7; 15_000_000]);

    let mut reader = server.connect();
    reader.send_request("GET", "/default/large", &[], "");
    reader.try_head(false).expect("a head");

    let sent = eventually("the total", || usage(&server, "default")["sent_bytes"].as_u64().filter(|sent| *sent > 0));
    assert!(sent < 5_000_000, "{sent}");
}

#[test]
#[ignore = "slow"]
fn top_and_the_metrics_name_the_hot_tenant_of_another_gateway() {
    let asked = Server::tiers();
    let busy = asked.another_gateway();
    for bucket in ["/acme", "/globex"] {
        asked.request("PUT", bucket, &[], "");
        asked.request("PUT", &format!("{bucket}/%3Cb%3E%20%E2%80%AE"), &[JSON], "[]");
    }

    // What a relay writes to a live reader passes no response body.
    let stream = "/acme/%3Cb%3E%20%E2%80%AE";
    let mut reader = busy.connect();
    reader.send_request("GET", &format!("{stream}?offset=now&live=sse"), &[], "");
    reader.try_head(false).expect("a head");
    let hottest = eventually("the live reader", || {
        asked.request("POST", stream, &[JSON], format!("\"{}\"", "x".repeat(2000)));
        reader.body_part().expect("an event");

        let hottest = asked.request("GET", "/v1/top?limit=1", &[], "").json()["streams"][0].clone();
        (hottest["sent_bytes_per_second"].as_u64() > Some(2000)).then_some(hottest)
    });
    assert_eq!(json!([hottest["bucket"], hottest["name"], hottest["readers"]]), json!(["acme", "<b> \u{202e}", 1]));

    let shown = ursula(&asked, &["top"]);
    assert!(shown.lines().nth(1).is_some_and(|line| line.ends_with("acme")), "{shown}");
    assert!(shown.contains("acme    <b> \\u202e"), "{shown}");

    for name in ["ursula_gateway_bucket_sent_bytes_total", "ursula_gateway_bucket_stored_bytes"] {
        let series = format!("{name}{{bucket=\"acme\"}}");
        eventually(name, || busy.gateway_metrics().text().contains(&series).then_some(()));
    }
}

#[test]
#[ignore = "slow"]
fn the_series_of_a_fold_end_with_it() {
    let server = Server::dev();
    server.request("PUT", "/default/__ds/folds/count?prefix=", &[], "count");
    server.request("PUT", "/default/folded", &[JSON], "1");
    server.request("GET", "/default/folded/state", &[], "");
    let has_series = || server.gateway_metrics().text().contains("fold=\"count\"");
    assert!(has_series());

    server.request("DELETE", "/default/__ds/folds/count", &[], "");
    eventually("the end of the series", || (!has_series()).then_some(()));
}

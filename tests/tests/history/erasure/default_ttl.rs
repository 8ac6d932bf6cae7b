//! The default lifetime of a bucket, in every way that creates a stream.

use serde_json::json;
use ursula_tests::{Http, Server};

use super::{body, must};

fn ttl(http: &mut Http, name: &str) -> Option<u64> {
    must(http, "HEAD", &format!("/shop/{name}"), &[], "").header("stream-ttl")?.parse().ok()
}

#[test]
fn new_streams_get_the_default_unless_they_name_a_lifetime_or_are_forks() {
    let server = Server::dev();
    let http = &mut server.connect();
    let bucket = must(http, "PUT", "/shop", &[("Bucket-Default-TTL", "600"), ("Bucket-Keep-Deleted", "600")], "");
    assert_eq!(bucket.header("bucket-default-ttl"), Some("600"));
    assert_eq!(body(&bucket)["default_ttl"], 600);
    let none = ("Stream-TTL", "none");
    let creations = [
        ("plain", vec![], Some(600)),
        ("own", vec![("Stream-TTL", "900")], Some(900)),
        ("none", vec![none], None),
        ("fork", vec![("Stream-Forked-From", "/shop/none")], None),
        ("lasting-fork", vec![("Stream-Forked-From", "/shop/plain"), none], None),
    ];
    for (status, next_default) in [(201, "none"), (200, "700"), (200, "800")] {
        for (name, headers, expected) in &creations {
            assert_eq!(must(http, "PUT", &format!("/shop/{name}"), headers, "").status, status, "{name}");
            assert_eq!(ttl(http, name), *expected, "{name}");
        }
        must(http, "PATCH", "/shop", &[("Bucket-Default-TTL", next_default), ("Bucket-Max-Streams", "999")], "");
    }
    let conflict = http.request("PUT", "/shop/plain", &[], "").text();
    assert!(conflict.contains("Content-Type") && !conflict.contains("TTL"), "{conflict}");
    let conflict = http.request("PUT", "/shop/plain", &[super::JSON, none], "").text();
    assert!(conflict.contains("Stream-TTL is 600 there and none"), "{conflict}");

    must(http, "DELETE", "/shop/none", &[], "");
    must(http, "POST", "/shop/__ds/undelete/none?as=back", &[], "");
    assert_eq!(ttl(http, "back"), None);

    let span = json!({ "traceId": "ab".repeat(16), "spanId": "cd".repeat(8), "name": "run" });
    let export = json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": [span] }] }] }).to_string();
    for (name, create, headers, expected) in
        [("x", json!({}), vec![], Some(800)), ("y", json!({ "ttl": "none" }), vec![none], None)]
    {
        let line = json!({ "stream": name, "data": 1, "create": create }).to_string();
        must(http, "POST", "/shop/__ds/append", &[], &line);
        assert_eq!(ttl(http, name), expected);
        must(http, "POST", &format!("/shop/__ds/otlp/{name}/v1/traces"), &headers, &export);
        let listed = body(&must(http, "GET", &format!("/shop?list&prefix={name}/"), &[], ""));
        assert_eq!(ttl(http, listed["streams"][0]["name"].as_str().expect("a trace")), expected);
    }
}

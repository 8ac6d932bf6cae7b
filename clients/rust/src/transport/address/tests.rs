//! Addresses, as the cases say that all clients share.

use std::time::Duration;

use serde_json::Value;

use crate::Client;
use crate::scripted::{Scripted, described, response, vectors};

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

#[tokio::test]
async fn a_path_is_a_bucket_or_a_prefix() {
    let vectors = vectors("addresses");
    for case in list(&vectors["cases"]) {
        let text = |name: &str| case[name].as_str().unwrap_or_default();
        let probes = list(&case["probes"]);
        let script = probes.iter().map(|probe| described(&vectors["responses"][probe[1].as_str().expect("a name")]));
        let server =
            Scripted::start(script.chain([response(204, &[], ""), response(200, &[], r#"{"streams":[]}"#)])).await;
        let builder = Client::builder(&text("address").replace("http://host", server.client.url()));
        let built = if text("bucket").is_empty() { builder } else { builder.bucket(text("bucket")) }.build();
        assert_eq!(built.is_err(), text("refused") == "at_once", "{case}");
        let Ok(client) = built else { continue };
        let probe = |probe: &Value| format!("GET {}?offset=now", probe[0].as_str().expect("a path"));
        let mut expected: Vec<String> = probes.iter().map(probe).collect();
        let deleted = client.stream("a").delete().await;
        if text("refused").is_empty() {
            assert!(deleted.expect("an answer"), "{case}");
            client.list("").await.expect("a list");
            let (root, bucket) = (text("root"), text("uses"));
            let streams = if bucket == "default" { "v1/stream" } else { bucket };
            expected.push(format!("DELETE {root}/{streams}/a").replace("/v1/stream/", ""));
            expected.push(format!("GET {root}/{bucket}?list&prefix=&after="));
        } else {
            assert_eq!(deleted.expect_err("a refusal").code(), Some(text("refused")), "{case}");
        }
        assert_eq!(server.requests(), expected, "{case}");
    }
}

#[tokio::test]
async fn a_response_that_decides_nothing_is_not_remembered() {
    let vectors = vectors("addresses");
    for undecided in list(&vectors["undecided"]) {
        let inside = described(&vectors["responses"]["no stream"]);
        let server = Scripted::start([described(undecided), inside, response(204, &[], "")]).await;
        let builder = Client::builder(&format!("{}/shop", server.client.url())).patience(Duration::ZERO);
        let stream = builder.build().expect("a client").stream("a");
        let failed = stream.delete().await.expect_err("no decision");
        assert_eq!(failed.status().map(|status| status.as_u16().into()), undecided["status"].as_u64());
        assert!(!failed.may_be_applied());
        assert!(stream.delete().await.expect("an answer"));
        assert_eq!(server.requests()[1..], ["GET /shop/health?offset=now", "DELETE /shop/a"]);
    }
}

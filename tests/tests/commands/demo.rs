//! `ursula demo` writes the sample streams.

use serde_json::Value;
use tempfile::TempDir;
use ursula_tests::{Process, Proxy, Server, address_of, eventually, run};

const SAMPLES: &str = include_str!("../../../gateway/console/src/demo.json");
const LIVE: &str = "demo/runs/support";

/// Runs the command without pauses, and returns its output.
#[track_caller]
fn demo(url: &str, more: &[&str]) -> String {
    let output = run("ursula", &[&["demo", "--fast", "--url", url], more].concat(), &[]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

#[track_caller]
fn get(server: &Server, path: &str) -> Value {
    let response = server.request("GET", path, &[], "");
    assert_eq!(response.status, 200, "{path}: {}", response.text());
    serde_json::from_str(&response.text()).expect("JSON")
}

/// Asserts that the bucket has each event of each sample once, in the streams whose names end with `suffix`.
#[track_caller]
fn assert_written(server: &Server, bucket: &str, suffix: &str) {
    let samples: Value = serde_json::from_str(SAMPLES).expect("JSON");
    for sample in samples["streams"].as_array().expect("streams") {
        let steps = sample["steps"].as_array().expect("steps");
        let mut events = Vec::new();
        for step in steps.iter().filter(|step| step["event"].is_object()) {
            let Some(field) = step["split"].as_str() else {
                events.push(step["event"].clone());
                continue;
            };
            for word in step["event"][field].as_str().expect("text").split_inclusive(' ') {
                let mut event = step["event"].clone();
                event[field] = word.into();
                events.push(event);
            }
        }
        let path = format!("/{bucket}/{}{suffix}", sample["name"].as_str().expect("a name"));
        assert_eq!(get(server, &path), Value::from(events), "{path}");
        let is_closed = server.request("HEAD", &path, &[], "").header("stream-closed").is_some();
        assert_eq!(is_closed, steps.iter().any(|step| step["close"] == true), "{path}");
    }
}

#[test]
fn writes_the_samples_and_prints_their_links() {
    let server = Server::dev();
    let said = demo(&server.base_url, &[]);
    assert!(said.contains("The data is generated"), "{said}");
    let last_link = said.lines().rfind(|line| line.contains("/console/")).expect("a link");
    assert_eq!(last_link.trim(), format!("{}/console/#/default/stream/{LIVE}", server.base_url));
    assert_written(&server, "default", "");
    assert_eq!(get(&server, "/default/demo/orders/1042/state")["shipping"]["country"], "AU");
    assert_eq!(get(&server, &format!("/default/__ds/attributes/{LIVE}"))["status"], "done");
    let chat = server.request("GET", "/default/demo/chats/stock", &[], "").text();
    assert!(chat.contains(r#"{"type":"text-delta","id":"t1","delta":"Yes, "}"#), "keys keep their order: {chat}");
}

#[test]
fn a_second_run_takes_free_names() {
    let server = Server::dev();
    demo(&server.base_url, &[]);
    let said = demo(&server.base_url, &[]);
    assert!(said.contains(&format!("/stream/{LIVE}-2\n")), "{said}");
    assert_written(&server, "default", "");
    assert_written(&server, "default", "-2");
}

#[test]
fn leaves_a_fold_with_the_same_name_or_prefix() {
    for fold in ["demo-orders?prefix=mine/", "mine?prefix=demo/orders/"] {
        let server = Server::dev();
        assert!(server.request("PUT", &format!("/default/__ds/folds/{fold}"), &[], "count").status < 300);
        let before = get(&server, "/default/__ds/folds");
        demo(&server.base_url, &[]);
        assert_eq!(get(&server, "/default/__ds/folds"), before);
    }
}

#[test]
fn uses_the_bucket_of_the_url_or_of_the_flag() {
    let server = Server::dev();
    let url = &server.base_url;
    assert_eq!(server.request("PUT", "/shop", &[], "").status, 201);
    for said in [demo(&format!("{url}/shop"), &[]), demo(url, &["--bucket", "shop"])] {
        assert!(said.contains(&format!(" {url}/console/#/shop/stream/{LIVE}")), "{said}");
    }
    assert_written(&server, "shop", "");
    assert_eq!(get(&server, "/shop/__ds/folds")["folds"][0]["name"], "demo-orders");
    assert_eq!(get(&server, "/default/__ds/folds")["folds"], Value::Array(Vec::new()));
}

#[test]
fn continues_without_the_permission_for_folds() {
    let folder = TempDir::new().expect("a folder");
    let key = format!("{}/key", folder.path().display());
    assert!(run("ursula", &["token", "key", &key], &[]).status.success());
    let token = run(
        "ursula",
        &["token", "create", "--key", &format!("{key}.pem"), "--allow", "create,append", "--prefix", "demo/"],
        &[],
    );
    assert!(token.status.success(), "{}", String::from_utf8_lossy(&token.stderr));
    let server = Server::dev_with(&["--token-keys", &format!("{key}.json")]);
    let said = demo(&server.base_url, &["--token", String::from_utf8_lossy(&token.stdout).trim()]);
    assert!(said.contains("does not permit folds") && said.contains(LIVE), "{said}");
}

#[test]
#[ignore = "slow"]
fn continues_through_a_restart_of_the_server() {
    let folder = TempDir::new().expect("a folder");
    let proxy = Proxy::start(|_| Some(std::sync::Arc::default()));
    let start = || {
        let server = Server::dev_with(&["--data-dir", folder.path().to_str().expect("text")]);
        proxy.lead_to(&[address_of(&server.base_url).0.parse().expect("an address")]);
        server
    };
    let server = start();
    let demo = Process::start("ursula", &["demo", "--url", &format!("http://{}", proxy.address())], &[]);
    demo.line_with(LIVE);
    let live = || server.request("GET", &format!("/default/{LIVE}"), &[], "").text();
    eventually("the first words", || live().contains("REASONING_MESSAGE_CONTENT").then_some(()));
    server.gateway().kill();
    assert_eq!(demo.try_wait(), None);
    let server = start();
    assert!(demo.wait().success(), "{}", demo.output());
    assert_written(&server, "default", "");
}

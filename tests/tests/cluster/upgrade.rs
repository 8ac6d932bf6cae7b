//! This build reads data directories of earlier builds.

mod changelog;
mod releases;
mod runs;
mod stores;
mod subscriptions;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use tempfile::TempDir;
use ursula_tests::{Response, Server};

const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const JSON: (&str, &str) = ("Content-Type", "application/json");
/// Small, so that there are checkpoints, a purged log, and segments with an index. A subscription can have a webhook.
const SETTINGS: &str = "[gateway]
webhook_loopback = true
[node]
segment_bytes = 25165824
disk_reserve_bytes = 0
checkpoint_bytes = 65536
log_retain_entries = 1
";
const LARGE_BYTES: usize = 9 << 20;
const LARGE_APPENDS: usize = 3;
const STREAMS: usize = 20;

/// Data directories of earlier builds, with what has filled them and the check of their content.
const RECORDED: [(&str, Fill, Check); 8] = [
    ("directory-1", fill, check),
    ("directory-480765f", fill_all, check_all),
    ("directory-8e8f8869", fill_all, check_all),
    ("directory-41250c2a", fill_all, check_all),
    ("directory-d08a7f4", fill_services, check_services),
    ("directory-4f88abdd", fill_services, check_services),
    ("directory-347a938e", runs::fill_runs, runs::check_runs),
    ("directory-bccc6c04", runs::fill_webhook, runs::check_webhook),
];

type Fill = fn(&Server);
type Check = fn(&Server, usize);

fn data() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("data")
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a path of text")
}

fn serve(dir: &Path, more: &str) -> Server {
    let file = dir.with_extension("toml");
    fs::write(&file, format!("{SETTINGS}{more}")).expect("a file");
    Server::dev_with(&["--config", text(&file), "--data-dir", text(dir)])
}

fn large(number: usize) -> String {
    let line = format!("large record {number} of the stream\n");
    line.repeat(LARGE_BYTES / line.len())
}

fn produce(server: &Server, seq: &str, body: &str) -> Response {
    let headers = [TEXT, ("Producer-Id", "p"), ("Producer-Epoch", "3"), ("Producer-Seq", seq)];
    server.request("POST", "/v1/stream/produced", &headers, body)
}

/// Creates one stream of each kind.
fn fill(server: &Server) {
    let put =
        |path: &str, kind, body: &str| assert_eq!(server.request("PUT", path, &[kind], body).status, 201, "{path}");
    let post = |path: &str, kind, body: &str| {
        assert_eq!(server.request("POST", path, &[kind], body).status, 204, "{path}");
    };
    assert_eq!(server.request("PUT", "/recorded", &[], "").status, 201);
    for index in 0..STREAMS {
        let path = format!("/recorded/text-{index}");
        put(&path, TEXT, "created with this, ");
        for number in 0..5 {
            post(&path, TEXT, &format!("record {number} of {index}, "));
        }
    }
    put("/v1/stream/json", JSON, "");
    post("/v1/stream/json", JSON, r#"[{"n":1},{"n":2}]"#);
    post("/v1/stream/json", JSON, r#"{"n":3}"#);
    put("/v1/stream/produced", TEXT, "");
    for seq in ["0", "1", "2"] {
        assert_eq!(produce(server, seq, &format!("produced {seq}, ")).status, 200);
    }
    put("/v1/stream/closed", TEXT, "all there ever was");
    assert_eq!(server.request("POST", "/v1/stream/closed", &[("Stream-Closed", "true")], "").status, 204);
    let from = [TEXT, ("Stream-Forked-From", "/recorded/text-3")];
    assert_eq!(server.request("PUT", "/v1/stream/forked", &from, "").status, 201);
    post("/v1/stream/forked", TEXT, "only in the fork");
    put("/v1/stream/deleted", TEXT, "gone");
    assert_eq!(server.request("DELETE", "/v1/stream/deleted", &[], "").status, 204);
    put("/v1/stream/large", TEXT, "");
    for number in 0..LARGE_APPENDS {
        post("/v1/stream/large", TEXT, &large(number));
    }
}

fn read(server: &Server, path: &str) -> String {
    read_from(server, path, "offset=-1".to_owned())
}

/// All pages, beginning with that of a query.
fn read_from(server: &Server, path: &str, mut query: String) -> String {
    let (mut http, mut all) = (server.connect(), String::new());
    loop {
        let page = http.request("GET", &format!("{path}?{query}"), &[], "");
        assert_eq!(page.status, 200, "{path}: {}", page.text());
        all += &page.text();
        query = format!("offset={}", offset_of(&page));
        if page.header("stream-up-to-date").is_some() {
            return all;
        }
    }
}

/// Checks everything that [`fill`] created, and the appends of `visits`.
fn check(server: &Server, visits: usize) {
    let visited = "visited, ".repeat(visits);
    for index in 0..STREAMS {
        let records: String = (0..5).map(|number| format!("record {number} of {index}, ")).collect();
        let expected = format!("created with this, {records}{visited}");
        assert_eq!(read(server, &format!("/recorded/text-{index}")), expected);
    }
    assert_eq!(read(server, "/v1/stream/json"), r#"[{"n":1},{"n":2},{"n":3}]"#);
    assert_eq!(produce(server, "2", "produced 2, ").status, 204, "it is known to have been there");
    assert!(produce(server, "4", "too early").has_code("producer_gap"));
    assert_eq!(read(server, "/v1/stream/produced"), "produced 0, produced 1, produced 2, ");
    assert_eq!(read(server, "/v1/stream/closed"), "all there ever was");
    assert!(server.request("POST", "/v1/stream/closed", &[TEXT], "more").has_code("stream_closed"));
    let source: String = (0..5).map(|number| format!("record {number} of 3, ")).collect();
    assert_eq!(read(server, "/v1/stream/forked"), format!("created with this, {source}only in the fork"));
    assert!(server.request("GET", "/v1/stream/deleted", &[], "").has_code("stream_not_found"));
    let expected: String = (0..LARGE_APPENDS).map(large).collect();
    assert!(read(server, "/v1/stream/large") == expected, "the large stream");
    assert!(server.request("DELETE", "/recorded", &[], "").has_code("bucket_not_empty"));
}

const COUNTER: &str = "/v1/stream/counter";
const EXPIRES: (&str, &str) = ("Stream-Expires-At", "2126-01-01T00:00:00Z");

fn offset_of(response: &Response) -> String {
    response.header("stream-next-offset").expect("an offset").to_owned()
}

/// [`fill`], and features with their own state: snapshots, trims, retention, expiry, `Stream-Seq` and buckets with
/// `ack=offloaded`.
fn fill_all(server: &Server) {
    fill(server);
    let created = |path: &str, headers: &[(&str, &str)], body: &str| {
        let response = server.request("PUT", path, headers, body);
        assert_eq!(response.status, 201, "{path}: {}", response.text());
        offset_of(&response)
    };
    let first = created(COUNTER, &[JSON], "[1]");
    let second = offset_of(&server.request("POST", COUNTER, &[JSON], "[2]"));
    assert_eq!(server.request("POST", COUNTER, &[JSON], "[3]").status, 204);
    let snapshot = format!("{COUNTER}/snapshot/{second}");
    assert_eq!(server.request("PUT", &snapshot, &[JSON], "{\"sum\":3}").status, 201);
    assert_eq!(server.request("DELETE", &format!("{COUNTER}?before={first}"), &[], "").status, 204);
    created("/v1/stream/limited", &[TEXT, EXPIRES, ("Stream-Retention-Max-Bytes", "1000000")], "kept");
    created("/v1/stream/sliding", &[TEXT, ("Stream-TTL", "3000000000")], "alive");
    assert_eq!(server.request("POST", "/v1/stream/limited", &[TEXT, ("Stream-Seq", "b")], ", too").status, 204);
    assert_eq!(server.request("PUT", "/offloaded", &[("Bucket-Ack", "offloaded")], "").status, 201);
    created("/offloaded/one", &[TEXT], "in a pack");
}

/// [`check`], and everything that [`fill_all`] created.
fn check_all(server: &Server, visits: usize) {
    check(server, visits);
    assert_eq!(read(server, "/v1/stream/counter"), "[2,3]");
    let snapshot = server.request("GET", &format!("{COUNTER}/snapshot"), &[], "");
    assert_eq!((snapshot.status, snapshot.text().as_str()), (200, "{\"sum\":3}"));
    // Its time was always there.
    let until_now = server.request("GET", &format!("{COUNTER}/snapshot?at=2125-01-01T00:00:00Z"), &[], "");
    assert_eq!(until_now.text(), "{\"sum\":3}");
    let limited = server.request("HEAD", "/v1/stream/limited", &[], "");
    assert_eq!(limited.header("stream-expires-at"), Some(EXPIRES.1));
    assert_eq!(limited.header("stream-retention-max-bytes"), Some("1000000"));
    assert_eq!(read(server, "/v1/stream/limited"), "kept, too");
    assert_eq!(server.request("POST", "/v1/stream/limited", &[TEXT, ("Stream-Seq", "a")], "late").status, 409);
    assert_eq!(server.request("HEAD", "/v1/stream/sliding", &[], "").header("stream-ttl"), Some("3000000000"));
    assert!(server.request("GET", "/offloaded", &[], "").text().contains("offloaded"));
    assert_eq!(read(server, "/offloaded/one"), "in a pack");
}

const JOB: &str = "/v1/stream/jobs/1";
const SUBSCRIPTION: &str = "/v1/stream/__ds/subscriptions/jobs";

/// [`fill_all`], a fold, and a subscription that has handled one of two messages.
fn fill_services(server: &Server) {
    fill_all(server);
    let send = |method, path: &str, headers: &[(&str, &str)], body: &str| {
        let response = server.request(method, path, headers, body);
        assert!(response.status < 300, "{path}: {}", response.text());
        response
    };
    send("PUT", "/v1/stream/__ds/folds/usage?prefix=jobs/", &[], "sum /tokens by /model");
    send("PUT", "/v1/stream/wakes", &[JSON], "");
    send("PUT", SUBSCRIPTION, &[JSON], r#"{"type":"pull-wake","wake_stream":"wakes","pattern":"jobs/*"}"#);
    let handled = offset_of(&send("PUT", JOB, &[JSON], r#"{"model":"large","tokens":40}"#));
    let claim = send("POST", &format!("{SUBSCRIPTION}/claim"), &[JSON], r#"{"worker":"w"}"#);
    let claim: Value = serde_json::from_slice(&claim.body).expect("JSON");
    let acks = json!([{ "stream": "jobs/1", "offset": handled }]);
    let ack = json!({ "wake_id": claim["wake_id"], "generation": claim["generation"], "acks": acks, "done": true });
    let token = format!("Bearer {}", claim["token"].as_str().expect("a token"));
    send("POST", &format!("{SUBSCRIPTION}/ack"), &[JSON, ("Authorization", &token)], &ack.to_string());
    send("POST", JOB, &[JSON], r#"{"model":"large","tokens":2}"#);
}

/// [`check_all`], and everything that [`fill_services`] created.
fn check_services(server: &Server, visits: usize) {
    check_all(server, visits);
    assert_eq!(server.request("GET", &format!("{JOB}/state"), &[], "").text(), r#"{"large":42}"#);
    let subscription: Value = serde_json::from_slice(&server.request("GET", SUBSCRIPTION, &[], "").body).expect("JSON");
    let handled = subscription["streams"][0]["acked_offset"].as_str().expect("an offset");
    assert_eq!(read_from(server, JOB, format!("offset={handled}")), r#"[{"model":"large","tokens":2}]"#);
}

#[expect(clippy::disallowed_methods, reason = "compared with the commit times of a server on this machine")]
fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as u64
}

/// Checks that only the appends of `visits` were committed since this test began. Earlier builds keep commit times only in
/// the entries of the log. Lists have the time of the last record all the same.
fn check_since(began: u64, server: &Server, visits: usize) {
    let since = |path: &str| read_from(server, path, format!("at={began}"));
    for index in 0..STREAMS {
        assert_eq!(since(&format!("/recorded/text-{index}")), "visited, ".repeat(visits));
    }
    assert_eq!(since("/v1/stream/large"), "");
    let listed = server.request("GET", "/recorded?list&order=recent&prefix=text-", &[], "");
    let listed: Value = serde_json::from_slice(&listed.body).expect("JSON");
    assert_eq!(listed["streams"].as_array().map(Vec::len), Some(STREAMS));
    for stream in listed["streams"].as_array().into_iter().flatten() {
        let last = server.request(
            "GET",
            &format!("/recorded/{}?last=1&format=records", stream["name"].as_str().expect("text")),
            &[],
            "",
        );
        let last: Value = serde_json::from_slice(&last.body).expect("one record");
        assert!(last["time"].is_string() && stream["appended_at"] == last["time"], "{stream} ends with {last}");
    }
}

fn visit(server: &Server) {
    for index in 0..STREAMS {
        let path = format!("/recorded/text-{index}");
        assert_eq!(server.request("POST", &path, &[TEXT], "visited, ").status, 204, "{path}");
    }
}

fn tar(args: &[&str]) {
    let status = Command::new("tar").args(args).status().expect("tar runs");
    assert!(status.success(), "tar {args:?}");
}

/// A folder with a recorded data directory, which is called `node`.
fn unpack(name: &str) -> TempDir {
    let folder = TempDir::new().expect("a folder");
    tar(&["-xzf", text(&data().join(format!("{name}.tar.gz"))), "-C", text(folder.path())]);
    folder
}

/// Afterwards the store has everything.
fn stop(server: &Server) {
    server.gateway().terminate();
    assert!(server.gateway().wait().success(), "{}", server.gateway().output());
}

#[test]
#[ignore = "slow"]
fn opens_directories_of_earlier_builds() {
    for (name, _, check) in RECORDED {
        let began = now_ms();
        let folder = unpack(name);
        let dir = folder.path().join("node");
        for (visits, more) in ["", "cores = 3\n", ""].into_iter().enumerate() {
            let server = serve(&dir, more);
            check(&server, visits);
            check_since(began, &server, visits);
            visit(&server);
            check(&server, visits + 1);
            server.gateway().kill();
        }
    }
}

/// Records the first directory of the test above that has no file, and its export: see `tests/data/README.md`.
#[test]
#[ignore = "makes new files of the tree"]
fn manual_record_a_directory() {
    let archive_of = |name: &str| data().join(format!("{name}.tar.gz"));
    let (name, fill, check) = RECORDED.iter().find(|(name, ..)| !archive_of(name).exists()).expect("a new name");
    let folder = TempDir::new().expect("a folder");
    let dir = folder.path().join("node");

    let server = serve(&dir, "");
    fill(&server);
    check(&server, 0);
    server.gateway().kill();

    let server = serve(&dir, "");
    check(&server, 0);
    runs::record_export(&server, name);
    stop(&server);

    tar(&["-czSf", text(&archive_of(name)), "-C", text(folder.path()), "node"]);
}

//! What the recorded directories have from 0.4.0 on: runs with attributes, a timer and a subscription, and a webhook with a secret.
//! The recorded exports have the same runs.

use ursula_tests::run;

use super::*;

const DONE: &str = "/v1/stream/runs/done";
const WAITING: &str = "/v1/stream/runs/waiting";
const TIMERS: &str = "/v1/stream/__ds/timers/runs/waiting";
const WORKERS: &str = "/v1/stream/__ds/subscriptions/runs";
const WEBHOOK: &str = "/v1/stream/__ds/subscriptions/hook";
const EXPORTS: [&str; 2] = ["export-347a938e.ndjson", "export-bccc6c04.ndjson"];

#[track_caller]
fn send(server: &Server, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
    let response = server.request(method, path, headers, body);
    assert!(response.status < 300, "{method} {path}: {}", response.text());
    response
}

#[track_caller]
fn get(server: &Server, path: &str) -> Value {
    serde_json::from_slice(&send(server, "GET", path, &[], "").body).expect("JSON")
}

/// [`fill_services`], and the features of 0.4.0.
pub(super) fn fill_runs(server: &Server) {
    fill_services(server);

    let first = offset_of(&send(server, "PUT", DONE, &[JSON, ("Stream-Attributes", r#"{"user":"ada"}"#)], "[1]"));
    send(server, "POST", DONE, &[JSON, ("Stream-Closed", "true")], "[2,3]");
    send(server, "PUT", &format!("{DONE}/snapshot/{first}"), &[JSON], r#"{"sum":1}"#);
    send(server, "DELETE", &format!("{DONE}?before={first}"), &[], "");

    send(server, "PUT", WAITING, &[JSON], r#"{"type":"question"}"#);
    send(
        server,
        "PUT",
        &format!("{TIMERS}?id=approval"),
        &[],
        r#"{"at":"2036-01-01T00:00:00Z","data":{"type":"timeout"}}"#,
    );

    send(server, "PUT", "/v1/stream/failed", &[JSON], "");
    let workers = json!({
        "type": "pull-wake", "wake_stream": "wakes", "pattern": "runs/waiting", "from": "start", "leases": "stream",
        "dead_letter": { "stream": "failed", "max_attempts": 7 },
    });
    send(server, "PUT", WORKERS, &[JSON], &workers.to_string());
}

/// [`check_services`], and everything that [`fill_runs`] created.
pub(super) fn check_runs(server: &Server, visits: usize) {
    check_services(server, visits);
    check_streams(server);

    let timer = &get(server, TIMERS)["timers"][0];
    assert_eq!((&timer["id"], &timer["data"]), (&json!("approval"), &json!({ "type": "timeout" })));

    let workers = get(server, &format!("{WORKERS}?pending_only=true"));
    assert_eq!((&workers["from"], &workers["leases"]), (&json!("start"), &json!("stream")));
    assert_eq!(workers["dead_letter"], json!({ "stream": "failed", "max_attempts": 7 }));
    assert_eq!(workers["streams"][0]["path"], "runs/waiting");
}

/// What an export has of the runs.
fn check_streams(server: &Server) {
    assert_eq!(read(server, DONE), "[2,3]");
    assert_eq!(get(server, &format!("{DONE}/snapshot")), json!({ "sum": 1 }));
    assert_eq!(get(server, "/v1/stream/__ds/attributes/runs/done"), json!({ "user": "ada" }));

    let done = send(server, "HEAD", DONE, &[], "");
    assert!(done.header("stream-closed").is_some() && done.header("stream-earliest-offset").is_some());
    assert_eq!(read(server, WAITING), r#"[{"type":"question"}]"#);
}

/// [`fill_runs`], and a webhook of 0.5.0. No stream matches its pattern, so it is never called.
pub(super) fn fill_webhook(server: &Server) {
    fill_runs(server);

    let webhook = json!({ "url": "http://127.0.0.1:9/ursula", "authorization": "Bearer madeup" });
    send(
        server,
        "PUT",
        WEBHOOK,
        &[JSON],
        &json!({ "type": "webhook", "pattern": "none/*", "webhook": webhook }).to_string(),
    );
}

/// [`check_runs`], and the webhook.
pub(super) fn check_webhook(server: &Server, visits: usize) {
    check_runs(server, visits);
    assert_eq!(get(server, WEBHOOK)["webhook"]["has_authorization"], true);
}

/// Records the export that belongs to a directory.
pub(super) fn record_export(server: &Server, directory: &str) {
    let file = data().join(directory.replace("directory", "export")).with_extension("ndjson");
    let output = run("ursula", &["stream", "export", "--prefix", "runs/"], &[("URSULA_URL", &server.base_url)]);

    assert!(output.status.success(), "{output:?}");
    fs::write(file, output.stdout).expect("a file");
}

#[test]
fn imports_the_exports_of_earlier_releases() {
    for name in EXPORTS {
        let (server, file) = (Server::dev(), data().join(name));
        let output = run("ursula", &["stream", "import", text(&file)], &[("URSULA_URL", &server.base_url)]);

        assert!(output.status.success(), "{name}: {output:?}");
        check_streams(&server);
    }
}

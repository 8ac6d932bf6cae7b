//! Folds of whole servers: states at any position, live, as snapshots, and after failures of programs and processes.

mod choice;
mod live;
mod modules;
mod partial;
mod positions;
mod problems;
mod publishing;
mod status;
mod trims;

use serde_json::{Value, json};
use ursula_tests::{Http, Response, Server, run};

const JSON: (&str, &str) = ("Content-Type", "application/json");
const FOLDS: &str = "/default/__ds/folds";

/// Pushes a fold to the default bucket.
#[track_caller]
fn push(server: &Server, name: &str, prefix: &str, body: impl AsRef<[u8]>) -> Response {
    let response = server.request("PUT", &format!("{FOLDS}/{name}?prefix={prefix}"), &[], body);
    assert!(matches!(response.status, 200 | 201), "{}", response.text());
    response
}

/// Creates a JSON stream, or appends to it. Returns the next offset.
#[track_caller]
fn add(http: &mut Http, method: &str, path: &str, messages: &Value) -> String {
    let response = http.request(method, path, &[JSON], messages.to_string());
    assert!(matches!(response.status, 201 | 204), "{}", response.text());
    response.header("stream-next-offset").expect("an offset").to_owned()
}

/// Reads a state; every gateway uses a new fold within a few seconds.
#[track_caller]
fn state(server: &Server, path: &str) -> Response {
    let response = server.request("GET", path, &[], "");
    assert_eq!(response.status, 200, "{path}: {}", response.text());
    response
}

#[track_caller]
fn value(response: &Response) -> Value {
    serde_json::from_slice(&response.body).expect("JSON")
}

#[test]
fn a_fold_computes_the_state_of_each_stream_with_its_prefix() {
    let server = Server::tiers();
    let mut http = server.connect();
    let pushed = push(&server, "usage", "run/", "sum /tokens  by /model");
    let described = json!({ "name": "usage", "prefix": "run/", "version": "sum /tokens by /model" });
    assert_eq!((pushed.status, value(&pushed)), (201, described.clone()));
    assert_eq!(push(&server, "usage", "run/", "sum /tokens by /model").status, 200);
    assert_eq!(value(&state(&server, FOLDS)), json!({ "folds": [described] }));

    let path = "/v1/stream/run/1";
    let first = add(&mut http, "PUT", path, &json!([{ "model": "a", "tokens": 3 }, { "model": "b", "tokens": 1 }]));
    let second = add(&mut http, "POST", path, &json!({ "model": "a", "tokens": 4 }));
    for path in ["/v1/stream/run/1/state", "/default/__ds/state/run/1", "/v1/stream/__ds/state/run/1"] {
        let read = state(&server, path);
        assert_eq!(value(&read), json!({ "a": 7, "b": 1 }), "{path}");
        let headers = ["content-type", "stream-next-offset", "stream-up-to-date", "stream-fold", "stream-fold-version"];
        let expected = ["application/json", &second, "true", "usage", "sum /tokens by /model"];
        assert_eq!(headers.map(|name| read.header(name)), expected.map(Some), "{path}");
        let tag = read.header("etag").expect("a tag");
        let known = server.request("GET", path, &[("If-None-Match", tag)], "");
        assert_eq!((known.status, known.header("stream-next-offset")), (304, Some(&*second)), "{path}");
        let head = server.request("HEAD", path, &[], "");
        assert_eq!((head.status, head.header("etag"), head.body.len()), (200, Some(tag), 0), "{path}");
    }
    let earlier = state(&server, &format!("{path}/state?offset={first}"));
    assert_eq!((value(&earlier), earlier.header("stream-up-to-date")), (json!({ "a": 3, "b": 1 }), None));
    assert_eq!(value(&state(&server, &format!("{path}/state?offset=-1"))), json!({}));
    assert_eq!(value(&state(&server, &format!("{path}/state?at=2000-01-01T00:00:00Z"))), json!({}));
    assert_eq!(value(&state(&server, &format!("{path}/state?at=2126-01-01T00:00:00Z"))), json!({ "a": 7, "b": 1 }));
}

#[test]
fn the_command_line_pushes_folds_and_reads_states() {
    let server = Server::dev();
    let ursula = |args: &[&str]| {
        let output = run("ursula", args, &[("URSULA_URL", &server.base_url)]);
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
        (output.status.code(), text(output.stdout), text(output.stderr))
    };
    let (code, pushed, _) = ursula(&["fold", "push", "count by /id", "--prefix", "run/"]);
    assert_eq!((code, &*pushed), (Some(0), "pushed count for streams with the prefix 'run/': count by /id\n"));
    let first = add(&mut server.connect(), "PUT", "/v1/stream/run/1", &json!([{ "id": "a" }]));
    add(&mut server.connect(), "POST", "/v1/stream/run/1", &json!([{ "id": "a" }]));
    assert_eq!(ursula(&["stream", "state", "run/1"]).1, r#"{"a":2}"#);
    assert_eq!(ursula(&["stream", "state", "run/1", "--offset", &first]).1, r#"{"a":1}"#);
    assert_eq!(ursula(&["stream", "state", "run/1", "--at", "2000-01-01T00:00:00Z"]).1, "{}");
    let (_, listed, _) = ursula(&["fold", "ls"]);
    assert_eq!(listed.split_whitespace().collect::<Vec<_>>(), ["count", "run/", "count", "by", "/id"]);
    assert_eq!(ursula(&["fold", "rm", "count"]).1, "removed count\n");
    let (code, _, problem) = ursula(&["stream", "state", "run/1"]);
    assert!(code == Some(1) && problem.starts_with("error: the stream has no state"), "{code:?} {problem}");
    let (code, _, problem) = ursula(&["fold", "push", "missing.wasm", "--prefix", ""]);
    assert!(code == Some(1) && problem.starts_with("error: cannot read missing.wasm: "), "{code:?} {problem}");
}

/// A stream of the same name as the short form of a state comes first, and stays usable.
#[test]
fn an_existing_stream_comes_before_a_state() {
    let server = Server::dev();
    let mut http = server.connect();
    add(&mut http, "PUT", "/v1/stream/a", &json!([1, 2]));
    let missing = server.request("GET", "/v1/stream/a/state", &[], "");
    assert_eq!(missing.status, 404);
    assert!(missing.has_code("stream_not_found") && missing.text().contains("push a fold"), "{}", missing.text());
    push(&server, "count", "", "count");
    assert_eq!(value(&state(&server, "/v1/stream/a/state")), json!(2));
    add(&mut http, "PUT", "/v1/stream/a/state", &json!(["own"]));
    assert_eq!(value(&state(&server, "/v1/stream/a/state")), json!(["own"]));
    assert_eq!(server.request("HEAD", "/v1/stream/a/state", &[], "").header("stream-fold"), None);
    assert_eq!(value(&state(&server, "/default/__ds/state/a")), json!(2));
    assert_eq!(value(&state(&server, "/default/__ds/state/a/state")), json!(1));
}

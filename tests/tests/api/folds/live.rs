//! Live readers of a state: each new state or its patch, and everything that a plain read would report.

use serde_json::{Value, json};
use ursula_tests::{Events, Server};

use super::{FOLDS, JSON, add, push, state, value};

/// The next `data` or `patch` event, and the `control` event after it.
struct Update {
    kind: String,
    value: Value,
    id: String,
    control: Value,
    control_id: String,
}

#[track_caller]
fn next(events: &mut Events) -> Update {
    let (event, control) = (events.next_event().expect("a state"), events.next_event().expect("a position"));
    assert_eq!(control.kind, "control");
    let parse = |text: &str| serde_json::from_str(text).expect("JSON");
    Update {
        value: parse(&event.data),
        kind: event.kind,
        id: event.id.expect("an id"),
        control: parse(&control.data),
        control_id: control.id.expect("an id"),
    }
}

fn resume(server: &Server, id: &str) -> Events {
    Events::open_url(server, &format!("/v1/stream/a/state?live=sse&partial=true&lastEventId={id}"))
}

#[test]
fn live_readers_get_each_new_state() {
    let server = Server::dev();
    let mut http = server.connect();
    push(&server, "count", "", "count");
    let first = add(&mut http, "PUT", "/v1/stream/a", &json!([1, 2]));
    let mut events = Events::open_url(&server, "/v1/stream/a/state?live=sse");
    let update = next(&mut events);
    assert_eq!((&*update.kind, update.value, &update.id), ("data", json!(2), &first));
    assert_eq!(update.control, json!({ "streamNextOffset": first, "upToDate": true, "streamFoldVersion": "count" }));
    let second = add(&mut http, "POST", "/v1/stream/a", &json!([3]));
    let update = next(&mut events);
    assert_eq!((update.value, &update.id, &update.control["streamNextOffset"]), (json!(3), &second, &json!(second)));

    // A client that reconnects gets only what it does not have.
    let mut again = resume(&server, &update.control_id);
    let mut from_offset = Events::open_url(&server, &format!("/v1/stream/a/state?live=sse&offset={second}"));
    let closed = http.request("POST", "/v1/stream/a", &[JSON, ("Stream-Closed", "true")], "[4,5]");
    let last = next(&mut events);
    assert_eq!(
        (last.value, Some(&*last.id), &*last.control_id),
        (json!(5), closed.header("stream-next-offset"), "end")
    );
    assert_eq!(events.next_event(), None, "the response ends with the stream");
    assert_eq!([next(&mut again).value, next(&mut from_offset).value], [json!(5), json!(5)]);
}

#[test]
fn live_readers_learn_that_the_fold_stopped_and_that_it_has_a_new_version() {
    let server = Server::dev();
    let mut http = server.connect();
    push(&server, "fold", "", "sum");
    add(&mut http, "PUT", "/v1/stream/a", &json!([7]));
    let mut events = Events::open_url(&server, "/v1/stream/a/state?live=sse&partial=true");
    let healthy = next(&mut events);
    add(&mut http, "POST", "/v1/stream/a", &json!(["two", 3]));
    let stopped = next(&mut events);
    for update in [&stopped, &next(&mut resume(&server, &healthy.control_id))] {
        let error = update.control["streamFoldError"].as_str().expect("a reason");
        assert!(error.starts_with("invalid_event: ") && update.control["upToDate"].is_null(), "{}", update.control);
        assert_eq!((&update.value, &update.id), (&json!(7), &healthy.id));
    }

    let pushed = server.request("PUT", &format!("{FOLDS}/fold?prefix=&skip-refused=true"), &[], "sum");
    assert_eq!(value(&pushed)["skipRefused"], json!(true));
    let skipping = next(&mut resume(&server, &stopped.control_id));
    assert_eq!((&skipping.value, &skipping.control["streamFoldSkipped"]), (&json!(10), &json!(1)));
    assert_eq!(state(&server, "/v1/stream/a/state").header("stream-fold-skipped"), Some("1"));

    push(&server, "fold", "", "count");
    let counted = next(&mut resume(&server, &skipping.control_id));
    assert_eq!(
        (counted.value, counted.id, &counted.control["streamFoldVersion"]),
        (json!(3), skipping.id, &json!("count"))
    );
}

#[test]
fn a_reader_that_accepts_patches_gets_only_the_changes() {
    let server = Server::dev();
    let mut http = server.connect();
    push(&server, "merge", "", "merge");
    add(&mut http, "PUT", "/v1/stream/a", &json!({ "text": "x".repeat(20_000), "step": 1 }));
    let path = "/v1/stream/a/state?live=sse&patch=true";
    let mut events = Events::open_url(&server, path);
    let first = next(&mut events);
    assert_eq!((&*first.kind, &first.value["step"]), ("data", &json!(1)));
    let replace = |step: u32| json!({ "op": "replace", "path": "/step", "value": step });
    for step in [2, 3] {
        add(&mut http, "POST", "/v1/stream/a", &json!({ "step": step }));
        let update = next(&mut events);
        assert_eq!((&*update.kind, update.value), ("patch", json!([replace(step)])));
    }
    let missed = next(&mut Events::open_url(&server, &format!("{path}&lastEventId={}", first.control_id)));
    assert_eq!((&*missed.kind, missed.value), ("patch", json!([replace(2), replace(3)])));
    assert_eq!(next(&mut resume(&server, &first.control_id)).kind, "data", "patches only on request");
}

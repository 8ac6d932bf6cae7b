//! Runs whose exporter falls silent.

use super::*;

/// Sends the span of a model call, or with id 1 that of the agent around it.
fn export(server: &Server, trace: u128, id: u64, headers: &[(&str, &str)]) {
    let operation = if id == 1 { "invoke_agent" } else { "chat" };
    let span = json!({
        "traceId": format!("{trace:032x}"),
        "spanId": format!("{id:016x}"),
        "parentSpanId": if id == 1 { "" } else { "0000000000000001" },
        "attributes": [{ "key": "gen_ai.operation.name", "value": { "stringValue": operation } }],
    });
    let body = json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": [span] }] }] });

    assert_eq!(server.request("POST", TRACES, &[&[JSON], headers].concat(), body.to_string()).status, 200);
}

fn server_with_timers(abandon_after_ms: &str) -> Server {
    let server = Server::dev_with_settings(&format!("[gateway]\notlp_abandon_after_ms = {abandon_after_ms}"));
    server.request("PUT", "/default/first", &[], "");

    let cancel = || server.request("DELETE", "/default/__ds/timers/first?id=a", &[], "");
    eventually("a feature level", || (cancel().status == 204).then_some(()));
    server
}

fn outcome(server: &Server, trace: u128) -> Value {
    let attributes = get(server, &format!("/default/__ds/attributes/traces/{trace:032x}"));
    json!([attributes["status"], attributes["error"]])
}

fn has_timer(server: &Server, trace: u128) -> bool {
    get(server, &format!("/default/__ds/timers/traces/{trace:032x}"))["timers"][0]["id"] == "alive"
}

#[test]
fn a_silent_run_fails_each_time_until_its_agent_ends() {
    let server = server_with_timers("100");
    let abandoned = json!(["failed", "abandoned"]);

    for call in [2, 3] {
        export(&server, 1, call, &[]);
        eventually("the mark", || (outcome(&server, 1) == abandoned).then_some(()));
    }

    export(&server, 1, 1, &[]);
    assert_eq!(outcome(&server, 1), json!(["done", null]));
    assert_eq!(names(&server, 1).len(), 3, "the timer appends nothing");
}

#[test]
fn only_the_running_trace_of_an_agent_has_a_timer() {
    let server = server_with_timers("3600000");

    export(&server, 1, 2, &[]);
    assert!(has_timer(&server, 1));
    export(&server, 1, 1, &[]);
    assert!(!has_timer(&server, 1), "it has ended");

    assert_eq!(server.request("POST", TRACES, &[PROTOBUF], request([(2, 2)])).status, 200);
    assert!(!has_timer(&server, 2), "it has no agent, model or tool");
    export(&server, 2, 3, &[]);
    assert!(has_timer(&server, 2));

    export(&server, 3, 2, &[("Stream-TTL", "600")]);
    assert!(!has_timer(&server, 3), "it expires first");

    export(&server, 4, 2, &[("Stream-Attributes", r#"{"status":"running"}"#)]);
    assert!(!has_timer(&server, 4), "its status is fixed");
}

#[test]
fn the_timer_can_be_turned_off() {
    let server = server_with_timers("0");

    export(&server, 1, 2, &[]);

    assert!(!has_timer(&server, 1));
}

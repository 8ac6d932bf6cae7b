//! Only a client that asks for it gets a state that lacks events, or can make a state lack them.

use serde_json::json;
use ursula_tests::{Events, Server, run};

use super::{FOLDS, add, push, state, value};

/// A server with a sum that has stopped in `stopped`, and lacks the beginning of `trimmed`. Both partial states are 40.
fn with_partial_states() -> Server {
    let server = Server::dev();
    let mut http = server.connect();
    let first = add(&mut http, "PUT", "/default/trimmed", &json!([1002]));
    add(&mut http, "POST", "/default/trimmed", &json!([40]));
    assert_eq!(http.request("DELETE", &format!("/default/trimmed?before={first}"), &[], "").status, 204);

    push(&server, "sum", "", "sum");
    add(&mut http, "PUT", "/default/stopped", &json!([40]));
    add(&mut http, "POST", "/default/stopped", &json!(["2", 1000]));
    server
}

#[test]
fn a_state_or_a_preview_that_lacks_events_is_refused() {
    let server = with_partial_states();
    for (name, reason) in [("stopped", "invalid_event"), ("trimmed", "were trimmed")] {
        for path in [format!("/default/{name}/state?offset=now"), format!("/default/__ds/preview/{name}?fold=sum")] {
            let partial = state(&server, &format!("{path}&partial=true"));
            assert_eq!(value(&partial), json!(40), "{path}");

            let known = [("If-None-Match", partial.header("etag").expect("a tag"))];
            for headers in [&known[..], &[]] {
                let refused = server.request("GET", &path, headers, "");
                let text = refused.text();
                assert!(refused.status == 409 && refused.has_code("state_incomplete"), "{path}: {text}");
                assert!(text.contains(reason) && text.contains("partial=true"), "{path}: {text}");
            }
            assert_eq!(server.request("HEAD", &path, &[], "").status, 409, "{path}");
        }
    }
}

#[test]
fn live_states_end_with_an_error_instead_of_a_partial_state() {
    let server = with_partial_states();
    let open = |name: &str| Events::open_url(&server, &format!("/default/{name}/state?live=sse"));
    add(&mut server.connect(), "PUT", "/default/healthy", &json!([1]));
    let mut stopping = open("healthy");
    assert_eq!([(); 2].map(|()| stopping.next_event().expect("an event").kind), ["data", "control"]);
    add(&mut server.connect(), "POST", "/default/healthy", &json!([2, "three"]));

    for mut events in [open("stopped"), open("trimmed"), stopping] {
        let error = events.next_event().expect("an event");
        assert!(error.kind == "error" && error.data.contains("\"state_incomplete\""), "{error:?}");
        assert_eq!(events.next_event(), None);
    }
}

#[test]
fn the_command_prints_a_partial_state_only_with_its_flag() {
    let server = with_partial_states();
    for (name, lack) in [("stopped", "the fold stopped"), ("trimmed", "trimmed events")] {
        let ursula = |flags: &[&str]| {
            let args = [&["stream", "state", name], flags].concat();
            let output = run("ursula", &args, &[("URSULA_URL", &server.base_url)]);
            let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
            (output.status.code(), text(output.stdout), text(output.stderr))
        };

        let (code, printed, said) = ursula(&[]);
        assert!(code == Some(1) && printed.is_empty() && said.contains("--partial"), "{code:?} {printed} {said}");
        let (code, printed, said) = ursula(&["--partial"]);
        assert!(code == Some(0) && printed == "40" && said.contains(lack), "{code:?} {printed} {said}");
    }
}

#[test]
fn a_trim_does_not_remove_events_that_a_stopped_fold_still_needs() {
    let server = with_partial_states();
    let mut http = server.connect();
    let trim = |name: &str, query: &str| server.request("DELETE", &format!("/default/{name}?before={query}"), &[], "");
    let earliest = |name: &str| {
        let head = server.request("HEAD", &format!("/default/{name}"), &[], "");
        head.header("stream-earliest-offset").map(str::to_owned)
    };

    let end = add(&mut http, "POST", "/default/stopped", &json!([2]));
    let refused = trim("stopped", &end);
    assert!(refused.status == 409 && refused.has_code("state_not_saved"), "{}", refused.text());
    assert!(refused.text().contains("invalid_event") && refused.text().contains("lose-state=true"));
    assert!(trim("stopped", &format!("{end}&lose-state=yes")).has_code("invalid_query"));
    assert_eq!(earliest("stopped"), None);

    let lost = add(&mut http, "PUT", "/default/lost", &json!(["one"]));
    assert_eq!(trim("lost", &format!("{lost}&lose-state=true")).status, 204);
    assert_eq!(earliest("lost"), Some(lost));

    let incomplete = add(&mut http, "POST", "/default/trimmed", &json!(["one"]));
    assert_eq!(trim("trimmed", &incomplete).status, 204, "it has no complete state to lose");

    assert_eq!(server.request("PUT", &format!("{FOLDS}/sum?prefix=&skip-refused=true"), &[], "sum").status, 200);
    assert_eq!(trim("stopped", &end).status, 204);
    assert_eq!(value(&state(&server, "/default/stopped/state")), json!(1042));
}

#[test]
fn a_trim_does_not_lose_a_state_that_the_snapshot_of_a_client_keeps_from_being_saved() {
    let server = Server::dev();
    push(&server, "sum", "", "sum");
    let first = add(&mut server.connect(), "PUT", "/default/a", &json!([1]));
    let second = add(&mut server.connect(), "POST", "/default/a", &json!([2]));
    assert_eq!(server.request("PUT", &format!("/default/a/snapshot/{second}"), &[], "mine").status, 201);
    let trim = |query: &str| server.request("DELETE", &format!("/default/a?before={query}"), &[], "");

    let refused = trim(&first);
    assert!(refused.has_code("state_not_saved") && refused.text().contains("of a client"), "{}", refused.text());
    assert_eq!(value(&state(&server, "/default/a/state")), json!(3));

    assert_eq!(trim(&format!("{first}&lose-state=true")).status, 204);
    assert_eq!(trim(&second).status, 204, "it has no complete state to lose");
}

#[test]
fn the_snapshot_of_a_client_does_not_replace_the_state_of_a_trimmed_stream() {
    let server = Server::dev();
    push(&server, "sum", "", "sum");
    let first = add(&mut server.connect(), "PUT", "/default/a", &json!([1002]));
    let end = add(&mut server.connect(), "POST", "/default/a", &json!([40]));
    assert_eq!(server.request("DELETE", &format!("/default/a?before={first}"), &[], "").status, 204);
    let publish = || server.request("PUT", &format!("/default/a/snapshot/{end}"), &[], "mine");

    let refused = publish();
    assert!(refused.has_code("state_not_saved") && refused.text().contains(&first), "{}", refused.text());
    assert_eq!(server.request("GET", "/default/a/snapshot", &[], "").text(), "1002");

    assert_eq!(server.request("DELETE", &format!("/default/a/snapshot/{first}"), &[], "").status, 204);
    assert_eq!(publish().status, 201);
}

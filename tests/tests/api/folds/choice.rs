//! Streams that choose their fold when they are created.

use serde_json::json;
use ursula_tests::{Response, Server, run};

use super::publishing::{await_snapshot, eager};
use super::{FOLDS, JSON, add, push, state, value};

const SUM: (&str, &str) = ("Stream-Fold", "sum");

fn offer(server: &Server, fold: &str) {
    let pushed = server.request("PUT", &format!("{FOLDS}/{fold}?opt-in=true"), &[], fold);
    assert_eq!((pushed.status, value(&pushed)), (201, json!({ "name": fold, "prefix": null, "version": fold })));
}

fn create(server: &Server, name: &str, headers: &[(&str, &str)], body: &str) -> Response {
    server.request("PUT", &format!("/v1/stream/{name}"), headers, body)
}

#[test]
#[ignore = "slow"]
fn a_stream_chooses_its_fold() {
    let (_folder, file) = eager();
    let server = Server::tiers_with(&["--config", &file], &[]);
    let other = server.another_gateway_with(&["--config", &file]);
    push(&server, "count", "counted/", "count");
    // The first gateway has a table without this fold in its cache.
    offer(&other, "sum");
    for name in ["a", "counted/a"] {
        let path = format!("/v1/stream/{name}");
        let created = create(&server, name, &[JSON, SUM], "[1000,2000]");
        assert_eq!((created.status, created.header("content-type")), (201, Some(JSON.1)), "{}", created.text());
        add(&mut server.connect(), "POST", &path, &json!(4));
        assert_eq!(value(&state(&server, &format!("{path}/state"))), json!(3004), "the choice comes before a prefix");
        let head = server.request("HEAD", &path, &[], "");
        assert_eq!((head.header("stream-fold"), head.header("content-type")), (Some("sum"), Some(JSON.1)));
        assert_eq!(state(&server, &path).header("content-type"), Some(JSON.1));
        assert_eq!(value(&state(&server, &format!("{path}/bootstrap?format=json")))["stream"]["content_type"], JSON.1);
        let refused = server.request("POST", &path, &[("Content-Type", "text/plain")], "x");
        assert!(refused.status == 409 && !refused.text().contains("fold"), "{}", refused.text());
    }
    await_snapshot(&server, "/v1/stream/a", None);
    assert_eq!(create(&server, "plain", &[JSON], "[1]").status, 201);
    assert!(server.request("GET", "/v1/stream/plain/state", &[], "").has_code("stream_not_found"));
    assert_eq!(server.request("DELETE", &format!("{FOLDS}/sum"), &[], "").status, 204);
    assert!(server.request("GET", "/v1/stream/counted/a/state", &[], "").has_code("state_not_found"));
}

#[test]
fn a_fork_has_the_fold_of_its_source_unless_it_chooses_another() {
    let server = Server::dev();
    ["sum", "count"].into_iter().for_each(|fold| offer(&server, fold));
    assert_eq!(create(&server, "source", &[JSON, SUM], "[10,20]").status, 201);
    let from = ("Stream-Forked-From", "/v1/stream/source");
    for (name, headers, body, expected) in [
        ("bare", &[from][..], "", 30),
        ("longer", &[from], "[1]", 31),
        ("typed", &[from, JSON, SUM], "", 30),
        ("counted", &[from, ("Stream-Fold", "count")], "", 2),
    ] {
        assert_eq!([(); 2].map(|()| create(&server, name, headers, body).status), [201, 200], "{name}");
        assert_eq!(value(&state(&server, &format!("/v1/stream/{name}/state"))), json!(expected), "{name}");
    }
}

#[test]
fn an_invalid_choice_changes_nothing() {
    let server = Server::dev();
    offer(&server, "sum");
    push(&server, "count", "counted/", "count");
    let long = format!("application/json; note={}", "x".repeat(225));
    for (headers, code) in [
        ([JSON, ("Stream-Fold", "missing")], "fold_not_found"),
        ([JSON, ("Stream-Fold", "a;b")], "invalid_name"),
        ([JSON, ("Stream-Fold", "count")], "invalid_header"),
        ([("Content-Type", &long), SUM], "invalid_header"),
    ] {
        let refused = create(&server, "a", &headers, "");
        assert!(refused.has_code(code), "{headers:?}: {}", refused.text());
    }
    assert_eq!(create(&server, "a", &[JSON], "").status, 201);
    let conflict = create(&server, "a", &[JSON, SUM], "");
    assert!(
        conflict.status == 409 && conflict.text().contains("Stream-Fold is none there and sum"),
        "{}",
        conflict.text()
    );
    // A client that knows no folds can still make sure that the stream exists.
    assert_eq!(
        [&[JSON, SUM][..], &[JSON, SUM], &[JSON]].map(|headers| create(&server, "b", headers, "").status),
        [201, 200, 200]
    );
    for query in ["opt-in=yes", "opt-in=true&prefix=a"] {
        assert!(
            server.request("PUT", &format!("{FOLDS}/sum?{query}"), &[], "sum").has_code("invalid_query"),
            "{query}"
        );
    }
}

#[test]
fn the_command_line_offers_and_chooses_folds() {
    let server = Server::dev();
    let ursula = |line: &str| {
        let output = run("ursula", &line.split(' ').collect::<Vec<_>>(), &[("URSULA_URL", &server.base_url)]);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    assert_eq!(ursula("fold push sum --opt-in"), "pushed sum for streams that choose it: sum\n");
    assert!(ursula("fold ls").contains(" (opt-in) "));
    ursula("stream create a --content-type application/json --fold sum");
    add(&mut server.connect(), "POST", "/v1/stream/a", &json!([3, 4]));
    assert_eq!(ursula("stream state a"), "7");
    assert!(ursula("stream head a --output json").contains(r#""fold":"sum""#));
}

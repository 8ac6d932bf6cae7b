//! A copy from an export has the reads, the snapshots, the states and the place in the order by activity that its source has.

mod random;

use serde_json::json;
use ursula_tests::Http;

use super::export::{faulty, import, interrupt_each_request};
use super::finding::fill;
use super::*;

const JSON: (&str, &str) = ("Content-Type", "application/json");
const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const COUNTED: (&str, &str) = ("Stream-Fold", "count");
/// An export of 0.2.0, with a trimmed stream.
const VERSION_1: &str = r#"{"kind":"export","version":1,"prefix":"old/","exported_at":"2030-01-31T12:05:00.000Z"}
{"kind":"stream","stream":"old/a","content_type":"application/json","closed":true,"earliest":"0000000000000003_0000000000070000","tail":"0000000000000003_0000000000070002","created_at":"2030-01-31T12:00:00.000Z","appended_at":"2030-01-31T12:00:02.000Z","settings":{"begins_at_snapshot":true},"attributes":{"user":"ada"}}
{"kind":"record","stream":"old/a","offset":"0000000000000003_0000000000070000","next":"0000000000000003_0000000000070002","time":"2030-01-31T12:00:02.000Z","data":7}
{"kind":"stream","stream":"old/b","content_type":"text/plain","closed":false,"tail":"0000000000000000_0000000000000002","created_at":"2030-01-31T12:00:00.000Z","appended_at":"2030-01-31T12:00:01.000Z","settings":{},"attributes":{}}
{"kind":"record","stream":"old/b","offset":"0000000000000000_0000000000000000","next":"0000000000000000_0000000000000002","time":"2030-01-31T12:00:01.000Z","data":"hi"}
{"kind":"end","streams":2,"records":2}
"#;

/// A server with folds that streams can choose.
fn with_folds() -> Server {
    let server = Server::dev();
    for fold in ["count", "yjs"] {
        assert_eq!(server.request("PUT", &format!("/default/__ds/folds/{fold}?opt-in=true"), &[], fold).status, 201);
    }
    server
}

#[track_caller]
fn change(server: &Server, method: &str, path: &str, headers: &[(&str, &str)], body: impl AsRef<[u8]>) {
    let response = server.request(method, &format!("/v1/stream/{path}"), headers, body);
    assert!(response.status < 300, "{method} {path}: {}", response.text());
}

fn get(http: &mut Http, path: &str) -> ursula_tests::Response {
    http.request("GET", &format!("/v1/stream/{path}"), &[], "")
}

fn position(offset: &Value) -> u64 {
    offset.as_str().and_then(|offset| offset[17..].parse().ok()).expect("an offset")
}

fn records(http: &mut Http, name: &str) -> Vec<Value> {
    get(http, &format!("{name}?format=records")).text().lines().map(json).collect()
}

fn snapshots(http: &mut Http, name: &str) -> Vec<Value> {
    json(&get(http, &format!("{name}/snapshot?list")).text())["snapshots"].as_array().expect("a list").clone()
}

fn is_state(snapshot: &Value) -> bool {
    snapshot["content_type"].as_str().is_some_and(|text| text.contains("fold="))
}

/// The state at an offset, and whether it is complete.
fn state(http: &mut Http, name: &str, offset: &str) -> (u16, Vec<u8>, bool) {
    let state = get(http, &format!("__ds/state/{name}?offset={offset}&partial=true"));
    (state.status, state.body.clone(), state.header("stream-fold-start").is_none())
}

/// What readers get of a stream, except for states. Positions count back from the tail.
fn view(http: &mut Http, name: &str) -> Value {
    let head = http.request("HEAD", &format!("/v1/stream/{name}"), &[], "");
    let tail = position(&head.header("stream-next-offset").into());
    let settings =
        ["content-type", "stream-closed", "stream-fold", "stream-retention-snapshot", "stream-retention-max-snapshots"];
    let records: Vec<Value> =
        records(http, name).iter().map(|it| json!([tail - position(&it["next"]), it["data"], it["base64"]])).collect();
    let listed = snapshots(http, name);
    let mut of_clients = Vec::new();
    for snapshot in listed.iter().filter(|snapshot| !is_state(snapshot)) {
        of_clients.push(json!([tail - position(&snapshot["offset"]), snapshot["content_type"], snapshot["etag"]]));
    }
    // A client loads its document from its snapshot and the records after it.
    let document = listed.last().filter(|newest| !is_state(newest)).map(|_| {
        let loaded = json(&get(http, &format!("{name}/bootstrap?format=json")).text());
        ["snapshot", "stream"].map(|part| json!([loaded[part]["data"], loaded[part]["base64"]]))
    });
    json!({
        "settings": settings.map(|name| head.header(name)),
        "is_trimmed": head.header("stream-earliest-offset").is_some(),
        "from_start": get(http, &format!("{name}?offset=0000000000000000_0000000000000000")).status,
        "records": records, "snapshots": of_clients, "document": document,
    })
}

/// The names below a prefix, the most recent one first.
fn recent(url: &str, prefix: &str) -> Vec<String> {
    done(url, &["ls", "--recent", "--prefix", prefix]).lines().map(|name| name[prefix.len()..].to_owned()).collect()
}

#[track_caller]
fn assert_copied(server: &Server, prefix: &str) {
    let (names, http) = (recent(&server.base_url, "old/"), &mut server.connect());
    assert_eq!(recent(&server.base_url, prefix), names);
    for name in names {
        let [old, new] = ["old/", prefix].map(|prefix| format!("{prefix}{name}"));
        assert_eq!(view(http, &new), view(http, &old), "{new}");
        assert_eq!(state(http, &new, "now"), state(http, &old, "now"), "{new}");
    }
}

#[track_caller]
fn copy(url: &str, prefix: &str) -> String {
    let export = done(url, &["export", "--prefix", "old/"]);
    let (code, _, err) = import(url, &["--as", prefix], &export);
    assert_eq!((code, &*err), (0, ""));
    export
}

/// A stream that begins at its snapshot, and one whose trimmed beginning lives on in its state.
fn trimmed_streams(server: &Server) {
    let ends = fill(server, "old/state", &[JSON, COUNTED], &["[1,2,3]", "4"]);
    change(server, "DELETE", &format!("old/state?before={}", ends[0]), &[], "");
    let ends =
        fill(server, "old/document", &[TEXT, ("Stream-Retention-Snapshot", "true")], &[&"a".repeat(10_000), "b"]);
    change(server, "PUT", &format!("old/document/snapshot/{}", ends[0]), &[TEXT], "many");
}

#[test]
fn a_fork_keeps_the_state_that_it_takes_from_its_source() {
    let server = with_folds();
    let ends = fill(&server, "source", &[JSON, COUNTED], &["[1,2,3]", "4", "5"]);
    change(&server, "DELETE", &format!("source?before={}", ends[0]), &[], "");
    change(&server, "PUT", "old/fork", &[("Stream-Forked-From", "/v1/stream/source")], "");
    let http = &mut server.connect();
    let own = snapshots(http, "old/fork").remove(0);
    change(&server, "DELETE", &format!("old/fork/snapshot/{}", own["offset"].as_str().expect("text")), &[], "");
    copy(&server.base_url, "new/");
    assert_copied(&server, "new/");
    assert_eq!(state(http, "new/fork", "now"), (200, b"5".to_vec(), true));
}

#[test]
fn an_export_names_a_fork_whose_history_only_its_source_has() {
    let server = with_folds();
    trimmed_streams(&server);
    change(&server, "PUT", "old/fork", &[("Stream-Forked-From", "/v1/stream/old/document")], "");
    let notes = || stream(&server.base_url, &["export", "--prefix", "old/"]).2;
    let warned = notes();
    assert!(
        warned.contains("old/fork is a trimmed fork without a snapshot") && !warned.contains("document"),
        "{warned}"
    );
    let head = server.request("HEAD", "/v1/stream/old/fork", &[], "");
    let tail = head.header("stream-next-offset").expect("a tail");
    change(&server, "PUT", &format!("old/fork/snapshot/{tail}"), &[TEXT], "all");
    assert!(!notes().contains("old/fork"));
}

#[test]
#[ignore = "needs Python"]
fn an_import_of_trimmed_streams_can_be_repeated_after_any_change() {
    let server = with_folds();
    trimmed_streams(&server);
    let export = copy(&server.base_url, "whole/");
    let (url, _proxy) = faulty(&server, &json!([]));
    for (method, requests_min) in [("PUT", 4), ("POST", 1)] {
        let requests = interrupt_each_request(&server, &url, method, &export, assert_copied);
        assert!(requests >= requests_min, "{requests} of {method}");
    }
}

#[test]
fn a_later_export_adds_records_and_snapshots_but_not_after_a_trim() {
    let server = with_folds();
    let url = &server.base_url;
    trimmed_streams(&server);
    let ends = fill(&server, "old/same", &[JSON], &["1", "1", "1"]);
    change(&server, "DELETE", &format!("old/same?before={}", ends[0]), &[], "");
    copy(url, "new/");
    change(&server, "POST", "old/state", &[JSON], "5");
    change(&server, "PUT", &format!("old/same/snapshot/{}", ends[2]), &[JSON], "3");
    copy(url, "new/");
    assert_copied(&server, "new/");

    // The records are equal to those of the copy, but are other ones.
    change(&server, "POST", "old/same", &[JSON], "1");
    change(&server, "DELETE", &format!("old/same?before={}", ends[1]), &[], "");
    let (code, _, err) = import(url, &["--as", "new/"], done(url, &["export", "--prefix", "old/"]));
    assert!(code == 1 && err.contains("new/same") && err.contains("nothing was imported"), "{err}");
}

#[test]
#[ignore = "slow"]
fn an_import_of_trimmed_streams_changes_nothing_below_feature_level_5() {
    let server = Server::dev_with_settings("[node]\nfeature_level_max = 4");

    let (code, _, err) = import(&server.base_url, &["--patience", "5"], VERSION_1);

    assert_eq!(done(&server.base_url, &["ls"]), "", "{err}");
    assert!(code == 1 && err.contains("old/a is trimmed") && err.contains("feature level 5"), "{err}");
    assert!(err.ends_with("; nothing was imported\n") && !err.contains("applied"), "{err}");
}

#[test]
fn a_large_snapshot_has_parts_that_must_all_be_there() {
    let server = Server::dev();
    let ends = fill(&server, "old/a", &[TEXT], &["a"]);
    let bytes: Vec<u8> = (0..(2 << 20) + 1).map(|number: u32| (number % 251) as u8).collect();
    change(&server, "PUT", &format!("old/a/snapshot/{}", ends[0]), &[("Content-Type", "image/png")], &bytes);
    let export = copy(&server.base_url, "new/");
    assert!(get(&mut server.connect(), "new/a/snapshot").body == bytes);
    let lines: Vec<&str> = export.split_inclusive('\n').collect();
    for (kept, why) in [
        (&[0, 1, 2, 3, 5, 6][..], "line 5: the snapshot at"),
        (&[0, 1, 2, 3, 4, 6], "line 6: the last parts of a snapshot are missing"),
        (&[0, 1, 3], "line 3: the snapshot at"),
        (&[0, 1, 2, 6], "should have 1 stream with 1 record and 1 snapshot"),
    ] {
        let input: String = kept.iter().map(|line| lines[*line]).collect();
        let (code, _, err) = import(&server.base_url, &["--as", "cut/"], input);
        assert!(code == 1 && err.contains(why) && err.contains("nothing was imported"), "{err}");
    }
}

#[test]
fn a_retention_by_size_leaves_the_copy_whole_or_fails_the_import() {
    let server = Server::dev();
    let url = &server.base_url;
    let append = format!("{:?}", vec!["a".repeat(1000); 600]);
    fill(&server, "old/a", &[JSON, ("Stream-Retention-Max-Bytes", "300000")], &[&append]);
    copy(url, "new/");
    assert_copied(&server, "new/");

    // A fork keeps what it has inherited until its own appends exceed the limit.
    fill(&server, "source", &[TEXT], &["one", "two", "three"]);
    change(
        &server,
        "PUT",
        "forks/a",
        &[("Stream-Forked-From", "/v1/stream/source"), ("Stream-Retention-Max-Bytes", "5")],
        "",
    );
    let export = done(url, &["export", "--prefix", "forks/"]);
    let (code, _, err) = import(url, &["--as", "short/"], &export);
    assert!(code == 1 && err.contains("the retention by size has trimmed"), "{err}");
    assert_eq!(import(url, &["--as", "whole/", "--no-settings"], &export).0, 0);
    assert_eq!(done(url, &["read", "whole/a"]), "onetwothree");
}

#[test]
fn streams_of_one_millisecond_keep_their_order() {
    let server = Server::dev();
    let mut connections: Vec<Http> = (0..40).map(|_| server.connect()).collect();
    for (number, http) in connections.iter_mut().enumerate() {
        http.send_request("PUT", &format!("/v1/stream/old/{}", number * 7 % 40), &[TEXT], "a");
    }
    assert!(connections.iter_mut().all(|http| http.response(false).status == 201));
    copy(&server.base_url, "new/");
    assert_eq!(recent(&server.base_url, "new/"), recent(&server.base_url, "old/"));
}

#[test]
fn an_export_of_version_1_is_imported_and_looks_trimmed() {
    let server = Server::dev();
    let (url, http) = (&server.base_url, &mut server.connect());
    let (code, out, err) = import(url, &[], VERSION_1);
    assert_eq!((code, &*out), (0, "imported 2 streams with 2 records\n"), "{err}");
    assert!(err.contains("version 1 has no snapshots") && err.contains("1 trimmed stream"), "{err}");
    let [a, b] = ["old/a", "old/b"].map(|name| view(http, name));
    assert_eq!((&a["records"], &a["from_start"]), (&json!([[0, 7, null]]), &410.into()));
    assert_eq!((&b["records"], &b["from_start"]), (&json!([[0, "hi", null]]), &200.into()));
    assert_eq!(recent(url, "old/"), ["a", "b"]);
    assert!(import(url, &[], VERSION_1).1.contains("2 streams and 2 records existed already"));
}

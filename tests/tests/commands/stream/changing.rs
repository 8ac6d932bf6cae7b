//! Commands stay true while their streams change, and after a signal.

use super::finding::fill;
use super::*;

const JSON: (&str, &str) = ("Content-Type", "application/json");
const TEXT: (&str, &str) = ("Content-Type", "text/plain");

#[test]
#[ignore = "slow"]
fn an_export_has_no_attributes_that_are_older_than_its_content() {
    let server = Server::dev();
    let of_ada = ("Stream-Attributes", r#"{"status":"running","user":"ada"}"#);
    fill(&server, "a-long", &[TEXT, of_ada], &vec!["x".repeat(LONG_BYTES); 16]);
    fill(&server, "b-finished", &[JSON, of_ada], &["1"]);
    fill(&server, "c-replaced", &[JSON, of_ada], &["1"]);
    let ends = fill(&server, "d-trimmed", &[JSON, of_ada], &["1", "2"]);

    // The output is blocked within the first stream.
    let mut export = Shell::start(&server.base_url, &["export", "--where", "/user=ada"]);
    export.written(LONG_BYTES);
    server.request("PATCH", "/v1/stream/__ds/attributes/b-finished", &[JSON], r#"{"status":"done"}"#);
    done(&server.base_url, &["close", "b-finished"]);
    done(&server.base_url, &["delete", "c-replaced"]);
    fill(&server, "c-replaced", &[JSON, ("Stream-Attributes", r#"{"user":"bob"}"#)], &["2"]);
    server.request("PATCH", "/v1/stream/__ds/attributes/d-trimmed", &[JSON], r#"{"status":"trimmed"}"#);
    done(&server.base_url, &["trim", "d-trimmed", "--before", &ends[0]]);

    let (code, out, err) = export.end();
    let streams: Vec<Value> = out.lines().filter(|line| line.starts_with(r#"{"kind":"stream""#)).map(json).collect();
    let [finished, trimmed] = &streams[..] else { panic!("{streams:?}") };

    assert_eq!((&finished["closed"], &finished["attributes"]["status"]), (&true.into(), &"done".into()));
    assert_eq!(trimmed["attributes"]["status"], "trimmed");
    assert!(code == 0 && err.contains("c-replaced was deleted during the export"), "{err}");
}

#[test]
#[ignore = "slow"]
fn an_export_has_no_attributes_that_are_newer_than_its_content() {
    let server = Server::dev();
    fill(&server, "run", &[JSON, ("Stream-Attributes", r#"{"events":0}"#)], &[""; 0]);

    std::thread::scope(|threads| {
        let exports = threads.spawn(|| Vec::from_iter((0..20).map(|_| done(&server.base_url, &["export"]))));

        let mut http = server.connect();
        for events in (1..).take_while(|_| !exports.is_finished()) {
            http.request("POST", "/v1/stream/run", &[JSON], "0");
            http.request("PATCH", "/v1/stream/__ds/attributes/run", &[JSON], format!(r#"{{"events":{events}}}"#));
        }

        for export in exports.join().expect("all exports") {
            let noted = json(export.lines().nth(1).expect("a stream"))["attributes"]["events"].as_u64();
            let records = export.matches(r#""kind":"record""#).count() as u64;
            assert!(noted.is_some_and(|noted| noted == records || noted + 1 == records), "{noted:?} of {records}");
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_search_goes_on_without_the_context_that_is_gone() {
    let server = Server::dev();
    let hay = format!("\"{}\"", ".".repeat(LONG_BYTES / 8));
    let tails: Vec<_> = (0..60).map(|n| fill(&server, &n.to_string(), &[JSON], &["\"needle\"", &hay])).collect();

    // The search has ended, and the output is blocked long before the oldest streams.
    let mut grep = Shell::start(&server.base_url, &["grep", "needle", "-C", "1"]);
    let first = String::from_utf8(grep.written(LONG_BYTES)).expect("text");
    done(&server.base_url, &["delete", "0"]);
    done(&server.base_url, &["trim", "1", "--before", &tails[1][1]]);

    let (code, out, err) = grep.end();
    assert_eq!((code, (first + &out).matches("needle").count()), (0, 60), "{err}");
    assert_eq!(err.matches("so some context is missing").count(), 2, "{err}");
}

#[test]
#[ignore = "slow"]
fn an_interrupted_append_names_exactly_the_stored_lines() {
    let server = Server::dev();
    fill(&server, "log", &[TEXT], &[""; 0]);

    let mut append = Shell::start(&server.base_url, &["append", "log", "--lines"]);
    append.type_in("a line of the log\n".repeat(8000).as_bytes());
    append.interrupt();
    // `wait` would close the input, and the command might end before it has seen the signal.
    eventually("the exit", || append.child.try_wait().expect("a child"));

    let (code, _, err) = append.end();
    let stored = server.request("GET", "/v1/stream/log", &[], "").text().lines().count();
    assert_eq!((code, err.trim()), (130, &*format!("interrupted; the first {stored} lines are stored")));
}

#[test]
fn text_is_not_stored_in_another_charset_than_that_of_its_stream() {
    let server = Server::dev();
    let url = &server.base_url;
    fill(&server, "wide", &[("Content-Type", "text/plain; charset=utf-16le")], &[""; 0]);
    fill(&server, "latin", &[("Content-Type", "text/plain; charset=iso-8859-1")], &[""; 0]);

    fails(url, &["append", "wide", "--lines"], 1, &["charset utf-16le", "--lines"]);
    fails(url, &["append", "wide", "a"], 1, &["charset utf-16le", "--file"]);
    fails(url, &["append", "latin", "--encoding", "iso-8859-1"], 1, &["charset iso-8859-1", "--encoding"]);
    fails(url, &["append", "latin", "é"], 1, &["charset iso-8859-1", "--file"]);

    let mut append = Shell::start(url, &["append", "latin", "--lines"]);
    append.type_in(b"\xe9\n");
    assert_eq!(append.end().0, 0);
    done(url, &["append", "latin", "a"]);
    assert_eq!(server.request("GET", "/v1/stream/latin", &[], "").body, b"\xe9\na");
}

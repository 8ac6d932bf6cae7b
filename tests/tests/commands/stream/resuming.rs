//! Long exports and searches: selections, reading ahead, and continuing after a cut, a kill or an error.

use std::fs;

use serde_json::json;
use tempfile::NamedTempFile;
use ursula_tests::Http;

use super::export::{exported, faulty, import, script};
use super::finding::fill;
use super::*;

const JSON: (&str, &str) = ("Content-Type", "application/json");

/// A file for `--resume`.
struct Partial(NamedTempFile);

impl Partial {
    fn new(content: impl AsRef<[u8]>) -> Partial {
        let file = NamedTempFile::new().expect("a file");
        fs::write(&file, content).expect("it is written");
        Partial(file)
    }

    fn command<'a>(&'a self, flags: &[&'a str]) -> Vec<&'a str> {
        [&["export", "--resume", self.0.path().to_str().expect("a path")], flags].concat()
    }

    fn text(&self) -> String {
        fs::read_to_string(&self.0).expect("text")
    }
}

/// An export without its first line, which has the time.
fn body(export: &str) -> &str {
    export.split_once('\n').expect("a first line").1
}

fn names(export: &str) -> Vec<Value> {
    export.lines().map(json).filter(|line| line["kind"] == "stream").map(|line| line["stream"].clone()).collect()
}

/// Creates runs in one request, so that many have the same time and need a rank.
fn create_runs(server: &Server, count: u32) {
    let line = |run| json!({ "stream": format!("run/{run:02}"), "data": [run, "word"], "create": {} }).to_string();
    let lines: Vec<String> = (0..count).map(line).collect();
    let headers = [("Content-Type", "application/x-ndjson")];
    assert_eq!(server.request("POST", "/default/__ds/append", &headers, lines.join("\n")).status, 200);
}

fn wait_for_request(proxy: &str, part: &str) {
    eventually(part, || {
        let log = json(&Http::connect(proxy).request("GET", "/_faults", &[], "").text());
        log["requests"].to_string().contains(part).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn an_export_resumes_after_a_cut_at_any_byte() {
    let server = Server::dev();
    let url = &server.base_url;
    exported(&server);
    create_runs(&server, 4);
    let snapshot = format!("/v1/stream/old/json/snapshot/{}", tail_of(&server, "old/json"));
    assert!(server.request("PUT", &snapshot, &[JSON], "[1]").status < 300);
    let whole = done(url, &["export"]);
    let mut cuts = vec![0, 5, 30, whole.len() - body(&whole).len() - 1, whole.len() - 1];
    cuts.extend(whole.match_indices('\n').map(|(at, _)| at + 1));
    let mut random = 82_usize;
    for _ in 0..40 {
        random = random * 48_271 % 0x7fff_ffff;
        cuts.push(random % whole.len());
    }
    for cut in cuts.into_iter().filter(|cut| *cut < whole.len()) {
        let file = Partial::new(&whole.as_bytes()[..cut]);
        assert_eq!(done(url, &file.command(&[])), "");
        assert!(file.text().starts_with(r#"{"kind":"export","version":2,"prefix":"","#), "cut at {cut}");
        assert_eq!(body(&file.text()), body(&whole), "cut at {cut}");
    }
}

#[test]
fn an_export_resumes_although_all_streams_of_its_file_are_gone() {
    let server = Server::dev();
    let url = &server.base_url;
    create_runs(&server, 5);
    let whole = done(url, &["export"]);
    let file =
        Partial::new(whole.split_inclusive('\n').take_while(|line| !line.contains("run/03")).collect::<String>());
    for run in 0..3 {
        assert_eq!(server.request("DELETE", &format!("/v1/stream/run/0{run}"), &[], "").status, 204);
    }
    done(url, &file.command(&[]));
    assert_eq!(names(&file.text()), ["run/00", "run/01", "run/03", "run/04"]);
}

#[test]
fn an_export_refuses_another_file_and_leaves_it_unchanged() {
    let server = Server::dev();
    let url = &server.base_url;
    create_runs(&server, 3);
    assert!(server.request("PUT", "/other", &[], "").status < 300);
    let whole = done(url, &["export"]);
    let lines: Vec<&str> = whole.split_inclusive('\n').collect();
    let refused = |content: &str, flags: &[&str], why: &str| {
        let file = Partial::new(content);
        fails(url, &file.command(flags), 1, &[why]);
        assert_eq!(file.text(), content);
    };
    let part = lines[..6].concat();
    for flag in ["--prefix=r", "--where=/a=1", "--contains=r", "--at=1h", "--until=1h"] {
        refused(&part, &[flag], "another selection");
    }
    refused(&part, &["--bucket=other"], "does not have its streams");
    refused(&whole, &[], "complete export");
    refused("my notes", &[], "uncompressed export");
    refused(&whole.replace('\n', "\r"), &[], "uncompressed export");
    refused(&format!("{whole}more"), &[], "out of place");
    for line in &lines[1..4] {
        for damaged in ["", "\0\0\n", &line.repeat(2)] {
            refused(&part.replace(line, damaged), &[], &format!("truncate -s {} ", lines[0].len()));
        }
    }
}

#[test]
fn an_export_selects_whole_streams_by_attributes_and_time() {
    let server = Server::dev();
    let url = &server.base_url;
    let appended_at = |name| json(&done(url, &["head", name, "--output", "json"]))["appended_at"].clone();
    fill(&server, "a", &[JSON], &["1"]);
    let earlier = appended_at("a");
    let fork = [JSON, ("Stream-Forked-From", "/v1/stream/a"), ("Stream-Attributes", r#"{"user":"ada"}"#)];
    fill(&server, "b", &fork, &["2"]);
    let time = appended_at("b");
    assert_ne!(time, earlier);
    let time = time.as_str().expect("a time");
    for (flag, value, name) in [("--at", time, "b"), ("--until", time, "a"), ("--contains", "ADA", "b")] {
        assert_eq!(names(&done(url, &["export", flag, value])), [name], "{flag}");
    }
    let export = done(url, &["export", "--where", "/user=ada"]);
    assert_eq!(import(url, &["--as", "copy/"], export).1, "imported 1 stream with 2 records\n");
    assert_eq!(done(url, &["read", "copy/b"]), "1\n2\n");

    // A relative time keeps its first meaning.
    let whole = done(url, &["export", "--until", "0s"]);
    fill(&server, "later", &[JSON], &["3"]);
    let file = Partial::new(&whole[..whole.len() - 5]);
    done(url, &file.command(&["--until", "0s"]));
    assert_eq!(file.text(), whole);
}

#[test]
#[ignore = "needs Python"]
fn an_export_reads_ahead_and_resumes_after_a_kill() {
    let server = Server::dev();
    create_runs(&server, 40);
    let (url, _proxy) = faulty(&server, &json!([{ "path": "run/20[?]", "fault": "hang" }]));
    let file = Partial::new("");
    let mut export = Shell::start(&url, &file.command(&["--patience", "0"]));
    wait_for_request(&url, "run/39?");
    fails(&url, &file.command(&[]), 1, &["another export"]);
    export.child.kill().expect("it runs");
    export.end();
    assert!(!file.text().contains("run/20") && !file.text().contains(r#""kind":"end""#));
    done(&server.base_url, &file.command(&[]));
    assert_eq!(body(&file.text()), body(&done(&server.base_url, &["export"])));
}

#[test]
#[ignore = "needs Python"]
fn an_export_outlasts_passing_errors_and_rate_limits() {
    let server = Server::dev();
    create_runs(&server, 40);
    let whole = done(&server.base_url, &["export"]);
    let faults = json!([
        { "path": "run/10", "fault": "status", "status": 503, "times": 2 },
        { "path": "run/20[?]", "fault": "cut", "bytes": 20, "times": 2 },
        { "path": "run/3", "fault": "drop-after", "times": 5 },
    ]);
    let (url, _proxy) = faulty(&server, &faults);
    assert_eq!(body(&done(&url, &["export"])), body(&whole));

    script(&url, &faults);
    let file = Partial::new("");
    fails(&url, &file.command(&["--patience", "0"]), 3, &["run/10: ", "the same command continues"]);
    assert!(server.request("PATCH", "/default", &[("Bucket-Max-Requests-Per-Second", "40")], "").status < 300);
    done(&server.base_url, &file.command(&[]));
    assert_eq!(body(&file.text()), body(&whole));
}

#[test]
#[ignore = "needs Python"]
fn a_search_that_stops_says_how_far_it_came_and_continues() {
    let server = Server::dev();
    fill(&server, "long", &[JSON], &[format!("{:?}", vec!["word"; 20_010])]);
    fill(&server, "short", &[JSON], &[r#""word""#]);
    let (url, _proxy) = faulty(&server, &json!([{ "path": "after=", "fault": "drop-before" }]));
    let (code, first, err) = stream(&url, &["grep", "word", "--at", "1h", "--patience", "0"]);
    assert!(code == 3 && err.contains("in 1 stream back to 2"), "{err}");
    let mut command = vec!["grep", "word"];
    command.extend(err.split_once("continue with ").expect("advice").1.split_whitespace());
    assert_eq!(first.lines().count() + done(&url, &command).lines().count(), 20_011);
}

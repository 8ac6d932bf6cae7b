//! `ursula stream diff` and `ursula stream first`.

use serde_json::json;

use super::finding::fill;
use super::*;

const JSON: (&str, &str) = ("Content-Type", "application/json");

/// Updates of Yjs 13. The text `a⏎b⏎c`, the deletion of `b⏎`, and the text `a⏎c` by another editor.
const THREE_LINES: &str = r#"{"update":"AQEBAAQBAXQFYQpiCmMA"}"#;
const DELETION: &str = r#"{"update":"AAEBAQIC"}"#;
const TWO_LINES: &str = r#"{"update":"AQECAAQBAXQDYQpjAA=="}"#;

/// The events of a run, with its own ids and times.
fn run_of(name: &str, events: u64) -> Vec<Value> {
    let began = if name == "monday" { 1_000_000 } else { 9_000_000 };
    let event = |n: u64| json!({ "type": "credit", "id": format!("{name}-{n}"), "ts": began + 7 * n, "cents": n % 97 });

    (0..events).map(event).collect()
}

fn store(server: &Server, name: &str, events: &[Value]) -> Vec<String> {
    let bodies: Vec<String> = events.chunks(5000).map(|chunk| json!(chunk).to_string()).collect();

    fill(server, name, &[JSON], &bodies)
}

/// The exit code and the report.
fn diff(server: &Server, args: &[&str]) -> (i32, Value) {
    let (code, out, _) = stream(&server.base_url, &[&["diff", "--json"], args].concat());

    (code, json(&out))
}

#[test]
fn diff_proposes_the_fields_that_hide_the_one_real_difference() {
    let server = Server::dev();
    let mut tuesday = run_of("tuesday", 12_000);
    tuesday[11_421]["cents"] = json!(-5);
    store(&server, "monday", &run_of("monday", 12_000));
    store(&server, "tuesday", &tuesday);

    let (code, _, err) = stream(&server.base_url, &["diff", "monday", "tuesday"]);
    assert_eq!(code, 1);
    assert!(err.contains("ursula stream diff monday tuesday --ignore /id --ignore /ts"), "{err}");

    let (code, report) = diff(&server, &["monday", "tuesday", "--ignore", "/id", "--ignore", "/ts"]);
    let [difference] = &report["differences"].as_array().expect("a list")[..] else { panic!("{report}") };
    assert_eq!((code, &report["equal"], &report["proposed"]), (1, &json!(11_999), &json!([])));
    assert_eq!(difference["changes"], json!([{ "pointer": "/cents", "left": 72, "right": -5 }]));
    assert_eq!(difference["right"]["number"], 11_422);

    let offset = difference["right"]["offset"].as_str().expect("an offset");
    let found = done(&server.base_url, &["read", "tuesday", "--offset", offset, "--limit", "1"]);
    assert_eq!(json(&found), tuesday[11_421]);

    let (code, report) =
        diff(&server, &["monday", "tuesday", "--ignore", "/id", "--ignore", "/ts", "--ignore", "/cents"]);
    assert_eq!((code, &report["equal"], &report["differences"]), (0, &json!(12_000), &json!([])));
}

#[test]
fn diff_aligns_the_streams_after_inserted_and_missing_events() {
    let server = Server::dev();
    let left: Vec<Value> = (0..6000).map(|n| json!({ "text": format!("step {n}") })).collect();
    let mut right = left.clone();
    right.drain(3000..5500);
    right.insert(999, json!({ "type": "retry" }));
    right.push(json!("\u{1b}[2J"));
    store(&server, "left", &left);
    store(&server, "right", &right);

    let (code, out, err) = stream(&server.base_url, &["diff", "left", "right"]);
    let without_offsets: Vec<&str> = out.lines().map(|line| line.split(" at ").next().unwrap_or_default()).collect();

    let expected = [
        "1 event only on the right, from event 1000",
        r#"+ {"type":"retry"}"#,
        "",
        "2500 events only on the left, from event 3001",
        r#"- {"text":"step 3000"}"#,
        "",
        "1 event only on the right, from event 3502",
        r#"+ "\u001b[2J""#,
    ];
    assert_eq!((code, &without_offsets[..], err.as_str()), (1, &expected[..], "3 differences, 3500 equal\n"));
    assert_eq!(diff(&server, &["left", "right", "-n", "2"]).1["has_more"], true);
}

#[test]
fn diff_proposes_a_counter_that_an_inserted_event_has_shifted() {
    let server = Server::dev();
    let numbered = |words: Vec<u64>| -> Vec<Value> {
        words.iter().enumerate().map(|(seq, word)| json!({ "seq": seq, "word": word * word })).collect()
    };
    store(&server, "left", &numbered((0..100).collect()));
    store(&server, "right", &numbered((0..50).chain([777]).chain(50..100).collect()));

    assert_eq!(diff(&server, &["left", "right"]).1["proposed"], json!(["/seq"]));
    assert_eq!(diff(&server, &["left", "right", "--ignore", "/seq"]).1["equal"], 100);
}

#[test]
fn diff_proposes_no_field_that_only_an_insertion_or_a_bug_makes_differ() {
    let server = Server::dev();
    let lines =
        |word: &str, count| -> Vec<Value> { (0..count).map(|n| json!({ "text": format!("{word} {n}") })).collect() };
    let mut looping = lines("line", 2000);
    looping[1800] = json!({ "text": "the bug" });
    looping.splice(100..100, lines("again", 1200));
    store(&server, "plain", &lines("line", 2000));
    store(&server, "looping", &looping);

    let report = diff(&server, &["plain", "looping"]).1;
    assert_eq!((&report["equal"], &report["proposed"]), (&json!(1999), &json!([])));

    for name in ["left", "right"] {
        let steps: Vec<Value> =
            (0..100).map(|step| json!({ "step": step, "call": format!("{name} {step}") })).collect();
        store(&server, name, &steps);
    }
    assert_eq!(diff(&server, &["left", "right"]).1["proposed"], json!(["/call"]));
}

#[test]
fn diff_compares_documents_by_their_text() {
    let server = Server::dev();
    let versions = fill(&server, "edited", &[JSON], &[THREE_LINES, r#"{"update":"no update"}"#, DELETION]);
    fill(&server, "retyped", &[JSON], &[TWO_LINES]);

    assert_eq!(diff(&server, &["edited", "retyped"]).0, 0);
    assert_eq!(diff(&server, &["edited", "retyped", "--events"]).0, 1);

    let (code, out, _) = stream(&server.base_url, &["diff", "edited", "edited", "--until", &versions[0], "now"]);
    assert_eq!((code, out.as_str()), (1, "1 line only on the left, from line 2\n- {\"t\":\"b\"}\n"));

    fill(&server, "mixed", &[JSON], &[TWO_LINES, r#"{"status":"failed"}"#]);
    assert_eq!(diff(&server, &["retyped", "mixed"]).1["differences"][0]["right"]["data"]["status"], "failed");

    fill(&server, "news", &[JSON], &[r#"{"update":"it has begun"}"#]);
    fill(&server, "other-news", &[JSON], &[r#"{"update":"it has ended"}"#]);
    assert_eq!(diff(&server, &["news", "other-news"]).1["differences"][0]["right"]["data"]["update"], "it has ended");

    fill(&server, "incomplete", &[JSON], &[DELETION]);
    fails(&server.base_url, &["diff", "retyped", "incomplete"], 2, &["incomplete", "missing"]);
}

#[test]
fn diff_exits_with_2_and_names_what_it_cannot_compare() {
    let server = Server::dev();
    let url = &server.base_url;
    let ends = fill(&server, "trimmed", &[JSON], &["1", "2"]);
    fill(&server, "whole", &[JSON], &["2"]);
    fill(&server, "log", &[("Content-Type", "text/plain")], &["2"]);
    done(url, &["trim", "trimmed", "--before", &ends[0]]);

    fails(url, &["diff", "whole", "missing"], 2, &["missing", "does not exist"]);
    fails(url, &["diff", "whole", "log"], 2, &["application/json", "text/plain"]);
    fails(url, &["diff", "whole", "trimmed"], 2, &["trimmed was trimmed", &format!("--offsets -1 {}", ends[0])]);
    assert_eq!(diff(&server, &["whole", "trimmed", "--offsets", "-1", &ends[0]]).0, 0);

    let reversed = ["diff", "trimmed", "trimmed", "--offsets", &ends[1], &ends[1], "--until", &ends[0], &ends[0]];
    fails(url, &reversed, 2, &["after the end"]);
    fails(url, &["diff", "whole", "whole", "--until", "soon", "now"], 2, &["--until soon", "use a time"]);
    assert_eq!(diff(&server, &["whole", "whole", "--until", "10m", "now"]).1["differences"][0]["kind"], "only_right");
    fails(url, &["diff", "log", "log", "--ignore", "/id"], 2, &["--ignore needs"]);

    let (code, _, err) = stream(url, &["diff", "whole", "whole", "--ignore", "id"]);
    assert!(code == 2 && err.contains("begins with a slash"), "{err}");
}

#[test]
fn first_finds_a_state_that_lasts_for_one_event() {
    let server = Server::dev();
    let url = &server.base_url;
    let mut events = vec![json!({ "user": "ada", "cents": 1 }); 3000];
    events[1500]["cents"] = json!(-9000);
    events[1501]["cents"] = json!(9000);
    store(&server, "ledger", &events);

    let search = |flags: &[&str]| {
        json(&done(url, &[&["first", "ledger", "--json", "--fold", "sum /cents by /user"], flags].concat()))
    };
    let found = search(&["--where", "/ada<0"]);
    let next = found["next"].as_str().expect("an offset");
    assert_eq!(found["data"], events[1500]);
    assert_eq!(done(url, &["state", "ledger", "--fold", "sum /cents by /user", "--offset", next]), r#"{"ada":-7500}"#);

    assert_eq!(search(&["--where", "/ada>=2500", "--stays"]), search(&["--where", "/ada>=2500"]));
    fails(url, &["first", "ledger", "--fold", "count", "--where", "/bob"], 1, &["no state", "3000 events"]);
}

#[test]
fn first_uses_the_fold_of_the_stream_and_says_what_it_lacks() {
    let server = Server::dev();
    let url = &server.base_url;
    let ends = fill(&server, "answer", &[JSON], &[r#"{"text":"It is lo"}"#, r#"{"text":"st"}"#, r#"{"text":"."}"#]);
    fails(url, &["first", "answer", "--contains", "lost"], 2, &["--fold"]);

    let pushed = run("ursula", &["fold", "push", "text /text", "--prefix", "answer"], &[("URSULA_URL", url)]);
    assert!(pushed.status.success());
    assert_eq!(json(&done(url, &["first", "answer", "--contains", "lost", "--json"]))["next"], *ends[1]);
    fails(url, &["first", "answer", "--where", "/text"], 2, &["text/plain", "--where needs JSON"]);

    done(url, &["trim", "answer", "--before", &ends[0]]);
    fails(url, &["first", "answer", "--contains", "lost"], 2, &["trimmed"]);
}

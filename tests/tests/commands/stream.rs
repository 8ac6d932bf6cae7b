//! `ursula stream`: content is unchanged, nothing is stored or printed twice despite broken connections, and exit
//! codes are those of docs/reference/cli.md.

mod changing;
mod comparing;
mod context;
mod copies;
mod defaults;
mod export;
mod finding;
mod inputs;
mod restoring;
mod resuming;
mod timers;

use std::io::{Read, Write};
use std::process::{Child, Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use ursula_tests::{Flow, Link, Proxy, Server, address_of, eventually, program, run};

/// More than the buffer of a pipe holds.
const LONG_BYTES: usize = 1 << 20;

/// A running `ursula stream` whose standard input stays open.
struct Shell {
    child: Child,
}

impl Shell {
    fn start(url: &str, args: &[&str]) -> Shell {
        let mut command = Command::new(program("ursula"));
        command.arg("stream").args(args).env("URSULA_URL", url);
        let pipes = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Shell { child: pipes.spawn().expect("it starts") }
    }

    fn type_in(&mut self, text: &[u8]) {
        self.child.stdin.as_mut().expect("a pipe").write_all(text).expect("it reads");
    }

    /// Waits for this many bytes of output.
    fn written(&mut self, bytes: usize) -> Vec<u8> {
        let mut written = vec![0; bytes];
        self.child.stdout.as_mut().expect("a pipe").read_exact(&mut written).expect("so much");
        written
    }

    fn interrupt(&self) {
        kill_process(Pid::from_child(&self.child), Signal::INT).expect("it runs");
    }

    /// Closes the input and waits for the exit.
    fn end(mut self) -> (i32, String, String) {
        drop(self.child.stdin.take());
        result(self.child.wait_with_output().expect("it ends"))
    }
}

fn result(output: Output) -> (i32, String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code().unwrap_or(-1), text(&output.stdout), text(&output.stderr))
}

/// Runs `ursula stream` without input until it exits.
fn stream(url: &str, args: &[&str]) -> (i32, String, String) {
    result(run("ursula", &[&["stream"], args].concat(), &[("URSULA_URL", url)]))
}

#[track_caller]
fn done(url: &str, args: &[&str]) -> String {
    let (code, out, err) = stream(url, args);
    assert_eq!(code, 0, "{args:?}: {err}");
    out
}

#[track_caller]
fn fails(url: &str, args: &[&str], expected: i32, words: &[&str]) {
    let (code, out, err) = stream(url, args);
    assert_eq!((code, out.as_str()), (expected, ""), "{args:?}: {err}");
    assert!(words.iter().all(|word| err.contains(word)), "no {words:?} in {err}");
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// The tail of a stream, read directly from the server.
fn tail_of(server: &Server, name: &str) -> String {
    let head = server.request("HEAD", &format!("/v1/stream/{name}"), &[], "");
    head.header("stream-next-offset").unwrap_or_default().to_owned()
}

/// A server behind a link that can be broken.
fn fragile(server: &Server) -> (Proxy, Arc<Link>, String) {
    let link = Arc::new(Link::default());
    let identified = link.clone();
    let proxy = Proxy::start(move |_| Some(identified.clone()));
    proxy.lead_to(&[address_of(&server.base_url).0.parse().expect("an address")]);
    let url = format!("http://{}", proxy.address());
    (proxy, link, url)
}

#[test]
fn creates_appends_reads_and_deletes() {
    let server = Server::dev();
    let url = &server.base_url;
    assert!(done(url, &["create", "notes/a b", "--content-type", "text/plain"]).starts_with("created"));
    assert!(done(url, &["create", "notes/a b", "--content-type", "text/plain"]).starts_with("exists already"));
    assert!(done(url, &["append", "notes/a b", "one\r\n"]).starts_with("appended 1 record"));
    let mut input = Shell::start(url, &["append", "notes/a b", "--output", "json"]);
    input.type_in(b"two\r\rthree");
    let (code, out, err) = input.end();
    assert_eq!((code, &json(&out)["records"]), (0, &1.into()), "{err}");
    let middle = tail_of(&server, "notes/a%20b");
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), "\nfour").expect("it is written");
    done(url, &["append", "notes/a b", "--file", file.path().to_str().expect("a path")]);

    let (code, out, err) = stream(url, &["read", "notes/a b"]);
    assert_eq!((code, out.as_str()), (0, "one\r\ntwo\r\rthree\nfour"));
    assert_eq!(err.trim(), format!("next offset {}", tail_of(&server, "notes/a%20b")));
    assert_eq!(done(url, &["read", "notes/a b", "--offset", &middle]), "\nfour");
    assert_eq!(done(url, &["ls", "--prefix", "notes/"]), "notes/a b\n");
    assert_eq!(json(&done(url, &["ls", "--output", "json"]))["name"], "notes/a b");

    assert!(done(url, &["trim", "notes/a b", "--before", &middle]).contains(&middle));
    let head = json(&done(url, &["head", "notes/a b", "--output", "json"]));
    assert_eq!((&head["content_type"], &head["earliest_offset"]), (&"text/plain".into(), &middle.clone().into()));
    fails(
        url,
        &["read", "notes/a b", "--offset", "0000000000000000_0000000000000000"],
        1,
        &["offset_gone", "--offset"],
    );

    done(url, &["close", "notes/a b"]);
    fails(url, &["append", "notes/a b", "more"], 1, &["stream_closed", "the stream ends at"]);
    let (code, out, err) = stream(url, &["tail", "notes/a b", "--offset", &middle]);
    assert_eq!((code, out.as_str()), (0, "\nfour"), "{err}");
    assert!(err.contains("closed at"), "{err}");
    done(url, &["delete", "notes/a b"]);
    fails(url, &["read", "notes/a b"], 1, &["stream_not_found", "ursula stream create"]);
    fails(url, &["head", "notes/a b"], 1, &["stream_not_found", "ursula stream create"]);
    fails(url, &["append", "notes/a b", "x"], 1, &["stream_not_found", "ursula stream create"]);
}

#[test]
fn bytes_are_unchanged() {
    let server = Server::dev();
    let url = &server.base_url;
    let bytes: Vec<u8> = (0..=255).cycle().take(100_000).collect();
    done(url, &["create", "bytes"]);
    let mut tail = Command::new(program("ursula"));
    let tail = tail.args(["stream", "tail", "bytes", "--offset", "-1", "--url", url]).stdout(Stdio::piped()).spawn();
    let mut input = Shell::start(url, &["append", "bytes"]);
    input.type_in(&bytes);
    assert_eq!(input.end().0, 0);
    done(url, &["close", "bytes"]);
    let followed = tail.expect("it starts").wait_with_output().expect("it ends with the stream");
    assert!(followed.stdout == bytes);
    let read = run("ursula", &["stream", "read", "bytes", "--url", url], &[]);
    assert!(read.status.success() && read.stdout == bytes);
}

#[test]
fn messages_are_lines_and_lines_are_messages() {
    let server = Server::dev();
    let url = &server.base_url;
    done(url, &["create", "messages", "--content-type", "application/json"]);
    let mut input = Shell::start(url, &["append", "messages", "--lines"]);
    input.type_in(b"{\"n\": 12345678901234567890}\n\n[1, [2]]\n  \"a\\nb\"  \nnull");
    let (code, out, err) = input.end();
    assert_eq!(code, 0, "{err}");
    assert!(out.starts_with("appended 4 records"), "{out}");
    // A message with a line break inside.
    done(url, &["append", "messages", "[{\"a\":\n1}, 7]"]);
    assert_eq!(
        done(url, &["read", "messages"]),
        "{\"n\":12345678901234567890}\n[1,[2]]\n\"a\\nb\"\nnull\n{\"a\":1}\n7\n"
    );

    let mut bad = Shell::start(url, &["append", "messages", "--lines"]);
    bad.type_in(b"8\n9\n{\"cut\":");
    let (code, _, err) = bad.end();
    assert_eq!(code, 1, "{err}");
    assert!(err.contains("line 3 is not JSON") && err.contains("the first 2 lines are stored"), "{err}");
}

/// Appends input from a pipe, and returns the content of the stream.
fn stored(url: &str, content_type: &str, args: &[&str], input: &[u8]) -> String {
    static FILES: AtomicUsize = AtomicUsize::new(0);
    let name = format!("files/{}", FILES.fetch_add(1, Ordering::Relaxed));
    done(url, &["create", &name, "--content-type", content_type]);
    let mut append = Shell::start(url, &[&["append", &name], args].concat());
    append.type_in(input);
    let (code, _, err) = append.end();
    assert_eq!(code, 0, "{err}");
    done(url, &["read", &name])
}

#[test]
fn accepts_common_file_encodings() {
    let server = Server::dev();
    let url = &server.base_url;
    let marked = |text: &str| [b"\xef\xbb\xbf", text.as_bytes()].concat();
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let messages = "{\"n\":1}\n{\"n\":2}\n";
    for input in [
        marked("{\"n\":1}\r\n\r\n{\"n\":2}\r\n"),
        utf16("\u{feff}{\"n\":1}\r\n{\"n\":2}"),
        b"[\n  {\"n\": 1},\n  {\"n\": 2}\n]\n".to_vec(),
        b"{\n  \"n\": 1\n}\n{\n  \"n\": 2\n}\n".to_vec(),
    ] {
        for args in [&[][..], &["--lines"]] {
            assert_eq!(stored(url, "application/json", args, &input), messages, "{args:?} {input:x?}");
        }
    }
    for args in [&[][..], &["--lines"]] {
        assert_eq!(stored(url, "text/plain", args, &marked("a\r\nb\n")), "a\r\nb\n");
        assert_eq!(stored(url, "text/csv; charset=utf-8", args, &utf16("\u{feff}é;1\n")), "é;1\n");
        assert_eq!(stored(url, "text/plain", &[args, &["--encoding", "latin1"]].concat(), b"caf\xe9\n"), "café\n");
    }
    // Binary content keeps its byte order mark.
    assert_eq!(stored(url, "application/octet-stream", &[], b"\xef\xbb\xbfa"), "\u{feff}a");
    assert_eq!(stored(url, "text/plain", &["--lines"], b"a\nb"), "a\nb\n");
}

#[test]
fn publishes_and_reads_snapshots() {
    let server = Server::dev();
    let url = &server.base_url;
    done(url, &["create", "folded", "--content-type", "text/plain"]);
    done(url, &["append", "folded", "1 and 2"]);
    fails(url, &["snapshot", "folded"], 1, &["snapshot_not_found"]);
    let at = tail_of(&server, "folded");
    let mut input = Shell::start(url, &["publish", "folded", "--at", &at, "--content-type", "text/plain"]);
    input.type_in(b"3\r\n");
    assert_eq!(input.end(), (0, "published\n".to_owned(), String::new()));
    let (code, out, err) = stream(url, &["snapshot", "folded"]);
    assert_eq!((code, out.as_str(), err.trim()), (0, "3\r\n", format!("next offset {at}").as_str()));
    assert_eq!(done(url, &["snapshot", "folded", "--before", &at]), "3\r\n");
    assert_eq!(done(url, &["snapshot", "folded", "--at", "2100-01-31T13:00:00+01:00"]), "3\r\n");
    fails(url, &["snapshot", "folded", "--at", "2000-01-31T12:00:00Z"], 1, &["snapshot_not_found"]);
    let listed = json(&done(url, &["snapshots", "folded", "--output", "json"]));
    assert_eq!((&listed["offset"], &listed["bytes"]), (&at.clone().into(), &3.into()));
    let line = done(url, &["snapshots", "folded"]);
    assert!(line.starts_with(&at) && line.ends_with("3  text/plain\n"), "{line}");
    done(url, &["create", "several", "--max-snapshots", "24"]);
    assert_eq!(json(&done(url, &["head", "several", "--output", "json"]))["max_snapshots"], 24);
}

#[test]
fn long_streams_are_read_page_by_page() {
    let server = Server::dev();
    let url = &server.base_url;
    done(url, &["create", "long", "--content-type", "text/plain"]);
    let records: Vec<String> = ["a", "b", "c"].map(|letter| letter.repeat(3 << 20)).into();
    for record in &records {
        let mut input = Shell::start(url, &["append", "long", "--file", "-"]);
        input.type_in(record.as_bytes());
        assert_eq!(input.end().0, 0);
    }
    assert!(done(url, &["read", "long"]) == records.concat());
    let pipe = format!(
        "'{}' stream read long --url {url} | head -c 1 >/dev/null; exit ${{PIPESTATUS[0]}}",
        program("ursula").display()
    );
    let (code, _, err) = result(Command::new("bash").args(["-c", &pipe]).output().expect("bash"));
    assert_eq!((code, err.as_str()), (0, ""), "a reader that has enough is no mistake");
}

#[test]
fn retries_store_once() {
    let server = Server::dev();
    let (_proxy, link, url) = fragile(&server);
    done(&url, &["create", "once", "--content-type", "text/plain"]);
    let before = tail_of(&server, "once");
    // The response is lost.
    link.set(Flow::Pass, Flow::Stall);
    let mut lines = Shell::start(&url, &["append", "once", "--lines", "--content-type", "text/plain"]);
    lines.type_in(b"first\n");
    eventually("the line to be stored", || (tail_of(&server, "once") != before).then_some(()));
    link.cut();
    link.heal();
    lines.type_in(b"second\nthird");
    let (code, out, err) = lines.end();
    assert_eq!(code, 0, "{err}");
    assert!(out.starts_with("appended 3 records"), "{out}");
    assert_eq!(done(&url, &["read", "once"]), "first\nsecond\nthird\n");

    // Without a producer the outcome is unknown, and reported as such.
    let before = tail_of(&server, "once");
    link.set(Flow::Pass, Flow::Stall);
    let mut record = Shell::start(&url, &["append", "once", "--content-type", "text/plain"]);
    record.type_in(b"fourth\n");
    drop(record.child.stdin.take());
    eventually("the record to be stored", || (tail_of(&server, "once") != before).then_some(()));
    link.cut();
    link.heal();
    let (code, _, err) = record.end();
    assert_eq!(code, 4, "{err}");
    assert!(err.contains("may have been applied"), "{err}");
}

#[test]
fn a_tail_resumes_without_gaps_or_duplicates() {
    let server = Server::dev();
    let (_proxy, link, url) = fragile(&server);
    for (name, content_type) in
        [("cut/text", "text/plain"), ("cut/json", "application/json"), ("cut/bytes", "image/png")]
    {
        done(&url, &["create", name, "--content-type", content_type]);
        let mut tail = Shell::start(&url, &["tail", name, "--offset", "-1"]);
        for number in 1..=4 {
            // This append bypasses the broken link.
            done(&server.base_url, &["append", name, &format!("{number}\n")]);
            if number == 2 {
                link.refuse(true);
                done(&server.base_url, &["append", name, "22\n"]);
                link.heal();
            }
            let expected = if number == 2 { "2\n22\n".to_owned() } else { format!("{number}\n") };
            assert_eq!(String::from_utf8_lossy(&tail.written(expected.len())), expected, "{name}");
        }
        let at = tail_of(&server, name);
        tail.interrupt();
        let (code, rest, err) = tail.end();
        assert_eq!((code, rest.as_str()), (130, ""), "{err}");
        assert!(err.contains(&format!("next offset {at}")), "{err}");
    }
}

/// A tail that is in the middle of a record which no pipe has room for. Also returns the offsets before and after the record.
fn blocked_tail(server: &Server) -> (Shell, [String; 2]) {
    done(&server.base_url, &["create", "long", "--content-type", "text/plain"]);
    let before = tail_of(server, "long");
    server.request("POST", "/v1/stream/long", &[("Content-Type", "text/plain")], "x".repeat(LONG_BYTES));
    let mut tail = Shell::start(&server.base_url, &["tail", "long", "--offset", &before]);
    tail.written(1);
    (tail, [before, tail_of(server, "long")])
}

#[test]
fn an_interrupted_tail_completes_its_output_up_to_the_reported_offset() {
    let server = Server::dev();
    let (tail, [_, after]) = blocked_tail(&server);
    tail.interrupt();
    let (code, rest, err) = tail.end();
    assert_eq!((code, 1 + rest.len(), err.trim()), (130, LONG_BYTES, &*format!("next offset {after}")));
}

#[test]
#[ignore = "slow"]
fn an_interrupted_tail_reports_a_blocked_output() {
    let server = Server::dev();
    let (mut tail, [before, _]) = blocked_tail(&server);
    tail.interrupt();
    eventually("the command to end", || tail.child.try_wait().expect("a child"));
    let (code, _, err) = tail.end();
    assert_eq!(code, 130, "{err}");
    assert!(err.starts_with(&format!("next offset {before}; the output is blocked")), "{err}");
}

#[test]
#[ignore = "needs Python"]
fn interrupted_input_reports_stored_lines() {
    let server = Server::dev();
    done(&server.base_url, &["create", "halfway", "--content-type", "text/plain"]);
    let start = tail_of(&server, "halfway");
    let (url, _proxy) = export::faulty(&server, &serde_json::json!([]));
    let mut lines = Shell::start(&url, &["append", "halfway", "--lines", "--output", "json"]);
    lines.type_in(b"one\ntwo\nthr");
    eventually("two lines to be stored", || {
        (done(&server.base_url, &["read", "halfway"]) == "one\ntwo\n").then_some(())
    });
    // The command may not have the response yet. Over HTTP/1.1 it sends the third line only after that.
    export::script(&url, &serde_json::json!([{ "method": "POST", "fault": "drop-before", "times": 1000 }]));
    lines.type_in(b"ee\nfo");
    eventually("the request with the third line", || {
        let faults = json(&ursula_tests::Http::connect(&url).request("GET", "/_faults", &[], "").text());
        faults["counts"]["drop-before"].as_u64()
    });
    lines.interrupt();
    let (code, out, err) = lines.end();
    assert_eq!(code, 130, "{err}");
    assert!(err.contains("the first 2 lines are stored"), "{err}");
    assert!(json(&out)["error"]["message"].as_str().is_some_and(|text| text.contains("interrupted")), "{out}");
    assert_ne!(tail_of(&server, "halfway"), start);
}

#[test]
#[ignore = "slow"]
fn lines_are_stored_in_order_despite_broken_connections() {
    let server = Server::dev();
    let (_proxy, link, url) = fragile(&server);
    done(&url, &["create", "many", "--content-type", "text/plain"]);
    let start = tail_of(&server, "many");
    let mut lines = Shell::start(&url, &["append", "many", "--lines"]);
    let (first, second): (String, String) =
        ((0..1000).map(|line| format!("{line}\n")).collect(), (1000..2000).map(|line| format!("{line}\n")).collect());
    lines.type_in(first.as_bytes());
    eventually("a line to be stored", || (tail_of(&server, "many") != start).then_some(()));
    link.cut();
    lines.type_in(second.trim_end().as_bytes());
    let (code, out, err) = lines.end();
    assert_eq!(code, 0, "{err}");
    assert!(out.starts_with("appended 2000 records"), "{out}");
    assert!(done(&url, &["read", "many"]) == first + &second);
}

/// Appends as a producer of another program. Returns the status.
fn produce(server: &Server, name: &str, producer: (&str, u64), data: &str) -> u16 {
    let (id, epoch) = (producer.0, producer.1.to_string());
    let headers =
        [("Content-Type", "text/plain"), ("Producer-Id", id), ("Producer-Epoch", &epoch), ("Producer-Seq", "0")];
    server.request("POST", &format!("/v1/stream/{name}"), &headers, data).status
}

#[test]
fn a_later_run_of_a_producer_takes_over_despite_its_clock() {
    let server = Server::dev();
    let url = &server.base_url;
    done(url, &["create", "owned", "--content-type", "text/plain"]);
    let mut earlier = Shell::start(url, &["append", "owned", "--lines", "--producer", "me"]);
    earlier.type_in(b"a\n");
    eventually("the line to be stored", || (done(url, &["read", "owned"]) == "a\n").then_some(()));
    done(url, &["append", "owned", "b", "--producer", "me"]);
    earlier.type_in(b"c\n");
    let (code, _, err) = earlier.end();
    assert_eq!(code, 1, "{err}");
    assert!(["taken over", "the first line is stored"].iter().all(|words| err.contains(words)), "{err}");

    // The first epoch, one far ahead of any clock, and the last one.
    assert_eq!(produce(&server, "owned", ("first", 0), "c"), 200);
    done(url, &["append", "owned", "d", "--producer", "first"]);
    assert_eq!(produce(&server, "owned", ("me", 9_007_199_254_740_990), "e"), 200);
    done(url, &["append", "owned", "f", "--producer", "me"]);
    fails(url, &["append", "owned", "g", "--producer", "me"], 1, &["producer_epoch_stale", "taken over"]);
    assert_eq!(done(url, &["read", "owned"]), "a\nbcdef");
}

#[test]
fn concurrent_runs_of_a_producer_are_all_stored() {
    let server = Server::dev();
    let url = &server.base_url;
    done(url, &["create", "together", "--content-type", "text/plain"]);
    let runs: Vec<Shell> =
        (0..4).map(|run| Shell::start(url, &["append", "together", "--producer", "me", &run.to_string()])).collect();
    runs.into_iter().for_each(|run| assert_eq!(run.end().0, 0));
    let mut stored: Vec<char> = done(url, &["read", "together"]).chars().collect();
    stored.sort_unstable();
    assert_eq!(stored, ['0', '1', '2', '3']);
}

#[test]
fn reports_an_invalid_server() {
    let server = Server::dev();
    let unreachable = "http://127.0.0.1:1";
    for command in [&["read", "x"][..], &["append", "x", "y"], &["tail", "x"], &["ls"], &["delete", "x"]] {
        fails(unreachable, command, 3, &["cannot connect to http://127.0.0.1:1", "URSULA_URL"]);
    }
    fails("127.0.0.1:4437", &["read", "x"], 2, &["a gateway looks like http://127.0.0.1:4437"]);
    let operations = server.gateway_metrics_url.trim_end_matches("/metrics");
    fails(operations, &["read", "x"], 1, &["not_found"]);
    fails(&server.base_url, &["ls", "--bucket", "nothing-here"], 1, &["bucket_not_found"]);
    fails(&server.base_url, &["ls", "--bucket", "No"], 2, &["a bucket name is"]);
    fails(&server.base_url, &["read", "x", "--offset", "middle"], 1, &["invalid_query"]);
    fails(
        &server.base_url,
        &["append", "x", "--file", "no-such-file", "--content-type", "text/plain"],
        1,
        &["no-such-file"],
    );
}

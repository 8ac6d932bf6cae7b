//! A server with 1 GiB of memory outlives every way of reading the largest append with the smallest messages. As events, these
//! are 1.5 GB, so readers leave after the first megabytes.

use std::io::Read;
use std::process::{Command, Stdio};
use std::thread::scope;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use ursula_tests::{Http, Process, Response, eventually, program};

use super::JSON;

const MESSAGES: usize = 8_000_000;
/// The append, and a stream of lines with as many events.
const STREAM: &str = "/default/large/numbers";
const LINES: &str = "/default/large/lines";
/// The readers of each way.
const READERS: usize = 3;
/// What a reader takes of a response.
const TAKEN_BYTES: usize = 2 << 20;
/// A debug build needs several seconds for each pass over the messages.
const PATIENCE: Duration = Duration::from_secs(300);

/// Selections that differ, and so share no events.
const SELECTIONS: [&str; 5] =
    ["prefix=large/", "prefix=large/n", "stream=large/numbers", "prefix=l&contains=1", "prefix=la&where==1"];

struct Limited {
    process: Process,
    url: String,
    _data: TempDir,
}

impl Limited {
    fn start() -> Limited {
        let data = TempDir::new().expect("a folder");
        let mut command = Command::new("sh");
        command.args(["-c", r#"ulimit -c 0 && ulimit -d 1048576 && exec "$0" "$@""#]).arg(program("ursula"));
        command.args(["dev", "--store", "none", "--data-dir"]).arg(data.path()).env("NO_COLOR", "1");
        for flag in ["--listen", "--operations-listen", "--node-operations-listen"] {
            command.args([flag, "127.0.0.1:0"]);
        }

        let process = Process::spawn("ursula", command);
        let line = process.line_with("serves streams on ");
        let url = line.split_whitespace().find(|word| word.starts_with("http://")).expect("a URL").to_owned();

        let server = Limited { process, url, _data: data };
        server.ask("PUT", STREAM, &[JSON], "");
        server
    }

    fn with_append() -> Limited {
        let server = Limited::start();
        server.append();
        server
    }

    fn append(&self) {
        self.ask("POST", STREAM, &[JSON], &format!("[{}1]", "1,".repeat(MESSAGES - 1)));
    }

    fn connect(&self) -> Http {
        let http = Http::try_connect(&self.url).unwrap_or_else(|error| panic!("{error}: {}", self.process.output()));
        http.with_patience(PATIENCE)
    }

    /// Sends a request that must succeed.
    fn ask(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
        let response = self.connect().request(method, path, headers, body);
        assert!(response.status < 300, "{method} {path}: {}", response.text());
        response
    }

    /// Waits for a response with status 200. The server may ask a reader to come again.
    fn open(&self, path: &str) -> Http {
        loop {
            let mut http = self.connect();
            http.send_request("GET", path, &[], "");
            let head =
                http.try_head(false).unwrap_or_else(|error| panic!("{path}: {error}: {}", self.process.output()));

            match head.status {
                200 => return http,
                503 | 204 => {}
                status => panic!("{path}: {status}"),
            }
        }
    }

    /// Takes the beginning of a response, or all of a short one. Only a limit may end an event stream.
    fn take(&self, path: &str, mut http: Http) -> Vec<u8> {
        let mut taken = Vec::new();
        while taken.len() < TAKEN_BYTES {
            match http.body_part().unwrap_or_else(|error| panic!("{path}: {error}: {}", self.process.output())) {
                Some(part) => taken.extend(part),
                None if taken.starts_with(b"retry:") && !path.contains("limit=") => {
                    panic!("{path} ends after {}", String::from_utf8_lossy(&taken[..taken.len().min(500)]))
                }
                None => break,
            }
        }
        taken
    }

    /// Reads all paths at the same time. Each response must have this text.
    fn read_together(&self, paths: &[String], expected: &str) {
        scope(|scope| {
            for path in paths {
                scope.spawn(move || assert_has(path, &self.take(path, self.open(path)), expected));
            }
        });
    }

    /// Reads a path with several readers.
    fn read(&self, path: &str, expected: &str) {
        self.read_together(&vec![path.to_owned(); READERS], expected);
    }

    /// Opens event streams, makes the append, and then reads them at the same time.
    fn read_at_the_tail(&self, paths: &[String]) {
        let readers = Vec::from_iter(paths.iter().map(|path| (path, self.open(path))));
        self.append();

        scope(|scope| {
            for (path, http) in readers {
                scope.spawn(move || assert_has(path, &self.take(path, http), "event: data"));
            }
        });
    }

    fn assert_serves(&self) {
        assert_eq!(self.process.try_wait(), None, "{}", self.process.output());
        self.ask("PUT", "/default/small", &[JSON], "1");
    }
}

fn assert_has(path: &str, taken: &[u8], expected: &str) {
    let text = String::from_utf8_lossy(taken);
    assert!(text.contains(expected), "{path} lacks {expected}: {:.500}", text);
}

fn followers(from: &str) -> [String; 5] {
    SELECTIONS.map(|selection| format!("/default?live=sse&{selection}{from}"))
}

#[test]
#[ignore = "slow"]
fn followers_of_many_streams_take_a_large_append_at_the_tail_and_later() {
    let server = Limited::start();

    server.read_at_the_tail(&followers(""));
    server.read_together(&followers("&at=1"), "event: data");
    server.assert_serves();
}

#[test]
#[ignore = "slow"]
fn followers_of_many_streams_find_a_large_append_by_a_search() {
    let server = Limited::with_append();

    server.read_together(&followers("&after=start"), "event: data");
    server.assert_serves();
}

#[test]
#[ignore = "slow"]
fn a_crowd_of_followers_catches_up_with_a_large_append() {
    let server = Limited::start();
    let _recorder = server.open("/default?live=sse&prefix=other");
    server.ask("PUT", "/default/other", &[JSON], "1");
    let first = server.ask("GET", "/default/other?format=records", &[], "");
    let time = serde_json::from_slice::<Value>(&first.body).expect("one line")["time"].take();
    server.append();

    // A copy of the append for each would exceed the memory.
    let path = format!("/default?live=sse&prefix=large/&at={}", time.as_str().expect("a time"));
    server.read_together(&vec![path; 80], "event: data");
    server.assert_serves();
}

#[test]
#[ignore = "slow"]
fn readers_of_one_stream_take_a_large_append_at_the_tail() {
    let server = Limited::start();
    let ways = ["", "&format=records", "&contains=1", "&where==1&format=records", "&limit=100000"];
    let polls = ["", "&format=records", "&contains=1"].map(|way| format!("{STREAM}?offset=-1&live=long-poll{way}"));

    scope(|scope| {
        scope.spawn(|| server.read_together(&polls, "1"));
        server.read_at_the_tail(&ways.map(|way| format!("{STREAM}?offset=-1&live=sse{way}")));
    });
    server.assert_serves();
}

#[test]
#[ignore = "nightly"]
fn nightly_a_large_append_is_read_searched_and_exported() {
    let server = Limited::with_append();

    let ways = ["", "limit=8000000", "last=100000", "contains=1", "where==1&last=100000", "offset=-1&live=sse"];
    for way in ways {
        server.read(&format!("{STREAM}?{way}"), "1");
        server.read(&format!("{STREAM}?{way}&format=records"), r#""data":1}"#);
    }
    for way in ["bootstrap", "bootstrap?format=json"] {
        server.read(&format!("{STREAM}/{way}"), "1,1,1");
    }
    for way in ["contains=1", "where==1&last=100000"] {
        server.read(&format!("/default?prefix=large/&limit=100000&{way}"), r#""data":1}"#);
    }

    let first = server.ask("GET", &format!("{STREAM}?limit=1"), &[], "");
    let second = ("Stream-Fork-Offset", first.header("stream-next-offset").expect("an offset"));
    server.ask(
        "PUT",
        "/default/fork",
        &[("Stream-Forked-From", STREAM), second, ("Stream-Fork-Sub-Offset", "7000000")],
        "",
    );
    for way in ["", "format=records", "last=100000", "offset=-1&live=sse&format=records"] {
        server.read(&format!("/default/fork?{way}"), "1");
    }

    let mut export = Command::new(program("ursula"));
    export.args(["stream", "export", "--prefix", "large/", "--url", &server.url]).stdout(Stdio::piped());
    let mut export = export.spawn().expect("an export");
    let taken = export.stdout.as_mut().expect("piped").read_exact(&mut vec![0; TAKEN_BYTES]);
    export.kill().and_then(|()| export.wait()).expect("its end");

    taken.expect("the beginning of the export");
    server.assert_serves();
}

#[test]
#[ignore = "nightly"]
fn nightly_a_large_append_is_folded() {
    let server = Limited::with_append();
    server.ask("PUT", LINES, &[("Content-Type", "application/x-ndjson")], &"1\n".repeat(MESSAGES));
    server.ask("PUT", "/default/__ds/folds/count?prefix=large/", &[], "count");

    let preview = "/default/__ds/preview/large/numbers?fold=sum".to_owned();
    server.read_together(&[format!("{STREAM}/state"), format!("{LINES}/state"), preview], &MESSAGES.to_string());
    server.assert_serves();
}

#[test]
#[ignore = "slow"]
fn a_message_of_a_large_append_becomes_a_dead_letter() {
    const JOBS: &str = "/default/__ds/subscriptions/jobs";
    let server = Limited::start();
    let dead_letter = json!({ "stream": "dead", "max_attempts": 1 });
    let settings =
        json!({ "type": "pull-wake", "pattern": "large/*", "wake_stream": "wakes", "dead_letter": dead_letter });
    server.ask("PUT", "/default/wakes", &[JSON], "");
    server.ask("PUT", "/default/dead", &[JSON], "");
    server.ask("PUT", JOBS, &[], &settings.to_string());
    server.append();

    let claim = eventually("a claim", || {
        let claim = server.connect().request("POST", &format!("{JOBS}/claim"), &[], r#"{"worker":"w"}"#);
        serde_json::from_slice::<Value>(&claim.body).ok().filter(|_| claim.status == 200)
    });
    let lease = json!({
        "token": claim["token"], "wake_id": claim["wake_id"], "generation": claim["generation"],
        "acks": [], "done": true, "failed": [{ "stream": "large/numbers" }],
    });
    server.ask("POST", &format!("{JOBS}/renew"), &[], &json!({ "leases": [lease] }).to_string());

    server.read("/default/dead?offset=-1&live=long-poll", r#""data":1"#);
    server.assert_serves();
}
